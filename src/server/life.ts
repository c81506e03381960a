/**
 * Manages the life cycle of a server with a disk, from its start to its stop.
 *
 * Only this file decides when such a server accepts increments. The server is always in one of four states:
 *
 * - `joining`: It refuses increments until it has compared its counters with its peers', or has given up waiting.
 * - `serving`: It accepts increments.
 * - `draining`: It is stopping. All requests have ended, and it sends its peers the counts that they lack.
 * - `out`: It refuses increments and reads, because it has been removed or because an older process has its node id.
 */
import { pause, within } from '../common/runtime/clock.ts';
import type { Files } from '../common/runtime/files.ts';
import { Cluster, type ClusterOptions } from './cluster/cluster.ts';
import { ClusterFile, type Remembered } from './cluster/cluster-file.ts';
import { withRemovalAdvice } from './cluster/removals.ts';
import { enterCluster, type Replica } from './cluster/replica.ts';
import { ApiError } from './store/api-error.ts';
import type { DiskStore } from './store/disk/disk-store.ts';
import { DISK_TIMEOUT_MS } from './store/disk/group-commit.ts';
import { type Decision, decideReplicaId, unconfirmedPeers } from './store/new-replica-id.ts';

export type LifeState = 'joining' | 'serving' | 'draining' | 'out';

const REMOVED = new ApiError(
  'removed',
  'this server is no longer part of its cluster: use another server, or save the counts of this one with GET /backup',
);

export const refusals: Readonly<Record<LifeState, ApiError | undefined>> = {
  joining: new ApiError('starting', 'the server is joining its cluster'),
  serving: undefined,
  draining: new ApiError('unavailable', 'the server is stopping'),
  out: REMOVED,
};

/** Throws an ApiError if a server in this state must not show values, because it gets no more updates from its peers. */
export function checkNotOut(state: LifeState | 'starting'): void {
  if (state === 'out') throw REMOVED;
}

interface LifeOptions extends Omit<
  ClusterOptions,
  'remembered' | 'remember' | 'needsConfirmation' | 'onCompared' | 'onRemoval'
> {
  readonly files: Files;
  readonly store: DiskStore;
  readonly replica: Replica;
  /** Whether the server's settings make it part of a cluster. If not, it stays alone until a peer is registered. */
  readonly isJoining: boolean;
}

/** How long a starting server waits for its peers. After that it serves anyway, so that it works during a partition. */
const JOIN_MS = 2000;
/**
 * How long a stop may take before the store is closed. This leaves a margin, since Docker kills a container after 10 s.
 */
const STOP_MS = 8000;

export class Life {
  readonly store: DiskStore;
  readonly cluster: Cluster;
  /** Resolves when the server serves for the first time. */
  readonly served: Promise<void>;
  readonly #options: LifeOptions;
  readonly #clusterFile: ClusterFile;
  /** The node ids of the peers that the previous run saved. */
  readonly #savedPeerIds: readonly string[] = [];
  #state: LifeState = 'joining';
  #hasServed = false;
  /** How many times the server has begun to join its cluster. It does so again when it is registered after a removal. */
  #joins = 0;
  #onServing: () => void = () => {};

