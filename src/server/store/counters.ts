/**
 * Holds a store's counters by key, sorted, with their latest changes.
 *
 * All of them are stored. An observer can follow every change synchronously, which the cluster needs.
 */
import {
  type CounterState,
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

/** Called just before each change takes effect; `before` is undefined for a new counter. */
type Observer = (counter: Counter, before: CounterState | undefined, after: CounterState) => void;

/** How many changes are kept for watchers that reconnect. */
export const RECENT = 65_536;

/** Counters with more totals keep them in a Map: to unpack them would slow each increment down. */
const MAX_PACKED_TOTALS = 8;

export class Counters {
  /** By default only the counters that were looked up: most of a million are read from the disk or a peer once. */
  readonly #byKey = new Map<string, CompactCounter>();
  readonly #inOrder = new SortedByKey<CompactCounter>();
  readonly #changes: ChangeRing<Counter>;
  readonly #layouts = new Layouts();
  /** The readers of counters as they were at some moment. */
  readonly #pasts = new Set<PastCounters>();
  readonly #indexesAll: boolean;
  #observer: Observer | undefined;
  /** The most totals that any counter has. */
  mostNodes = 0;

  /**
   * Changes up to the position `start` are unknown. With `indexesAll`, each counter takes more memory, and its first look-up
   * a fifth of the time.
   */
  constructor({ start = 0, indexesAll = false } = {}) {
    this.#changes = new ChangeRing(RECENT, start);
    this.#indexesAll = indexesAll;
  }

  get size(): number {
    return this.#inOrder.size;
  }

  /** The position of the latest change. */
  get position(): number {
    return this.#changes.position;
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
    // Nearly every increment at a server by itself comes here.
    if (lowerBound === 0 && others.size === 0)
      return this.#update(counter, value, this.#layouts.of(suffix, undefined), '');
    if (lowerBound > 0 || nodes > MAX_PACKED_TOTALS) {
      return this.#update(counter, value, { own, suffix, others, lowerBound }, '');
    }
    this.#pack(counter, value, suffix, others, undefined, own > 0);
  }

  /** Stores the totals of a counter. The own one is under `ownId` among them, or else only part of `value`. */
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
    // The last total follows from the value. That is the own one if there is one, so an increment changes only the value.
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
   * Merges a total into a counter that has no other. A long log is nearly all of that. Returns false if either has more.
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

  /** A start restores a million counters: a map for each would take most of its time, and half of the memory. */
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

  /** Reports each later change. */
  observe(observer: Observer): void {
    this.#observer = observer;
  }

  /** A view of the counters whose keys begin with `prefix`. Later changes do not affect it. */
  asOfNow(prefix = ''): PastCounters {
    const list = (of: string, after?: string): Iterable<Counter> => this.list(of, after);
    const past = new PastCounters(list, prefix, this.position, (ended) => this.#pasts.delete(ended));
    this.#pasts.add(past);
    return past;
  }

  /** The counters whose keys begin with `prefix`, sorted by key; with `after`, only those after that key. */
  *list(prefix: string, after?: string): Generator<Counter> {
    // The next possible key after `after`.
    const first = after !== undefined && after >= prefix ? `${after}\0` : prefix;
    for (const counter of this.#inOrder.from(first)) {
      if (!counter.key.startsWith(prefix)) return;
      yield counter;
    }
  }

  /** Whether all changes after `position` are still known. */
  remembers(position: number): boolean {
    return this.#changes.remembers(position);
  }

  /**
   * Each counter that changed after `position`, once, in the order of the latest changes. `position` must be
   * remembered.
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

/** What many counters without a lower bound have in common. A Map of totals for each would take twice the memory. */
interface Layout {
  readonly suffix: number;
  /** The replica id whose total is the value less the packed totals; undefined for this server's own. */
  readonly holder: string | undefined;
  /** The replica ids that packed totals refer to by index. */
  readonly ids: readonly string[];
}

class Layouts {
  readonly #ids: string[] = [];
  readonly #indexes = new Map<string, number>();
  /** The latest layout of each holder, by its index. */
  readonly #latest = new Map<number | undefined, Layout>();

  indexOf(id: string): number {
    let index = this.#indexes.get(id);
    if (index === undefined) this.#indexes.set(id, (index = this.#ids.push(id) - 1));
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

/** It has no private methods: they would make each counter 8 bytes larger. */
class CompactCounter implements Counter {
  changedAt = 0;
  readonly key: string;
  value = 0;
  #parts: Parts = zero;
  /** With a Layout: the totals besides that of its holder, each after the index of its replica id. */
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
      const total = pairs[at + 1] ?? 0;
      others.set(ids[pairs[at] ?? 0] ?? '', total);
      rest -= total;
    }
    return holder === undefined ? others : others.set(holder, rest);
  }

  get lowerBound(): number {
    return 'ids' in this.#parts ? 0 : this.#parts.lowerBound;
  }

  /** The layout of its only total; undefined if it has several, or a lower bound. */
  get single(): Layout | undefined {
    return 'ids' in this.#parts && this.#packed === '' ? this.#parts : undefined;
  }

  update(value: number, parts: Parts, packed: string, position: number): void {
    this.value = value;
    this.#parts = parts;
    // An equal string would only turn the old one into garbage that stays for long.
    if (packed !== this.#packed) this.#packed = packed;
    this.changedAt = position;
  }
}
