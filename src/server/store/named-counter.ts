/**
 * Converts a store's in-memory counters to the `NamedCounter` objects that the `Store` interface returns.
 *
 * Each object is an immutable copy of the counter. It is cheap to create, because the map of totals by replica id is
 * only built when `nodes` is read.
 */
import { type CounterState, nodeCount, nodesOf } from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import type { Counters } from './counters.ts';
import type { ChangedCounter, Changes, NamedCounter } from './store.ts';

/** Returns an immutable view of a counter. `nodeId` is needed to name this server's own total in `nodes`. */
export const namedCounter = (nodeId: string, key: string, state: CounterState): NamedCounter =>
  new View(nodeId, key, state, 0);

/** Implements `Store.list`: returns up to `limit` counters with the prefix, in key order, after the key `after`. */
export function listPage(
  nodeId: string,
  counters: Counters,
  prefix: string,
  after: string | undefined,
  limit: number,
): NamedCounter[] {
  const page: NamedCounter[] = [];
  for (const counter of counters.list(prefix, after)) {
    if (page.length === limit) break;
    page.push(new View(nodeId, counter.key, counter, 0));
  }
  return page;
}

/**
 * Implements `Store.changesAfter`: returns up to `limit` counters with the prefix that changed after the change
 * numbered `position`. If `position` is undefined or too old, the result has only the latest position.
 */
export function changesAfter(
  nodeId: string,
  counters: Counters,
  position: number | undefined,
  prefix: string,
  limit: number,
): Changes {
  const latest = counters.position;
  if (position === undefined || !counters.remembers(position)) {
    return { counters: undefined, position: latest };
  }
  const changed: ChangedCounter[] = [];
  for (const counter of counters.changedAfter(position)) {
    if (!counter.key.startsWith(prefix)) continue;
    changed.push(new View(nodeId, counter.key, counter, counter.changedAt));
    if (changed.length === limit) return { counters: changed, position: counter.changedAt };
  }
  return { counters: changed, position: latest };
}

class View implements ChangedCounter {
  readonly key: string;
  readonly value: number;
  readonly lowerBound: number;
  readonly changedAt: number;
  readonly #nodeId: string;
  readonly #state: Pick<CounterState, 'own' | 'suffix' | 'others'>;

  constructor(nodeId: string, key: string, state: CounterState, changedAt: number) {
    const { own, suffix, others } = state;
    this.key = key;
    this.value = state.value;
    this.lowerBound = state.lowerBound;
    this.changedAt = changedAt;
    this.#nodeId = nodeId;
    this.#state = { own, suffix, others };
  }

  get nodeCount(): number {
    return nodeCount(this.#state);
  }

  get nodes(): GCounter {
    return nodesOf({ nodeId: this.#nodeId }, this.#state);
  }
}
