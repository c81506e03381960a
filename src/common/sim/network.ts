/**
 * Carries messages between clients, nodes and services.
 *
 * Messages to and from clients arrive at once, all others after a random latency. The model `maelstrom` copies
 * Maelstrom's network: latencies in whole milliseconds, and an inbox for each receiver that delivers one message at a
 * time (`Inbox`). In the model `ideal`, messages do not wait for each other. In both, the nemesis can also lose and
 * duplicate messages.
 */
import type { Message } from '../message.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type { Random } from '../runtime/random.ts';
import { type Due, DueHeap } from './virtual-clock.ts';

export const networkModels = ['maelstrom', 'ideal'] as const;
export type NetworkModel = (typeof networkModels)[number];

/** Records when one copy of a message was sent, and whether and when it arrived. Times are in ms on the run's clock. */
export interface Delivery {
  readonly id: number;
  readonly message: Message;
  readonly sentMs: number;
  /** When it arrived, or undefined if it was lost. */
  readonly receivedMs: number | undefined;
}

interface NetworkOptions {
  readonly model: NetworkModel;
  readonly clock: Clock;
  /** Draws the latency of the next message between nodes and services, in ms. */
  readonly latencyMs: () => number;
  /**
   * Returns one latency for each copy of the message that will arrive: `[latencyMs]` without faults, and `[]` if it is
   * lost.
   */
  readonly copiesMs: (latencyMs: number, message: Message) => readonly number[];
  /**
   * Called when a message arrives, or leaves the inbox in the model `maelstrom`. If it returns true, the message is
   * lost.
   */
  readonly isBlocked: (src: string, dest: string) => boolean;
  readonly onSend?: ((message: Message) => void) | undefined;
  readonly onDelivery?: ((delivery: Delivery) => void) | undefined;
}

export interface MessageCounts {
  all: number;
  /** The number of messages between clients and nodes. */
  clients: number;
  /** The number of messages that involve no client: between two nodes, or between a node and a service. */
  servers: number;
}

/** A copy of a message in an inbox. */
interface Copy extends Due {
  readonly message: Numbered;
  readonly sentMs: number;
}

/** Like Maelstrom, the network gives each message an id. */
interface Numbered extends Message {
  readonly id: number;
}

/** A receiver of messages. */
interface Endpoint {
  readonly receive: (message: Message) => void;
  /** The receiver's queue of incoming messages. Undefined in the network model `ideal`, which has no queues. */
  readonly inbox: Inbox<Copy> | undefined;
}

export class Network {
  readonly counts: MessageCounts = { all: 0, clients: 0, servers: 0 };
  readonly #options: NetworkOptions;
  readonly #endpoints = new Map<string, Endpoint>();
  readonly #leftMs = new Map<string, number>();
  #nextId = 0;
  #order = 0;
  #clients = 0;

  constructor(options: NetworkOptions) {
    this.#options = options;
  }

  /** Returns a name that no client has had. */
  nextClientName(): string {
    return `c${this.#clients++}`;
  }

  /** Connects `name`: `receive` gets its messages. */
  attach(name: string, receive: (message: Message) => void): void {
    const { model, clock, isBlocked } = this.#options;
    const inbox =
      model === 'ideal'
        ? undefined
        : new Inbox<Copy>({
            clock,
            isLost: ({ message }) => isBlocked(message.src, message.dest),
            deliver: ({ message, sentMs }) => {
              this.#report(message, sentMs, clock.nowMs());
              receive(message);
            },
            lose: ({ message, sentMs }) => this.#report(message, sentMs, undefined),
          });
    this.#endpoints.set(name, { receive, inbox });
  }

  /** Disconnects `name`. Messages to it are lost, including those in its inbox. */
  detach(name: string): void {
    this.#endpoints.get(name)?.inbox?.close();
    this.#endpoints.delete(name);
    this.#leftMs.set(name, this.#options.clock.nowMs());
  }

  /** Whether `name` is connected. */
  has(name: string): boolean {
    return this.#endpoints.has(name);
  }

  /** Returns when `name` was last disconnected, in ms on the run's clock; undefined if it never was. */
  leftMs(name: string): number | undefined {
    return this.#leftMs.get(name);
  }

