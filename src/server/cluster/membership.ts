/**
 * Decides which servers are in the cluster.
 *
 * An address from an operator, a beacon or a peer is a candidate. This server asks the process there to identify itself; it
 * becomes a peer if it belongs to the cluster and has not been removed. Gossip spreads addresses and removals, never states: each
 * server's failure detector judges for itself. member.ts lists the states and their transitions; `#settle` makes every one.
 */
import assert from 'node:assert';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { Address } from './address.ts';
import type { Remembered } from './cluster-file.ts';
import { type Ask, FailureDetector, MIN_BACKOFF_MS, PING_TIMEOUT_MS } from './failure-detector.ts';
import { MemberTable } from './member-table.ts';
import {
  canBecome,
  isAway,
  isFixed,
  isPeer,
  isYounger,
  type Member,
  type MemberState,
  type Source,
} from './member.ts';
import { encodeDigest, hashText } from './merkle-tree.ts';
import type { Gossip, Response, ResponseBody, Sender, Summary } from './messages.ts';
import { UntrustedPeerError } from './peer-rpc.ts';
import type { Replication } from './replication.ts';
import {
  changedNodeIds,
  isFarAhead,
  MAX_REMOVALS,
  mergeRemovals,
  redated,
  removalLines,
  type Removals,
  sameRemovals,
  withRemoval,
} from './removals.ts';

/** The number of attempts before a candidate that has never answered is deleted. */
const MAX_ATTEMPTS = 5;
/** The size of the member table for each allowed peer. */
const MEMBERS_PER_PEER = 4;
/** The delay before an address is identified again, in case another process has started there. */
const RECHECK_MS = 30_000;
/** The number of peers that are remembered by node id. Beyond it, the peer that answered longest ago is forgotten. */
const MAX_KNOWN_PEERS = 4000;

