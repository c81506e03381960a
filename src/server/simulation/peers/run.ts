/**
 * Simulates one run of a cluster of peers, and checks the result.
 *
 * Clients send requests while faults are injected. Then all faults end, the cluster gets time to recover, and the final
 * values are read.
 */
import { LOWER_BOUND } from '../../../common/crdt/counter-state.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import type { Random } from '../../../common/runtime/random.ts';
import type { PeersControl, PeersTargets } from '../../../common/sim/faults/fault.ts';
import type { Nemesis } from '../../../common/sim/nemesis.ts';
import type { Network } from '../../../common/sim/network.ts';
import { ProcessClock } from '../../../common/sim/process-clock.ts';
import { below, pick, streams, type Streams } from '../../../common/sim/random.ts';
import type { Idempotency } from '../../store/store.ts';
import { environmentOf, operateAtRate, Reasons, type ServerRunResults } from '../server-run.ts';
import { VirtualClock } from '../../../common/sim/virtual-clock.ts';
import {
  type IncrementOperation,
  judgePeers,
  type LostDisk,
  type PeersHistory,
  type PeersOperation,
  type SyncOperation,
} from './checker.ts';
import { type Disk, Host } from './host.ts';
import { peersFaults, type PeersOptions } from './options.ts';
import { addressOfNode, type CreatePeer, nodeAtAddress, type Peer } from './peer.ts';

/** Runs a cluster of servers in virtual time. The same options, which include the seed, always give the same run. */
export async function simulatePeers(
  options: PeersOptions,
  createPeer: CreatePeer,
): Promise<ServerRunResults> {
  const clock = new VirtualClock();
  return clock.run(new PeersRun(options, clock, createPeer).execute());
}

/** The counters that clients use. */
const KEYS = ['default', 'likes', 'views'];
const MAX_AMOUNT = 5;
/** A client's lower bound is the value that it has just read at some server, plus one of these. */
const RAISES = [0, 0, 1, 30];

class PeersRun implements PeersControl {
  readonly #options: PeersOptions;
  readonly #clock: ProcessClock;
  readonly #streams: Streams;
  readonly #network: Network;
  readonly #nemesis: Nemesis<PeersTargets>;
  readonly #hosts: ReadonlyMap<string, Host>;
  readonly #operations: PeersOperation[] = [];
  readonly #disks = new Map<Disk, { readonly name: string; readonly names: Set<string> }>();
  readonly #lost = new Map<Disk, LostDisk>();
  /** The nodes that an operator wants removed. */
  readonly #unwanted = new Set<string>();
  /** Maps the id of each removed node to the id of the node that received the removal request. */
  readonly #removed = new Map<string, string>();
  /** When a registration of a node last began. */
  readonly #registeredMs = new Map<string, number>();
  readonly #ghosts: string[] = [];
  readonly #failures: string[] = [];
  readonly #lostAnswers: Random;
  readonly #bounds: Random;
  /** Whether servers begin alone, until an operator registers them. */
  readonly #beginsAlone: boolean;
  /** Whether every server knows all others as members throughout the run. */
  readonly #hasFixedMembers: boolean;
  /** Counts the active faults that keep each node down. A node restarts when the last of them ends. */
  readonly #down = new Reasons();
  readonly #paused = new Reasons();

