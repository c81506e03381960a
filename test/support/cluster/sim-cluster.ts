/** Simulates a cluster in virtual time, with the real `Cluster` class on in-memory replicas. */
import type { Address } from '../../../src/server/cluster/address.ts';
import { Cluster } from '../../../src/server/cluster/cluster.ts';
import { NOTHING_REMEMBERED, type Remembered } from '../../../src/server/cluster/cluster-file.ts';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import type { MemberState } from '../../../src/server/cluster/member.ts';
import { KeyError, RpcError, type Transport } from '../../../src/server/cluster/peer-rpc.ts';
import { ProcessClock } from '../../../src/common/sim/process-clock.ts';
import { streams, type Streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { MemoryReplica } from './memory-replica.ts';

export interface ServerSetup {
  readonly nodeId?: string;
  readonly host?: string;
  readonly port?: number;
  /** The value of `--advertise`. */
  readonly advertise?: Address;
  readonly cluster?: string;
  readonly keys?: readonly string[];
  readonly maxPeers?: number;
  readonly remembered?: Remembered;
  /** The replica of an earlier run, with its counts. Its node id takes precedence over `nodeId`. */
  readonly replica?: MemoryReplica;
  /** How far the server's wall clock is ahead of the other clocks. */
  readonly aheadMs?: number;
  /** Whether the server sends beacons. */
  readonly beacons?: boolean;
  /** Whether the server contacts the servers whose beacons it receives. */
  readonly isFinding?: boolean;
}

export const KEY = 'a key of the cluster';
/** When the clocks start, in milliseconds since 1970. */
export const EPOCH_MS = 1_800_000_000_000;

/** Several servers that share a virtual clock, and a network that a test can cut, slow down or make lossy. */
export class SimCluster {
  readonly clock = new VirtualClock();
  readonly streams: Streams;
  readonly servers = new Map<Address, SimServer>();
  /** Every request that has been sent, with the host of its sender and the address of its receiver. */
  readonly requests: { readonly from: string; readonly to: Address; readonly text: string }[] = [];
  readonly beacons: { readonly host: string; readonly text: string }[] = [];
  /** The addresses at which requests fail at once, each with a function that returns the error. */
  readonly errors = new Map<Address, () => Error>();
  delayMs = 1;
  /** The probability that a message is lost, from 0 to 1. */
  loss = 0;
  readonly #cuts = new Set<string>();
  #boots = 0;

  constructor(seed = 1) {
    this.streams = streams(seed);
  }

  /** Starts a server. By default, the nth server has the node id `node-n` and the host `10.0.0.n`. */
  start(setup: ServerSetup = {}): SimServer {
    const number = this.servers.size + 1;
    const bootId = `${streams(++this.#boots)('life')
      .next()
      .toString(36)
      .slice(2, 10)}0`;
    const server = new SimServer(
      this,
      { nodeId: `node-${number}`, host: `10.0.0.${number}`, ...setup },
      bootId,
    );
    this.servers.set(server.address, server);
    return server;
  }

  /** Starts `count` servers, with the first as the configured peer of the others, and lets 30 s pass. */
  async startAll(count: number, setup: ServerSetup = {}): Promise<SimServer[]> {
    const all = Array.from({ length: count }, () => this.start(setup));
    const [first] = all;
    for (const server of all.slice(1))
      if (first !== undefined) server.cluster.addConfiguredPeer(first.address);
    await this.pass(30_000);
    return all;
  }

  /** Drops all messages from one server to another until `heal` is called. The opposite direction still works. */
  cut(from: SimServer, to: SimServer): void {
    this.#cuts.add(`${from.host}>${to.host}`);
  }

  cutOff(server: SimServer): void {
    for (const other of this.servers.values()) {
      this.cut(server, other);
      this.cut(other, server);
    }
  }

  heal(): void {
    this.#cuts.clear();
  }

  pass(durationMs: number): Promise<void> {
    return this.run(new Promise((resolve) => this.clock.after(durationMs, resolve)));
  }

  run<T>(work: Promise<T>): Promise<T> {
    return this.clock.run(work);
  }

  /** Runs `task` when a message between two hosts arrives, or never if the message is lost or the link is cut. */
  carry(fromHost: string, toHost: string, task: () => void): void {
    const isLost = this.loss > 0 && this.streams('loss').next() < this.loss;
    if (!isLost && !this.#cuts.has(`${fromHost}>${toHost}`)) this.clock.after(this.delayMs, task);
  }

  /** Broadcasts a beacon to all running servers. */
  call(from: SimServer, text: string): void {
    this.beacons.push({ host: from.host, text });
    for (const other of this.servers.values()) {
      this.carry(from.host, other.host, () => {
        if (other.isAlive) other.cluster.hear(text, from.host);
      });
    }
  }
}

/** One server of a `SimCluster`. */
export class SimServer {
  readonly host: string;
  readonly address: Address;
  readonly bootId: string;
  readonly replica: MemoryReplica;
  readonly cluster: Cluster;
  readonly logs: string[] = [];
  readonly warnings: string[] = [];
  /** The addresses at which this server has learned of an older server with its node id. */
  readonly duplicates: Address[] = [];
  remembered: Remembered;
  /** Awaited before the server saves its peers and removals. If it rejects, the save fails. */
  beforeSaving: () => Promise<void> = () => Promise.resolve();
  isAlive = true;
  /** Whether the server knows that it has been removed. */
  isOut = false;
  readonly #sim: SimCluster;
  readonly #setup: ServerSetup;
  readonly #clock: ProcessClock;

  constructor(sim: SimCluster, setup: ServerSetup, bootId: string) {
    const { nodeId = 'node-1', host = '10.0.0.1', port = 7000, cluster = 'test', keys = [KEY] } = setup;
    const {
      maxPeers = 100,
      remembered = NOTHING_REMEMBERED,
      beacons = false,
      isFinding = true,
      aheadMs = 0,
    } = setup;
    this.#sim = sim;
    this.#setup = setup;
    this.host = host;
    this.address = `${host}:${port}`;
    this.bootId = bootId;
    this.remembered = remembered;
    this.replica = setup.replica ?? new MemoryReplica(nodeId);
    this.#clock = new ProcessClock(sim.clock);
    this.cluster = new Cluster({
      name: cluster,
      bootId,
      at: setup.advertise ?? port,
      keyring: new Keyring(keys),
      maxPeers,
      isFinding,
      replica: this.replica,
      transport: this.#transport(),
      clock: this.#clock,
      wallClockMs: () => EPOCH_MS + aheadMs + sim.clock.nowMs(),
      random: sim.streams(bootId),
      log: (text) => this.logs.push(text),
      warn: (text) => this.warnings.push(text),
      remembered,
      remember: async (latest) => {
        await this.beforeSaving();
        this.remembered = latest;
      },
      needsConfirmation: () => false,
      onCompared: () => {},
      onRemoval: (isOut) => (this.isOut = isOut),
      onDuplicate: (address) => this.duplicates.push(address),
    });
    if (beacons) this.cluster.beginBeacons((text) => sim.call(this, text));
  }

  get peers(): Address[] {
    return this.cluster.peers;
  }

  stateOf({ address }: { readonly address: Address }): MemberState | undefined {
    return [...this.cluster.members].find((member) => member.address === address)?.state;
  }

  /** Crashes the server. */
  die(): void {
    this.isAlive = false;
    this.cluster.stop();
    this.#clock.end();
  }

  /** Crashes the server, and starts a new process with the same replica and saved peers. */
  restart(setup: ServerSetup = {}): SimServer {
    this.die();
    this.#sim.servers.delete(this.address);
    const { host, replica, remembered } = this;
    return this.#sim.start({ ...this.#setup, host, replica, remembered, ...setup });
  }

  #transport(): Transport {
    const sim = this.#sim;
    return {
      send: (address, text, timeoutMs) =>
        new Promise((resolve, reject) => {
          sim.requests.push({ from: this.host, to: address, text });
          const error = sim.errors.get(address)?.();
          if (error !== undefined) return reject(error);
          this.#clock.after(timeoutMs, () => reject(new RpcError('no answer')));
          const other = sim.servers.get(address);
          const otherHost = other?.host ?? address.replace(/:\d+$/, '');
          sim.carry(this.host, otherHost, () => {
            if (other?.isAlive !== true) {
              sim.carry(otherHost, this.host, () => reject(new RpcError('connection refused')));
              return;
            }
            void other.cluster.receive(text, this.host).then(
              (reply) => sim.carry(otherHost, this.host, () => resolve(reply)),
              () => sim.carry(otherHost, this.host, () => reject(new KeyError())),
            );
          });
        }),
    };
  }
}

/** Returns the peers that each server should have, which are all the other servers. */
export const everybodyElse = (all: readonly SimServer[]): string[][] =>
  all.map((one) =>
    all
      .filter((other) => other !== one)
      .map(({ address }) => address)
      .toSorted(),
  );
export const peersOf = (all: readonly SimServer[]): string[][] => all.map(({ peers }) => peers.toSorted());
