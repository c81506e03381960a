/**
 * Encodes and decodes the entries of the log in etcd.
 *
 * An entry is JSON: `[format, writer, serial, slot, timeMs, position, checksum, [request, …]]`. Increments are an array,
 * `[[increment, …], id, fingerprint, formerId]`, and other requests an object with a `type`. A number in the place of a
 * request repeats the one before so many times.
 */
import { type Codec, encode, exact, listOf, oneOf, pairOf } from '../../../common/runtime/codec.ts';
import {
  DecodeError,
  decodeJson,
  integer,
  list,
  NewerVersionError,
  text,
} from '../../../common/runtime/decode.ts';
import type { Idempotency, Increment, StoreLimits } from '../store.ts';
import { VISITOR_HASH } from '../visitors.ts';

/**
 * The format of entries and snapshots. It also stands for the outcome of every request, since servers must agree on those.
 * A server stops at a later format.
 */
export const FORMAT = 1;

export function format(json: unknown): number {
  const number = integer(json);
  if (number === FORMAT) return number;
  if (number < FORMAT) throw new DecodeError(`there is no format ${number}`);
  throw new NewerVersionError(`it is of format ${number} and this version knows ${FORMAT}: use a newer one`);
}

/** The flags that decide outcomes. */
export const Limits = exact('the limits', {
  maxCounters: integer,
  maxNodes: integer,
  windowMs: integer,
  maxIdempotencyRecords: integer,
  onceWindowMs: integer,
  maxVisitors: integer,
  viewsPrefixes: listOf(text),
});
export type Limits = ReturnType<typeof Limits>;

/** JSON has no Infinity. */
const finite = (limit = Infinity): number => Math.min(limit, Number.MAX_SAFE_INTEGER);

export const limitsFrom = (limits: Partial<StoreLimits>): Limits => ({
  maxCounters: finite(limits.maxCounters),
  maxNodes: finite(limits.maxNodes),
  windowMs: finite(limits.windowMs),
  maxIdempotencyRecords: finite(limits.maxIdempotencyRecords),
  onceWindowMs: finite(limits.onceWindowMs),
  maxVisitors: finite(limits.maxVisitors),
  viewsPrefixes: limits.viewsPrefixes ?? [],
});

export type Total = readonly [key: string, name: string, total: number];

const total: Codec<Total> = (json) => {
  const [key, name, amount] = list(json, 3);
  return [text(key), text(name), integer(amount)];
};

const OtherRequest = oneOf('request', {
  merge: { type: 'merge', key: text, parts: listOf(pairOf(text, integer)) },
  limits: { type: 'limits', limits: Limits },
  /** Totals that were acknowledged elsewhere, so no limit applies. */
  totals: { type: 'totals', totals: listOf(total) },
  /** Idempotency records of earlier versions. */
  records: {
    type: 'records',
    records: listOf(exact('a record', { id: text, fingerprint: text, values: text, nodeId: text })),
  },
  /** The log has all that earlier versions had stored at this revision, and none of their servers held a slot then. */
  upgraded: { type: 'upgraded', revision: integer },
});

export interface IncrementRequest {
  readonly type: 'increment';
  /** With the hashes of visitors. */
  readonly increments: readonly Increment[];
  /** Only version 0.2.0 writes a `formerId`: the same key without its owner. */
  readonly idempotency: (Idempotency & { readonly formerId?: string | undefined }) | undefined;
}

export type Request = IncrementRequest | ReturnType<typeof OtherRequest>;

export interface EntryHead {
  /** Random for each run of a process. */
  readonly writer: string;
  /** Counts the writer's attempts to append. */
  readonly serial: number;
  readonly slot: string;
  /** The writer's estimate of the log's time. */
  readonly timeMs: number;
  /** How many entries the writer had applied, and the checksum of their outcomes. */
  readonly position: number;
  readonly checksum: number;
}

export interface Entry extends EntryHead {
  readonly requests: readonly Request[];
}

/** Bounds the work of an entry, however short its repeated requests make it. */
export const MAX_REQUESTS = 20_000;

export function encodeRequest(request: Request): string {
  if (request.type !== 'increment') return encode(OtherRequest, request);
  const increments = request.increments.map(incrementJson);
  if (request.idempotency === undefined) return JSON.stringify([increments]);
  const { id, fingerprint, formerId } = request.idempotency;
  return JSON.stringify([increments, id, fingerprint, ...(formerId === undefined ? [] : [formerId])]);
}

