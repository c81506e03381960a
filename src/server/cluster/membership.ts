/**
 * Decides which servers are in the cluster, and at which addresses.
 *
 * There is no coordinator and no agreed list of servers. Each server keeps a view of its own, which is enough because
 * counters merge correctly whoever exchanges them. The view is built from three kinds of names:
 *
 * - An address says where to send a request. Addresses change, and one server can have several.
 * - A node id names a server for its whole life. Removals, and confirmations of a replica id, refer to node ids.
 * - A boot id names one run of a server's process. It distinguishes a restart from two processes with one node id.
 *
 * The member table has one entry, a member, for each known address. An address may come from `--peers`, `POST
 * /register`, a beacon, an incoming request, gossip or the previous run, and none of these is trusted. The address
 * starts as a candidate, and this server asks whoever is there to identify itself (`#verify`). `#admit` then classifies
 * the answer. The member becomes a peer unless it is this server itself, belongs to another cluster, has been removed,
 * or has the node id of an existing peer. In the last case, the same boot id means a second address of that peer, an
 * alias. A different boot id means that the peer has moved or, if both processes answer, that the younger one is a
 * duplicate and has to stop. member.ts lists all states, and `#settle` makes every transition.
 *
 * Peers are pinged regularly (see failure-detector.ts). A ping carries a digest of the membership, and if the digests
 * differ, the two servers exchange gossip: the addresses of their peers, and all removals. Gossip never says that a
 * server is down, so one server's bad network cannot evict a peer elsewhere.
 *
 * A server leaves the cluster only when an operator removes it (see removals.ts). A peer that is merely silent is still
 * expected, because it may hold counts that nobody else has. That remains true when its address changes hands. Suppose
 * that b is down, and c restarts at b's address. The member for that address now describes c, and no member describes
 * b. Such a peer is called displaced. `#lastAddresses` remembers it by node id until it answers somewhere or is
 * removed.
 */
import assert from 'node:assert';
import { type Clock, HOUR_MS } from '../../common/runtime/clock.ts';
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
  type Recipient,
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
  withRemovalAdvice,
} from './removals.ts';

