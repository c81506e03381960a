/**
 * Declares and records the trace of a run: what clients asked, what they were told, and the messages in between.
 *
 * Whole runs and planned runs record the same trace. Checkers, causes and reports read nothing else.
 */
import type { Body } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Delivery } from '../../common/sim/network.ts';
import type { Exit, Unfinished } from '../hosts/host.ts';

export interface Trace {
  readonly nodeIds: readonly string[];
  /** In the order in which they completed. */
  readonly operations: readonly Operation[];
  readonly events: readonly Event[];
  readonly protocolProblems: readonly ProtocolProblem[];
  readonly outputs: readonly Output[];
  /** Whether the nodes sent each other so many messages that the run dropped some. */
  readonly isEndless: boolean;
  /** Why the run was cut short, if it was. */
  readonly stopped: Stop | undefined;
}

/** The reason for an early end of a run. `text` is one sentence, or begins with one. */
export type Stop = { readonly text: string } & (
  | ({ readonly kind: 'exit'; readonly node: string } & Exit)
  /** A node did not accept init, or what sets it up. */
  | { readonly kind: 'refusal'; readonly node: string; readonly reply: Body | undefined }
  /** A node broke the protocol so badly that the run cannot go on. */
  | { readonly kind: 'protocol' }
  | { readonly kind: 'interrupted' }
);

export const INTERRUPTED: Stop = { kind: 'interrupted', text: 'interrupted' };

export type Event =
  | { readonly kind: 'begun'; readonly node: string; readonly f: string; readonly fields: Fields }
  | { readonly kind: 'ended'; readonly operation: Operation }
  | { readonly kind: 'message'; readonly delivery: Delivery }
  | { readonly kind: 'step'; readonly step: Control }
  | { readonly kind: 'settle'; readonly ms: number };

export const plainSteps = ['heal', 'rest', 'wait', 'delay-told'] as const;
/** Faults are named as in `--nemesis`. */
export const nodeSteps = ['partition', 'isolate-store', 'kill', 'wait'] as const;

/** A step of a plan that is no request. */
export type Control =
  /** A partition can cut off `others` together with the node. */
  | { readonly f: (typeof nodeSteps)[number]; readonly node: string; readonly others?: readonly string[] }
  /** `delay-told`: messages between nodes arrive late, until a request is answered. */
  | { readonly f: (typeof plainSteps)[number] }
  /** The steps behind it in its group begin so much later. */
  | { readonly f: 'pause'; readonly ms: number }
  /** The message with this number among those between servers is lost. */
  | { readonly f: 'lose'; readonly message: number }
  /** It takes so long, and holds up those behind it. Without a time, it arrives after later ones. */
  | { readonly f: 'delay'; readonly message: number; readonly ms: number | undefined }
  | Generated;

/** A step in which the workload's generator draws the requests. */
export type Generated =
  /** For so long, with the clients and the rate of the course. */
  | { readonly f: 'load'; readonly ms: number }
  /** So many, as fast as they are answered; with so many clients at each node, or as many as the course has. */
  | { readonly f: 'burst'; readonly requests: number; readonly clients: number | undefined };

export type Fields = Readonly<Record<string, unknown>>;

/** As in Jepsen. `ok`: it succeeded; `fail`: it did not happen and never will; `info`: it may have happened, or may yet. */
export type Outcome = 'ok' | 'fail' | 'info';

/** Why a request did not succeed. */
export type Failure =
  | { readonly kind: 'timeout' }
  | { readonly kind: 'error'; readonly reply: Body }
  | { readonly kind: 'malformed' };

/** How a request ended for its client. */
export interface Completion {
  readonly outcome: Outcome;
  /** What the node returned, if the outcome is `ok` and the reply has a result. */
  readonly value?: unknown;
  readonly failure?: Failure | undefined;
  /** The failure in words. */
  readonly error?: string | undefined;
}

export interface Moment {
  /** The place among the events of the trace. It orders events within one millisecond, too. */
  readonly index: number;
  /** Milliseconds since the run began. */
  readonly timeMs: number;
}

/** A request of a client. */
export interface Invocation {
  /** The logical client. After a request without success, a new process takes its place. */
  readonly process: number;
  readonly node: string;
  /** The name of the request in its workload. */
  readonly f: string;
  /** Its body, without type and id. */
  readonly fields: Fields;
  /** Whether it was invoked after all faults had healed and the cluster had settled. */
  readonly final: boolean;
  /** Whether Maelstrom would not have invoked it. */
  readonly extra?: boolean | undefined;
}

export interface Operation extends Invocation, Completion {
  readonly invoked: Moment;
  readonly completed: Moment;
}

/** A node's breach of the protocol. */
export interface ProtocolProblem {
  readonly node: string;
  readonly timeMs: number;
  /**
   * A line that is no message, a message from or to a wrong name, one before init, a reply that came too late, or a second one
   * to init.
   */
  readonly kind: 'line' | 'source' | 'destination' | 'early' | 'late' | 'init';
  /** Completes a sentence that begins with the node. */
  readonly text: string;
  /** The receiver that does not exist, for the kind `destination`. */
  readonly dest?: string;
  /** Whether the node was silenced for it. */
  readonly silenced: boolean;
}

/** The output of a node when the run ended. Killed, silenced and paused nodes are left out. */
export interface Output {
  readonly node: string;
  /** Messages that it sent since it was started. */
  readonly sent: number;
  /** When it sent the last one, or was started. */
  readonly lastSentMs: number;
  /** Messages of clients that it has received since. */
  readonly unanswered: number;
  /** The beginning of a line that had not ended. */
  readonly unfinished: Unfinished | undefined;
  /** The last error in its stderr. */
  readonly error?: string | undefined;
  /** Whether the last message to it waits on its stdin. */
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

  /** Keeps all operations, and the first `maxMessages` messages. With none, it keeps no events at all. */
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
    // Spreading would take as long as the rest of a simulated operation.
    const { process, node, f, fields, final, extra } = invocation;
    const completed = { index: this.#places, timeMs: this.#clock.nowMs() };
    // prettier-ignore
    const operation = { process, node, f, fields, final, extra, invoked, completed, outcome, value, failure, error };
    this.operations.push(operation);
    this.note({ kind: 'ended', operation });
    return operation;
  }

  /** Whether further messages are left out. */
  get isFull(): boolean {
    return this.#messagesLeft <= 0;
  }

  /** Makes ordinary operations of the final ones so far: the cluster settles for longer, and is asked again. */
  retractFinals(): void {
    for (const operation of this.operations) Object.assign(operation, { final: false });
  }

  message(delivery: Delivery): void {
    if (this.#messagesLeft-- > 0) this.note({ kind: 'message', delivery });
  }
}

export const deliveriesIn = (events: readonly Event[]): Delivery[] =>
  events.flatMap((event) => (event.kind === 'message' ? [event.delivery] : []));
