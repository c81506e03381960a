/**
 * Exchanges messages with a single node, for replaying and recording fixtures.
 *
 * It tracks the open requests, which are the requests in either direction that have no reply yet. They show whether the
 * node still owes a reply, and whether a message is only a retry or an error caused by one of the node's timers. This
 * keeps the result of a replay independent of the speed of the machine.
 */
import { type Message, isMessageId } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Host, StartHost } from '../hosts/host.ts';
import { MESSAGES_PER_MESSAGE, UNPROMPTED_MESSAGES } from '../run/nodes.ts';
import { firstMismatch } from './mismatch.ts';

/** How to start a node, and how long to wait for each message from it. */
export interface ConversationOptions {
  readonly startHost: StartHost;
  readonly clock: Clock;
  readonly timeoutMs: number;
}

export const isReply = ({ body }: Message): boolean => isMessageId(body['in_reply_to']);
export const requestKey = ({ src, dest, body }: Message): string =>
  `${src} ${dest} ${String(body['msg_id'])}`;
/** Returns the `requestKey` of the request that this reply answers. */
export const repliedKey = ({ src, dest, body }: Message): string =>
  `${dest} ${src} ${String(body['in_reply_to'])}`;

/** The Maelstrom error codes with which a node may give up on any request: timeout, temporarily unavailable, crash. */
const GIVEN_UP = new Set<unknown>([0, 11, 13]);

/** Tracks the requests that have no reply yet, both those that the node sent and those that it received. */
export class OpenRequests {
  readonly #nodeId: string;
  /** The open requests that the node has sent, by `requestKey`. */
  readonly #sent = new Map<string, Message>();
  /** The keys of the open requests that the node has received. */
  readonly #received = new Set<string>();
  /**
   * The keys of the requests that have a reply. They are remembered because a reply from the fixture may be delivered
   * before we have read the node's request, and that request must not then count as open.
   */
  readonly #answered = new Set<string>();

  constructor(nodeId: string) {
    this.#nodeId = nodeId;
  }

  add(message: Message): void {
    const key = requestKey(message);
    if (isReply(message)) {
      const answered = repliedKey(message);
      this.#answered.add(answered);
      this.#sent.delete(answered);
      this.#received.delete(answered);
    } else if (isMessageId(message.body['msg_id']) && !this.#answered.has(key)) {
      if (message.src === this.#nodeId) this.#sent.set(key, message);
      else this.#received.add(key);
    }
  }

  /** Whether the node has received this request, and has not answered it. */
  has(request: Message): boolean {
    return this.#received.has(requestKey(request));
  }

  /** Whether a reply is due from the node: it has a request to answer, and is not waiting for a reply itself. */
  get isReplyDue(): boolean {
    return this.#received.size > 0 && this.#sent.size === 0;
  }

  /** Whether `message` is a retry of an open request of the node, which means that it differs at most in its `msg_id`. */
  isRepeatedBy(message: Message): boolean {
    return [...this.#sent.values()].some((request) => matches(request, message));
  }

  /** Whether `message` answers an open request with one of the error codes in `GIVEN_UP`. */
  isGivenUpBy(message: Message): boolean {
    return GIVEN_UP.has(message.body['code']) && this.#received.has(repliedKey(message));
  }
}

/**
 * How long to wait after the last message before closing the node's stdin. Some nodes abandon unfinished work as soon
 * as their input ends.
 */
const LAST_WORK_MS = 100;

/**
 * One run of a node, seen as a sequence of events. An event is either a message that the node sent, or a string that
 * describes something else that it did, such as exiting or printing invalid JSON.
 */
export class Conversation {
  /** The requests that have no reply yet. The caller must add each message that it delivers or reads. */
  readonly open: OpenRequests;
  /** Whether the node exited with an error after its stdin was closed. */
  hasFailed = false;
  /** Whether the node answered an open request with a timeout or a similar error after the end of the fixture. */
  hasGivenUp = false;
  readonly #options: ConversationOptions;
  readonly #host: Host;
  readonly #waiting: (Message | string)[] = [];
  /** How many more events the node may produce before it counts as flooding. Each delivered message raises this. */
  #left = UNPROMPTED_MESSAGES;
  #wake: (() => void) | undefined;
  #inputHasEnded = false;
  #hasEnded = false;

  constructor(nodeId: string, options: ConversationOptions) {
    this.open = new OpenRequests(nodeId);
    this.#options = options;
    this.#host = options.startHost(nodeId, {
      onMessage: (message) => this.#put(message),
      onGarbage: (text) => this.#put(`the node ${text}`),
      onIgnored: (text) => this.#put(`the node ${text}`),
      onOverLimit: (text) => this.#put(`the node ${text}`),
      onEnd: (text, { status }) => {
        this.#hasEnded = true;
        if (!this.#inputHasEnded) this.#put(`the node ${text}`);
        else this.hasFailed = status !== 0;
        this.#wake?.();
      },
    });
  }

  /** The text to report in place of a message if the node sends nothing before the deadline. */
  get silence(): string {
    return `nothing for ${this.#options.timeoutMs / 1000} s`;
  }

  /** Returns the time until which to wait for the node's next event, if the wait begins now. */
  deadlineMs(): number {
    return this.#options.clock.nowMs() + this.#options.timeoutMs;
  }

  deliver(message: Message): void {
    this.#left += MESSAGES_PER_MESSAGE;
    this.#host.deliver(message);
  }

  /** Resolves with the node's next event, or with undefined if there is none by `untilMs` or the node has exited. */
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
   * Yields the events that follow the last message of the fixture, except for retries of open requests and errors that
   * give up on them. If `endsInput` is true, it closes the node's stdin.
   *
   * Most nodes exit when their input ends, so we then have all their output, however slow they are. A node that keeps
   * running may also send requests from its timers, so its late requests are ignored and only its replies are yielded.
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
    this.#left--;
    this.#waiting.push(this.#left === 0 ? 'the node floods the network' : event);
    this.#wake?.();
  }
}

/**
 * Whether the actual message matches the expected message. The value `"*"` in `expected` matches anything. The two
 * `msg_id`s may differ, but either both messages or neither must have one.
 */
export function matches(expected: Message, actual: Message): boolean {
  const { src, dest, body } = actual;
  if (src !== expected.src || dest !== expected.dest) return false;
  if (isMessageId(expected.body['msg_id']) !== isMessageId(body['msg_id'])) return false;
  return firstMismatch(expected.body, body) === undefined;
}