  constructor(options: PeersOptions, clock: Clock, createPeer: CreatePeer) {
    this.#options = options;
    this.#clock = new ProcessClock(clock);
    this.#streams = streams(options.seed);
    this.#lostAnswers = this.#streams('lost answers');
    this.#bounds = this.#streams('lower bounds');
    const { nodeIds, clockSkew, faults } = options;
    const targets: PeersTargets = { nodeIds, nodes: this };
    const environment = environmentOf(options, peersFaults, targets, this.#clock, this.#streams);
    this.#network = environment.network;
    this.#nemesis = environment.nemesis;
    const random = this.#streams('hosts');
    const together = random.next() < 0.5 ? 'configured' : 'beacons';
    // Servers never begin alone in runs that lose disks. A lone server counts under its plain node id, so a lost disk
    // and its replacement could share a replica id.
    this.#beginsAlone = !faults.has('wipe') && this.#streams('joining').next() < 0.3;
    const joining = this.#beginsAlone ? 'registered' : together;
    this.#hasFixedMembers = joining === 'configured' && !faults.has('remove');
    this.#hosts = new Map(
      nodeIds.map((nodeId) => {
        const clockRate = 1 + clockSkew * (2 * random.next() - 1);
        const host = { nodeId, nodeIds, createPeer, network: this.#network, clock: this.#clock };
        const onFailure = (problem: string): void => void this.#failures.push(problem);
        return [nodeId, new Host({ ...host, streams: this.#streams, clockRate, joining, onFailure })];
      }),
    );
  }

  async execute(): Promise<ServerRunResults> {
    const { rate, timeLimitMs, recoveryTimeMs } = this.#options;
    for (const host of this.#hosts.values()) this.#start(host);
    if (this.#beginsAlone) {
      this.#clock.after(ALONE_MS, () => {
        for (const nodeId of this.#hosts.keys()) this.register(nodeId);
      });
    }
    this.#nemesis.start();
    const random = this.#streams('workload');
    await operateAtRate(this.#clock, random, rate, timeLimitMs, () => this.#operate(random));
    this.#nemesis.heal();
    await pause(this.#clock, recoveryTimeMs);
    const finals = [...this.#hosts.values()].map((host) => this.#increment(host, 'default', 1));
    await Promise.race([Promise.all(finals), pause(this.#clock, recoveryTimeMs)]);
    await pause(this.#clock, recoveryTimeMs / 2);
    // A slow response can make a peer briefly unreachable at any time, so wait a while for complete peer lists.
    for (let ms = 0; ms < MOMENT_MS && !this.#allListAll(); ms += 1000) await pause(this.#clock, 1000);
    const history = this.#history();
    this.#clock.end();
    const problems = judgePeers(history);
    const { operations, final } = history;
    return {
      valid: problems.length === 0,
      problems,
      operations: operations.length,
      answered: operations.filter(({ answeredMs }) => answeredMs !== undefined).length,
      messages: this.#network.counts.servers,
      final,
      faults: this.#nemesis.active.intervals,
    };
  }

  kill(nodeId: string): void {
    if (!this.#down.add(nodeId)) return;
    const host = this.#host(nodeId);
    this.#noteNames(host);
    host.kill();
  }

  restart(nodeId: string): void {
    if (this.#down.remove(nodeId)) this.#start(this.#host(nodeId));
  }

  wipe(nodeId: string): void {
    const host = this.#host(nodeId);
    const { disk } = host;
    if (this.#down.add(nodeId)) host.kill();
    this.#noteNames(host);
    host.wipe();
    this.#lose(disk);
    // Removals that were requested at this node may have been lost with its disk.
    for (const [removed, by] of this.#removed) if (by === nodeId) this.#removed.delete(removed);
  }

  pause(nodeId: string): void {
    if (this.#paused.add(nodeId)) this.#host(nodeId).pause();
  }

  resume(nodeId: string): void {
    if (this.#paused.remove(nodeId)) this.#host(nodeId).resume();
  }

  remove(nodeId: string, by: string): void {
    this.#unwanted.add(nodeId);
    this.#host(by).whenRunning(({ cluster }) => {
      // If the process was paused, the node may have been registered again while this request was waiting.
      if (!this.#unwanted.has(nodeId)) return;
      void cluster.remove(addressOfNode(nodeId)).then((result) => {
        const isRemoved = result.kind === 'removed' && result.nodeId === nodeId;
        if (isRemoved && this.#unwanted.has(nodeId)) this.#removed.set(nodeId, by);
      });
    });
  }

  /** Registers a node at all other nodes, and repeats that several times, because some of them may be down. */
  register(nodeId: string): void {
    this.#unwanted.delete(nodeId);
    this.#removed.delete(nodeId);
    let attempts = 0;
    const attempt = (): void => {
      if (this.#unwanted.has(nodeId)) return;
      for (const host of this.#hosts.values()) {
        if (host.nodeId !== nodeId) host.whenRunning(({ cluster }) => void this.#register(nodeId, cluster));
      }
      if (++attempts < REGISTER_ATTEMPTS) this.#clock.after(REGISTER_MS, attempt);
    };
    attempt();
  }

  /**
   * Registers a node at one server. This also overrides any removal that happens while the registration is in progress.
   */
  async #register(nodeId: string, cluster: Cluster): Promise<void> {
    this.#registeredMs.set(nodeId, this.#clock.nowMs());
    await cluster.register(addressOfNode(nodeId)).catch(() => {});
    this.#removed.delete(nodeId);
  }

  #host(nodeId: string): Host {
    const host = this.#hosts.get(nodeId);
    if (host === undefined) throw new Error(`there is no node ${nodeId}`);
    return host;
  }

  #start(host: Host): void {
    host.start();
    if (!this.#disks.has(host.disk)) {
      const disks = [...this.#disks.values()].filter(({ name }) => name.startsWith(`${host.nodeId}#`)).length;
      this.#disks.set(host.disk, { name: `${host.nodeId}#${disks}`, names: new Set() });
    }
  }

  /** Sends one random client request, an increment, a read or a lower bound, to a random node. */
  #operate(random: Random): void {
    const host = this.#host(pick(random, this.#options.nodeIds));
    const key = pick(random, KEYS);
    const choice = random.next();
    const amount = 1 + below(random, MAX_AMOUNT);
    if (choice < 0.5) void this.#increment(host, key, amount);
    else if (choice < 0.95) this.#read(host, key);
    else if (this.#options.hasLowerBounds) this.#sync(host, key);
  }

  #common(host: Host, key: string) {
    this.#noteNames(host);
    const disk = this.#disks.get(host.disk)?.name ?? '';
    return { node: host.nodeId, disk, key, invokedMs: this.#clock.nowMs(), answeredMs: undefined };
  }

  /**
   * Sends an increment, and resolves when it is acknowledged. Half of the increments have an idempotency key and are
   * retried.
   */
  #increment(host: Host, key: string, amount: number): Promise<void> {
    return new Promise((resolve) => {
      host.whenRunning((peer) => {
        const operation: IncrementOperation = { ...this.#common(host, key), f: 'increment', amount };
        const number = this.#operations.push(operation);
        if (number % 2 === 0) this.#attempt(host, operation, `${number}`, resolve);
        else this.#answer(operation, send(peer, operation), resolve);
      });
    });
  }

  /**
   * Retries an increment until it is answered. Gives up if the disk is replaced, because idempotency keys are not
   * replicated, and a retry could then count twice.
   */
  #attempt(host: Host, operation: IncrementOperation, id: string, onAnswer: () => void): void {
    const { disk } = host;
    const { key, amount } = operation;
    const attempt = (): void => {
      if (operation.answeredMs !== undefined || host.disk !== disk) return;
      this.#clock.after(RETRY_MS, attempt);
      host.whenRunning((peer) => {
        const request = send(peer, operation, { id, fingerprint: `${key} ${amount}` });
        if (this.#lostAnswers.next() < LOST_ANSWERS) request.catch(() => {});
        else this.#answer(operation, request, onAnswer);
      });
    };
    attempt();
  }

  /**
   * Reads a counter at some node, and sets that value or a larger one as a lower bound at `host`. Each counter gets its
   * bounds in another way: `default` by `POST /sync`, `likes` by a merge with `floor`, and `views` as they were stored by
   * release 1.1.25.
   */
  #sync(host: Host, key: string): void {
    const other = this.#host(pick(this.#bounds, this.#options.nodeIds)).disk;
    const lowerBound = (other.store?.counters.get(key)?.value ?? 0) + pick(this.#bounds, RAISES);
    const parts = new Map(key === 'likes' ? other.parts(key) : []).set(LOWER_BOUND, lowerBound);
    host.whenRunning(({ store, cluster }) => {
      // Any server can convert a stored bound, and fetches from the members that it knows at that time.
      const everybody = this.#hasFixedMembers ? this.#options.nodeIds : [];
      const members = [host.nodeId, ...everybody, ...(key === 'views' ? [] : cluster.confirmations.known)];
      const isStored = key === 'views' || !cluster.lowerBounds.exist;
      const operation: SyncOperation = {
        ...this.#common(host, key),
        f: 'sync',
        lowerBound,
        members,
        isStored,
      };
      this.#operations.push(operation);
      if (key === 'default') this.#answer(operation, store.raiseTo(key, lowerBound));
      else if (key === 'likes') this.#answer(operation, store.merge(key, parts));
      else this.#answer(operation, store.mergeAll(new Map([[key, parts]])));
    });
  }

  /** Records the time at which an operation succeeds. A refused operation is treated as unanswered. */
  #answer(operation: PeersOperation, answer: Promise<unknown>, onAnswer = (): void => {}): void {
    answer.then(
      () => {
        operation.answeredMs ??= this.#clock.nowMs();
        onAnswer();
      },
      () => {},
    );
  }

  #read(host: Host, key: string): void {
    host.whenRunning(({ store, cluster }) => {
      const value = valueIn(store, key);
      const operation: PeersOperation = { ...this.#common(host, key), f: 'read', value };
      operation.answeredMs = operation.invokedMs;
      this.#operations.push(operation);
      const listed = new Set(cluster.peers.map(nodeAtAddress));
      for (const [nodeId, by] of this.#removed) {
        const registeredMs = this.#registeredMs.get(nodeId) ?? -Infinity;
        const mayBeRegistered = operation.invokedMs - registeredMs < REGISTRATION_MS;
        if (by === host.nodeId && listed.has(nodeId) && !mayBeRegistered) {
          this.#ghosts.push(`${by} lists ${nodeId}, which it had removed, at ${operation.invokedMs} ms`);
        }
      }
    });
  }

  /** Records the replica id that a disk counts under. */
  #noteNames({ disk }: Host): void {
    if (disk.replicaId !== undefined) this.#disks.get(disk)?.names.add(disk.replicaId);
  }

  /**
   * Records that a disk is lost, and updates how much of each lost disk's increments the remaining disks still have.
   */
  #lose(disk: Disk): void {
    const name = this.#disks.get(disk)?.name;
    if (name === undefined) return;
    this.#lost.set(disk, { disk: name, saved: new Map(KEYS.map((key) => [key, Infinity])) });
    const left = [...this.#hosts.values()].map((host) => host.disk);
    for (const [gone, { saved }] of this.#lost) {
      const names = this.#disks.get(gone)?.names ?? new Set();
      for (const key of KEYS) {
        const held = left.map((other) =>
          [...other.parts(key)].reduce((sum, [part, total]) => sum + (names.has(part) ? total : 0), 0),
        );
        saved.set(key, Math.min(saved.get(key) ?? 0, Math.max(...held)));
      }
    }
  }

  #allListAll(): boolean {
    const { length } = this.#options.nodeIds;
    return [...this.#hosts.values()].every(({ peer }) => new Set(peer?.cluster.peers).size === length - 1);
  }

  #history(): PeersHistory {
    const final = [...this.#hosts.values()].map(({ nodeId, peer }) => ({
      node: nodeId,
      peers: (peer?.cluster.peers ?? []).map(nodeAtAddress),
      values: new Map(KEYS.map((key) => [key, peer === undefined ? 0 : valueIn(peer.store, key)])),
    }));
    return {
      nodeIds: this.#options.nodeIds,
      operations: this.#operations,
      lostDisks: [...this.#lost.values()],
      ghosts: this.#ghosts,
      failures: this.#failures,
      final,
    };
  }
}

/** Sends one attempt of an increment, and records in the operation what the checker needs of it. */
async function send(
  { store, cluster }: Peer,
  operation: IncrementOperation,
  idempotency?: Idempotency,
): Promise<void> {
  const { key, amount } = operation;
  operation.isAlone ||= !cluster.lowerBounds.exist;
  const { values } = await store.increment([{ key, amount }], idempotency);
  operation.value = values[0];
}

const valueIn = ({ counters }: Peer['store'], key: string): number => counters.get(key)?.value ?? 0;

/** A client that hears nothing for this long sends its increment again. */
const RETRY_MS = 500;
/** The fraction of responses that are dropped for increments with an idempotency key, to force retries. */
const LOST_ANSWERS = 0.2;
/** How long the end of a run waits for every server to list all others before a missing peer counts as a failure. */
const MOMENT_MS = 10_000;
/** In runs where the servers begin alone, the time until an operator registers them with each other. */
const ALONE_MS = 2000;
/** The number of times that the simulated operator repeats a registration. */
const REGISTER_ATTEMPTS = 8;
const REGISTER_MS = 3000;
/** How long it may take until a registration takes effect. */
const REGISTRATION_MS = 5000;
