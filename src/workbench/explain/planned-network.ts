/**
 * Decides the fate of each message in a small run: the plan's faults hit it, or it is dropped because nodes talk without end.
 */
import type { Message } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import { type Delivery, isClient, Network } from '../../common/sim/network.ts';
import type { Hosting } from '../run/host.ts';
import { isBetweenNodes, isNode } from './plan.ts';

export const LATENCY_MS = 1;
/** Later messages overtake a delayed one, and no time-out of a program goes off. */
export const DELAY_MS = 10;
/** In real time, all that belongs to a request has to happen meanwhile. */
export const REAL_DELAY_MS = 100;
/** More than a request makes nodes tell each other, unless they pass on for ever what they hear. */
const MAX_TOLD = 1000;
const FLOOD_PER_MS = 5;
/** With so many at once, each message makes nodes send several. No node answers its clients in that. */
const FLOOD = 3000;
/** Enough for what is new, if the rest only goes round. */
const MAX_NEW = 200;

interface PlannedNetworkOptions {
  readonly clock: Clock;
  readonly hosting: Hosting;
  /** Whether an earlier run had messages without end. */
  readonly wasEndless: boolean;
  readonly onDelivery: (delivery: Delivery) => void;
  /** Called when the run cannot go on, with the reason. */
  readonly onFailure: (text: string) => void;
}

export class PlannedNetwork extends Network {
  /** The nodes that are cut off from the others, and from the stores. */
  readonly apart = { partition: new Set<string>(), 'isolate-store': new Set<string>() };
  /** Places in `counted`, from 1. */
  readonly hit = { lose: new Set<number>(), delay: new Set<number>() };
  readonly counted: Message[] = [];
  /** Whether messages between servers are counted. No others are hit or late. */
  isCounting = false;
  /** Whether all that nodes tell each other arrives late. */
  isToldLate = false;
  /** Whether the nodes have told each other so much that some of it was dropped. */
  isEndless = false;
  /** Called when a node tells another something. */
  onTold: ((node: string) => void) | undefined;
  readonly #options: PlannedNetworkOptions;
  /** How much nodes have told each other since the last request, and when that was. */
  #told = 0;
  #askedMs = 0;

  constructor(options: PlannedNetworkOptions) {
    const { clock, hosting, onDelivery } = options;
    super({
      model: 'ideal',
      clock,
      // In real time, it is Maelstrom's.
      latencyMs: () => (hosting.realClock === undefined ? LATENCY_MS : 0),
      copiesMs: (latencyMs, message) => this.#copiesMs(latencyMs, message),
      isBlocked: (src, dest) => this.#isBlocked(src, dest),
      onDelivery,
    });
    this.#options = options;
  }

  /** A request gives the nodes something new to tell. */
  beginRequest(): void {
    this.#told = this.#options.wasEndless || this.isEndless ? MAX_TOLD - MAX_NEW : 0;
    this.#askedMs = this.#options.clock.nowMs();
  }

  heal(): void {
    for (const nodes of Object.values(this.apart)) nodes.clear();
  }

  #copiesMs(latencyMs: number, message: Message): readonly number[] {
    const isInSteps = this.#options.hosting.realClock === undefined;
    const isTold = isBetweenNodes(message);
    if (isTold && isInSteps && !this.#admitTold()) return [];
    if (isTold) this.onTold?.(message.src);
    if (!this.isCounting) return [latencyMs];
    const place = this.counted.push(message);
    if (this.hit.lose.has(place)) return [];
    const isLate = this.hit.delay.has(place) || (this.isToldLate && isTold);
    return [isLate ? (isInSteps ? DELAY_MS : REAL_DELAY_MS) : latencyMs];
  }

  /** Counts a message between nodes. Returns false if it is one too many. */
  #admitTold(): boolean {
    const { clock, hosting, wasEndless, onFailure } = this.#options;
    const told = ++this.#told;
    if (told <= MAX_TOLD) return true;
    const sinceMs = clock.nowMs() - this.#askedMs;
    // Timers can send as much in a long rest, but not at once.
    this.isEndless ||= wasEndless || !hosting.hasTimers || told > FLOOD_PER_MS * sinceMs;
    if (told > FLOOD && told > FLOOD_PER_MS ** 2 * sinceMs)
      onFailure(`the nodes flood each other: ${told} messages after one request`);
    return !this.isEndless;
  }

  #isBlocked(src: string, dest: string): boolean {
    if (src === dest || isClient(src) || isClient(dest)) return false;
    const cutOff = this.apart[isNode(src) && isNode(dest) ? 'partition' : 'isolate-store'];
    return cutOff.has(src) || cutOff.has(dest);
  }
}
