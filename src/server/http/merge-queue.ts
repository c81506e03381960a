/**
 * Packs counters into requests for the routes that merge.
 *
 * Batches are as large as the server allows, until one is refused. From then on, a batch has at most half the bytes of
 * the refused one, so a proxy's limit on bodies costs a few refusals in all, however many counters follow.
 */
import { LOWER_BOUND } from '../../common/crdt/counter-state.ts';
import { encodeParts } from '../../common/crdt/encode.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { MAX_BODY_BYTES } from './body.ts';
import { MAX_MERGES } from './counter-routes.ts';

/** A counter's key and its totals, which include any lower bound under the name `LOWER_BOUND`. */
export type CounterParts = readonly [key: string, parts: GCounter];

interface MergeRequest {
  readonly path: string;
  readonly body: string;
  /** The keys of the counters in the body. */
  readonly keys: readonly string[];
  /** Whether the request is for `/counters/merge`, and not for `/counter/merge/KEY`. */
  readonly isBatch: boolean;
}

interface Entry {
  readonly key: string;
  /** The counter's element in a batch, which is also the body for `/counter/merge/KEY`. */
  readonly json: string;
  /** The bytes that the counter adds to a batch, or Infinity if it has a lower bound, which a batch cannot carry. */
  readonly bytes: number;
}

export const batchBody = (entries: readonly Entry[]): string =>
  `{"counters":[${entries.map(({ json }) => json).join(',')}]}`;

const EMPTY_BATCH_BYTES = batchBody([]).length;

export class MergeQueue {
  readonly #counters: Iterator<CounterParts>;
  /** The counters that have been taken from `#counters`, but not accepted yet. */
  readonly #waiting: Entry[] = [];
  #maxBodyBytes = MAX_BODY_BYTES;

  constructor(counters: Iterable<CounterParts>) {
    this.#counters = counters[Symbol.iterator]();
  }

  /** Returns a request for the first counters that have not been accepted, or undefined if all have. */
  next(): MergeRequest | undefined {
    const first = this.#entryAt(0);
    if (first === undefined) return undefined;
    let bytes = EMPTY_BATCH_BYTES + first.bytes;
    if (bytes > MAX_BODY_BYTES) {
      // Only the route for a single counter takes a lower bound, or a longer body.
      const path = `/counter/merge/${encodeURIComponent(first.key)}`;
      return { path, body: first.json, keys: [first.key], isBatch: false };
    }
    const batch = [first];
    while (batch.length < MAX_MERGES) {
      const entry = this.#entryAt(batch.length);
      if (entry === undefined || bytes + entry.bytes > this.#maxBodyBytes) break;
      batch.push(entry);
      bytes += entry.bytes;
    }
    return {
      path: '/counters/merge',
      body: batchBody(batch),
      keys: batch.map(({ key }) => key),
      isBatch: true,
    };
  }

  /** Encodes as many further counters as a request has, which saves `next` that work. */
  encodeAfter({ keys }: MergeRequest): void {
    for (let index = keys.length; index < 2 * keys.length; index++) {
      if (this.#entryAt(index) === undefined) return;
    }
  }

  accepted({ keys }: MergeRequest): void {
    this.#waiting.splice(0, keys.length);
  }

  refused({ body }: MergeRequest): void {
    this.#maxBodyBytes = Buffer.byteLength(body) / 2;
  }

  /** `index` is at most the number of waiting counters. Returns undefined if there is no further counter. */
  #entryAt(index: number): Entry | undefined {
    if (index === this.#waiting.length) {
      const { done, value } = this.#counters.next();
      if (!done) this.#waiting.push(entryOf(value));
    }
    return this.#waiting[index];
  }
}

function entryOf([key, parts]: CounterParts): Entry {
  const start = `{"key":${JSON.stringify(key)},"nodes":`;
  const floor = parts.get(LOWER_BOUND);
  if (floor === undefined) {
    const json = `${start}${encodeParts(parts)}}`;
    return { key, json, bytes: Buffer.byteLength(json) + ','.length };
  }
  const nodes = new Map([...parts].filter(([name]) => name !== LOWER_BOUND));
  return { key, json: `${start}${encodeParts(nodes)},"floor":${floor}}`, bytes: Infinity };
}
