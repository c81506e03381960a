/**
 * The network of a run that follows a plan. It loses, delays or blocks messages as the plan's steps demand. It also
 * drops messages if the nodes keep sending to each other without end, so that the run can finish.
 *
 * As in Maelstrom, the messages from one server to another arrive in order. The only exception is a `delay` step
 * without a duration, which lets later messages overtake the delayed message.
 */
import type { Message } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { type Delivery, isClient, Network } from '../../common/sim/network.ts';
import { isBetweenNodes, isNode, isService } from '../hosts/addresses.ts';
import type { Hosting } from '../hosts/host.ts';
import { toJson } from '../hosts/node-lines.ts';
import type { Control } from './trace.ts';

export const LATENCY_MS = 1;
/**
 * How long a `delay` step holds a message in lockstep. That is long enough for later messages to overtake it, but too
 * short to trigger a program's timeout.
 */
export const DELAY_MS = 10;
/** How long a `delay` step holds a message in real time. The nodes must be able to handle a whole request meanwhile. */
export const REAL_DELAY_MS = 100;
/**
 * Returns the extra latency of a message under load, given a random number from 0 to 1. A few messages are late, as
 * they are in Maelstrom when a thread waits for a core or for garbage collection.
 */
const lateMsAt = (chance: number): number => (chance < 0.005 ? 40 : chance < 0.1 ? 2 : 0);
/**
 * The number of messages between nodes that one request may cause in a cluster of five. Nodes normally exceed it only
 * if they forward each other's messages endlessly.
 */
const MAX_PEER_MESSAGES = 1000;
/**
 * If nodes exchange more messages per millisecond than this, the cause is assumed to be a loop and not their timers.
 */
const ENDLESS_PER_MS = 5;
/**
 * Messages count as multiplying if there are more than `FLOOD_PER_HOP` for each hop of the longest chain, because each
 * message must then be causing several more. They count as a flood once there are more than `FLOOD` in total.
 */
const [FLOOD_PER_HOP, FLOOD] = [50, 3000];
/**
 * Once the nodes are known to send endlessly, each request allows only this many more messages between them. That is
 * enough to spread a new value.
 */
const MAX_NEW = 200;
/**
 * An exchange of messages has normally died out this long after the network began to drop them, so a later message is
 * attributed to a timer. If that message is only a slow reply, a real failure is set aside until another plan finds it.
 */
const DIED_OUT_MS = 100;

/** Returns a text that is the same for a message and its retries, which may have other ids. */
const keyOf = ({ src, dest, body }: Message): string =>
  toJson([src, dest, { ...body, msg_id: 0, in_reply_to: 0 }]);

interface PlannedNetworkOptions {
  readonly clock: Clock;
  readonly hosting: Hosting;
  readonly nodes: number;
  /** Whether the nodes sent messages to each other endlessly in an earlier run of the same program. */
  readonly wasEndless: boolean;
  readonly onSend: ((message: Message) => void) | undefined;
  readonly onDelivery: (delivery: Delivery) => void;
}

type Cut = 'partition' | 'isolate-store';
type Hit = Extract<Control, { f: 'lose' | 'delay' }>;