function incrementJson({ key, amount, once, maxAmount }: Increment): unknown {
  if (maxAmount !== undefined) return [key, amount, once ?? null, maxAmount];
  if (once !== undefined) return [key, amount, once];
  return amount === 1 ? key : [key, amount];
}

/** `requests` are from `encodeRequest`. */
export function encodeEntry(head: EntryHead, requests: readonly string[]): string {
  const { writer, serial, slot, timeMs, position, checksum } = head;
  const parts: (string | number)[] = [];
  for (const [index, request] of requests.entries()) {
    const last = parts.at(-1);
    if (request !== requests[index - 1]) parts.push(request);
    else if (typeof last === 'number') parts[parts.length - 1] = last + 1;
    else parts.push(1);
  }
  const start = JSON.stringify([FORMAT, writer, serial, slot, timeMs, position, checksum]).slice(0, -1);
  return `${start},[${parts.join()}]]`;
}

/** The beginning of an entry, up to its serial. No other entry has the same. Undefined if the value is no entry. */
export const signatureOf = (value: string): string | undefined => /^\[\d+,"\w+",\d+,(?=")/.exec(value)?.[0];

/** Throws a DecodeError for anything that no server writes. */
export function decodeEntry(value: string): Entry {
  const json = decodeJson(value);
  format(list(json)[0]);
  const [, writer, serial, slot, timeMs, position, checksum, all] = list(json, 8);
  const requests: Request[] = [];
  for (const each of list(all)) {
    const last = requests.at(-1);
    if (typeof each !== 'number')
      requests.push(Array.isArray(each) ? incrementsFrom(each) : OtherRequest(each));
    else if (last === undefined || requests.length + integer(each) > MAX_REQUESTS) {
      throw new DecodeError('no request can be repeated so often');
    } else for (let times = 0; times < each; times++) requests.push(last);
  }
  return {
    writer: text(writer),
    serial: integer(serial),
    slot: text(slot),
    timeMs: integer(timeMs),
    position: integer(position),
    checksum: integer(checksum),
    requests,
  };
}

function incrementsFrom(json: unknown): IncrementRequest {
  const [increments, id, fingerprint, formerId] = list(json, 4);
  return {
    type: 'increment',
    increments: list(increments).map(incrementFrom),
    idempotency:
      id === undefined
        ? undefined
        : {
            id: text(id),
            fingerprint: text(fingerprint),
            formerId: formerId === undefined ? undefined : text(formerId),
          },
  };
}

function incrementFrom(json: unknown): Increment {
  if (typeof json === 'string') return { key: json, amount: 1 };
  const [key, amount, once = null, maxAmount] = list(json, 4);
  if (once !== null && !VISITOR_HASH.test(text(once))) throw new DecodeError('not the hash of a visitor');
  return {
    key: text(key),
    amount: integer(amount),
    ...(once !== null && { once: text(once) }),
    ...(maxAmount !== undefined && { maxAmount: integer(maxAmount) }),
  };
}

/** Even with three bytes for each character, a group is far below etcd's 1.5 MiB for a request. */
const GROUP_CHARS = 128 * 1024;

/** Cuts items into groups that fit into a value of etcd. `charsOf` is about the length of an item as JSON. */
export function* groupsOf<Item>(
  items: Iterable<Item>,
  charsOf: (item: Item) => number,
  most = GROUP_CHARS,
): Generator<Item[]> {
  let group: Item[] = [];
  let chars = 0;
  for (const item of items) {
    group.push(item);
    chars += charsOf(item);
    if (chars < most) continue;
    yield group;
    [group, chars] = [[], 0];
  }
  if (group.length > 0) yield group;
}

type Part = readonly [name: string, total: number];

/** Cuts the parts of a counter, which can be 100,000, into groups. */
export const groupsOfParts = (parts: Iterable<Part>): Generator<Part[]> =>
  groupsOf(parts, ([name]) => name.length + 20);

/** Has room for any merge within the default of `--max-nodes`. */
const MERGE_BYTES = 768 * 1024;

/** Cuts a merge into as few requests as possible: only one request counts as a whole, or not at all. */
export const groupsOfMerge = (parts: Iterable<Part>): Part[][] => [
  ...groupsOf(parts, (part) => Buffer.byteLength(JSON.stringify(part)) + 1, MERGE_BYTES),
];