export class Membership {
  readonly #options: MembershipOptions;
  readonly #members: MemberTable;
  readonly #detector: FailureDetector;
  #removals: Removals = new Map();
  /**
   * The last address of every server that has been a peer and has not been removed, by node id. Unlike the member table,
   * this keeps a peer when another server takes over its address. The peer that answered longest ago comes first.
   */
  readonly #lastAddresses = new Map<string, Address>();
  /** The node id that the previous run of this server saved for each address. */
  #seenBefore: Remembered['nodeIds'] = new Map();
  /** The addresses that the previous run saved without a node id, as versions up to 0.2.0 do. */
  #savedWithoutNodeId: readonly Address[] = [];
  /** Whether this server has been removed. */
  #isOut = false;
  readonly #credible: ReturnType<typeof credibleRemovals>;
  readonly #logArrival: ReturnType<typeof arrivalLog>;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#credible = credibleRemovals(options.log);
    this.#logArrival = arrivalLog(options.log);
    this.#members = new MemberTable({
      clock: options.clock,
      maxMembers: options.maxPeers * MEMBERS_PER_PEER,
      onDue: (member) => void this.#check(member),
      onDelete: (member) => options.replication.leave(member, true),
    });
    this.#detector = new FailureDetector({
      cluster: options.self().cluster,
      random: options.random,
      members: this.#members,
      ask: options.ask,
      settle: (member, state, reason, delayMs) => this.#settle(member, state, reason, delayMs),
    });
  }

  get members(): Iterable<Member> {
    return this.#members;
  }

  /** Returns the members that are alive or suspect, sorted by address. */
  peers(): Member[] {
    return this.#members.peers();
  }

  /**
   * Returns the peers, and the servers that would be peers if they answered: each node id once, at the address where it was a
   * peer last, and the addresses that an operator has named but that have never answered.
   */
  expected(): Member[] {
    const byNodeId = new Map<string, Member>();
    const unidentified: Member[] = [];
    for (const member of this.#members) {
      if (!isPeer(member) && !isAway(member)) continue;
      const id = member.process?.id;
      if (id === undefined) {
        if (isFixed(member) || member.source === 'remembered') unidentified.push(member);
      } else if (id !== this.#options.self().id && !this.isRemoved(id)) {
        const other = byNodeId.get(id);
        const isLatest = other === undefined || (!isPeer(other) && member.peerMs > other.peerMs);
        if (isPeer(member) || isLatest) byNodeId.set(id, member);
      }
    }
    return [...byNodeId.values(), ...unidentified];
  }

  /**
   * Returns the displaced peers, by node id and with their last addresses. A peer is displaced if it is not in
   * `expected()` because another server has taken over its address, or because its address was evicted from a full table.
   */
  displaced(): Map<string, Address> {
    const displaced = new Map(this.#lastAddresses);
    for (const member of this.#members) {
      const standsForPeer = isPeer(member) || isAway(member) || member.state === 'excluded';
      if (standsForPeer && member.process !== undefined) displaced.delete(member.process.id);
    }
    return displaced;
  }

  /** Returns the node ids of all other servers that belong to the cluster, whether or not they answer. */
  knownNodeIds(): string[] {
    const expected = this.expected().flatMap(({ process }) => process?.id ?? []);
    return [...new Set([...expected, ...this.#lastAddresses.keys()])];
  }

  /**
   * Whether an address that was saved without a node id now leads to this server, to a server outside the cluster, or to
   * a peer that has another address as well. The peer that had the address may then be missing.
   */
  get hasLostNamelessPeer(): boolean {
    return this.#savedWithoutNodeId.some((address) => {
      const member = this.#members.get(address);
      return member !== undefined && !isPeer(member) && member.process !== undefined;
    });
  }

  /** Records that the server with this node id belongs to the cluster, and was last seen at `address`. */
  #notePeer(nodeId: string, address: Address): void {
    if (nodeId === this.#options.self().id || this.isRemoved(nodeId)) return;
    this.#lastAddresses.delete(nodeId);
    this.#lastAddresses.set(nodeId, address);
    const [oldest] = this.#lastAddresses.keys();
    if (this.#lastAddresses.size > MAX_KNOWN_PEERS && oldest !== undefined)
      this.#lastAddresses.delete(oldest);
  }

  /** Returns the silent addresses that an earlier version has saved without a node id. */
  nameless(): Member[] {
    return [...this.#members].filter(
      ({ address, source, state, process }) =>
        source === 'remembered' &&
        state === 'unreachable' &&
        process === undefined &&
        !this.#seenBefore.has(address),
    );
  }

  /** Returns what to keep over a restart. */
  remembered(): Remembered {
    const all = [...this.#members];
    // A configured address that has never answered is configured again.
    const peers = [...this.expected(), ...all.filter(({ state }) => state === 'excluded')].filter(
      ({ process, source }) => process !== undefined || source !== 'configured',
    );
    const nodeIds = new Map<Address, string | null>();
    for (const { address, state, source, process } of all) {
      const isPending = source === 'registered' || this.#seenBefore.get(address) === null;
      if (state !== 'stranger' && (process !== undefined || isPending))
        nodeIds.set(address, process?.id ?? null);
    }
    const displaced = this.displaced();
    // A displaced peer may return to its address, so the next run has to look there too.
    const addresses = new Set([...peers.map(({ address }) => address), ...displaced.values()]);
    return { peers: [...addresses], nodeIds, displaced, removals: this.#removals };
  }

  isRemoved(nodeId: string): boolean {
    return this.#removals.get(nodeId)?.removed ?? false;
  }

  /** Notes that this server has been removed, or registered again. */
  #setOut(isOut: boolean): void {
    if (isOut === this.#isOut) return;
    this.#isOut = isOut;
    if (isOut) {
      this.#options.warn(
        'this server has been removed from its cluster and refuses increments: to bring it back, send its address to POST /register on another server',
      );
    }
    this.#options.onRemoval(isOut);
  }

  stop(): void {
    this.#members.stop();
  }

  /** Adds an address and verifies it. `process` is the one that the source has seen there. */
  addCandidate(address: Address, source: Source, process?: Pick<Sender, 'id' | 'bootId'>): void {
    const known = this.#members.get(address);
    if (known === undefined) {
      const added = this.#members.add(address, source, this.#seenBefore.get(address) ?? undefined);
      if (added !== undefined) this.#members.wake(added, 0);
      return;
    }
    if (source === 'configured' && !isFixed(known)) known.source = source;
    const isOther = process !== undefined && known.process?.bootId !== process.bootId;
    if (known.state === 'unreachable') {
      this.#members.wake(known, 0);
    } else if (isOther && known.heardMs !== undefined) {
      this.#wakeRested(known);
    }
  }

  /** Notes that a name of the configured peers has stopped resolving to an address. */
  dropConfigured(address: Address): void {
    const member = this.#members.get(address);
    if (member?.source === 'configured') member.source = 'peer';
  }

  /** Checks a member soon, but not more than once per MIN_BACKOFF_MS, because the source can be outdated. */
  #wakeRested(member: Member): void {
    const restMs = (member.heardMs ?? -Infinity) + MIN_BACKOFF_MS - this.#options.clock.nowMs();
    this.#members.wake(member, Math.max(0, restMs));
  }

  /** Looks for the server of a member at the other addresses where it has answered. */
  #checkOtherAddresses(member: Member): void {
    for (const other of this.#members.sharingNodeId(member)) this.#wakeRested(other);
  }

  /**
   * Registers the server at an address for an operator, even if it has been removed. Resolves with the member after its first
   * check, or with undefined if the table is full.
   */
  async register(address: Address): Promise<Member | undefined> {
    const member = this.#members.get(address) ?? this.#members.add(address, 'registered');
    if (member === undefined) return undefined;
    const registeredMs = this.#hybridMs();
    member.source = 'registered';
    member.registeredMs = registeredMs;
    if (!isPeer(member)) await this.#verify(member);
    // Another server can have removed it without this one knowing yet.
    const { process } = member;
    if (process !== undefined && (isPeer(member) || member.state === 'unreachable')) {
      this.#applyRemovals(withRemoval(this.#removals, process.id, false, registeredMs));
    }
    if (isPeer(member)) await this.#ping(member);
    return member;
  }

  /** Removes a node from the whole cluster until an operator registers it again. */
  remove(nodeId: string): void {
    this.#applyRemovals(withRemoval(this.#removals, nodeId, true, this.#hybridMs()));
  }

  /** Deletes an address that stands for no other server. */
  forget(member: Member): void {
    this.#members.delete(member);
    this.#options.onChange();
  }

  mergeGossip({ peers, removals }: Gossip, from: Address): void {
    for (const address of peers) this.addCandidate(address, 'peer');
    const credible = this.#credible(removals, this.#options.wallClockMs(), from);
    this.#applyRemovals(mergeRemovals(this.#removals, credible));
  }

  /** Goes on from what the previous run of this server has saved. */
  restore({ peers, nodeIds, displaced, removals }: Remembered): void {
    this.#seenBefore = nodeIds;
    this.#savedWithoutNodeId = peers.filter((address) => !nodeIds.has(address));
    for (const [nodeId, address] of displaced) this.#notePeer(nodeId, address);
    for (const address of peers) {
      this.addCandidate(address, 'remembered');
      const nodeId = nodeIds.get(address);
      if (typeof nodeId === 'string') this.#notePeer(nodeId, address);
    }
    this.#applyRemovals(redated(removals, this.#options.wallClockMs()));
  }

  gossip(): Gossip {
    return { peers: this.peers().map(({ address }) => address), removals: this.#removals };
  }

  /** Returns the digests of the counters and of the membership, which peers compare with every ping. */
  summary(): Summary {
    const ids = this.peers().map(({ process }) => process?.id ?? '');
    const members = membershipDigest([this.#options.self().id, ...ids], this.#removals);
    return { digest: this.#options.replication.digest, members };
  }

  /** Returns the refusal of a request from a removed or duplicate server; undefined for other senders. */
  rejectionOf({ id, bootId }: Sender, address: Address): ResponseBody | undefined {
    if (this.isRemoved(id)) return { type: 'refused', why: 'removed', message: 'you have been removed' };
    const member = this.#members.get(address);
    if (member?.process?.bootId === bootId && member.state === 'duplicate') {
      return { type: 'refused', why: 'duplicate', message: member.reason };
    }
    if (member?.state === 'excluded') this.#members.wake(member, 0);
    else this.addCandidate(address, 'request', { id, bootId });
    return undefined;
  }

  /** Pings a peer at once, because it has not responded to another request. */
  pingNow(member: Member): void {
    if (isPeer(member)) this.#members.wake(member, 0);
  }

  /** Returns the response to a ping, with gossip if the memberships differ. */
  ack({ members }: Summary): ResponseBody {
    const summary = this.summary();
    return { type: 'ack', ...summary, gossip: summary.members === members ? null : this.gossip() };
  }

  /** Whether a server of this cluster answers at an address. */
  isReachable(address: Address): Promise<boolean> {
    return this.#detector.isReachable(address);
  }

  /** Asks who is at a member's address now, before the next check. Resolves with whether that is a peer. */
  async isStillPeer(member: Member): Promise<boolean> {
    await this.#verify(member);
    return isPeer(member);
  }

  #identify(address: Address): Promise<Response> {
    return this.#options.ask(address, '', { type: 'identify' }, PING_TIMEOUT_MS);
  }

  #check(member: Member): Promise<void> {
    const isKnown = isPeer(member) || member.state === 'excluded';
    return isKnown ? this.#ping(member) : this.#verify(member);
  }

  /** Identifies the process at an address. */
  async #verify(member: Member): Promise<void> {
    const askedMs = this.#options.clock.nowMs();
    const answered = await this.#members.busy(member, () => this.#identify(member.address));
    if (answered instanceof Error) {
      // It has answered another request meanwhile: it may have just started.
      if ((member.heardMs ?? -Infinity) > askedMs) return;
      if (answered instanceof UntrustedPeerError && member.warning !== answered.message) {
        member.warning = answered.message;
        this.#options.warn(`${member.address} is refused: ${answered.message}`);
      }
      if (member.state === 'stranger') {
        // A server of another cluster has left. An unreachable member with its node id would pass for a missing peer.
        member.process = undefined;
        if (member.source === 'remembered') member.source = 'peer';
      }
      const isUnknown = member.source !== 'remembered' && !isFixed(member) && member.process === undefined;
      const isLeft = this.hasMoved(member) || member.process?.id === this.#options.self().id;
      const isObsolete = isUnknown || (isLeft && member.source !== 'configured');
      const mayReturn = [...this.displaced().values()].includes(member.address);
      if (isObsolete && !mayReturn && member.failures + 1 >= MAX_ATTEMPTS) this.#members.delete(member);
      else this.#detector.unreachable(member, answered.message);
      return;
    }
    await this.#admit(member, answered.from);
  }

  /** Sets the state of a member after a process has identified itself at its address. */
  async #admit(member: Member, { cluster, id, bootId, upMs }: Sender): Promise<void> {
    const self = this.#options.self();
    member.failures = 0;
    member.warning = '';
    member.heardMs = this.#options.clock.nowMs();
    const before = member.process;
    member.process = { id, bootId };
    if (before !== undefined && before.id !== id) this.#checkOtherAddresses({ ...member, process: before });
    if (cluster !== self.cluster)
      return this.#settle(member, 'stranger', `it belongs to the cluster '${cluster}'`, RECHECK_MS);
    if (before?.id !== id) this.#options.onChange();
    if (bootId === self.bootId)
      return this.#settle(member, 'self', 'this address leads to this server itself', RECHECK_MS);
    if (id === self.id) {
      this.#settle(member, 'duplicate', `it has the same node id as this server, '${id}'`, RECHECK_MS);
      if (isYounger(self, { upMs, bootId })) this.#options.onDuplicate(member.address);
      return;
    }
    // The state can change while another address with the same node id is being asked.
    for (;;) {
      this.#applyRegistration(member, id);
      if (this.isRemoved(id)) {
        this.#settle(member, 'removed', 'it has been removed', RECHECK_MS);
        return;
      }
      const other = this.peers().find((peer) => peer !== member && peer.process?.id === id);
      if (other === undefined) break;
      if (!(await this.#takesOver(member, other, { upMs, bootId }))) return;
    }
    if (this.peers().length >= this.#options.maxPeers && !isPeer(member)) {
      this.#settle(
        member,
        'unreachable',
        'this server already has as many peers as --max-peers allows',
        RECHECK_MS,
      );
      return;
    }
    // Several processes can take turns behind one address; the delay keeps this from becoming a busy loop.
    const isNew = !isPeer(member) || before?.bootId !== bootId;
    this.#settle(member, 'alive', '', isPeer(member) ? MIN_BACKOFF_MS : 0);
    if (isNew) this.#announce(member, { upMs, bootId });
  }

  /** Whether the server that answered at an address is a peer at another one. */
  hasMoved(member: Member): boolean {
    return isAway(member) && this.peers().some((peer) => peer.process?.id === member.process?.id);
  }

  /** Returns the time for a new decision of an operator: never earlier than a known one. First redates any far ahead. */
  #hybridMs(): number {
    const nowMs = this.#options.wallClockMs();
    this.#removals = redated(this.#removals, nowMs);
    return Math.max(nowMs, ...[...this.#removals.values()].map(({ version }) => version));
  }

  /** Applies a registration that had to wait until a server answered at the address. */
  #applyRegistration(member: Member, id: string): void {
    const { registeredMs } = member;
    member.registeredMs = undefined;
    const removal = this.#removals.get(id);
    if (registeredMs !== undefined && removal?.removed === true && removal.version <= registeredMs) {
      this.#applyRemovals(withRemoval(this.#removals, id, false, registeredMs));
    }
  }

  #announce(member: Member, from: Pick<Sender, 'upMs' | 'bootId'>): void {
    const { address, process } = member;
    this.#logArrival(process?.id ?? '', address);
    this.#options.onJoin(member, isYounger(this.#options.self(), from));
    this.#options.onChange();
  }

  /** Whether a member replaces another peer that has the same node id. */
  async #takesOver(
    member: Member,
    other: Member,
    { upMs, bootId }: Pick<Sender, 'upMs' | 'bootId'>,
  ): Promise<boolean> {
    const rival = other.process?.bootId;
    if (rival === bootId) {
      // Operators know the registered address, so it is preferred as long as it answers.
      const isPreferred = member.source === 'registered' && other.source !== 'registered';
      if (!isPreferred && other.state !== 'suspect') {
        this.#settle(member, 'alias', `it is the same server as ${other.address}`, RECHECK_MS);
        return false;
      }
      this.#settle(other, 'alias', `it is the same server as ${member.address}`, RECHECK_MS);
      return true;
    }
    const answered = await this.#members.busy(member, () => this.#identify(other.address));
    // Meanwhile, both addresses can have turned out to belong to one process.
    if (!isPeer(other) || other.process?.bootId !== rival) return true;
    const isThere = !(answered instanceof Error) && answered.from.bootId === rival;
    // The member has grown older while the other was asked.
    const sinceMs = this.#options.clock.nowMs() - (member.heardMs ?? 0);
    if (isThere && !isYounger(answered.from, { upMs: upMs + sinceMs, bootId })) {
      const reason = `its node id '${answered.from.id}' is already used by ${other.address}`;
      this.#options.log(`${member.address} is refused: ${reason}`);
      this.#settle(member, 'duplicate', reason, RECHECK_MS);
      return false;
    }
    if (isThere && !(await this.#isStillAt(member, bootId))) {
      // The other is its successor. Only two that run at the same time are duplicates.
      this.#settle(member, 'unreachable', 'it has stopped', MIN_BACKOFF_MS);
      return false;
    }
    const reason = `its node id is now used by ${member.address}`;
    if (isThere) this.#settle(other, 'duplicate', reason, RECHECK_MS);
    else this.#settle(other, 'unreachable', reason, answered instanceof Error ? RECHECK_MS : MIN_BACKOFF_MS);
    return true;
  }

  async #isStillAt(member: Member, bootId: string): Promise<boolean> {
    const answered = await this.#members.busy(member, () => this.#identify(member.address));
    return !(answered instanceof Error) && answered.from.bootId === bootId;
  }

  async #ping(member: Member, hasSentGossip = false): Promise<void> {
    const to = member.process?.bootId ?? '';
    const answered = await this.#detector.ping(member, this.summary());
    const wasPeer = isPeer(member);
    if (!wasPeer && member.state !== 'excluded') return;
    if (answered instanceof Error) {
      if (wasPeer) return this.#detector.suspect(member, answered.message);
      return this.#detector.unreachable(member, answered.message);
    }
    const { body, from } = answered;
    member.heardMs = this.#options.clock.nowMs();
    member.failures = 0;
    if (body.type === 'ack' && from.bootId === to) {
      this.#detector.answered(member, 'alive', '');
      if (!wasPeer) {
        this.#announce(member, from);
        this.#setOut(this.isRemoved(this.#options.self().id));
      }
      this.#options.replication.compareWith(member, body.digest);
      if (body.gossip !== null) this.#exchangeGossip(member, body.gossip);
    } else if (body.type === 'refused' && body.why === 'removed') {
      if (!hasSentGossip && this.#removals.get(this.#options.self().id)?.removed === false) {
        // It may have been away when this server was registered again. If it knows of a later removal, it refuses once more.
        await this.sendGossip(member, PING_TIMEOUT_MS).catch(() => {});
        return this.#ping(member, true);
      }
      this.#settle(member, 'excluded', 'it says that this server has been removed', RECHECK_MS);
      this.#setOut(true);
    } else if (body.type === 'refused' && body.why === 'duplicate') {
      this.#settle(member, 'excluded', body.message, RECHECK_MS);
      this.#options.onDuplicate(member.address);
    } else if (body.type === 'refused' && body.why === 'repeated') {
      this.#detector.answered(member, member.state, body.message);
    } else {
      // Another process has answered.
      await this.#verify(member);
    }
  }

  /** Merges a peer's gossip, and sends ours if the peer lacks any of it. */
  #exchangeGossip(member: Member, theirs: Gossip): void {
    this.mergeGossip(theirs, member.address);
    const ours = this.gossip();
    const known = new Set([...theirs.peers, member.address]);
    const isKnown = ours.peers.every((address) => known.has(address));
    if (isKnown && sameRemovals(mergeRemovals(theirs.removals, ours.removals), theirs.removals)) return;
    this.#gossipInBackground(member);
  }

  #gossipInBackground(member: Member): void {
    this.sendGossip(member, PING_TIMEOUT_MS).catch(() => {});
  }

  /** Sends a member our gossip. Resolves when it has acted on it; rejects if it does not respond in time. */
  async sendGossip(
    { address, process }: Pick<Member, 'address' | 'process'>,
    timeoutMs: number,
  ): Promise<void> {
    await this.#options.ask(address, process?.bootId ?? '', { type: 'gossip', ...this.gossip() }, timeoutMs);
  }

  /** Applies removals, and sends them to the peers if any is new. */
  #applyRemovals(removals: Removals): void {
    if (sameRemovals(removals, this.#removals)) return;
    const concerned = changedNodeIds(this.#removals, removals);
    const { id } = this.#options.self();
    const recipients = [...this.#members].filter(
      (member) => isPeer(member) || (concerned.has(member.process?.id ?? '') && !isAway(member)),
    );
    this.#removals = removals;
    for (const nodeId of concerned) if (this.isRemoved(nodeId)) this.#lastAddresses.delete(nodeId);
    for (const member of this.#members) {
      const { process, state } = member;
      if (process === undefined) continue;
      if (this.isRemoved(process.id)) {
        if (isPeer(member) || state === 'unreachable') {
          this.#options.log(`${process.id} at ${member.address} has been removed`);
        }
        if (state !== 'self') this.#settle(member, 'removed', 'it has been removed', RECHECK_MS);
      } else if (state === 'removed') {
        this.#options.log(`${process.id} at ${member.address} has been registered again`);
        this.#members.wake(member, 0);
      }
    }
    for (const member of recipients) this.#gossipInBackground(member);
    this.#options.onChange();
    if (concerned.has(id)) this.#setOut(this.isRemoved(id));
  }

  #settle(member: Member, state: MemberState, reason: string, delayMs: number): void {
    assert(canBecome(member.state, state), `a member cannot go from ${member.state} to ${state}`);
    assert(
      member.process !== undefined || state === 'unreachable',
      `a member is ${state} only after it has identified itself`,
    );
    const wasPeer = isPeer(member);
    member.state = state;
    if (wasPeer || isPeer(member)) member.peerMs = this.#options.clock.nowMs();
    if (isPeer(member) && member.process !== undefined) this.#notePeer(member.process.id, member.address);
    member.reason = reason;
    this.#members.wake(member, delayMs);
    if (state === 'suspect') this.#checkOtherAddresses(member);
    if (wasPeer && !isPeer(member)) {
      if (state === 'unreachable') this.#options.log(`${member.address} does not answer: ${reason}`);
      this.#options.replication.leave(member, state !== 'unreachable');
      this.#options.onChange();
    }
  }
}

