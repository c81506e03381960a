import { nodesOf } from '../../../src/common/crdt/counter-state.ts';
import { replicaIdOf } from '../../../src/common/crdt/replica-id.ts';
import { ApiError } from '../../../src/server/store/api-error.ts';
import { DiskStore } from '../../../src/server/store/disk/disk-store.ts';
import type { Increment, StoreLimits } from '../../../src/server/store/store.ts';
import { ignorePauses, watchForPauses } from '../../../src/server/store/pauses.ts';
import { Gate, ProcessClock } from '../../../src/common/sim/process-clock.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import type { MemoryFiles } from './memory-files.ts';

export interface SimDiskStoreOptions {
  /** All runs of one server share this clock, so that time continues across restarts. */
  readonly clock?: VirtualClock;
  readonly nodeId?: string;
  /** Whether a new directory without `nodeId` is `node-1`, which most tests find easier to read. The default is true. */
  readonly isTriedOut?: boolean;
  readonly limits?: Partial<StoreLimits>;
  readonly minLogBytes?: number;
  /** Whether the store notices `pause`. It is off by default, because its timer makes days of virtual time slow. */
  readonly watchesForPauses?: boolean;
  /** Whether the test replaces the directory. Every other test fails if the store reports a replaced directory. */
  readonly mayBeReplaced?: boolean;
}

export const WINDOW_MS = 60_000;

const generous: StoreLimits = {
  maxCounters: 1000,
  maxNodes: 100,
  windowMs: WINDOW_MS,
  maxIdempotencyRecords: 1000,
};

const REPORT_OF_DAMAGE = /has been (?:deleted or emptied|shortened or extended)/;

/** An uncaught error fails the run, whereas the store might catch an error from its callback. */
function failRun(why: string): void {
  queueMicrotask(() => {
    throw new Error(why);
  });
}

/** The number of stores opened so far. It gives each store its own stream of random numbers. */
let runs = 0;

/** A `DiskStore` on in-memory files and a virtual clock. Time only advances during `run` and `pass`. */
export class SimDiskStore {
  readonly files: MemoryFiles;
  readonly clock: VirtualClock;
  readonly warnings: string[] = [];
  /** The errors that the store has reported through `onFailure`. */
  readonly failures: unknown[] = [];
  /** The explanations that came with `failures`. */
  readonly explanations: string[] = [];
  /** The number of increments in each committed batch. */
  readonly batches: number[] = [];
  readonly #lifetime: ProcessClock;
  readonly #gate = new Gate();
  #store: DiskStore | undefined;

  private constructor(files: MemoryFiles, clock: VirtualClock) {
    this.files = files;
    this.clock = clock;
    this.#lifetime = new ProcessClock(clock);
  }

  /** Opens a store. The caller must advance the clock until the promise settles. */
  static async open(
    files: MemoryFiles,
    {
      clock = new VirtualClock(),
      nodeId,
      isTriedOut = true,
      limits,
      minLogBytes,
      watchesForPauses,
      mayBeReplaced,
    }: SimDiskStoreOptions,
  ): Promise<SimDiskStore> {
    const sim = new SimDiskStore(files, clock);
    const own = sim.#gate.behind(sim.#lifetime);
    const { edits } = files;
    const record = (lines: string[], text: string, cause = ''): void => {
      lines.push(text);
      // The link to the guide, `#a-missing-or-replaced-directory`, also appears for a missing directory.
      if (mayBeReplaced !== true && text.includes(' replaced'))
        failRun(`the store takes its own directory for a replaced one: ${text}`);
      if (files.edits === edits && REPORT_OF_DAMAGE.test(text + cause))
        failRun(`the store reports damage in files that nobody has touched: ${text}`);
    };
    sim.#store = await DiskStore.open({
      files,
      path: 'data',
      nodeId,
      isTriedOut,
      limits: { ...generous, ...limits },
      ...(minLogBytes === undefined ? {} : { minLogBytes }),
      clock: own,
      random: streams(1)(`store ${++runs}`),
      pauses: watchesForPauses ? watchForPauses(own, () => own.nowMs()) : ignorePauses(own),
      afterThisTurn: (task) => void own.after(0, task),
      warn: (text) => record(sim.warnings, text),
      onFailure: (error, why) => {
        sim.failures.push(error);
        record(sim.explanations, why, String(error));
      },
      onCommit: (increments) => sim.batches.push(increments),
    });
    return sim;
  }

  /** Opens a store, and advances the clock until the store is open. */
  static begin(files: MemoryFiles, options: SimDiskStoreOptions = {}): Promise<SimDiskStore> {
    const clock = options.clock ?? new VirtualClock();
    return clock.run(SimDiskStore.open(files, { ...options, clock }));
  }

  get store(): DiskStore {
    if (this.#store === undefined) throw new Error('the store is not open');
    return this.#store;
  }

  /** Cancels all timers, as the end of the process would. */
  end(): void {
    this.#lifetime.end();
  }

  /** Advances the clock until `work` has settled. */
  run<T>(work: Promise<T>): Promise<T> {
    return this.clock.run(work);
  }

  pass(durationMs: number): Promise<void> {
    return this.run(new Promise((resolve) => this.clock.after(durationMs, resolve)));
  }

  /** Advances the clock while none of the store's timers run, as in a paused process. */
  async pause(durationMs: number): Promise<void> {
    this.#gate.close();
    await this.pass(durationMs);
    this.#gate.open();
  }

  /** Increments a counter. Resolves with its new value, or with the error code if the store refuses. */
  async add(key: string, amount = 1, id?: string): Promise<number | string> {
    const values = await this.addAll([{ key, amount }], id);
    return typeof values === 'string' ? values : (values[0] ?? 'no value');
  }

  /** Applies a batch. Resolves with the value after each increment, or with the error code if the store refuses. */
  addAll(increments: readonly Increment[], id?: string): Promise<readonly number[] | string> {
    const idempotency = id === undefined ? undefined : { id, fingerprint: JSON.stringify(increments) };
    return orRefusal(this.store.increment(increments, idempotency).then(({ values }) => values));
  }

  /** Merges totals. Resolves with the counter's new value, or with the error code if the store refuses. */
  merge(key: string, nodes: Readonly<Record<string, number>>): Promise<number | string> {
    return orRefusal(this.store.merge(key, new Map(Object.entries(nodes))).then(({ value }) => value));
  }

  /** The replica id under which the store currently counts. */
  get replicaId(): string {
    const { nodeId, suffix } = this.store.identity;
    return replicaIdOf(nodeId, suffix);
  }

  value(key: string): number {
    return this.store.counters.get(key)?.value ?? 0;
  }

  nodes(key: string): Record<string, number> {
    const counter = this.store.counters.get(key);
    return counter === undefined ? {} : Object.fromEntries(nodesOf(this.store.identity, counter));
  }
}

/** Resolves with the result of a request, or with the code of its ApiError. */
export const orRefusal = <T>(request: Promise<T>): Promise<T | string> =>
  request.catch((error: unknown) => {
    if (error instanceof ApiError) return error.code;
    throw error;
  });
