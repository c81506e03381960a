/**
 * Runs a server with a disk from its start to its stop.
 *
 * Only this file decides when a server may count:
 *   joining: it has not compared its counters with those of its peers yet;
 *   serving: it acknowledges increments;
 *   draining: all requests have ended, and its peers get what they lack;
 *   out: it has been removed from its cluster, or an older process has its node id.
 */
import { pause, within } from '../common/runtime/clock.ts';
import type { Files } from '../common/runtime/files.ts';
import { Cluster, type ClusterOptions } from './cluster/cluster.ts';
import { ClusterFile, type Remembered } from './cluster/cluster-file.ts';
import { enterCluster, type Replica } from './cluster/replica.ts';
import { ApiError } from './store/api-error.ts';
import type { DiskStore } from './store/disk/disk-store.ts';
import { PATIENCE_MS } from './store/disk/group-commit.ts';
import { type Decision, decideReplicaId, MAX_EARLIER_IDS, unconfirmedPeers } from './store/new-replica-id.ts';

export type LifeState = 'joining' | 'serving' | 'draining' | 'out';

export const refusals: Readonly<Record<LifeState, ApiError | undefined>> = {
  joining: new ApiError('starting', 'the server is joining its cluster'),
  serving: undefined,
  draining: new ApiError('unavailable', 'the server is stopping'),
  out: new ApiError(
    'removed',
    'this server is no longer part of its cluster: send increments to another server',
  ),
};

interface LifeOptions extends Omit<
  ClusterOptions,
  'remembered' | 'remember' | 'needsConfirmation' | 'onCompared' | 'onRemoval'
> {
  readonly files: Files;
  readonly store: DiskStore;
  readonly replica: Replica;
  /** Whether it is set up as part of a cluster. Otherwise it is alone until an operator registers a peer. */
  readonly isJoining: boolean;
}

/** How long a server waits for somebody to join. One in a split network must count. */
const JOIN_MS = 2000;
/** How long a stop may take until the store is closed. Docker kills a container after 10 s. */
const STOP_MS = 8000;

export class Life {
  readonly store: DiskStore;
  readonly cluster: Cluster;
  /** Resolves when the server serves for the first time. */
  readonly served: Promise<void>;
  readonly #options: LifeOptions;
  readonly #clusterFile: ClusterFile;
  #state: LifeState = 'joining';
  #hasServed = false;
  #onServing: () => void = () => {};

  /** Starts the cluster of a store, with the peers and removals of the last run. */
  static async start(options: LifeOptions): Promise<Life> {
    const { files, replica, isJoining, log, warn } = options;
    const clusterFile = new ClusterFile(files, warn);
    const remembered = await clusterFile.read();
    if (isJoining) await enterCluster(replica, 'servers in a cluster need unique replica ids', log);
    return new Life(options, clusterFile, remembered);
  }

  private constructor(options: LifeOptions, clusterFile: ClusterFile, remembered: Remembered) {
    this.#options = options;
    this.#clusterFile = clusterFile;
    this.store = options.store;
    this.served = new Promise((resolve) => (this.#onServing = resolve));
    const isAlone = !options.isJoining && remembered.peers.length === 0;
    this.#become(isAlone ? 'serving' : 'joining');
    this.cluster = new Cluster({
      ...options,
      remembered,
      remember: (latest) => clusterFile.write(latest),
      needsConfirmation: () => this.#decideReplicaId() !== 'keep',
      onCompared: () => {
        this.cluster.forgetLeftAddresses();
        if (this.#decideReplicaId() === 'keep') this.#joined();
      },
      onRemoval: (isOut) => this.#become(isOut ? 'out' : 'joining'),
      onDuplicate: (address) => {
        this.#become('out');
        options.onDuplicate(address);
      },
    });
  }

  get state(): LifeState {
    return this.#state;
  }

  /**
   * Stops the server when `endRequests` has resolved: the last increments are acknowledged while peers can still get them. Resolves
   * when everything is on the disk and, if they could be reached, at the peers.
   */
  async stop(endRequests: () => Promise<void>): Promise<void> {
    const { clock, warn } = this.#options;
    const untilMs = clock.nowMs() + STOP_MS;
    await endRequests();
    this.#become('draining');
    this.cluster.forgetLeftAddresses();
    const { lacking } = await this.cluster.handOver(untilMs);
    if (lacking.length > 0)
      warn(
        `stopped before it could send its latest counts to ${lacking.join(', ')}: keep the data directory, because it may hold counts that no other server has`,
      );
    this.cluster.stop();
    const written = within(clock, PATIENCE_MS, this.#clusterFile.close(), () =>
      warn('stopped before the latest peers and removals were stored: the disk does not respond'),
    );
    await Promise.all([written, this.store.close()]);
  }

  #become(state: LifeState): void {
    // A server that stops does not come back.
    if (this.#state === 'draining') return;
    this.#state = state;
    this.store.refusal = refusals[state];
    if (state === 'serving') {
      this.#hasServed = true;
      this.#onServing();
    }
    if (state === 'joining') this.#joinLater();
    if (state === 'out') this.#options.clock.after(0, () => void this.#handOver());
  }

  /** Hands over what was counted before the server was out, and says when others have it. */
  async #handOver(): Promise<void> {
    const { clock, log } = this.#options;
    while (this.#state === 'out') {
      const { isComplete } = await this.cluster.handOver(clock.nowMs() + STOP_MS);
      if (isComplete) return log('another server now has all counts of this server, so it can be stopped');
      await pause(clock, STOP_MS);
    }
  }

  #joined(): void {
    if (this.#state === 'joining') this.#become('serving');
  }

  /** Ends joining after a while, unless a comparison is still under way. */
  #joinLater(): void {
    this.#options.clock.after(JOIN_MS, () => {
      if (this.#state !== 'joining') return;
      if (this.cluster.isComparing) return this.#joinLater();
      this.cluster.forgetLeftAddresses();
      // A disk that fails is tried again.
      this.#makeReplicaIdSafe().then(
        () => this.#joined(),
        () => this.#joinLater(),
      );
    });
  }

  /** Decides whether the server could keep its replica id if it began to serve now. */
  #decideReplicaId(): Decision {
    // The disk cannot be rolled back under a running process, so the question only comes up before the first increment.
    if (this.#hasServed) return 'keep';
    const { identity, hasInheritedReplicaId: isInherited } = this.store;
    return decideReplicaId({ kind: 'serve', identity, isInherited, peers: this.cluster.confirmations });
  }

  /** Takes a new replica id if a peer has not confirmed the present one. Rejects if the disk fails. */
  async #makeReplicaIdSafe(): Promise<void> {
    const decision = this.#decideReplicaId();
    if (decision === 'keep') return;
    const { log, warn } = this.#options;
    const { replicaId } = this.store;
    const reason = `not all peers answer (missing: ${unconfirmedPeers(this.cluster.confirmations).join(', ')})`;
    if (decision === 'keep-at-limit') {
      return warn(
        `${reason}, but this server keeps the replica id ${replicaId} because it has already changed its id ${MAX_EARLIER_IDS} times. If its disk was rolled back, stop the server and start it on a copy of its data directory`,
      );
    }
    await this.store.renewReplicaId();
    log(
      `this server now counts as ${this.store.replicaId} instead of ${replicaId}: ${reason}, so the server cannot rule out that its disk was rolled back`,
    );
  }
}
