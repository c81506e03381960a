/**
 * Defines and records the trace of a run: the clients' requests, the replies, and the messages between the servers.
 *
 * Random runs and runs that follow a plan record the same kind of trace. It is the input for checking a run, finding
 * the cause of a failure, and writing the report.
 */
import type { Body } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Delivery } from '../../common/sim/network.ts';
import type { Exit, Unfinished } from '../hosts/host.ts';

export interface Trace {
  readonly nodeIds: readonly string[];
  /** The operations of all clients, in the order in which they completed. */
  readonly operations: readonly Operation[];
  readonly events: readonly Event[];
  readonly protocolProblems: readonly ProtocolProblem[];
  readonly outputs: readonly Output[];
  /** Whether the nodes sent each other so many messages that the network had to drop some. */
  readonly isEndless: boolean;
  /** The reason why the run ended early, or undefined if it ran to its end. */
  readonly stopped: Stop | undefined;
}

/** The reason why a run ended early. `text` describes it in a sentence, which further lines may follow. */
export type Stop = { readonly text: string } & (
  | ({ readonly kind: 'exit'; readonly node: string } & Exit)
  /** A node did not accept `init`, or a setup request such as `topology`. */
  | { readonly kind: 'refusal'; readonly node: string; readonly reply: Body | undefined }
  /** A node violated the protocol so badly that the run cannot continue. */
  | { readonly kind: 'protocol' }
  /** The output of the nodes passed a limit of the workbench. That is not a mistake of the program. */
  | { readonly kind: 'limit' }
  | { readonly kind: 'interrupted' }
);

/** The end of a node that the run did not kill. */
export type ExitStop = Extract<Stop, { readonly kind: 'exit' }>;

export const INTERRUPTED: Stop = { kind: 'interrupted', text: 'interrupted' };

export type Event =
  | { readonly kind: 'begun'; readonly node: string; readonly f: string; readonly fields: Fields }
  | { readonly kind: 'ended'; readonly operation: Operation }
  | { readonly kind: 'message'; readonly delivery: Delivery }
  | { readonly kind: 'step'; readonly step: Control }
  | { readonly kind: 'settle'; readonly ms: number };

export const plainSteps = ['heal', 'rest', 'wait', 'delay-told'] as const;
/** The steps of a plan that name a node. Those that inject a fault have the same name as in `--nemesis`. */
export const nodeSteps = ['partition', 'isolate-store', 'kill', 'wait'] as const;

/** A step of a plan that is not an explicit request, such as a fault or a pause. */
export type Control =
  /** A step that applies to one node. A partition cuts off the nodes in `others` together with that node. */
  | { readonly f: (typeof nodeSteps)[number]; readonly node: string; readonly others?: readonly string[] }
  /** A step without arguments. `delay-told` delays all messages between nodes until the next request is answered. */
  | { readonly f: (typeof plainSteps)[number] }
  /** Delays the following steps of the same group by `ms`. */
  | { readonly f: 'pause'; readonly ms: number }
  /** Drops one message. `message` is its number among the messages between servers, counting from 1. */
  | { readonly f: 'lose'; readonly message: number }
  /**
   * Delays one message by `ms`, which also holds up later messages on the same link. If `ms` is undefined, the message
   * is delayed briefly and later messages overtake it.
   */
  | { readonly f: 'delay'; readonly message: number; readonly ms: number | undefined }
  | GeneratedStep;

/** A step of a plan in which the workload's generator chooses the requests at random. */
export type GeneratedStep =
  /** Sends requests for `ms`, with the same number of clients and the same rate as the course's test. */
  | { readonly f: 'load'; readonly ms: number }
  /**
   * Sends `requests` requests as fast as they are answered. `clients` is the number of clients per node, and defaults
   * to the number in the course's test.
   */
  | { readonly f: 'burst'; readonly requests: number; readonly clients: number | undefined };

export type Fields = Readonly<Record<string, unknown>>;

/**
 * The outcome of an operation, in Jepsen's terms. `ok` means that it succeeded, and `fail` that it did not take effect
 * and never will. `info` means that it may have taken effect, or may still do so.
 */
export type Outcome = 'ok' | 'fail' | 'info';

/** Why a request did not succeed. */
export type Failure =
  | { readonly kind: 'timeout' }
  | { readonly kind: 'error'; readonly reply: Body }
  | { readonly kind: 'malformed' };

/** The result of a request, as its client sees it. */
export interface Completion {
  readonly outcome: Outcome;
  /** What the node returned, if the outcome is `ok` and the reply has a result. */
  readonly value?: unknown;
  readonly failure?: Failure | undefined;
  /** A description of the failure for messages and reports. Undefined if the request succeeded. */
  readonly error?: string | undefined;
}

