/** Simulates a machine with a disk, and the server process on it, which can be killed, paused and restarted. */
import { RpcError } from '../../cluster/peer-rpc.ts';
import { partsOf } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { replicaIdOf } from '../../../common/crdt/replica-id.ts';
import type { Message } from '../../../common/message.ts';
import { type Clock, pause, within } from '../../../common/runtime/clock.ts';
import { asError } from '../../../common/runtime/error.ts';
import type { Files } from '../../../common/runtime/files.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ApiError } from '../../store/api-error.ts';
import type { DiskStore } from '../../store/disk/disk-store.ts';
import { Directory, SimulatedFiles } from '../files.ts';
import type { Network } from '../../../common/sim/network.ts';
import { Gate, ProcessClock } from '../../../common/sim/process-clock.ts';
import { below, type Streams } from '../../../common/sim/random.ts';
import { addressOfNode, type CreatePeer, nodeAtAddress, type Peer } from './peer.ts';

/**
 * How servers find each other: through configured addresses, through beacons, or only when an operator registers them.
 */
type Joining = 'configured' | 'beacons' | 'registered';

interface HostOptions {
  readonly nodeId: string;
  readonly nodeIds: readonly string[];
  readonly createPeer: CreatePeer;
  readonly network: Network;
  readonly clock: Clock;
  readonly streams: Streams;
  /** The speed of this machine's clock relative to the simulation's. A correct clock has 1. */
  readonly clockRate: number;
  readonly joining: Joining;
  /** Called with a sentence when a server does not start, or its store has failed. */
  readonly onFailure: (problem: string) => void;
}

export class Host {
  readonly nodeId: string;
  /** The name of its machine in the network: the node id, until the server moves. */
  machine: string;
  /** The disk in use. */
  disk: Disk;
  readonly #options: HostOptions;
  /** Holds back the timers and messages of the process while it is paused. Each new process gets a new gate. */
  #gate = new Gate();
  #isPaused = false;
  readonly #random: Random;
  #lifetime: ProcessClock | undefined;
  #peer: Peer | undefined;
  #boots = 0;
  /** Whether the process accepts requests from clients and peers. */
  #isOpen = false;
  readonly #open = new Set<Promise<unknown>>();
  #requests = 0;
  readonly #waiting = new Map<number, (text: string) => void>();

  constructor(options: HostOptions) {
    this.#options = options;
    this.nodeId = options.nodeId;
    this.machine = options.nodeId;
    this.#random = options.streams(`host ${options.nodeId}`);
    this.disk = new Disk(this.#random);
  }

  /** The running server, or undefined if it is down or still starting. */
  get peer(): Peer | undefined {
    return this.#peer;
  }

  /** Runs a task as soon as the process is not paused, if it is still running then. */
  whenRunning(task: (peer: Peer) => void): void {
    const asked = this.#peer;
    this.#gate.pass(() => {
      if (asked !== undefined && this.#peer === asked) task(asked);
    });
  }