  send({ src, dest, body }: Message): void {
    const { clock, onSend } = this.#options;
    const message = { id: this.#nextId++, src, dest, body };
    const sentMs = clock.nowMs();
    const involvesClient = isClient(src) || isClient(dest);
    this.counts.all++;
    if (involvesClient) this.counts.clients++;
    else this.counts.servers++;
    onSend?.(message);
    if (involvesClient) this.#arrive(message, sentMs, 0);
    else this.#sendToServer(message, sentMs);
  }

  #sendToServer(message: Numbered, sentMs: number): void {
    const { model, latencyMs, copiesMs } = this.#options;
    const drawnMs = latencyMs();
    // In the model `maelstrom`, a delay caused by a fault passes before the message enters the inbox. Inside the inbox,
    // it would also hold up other messages.
    const inInboxMs = model === 'maelstrom' ? Math.trunc(drawnMs) : 0;
    const copies = copiesMs(model === 'maelstrom' ? 0 : drawnMs, message);
    for (const delayMs of copies)
      this.carry(message, delayMs, () => this.#arrive(message, sentMs, inInboxMs));
    if (copies.length === 0) this.#report(message, sentMs, undefined);
  }

  /**
   * Calls `arrive` after `delayMs`, for one copy of a message between servers. Subclasses override this to control
   * delivery.
   */
  protected carry(_message: Message, delayMs: number, arrive: () => void): void {
    if (delayMs <= 0) arrive();
    else this.#options.clock.after(delayMs, arrive);
  }

  #arrive(message: Numbered, sentMs: number, inInboxMs: number): void {
    const { clock, isBlocked } = this.#options;
    const nowMs = clock.nowMs();
    const endpoint = this.#endpoints.get(message.dest);
    if (endpoint?.inbox !== undefined) {
      endpoint.inbox.put({ message, sentMs, atMs: nowMs + inInboxMs, order: this.#order++ });
      return;
    }
    const receive = isBlocked(message.src, message.dest) ? undefined : endpoint?.receive;
    this.#report(message, sentMs, receive && nowMs);
    receive?.(message);
  }

  #report(message: Numbered, sentMs: number, receivedMs: number | undefined): void {
    this.#options.onDelivery?.({ id: message.id, message, sentMs, receivedMs });
  }
}

/** Clients are named c0, c1, … as in Maelstrom. */
export function isClient(name: string): boolean {
  // This runs several times for every message, and the loop is faster than a regular expression.
  if (name[0] !== 'c') return false;
  for (let at = 1; at < name.length; at++)
    if (name.charCodeAt(at) < ZERO || name.charCodeAt(at) > NINE) return false;
  return name.length > 1;
}
const [ZERO, NINE] = [48, 57];

interface InboxOptions<T extends Due> {
  readonly clock: Clock;
  /** Called when a message leaves the inbox. If it returns true, the message is lost. */
  readonly isLost: (message: T) => boolean;
  readonly deliver: (message: T) => void;
  /** Called for each lost message, including those in the inbox when it closes. */
  readonly lose: (message: T) => void;
}

/**
 * The inbox of one node or service, which behaves as in Maelstrom. Messages are ordered by the time at which they are
 * due. The inbox takes the first message, waits until it is due, delivers it, and only then takes the next. A message
 * that arrives during that wait is held up, even if it is due earlier.
 */
class Inbox<T extends Due> {
  readonly #options: InboxOptions<T>;
  readonly #waiting = new DueHeap<T>();
  /** The message that has been taken from the queue, and will be delivered when it is due. */
  #taken: T | undefined;
  #timer: Timer | undefined;
  #isBusy = false;
  #isClosed = false;

  constructor(options: InboxOptions<T>) {
    this.#options = options;
  }

  put(message: T): void {
    this.#waiting.push(message);
    if (!this.#isBusy) this.#takeNext();
  }

  /** Closes the inbox, and reports every message that is still in it as lost. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    if (this.#taken !== undefined) this.#options.lose(this.#taken);
    for (let left = this.#waiting.pop(); left !== undefined; left = this.#waiting.pop()) {
      this.#options.lose(left);
    }
  }

  #takeNext(): void {
    const { clock, isLost, deliver, lose } = this.#options;
    this.#isBusy = true;
    for (;;) {
      const next = this.#isClosed ? undefined : this.#waiting.pop();
      if (next === undefined) break;
      if (isLost(next)) {
        lose(next);
        continue;
      }
      const leftMs = Math.floor(next.atMs - clock.nowMs());
      if (leftMs > 0) {
        this.#taken = next;
        this.#timer = clock.after(leftMs, () => {
          this.#taken = undefined;
          deliver(next);
          this.#takeNext();
        });
        return;
      }
      deliver(next);
    }
    this.#isBusy = false;
  }
}

/** The values of Maelstrom's `--latency-dist`. */
export const latencyDistributions = ['constant', 'uniform', 'exponential'] as const;
export type LatencyDistribution = (typeof latencyDistributions)[number];

/** Returns a function that draws one-way latencies in ms with the given mean. */
export function latencySampler(
  distribution: LatencyDistribution,
  meanMs: number,
  random: Random,
): () => number {
  switch (distribution) {
    case 'constant':
      return () => meanMs;
    case 'uniform':
      return () => random.next() * 2 * meanMs;
    case 'exponential':
      return () => -Math.log(1 - random.next()) * meanMs;
  }
}

/** Returns the names that Maelstrom's `--node-count` gives to nodes: n0, n1, … */
export const nodeNames = (count: number): string[] => Array.from({ length: count }, (_, i) => `n${i}`);
