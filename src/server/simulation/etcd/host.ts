/**
 * Simulates a machine and the server process on it, without a disk.
 *
 * The process is killed, paused and restarted.
 */
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import { asError } from '../../../common/runtime/error.ts';
import { silent } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ApiError } from '../../store/api-error.ts';
import { EtcdStore } from '../../store/etcd/etcd-store.ts';
import type { Endpoint, Etcd } from '../../store/etcd/etcd.ts';
import type { NamedCounter, Store } from '../../store/store.ts';
import type { Network } from '../../../common/sim/network.ts';
import { Gate, ProcessClock } from '../../../common/sim/process-clock.ts';
import type { Streams } from '../../../common/sim/random.ts';
import { EtcdClient } from './client.ts';
import type { Members } from './members.ts';

interface HostOptions {
  readonly name: string;
  readonly members: Members;
  readonly endpoints: readonly string[];
  readonly createFrontEnd: CreateFrontEnd;
  readonly network: Network;
  readonly clock: Clock;
  readonly streams: Streams;
  /** Called with each process that serves. */
  readonly onServing: (process: Process) => void;
  /** Called with a sentence when the engine of one has failed. */
  readonly onFailure: (problem: string) => void;
}

/** A server that runs. */
interface Process {
  readonly store: Store;
  readonly clock: Clock;
}

export class Host {
  readonly name: string;
  readonly #options: HostOptions;
  /** Holds the process up while it is paused. Each process has its own. */
  #gate = new Gate();
  #isPaused = false;
  #boots = 0;
  #process: Process | undefined;
  #end: () => void = () => {};

  constructor(options: HostOptions) {
    this.#options = options;
    this.name = options.name;
  }

  /** Runs a task as soon as the process is not paused, if one serves now and still does then. */
  whenServing(task: (store: Store) => void): void {
    const asked = this.#process;
    this.#gate.pass(() => {
      if (asked !== undefined && this.#process === asked) task(asked.store);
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
    createFrontEnd({ etcd, serializable, endpoints, clock, random, onFailure: fail }).then((store) => {
      if (this.#end !== end) return;
      this.#process = { store, clock };
      onServing(this.#process);
    }, fail);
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

/** The ports of a front end, a simulated server on etcd. */
interface FrontEndPorts {
  readonly etcd: Etcd;
  /** The same, but the member that is asked answers reads by itself, from the changes that have reached it. */
  readonly serializable: Etcd;
  readonly endpoints: readonly Endpoint[];
  readonly clock: Clock;
  readonly random: Random;
  /** Called with an error of the engine itself. */
  readonly onFailure: (error: unknown) => void;
}

/** Starts a server. Resolves when it has read the log. */
export type CreateFrontEnd = (ports: FrontEndPorts) => Promise<Store>;

/** The prefix of all servers' keys. */
export const PREFIX = 'simulated/';

const TIMEOUT_MS = 1000;
/** About ten entries, so that every run has snapshots, and servers that fall behind them. */
const MIN_LOG_BYTES = 10_000;
const LIMITS = { maxCounters: 1000, maxNodes: 1000, windowMs: 600_000, maxIdempotencyRecords: 100_000 };

/** The shipped server. */
export const shippedFrontEnd: CreateFrontEnd = ({ etcd, endpoints, clock, random, onFailure }) =>
  EtcdStore.open({
    etcd,
    endpoints,
    prefix: PREFIX,
    timeoutMs: TIMEOUT_MS,
    nodeId: undefined,
    at: 'simulated',
    limits: LIMITS,
    minLogBytes: MIN_LOG_BYTES,
    clock,
    random,
    afterThisTurn: (task) => void clock.after(0, task),
    info: silent,
    warn: silent,
    onCommit: () => {},
    onRead: () => {},
    onFailure,
  });

/** Is incremented often. */
const CHECKED_KEY = 'likes';
const POLL_MS = 200;
const MOST = 100;

/** How often a watcher's server may read a larger value, once a second, before the watcher knows it. */
const MAX_BEHIND = 10;
const READ_MS = 1000;

/**
 * A watcher of one simulated server: asks for changes again and again, as the server's stream does, and keeps them.
 * It must never be far behind what the server reads, and know everything in the end.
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
      if (value === undefined || known >= missed) {
        behind = 0;
        missed = value ?? 0;
      } else if (++behind === MAX_BEHIND) {
        onProblem(`its watchers were told ${known} of ${CHECKED_KEY} for ${MAX_BEHIND} s, not ${missed}`);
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
    if (counters === undefined) this.#learn(await store.list('', undefined, MOST));
    else this.#learn(counters);
    this.#position = position;
  }

  #learn(counters: readonly NamedCounter[]): void {
    for (const { key, value } of counters) this.values.set(key, Math.max(value, this.values.get(key) ?? 0));
  }
}

function asUndefined(error: unknown): undefined {
  if (!(error instanceof ApiError)) throw error;
}
