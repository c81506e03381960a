/**
 * Pushes local changes to every peer, and decides when to compare all counters with a peer.
 *
 * An update contains the new totals rather than the increments, so it is harmless if it arrives twice, late or out of
 * order. If an update is lost, a later comparison repairs the difference (see anti-entropy.ts).
 */
import { ownPartsOf } from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { type Clock, type Timer, pause } from '../../common/runtime/clock.ts';
import { AntiEntropy, charsOf, type Exchanged } from './anti-entropy.ts';
import type { Member } from './member.ts';
import { MerkleIndex } from './merkle-index.ts';
import type { Message, RequestBody, ResponseBody } from './messages.ts';
import type { Replica } from './replica.ts';

interface ReplicationOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly ask: (member: Member, body: RequestBody, timeoutMs: number) => Promise<ResponseBody>;
  /** Called when a peer has not accepted an update. */
  readonly onFailure: (member: Member) => void;
  /** Called when this server has compared all counters with a peer, even if some could not be merged. */
  readonly onCompared: () => void;
}

/** How long changes are batched before a push: `FIRST_COLLECT_MS` after an idle period, and `COLLECT_MS` under load. */
const FIRST_COLLECT_MS = 10;
const COLLECT_MS = 40;
/** The delay before another attempt at an update that a peer has not accepted. */
const RETRY_MS = 250;
const UPDATE_TIMEOUT_MS = 5000;
/** An update is considered full once its counters reach about this many characters. */
const MAX_UPDATE_CHARS = 262_144;
/** The minimum time between two comparisons with a peer. Busy peers always differ, and would otherwise never pause. */
const COMPARE_MS = 3000;
const MAX_COMPARE_MS = 300_000;

/** The progress of replication to one server that is, or has been, a peer. */
interface Link {
  readonly member: Member;
  /** The process that was at the member's address when the link was created. Another may have taken its place since. */
  readonly process: Member['process'];
  isPeer: boolean;
  /** Whether a comparison has succeeded since the server became a peer, and it merged all that the latest one sent. */
  isComplete: boolean;
  /** The value of `counters.position` when the server stopped being a peer. It lacks any change after that position. */
  leftAt: number | undefined;
  /** The position in `MerkleIndex.changes` up to which the peer has acknowledged our updates. */
  position: number;
  isPushing: boolean;
  isComparing: boolean;
  comparedMs: number;
  /** The delay between `comparedMs` and the next comparison. */
  restMs: number;
  /** The time since which the server may have lacked some of our counts. Undefined if it has everything. */
  behindMs: number | undefined;
}

export class Replication {
  readonly #options: ReplicationOptions;
  readonly #index: MerkleIndex;
  readonly #antiEntropy: AntiEntropy;
  readonly #links = new Map<Member, Link>();
  readonly #comparedWith = new Set<string>();
  readonly #startMs: number;
  #timer: Timer | undefined;
  #pushedMs = -Infinity;
  #isStopped = false;

  constructor(options: ReplicationOptions) {
    this.#options = options;
    const { replica, clock } = options;
    this.#startMs = clock.nowMs();
    this.#index = new MerkleIndex(replica.identity.nodeId, replica.counters, () => this.#changed());
    this.#antiEntropy = new AntiEntropy(replica, this.#index);
  }

  /**
   * The root digest of the Merkle tree. It covers only some counters until the first comparison has built the index.
   */
  get digest(): string {
    return this.#index.tree.root;
  }

