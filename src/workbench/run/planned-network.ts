/**
 * Decides the fate of each message in a small run: the plan's faults hit it, or it is dropped because nodes talk without end.
 */
import type { Message } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import { type Delivery, isClient, Network } from '../../common/sim/network.ts';
import { isBetweenNodes, isNode } from '../hosts/addresses.ts';
import type { Hosting } from '../hosts/host.ts';
import type { Stop } from './trace.ts';

export const LATENCY_MS = 1;
/** Later messages overtake a delayed one, and no time-out of a program goes off. */
export const DELAY_MS = 10;
/** In real time, all that belongs to a request has to happen meanwhile. */
export const REAL_DELAY_MS = 100;
/** More messages between nodes than a request causes, unless they pass on for ever what they hear. */
const MAX_PEER_MESSAGES = 1000;
const FLOOD_PER_MS = 5;
/** With so many at once, each message makes nodes send several. No node answers its clients in that. */
const FLOOD = 3000;
/** Enough messages for a new value, where the others only go round. */
const MAX_NEW = 200;

interface PlannedNetworkOptions {
  readonly clock: Clock;
  readonly hosting: Hosting;
  /** Whether an earlier run had messages without end. */
  readonly wasEndless: boolean;
  readonly onDelivery: (delivery: Delivery) => void;
  /** Called when the run cannot go on, with the reason. */
  readonly onStop: (stop: Stop) => void;
}

export class PlannedNetwork extends Network {
  /** The messages between servers while faults are on. `lose` and `delay` name them by place, from 1. */
  readonly counted: Message[] = [];
  /** Whether the nodes have sent each other so many messages that some were dropped. */
  isEndless = false;
  readonly #options: PlannedNetworkOptions;
  /** The nodes that are cut off from the others, and from the stores. */
  readonly #apart = { partition: new Set<string>(), 'isolate-store': new Set<string>() };
  readonly #hit = { lose: new Set<number>(), delay: new Set<number>() };
  #areFaultsOn = false;
  #arePeersLate = false;
  #onPeerMessage: ((node: string) => void) | undefined;
  /** The number of messages between nodes since the last request, and when that was. */
  #peerMessages = 0;
  #askedMs = 0;

  constructor(options: PlannedNetworkOptions) {
    const { clock, hosting, onDelivery } = options;
    super({
      model: 'ideal',
      clock,
      // In real time, the latency is Maelstrom's default.
      latencyMs: () => (hosting.realClock === undefined ? LATENCY_MS : 0),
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
  }

  /** Only messages that are sent while faults are on are counted, lost or delayed. */
  switchFaults(areOn: boolean): void {
    this.#areFaultsOn = areOn;
  }

  cutOff(fault: 'partition' | 'isolate-store', node: string): void {
    this.#apart[fault].add(node);
  }

  heal(): void {
    for (const nodes of Object.values(this.#apart)) nodes.clear();
  }

  hit(fault: 'lose' | 'delay', place: number): void {
    this.#hit[fault].add(place);
  }

  delayPeers(areLate: boolean): void {
    this.#arePeersLate = areLate;
  }

  /** Calls `listener` with the sender of each message between nodes, until another listener is set. */
  watchPeers(listener: (node: string) => void): void {
    this.#onPeerMessage = listener;
  }

  #copiesMs(latencyMs: number, message: Message): readonly number[] {
    const isLockstep = this.#options.hosting.realClock === undefined;
    const isPeers = isBetweenNodes(message);
    if (isPeers && isLockstep && !this.#admit()) return [];
    if (isPeers) this.#onPeerMessage?.(message.src);
    if (!this.#areFaultsOn) return [latencyMs];
    const place = this.counted.push(message);
    if (this.#hit.lose.has(place)) return [];
    const isLate = this.#hit.delay.has(place) || (this.#arePeersLate && isPeers);
    return [isLate ? (isLockstep ? DELAY_MS : REAL_DELAY_MS) : latencyMs];
  }

  /** Counts a message between nodes. Returns false if it is one too many. */
  #admit(): boolean {
    const { clock, hosting, wasEndless, onStop } = this.#options;
    const count = ++this.#peerMessages;
    if (count <= MAX_PEER_MESSAGES) return true;
    const sinceMs = clock.nowMs() - this.#askedMs;
    // Timers can send as much while a cluster settles, but not at once.
    this.isEndless ||= wasEndless || !hosting.hasTimers || count > FLOOD_PER_MS * sinceMs;
    if (count > FLOOD && count > FLOOD_PER_MS ** 2 * sinceMs)
      onStop({ kind: 'protocol', text: `the nodes flood each other: ${count} messages after one request` });
    return !this.isEndless;
  }

  #isBlocked(src: string, dest: string): boolean {
    if (src === dest || isClient(src) || isClient(dest)) return false;
    const cutOff = this.#apart[isNode(src) && isNode(dest) ? 'partition' : 'isolate-store'];
    return cutOff.has(src) || cutOff.has(dest);
  }
}
