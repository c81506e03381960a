/** Wraps a store for tests. Each write resolves with its result, or with the code of its ApiError. */
import { ApiError } from '../../../src/server/store/api-error.ts';
import type { ChangedCounter, Increment, Store } from '../../../src/server/store/store.ts';

export interface StoreUnderTest {
  readonly store: Store;
  /** The replica id under which the store counts, if that is not its node id. */
  readonly replicaId?: string;
  /** Returns the engine's durable data, in any form that can be compared. */
  stored?(): unknown;
  /** Advances the clock until `work` has settled. */
  run<T>(work: Promise<T>): Promise<T>;
  /** Advances the clock by `durationMs`. */
  pass(durationMs: number): Promise<void>;
}

type Entry = readonly [key: string, amount: number];
type Shown = readonly [value: number, nodes: Readonly<Record<string, number>>, lowerBound: number];

export class StoreClient {
  readonly store: Store;
  readonly #under: StoreUnderTest;

  constructor(under: StoreUnderTest) {
    this.#under = under;
    this.store = under.store;
  }

  get nodeId(): string {
    return this.store.nodeId;
  }

  get replicaId(): string {
    return this.#under.replicaId ?? this.nodeId;
  }

  run<T>(work: Promise<T>): Promise<T> {
    return this.#under.run(work);
  }

  pass(durationMs: number): Promise<void> {
    return this.#under.pass(durationMs);
  }

  async add(key: string, amount = 1, id?: string): Promise<number | string> {
    const values = await this.#increment([[key, amount]], id);
    return typeof values === 'string' ? values : (values[0] ?? 'no value');
  }

  addAll(...entries: readonly Entry[]): Promise<readonly number[] | string> {
    return this.#increment(entries);
  }

  addAllOnce(id: string, ...entries: readonly Entry[]): Promise<readonly number[] | string> {
    return this.#increment(entries, id);
  }

  merge(key: string, parts: Readonly<Record<string, number>>): Promise<Shown | string> {
    return this.mergeParts(key, new Map(Object.entries(parts)));
  }

  async mergeParts(key: string, parts: ReadonlyMap<string, number>): Promise<Shown | string> {
    const merged = await this.run(orCode(this.store.merge(key, parts)));
    return typeof merged === 'string' ? merged : shownOf(merged);
  }

  raiseTo(key: string, lowerBound: number): Promise<number | string> {
    return this.run(orCode(this.store.raiseTo(key, lowerBound)));
  }

  async read(key: string): Promise<Shown> {
    return shownOf(await this.run(this.store.read(key)));
  }

  async value(key: string): Promise<number> {
    return (await this.read(key))[0];
  }

  async keys(prefix: string, after?: string, limit = 100): Promise<string[]> {
    return this.run(this.store.list(prefix, after, limit).then((page) => [...page].map(({ key }) => key)));
  }

  largest(prefix: string, limit: number): Promise<[key: string, value: number][]> {
    return this.run(
      this.store
        .largest(prefix, limit)
        .then((counters) => counters.map(({ key, value }): [string, number] => [key, value])),
    );
  }

  async position(): Promise<number> {
    return (await this.run(this.store.changesAfter(undefined, '', 100))).position;
  }

  /** Resolves with the counters that have changed after `position`, or with undefined if the store does not know. */
  changes(
    position: number | undefined,
    prefix = '',
    limit = 100,
  ): Promise<readonly ChangedCounter[] | undefined> {
    return this.run(this.store.changesAfter(position, prefix, limit).then(({ counters }) => counters));
  }

  async #increment(entries: readonly Entry[], id?: string): Promise<readonly number[] | string> {
    const increments: Increment[] = entries.map(([key, amount]) => ({ key, amount }));
    const idempotency = id === undefined ? undefined : { id, fingerprint: JSON.stringify(entries) };
    const counted = await this.run(orCode(this.store.increment(increments, idempotency)));
    return typeof counted === 'string' ? counted : counted.values;
  }
}

export const shownOf = (counter: Awaited<ReturnType<Store['read']>>): Shown => [
  counter.value,
  Object.fromEntries(counter.nodes),
  counter.lowerBound,
];

export const orCode = <T>(request: Promise<T>): Promise<T | string> =>
  request.catch((error: unknown) => {
    if (error instanceof ApiError) return error.code;
    throw error;
  });
