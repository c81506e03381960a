/** Simulates a machine that runs one server on etcd. Faults can kill, pause and restart the server's process. */
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import { asError } from '../../../common/runtime/error.ts';
import { silent } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ApiError } from '../../store/api-error.ts';
import { EtcdStore } from '../../store/etcd/etcd-store.ts';
import type { EntryHead } from '../../store/etcd/entry.ts';
import type { Endpoint, Etcd } from '../../store/etcd/etcd.ts';
import type { LogState } from '../../store/etcd/log-state.ts';
import { StartError } from '../../store/etcd/store-location.ts';
import type { Store } from '../../store/store.ts';
import { ignorePauses } from '../../store/pauses.ts';
import type { Network } from '../../../common/sim/network.ts';
import { Gate, ProcessClock } from '../../../common/sim/process-clock.ts';
import type { Streams } from '../../../common/sim/random.ts';
import { EtcdClient } from './client.ts';
import type { Members } from './members.ts';

interface HostOptions extends Pick<FrontEndPorts, 'windowMs' | 'onApplied'> {
  readonly name: string;
  readonly members: Members;
  readonly endpoints: readonly string[];
  readonly createFrontEnd: CreateFrontEnd;
  readonly network: Network;
  readonly clock: Clock;
  readonly streams: Streams;
  /** Called each time a newly started server process is ready for requests. */
  readonly onServing: (process: Process) => void;
  /** Called with a description of the problem when the server fails or misbehaves. */
  readonly onFailure: (problem: string) => void;
}

/** A server process that has started and accepts requests. */
interface Process {
  readonly store: EtcdStore;
  readonly clock: Clock;
  /** The number of client requests that are waiting for a response from this process. */
  open: number;
}

export class Host {
  readonly name: string;
  readonly #options: HostOptions;
  /** Delays the process's timers and messages while it is paused. Each restart gets a new gate. */
  #gate = new Gate();
  #isPaused = false;
  #boots = 0;
  #process: Process | undefined;
  #end: () => void = () => {};

  constructor(options: HostOptions) {
    this.#options = options;
    this.name = options.name;
  }

