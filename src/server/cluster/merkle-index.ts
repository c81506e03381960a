/**
 * Maintains two things that replication needs: a Merkle tree of all counters, and a list of the latest local changes.
 *
 * Replication pushes the listed changes to peers, and uses the tree to find any other differences. The tree is built
 * when it is first needed, so a server without peers never pays for it, and a start does not wait for it.
 */
import assert from 'node:assert';
import {
  type CounterState,
  DIFFERENCE,
  LOWER_BOUND,
  partsOf,
  zero,
} from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { replicaIdOf } from '../../common/crdt/replica-id.ts';
import { ChangeRing } from '../../common/runtime/change-ring.ts';
import type { Counter, Counters } from '../store/counters.ts';
import { encodeDigest, type Hash, hashPart, hashText, leafOf, LEAVES, MerkleTree } from './merkle-tree.ts';

/** How many local changes are kept for pushing to peers. A peer that is further behind catches up by anti-entropy. */
export const REMEMBERED = 65_536;
/** The number of counters read between two pauses: about a millisecond of work. */
export const SLICE_COUNTERS = 2048;

export class MerkleIndex {
  readonly tree = new MerkleTree();
  /** The counters whose own total or `DIFFERENCE` has changed, in the order of the changes. These are pushed to peers. */
  readonly changes = new ChangeRing<Counter>(REMEMBERED);
  readonly #nodeId: string;
  readonly #counters: Counters;
  /**
   * All indexed counters. The leaves are linked lists within this array, which is much faster than an array per leaf.
   */
  readonly #all: Counter[] = [];
  /**
   * The linked lists of the leaves. `#lastInLeaf` points to the last counter of each leaf, and `#previousInLeaf` from
   * each counter to the one before it. A pointer is an index into `#all` plus 1, and 0 ends the list.
   */
  readonly #lastInLeaf = new Int32Array(LEAVES);
  readonly #previousInLeaf: number[] = [];
  readonly #names = new Map<string, Hash>();
  readonly #scratch: Hash = { high: 0, low: 0 };
  #isComplete = false;
  /** While the index is being built, it covers the counters up to and including this key. */
  #readUpTo = '';
  #reading: Promise<void> | undefined;

  /** Starts observing `counters`. `onChange` is called for each change that has to be pushed to peers. */
  constructor(nodeId: string, counters: Counters, onChange: () => void) {
    this.#nodeId = nodeId;
    this.#counters = counters;
    counters.observe((counter, known, after) => {
      if (this.#isComplete || counter.key <= this.#readUpTo) this.#index(counter, known, after);
      const before = known ?? zero;
      const isOurs = after.own > 0 && (after.own !== before.own || after.suffix !== before.suffix);
      if (!isOurs && after.others.get(DIFFERENCE) === before.others.get(DIFFERENCE)) return;
      this.changes.push(counter);
      onChange();
    });
  }

  /** Whether the index has been built, so that it covers all counters. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /**
   * Builds the index if necessary, and resolves when it covers all counters. Awaits `pause` at intervals, so that other
   * work can proceed.
   */
  complete(pause: () => Promise<void>): Promise<void> {
    return (this.#reading ??= this.#read(pause));
  }

  async #read(pause: () => Promise<void>): Promise<void> {
    for (this.#readSlice(); !this.#isComplete; this.#readSlice()) await pause();
  }

  #readSlice(): void {
    let count = 0;
    for (const counter of this.#counters.list('', this.#readUpTo)) {
      this.#index(counter, undefined, counter);
      this.#readUpTo = counter.key;
      if (++count === SLICE_COUNTERS) return;
    }
    this.#isComplete = true;
  }

  /** Returns the counters of a leaf, sorted by key. */
  leaf(index: number): Counter[] {
    const counters: Counter[] = [];
    for (let place = this.#lastInLeaf[index] ?? 0; place > 0; place = this.#previousInLeaf[place - 1] ?? 0) {
      const counter = this.#all[place - 1];
      assert(counter !== undefined, 'a leaf must point to an indexed counter');
      counters.push(counter);
    }
    return counters.toSorted((a, b) => (a.key < b.key ? -1 : 1));
  }

  digestOf(counter: Counter): string {
    const key = hashText(counter.key);
    const sum = { high: 0, low: 0 };
    for (const [name, total] of partsOf({ nodeId: this.#nodeId }, counter)) {
      hashPart(key, this.#nameHash(name), total, this.#scratch);
      sum.high ^= this.#scratch.high;
      sum.low ^= this.#scratch.low;
    }
    return encodeDigest(sum);
  }

  #index(counter: Counter, known: CounterState | undefined, after: CounterState): void {
    const key = hashText(counter.key);
    if (known === undefined) {
      const leaf = leafOf(key);
      this.#previousInLeaf.push(this.#lastInLeaf[leaf] ?? 0);
      this.#lastInLeaf[leaf] = this.#all.push(counter);
    }
    this.#rehash(key, known ?? zero, after);
  }

  #rehash(key: Hash, before: CounterState, after: CounterState): void {
    const leaf = leafOf(key);
    if (before.suffix !== after.suffix || !areEqual(before.others, after.others)) {
      this.#toggleAll(key, leaf, before);
      this.#toggleAll(key, leaf, after);
      return;
    }
    if (before.own !== after.own) {
      const own = replicaIdOf(this.#nodeId, after.suffix);
      this.#toggle(key, leaf, own, before.own);
      this.#toggle(key, leaf, own, after.own);
    }
    if (before.lowerBound !== after.lowerBound) {
      this.#toggle(key, leaf, LOWER_BOUND, before.lowerBound);
      this.#toggle(key, leaf, LOWER_BOUND, after.lowerBound);
    }
  }

  #toggleAll(key: Hash, leaf: number, state: CounterState): void {
    for (const [name, total] of partsOf({ nodeId: this.#nodeId }, state)) {
      this.#toggle(key, leaf, name, total);
    }
  }

  #toggle(key: Hash, leaf: number, name: string, total: number): void {
    if (total === 0) return;
    hashPart(key, this.#nameHash(name), total, this.#scratch);
    this.tree.toggle(leaf, this.#scratch);
  }

  #nameHash(name: string): Hash {
    let hash = this.#names.get(name);
    if (hash === undefined) {
      hash = hashText(name);
      this.#names.set(name, hash);
    }
    return hash;
  }
}

/**
 * Whether two sets of totals are equal. Identity is not enough, because a compactly stored counter returns a new Map
 * each time. Comparing the contents is still faster than hashing them again.
 */
function areEqual(a: GCounter, b: GCounter): boolean {
  if (a === b) return true;
  for (const [name, total] of a) if (b.get(name) !== total) return false;
  return a.size === b.size;
}