/** The number of failed attempts after which an address is deleted, unless a server is still expected there. */
const MAX_ATTEMPTS = 5;
/** The member table holds up to this many addresses for each peer that `--max-peers` allows. */
const MEMBERS_PER_PEER = 4;
/** How long to wait before asking again who is at an address that is not a peer's. Another process may start there. */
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

  /** Whether this server has been removed. */
  get isOut(): boolean {
    return this.#isOut;
  }

  /** Returns the members that are alive or suspect, sorted by address. */
  peers(): Member[] {
    return this.#members.peers();
  }

  /**
   * Returns one member for each server that should be reachable: the peers, and the silent servers at the addresses
   * where they were last peers. It also returns the configured, registered and remembered addresses at which no server
   * has identified itself yet. Displaced peers have no member, so they are not included.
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

  /** Returns the addresses at which a server is expected, but where none has identified itself yet. */
  unidentified(): Address[] {
    return this.expected().flatMap(({ process, address }) => (process === undefined ? [address] : []));
  }

  /** Whether the server with this node id is or was a peer, as far as this server remembers. */
  hasKnown(nodeId: string): boolean {
    return this.knownNodeIds().includes(nodeId) || this.#removals.has(nodeId);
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

  /** Returns the addresses that a version up to 0.2.0 saved without a node id, and at which nobody answers. */
  nameless(): Member[] {
    return [...this.#members].filter(
      ({ address, source, state, process }) =>
        source === 'remembered' &&
        state === 'unreachable' &&
        process === undefined &&
        !this.#seenBefore.has(address),
    );
  }

  /** Returns the state that is saved in `cluster.json` for the next start. */
  remembered(): Remembered {
    const all = [...this.#members];
    // A configured address that has never answered is not saved. If it is still wanted, `--peers` names it again.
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

  /** Records whether this server itself is removed from the cluster, and reports a change through `onRemoval`. */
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

  /**
   * Adds an address to the table and schedules a check of who is there. If the address is already known, it is checked
   * again early when it was unreachable, or when `process`, the process that the source saw there, is a new one.
   */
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

  /** Stops treating an address as configured, because no name in `--peers` resolves to it any more. */
  dropConfigured(address: Address): void {
    const member = this.#members.get(address);
    if (member?.source === 'configured') member.source = 'peer';
  }

  /**
   * Schedules a check of a member as soon as `MIN_BACKOFF_MS` has passed since its last answer. The delay prevents a
   * busy loop if outdated information keeps prompting checks.
   */
  #wakeRested(member: Member): void {
    const restMs = (member.heardMs ?? -Infinity) + MIN_BACKOFF_MS - this.#options.clock.nowMs();
    this.#members.wake(member, Math.max(0, restMs));
  }

  /** Schedules checks of the other addresses at which a server with this member's node id has answered. */
  #checkOtherAddresses(member: Member): void {
    for (const other of this.#members.sharingNodeId(member)) this.#wakeRested(other);
  }

  /**
   * Handles `POST /register`: makes the server at `address` a peer, and cancels its removal if it has one. Resolves
   * with the member after the first attempt to reach it, or with undefined if the member table is full.
   */
  async register(address: Address): Promise<Member | undefined> {
    const member = this.#members.get(address) ?? this.#members.add(address, 'registered');
    if (member === undefined) return undefined;
    const registeredMs = this.#hybridMs();
    member.source = 'registered';
    member.registeredMs = registeredMs;
    if (!isPeer(member)) await this.#verify(member);
    // Record the registration even if we know of no removal, so that it overrides one that has not reached us yet.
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

  /** Deletes an address from the member table and from the saved state. This does not remove any server. */
  forget(member: Member): void {
    this.#members.delete(member);
    this.#options.onChange();
  }

  mergeGossip({ peers, removals }: Gossip, from: Address): void {
    for (const address of peers) this.addCandidate(address, 'peer');
    const credible = this.#credible(removals, this.#options.wallClockMs(), from);
    this.#applyRemovals(mergeRemovals(this.#removals, credible));
  }

  /** Loads the peers and removals that the previous run of this server saved, and starts to contact those peers. */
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

  /**
   * Checks the sender of a request. Returns a refusal if the sender has been removed or is a duplicate. Otherwise, adds
   * the sender's address as a candidate and returns undefined.
   */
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

  /** Returns the response to a ping. It includes our gossip if the sender's membership digest differs from ours. */
  ack({ members }: Summary): ResponseBody {
    const summary = this.summary();
    return { type: 'ack', ...summary, gossip: summary.members === members ? null : this.gossip() };
  }

  /** Whether a server of this cluster answers at an address. */
  isReachable(address: Address): Promise<boolean> {
    return this.#detector.isReachable(address);
  }

  /** Asks at once who is at a member's address, and updates the member. Resolves with whether it is now a peer. */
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

  /** Asks the process at a member's address to identify itself, and updates or deletes the member accordingly. */
  async #verify(member: Member): Promise<void> {
    if (!isPeer(member)) this.#options.dropFallback(member.address);
    const askedMs = this.#options.clock.nowMs();
    const answered = await this.#members.busy(member, () => this.#identify(member.address));
    if (answered instanceof Error) {
      // Ignore the failure if the member answered another request in the meantime. It may have just started.
      if ((member.heardMs ?? -Infinity) > askedMs) return;
      member.error = answered;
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
    member.error = undefined;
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
    // `#takesOver` may wait for the network, and peers and removals can change meanwhile, so check again after it.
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
    // If a different process has answered at a peer's address, wait before pinging it. Several processes may be taking
    // turns behind one address, which would otherwise cause a busy loop.
    const isNew = !isPeer(member) || before?.bootId !== bootId;
    this.#settle(member, 'alive', '', isPeer(member) ? MIN_BACKOFF_MS : 0);
    if (isNew) this.#announce(member, { upMs, bootId });
  }

  /** Whether this member's address is silent, and the server that last answered there is a peer at another address. */
  hasMoved(member: Member): boolean {
    return isAway(member) && this.peers().some((peer) => peer.process?.id === member.process?.id);
  }

  /**
   * Returns the timestamp for a new removal or registration: the wall-clock time, or the latest known timestamp if that
   * is later. Known timestamps that lie far in the future are first reset to the present.
   */
  #hybridMs(): number {
    const nowMs = this.#options.wallClockMs();
    this.#removals = redated(this.#removals, nowMs);
    return Math.max(nowMs, ...[...this.#removals.values()].map(({ version }) => version));
  }

  /**
   * Completes a pending `POST /register` now that the node id at the address is known. The registration cancels a
   * removal of that node id, unless the removal is the more recent of the two.
   */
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

  /**
   * Resolves a conflict between `member`, which has just identified itself, and the peer `other` with the same node id.
   * If both addresses lead to one process, one address becomes an alias. If two processes are running, the younger one
   * becomes a duplicate. Resolves with true if `member` may become the peer.
   */
  async #takesOver(
    member: Member,
    other: Member,
    { upMs, bootId }: Pick<Sender, 'upMs' | 'bootId'>,
  ): Promise<boolean> {
    const rival = other.process?.bootId;
    if (rival === bootId) {
      // One process answers at both addresses. Keep the existing one, unless it is suspect or only the new one was
      // registered by an operator.
      const isPreferred = member.source === 'registered' && other.source !== 'registered';
      if (!isPreferred && other.state !== 'suspect') {
        this.#settle(member, 'alias', `it is the same server as ${other.address}`, RECHECK_MS);
        return false;
      }
      this.#settle(other, 'alias', `it is the same server as ${member.address}`, RECHECK_MS);
      return true;
    }
    const answered = await this.#members.busy(member, () => this.#identify(other.address));
    // While we waited, `other` may have stopped being a peer, or another process may have answered at its address.
    if (!isPeer(other) || other.process?.bootId !== rival) return true;
    const isThere = !(answered instanceof Error) && answered.from.bootId === rival;
    // The member reported its uptime before we asked `other`, so add the time since then to compare the two.
    const sinceMs = this.#options.clock.nowMs() - (member.heardMs ?? 0);
    if (isThere && !isYounger(answered.from, { upMs: upMs + sinceMs, bootId })) {
      const reason = `its node id '${answered.from.id}' is already used by ${other.address}`;
      member.warning = reason;
      this.#options.log(`${member.address} is refused: ${reason}`);
      this.#settle(member, 'duplicate', reason, RECHECK_MS);
      return false;
    }
    if (isThere && !(await this.#isStillAt(member, bootId))) {
      // The member's process has ended, and `other` has replaced it. Processes are duplicates only if both run at once.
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
        // The peer may have been down when this server was registered again, so send it that news and ping once more.
        // If the peer knows of a later removal, it refuses again.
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
      // A different process has answered at this address, so find out who it is. If a name's two addresses lead to two
      // servers, open connections to both would make the servers take turns.
      this.#options.dropFallback(member.address);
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

  /**
   * Sends our peers and removals to a member. Resolves once the member has applied them, and rejects if it does not
   * respond in time.
   */
  async sendGossip({ address, process }: Recipient, timeoutMs: number): Promise<void> {
    await this.#options.ask(address, process?.bootId ?? '', { type: 'gossip', ...this.gossip() }, timeoutMs);
  }

  /** Replaces the known removals. If they have changed, updates the affected members and informs the peers. */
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

  #logSilence(member: Member): void {
    const { address, process, reason } = member;
    // A server that has moved is not missing, and removing its node id would remove it at its new address.
    const missing = process === undefined || this.hasMoved(member) ? [] : [process.id];
    this.#options.log(withRemovalAdvice(`${address} does not answer: ${reason}`, missing));
  }

  #settle(member: Member, state: MemberState, reason: string, delayMs: number): void {
    assert(canBecome(member.state, state), `a member cannot go from ${member.state} to ${state}`);
    assert(
      member.process !== undefined || state === 'unreachable',
      `a member is ${state} only after it has identified itself`,
    );
    const wasPeer = isPeer(member);
    member.state = state;
    member.hasLedToPeer ||= isPeer(member) || state === 'alias';
    member.hasLedToSelf ||= state === 'self';
    if (wasPeer || isPeer(member)) member.peerMs = this.#options.clock.nowMs();
    if (isPeer(member) && member.process !== undefined) this.#notePeer(member.process.id, member.address);
    member.reason = reason;
    this.#members.wake(member, delayMs);
    if (state === 'suspect') this.#checkOtherAddresses(member);
    if (wasPeer && !isPeer(member)) {
      if (state === 'unreachable') this.#logSilence(member);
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
  /** Logs a problem that an operator has to fix. */
  readonly warn: Log;
  readonly ask: Ask;
  /** Makes the next request to a host name try the name's first address again (see `Transport`). */
  readonly dropFallback: (address: Address) => void;
  readonly replication: Pick<Replication, 'digest' | 'compareWith' | 'leave'>;
  /**
   * Called when a member becomes a peer, or when a new process answers at a peer's address. `isYounger` is true if this
   * server started later than that process.
   */
  readonly onJoin: (member: Member, isYounger: boolean) => void;
  /** Called when the result of `remembered()` may have changed and should be saved. */
  readonly onChange: () => void;
  /** Called when this server has been removed, or registered again. */
  readonly onRemoval: (isOut: boolean) => void;
  /** Called if an older process with our node id is running. */
  readonly onDuplicate: (address: Address) => void;
}

/** Hashes the node ids of this server and its peers, together with the removals. Their order does not matter. */
function membershipDigest(nodeIds: readonly string[], removals: Removals): string {
  const lines = [...nodeIds, '', ...removalLines(removals)].toSorted(byCodeUnits);
  return encodeDigest(hashText(lines.join('\n')));
}

const byCodeUnits = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

/** How many node ids `arrivalLog` remembers. Beyond that, it may log "has joined" for a server that is only back. */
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

/**
 * Returns a function that filters the removals in a peer's gossip. It drops those that are dated far ahead of our
 * clock, because no operator could override them until that date. Each is logged only once, although gossip repeats it.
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
