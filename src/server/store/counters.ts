/**
 * The in-memory collection of a store's counters: lookup by key, iteration in key order, and a list of recent changes.
 *
 * It only holds state that is durably stored, so everything in it may be shown to clients and peers. The cluster
 * registers an observer to learn of every change synchronously.
 *
 * A server can have millions of counters, so they are stored compactly. Most counters keep only their value and a
 * reference to a shared `Layout`, which says whose total the value is. Any further totals are packed into a string.
 */
import assert from 'node:assert';
import {
  type CounterState,
  isBounded,
  LOWER_BOUND,
  nodeCount,
  restored,
  type Totals,
  zero,
} from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { type Identity, replicaIdOf } from '../../common/crdt/replica-id.ts';
import { ChangeRing } from '../../common/runtime/change-ring.ts';
import { packIntegers, unpackIntegers } from './packed-integers.ts';
import { type Counter, PastCounters } from './past-counters.ts';
import { SortedByKey } from './sorted-by-key.ts';

export type { Counter };

/** Called just before a counter changes. `before` is undefined if the counter is new. */
type Observer = (counter: Counter, before: CounterState | undefined, after: CounterState) => void;

/** The number of recent changes that are remembered, so that an event stream can resume after a reconnect. */
export const RECENT = 65_536;

/** A counter with more totals than this keeps them in a Map, because unpacking them would slow down each increment. */
const MAX_PACKED_TOTALS = 8;

export class Counters {
  /**
   * A hash index in front of `#inOrder`. Unless `indexesAll` is set, a counter is only added when it is looked up. That
   * saves memory, because most counters in a large store are loaded once and never used again.
   */
  readonly #byKey = new Map<string, CompactCounter>();
  readonly #inOrder = new SortedByKey<CompactCounter>();
  readonly #changes: ChangeRing<Counter>;
  readonly #layouts = new Layouts();
  /** The open point-in-time views (see `asOfNow`), which must be notified before a counter changes. */
  readonly #pasts = new Set<PastCounters>();
  readonly #bounded = new Set<string>();
  readonly #indexesAll: boolean;
  #observer: Observer | undefined;
  /** The largest number of totals (one per replica id) that any single counter has. */
  mostNodes = 0;

  /**
   * Changes are numbered from `start` + 1. With `indexesAll`, every counter goes into the hash index when it is
   * created, which takes more memory but makes its first lookup about five times faster.
   */
  constructor({ start = 0, indexesAll = false } = {}) {
    this.#changes = new ChangeRing(RECENT, start);
    this.#indexesAll = indexesAll;
  }

  get size(): number {
    return this.#inOrder.size;
  }

  /** The sequence number of the latest change to any counter. */
  get position(): number {
    return this.#changes.position;
  }

  /** The keys of the counters whose lower bound is above the sum of their totals. */
  get bounded(): ReadonlySet<string> {
    return this.#bounded;
  }

  get(key: string): Counter | undefined {
    return this.#find(key);
  }

  set(key: string, state: CounterState): void {
    this.#set(this.#find(key), key, state);
  }

  #set(known: CompactCounter | undefined, key: string, state: CounterState): void {
    for (const past of this.#pasts) past.willChange(key, known);
    const counter = known ?? this.#create(key);
    this.#observer?.(counter, known, state);
    const { own, suffix, others, lowerBound, value } = state;
    const nodes = nodeCount(state);
    this.mostNodes = Math.max(this.mostNodes, nodes);
    if (isBounded(state)) this.#bounded.add(key);
    else if (lowerBound > 0) this.#bounded.delete(key);
    // The fast path for a counter that has only this server's total, as is usual on a server without peers.
    if (lowerBound === 0 && others.size === 0)
      return this.#update(counter, value, this.#layouts.of(suffix, undefined), '');
    if (lowerBound > 0 || nodes > MAX_PACKED_TOTALS) {
      return this.#update(counter, value, { own, suffix, others, lowerBound }, '');
    }
    this.#pack(counter, value, suffix, others, undefined, own > 0);
  }