export class PlannedNetwork extends Network {
  /**
   * The messages between servers that were sent while faults were enabled. The steps `lose N` and `delay N` refer to
   * the Nth of these, counting from 1.
   */
  readonly counted: Message[] = [];
  /**
   * Whether the nodes have sent each other so many messages that the network dropped some. `isFlooded` also says that
   * the messages were multiplying.
   */
  isEndless = false;
  isFlooded = false;
  /** The messages that the network has dropped for that reason. A message that a fault has lost is not among them. */
  readonly dropped: Message[] = [];
  /**
   * Whether the network has also dropped a message that a timer sent, such as a retry or gossip, although no equal message
   * had arrived since the latest client request.
   */
  hasDroppedRetry = false;
  readonly #options: PlannedNetworkOptions;
  /** The active cuts. Each separates a group of nodes from the other nodes (`partition`) or from the stores. */
  #cuts: { readonly fault: Cut; readonly nodes: readonly string[] }[] = [];
  readonly #hits = new Map<number, Hit>();
  readonly #overtaken = new Set<Message>();
  /** The queue of messages in flight for each pair of sender and receiver. It keeps them in order. */
  readonly #links = new Map<string, { isDue: boolean; readonly arrive: () => void }[]>();
  #usesServices = false;
  #areFaultsOn = false;
  #arePeersLate = false;
  #loadLatencyMs: (() => number) | undefined;
  #onPeerMessage: ((node: string) => void) | undefined;
  /**
   * The number of messages between nodes since the latest client request, scaled down if there are more than five
   * nodes. `#askedMs` is the time of that request.
   */
  #peerMessages = 0;
  #askedMs = 0;
  /** When the network first dropped a message since the latest client request, or undefined if it has dropped none. */
  #firstDropMs: number | undefined;
  /** The messages between nodes that have arrived since the latest client request, outside a load. See `keyOf`. */
  readonly #arrived = new Set<string>();
  /** For each node, the length of the longest chain of messages that has reached it since the latest client request. */
  readonly #hops = new Map<string, number>();

