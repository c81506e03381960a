/**
 * Decides the fate of each message in a planned run: the plan's faults hit it, or it is dropped because nodes talk without end.
 *
 * As on Maelstrom's network, the messages from one server to another keep their order. Only a plain `delay` lets later ones pass.
 */
import type { Message } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { type Delivery, isClient, Network } from '../../common/sim/network.ts';
import { isBetweenNodes, isNode } from '../hosts/addresses.ts';
import type { Hosting } from '../hosts/host.ts';
import type { Control } from './trace.ts';

export const LATENCY_MS = 1;
/** Later messages overtake a delayed one, and no time-out of a program goes off. */
export const DELAY_MS = 10;
/** In real time, all that belongs to a request has to happen meanwhile. */
export const REAL_DELAY_MS = 100;
/** Under load, some messages are late, as in Maelstrom when a thread waits for a core or for the garbage collector. */
const lateMsAt = (chance: number): number => (chance < 0.005 ? 40 : chance < 0.1 ? 2 : 0);
/** More messages among five nodes than a request causes, unless they pass on for ever what they hear. */
const MAX_PEER_MESSAGES = 1000;
/** Timers send less than this. */
const ENDLESS_PER_MS = 5;
/** With so many messages for each hop, each one makes nodes send several. They are a flood if there are this many in all. */
const [FLOOD_PER_HOP, FLOOD] = [50, 3000];
/** Enough messages for a new value, where the others only go round. */
const MAX_NEW = 200;

interface PlannedNetworkOptions {
  readonly clock: Clock;
  readonly hosting: Hosting;
  readonly nodes: number;
  /** Whether an earlier run had messages without end. */
  readonly wasEndless: boolean;
  readonly onDelivery: (delivery: Delivery) => void;
}

type Cut = 'partition' | 'isolate-store';
type Hit = Extract<Control, { f: 'lose' | 'delay' }>;

export class PlannedNetwork extends Network {
  /** The messages between servers while faults are on. `lose` and `delay` name them by place, from 1. */
  readonly counted: Message[] = [];
  /** Whether the nodes have sent each other so many messages that some were dropped, and whether these multiplied. */
  isEndless = false;
  isFlooded = false;
  readonly #options: PlannedNetworkOptions;
  /** The groups of nodes that are cut off from the others, and from the stores. */
  #cuts: { readonly fault: Cut; readonly nodes: readonly string[] }[] = [];
  readonly #hits = new Map<number, Hit>();
  readonly #overtaken = new Set<Message>();
  /** The messages on their way, by sender and receiver. */
  readonly #links = new Map<string, { isDue: boolean; readonly arrive: () => void }[]>();
  #areFaultsOn = false;
  #arePeersLate = false;
  #loadLatencyMs: (() => number) | undefined;
  #onPeerMessage: ((node: string) => void) | undefined;
  /** The messages between nodes since the last request, as if there were five nodes, and when that request came. */
  #peerMessages = 0;
  #askedMs = 0;
  /** For each node, the longest chain of messages since then that has reached it. */
  readonly #hops = new Map<string, number>();

  constructor(options: PlannedNetworkOptions) {
    const { clock, hosting, onDelivery } = options;
    super({
      model: 'ideal',
      clock,
      // In real time, the latency is Maelstrom's default.
      latencyMs: () => (this.#loadLatencyMs?.() ?? 0) + (hosting.realClock === undefined ? LATENCY_MS : 0),
      copiesMs: (latencyMs, message) => this.#copiesMs(latencyMs, message),
      isBlocked: (src, dest) => this.#isBlocked(src, dest),
      onDelivery,
    });
    this.#options = options;
  }

  /** A request gives the nodes something new to send. */
  beginRequest(): void {
    this.#peerMessages = this.#options.wasEndless || this.isEndless ? MAX_PEER_MESSAGES - MAX_NEW : 0;
    this.#askedMs = this.#options.clock.nowMs();
    this.#hops.clear();
  }

  /** From now on, latencies vary while faults are on, and no message is one too many. */
  beginLoad(latencyMs: number, random: Random): void {
    this.#loadLatencyMs = () => latencyMs + (this.#areFaultsOn ? lateMsAt(random.next()) : 0);
  }

  /** Only messages that are sent while faults are on are counted, lost or delayed. */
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

  /** Calls `listener` with the sender of each message between nodes, until another listener is set. */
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

  #copiesMs(latencyMs: number, message: Message): readonly number[] {
    const isPeers = isBetweenNodes(message);
    if (isPeers && this.#loadLatencyMs === undefined && !this.#admit(message)) return [];
    if (isPeers) this.#onPeerMessage?.(message.src);
    if (!this.#areFaultsOn) return [latencyMs];
    const hit = this.#hits.get(this.counted.push(message));
    const lateMs = this.#options.hosting.realClock === undefined ? DELAY_MS : REAL_DELAY_MS;
    if (hit === undefined) return [this.#arePeersLate && isPeers ? lateMs : latencyMs];
    if (hit.f === 'lose') return [];
    if (hit.ms === undefined) this.#overtaken.add(message);
    return [hit.ms ?? lateMs];
  }

  /** Counts a message between nodes. Returns false if it is one too many. */
  #admit({ src, dest }: Message): boolean {
    if (this.#isBlocked(src, dest)) return true;
    const { clock, hosting, wasEndless, nodes } = this.#options;
    const count = (this.#peerMessages += Math.min(1, (5 / nodes) ** 2));
    if (count <= MAX_PEER_MESSAGES) return true;
    // Timers can send as much while a cluster settles, but not at once.
    const isQuick = count > ENDLESS_PER_MS * (clock.nowMs() - this.#askedMs);
    const isKnown = wasEndless || this.isEndless;
    const isMultiplying = isQuick && !isKnown && count > FLOOD_PER_HOP * this.#hopsFrom(src);
    if (isMultiplying && count <= FLOOD) return true;
    const lacksTimers = hosting.realClock === undefined && !hosting.hasTimers;
    this.isFlooded ||= isMultiplying;
    this.isEndless = isKnown || isQuick || lacksTimers;
    return !this.isEndless;
  }

  /** The length of the chain that a node's next message ends. */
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