  /**
   * Stores a counter in packed form. `hasOwn` says whether this server has a total in the counter. That total is never
   * packed, because it can be derived from `value`. If `totals` includes it, `ownId` is its replica id.
   */
  #pack(
    counter: CompactCounter,
    value: number,
    suffix: number,
    totals: GCounter,
    ownId: string | undefined,
    hasOwn: boolean,
  ): void {
    const pairs: number[] = [];
    for (const [id, total] of totals) {
      if (total > 0 && id !== ownId) pairs.push(this.#layouts.indexOf(id), total);
    }
    // One total need not be stored, because it is the value minus all others. Leave out this server's own total if
    // there is one, so that an increment only changes the value. Otherwise leave out the last total.
    const [index] = hasOwn ? [] : pairs.splice(-2);
    this.#update(
      counter,
      value,
      this.#layouts.of(suffix, index),
      pairs.length === 0 ? '' : packIntegers(pairs),
    );
  }

  /**
   * Merges totals that were read from this server's disk. Call it before there are observers. Throws a RangeError if a
   * value would pass 2^53 − 1.
   */
  restore(identity: Identity, totals: Totals): void {
    const ownId = replicaIdOf(identity.nodeId, identity.suffix);
    for (const [key, parts] of totals) {
      const known = this.#find(key);
      if (known === undefined && !parts.has(LOWER_BOUND))
        this.#restoreNew(key, parts, ownId, identity.suffix);
      else if (known === undefined || !this.#restoreSingle(known, parts, ownId, identity.suffix))
        this.#set(known, key, restored(identity, known ?? zero, parts) ?? tooLarge(key));
    }
  }

  /**
   * The fast path of `restore` for a counter with a single total and an update of that same total, which is the case
   * for nearly all records in a long log. Returns false, and changes nothing, in any other case.
   */
  #restoreSingle(counter: CompactCounter, parts: GCounter, ownId: string, suffix: number): boolean {
    const { single } = counter;
    if (single?.suffix !== suffix || parts.size !== 1) return false;
    for (const [id, total] of parts) {
      if ((id === ownId ? undefined : id) !== single.holder) return false;
      this.#update(counter, Math.max(counter.value, total), single, '');
    }
    return true;
  }

  /**
   * The fast path of `restore` for a new counter without a lower bound. It packs the totals directly. With a million
   * counters, building a `CounterState` with a map for each would take most of the startup time and half the memory.
   */
  #restoreNew(key: string, parts: GCounter, ownId: string, suffix: number): void {
    let value = 0;
    for (const total of parts.values()) value += total;
    if (!Number.isSafeInteger(value)) tooLarge(key);
    this.mostNodes = Math.max(this.mostNodes, parts.size);
    this.#pack(this.#create(key), value, suffix, parts, ownId, (parts.get(ownId) ?? 0) > 0);
  }

  #create(key: string): CompactCounter {
    const counter = new CompactCounter(key);
    this.#inOrder.add(counter);
    if (this.#indexesAll) this.#byKey.set(key, counter);
    return counter;
  }

  #update(counter: CompactCounter, value: number, parts: Parts, packed: string): void {
    this.#changes.push(counter);
    counter.update(value, parts, packed, this.#changes.position);
  }

  /** Sets the function that is called just before each change to a counter. There can only be one observer. */
  observe(observer: Observer): void {
    this.#observer = observer;
  }

  /** Returns a view of the counters with this key prefix that later changes do not affect. Call its `end` when done. */
  asOfNow(prefix = ''): PastCounters {
    const list = (of: string, after?: string): Iterable<Counter> => this.list(of, after);
    const past = new PastCounters(list, prefix, this.position, (ended) => this.#pasts.delete(ended));
    this.#pasts.add(past);
    return past;
  }

  /** Yields the counters whose keys begin with `prefix`, in key order. If `after` is given, starts after that key. */
  *list(prefix: string, after?: string): Generator<Counter> {
    // Appending NUL to `after` gives the smallest string that sorts after it.
    const first = after !== undefined && after >= prefix ? `${after}\0` : prefix;
    for (const counter of this.#inOrder.from(first)) {
      if (!counter.key.startsWith(prefix)) return;
      yield counter;
    }
  }

  /** Whether the list of recent changes still has every change after the sequence number `position`. */
  remembers(position: number): boolean {
    return this.#changes.remembers(position);
  }

  /**
   * Yields each counter that changed after the sequence number `position` once, ordered by its latest change. The
   * caller must first check `remembers(position)`.
   */
  *changedAfter(position: number): Generator<Counter> {
    for (let at = position + 1; at <= this.#changes.position; at++) {
      const counter = this.#changes.at(at);
      if (counter?.changedAt === at) yield counter;
    }
  }

  #find(key: string): CompactCounter | undefined {
    const known = this.#byKey.get(key);
    if (known !== undefined || this.#byKey.size === this.#inOrder.size) return known;
    const found = this.#inOrder.get(key);
    if (found !== undefined) this.#byKey.set(key, found);
    return found;
  }
}