interface MembershipOptions {
  readonly self: () => Sender;
  readonly clock: Clock;
  /** Milliseconds since 1970. */
  readonly wallClockMs: () => number;
  readonly random: Random;
  readonly maxPeers: number;
  readonly log: Log;
  /** Logs what an operator must put right. */
  readonly warn: Log;
  readonly ask: Ask;
  readonly replication: Pick<Replication, 'digest' | 'compareWith' | 'leave'>;
  /**
   * Called when a member has become a peer, or another process has answered at a peer's address, with whether this server has
   * started later.
   */
  readonly onJoin: (member: Member, isYounger: boolean) => void;
  /** Called when the state to keep over a restart has changed. */
  readonly onChange: () => void;
  /** Called when this server has been removed, or registered again. */
  readonly onRemoval: (isOut: boolean) => void;
  /** Called if an older process with our node id is running. */
  readonly onDuplicate: (address: Address) => void;
}

/** Digests the node ids of all members, including this server, and the removals. Their order does not matter. */
function membershipDigest(nodeIds: readonly string[], removals: Removals): string {
  const lines = [...nodeIds, '', ...removalLines(removals)].toSorted(byCodeUnits);
  return encodeDigest(hashText(lines.join('\n')));
}

const byCodeUnits = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

/** The limit of remembered node ids. Beyond it, the log can say "has joined" for a server that is back. */
const MAX_REMEMBERED = 1000;