  /** Starts a server on an open store, with the peers and removals that its previous run saved. */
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
      remember: (latest) => this.#remember(latest),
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
    this.store.otherMembers = this.cluster.lowerBounds;
    this.#savedPeerIds = this.cluster.confirmations.known;
  }

  get state(): LifeState {
    return this.#state;
  }

  /**
   * Stops the server. It first awaits `endRequests`, which finishes the clients' requests, so that the handover to the
   * peers includes the last increments. Resolves when everything is on the disk and at every peer that could be
   * reached.
   */
  async stop(endRequests: () => Promise<void>): Promise<void> {
    const { clock, warn } = this.#options;
    const untilMs = clock.nowMs() + STOP_MS;
    await endRequests();
    this.#become('draining');
    this.cluster.forgetLeftAddresses();
    const { lacking } = await this.cluster.handOver(untilMs);
    if (lacking.length > 0) {
      const line = `stopped before it could send its latest counts to ${lacking.join(', ')}: keep the data directory, because it may hold counts that no other server has`;
      warn(withRemovalAdvice(line, this.cluster.removableAmong(lacking)));
    }
    this.cluster.stop();
    const written = within(clock, DISK_TIMEOUT_MS, this.#clusterFile.close(), () =>
      warn('stopped before the latest peers and removals were stored: the disk does not respond'),
    );
    await Promise.all([written, this.store.close()]);
  }

  #become(state: LifeState): void {
    // `draining` is the final state: nothing that happens during a stop may make the server serve again.
    if (this.#state === 'draining') return;
    this.#state = state;
    this.store.refusal = refusals[state];
    if (state === 'serving') {
      this.#hasServed = true;
      this.#onServing();
    }
    if (state === 'joining') {
      this.#joins++;
      this.#joinLater();
    }
    if (state === 'out') this.#options.clock.after(0, () => void this.#handOver());
  }

  /** Sends this server's counts to the others after it has left the cluster, and logs when it is safe to stop it. */
  async #handOver(): Promise<void> {
    const { clock, log } = this.#options;
    const joins = this.#joins;
    while (this.#state === 'out') {
      const { isComplete } = await this.cluster.handOver(clock.nowMs() + STOP_MS);
      // A server that was registered again may have counted since this handover began.
      if (this.#joins !== joins) return;
      if (isComplete) return log('another server now has all counts of this server, so it can be stopped');
      await pause(clock, STOP_MS);
    }
  }

  #joined(): void {
    if (this.#state === 'joining') this.#become('serving');
  }

  /** Starts serving after `JOIN_MS` even if some peers have not answered, but waits for comparisons in progress. */
  #joinLater(): void {
    this.#options.clock.after(JOIN_MS, () => {
      if (this.#state !== 'joining') return;
      if (this.cluster.isComparing) return this.#joinLater();
      this.cluster.forgetLeftAddresses();
      // If the disk fails to store a new replica id, try again later.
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
    const isInherited = this.store.hasInheritedReplicaId;
    return decideReplicaId({ kind: 'serve', isInherited, peers: this.cluster.confirmations });
  }

  /**
   * Saves the peers and removals. If a saved peer has been removed without confirming the replica id, this first takes a
   * new id. That peer may be the only server with the totals from after a snapshot. If it ran again, those totals would
   * hide the increments that this server has counted under the old id in the meantime.
   *
   * The new id must reach the disk before the removal does, because a run that starts with the removal does not know that
   * the peer is missing. For the same reason, a stopping server leaves such a removal to its next run.
   */
  async #remember(latest: Remembered): Promise<void> {
    const missing = this.#savedPeerIds.filter(
      (nodeId) => latest.removals.get(nodeId)?.removed && !this.cluster.confirmations.confirmed.has(nodeId),
    );
    if (missing.length === 0 || this.store.hasStoredNewReplicaId) return this.#clusterFile.write(latest);
    if (this.#state === 'draining') return;
    if (this.store.hasInheritedReplicaId) {
      const reasons = missing.map((nodeId) => `${nodeId} was removed without confirming that id`);
      this.#renewReplicaId(reasons, []).catch(() => {});
    }
    // An empty merge waits for all pending writes, so it also covers a new id that was taken for another reason. It rejects
    // if the disk has failed.
    await this.#options.replica.merge(new Map());
    // `latest` may be outdated by now.
    return this.cluster.save();
  }

  /** Takes a new replica id if a peer has not confirmed the present one. Rejects if the disk fails. */
  async #makeReplicaIdSafe(): Promise<void> {
    if (this.#decideReplicaId() === 'keep') return;
    const unconfirmed = unconfirmedPeers(this.cluster.confirmations);
    const answering = this.cluster.peerIds.filter((id) => unconfirmed.includes(id));
    const missing = unconfirmed.filter((id) => !answering.includes(id));
    const reasons = [
      ...(missing.length > 0 ? [`not all peers answer (missing: ${missing.join(', ')})`] : []),
      ...(answering.length > 0
        ? [`the comparison of counters with ${answering.join(', ')} was incomplete`]
        : []),
    ];
    await this.#renewReplicaId(reasons, missing);
  }

  /** Takes a new replica id and logs the reasons, with advice on removing the `missing` peers. Rejects if the disk fails. */
  async #renewReplicaId(reasons: readonly string[], missing: readonly string[]): Promise<void> {
    const { replicaId } = this.store;
    await this.store.renewReplicaId();
    const line = `this server now counts as ${this.store.replicaId} instead of ${replicaId}: ${reasons.join(' and ')}, so the server cannot rule out that its disk was rolled back`;
    this.#options.log(withRemovalAdvice(line, missing));
  }
}