  /**
   * Runs a task against the server's store, waiting first if the process is paused. The task is dropped if the server
   * is down, or is killed before it resumes.
   */
  whenServing(task: (store: Store) => Promise<unknown>): void {
    const asked = this.#process;
    this.#gate.pass(() => {
      if (asked === undefined || this.#process !== asked) return;
      const { waiting } = asked.store.statistics;
      // Check for a memory leak: each write that waits for etcd must belong to a request that is still open. One more
      // write is allowed, because the server also writes entries of its own, such as the settings of its limits.
      if (waiting > asked.open + 1)
        this.#options.onFailure(`${this.name} keeps writes in memory after their requests have ended`);
      asked.open++;
      void task(asked.store).finally(() => asked.open--);
    });
  }

  start(): void {
    const { name, members, endpoints, createFrontEnd, network, streams, onServing, onFailure } =
      this.#options;
    const lifetime = new ProcessClock(this.#options.clock);
    const gate = this.#gate;
    const clock = gate.behind(lifetime);
    const client = { name, members, clock };
    const etcd = new EtcdClient({ ...client, isSerializable: false });
    const serializable = new EtcdClient({ ...client, isSerializable: true });
    this.#end = () => {
      lifetime.end();
      etcd.end();
      serializable.end();
    };
    const end = this.#end;
    network.attach(name, (message) => gate.pass(() => members.deliver(message)));
    const random = streams(`${name}, boot ${this.#boots++}`);
    const fail = (error: unknown): void => onFailure(`${name} fails: ${asError(error).message}`);
    const { windowMs, onApplied } = this.#options;
    const ports = { etcd, serializable, endpoints, clock, random, windowMs, onApplied, onFailure: fail };
    createFrontEnd(ports).then(
      (store) => {
        if (this.#end !== end) return;
        this.#process = { store, clock, open: 0 };
        onServing(this.#process);
      },
      (error: unknown) => {
        if (!(error instanceof StartError)) return fail(error);
        // A server exits if it sees two clusters while it starts, as during a restore. Its supervisor starts it again.
        clock.after(RESTART_MS, () => {
          this.kill();
          this.start();
        });
      },
    );
  }

  kill(): void {
    this.#end();
    this.#end = () => {};
    this.#process = undefined;
    this.#options.network.detach(this.name);
    this.#gate = new Gate();
    if (this.#isPaused) this.#gate.close();
  }

  pause(): void {
    this.#isPaused = true;
    this.#gate.close();
  }

  resume(): void {
    this.#isPaused = false;
    this.#gate.open();
  }
}

/** The dependencies that the simulator provides to a front end, which is a simulated server on etcd. */
interface FrontEndPorts {
  readonly etcd: Etcd;
  /**
   * A second etcd client whose reads can be stale, because members answer them from their own data. Only deliberately
   * buggy servers in tests use it.
   */
  readonly serializable: Etcd;
  readonly endpoints: readonly Endpoint[];
  readonly clock: Clock;
  readonly random: Random;
  /** How long idempotency keys are remembered. */
  readonly windowMs: number;
  readonly onApplied: (entry: EntryHead, state: LogState) => void;
  /** Called when a fatal error stops the server's store. */
  readonly onFailure: (error: unknown) => void;
}

/** Starts a server. Resolves when it has read the log. */
export type CreateFrontEnd = (ports: FrontEndPorts) => Promise<EtcdStore>;

/** The prefix of all servers' keys. */
export const PREFIX = 'simulated/';

const TIMEOUT_MS = 1000;
const RESTART_MS = 1000;
/**
 * The snapshot interval, which is about ten log entries. It is small so that every run has snapshots, and servers that
 * fall behind them.
 */
const MIN_LOG_BYTES = 10_000;
/** The counter of views. Its visitors use the room that the visitors of other counters leave. */
export const VIEWED_KEY = 'viewed';
/** The clients have more visitors than `maxVisitors`, so busy runs reach that limit. */
const LIMITS = {
  maxCounters: 100_000,
  maxNodes: 1000,
  maxIdempotencyRecords: 100_000,
  maxVisitors: 10,
  viewsPrefixes: [VIEWED_KEY],
};

/** Starts a simulated server with the real `EtcdStore`, as opposed to the deliberately buggy variants in the tests. */
export const shippedFrontEnd: CreateFrontEnd = ({
  etcd,
  endpoints,
  clock,
  random,
  windowMs,
  onApplied,
  onFailure,
}) =>
  EtcdStore.open({
    etcd,
    endpoints,
    prefix: PREFIX,
    timeoutMs: TIMEOUT_MS,
    nodeId: undefined,
    at: 'simulated',
    limits: { ...LIMITS, windowMs },
    minLogBytes: MIN_LOG_BYTES,
    clock,
    pauses: ignorePauses(clock),
    random,
    afterThisTurn: (task) => void clock.after(0, task),
    info: silent,
    warn: silent,
    onCommit: () => {},
    onRead: () => {},
    onApplied,
    onFailure,
  });

/** The counter that `Watcher` compares with reads. Clients increment it often. */
const CHECKED_KEY = 'likes';
const POLL_MS = 200;
const MOST = 100;

/** A watcher is reported as stuck if it still has not seen a value after this many checks, which run once a second. */
const MAX_BEHIND = 10;
const READ_MS = 1000;

/**
 * Simulates a client that watches all counters at one server. It polls for changes, as the server's event stream does.
 * It must never lag far behind what reads return, and must have seen the final values when the run ends.
 */
export class Watcher {
  readonly values = new Map<string, number>();
  readonly #process: Process;
  #position: number | undefined;

  constructor(process: Process, onProblem: (problem: string) => void) {
    this.#process = process;
    void this.#run(process.clock);
    void this.#check(process.clock, onProblem);
  }

  async #check(clock: Clock, onProblem: (problem: string) => void): Promise<void> {
    let missed = 0;
    let behind = 0;
    for (;;) {
      const value = await this.#process.store.read(CHECKED_KEY).then((counter) => counter.value, asUndefined);
      const known = this.values.get(CHECKED_KEY) ?? 0;
      // `missed` is the value that the watcher has to reach. A restore can lower the counter below it, so the current
      // value is enough too.
      if (value === undefined || known >= Math.min(missed, value)) {
        behind = 0;
        missed = value ?? 0;
      } else if (++behind === MAX_BEHIND) {
        onProblem(
          `its watchers still saw ${CHECKED_KEY} at ${known}, ${MAX_BEHIND} s after a read had returned ${missed}`,
        );
      }
      await pause(clock, READ_MS);
    }
  }

  async #run(clock: Clock): Promise<void> {
    for (;;) {
      await this.#poll().catch((error: unknown) => {
        if (!(error instanceof ApiError)) throw error;
      });
      await pause(clock, POLL_MS);
    }
  }

  async #poll(): Promise<void> {
    const { store } = this.#process;
    const { counters, position } = await store.changesAfter(this.#position, '', MOST);
    const changed = counters ?? (await store.list('', undefined, MOST));
    if (counters === undefined) this.values.clear();
    for (const { key, value } of changed) this.values.set(key, value);
    this.#position = position;
  }
}

function asUndefined(error: unknown): undefined {
  if (!(error instanceof ApiError)) throw error;
}