export interface Moment {
  /** The position of the event in the trace. It gives an order even to events that have the same time. */
  readonly index: number;
  /** Milliseconds since the run began. */
  readonly timeMs: number;
}

/** A request that a client has sent, without its result. */
export interface Invocation {
  /**
   * The number of the logical client, which Jepsen calls a process. After a crash (see `isCrash`), the client continues
   * under a new number.
   */
  readonly process: number;
  readonly node: string;
  /** The kind of request, such as `add` or `read`. */
  readonly f: string;
  /** The fields of the request's body, except for `type` and `msg_id`. */
  readonly fields: Fields;
  /** Whether this is a final operation, which is invoked after all faults have healed and the cluster has settled. */
  readonly final: boolean;
  /** Whether the request was only sent for the strict check. Maelstrom would not have sent it. */
  readonly extra?: boolean | undefined;
}

export interface Operation extends Invocation, Completion {
  readonly invoked: Moment;
  readonly completed: Moment;
}

export const hasTimedOut = ({ failure }: Operation): boolean => failure?.kind === 'timeout';

/** A violation of Maelstrom's protocol by a node. */
export interface ProtocolProblem {
  readonly node: string;
  readonly timeMs: number;
  /**
   * The kind of violation:
   * - `line`: a line of output is not a message.
   * - `source`, `destination`: a message has a wrong `src`, or a `dest` that does not exist.
   * - `early`: the node sent a message without `src` before it had answered `init`.
   * - `late`: a reply came after the client's timeout.
   * - `init`: the node answered `init` twice.
   */
  readonly kind: 'line' | 'source' | 'destination' | 'early' | 'late' | 'init';
  /** What the node did, as a sentence without its subject, such as `answered init a second time`. */
  readonly text: string;
  /** The destination that does not exist. It is only set if `kind` is `destination`. */
  readonly dest?: string;
  /** Whether the node was silenced because of this problem, so that all its further output was ignored. */
  readonly silenced: boolean;
}

/**
 * The state of a node's input and output at the end of a run, which helps to explain why it did not answer. It is not
 * recorded for nodes that were killed, silenced or paused at that time.
 */
export interface Output {
  readonly node: string;
  /** The number of messages that the node has sent since it was last started. */
  readonly sent: number;
  /** When the node sent its last message, or when it was started if it has sent none. */
  readonly lastSentMs: number;
  /** The number of client requests that the node has received since it last sent a message. */
  readonly unanswered: number;
  /** Output that the node has written but not ended with a newline, if there is any. */
  readonly unfinished: Unfinished | undefined;
  /** The last error message that the node wrote to stderr, if any. */
  readonly error?: string | undefined;
  /** Whether the node has not yet read the last message that was written to its stdin. */
  readonly hasUnread?: boolean;
  readonly endedMs: number;
}

export class Recorder {
  readonly operations: Operation[] = [];
  readonly events: Event[] = [];
  readonly #clock: Clock;
  readonly #keepsEvents: boolean;
  #messagesLeft: number;
  #places = 0;

  /**
   * The recorder keeps all operations, but only the first `maxMessages` messages. If that is 0, `events` stays empty.
   */
  constructor(clock: Clock, maxMessages = Infinity) {
    this.#clock = clock;
    this.#keepsEvents = maxMessages > 0;
    this.#messagesLeft = maxMessages;
  }

  note(event: Event): void {
    this.#places++;
    if (this.#keepsEvents) this.events.push(event);
  }

  begin({ node, f, fields }: Invocation): Moment {
    this.note({ kind: 'begun', node, f, fields });
    return { index: this.#places - 1, timeMs: this.#clock.nowMs() };
  }

  end(invocation: Invocation, invoked: Moment, { outcome, value, failure, error }: Completion): Operation {
    // Copy the fields one by one. Object spread here would take as long as all the rest of a simulated operation.
    const { process, node, f, fields, final, extra } = invocation;
    const completed = { index: this.#places, timeMs: this.#clock.nowMs() };
    // prettier-ignore
    const operation = { process, node, f, fields, final, extra, invoked, completed, outcome, value, failure, error };
    this.operations.push(operation);
    this.note({ kind: 'ended', operation });
    return operation;
  }

  /** Whether the limit on recorded messages has been reached, so that further messages are not recorded. */
  get isFull(): boolean {
    return this.#messagesLeft <= 0;
  }

  /**
   * Clears the `final` flag of all recorded operations. This is used when the cluster gets more time to settle, and new
   * final operations will follow.
   */
  retractFinals(): void {
    for (const operation of this.operations) Object.assign(operation, { final: false });
  }

  message(delivery: Delivery): void {
    if (this.#messagesLeft-- > 0) this.note({ kind: 'message', delivery });
  }
}

export const deliveriesIn = (events: readonly Event[]): Delivery[] =>
  events.flatMap((event) => (event.kind === 'message' ? [event.delivery] : []));