function tooLarge(key: string): never {
  throw new RangeError(`the counter ${JSON.stringify(key)} passes 2^53 - 1`);
}

type Parts = Layout | Pick<CounterState, 'own' | 'suffix' | 'others' | 'lowerBound'>;

/**
 * Describes how to reconstruct a counter's totals from its value and its packed string. Many counters share one layout,
 * which halves their memory compared with a Map each. Counters with a lower bound do not use a layout.
 */
interface Layout {
  readonly suffix: number;
  /**
   * The replica id whose total is not stored, but computed as the counter's value minus its packed totals. Undefined
   * means this server's own replica id.
   */
  readonly holder: string | undefined;
  /** The replica ids that packed totals refer to by index. */
  readonly ids: readonly string[];
}

class Layouts {
  readonly #ids: string[] = [];
  readonly #indexes = new Map<string, number>();
  /**
   * The most recent layout for each `holder`, keyed by the holder's index in `#ids`, or by undefined for this server.
   */
  readonly #latest = new Map<number | undefined, Layout>();

  indexOf(id: string): number {
    let index = this.#indexes.get(id);
    if (index === undefined) {
      index = this.#ids.length;
      this.#ids.push(id);
      this.#indexes.set(id, index);
    }
    return index;
  }

  of(suffix: number, index: number | undefined): Layout {
    const shared = this.#latest.get(index);
    if (shared?.suffix === suffix) return shared;
    const layout = { suffix, holder: index === undefined ? undefined : this.#ids[index], ids: this.#ids };
    this.#latest.set(index, layout);
    return layout;
  }
}

/** A counter as it is stored in memory. Do not add private methods: V8 would make every instance 8 bytes larger. */
class CompactCounter implements Counter {
  changedAt = 0;
  readonly key: string;
  value = 0;
  #parts: Parts = zero;
  /**
   * If `#parts` is a Layout, this has the totals other than the holder's, as packed pairs of replica id index and
   * total.
   */
  #packed = '';

  constructor(key: string) {
    this.key = key;
  }

  get own(): number {
    if (!('ids' in this.#parts)) return this.#parts.own;
    if (this.#parts.holder !== undefined) return 0;
    if (this.#packed === '') return this.value;
    return unpackIntegers(this.#packed).reduce(
      (own, total, at) => (at % 2 === 0 ? own : own - total),
      this.value,
    );
  }

  get suffix(): number {
    return this.#parts.suffix;
  }

  get others(): GCounter {
    if (!('ids' in this.#parts)) return this.#parts.others;
    const { holder, ids } = this.#parts;
    if (holder === undefined && this.#packed === '') return zero.others;
    const others = new Map<string, number>();
    const pairs = unpackIntegers(this.#packed);
    let rest = this.value;
    for (let at = 0; at < pairs.length; at += 2) {
      const index = pairs[at];
      const total = pairs[at + 1];
      const id = index === undefined ? undefined : ids[index];
      assert(
        id !== undefined && total !== undefined,
        'packed totals are pairs of a known replica id and a total',
      );
      others.set(id, total);
      rest -= total;
    }
    return holder === undefined ? others : others.set(holder, rest);
  }

  get lowerBound(): number {
    return 'ids' in this.#parts ? 0 : this.#parts.lowerBound;
  }

  /** The counter's layout if it is stored as a single total, or undefined if it has several totals or a lower bound. */
  get single(): Layout | undefined {
    return 'ids' in this.#parts && this.#packed === '' ? this.#parts : undefined;
  }

  update(value: number, parts: Parts, packed: string, position: number): void {
    this.value = value;
    this.#parts = parts;
    // Keep the old string if it is equal. Replacing it would create garbage in V8's old generation, which is rarely
    // collected.
    if (packed !== this.#packed) this.#packed = packed;
    this.changedAt = position;
  }
}
