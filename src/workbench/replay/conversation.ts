/**
 * Talks to one node, and tracks which requests are open.
 *
 * Open requests tell whether the node still has something to say, and whether it speaks only because of a timer. So
 * verdicts do not depend on how long anything takes.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Message, isMessageId } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import { isObject } from '../../common/runtime/json.ts';
import type { Host, StartHost } from '../hosts/host.ts';
import { MESSAGES_PER_MESSAGE, UNPROMPTED_MESSAGES } from '../run/nodes.ts';

/** How to start a node, and how long each of its messages may take. */
export interface ConversationOptions {
  readonly startHost: StartHost;
  readonly clock: Clock;
  readonly timeoutMs: number;
}

export const isReply = ({ body }: Message): boolean => isMessageId(body['in_reply_to']);
export const requestKey = ({ src, dest, body }: Message): string =>
  `${src} ${dest} ${String(body['msg_id'])}`;
/** The key of the request that a message replies to. */
export const repliedKey = ({ src, dest, body }: Message): string =>
  `${dest} ${src} ${String(body['in_reply_to'])}`;

/** Errors that any request may get: timeout, temporarily unavailable, crash. */
const GIVEN_UP = new Set<unknown>([0, 11, 13]);

/** The requests without a reply, from the node and to it. */
export class OpenRequests {
  readonly #open = new Map<string, Message>();
  /** A recorded reply may be delivered before we have read the request. */
  readonly #answered = new Set<string>();

  add(message: Message): void {
    const key = requestKey(message);
    if (isReply(message)) {
      this.#answered.add(repliedKey(message));
      this.#open.delete(repliedKey(message));
    } else if (isMessageId(message.body['msg_id']) && !this.#answered.has(key)) {
      this.#open.set(key, message);
    }
  }

  has(request: Message): boolean {
    return this.#open.has(requestKey(request));
  }

  /** Whether the node has requests to answer, and none of its own is open. */
  areDueFrom(nodeId: string): boolean {
    return this.#open.size > 0 && [...this.#open.values()].every(({ src }) => src !== nodeId);
  }

  /** Whether a message repeats one of them. */
  isRepeatedBy(message: Message): boolean {
    return [...this.#open.values()].some((request) => matches(request, message));
  }

  /** Whether a message fails one of them with an error that any request may get. */
  isGivenUpBy(message: Message): boolean {
    return GIVEN_UP.has(message.body['code']) && this.#open.has(repliedKey(message));
  }
}

/** How long a node may work after the last message before its input ends. Some nodes drop their work then. */
const LAST_WORK_MS = 100;

/** One run of a node. Its events are the messages that it sends, and sentences about anything else that it does. */
export class Conversation {
  /** Callers add each message that they deliver or read. */
  readonly open = new OpenRequests();
  /** Whether the node ended with an error after its input had. */
  hasFailed = false;
  /** Whether it gave up open requests after its input had ended. */
  hasGivenUp = false;
  readonly #options: ConversationOptions;
  readonly #host: Host;
  readonly #waiting: (Message | string)[] = [];
  /** How many more events are accepted. */
  #left = UNPROMPTED_MESSAGES;
  #wake: (() => void) | undefined;
  #inputHasEnded = false;
  #hasEnded = false;

  constructor(nodeId: string, options: ConversationOptions) {
    this.#options = options;
    this.#host = options.startHost(nodeId, {
      onMessage: (message) => this.#put(message),
      onGarbage: (text) => this.#put(`the node ${text}`),
      onIgnored: (text) => this.#put(`the node ${text}`),
      onEnd: (text, { status }) => {
        this.#hasEnded = true;
        if (!this.#inputHasEnded) this.#put(`the node ${text}`);
        else this.hasFailed = status !== 0;
        this.#wake?.();
      },
    });
  }

  /** The event of a deadline that passes. */
  get silence(): string {
    return `nothing for ${this.#options.timeoutMs / 1000} s`;
  }

  /** The latest moment for the next event. */
  deadlineMs(): number {
    return this.#options.clock.nowMs() + this.#options.timeoutMs;
  }

  deliver(message: Message): void {
    this.#left += MESSAGES_PER_MESSAGE;
    this.#host.deliver(message);
  }

  /** Resolves with the next event, or with undefined if there is none by then. */
  async next(untilMs: number): Promise<Message | string | undefined> {
    if (this.#waiting.length === 0 && !this.#hasEnded) {
      await new Promise<void>((resolve) => {
        const { clock } = this.#options;
        const timer = clock.after(untilMs - clock.nowMs(), resolve);
        this.#wake = () => {
          timer.cancel();
          resolve();
        };
      });
    }
    return this.#waiting.shift();
  }

  /**
   * Yields the events after the last message, unless open requests explain them. Most nodes end when their input does, so
   * we have read everything, however slow they are. A node that goes on may also send requests because of its timers, so
   * only its replies count.
   */
  async *rest(endsInput: boolean): AsyncGenerator<Message | string, undefined> {
    yield* await this.#collect(this.#options.clock.nowMs() + LAST_WORK_MS);
    if (endsInput) {
      this.#inputHasEnded = true;
      this.#host.endInput?.();
    }
    const late = await this.#collect(this.deadlineMs());
    const isComplete = this.#hasEnded && !this.hasFailed;
    for (const event of late) {
      if (typeof event === 'string') yield event;
      else if (this.open.isGivenUpBy(event)) this.hasGivenUp = true;
      else if (isComplete || isReply(event)) yield event;
    }
  }

  async end(): Promise<void> {
    await this.#host.kill();
  }

  async #collect(untilMs: number): Promise<readonly (Message | string)[]> {
    const events = [];
    for (let event = await this.next(untilMs); event !== undefined; event = await this.next(untilMs)) {
      if (typeof event === 'string' || !this.open.isRepeatedBy(event)) events.push(event);
    }
    return events;
  }

  #put(event: Message | string): void {
    if (this.#left === 0) return;
    this.#waiting.push(--this.#left === 0 ? 'the node floods the network' : event);
    this.#wake?.();
  }
}

/** Whether a message is as expected. `"*"` matches anything, and a `msg_id` any other. */
export function matches(expected: Message, actual: Message): boolean {
  const { src, dest, body } = actual;
  if (src !== expected.src || dest !== expected.dest) return false;
  if (isMessageId(expected.body['msg_id']) !== isMessageId(body['msg_id'])) return false;
  return fits({ ...expected.body, msg_id: undefined }, { ...body, msg_id: undefined });
}

function fits(expected: unknown, actual: unknown): boolean {
  if (expected === '*') return true;
  if (!isObject(expected) || !isObject(actual)) return isDeepStrictEqual(expected, actual);
  const keys = new Set([...Object.keys(expected), ...Object.keys(actual)]);
  return [...keys].every((key) => fits(expected[key], actual[key]));
}
