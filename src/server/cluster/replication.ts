/**
 * Pushes local changes to every peer, and decides when to compare all counters with a peer.
 *
 * An update contains the new totals rather than the increments, so it is harmless if it arrives twice, late or out of
 * order. If an update is lost, a later comparison repairs the difference (see anti-entropy.ts).
 *
 * This file also records what is known about each peer, and only a complete comparison proves anything. A peer confirms
 * this server's replica id when this server has seen all of the peer's totals (`#compare`). A peer is known to have all
 * of this server's increments when it has merged everything in a comparison, and has acknowledged every update since.
 * Updates do not carry the totals that this server merges from clients and other peers, except for `DIFFERENCE` (see
 * lower-bounds.ts). Only comparisons pass those on.
 *
 * A peer acknowledges an update even if it cannot merge all of it, for example because of `--max-counters`. If it
 * refused the update, the sender would repeat that update forever, and send no later changes. So the peer sends a
 * `dropped` request before the acknowledgment, and its acknowledgments prove nothing until the next complete comparison.
 */
import { DIFFERENCE, LOWER_BOUND, ownPartsOf, type Totals } from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { type Clock, type Timer, pause } from '../../common/runtime/clock.ts';
import { AntiEntropy, type Exchanged } from './anti-entropy.ts';
import { PING_TIMEOUT_MS } from './failure-detector.ts';
import type { Member, Recipient } from './member.ts';
import { MerkleIndex } from './merkle-index.ts';
import { DIGEST_CHARS } from './merkle-tree.ts';
import type { AskPeer, Message, RequestBody, ResponseBody } from './messages.ts';
import type { Replica } from './replica.ts';
import { charsOf, fetchCounter } from './slices.ts';

interface ReplicationOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly ask: (to: Recipient, body: RequestBody, timeoutMs: number) => Promise<ResponseBody>;
  /** Called when a peer has not accepted an update. */
  readonly onFailure: (member: Member) => void;
  /** Called when a comparison with a peer has ended, even if it was not complete. */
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
/** A digest that matches no set of counters. */
const NO_DIGEST = '-'.repeat(DIGEST_CHARS);