  /** Runs `work` as a client's request to the server. Rejects if the server is down or is stopping. */
  request<T>(work: (peer: Peer) => Promise<T>): Promise<T> {
    const peer = this.#peer;
    if (peer === undefined || !this.#isOpen) return Promise.reject(new Error('connection refused'));
    const answer = work(peer);
    const settled = answer.catch(() => {}).finally(() => this.#open.delete(settled));
    this.#open.add(settled);
    return answer;
  }

  start(): void {
    const { nodeId, joining, createPeer, clock, streams, clockRate, onFailure } = this.#options;
    const lifetime = new ProcessClock(clock);
    this.#lifetime = lifetime;
    const random = streams(`${nodeId}, boot ${this.#boots++}`);
    const own = skewed(this.#gate.behind(lifetime), clockRate);
    createPeer({
      nodeId,
      at: addressOfNode(this.machine),
      bootId: Math.floor(random.next() * 2 ** 52).toString(36),
      isJoining: joining !== 'registered',
      files: this.disk.mount(own),
      clock: own,
      wallClockMs: () => Math.floor(clock.nowMs()),
      random,
      transport: {
        send: (address, text, timeoutMs) => this.#ask(own, nodeAtAddress(address), text, timeoutMs),
      },
      onFailure: (error) => onFailure(`the disk of ${nodeId} fails: ${asError(error).message}`),
    }).then(
      (peer) => {
        if (this.#lifetime === lifetime) this.#serve(peer);
      },
      (error: unknown) => onFailure(`${nodeId} does not start: ${asError(error).message}`),
    );
  }

  #serve(peer: Peer): void {
    const { nodeIds, network, joining } = this.#options;
    this.#peer = peer;
    this.#isOpen = true;
    this.disk.store = peer.store;
    const { machine } = this;
    network.attach(machine, (message) => this.whenRunning(() => this.#receive(peer, message)));
    if (joining === 'registered') return;
    if (joining === 'configured') {
      for (const other of nodeIds) peer.cluster.addConfiguredPeer(addressOfNode(other));
    }
    peer.cluster.beginBeacons((text) => {
      for (const other of nodeIds) {
        if (other !== machine) network.send({ src: machine, dest: other, body: { type: 'beacon', text } });
      }
    });
  }

  /** Stops the process as `docker stop` does: kills it if it has not ended after a while. */
  async stop(): Promise<void> {
    const { clock } = this.#options;
    const end = this.#peer?.stop(async () => {
      this.#isOpen = false;
      await within(clock, REQUESTS_MS, Promise.all(this.#open), () => []);
    });
    await within(clock, KILL_MS, Promise.resolve(end), () => {});
    this.kill();
  }

  kill(): void {
    this.#peer?.cluster.stop();
    this.#lifetime?.end();
    this.#lifetime = undefined;
    this.disk.unmount();
    this.#options.network.detach(this.machine);
    this.#peer = undefined;
    this.#waiting.clear();
    this.#gate = new Gate();
    if (this.#isPaused) this.#gate.close();
  }

  /** Kills the process and replaces the disk by an empty one. */
  wipe(): void {
    this.kill();
    this.disk = new Disk(this.#random);
  }

  pause(): void {
    this.#isPaused = true;
    this.#gate.close();
  }

  resume(): void {
    this.#isPaused = false;
    this.#gate.open();
  }

  #ask(clock: Clock, dest: string, text: string, timeoutMs: number): Promise<string> {
    const id = this.#requests++;
    this.#options.network.send({ src: this.machine, dest, body: { type: 'ask', id, text } });
    return new Promise((resolve, reject) => {
      const timer = clock.after(timeoutMs, () => {
        this.#waiting.delete(id);
        reject(new RpcError('no response in time'));
      });
      this.#waiting.set(id, (answer) => {
        timer.cancel();
        this.#waiting.delete(id);
        resolve(answer);
      });
    });
  }

  #receive({ cluster }: Peer, { src, body }: Message): void {
    const { type, id, text } = body;
    if (typeof text !== 'string') return;
    if (type === 'beacon') cluster.hear(text, src);
    if (type === 'answer' && typeof id === 'number') this.#waiting.get(id)?.(text);
    if (type !== 'ask' || !this.#isOpen) return;
    cluster.receive(text, src).then(
      (answer) =>
        this.#options.network.send({
          src: this.machine,
          dest: src,
          body: { type: 'answer', id, text: answer },
        }),
      (error: unknown) => {
        // An ApiError means that the store has failed, which is reported elsewhere. Treat it like a lost response.
        if (!(error instanceof ApiError)) throw error;
      },
    );
  }
}

/** A clock that runs faster or slower than another. */
const skewed = (clock: Clock, rate: number): Clock => ({
  nowMs: () => clock.nowMs() * rate,
  after: (delayMs, task) => clock.after(delayMs / rate, task),
});

/** How long a stopping server waits for the requests in progress. */
const REQUESTS_MS = 5000;
const KILL_MS = 10_000;
/** How long a sync takes on average. */
const SYNC_MS = 2;

/** The interval at which a blocked file operation checks whether the disk has stopped hanging. */
const HUNG_MS = 100;

class NoSpaceError extends Error {
  readonly code = 'ENOSPC';
}

const noParts: GCounter = new Map();

/**
 * The disk of a simulated machine, which outlives the processes that use it. After a power loss, synced data is intact,
 * and chance decides how much of the unsynced data remains.
 */
export class Disk {
  /** The store that used this disk last. Its counters show what is on the disk, even after its process has died. */
  store: Pick<DiskStore, 'counters' | 'identity'> | undefined;
  /** The simulated fault of the disk, if any: it has no space left, or it does not respond. */
  fault: 'full' | 'hung' | undefined;
  /**
   * Whether a full disk rejects an operation, such as `append cluster.json.tmp`. A test can replace this function, so that
   * only some files fail.
   */
  needsSpace = (operation: string): boolean => /^(?:append|create)/.test(operation);
  readonly #random: Random;
  #directory = new Directory();

  constructor(random: Random) {
    this.#random = random;
  }

  /** The replica id of the store on this disk, or undefined if no server has used the disk yet. */
  get replicaId(): string | undefined {
    const identity = this.store?.identity;
    return identity && replicaIdOf(identity.nodeId, identity.suffix);
  }

  /** Returns a counter's totals by replica id, and its lower bound, as they are on this disk. */
  parts(key: string): GCounter {
    const state = this.store?.counters.get(key);
    return this.store === undefined || state === undefined ? noParts : partsOf(this.store.identity, state);
  }

  /** Returns the file system of this disk for a process with the given clock. Only sync operations take time. */
  mount(clock: Clock): Files {
    return new SimulatedFiles(this.#directory, async (operation) => {
      while (this.fault === 'hung') await pause(clock, HUNG_MS);
      if (this.fault === 'full' && this.needsSpace(operation)) throw new NoSpaceError('ENOSPC');
      if (operation.startsWith('sync')) await pause(clock, 2 * SYNC_MS * this.#random.next());
    });
  }

  /** Returns a snapshot of this disk, like one of a volume. A server cannot distinguish it from the original. */
  snapshot(): Disk {
    const copy = new Disk(this.#random);
    copy.#directory = this.#directory.clone();
    return copy;
  }

  /**
   * Detaches the disk from a process that has ended. With a probability of one half, this also simulates a power loss.
   */
  unmount(): void {
    const isPowerLost = this.#random.next() < 0.5;
    this.#directory = isPowerLost
      ? this.#directory.crash((bound) => below(this.#random, bound))
      : this.#directory.clone();
  }
}
