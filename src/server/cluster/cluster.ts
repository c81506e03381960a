/**
 * Connects one server to its cluster: peer RPC, membership, replication and beacons.
 *
 * It uses no sockets: it sends through ports, and its owner passes incoming messages to `receive` and `hear`.
 */
import { type Clock, pause, type Timer, within } from '../../common/runtime/clock.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { Confirmations } from '../store/new-replica-id.ts';
import { type Address, addressOf } from './address.ts';
import { type Beacon, decodeBeacon, decodeUntrusted, encodeBeacon } from './beacon.ts';
import type { Remembered } from './cluster-file.ts';
import type { Keyring } from './hmac.ts';
import { isAway, isPeer, type Member } from './member.ts';
import { Membership } from './membership.ts';
import type { Request, ResponseBody, Sender } from './messages.ts';
import { PeerRpc, type Transport } from './peer-rpc.ts';
import { enterCluster, mayShareReplicaId, nodeIdsIn, type Replica } from './replica.ts';
import { Replication } from './replication.ts';

export interface ClusterOptions {
  /** The cluster ignores servers of clusters with other names. */
  readonly name: string;
  /** The boot id of this process: digits and small letters. */
  readonly bootId: string;
  /** The address at which peers reach this server, or its port on the host that its messages come from. */
  readonly at: Address | number;
  readonly keyring: Keyring;
  readonly maxPeers: number;
  /** Whether servers that are heard by beacon are taken in. Otherwise the log says how to join them. */
  readonly isFinding: boolean;
  readonly replica: Replica;
  readonly transport: Transport;
  readonly clock: Clock;
  /** Milliseconds since 1970. */
  readonly wallClockMs: () => number;
  readonly random: Random;
  readonly log: Log;
  /** Logs problems that an operator has to solve. */
  readonly warn: Log;
  /** The state that the last run saved. */
  readonly remembered: Remembered;
  /** Saves the state for a restart; called at each change. Resolves when it is on the disk; logs a failure and rejects. */
  readonly remember: (remembered: Remembered) => Promise<void>;
  /** Whether this server is waiting for its peers to confirm its replica id (see store/new-replica-id.ts). */
  readonly needsConfirmation: () => boolean;
  /** Called when all counters have been compared with a peer. */
  readonly onCompared: () => void;
  /** Called when this server has been removed, and must not count any more, or has been registered again. */
  readonly onRemoval: (isOut: boolean) => void;
  /** Called if an older process with our node id is running: this one must stop. */
  readonly onDuplicate: (address: Address) => void;
}

export interface HandedOver {
  /** Whether another server has all that was acknowledged here. */
  readonly isComplete: boolean;
  /** The servers that may still lack something: their addresses, or the node ids of displaced peers. */
  readonly lacking: readonly string[];
}

/** The result of `Cluster.remove`. */
export type RemovalResult =
  /** The server with this node id has been removed from the cluster. */
  | { readonly kind: 'removed'; readonly nodeId: string }
  /**
   * Only the address has been deleted. No server has ever answered there, or the server that did has moved or had this
   * server's own node id.
   */
  | { readonly kind: 'address-forgotten' }
  /** Nothing has changed, because no other server of the cluster has this address or node id. */
  | { readonly kind: 'unknown' };

/** A server that has sent beacons. */
interface BeaconSender {
  readonly id: string;
  readonly address: Address;
  readonly firstMs: number;
  lastMs: number;
  seq: number;
  bootId: string;
}

/** The delays between the first four beacons after a start, which help other servers to find this one soon. */
const BURST_MS = [100, 300, 500];
const BEACON_MS = 4000;
const MAX_HEARD = 1000;
const GOSSIP_TIMEOUT_MS = 5000;
/** How long a disk may take for what has been accepted already. */
const SETTLE_MS = 2000;
/** The delay before another attempt to hand over. */
const HAND_OVER_RETRY_MS = 250;

/** The requests that exchange counters. */
const COUNTERS: ReadonlySet<string> = new Set(['update', 'compare', 'exchange', 'list']);

export class Cluster {
  readonly #options: ClusterOptions;
  readonly #rpc: PeerRpc;
  readonly #membership: Membership;
  readonly #replication: Replication;
  readonly #heard = new Map<Address, BeaconSender>();
  readonly #bornMs: number;
  #beacons = 0;
  #hasNamedStranger = false;
  /** Whether an older process has our node id. */
  #hasTwin = false;
  /** The node ids that have counted in this cluster. Kept, because finding them reads all counters. */
  #counting: readonly string[] | undefined;
  #timer: Timer | undefined;