/** Returns a function that logs whether a new peer has joined, is back, or is reached at another address. */
function arrivalLog(log: Log): (nodeId: string, address: Address) => void {
  const lastAddresses = new Map<string, Address>();
  return (nodeId, address) => {
    const last = lastAddresses.get(nodeId);
    if (lastAddresses.size >= MAX_REMEMBERED) lastAddresses.clear();
    lastAddresses.set(nodeId, address);
    if (last === undefined) log(`${nodeId} at ${address} has joined`);
    else if (last === address) log(`${nodeId} at ${address} is back`);
    else log(`${nodeId} is reached at ${address} instead of ${last}`);
  };
}

const HOUR_MS = 3_600_000;

/**
 * Returns a function that drops a peer's removals if they are dated far ahead of our clock: no operator could overrule them until
 * then. It logs each only once, because gossip repeats them.
 */
function credibleRemovals(log: Log) {
  /** The last dropped version of each node id. */
  const refused = new Map<string, number>();
  return (removals: Removals, nowMs: number, from: Address): Removals => {
    const credible = new Map(removals);
    for (const [id, removal] of removals) {
      if (!isFarAhead(removal, nowMs)) continue;
      credible.delete(id);
      const { version, removed } = removal;
      if (refused.get(id) === version) continue;
      if (refused.size >= MAX_REMOVALS) refused.clear();
      refused.set(id, version);
      const ahead = `${Math.floor((version - nowMs) / HOUR_MS)} h ahead of the clock here`;
      log(
        `the ${removed ? 'removal' : 'registration'} of '${id}' that ${from} sent is ignored: it is dated ${ahead}, so one of the clocks is wrong`,
      );
    }
    return credible;
  };
}
