/** Provides an in-memory replica, and helpers that run anti-entropy between such replicas without a network. */
import { AntiEntropy } from '../../../src/server/cluster/anti-entropy.ts';
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from '../../../src/server/cluster/messages.ts';
import { MerkleIndex } from '../../../src/server/cluster/merkle-index.ts';
import { hashText, leafOf } from '../../../src/server/cluster/merkle-tree.ts';
import type { RequestBody, ResponseBody, Sender } from '../../../src/server/cluster/messages.ts';
import type { Replica } from '../../../src/server/cluster/replica.ts';
import {
  type CounterState,
  incremented,
  merged,
  partsOf,
  restored,
  showsMore,
  type Totals,
  zero,
} from '../../../src/common/crdt/counter-state.ts';
import type { GCounter } from '../../../src/common/crdt/g-counter.ts';
import {
  firstIdentity,
  hasRandomSuffix,
  type Identity,
  outgrow,
  randomSuffix,
  replicaIdOf,
  withSuffix,
} from '../../../src/common/crdt/replica-id.ts';
import { Counters } from '../../../src/server/store/counters.ts';
import { streams } from '../../../src/common/sim/random.ts';

/** A replica that keeps its counters in memory. It behaves like a disk that never fails and takes no time. */
export class MemoryReplica implements Replica {
  readonly counters = new Counters();
  readonly isStalled = false;
  /** The number of merged counters that had nothing new for this replica. */
  useless = 0;
  /** A merge adds no counters beyond this number, as with `--max-counters`. */
  maxCounters = Infinity;
  #identity: Identity;
  readonly #newSuffix: () => number;

  constructor(nodeId: string, suffix = 1, seed = 1) {
    this.#identity = firstIdentity(nodeId, suffix);
    const random = streams(seed)(nodeId);
    this.#newSuffix = () => randomSuffix(random.next());
  }

  get identity(): Identity {
    return this.#identity;
  }

  /** The present replica id. */
  get name(): string {
    return replicaIdOf(this.#identity.nodeId, this.#identity.suffix);
  }

  add(key: string, amount = 1): void {
    this.#set(key, incremented(this.#identity, this.#stateOf(key), amount));
  }

  /** Loads the parts of a counter, as if they were read from the replica's own disk. */
  restore(key: string, parts: GCounter): void {
    this.#set(key, restored(this.#identity, this.#stateOf(key), parts));
  }

  /** Switches to the replica id with this suffix. */
  become(suffix: number): void {
    this.#identity = withSuffix(this.#identity, suffix);
  }

  merge(totals: Totals): Promise<boolean> {
    let isAllMerged = true;
    for (const [key, shown] of totals) {
      if (this.counters.size >= this.maxCounters && this.counters.get(key) === undefined) {
        isAllMerged = false;
        continue;
      }
      const before = this.#stateOf(key);
      if (showsMore(this.#identity, before, shown)) this.become(this.#newSuffix());
      const after = merged(this.#identity, key, before, shown);
      const held = partsOf(this.#identity, before);
      const larger = [...shown].filter(([name, part]) => part > (held.get(name) ?? 0));
      if (larger.length === 0) this.useless++;
      outgrow(this.#identity, key, new Map(larger).keys());
      if (after !== undefined) this.#set(key, after);
    }
    return Promise.resolve(isAllMerged);
  }

  useRandomReplicaId(): Promise<void> {
    const { nodeId, suffix } = this.#identity;
    if (hasRandomSuffix(suffix)) return Promise.resolve();
    // Like the real store, forget a replica id under which nothing has been counted.
    if (this.counters.size === 0) this.#identity = firstIdentity(nodeId, this.#newSuffix());
    else this.become(this.#newSuffix());
    return Promise.resolve();
  }

  value(key: string): number {
    return this.counters.get(key)?.value ?? 0;
  }

  /** Returns the parts of all counters by key, in a form that tests can compare between replicas. */
  contents(): Record<string, Record<string, number>> {
    const entries = [...this.counters.list('')].map(
      (counter) => [counter.key, Object.fromEntries(partsOf(this.#identity, counter))] as const,
    );
    return Object.fromEntries(entries.filter(([, parts]) => Object.keys(parts).length > 0));
  }

  #stateOf(key: string): CounterState {
    return this.counters.get(key) ?? zero;
  }

  #set(key: string, state: CounterState | undefined): void {
    if (state === undefined) throw new Error('this passes 2^53 - 1');
    this.counters.set(key, state);
  }
}

/** One side of an anti-entropy exchange: a replica together with its Merkle index. */
export class Side {
  readonly replica: MemoryReplica;
  readonly index: MerkleIndex;
  readonly antiEntropy: AntiEntropy;

  constructor(replica: MemoryReplica) {
    this.replica = replica;
    this.index = new MerkleIndex(replica.identity.nodeId, replica.counters, () => {});
    // The index reads the first 2,048 counters synchronously, so it is complete at once for the replicas of the tests.
    void this.index.complete(() => Promise.resolve());
    this.antiEntropy = new AntiEntropy(replica, this.index);
  }

  async answer(body: RequestBody): Promise<ResponseBody> {
    if (body.type === 'compare') return this.antiEntropy.differ(body);
    if (body.type === 'exchange') return this.antiEntropy.entries(body);
    if (body.type === 'list') return this.antiEntropy.page(body);
    if (body.type === 'slice') return this.antiEntropy.slice(body);
    if (body.type !== 'update') throw new Error(`nobody asks for ${body.type}`);
    await this.replica.merge(body.totals);
    return { type: 'done' };
  }
}

export const SENDER: Sender = { cluster: 'c', id: 'node-9', bootId: 'k3f9qz', at: 8080, upMs: 1 };

/**
 * Returns a function that sends requests to `side`. Every request and response is encoded, passed to `onMessage`, and
 * decoded again.
 */
export function overText(
  side: Side,
  onMessage: (text: string, body: RequestBody | ResponseBody) => void,
): (body: RequestBody) => Promise<ResponseBody> {
  let seq = 0;
  return async (body) => {
    const asked = encodeRequest({ from: SENDER, to: 'b00t', seq: ++seq, body });
    onMessage(asked, body);
    const answer = await side.answer(decodeRequest(asked).body);
    const answered = encodeResponse({ from: SENDER, body: answer });
    onMessage(answered, answer);
    return decodeResponse(answered).body;
  };
}

export const leafOfKey = (key: string): number => leafOf(hashText(key));