  constructor(options: PlannedNetworkOptions) {
    const { clock, hosting, onSend, onDelivery } = options;
    super({
      model: 'ideal',
      clock,
      // In real time, add no latency, which is Maelstrom's default.
      latencyMs: () => (this.#loadLatencyMs?.() ?? 0) + (hosting.realClock === undefined ? LATENCY_MS : 0),
      copiesMs: (latencyMs, message) => this.#copiesMs(latencyMs, message),
      isBlocked: (src, dest) => this.#isBlocked(src, dest),
      onSend,
      onDelivery: (delivery) => {
        this.#noteArrival(delivery);
        onDelivery(delivery);
      },
    });
    this.#options = options;
  }

  /**
   * Resets the limit on messages between nodes. Call this for each client request, which gives them new data to send.
   */
  beginRequest(): void {
    this.#peerMessages = this.#options.wasEndless || this.isEndless ? MAX_PEER_MESSAGES - MAX_NEW : 0;
    this.#askedMs = this.#options.clock.nowMs();
    this.#firstDropMs = undefined;
    // A message that has arrived before can matter again. For example, the same poll now gets a reply with the new value.
    this.#arrived.clear();
    this.#hops.clear();
  }

  /**
   * Switches to the behaviour for a `load` or `burst`: messages take `latencyMs`, plus random delays while faults are
   * enabled, and the number of messages is no longer limited.
   */
  beginLoad(latencyMs: number, random: Random): void {
    this.#loadLatencyMs = () => latencyMs + (this.#areFaultsOn ? lateMsAt(random.next()) : 0);
  }

  /** Enables or disables faults. Only messages that are sent while faults are enabled are numbered, lost or delayed. */
  switchFaults(areOn: boolean): void {
    this.#areFaultsOn = areOn;
  }

  cutOff(fault: Cut, nodes: readonly string[]): void {
    this.#cuts.push({ fault, nodes });
  }

  heal(): void {
    this.#cuts = [];
  }

  hit(step: Hit): void {
    this.#hits.set(step.message, step);
  }

  delayPeers(areLate: boolean): void {
    this.#arePeersLate = areLate;
  }

  /**
   * Calls `listener` with the sender's name whenever a node sends to another node. It replaces any earlier listener.
   */
  watchPeers(listener: (node: string) => void): void {
    this.#onPeerMessage = listener;
  }

  protected override carry(message: Message, delayMs: number, arrive: () => void): void {
    if (this.#overtaken.has(message)) return super.carry(message, delayMs, arrive);
    const name = `${message.src} ${message.dest}`;
    const link = this.#links.get(name) ?? [];
    const hops = this.#hopsFrom(message.src);
    const entry = {
      isDue: false,
      arrive: (): void => {
        this.#hops.set(message.dest, Math.max(hops, this.#hops.get(message.dest) ?? 0));
        arrive();
      },
    };
    this.#links.set(name, link);
    link.push(entry);
    super.carry(message, delayMs, () => {
      entry.isDue = true;
      while (link[0]?.isDue) link.shift()?.arrive();
    });
  }

  /**
   * Whether it is pointless to wait for the nodes. They cannot exchange anything until the next request, because the
   * network is dropping all their messages and they have never used a service. Unless the nodes flood each other, the
   * run keeps waiting until it has dropped a retry, because only a dropped retry excuses a wrong read.
   */
  get isSilenced(): boolean {
    return this.#firstDropMs !== undefined && !this.#usesServices && (this.isFlooded || this.hasDroppedRetry);
  }

  #copiesMs(latencyMs: number, message: Message): readonly number[] {
    const isPeers = isBetweenNodes(message);
    this.#usesServices ||= isService(message.dest);
    if (isPeers && this.#loadLatencyMs === undefined && !this.#admit(message)) return [];
    if (isPeers) this.#onPeerMessage?.(message.src);
    if (!this.#areFaultsOn) return [latencyMs];
    this.counted.push(message);
    const hit = this.#hits.get(this.counted.length);
    const lateMs = this.#options.hosting.realClock === undefined ? DELAY_MS : REAL_DELAY_MS;
    if (hit === undefined) return [this.#arePeersLate && isPeers ? lateMs : latencyMs];
    if (hit.f === 'lose') return [];
    if (hit.ms === undefined) this.#overtaken.add(message);
    return [hit.ms ?? lateMs];
  }

  /** Counts a message between nodes. Returns false if it must be dropped because the nodes are sending endlessly. */
  #admit(message: Message): boolean {
    const { src, dest } = message;
    if (this.#isBlocked(src, dest)) return true;
    const { clock, hosting, wasEndless, nodes } = this.#options;
    this.#peerMessages += Math.min(1, (5 / nodes) ** 2);
    const count = this.#peerMessages;
    if (count <= MAX_PEER_MESSAGES) return true;
    // Timers can also reach the limit during a long wait, so only a high rate of messages indicates a loop.
    const isQuick = count > ENDLESS_PER_MS * (clock.nowMs() - this.#askedMs);
    const isKnown = wasEndless || this.isEndless;
    const isMultiplying = isQuick && !isKnown && count > FLOOD_PER_HOP * this.#hopsFrom(src);
    if (isMultiplying && count <= FLOOD) return true;
    const lacksTimers = hosting.realClock === undefined && !hosting.hasTimers;
    this.isFlooded ||= isMultiplying;
    this.isEndless = isKnown || isQuick || lacksTimers;
    if (!this.isEndless) return true;
    this.dropped.push(message);
    this.#firstDropMs ??= clock.nowMs();
    const isFromTimer = clock.nowMs() - this.#firstDropMs > DIED_OUT_MS;
    this.hasDroppedRetry ||= isFromTimer && !this.#arrived.has(keyOf(message));
    return false;
  }

  #noteArrival({ message, receivedMs }: Delivery): void {
    if (receivedMs !== undefined && isBetweenNodes(message) && this.#loadLatencyMs === undefined)
      this.#arrived.add(keyOf(message));
  }

  /** Returns the length of the longest chain of messages that would end with the next message from `node`. */
  #hopsFrom(node: string): number {
    return (this.#hops.get(node) ?? 0) + 1;
  }

  #isBlocked(src: string, dest: string): boolean {
    if (src === dest || isClient(src) || isClient(dest)) return false;
    const kind = isNode(src) && isNode(dest) ? 'partition' : 'isolate-store';
    return this.#cuts.some(
      ({ fault, nodes }) => fault === kind && nodes.includes(src) !== nodes.includes(dest),
    );
  }
}