  get isComparing(): boolean {
    return [...this.#links.values()].some(({ isComparing }) => isComparing);
  }

  /**
   * Returns how long a server may have lacked some of our counts, or 0 if it has everything. For a server that has not
   * been a peer in this run, that is the whole time since this server started.
   */
  lagMs(member: Member): number {
    const link = this.#links.get(member);
    const behindMs = link === undefined ? this.#startMs : link.behindMs;
    return behindMs === undefined ? 0 : this.#options.clock.nowMs() - behindMs;
  }

  /** Whether a server may lack any of our counts, including those that we received from others while it was away. */
  mayLack(member: Member): boolean {
    const { counters } = this.#options.replica;
    const link = this.#links.get(member);
    if (counters.size === 0) return false;
    return (
      link === undefined ||
      link.behindMs !== undefined ||
      (link.leftAt ?? counters.position) < counters.position
    );
  }

  /**
   * The node ids of the servers with which this process has compared all counters. It has therefore seen their totals
   * for its own replica id.
   */
  get comparedWith(): ReadonlySet<string> {
    return this.#comparedWith;
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#links.clear();
  }

  /**
   * Starts replicating with a peer that has joined or come back. If `isFirst` is true, this server compares all
   * counters at once. Normally only one of the two does so, to avoid doing the work twice. If that comparison fails,
   * either server starts another after a later ping.
   */
  join(member: Member, isFirst: boolean): void {
    if (this.#isStopped) return;
    const nowMs = this.#options.clock.nowMs();
    const link: Link = {
      member,
      process: member.process,
      isPeer: true,
      isComplete: false,
      leftAt: undefined,
      position: this.#index.changes.position,
      isPushing: false,
      isComparing: false,
      comparedMs: nowMs,
      restMs: COMPARE_MS,
      behindMs: this.#links.get(member)?.behindMs ?? nowMs,
    };
    this.#links.set(member, link);
    if (isFirst) void this.#compare(link);
  }

  /**
   * Stops replicating with a server that is no longer a peer. Unless `isForGood` is true, its link is kept to track how
   * far it falls behind.
   */
  leave(member: Member, isForGood: boolean): void {
    const link = this.#links.get(member);
    if (isForGood || link === undefined) return void this.#links.delete(member);
    link.isPeer = false;
    link.leftAt = this.#options.replica.counters.position;
  }

  /** Compares with a peer if the digest that it has reported differs, unless the last comparison is too recent. */
  compareWith(member: Member, digest: string): void {
    const link = this.#links.get(member);
    if (link === undefined) return;
    if (this.#index.isComplete && digest === this.digest)
      return this.#completed(link, this.#options.clock.nowMs());
    if (this.#options.clock.nowMs() - link.comparedMs >= link.restMs) void this.#compare(link);
  }

  /** Handles a request that compares or transfers counters. `bootId` identifies the sender's process. */
  async handle(
    body: Message<'update' | 'compare' | 'exchange' | 'list'>,
    bootId: string,
  ): Promise<ResponseBody> {
    const link = [...this.#links.values()].find(({ member }) => member.process?.bootId === bootId);
    if (link !== undefined && body.type !== 'update') link.comparedMs = this.#options.clock.nowMs();
    if (body.type === 'compare' || body.type === 'exchange') await this.#completeIndex();
    if (body.type === 'compare') return this.#antiEntropy.differ(body);
    if (body.type === 'exchange') return this.#antiEntropy.entries(body);
    if (body.type === 'list') return this.#antiEntropy.page(body);
    await this.#options.replica.merge(body.totals);
    return { type: 'done' };
  }

  /**
   * Compares all counters with a server now. Afterward, both have everything that either had at the start, except for
   * counters that one of them cannot merge. Rejects if the server does not respond or a disk fails.
   */
  async exchange(member: Member): Promise<Exchanged> {
    const link = this.#links.get(member);
    const nowMs = this.#options.clock.nowMs();
    await this.#completeIndex();
    const exchanged = await this.#antiEntropy.runAndCheck((body) => this.#ask(member, body));
    if (link !== undefined && exchanged.isAllTaken) this.#completed(link, nowMs);
    else if (link !== undefined) this.#refused(link, nowMs);
    return exchanged;
  }

  /**
   * Sends a server only the totals that this disk counted itself. This replaces `exchange` when another process has our
   * node id. Resolves with whether the server then has everything, and rejects if it does not respond.
   */
  sendOwn(member: Member): Promise<boolean> {
    return this.#antiEntropy.sendOwn((body) => this.#ask(member, body));
  }

  /** Records that a peer has everything that this server had at the time `atMs`. */
  #completed(link: Link, atMs: number): void {
    this.#noteComparison(link);
    link.isComplete = true;
    link.leftAt = link.isPeer ? undefined : this.#options.replica.counters.position;
    link.behindMs =
      link.position === this.#index.changes.position ? undefined : Math.max(link.behindMs ?? 0, atMs);
  }

  /** Records that a comparison has ended, but the peer did not merge everything that this server had at `atMs`. */
  #refused(link: Link, atMs: number): void {
    this.#noteComparison(link);
    link.isComplete = false;
    link.behindMs ??= atMs;
  }

  #noteComparison({ member, process, isComplete }: Link): void {
    // If another process has taken over the address, then some of the responses may have come from each of the two.
    if (isComplete || process === undefined || process.bootId !== member.process?.bootId) return;
    this.#comparedWith.add(process.id);
    this.#options.onCompared();
  }

  #changed(): void {
    if (this.#links.size === 0 || this.#isStopped) return;
    const nowMs = this.#options.clock.nowMs();
    for (const link of this.#links.values()) link.behindMs ??= nowMs;
    this.#pushIn(nowMs - this.#pushedMs > COLLECT_MS ? FIRST_COLLECT_MS : COLLECT_MS);
  }

  #pushIn(delayMs: number): void {
    this.#timer ??= this.#options.clock.after(delayMs, () => {
      this.#timer = undefined;
      this.#pushedMs = this.#options.clock.nowMs();
      for (const link of this.#links.values()) {
        if (link.isPeer && !link.isPushing && link.position < this.#index.changes.position)
          void this.#push(link);
      }
    });
  }

  /** Sends a peer one update with local changes that it has not acknowledged yet, and schedules the next if needed. */
  async #push(link: Link): Promise<void> {
    const { member } = link;
    if (!this.#index.changes.remembers(link.position)) {
      // The peer is so far behind that the index has dropped changes that it lacks, so compare all counters instead.
      link.position = this.#index.changes.position;
      void this.#compare(link);
      return;
    }
    const sentMs = this.#options.clock.nowMs();
    const { totals, upTo } = this.#changesAfter(link.position);
    const isAll = upTo === this.#index.changes.position;
    link.isPushing = true;
    const isAccepted = await this.#ask(member, { type: 'update', totals }).then(
      ({ type }) => type === 'done',
      () => false,
    );
    link.isPushing = false;
    if (this.#links.get(member) !== link) return;
    if (isAccepted) {
      link.position = upTo;
      if (isAll && link.isComplete) this.#completed(link, sentMs);
      if (upTo < this.#index.changes.position) this.#pushIn(COLLECT_MS);
    } else {
      this.#options.onFailure(member);
      this.#pushIn(RETRY_MS);
    }
  }

  #changesAfter(position: number): { totals: Map<string, GCounter>; upTo: number } {
    const { identity } = this.#options.replica;
    const totals = new Map<string, GCounter>();
    let chars = 0;
    let upTo = position;
    while (upTo < this.#index.changes.position && chars < MAX_UPDATE_CHARS) {
      const counter = this.#index.changes.at(++upTo);
      if (counter === undefined || totals.has(counter.key)) continue;
      const parts = ownPartsOf(identity, counter);
      totals.set(counter.key, parts);
      chars += charsOf(counter.key, parts);
    }
    return { totals, upTo };
  }

  async #compare(link: Link): Promise<void> {
    if (link.isComparing) return;
    link.isComparing = true;
    try {
      const { isAllMerged, isAllTaken } = await this.exchange(link.member);
      // Back off if some counters could not be merged, because an immediate retry would fail in the same way.
      link.restMs = isAllMerged && isAllTaken ? COMPARE_MS : Math.min(2 * link.restMs, MAX_COMPARE_MS);
    } catch {
      // There is nothing to report here: pings reveal an unresponsive peer, and the health check reveals a failed disk.
    }
    link.isComparing = false;
    link.comparedMs = this.#options.clock.nowMs();
  }

  #completeIndex(): Promise<void> {
    return this.#index.complete(() => pause(this.#options.clock, 0));
  }

  #ask(member: Member, body: RequestBody): Promise<ResponseBody> {
    if (this.#isStopped) return Promise.reject(new Error('replication has stopped'));
    return this.#options.ask(member, body, UPDATE_TIMEOUT_MS);
  }
}