/** The progress of replication to one server that is, or has been, a peer. */
interface Link {
  readonly member: Member;
  isPeer: boolean;
  /** Whether a comparison has succeeded since the server became a peer, and it merged all that the latest one sent. */
  isComplete: boolean;
  /** How many times the server has missed changes: it has dropped an update, or the updates have skipped some. */
  gaps: number;
  /** The value of `counters.position` when the server stopped being a peer. It lacks any change after that position. */
  leftAt: number | undefined;
  /** The position in `MerkleIndex.changes` up to which the peer has acknowledged our updates. */
  position: number;
  isPushing: boolean;
  isComparing: boolean;
  comparedMs: number;
  /** The delay between `comparedMs` and the next comparison. */
  restMs: number;
  /** The time since which the server may have lacked one of our increments. Undefined if it has all of them. */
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
   * The digest of all counters, or `NO_DIGEST` until the first comparison has built the index. Two servers whose indexes
   * are not built yet would otherwise report equal digests, and both would compare everything at once.
   */
  get digest(): string {
    return this.#index.isComplete ? this.#index.tree.root : NO_DIGEST;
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

  /** Whether a server may lack one of our increments, or totals that we have received since it stopped being a peer. */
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
   * The node ids of the servers that have confirmed this server's replica id. This process has seen all of their totals,
   * and none is larger for its present replica id than its own.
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
      isPeer: true,
      isComplete: false,
      gaps: 0,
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

  /**
   * Handles the digest that a peer has reported. If it differs, compares with the peer, unless the last comparison is too
   * recent. An equal digest only counts after a complete comparison, because only a comparison waits for the peer's pending
   * writes and confirms a replica id. That comparison is cheap if the counters really are equal.
   */
  compareWith(member: Member, digest: string): void {
    const link = this.#links.get(member);
    if (link === undefined) return;
    const nowMs = this.#options.clock.nowMs();
    const isEqual = digest !== NO_DIGEST && digest === this.digest;
    if (isEqual && link.isComplete) this.#completed(link, nowMs);
    else if (isEqual || nowMs - link.comparedMs >= link.restMs) void this.#compare(link);
  }

  /** Handles a request that compares or transfers counters. */
  async handle(
    body: Message<'update' | 'dropped' | 'compare' | 'exchange' | 'list' | 'slice'>,
    from: Recipient,
  ): Promise<ResponseBody> {
    // A process that has answered at several addresses has a link for each.
    const links = [...this.#links.values()].filter(
      ({ member }) => member.process?.bootId === from.process?.bootId,
    );
    if (body.type === 'update') {
      // If the request fails, the sender finds out at its next comparison.
      if (!(await this.#options.replica.merge(body.totals)))
        await this.#options.ask(from, { type: 'dropped' }, PING_TIMEOUT_MS).catch(() => {});
      return { type: 'done' };
    }
    if (body.type === 'dropped') {
      for (const link of links) this.#missed(link);
      return { type: 'done' };
    }
    // A `slice` request need not be part of a comparison, so it must not postpone the next one.
    if (body.type === 'slice') return this.#antiEntropy.slice(body);
    for (const link of links) link.comparedMs = this.#options.clock.nowMs();
    if (body.type === 'list') return this.#antiEntropy.page(body);
    await this.#completeIndex();
    return body.type === 'compare' ? this.#antiEntropy.differ(body) : this.#antiEntropy.entries(body);
  }

  /**
   * Compares all counters with a server now. Afterward, both have everything that either had on its disk at the start,
   * unless the result says otherwise. Rejects if the server does not respond or a disk fails.
   */
  async exchange(member: Member, ask = this.#asking(member)): Promise<Exchanged> {
    const link = this.#links.get(member);
    const gaps = link?.gaps;
    const nowMs = this.#options.clock.nowMs();
    await this.#completeIndex();
    const exchanged = await this.#antiEntropy.runAndCheck(ask);
    if (link === undefined) return exchanged;
    // The exchange says nothing about the changes that the peer has missed since it began.
    if (exchanged.isAllTaken && link.gaps === gaps) this.#completed(link, nowMs);
    else this.#lacks(link, nowMs);
    return exchanged;
  }

  /**
   * Like `exchange`, but also includes the totals that the server is still writing to its disk, which a comparison cannot
   * see. An empty update waits for those writes. If it fails, they may still take effect, so `isAllReceived` is false.
   */
  async fetchAll(member: Member): Promise<Exchanged> {
    const ask = this.#asking(member);
    const isSettled = await isAcknowledged(new Map(), ask);
    const exchanged = await this.exchange(member, ask);
    return { ...exchanged, isAllReceived: isSettled && exchanged.isAllReceived };
  }

  /** Asks a server for all parts of one counter. Resolves with undefined if the server does not send them. */
  fetchCounter(member: Member, key: string): Promise<GCounter | undefined> {
    return fetchCounter(key, this.#asking(member));
  }

  /**
   * Sends a server only the totals that this disk counted itself. This replaces `exchange` when another process has our
   * node id. Resolves with whether the server then has everything, and rejects if it does not respond.
   */
  sendOwn(member: Member): Promise<boolean> {
    return this.#antiEntropy.sendOwn(this.#asking(member));
  }

  /** Records that a peer has everything that this server had at the time `atMs`. */
  #completed(link: Link, atMs: number): void {
    link.isComplete = true;
    link.leftAt = link.isPeer ? undefined : this.#options.replica.counters.position;
    link.behindMs =
      link.position === this.#index.changes.position ? undefined : Math.max(link.behindMs ?? 0, atMs);
  }

  /** Records that a peer lacks something that this server had at `atMs`, and that no update will bring it. */
  #lacks(link: Link, atMs: number): void {
    link.isComplete = false;
    link.behindMs ??= atMs;
  }

  /** Records that a peer has just missed changes, which only a comparison that begins later can make up for. */
  #missed(link: Link): void {
    link.gaps++;
    this.#lacks(link, this.#options.clock.nowMs());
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
      this.#missed(link);
      void this.#compare(link);
      return;
    }
    const sentMs = this.#options.clock.nowMs();
    const { totals, upTo } = this.#changesAfter(link.position);
    const isAll = upTo === this.#index.changes.position;
    link.isPushing = true;
    const isAccepted = await isAcknowledged(totals, this.#asking(member));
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
      // An update leaves out the lower bound, so that a peer does not get the bound before the totals that it includes.
      // Comparisons send the whole counter, with its bound.
      const parts = new Map([...ownPartsOf(identity, counter)].filter(([name]) => name !== LOWER_BOUND));
      const difference = counter.others.get(DIFFERENCE);
      if (difference !== undefined) parts.set(DIFFERENCE, difference);
      totals.set(counter.key, parts);
      chars += charsOf(counter.key, parts);
    }
    return { totals, upTo };
  }

  async #compare(link: Link): Promise<void> {
    if (link.isComparing) return;
    link.isComparing = true;
    try {
      const { member } = link;
      const nodeId = member.process?.id ?? '';
      const { isAllReceived, isAllMerged, showsRollback, isAllTaken } = this.#comparedWith.has(nodeId)
        ? await this.exchange(member)
        : await this.fetchAll(member);
      if (isAllReceived && !showsRollback) this.#comparedWith.add(nodeId);
      this.#options.onCompared();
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

  /**
   * Returns a function that sends requests to the process that is at a member's address now. If another process takes
   * over the address, the requests fail, so that a comparison never combines the responses of two processes.
   */
  #asking({ address, process }: Member): AskPeer {
    return (body) =>
      this.#isStopped
        ? Promise.reject(new Error('replication has stopped'))
        : this.#options.ask({ address, process }, body, UPDATE_TIMEOUT_MS);
  }
}

/** Sends an update, and resolves with whether the peer has acknowledged it. */
const isAcknowledged = (totals: Totals, ask: AskPeer): Promise<boolean> =>
  ask({ type: 'update', totals }).then(
    ({ type }) => type === 'done',
    () => false,
  );
