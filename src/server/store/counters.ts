/**
 * Holds a store's counters by key, sorted, with their latest changes.
 *
 * All of them are on the disk. An observer can follow every change synchronously, which the cluster needs.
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
import { type Counter, PastCounters } from './past-counters.ts';
import { SortedByKey } from './sorted-by-key.ts';

export type { Counter };

/** Called just before each change takes effect; `before` is undefined for a new counter. */
type Observer = (counter: Counter, before: CounterState | undefined, after: CounterState) => void;

/** How many changes are kept for watchers that reconnect. */
export const RECENT = 65_536;

export class Counters {
  /** Only the counters that were looked up: most of a million are read from the disk or a peer once. */
  readonly #byKey = new Map<string, CompactCounter>();
  readonly #inOrder = new SortedByKey<CompactCounter>();
  readonly #changes = new ChangeRing<Counter>(RECENT);
  /** The parts of all counters with a single total, by its holder. */
  readonly #singles = new Map<string | undefined, PartList>();
  /** The readers of counters as they were at some moment. */
  readonly #pasts = new Set<PastCounters>();
  #observer: Observer | undefined;
  /** The most totals that any counter has. */
  mostNodes = 0;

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
    const isSingle = lowerBound === 0 && nodes <= 1;
    const [holder] = others.keys();
    this.#update(
      counter,
      value,
      isSingle ? this.#single(suffix, holder) : { own, suffix, others, lowerBound },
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
      this.#update(counter, Math.max(counter.value, total), single);
    }
    return true;
  }

  /** A start restores a million counters: a map for each would take most of its time, and half of the memory. */
  #restoreNew(key: string, parts: GCounter, ownId: string, suffix: number): void {
    let value = 0;
    let list: PartList | undefined;
    for (const [id, total] of parts) {
      if (total === 0) continue;
      const holder = id === ownId ? undefined : id;
      list = list === undefined ? this.#single(suffix, holder) : { suffix, holder, total, next: list };
      value += total;
    }
    if (!Number.isSafeInteger(value)) tooLarge(key);
    this.mostNodes = Math.max(this.mostNodes, parts.size);
    this.#update(this.#create(key), value, list ?? this.#single(suffix, undefined));
  }

  #create(key: string): CompactCounter {
    const counter = new CompactCounter(key);
    this.#inOrder.add(counter);
    return counter;
  }

  #single(suffix: number, holder: string | undefined): PartList {
    const shared = this.#singles.get(holder);
    if (shared?.suffix === suffix) return shared;
    const single = { suffix, holder, total: 0, next: undefined };
    this.#singles.set(holder, single);
    return single;
  }

  #update(counter: CompactCounter, value: number, parts: Parts): void {
    this.#changes.push(counter);
    counter.update(value, parts, this.#changes.position);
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

type Parts = PartList | Pick<CounterState, 'own' | 'suffix' | 'others' | 'lowerBound'>;

/**
 * The totals of a counter without a lower bound. The last total is the value less all others, not `total`, so all
 * counters with a single total share one of these.
 */
interface PartList {
  readonly suffix: number;
  /** The replica id of this total; undefined for this server's own. */
  readonly holder: string | undefined;
  readonly total: number;
  readonly next: PartList | undefined;
}

class CompactCounter implements Counter {
  changedAt = 0;
  readonly key: string;
  value = 0;
  #parts: Parts = zero;

  constructor(key: string) {
    this.key = key;
  }

  get own(): number {
    return stateOf(this.value, this.#parts).own;
  }

  get suffix(): number {
    return this.#parts.suffix;
  }

  get others(): GCounter {
    return stateOf(this.value, this.#parts).others;
  }

  get lowerBound(): number {
    return stateOf(this.value, this.#parts).lowerBound;
  }

  /** Its only total; undefined if it has several, or a lower bound. */
  get single(): PartList | undefined {
    return 'next' in this.#parts && this.#parts.next === undefined ? this.#parts : undefined;
  }

  update(value: number, parts: Parts, position: number): void {
    this.value = value;
    this.#parts = parts;
    this.changedAt = position;
  }
}

/** No private getter: that would make each counter 8 bytes larger. */
function stateOf(value: number, parts: Parts): Pick<CounterState, 'own' | 'others' | 'lowerBound'> {
  if ('others' in parts) return parts;
  let own = 0;
  let others: Map<string, number> | undefined;
  let left = value;
  for (let part: PartList | undefined = parts; part !== undefined; part = part.next) {
    const total = part.next === undefined ? left : part.total;
    left -= total;
    if (part.holder === undefined) own = total;
    else (others ??= new Map<string, number>()).set(part.holder, total);
  }
  return { own, others: others ?? zero.others, lowerBound: 0 };
}