  constructor(options: ClusterOptions) {
    this.#options = options;
    const { clock, wallClockMs, random, keyring, transport, replica, maxPeers, log, warn, remembered } =
      options;
    this.#bornMs = clock.nowMs();
    const self = (): Sender => this.#self();
    this.#rpc = new PeerRpc({ self, keyring, transport });
    this.#replication = new Replication({
      replica,
      clock,
      ask: async (member, body, timeoutMs) => {
        const to = member.process?.bootId ?? '';
        return (await this.#rpc.ask(member.address, to, body, timeoutMs)).body;
      },
      onFailure: (member) => this.#membership.pingNow(member),
      onCompared: options.onCompared,
    });
    this.#membership = new Membership({
      self,
      clock,
      wallClockMs,
      random,
      maxPeers,
      log,
      warn,
      ask: (address, to, body, timeoutMs) => this.#rpc.ask(address, to, body, timeoutMs),
      replication: this.#replication,
      onJoin: (member, isYounger) => void this.#join(member, isYounger).catch(() => {}),
      onChange: () => void this.save().catch(() => {}),
      onRemoval: options.onRemoval,
      onDuplicate: (address) => {
        if (!this.#hasTwin && mayShareReplicaId(replica)) {
          warn(
            `keep this server's data directory: it may hold the only copy of the counts from before the server joined the cluster, because another server also has the node id '${replica.identity.nodeId}'`,
          );
        }
        this.#hasTwin = true;
        options.onDuplicate(address);
      },
    });
    this.#membership.restore(remembered);
  }

  /** The sorted addresses of the peers. */
  get peers(): Address[] {
    return this.#membership.peers().map(({ address }) => address);
  }

  get members(): Iterable<Member> {
    return this.#membership.members;
  }

  /** The servers that have sent beacons. Times are in ms of the clock. */
  get heard(): Iterable<BeaconSender> {
    return this.#heard.values();
  }

  get bytes(): { readonly sent: number; readonly received: number } {
    const { sentBytes, receivedBytes } = this.#rpc;
    return { sent: sentBytes, received: receivedBytes };
  }

  /** Whether it is comparing its counters with those of a peer. */
  get isComparing(): boolean {
    return this.#replication.isComparing;
  }

  /** Which peers have to confirm this server's replica id, and which have done so. */
  get confirmations(): Confirmations {
    // Versions up to 0.2.0 saved no node ids, so only the counters show who may have had an address that changed hands.
    const counting = this.#membership.hasLostNamelessPeer ? this.#othersThatCounted() : [];
    return {
      known: [...new Set([...this.#membership.knownNodeIds(), ...counting])],
      confirmed: this.#replication.comparedWith,
      unidentified: this.expected
        .filter(({ process }) => process === undefined)
        .map(({ address }) => address),
    };
  }

  /** The last address, by node id, of each peer whose address another server has taken over. */
  get displaced(): ReadonlyMap<string, Address> {
    return this.#membership.displaced();
  }

  /** The other servers that belong to the cluster, whether they answer or not. */
  get expected(): Member[] {
    return this.#membership.expected();
  }

  /**
   * Forgets the silent addresses that versions up to 0.2.0 have saved, if no server is missing that they could stand for: each
   * that has counted in this cluster is a peer, or has been removed.
   */
  forgetLeftAddresses(): void {
    const nameless = this.#membership.nameless();
    const present = this.#membership.peers().flatMap(({ process }) => process?.id ?? []);
    if (nameless.length === 0 || !present.some((id) => this.#replication.comparedWith.has(id))) return;
    if (!this.#othersThatCounted().every((id) => present.includes(id))) return;
    for (const member of nameless) this.#membership.forget(member);
    this.#options.log(
      `forgot the old peer addresses ${nameless.map(({ address }) => address).join(', ')}: all known servers answer at other addresses`,
    );
  }

  /** Returns the node ids of the other servers that have counted in this cluster and have not been removed. */
  #othersThatCounted(): string[] {
    const { replica } = this.#options;
    const counting = this.#counting ?? nodeIdsIn(replica);
    // The first comparison can bring counts from more servers, so an earlier result is not cached.
    if (this.#replication.comparedWith.size > 0) this.#counting = counting;
    return counting.filter((id) => id !== replica.identity.nodeId && !this.#membership.isRemoved(id));
  }

  lagMs(member: Member): number {
    return this.#replication.lagMs(member);
  }

  /** Adds an address that an operator has configured. */
  addConfiguredPeer(address: Address): void {
    this.#membership.addCandidate(address, 'configured');
  }

  /** Notes that an address is not among the configured ones any more. */
  dropConfiguredPeer(address: Address): void {
    this.#membership.dropConfigured(address);
  }

  /** Registers the server at an address. Resolves with undefined if the member table is full. */
  register(address: Address): Promise<Member | undefined> {
    return this.#membership.register(address);
  }

  /**
   * Removes a server from the whole cluster, and fetches its counts if it still answers. `id` is the server's address or
   * its node id. An address names the server that answered there last, so a displaced peer can only be named by node id.
   */
  async remove(id: string): Promise<RemovalResult> {
    const member = [...this.members].find(({ address }) => address === id);
    return member === undefined ? this.#removeByNodeId(id) : this.#removeByAddress(member);
  }

  async #removeByAddress(member: Member): Promise<RemovalResult> {
    if (['self', 'duplicate', 'stranger'].includes(member.state)) return { kind: 'unknown' };
    // The state `alias` means that a peer has just answered at this address, although it has another one as well.
    const isAnswering = (await this.#membership.isStillPeer(member)) || member.state === 'alias';
    const { process } = member;
    const isOurs = process?.id === this.#options.replica.identity.nodeId;
    if (process === undefined || isOurs || this.#membership.hasMoved(member)) {
      this.#membership.forget(member);
      return { kind: 'address-forgotten' };
    }
    this.#membership.remove(process.id);
    if (isAnswering) await this.#fetchCounts(member, process.id);
    return { kind: 'removed', nodeId: process.id };
  }

  async #removeByNodeId(nodeId: string): Promise<RemovalResult> {
    const isKnown = this.#membership.knownNodeIds().includes(nodeId) || this.#membership.isRemoved(nodeId);
    if (!isKnown || nodeId === this.#options.replica.identity.nodeId) return { kind: 'unknown' };
    const member = this.expected.find(({ process }) => process?.id === nodeId);
    const isAnswering =
      member !== undefined && (await this.#membership.isStillPeer(member)) && member.process?.id === nodeId;
    this.#membership.remove(nodeId);
    if (isAnswering) await this.#fetchCounts(member, nodeId);
    return { kind: 'removed', nodeId };
  }

  /** Informs a server of its removal, and fetches what it has counted. Logs a warning if that fails. */
  async #fetchCounts(member: Member, nodeId: string): Promise<void> {
    const { warn } = this.#options;
    try {
      // The removed server responds once it has stopped accepting increments.
      await this.#membership.sendGossip(member, GOSSIP_TIMEOUT_MS);
      const { isAllMerged } = await this.#replication.exchange(member);
      if (!isAllMerged) {
        warn(
          `${nodeId} was removed, but this server cannot store all of its counts: keep ${nodeId} running until its log says that it can be stopped`,
        );
      }
    } catch {
      warn(
        `${nodeId} was removed, but fetching its counts failed: if it may have counts that no other server has, run it until its log says that it can be stopped`,
      );
    }
  }

  /**
   * Gives everything to all other servers, also to those that seem dead or refuse this one as a peer. Resolves when none lacks
   * anything that it can take, at `untilMs` at the latest.
   */
  async handOver(untilMs: number): Promise<HandedOver> {
    const { clock } = this.#options;
    const served = new Set<Member>();
    let isSettled = false;
    const giveAll = async (): Promise<void> => {
      isSettled = await this.#settled();
      const tried = new Set<Member>();
      // A server that has just started may not have been noticed, so every address gets one attempt.
      let others = [...this.members].filter(isAway);
      // Meanwhile, a server can turn out to be at another address.
      for (; ; others = []) {
        const receivers = this.#receivers().filter((member) => !tried.has(member) && !served.has(member));
        if (receivers.length + others.length === 0) return;
        for (const member of receivers) tried.add(member);
        const giving = [...new Set([...receivers, ...others])].map(async (member) => {
          if (await this.#unlessMoved(member, this.#give(member, untilMs))) served.add(member);
        });
        await Promise.all(giving);
      }
    };
    await within(clock, Math.max(0, untilMs - clock.nowMs()), giveAll(), () => {});
    const lacking = this.#receivers().filter(
      (member) => !served.has(member) && this.#replication.mayLack(member),
    );
    const displaced = this.#options.replica.counters.size === 0 ? [] : this.displaced.keys();
    return {
      isComplete: isSettled && served.size > 0,
      lacking: [...lacking.map(({ address }) => address), ...displaced],
    };
  }

  /** Resolves like `giving`, or with false when the server has turned up elsewhere: its earlier address may never answer. */
  async #unlessMoved(member: Member, giving: Promise<boolean>): Promise<boolean> {
    for (;;) {
      const isGiven = await within(this.#options.clock, HAND_OVER_RETRY_MS, giving, () => undefined);
      if (isGiven !== undefined) return isGiven;
      if (this.#membership.hasMoved(member)) return false;
    }
  }

  /** The servers that must get what this one has. */
  #receivers(): Member[] {
    const { nodeId } = this.#options.replica.identity;
    const isTwin = ({ process, state }: Member): boolean =>
      this.#hasTwin &&
      process?.id === nodeId &&
      !['', this.#options.bootId].includes(process.bootId) &&
      state !== 'self';
    return [
      ...this.expected,
      ...[...this.members].filter((each) => each.state === 'excluded' || isTwin(each)),
    ];
  }

  /** Tries until a server has all that it can take, or `untilMs` has passed. Resolves with whether it has everything. */
  async #give(member: Member, untilMs: number): Promise<boolean> {
    const { clock } = this.#options;
    for (let isFirst = true; clock.nowMs() < untilMs; isFirst = false) {
      if (isAway(member) || (!isFirst && isPeer(member))) await this.#membership.isStillPeer(member);
      if (!this.#receivers().includes(member)) return false;
      const isNeeded = this.#replication.mayLack(member);
      // An exchange waits longer for its answers than a ping does, so it can reach a server that is only slow.
      if (!isAway(member) || (isFirst && isNeeded && member.heardMs !== undefined)) {
        try {
          return this.#hasTwin
            ? await this.#replication.sendOwn(member)
            : (await this.#replication.exchange(member)).isAllTaken;
        } catch {
          // The next attempt first asks who is there.
        }
      }
      if (!isNeeded) return false;
      await pause(clock, HAND_OVER_RETRY_MS);
    }
    return false;
  }

  /** Waits until the disk has what is being counted, and it will be acknowledged. Resolves with false if the disk hangs. */
  #settled(): Promise<boolean> {
    const { clock, replica } = this.#options;
    const stored = replica.merge(new Map()).catch(() => {});
    return within(
      clock,
      SETTLE_MS,
      stored.then(() => true),
      () => false,
    );
  }

  /** Saves the state for a restart. Resolves when it is on the disk; rejects if that fails. */
  save(): Promise<void> {
    return this.#options.remember(this.#membership.remembered());
  }

  /** Sends beacons until `stop` is called: first in a burst, then every few seconds. */
  beginBeacons(send: (datagram: string) => void): void {
    const { clock, random, keyring, name, bootId, at, log } = this.#options;
    const call = (): void => {
      const seq = this.#beacons++;
      const datagram = encodeBeacon(keyring, { cluster: name, id: this.#self().id, bootId, at, seq });
      if (datagram !== undefined) send(datagram);
      else if (seq === 0)
        log(
          'other servers cannot discover this one, because its cluster name, node id and address do not fit in a beacon: shorten them, or use --peers',
        );
      const delayMs = BURST_MS[seq] ?? BEACON_MS * (0.75 + random.next() / 2);
      this.#timer = clock.after(delayMs, call);
    };
    call();
  }

  /** Handles a datagram from `host`. */
  hear(datagram: string, host: string): void {
    const { keyring, name, bootId, clock, isFinding } = this.#options;
    const beacon = decodeBeacon(keyring, datagram);
    if (beacon?.bootId === bootId) return;
    if (beacon?.cluster !== name || !isFinding) return this.#nameStranger(datagram, host);
    const address = addressOf(beacon, host);
    if (this.#note(beacon, address, clock.nowMs())) this.#membership.addCandidate(address, 'beacon', beacon);
  }

  /** Says once how to join the server that a beacon is from, if this one knows no other. */
  #nameStranger(datagram: string, host: string): void {
    const { name, isFinding, log, warn } = this.#options;
    const [known] = this.members;
    if (this.#hasNamedStranger || known !== undefined) return;
    const beacon = decodeUntrusted(datagram);
    if (beacon === undefined) return;
    this.#hasNamedStranger = true;
    const { cluster, id } = beacon;
    const server = `${id} at ${addressOf(beacon, host)}`;
    if (cluster === name && isFinding) {
      warn(
        `${server} has another cluster key: to count together, give both servers the same --cluster-key-file`,
      );
    } else {
      // Anybody can have sent it: nothing that a shell would run is shown as part of a command.
      const flag = `--cluster ${/^[\w.-]+$/.test(cluster) ? cluster : 'NAME'}`;
      const key = datagram.startsWith('{') ? '' : ' and the same --cluster-key-file';
      log(
        `${server} sends beacons for the cluster '${cluster}': to join it, start this server with ${flag}${key}`,
      );
    }
  }

  /** Handles a request that has come from a host. Rejects with a DecodeError if it is not from this cluster. */
  async receive(signed: string, host: string): Promise<string> {
    const opened = this.#rpc.open(signed);
    const { request, refusal } = opened;
    const body = refusal ?? (await this.#respond(request, addressOf(request.from, host)));
    return this.#rpc.seal(opened, body);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#membership.stop();
    this.#replication.stop();
  }

  /** Records a beacon. Returns false if a later one of the same boot id has arrived already. */
  #note({ id, bootId, seq }: Beacon, address: Address, nowMs: number): boolean {
    const known = this.#heard.get(address);
    if (known !== undefined && known.id === id) {
      if (known.bootId === bootId && seq <= known.seq) return false;
      Object.assign(known, { bootId, seq, lastMs: nowMs });
      return true;
    }
    if (known === undefined && this.#heard.size >= MAX_HEARD) {
      const [oldest] = [...this.#heard.values()].toSorted((a, b) => a.lastMs - b.lastMs);
      if (oldest !== undefined) this.#heard.delete(oldest.address);
    }
    this.#heard.set(address, { id, address, bootId, seq, firstMs: nowMs, lastMs: nowMs });
    return true;
  }

  async #join(member: Member, isYounger: boolean): Promise<void> {
    const { process } = member;
    await this.#enter(
      `${member.address} has become a peer, and servers in a cluster need unique replica ids`,
    );
    if (isPeer(member) && member.process?.bootId === process?.bootId) {
      // Normally only the server that started later compares, because it may lack much. If both have just started, the
      // older one cannot wait for the next ping to learn the result, so it compares too.
      this.#replication.join(member, isYounger || this.#options.needsConfirmation());
    }
  }

  async #respond({ from, body }: Request, address: Address): Promise<ResponseBody> {
    if (body.type === 'identify') return { type: 'identity' };
    if (from.cluster !== this.#options.name) {
      return { type: 'refused', why: 'other-boot', message: 'the request is meant for another cluster' };
    }
    if (body.type === 'gossip') {
      this.#membership.mergeGossip(body, address);
      // If that has removed this server, others fetch what it has counted when this is answered.
      if (this.#membership.isRemoved(this.#options.replica.identity.nodeId)) await this.#settled();
      return { type: 'done' };
    }
    const refusal = this.#membership.rejectionOf(from, address);
    const isAboutCounters = COUNTERS.has(body.type);
    // A server that is out still has to hand over what it has counted.
    if (refusal !== undefined && !isAboutCounters) return refusal;
    if (this.#membership.isRemoved(from.id) && body.type === 'compare' && body.level === 0) {
      // It may have been away when it was removed. It must know before it takes this comparison for its joining.
      await this.#membership.sendGossip({ address, process: from }, GOSSIP_TIMEOUT_MS).catch(() => {});
    }
    // Only peers send the other requests, so the sender has accepted this server into its cluster.
    await this.#enter(
      `${address} has added this server to its cluster, and servers in a cluster need unique replica ids`,
    );
    if (body.type === 'ping') return this.#membership.ack(body);
    if (body.type === 'indirect-ping')
      return { type: 'indirect-ack', reached: await this.#membership.isReachable(body.address) };
    return this.#replication.handle(body, from.bootId);
  }

  /** Must complete before the disk exchanges any counts: it gives the disk a unique replica id. */
  #enter(reason: string): Promise<void> {
    const { replica, log } = this.#options;
    return enterCluster(replica, reason, log);
  }

  #self(): Sender {
    const { name, bootId, at, clock, replica } = this.#options;
    const upMs = Math.max(0, Math.floor(clock.nowMs() - this.#bornMs));
    return { cluster: name, id: replica.identity.nodeId, bootId, at, upMs };
  }
}
