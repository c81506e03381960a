/**
 * Manages the nodes of a run, and checks that their messages follow Maelstrom's protocol.
 *
 * It starts each node and sends it `init`, and it kills, restarts and pauses nodes when a fault requires that. Each
 * start of a node is called an incarnation. As in Maelstrom, an incarnation that seriously violates the protocol is
 * silenced, which means that all its further output is ignored.
 */
import type { Body, Message } from '../../common/message.ts';
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { NodeControl } from '../../common/sim/faults/fault.ts';
import { isClient, type Network } from '../../common/sim/network.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import { type Exit, type Host, INIT_TIMEOUT_MS, type StartHost } from '../hosts/host.ts';
import { CLIENT_TIMEOUT_MS } from './client.ts';
import type { ExitStop, Output, ProtocolProblem, Stop } from './trace.ts';
import { shown, shownInFull } from './words.ts';

const INIT_ID = 1;
/**
 * The longest time for which the client that sent `init` stays on the network after the reply. A second reply to `init`
 * is harmless while that client is still there, and silences the node afterwards. In Maelstrom, an immediate second
 * reply still reaches the client in about four of ten cases.
 */
const MAX_STAY_MS = 10;

interface NodesOptions {
  readonly nodeIds: readonly string[];
  readonly network: Network;
  readonly clock: Clock;
  readonly startHost: StartHost;
  /**
   * Whether a node is silenced if it replies to a client that has left the network. If false, the reply is just
   * dropped.
   */
  readonly lateRepliesSilence: boolean;
  /**
   * Chooses how long each client that sent `init` stays on the network after the reply. If undefined, these clients
   * always stay for the maximum time, so that no node is silenced by chance.
   */
  readonly random?: Random;
  /** Overrides `MAX_STAY_MS`, the longest time for which a client that sent `init` stays after the reply. */
  readonly maxStayMs?: number | undefined;
  /**
   * Returns when the latest fault ended, on the run's clock. Returns Infinity while a fault is active, and -Infinity
   * before the first fault.
   */
  readonly lastFaultMs?: () => number;
  /** Called when a node violates the protocol in a way that does not end a run in Maelstrom. */
  readonly onProtocolProblem?: ((problem: ProtocolProblem) => void) | undefined;
  /** Called when the run cannot continue, because a node has exited, has not accepted `init` or writes too much. */
  readonly onStop: (stop: Stop) => void;
  /** Called once for each node that exits by itself, even if that is not the reason why the run ends. */
  readonly onExit?: (exit: ExitStop) => void;
}

/**
 * A node counts as flooding the network if it sends more than this many messages, plus `MESSAGES_PER_MESSAGE` for each
 * message that it has received. Correct nodes stay far below that.
 */
export const UNPROMPTED_MESSAGES = 10_000;
export const MESSAGES_PER_MESSAGE = 1000;

/** The state of one node from the time when it is started until it is killed. */
interface Incarnation {
  readonly host: Host;
  /** Holds back client requests until the node has answered `init`. */
  readonly requests: Gate;
  /** The network name of the client that sends `init` to this node. */
  readonly initialiser: string;
  /** Stops waiting for the reply to `init`. It is called when the node is killed. */
  abandonInit: () => void;
  hasAnsweredInit: boolean;
  /** Whether a problem has already been reported for output that the workbench ignores. It is reported only once. */
  hasIgnoredText: boolean;
  paused: boolean;
  /** When the node last became able to work: the time of its reply to `init`, or the end of its latest pause. */
  resumedMs: number;
  silenced: boolean;
  /** The number of messages that the node has sent. `received` counts the messages delivered to it by others. */
  sent: number;
  received: number;
  lastSentMs: number;
  /** The number of client requests that the node has received since it last sent a message. */
  unanswered: number;
  /** For each client, the time at which the node received that client's latest request. */
  readonly askedMs: Map<string, number>;
}

export class Nodes implements NodeControl {
  /** The state of each node's output at the end of the run. It is empty until `killAll` fills it in. */
  outputs: readonly Output[] = [];
  readonly protocolProblems: ProtocolProblem[] = [];
  readonly #options: NodesOptions;
  readonly #running = new Map<string, Incarnation>();
  readonly #ending: Promise<void>[] = [];
  readonly #initialising: Promise<void>[] = [];
  /** For each client whose request has timed out, the time of that timeout on the run's clock. */
  readonly #gaveUpMs = new Map<string, number>();
  #haveEnded = false;

  constructor(options: NodesOptions) {
    this.#options = options;
  }

  /** Starts all nodes. */
  start(): void {
    for (const nodeId of this.#options.nodeIds) this.restart(nodeId);
  }

  /** Resolves when every running node has replied to init. */
  async ready(): Promise<void> {
    await Promise.all(this.#initialising.splice(0));
  }

  get hasAnyAnsweredInit(): boolean {
    return [...this.#running.values()].some(({ hasAnsweredInit }) => hasAnsweredInit);
  }

  /** Records that a client's request has timed out, so that a later reply to that client counts as late. */
  gaveUp(client: string): void {
    this.#gaveUpMs.set(client, this.#options.clock.nowMs());
  }

  kill(nodeId: string): void {
    this.#options.network.detach(nodeId);
    const incarnation = this.#running.get(nodeId);
    this.#running.delete(nodeId);
    if (incarnation === undefined) return;
    incarnation.abandonInit();
    this.#ending.push(incarnation.host.kill());
  }

  restart(nodeId: string): void {
    // Do not start a node after `killAll`. A step that was still in progress would otherwise leave a process behind.
    if (this.#running.has(nodeId) || this.#haveEnded) return;
    const { network, clock, startHost, onStop, onExit } = this.#options;
    let exited: ExitStop | undefined;
    const recordExit = (text: string, exit: Exit): ExitStop => {
      if (exited !== undefined) return exited;
      exited = { kind: 'exit', node: nodeId, text: `${nodeId} ${text}`, ...exit };
      onExit?.(exited);
      return exited;
    };
    const host = startHost(nodeId, {
      onMessage: (message) => {
        if (!incarnation.silenced) this.#forward(nodeId, incarnation, message);
      },
      onGarbage: (text) => this.#report(nodeId, incarnation, { kind: 'line', text, silenced: true }),
      onIgnored: (text) => {
        if (!incarnation.hasIgnoredText)
          this.#report(nodeId, incarnation, { kind: 'line', text, silenced: false });
        incarnation.hasIgnoredText = true;
      },
      onOverLimit: (text) => onStop({ kind: 'limit', text: `${nodeId} ${text}` }),
      onEnd: (text, exit) => {
        incarnation.silenced = true;
        onStop(recordExit(text, exit));
      },
      onEndSeen: recordExit,
    });
    const incarnation: Incarnation = {
      host,
      requests: new Gate(),
      initialiser: network.nextClientName(),
      abandonInit: () => {},
      hasAnsweredInit: false,
      hasIgnoredText: false,
      paused: false,
      resumedMs: -Infinity,
      silenced: false,
      sent: 0,
      received: 0,
      lastSentMs: clock.nowMs(),
      unanswered: 0,
      askedMs: new Map(),
    };
    this.#running.set(nodeId, incarnation);
    const deliver = (message: Message): void => {
      if (message.src !== nodeId) incarnation.received++;
      if (isClient(message.src)) {
        incarnation.unanswered++;
        incarnation.askedMs.set(message.src, clock.nowMs());
      }
      host.deliver(message);
    };
    const { requests, initialiser } = incarnation;
    requests.close();
    network.attach(nodeId, (message) => {
      if (requests.isOpen || !isClient(message.src) || message.src === initialiser) deliver(message);
      else requests.pass(() => deliver(message));
    });
    this.#initialising.push(this.#init(nodeId, incarnation));
  }

  pause(nodeId: string): void {
    const incarnation = this.#running.get(nodeId);
    if (incarnation === undefined) return;
    incarnation.paused = true;
    incarnation.host.pause();
  }

  resume(nodeId: string): void {
    const incarnation = this.#running.get(nodeId);
    if (incarnation === undefined) return;
    incarnation.paused = false;
    incarnation.resumedMs = this.#options.clock.nowMs();
    incarnation.host.resume();
  }

  /** Kills all nodes and prevents further restarts. Resolves when all of them have exited. */
  async killAll(): Promise<void> {
    this.#haveEnded = true;
    this.outputs = [...this.#running].flatMap(([node, incarnation]) => this.#outputOf(node, incarnation));
    for (const nodeId of this.#running.keys()) this.kill(nodeId);
    await Promise.all(this.#ending);
  }

  /**
   * Checks a message that a node has sent and reports any protocol violation. Sends the message on if it is
   * deliverable.
   */
  #forward(nodeId: string, incarnation: Incarnation, message: Message): void {
    const { nodeIds, network, clock, lateRepliesSilence, onStop } = this.#options;
    const { src, dest } = message;
    const { received } = incarnation;
    incarnation.sent++;
    incarnation.lastSentMs = clock.nowMs();
    incarnation.unanswered = 0;
    if (incarnation.sent > UNPROMPTED_MESSAGES + MESSAGES_PER_MESSAGE * received) {
      incarnation.silenced = true;
      const text = `${nodeId} floods the network: it sent ${incarnation.sent} messages and received ${received}`;
      onStop({ kind: 'protocol', text });
      return;
    }
    // A node that has been killed is still a valid destination, because the other nodes cannot know that it is down.
    const exists = (name: string): boolean => network.has(name) || nodeIds.includes(name);
    if (src !== nodeId) {
      const isEarly = src === '' && !incarnation.hasAnsweredInit && dest !== incarnation.initialiser;
      const name = src === '' ? 'without src' : `as ${shown(src)}`;
      const text = `sent a message ${name}${isEarly ? ' before it had answered init' : ''}: ${shownInFull(message)}`;
      this.#report(nodeId, incarnation, { kind: isEarly ? 'early' : 'source', text, silenced: !exists(src) });
      if (incarnation.silenced) return;
    }
    const isThere = exists(dest);
    if (incarnation.hasAnsweredInit && dest === incarnation.initialiser) {
      const text = `answered init a second time: ${shownInFull(message)}`;
      if (lateRepliesSilence) this.#report(nodeId, incarnation, { kind: 'init', text, silenced: !isThere });
      return;
    }
    if (isThere) network.send(message);
    const leftMs = isThere ? this.#gaveUpMs.get(dest) : network.leftMs(dest);
    if (leftMs !== undefined) {
      this.#replyLate(nodeId, incarnation, message, leftMs, !isThere);
    } else if (!isThere) {
      const text = `sent a message to ${shown(dest)}, which does not exist: ${shownInFull(message)}`;
      this.#report(nodeId, incarnation, { kind: 'destination', dest, text, silenced: true });
    }
  }

  /**
   * Reports a reply that came too late, unless the delay was not the node's fault. `leftMs` is when the client timed
   * out or, if `hasGone` is true, when it left the network.
   */
  #replyLate(
    nodeId: string,
    incarnation: Incarnation,
    message: Message,
    leftMs: number,
    hasGone: boolean,
  ): void {
    const { clock, lateRepliesSilence } = this.#options;
    const { dest } = message;
    if (!lateRepliesSilence) return;
    // Only blame the node if it has had the request for the client's whole timeout by now. It cannot know that it was
    // paused or restarted, or that the request was delayed in the network. Measuring up to the moment when the client
    // gave up would leave the verdict to chance, because that time differs from the timeout only by the clock's jitter.
    const hasMs = Math.max(incarnation.resumedMs, incarnation.askedMs.get(dest) ?? -Infinity);
    if (clock.nowMs() - hasMs < CLIENT_TIMEOUT_MS) return;
    const lateMs = Math.ceil(clock.nowMs() - leftMs);
    const text = `replied ${lateMs} ms after ${dest} had ${hasGone ? 'gone' : 'given up'}: ${shownInFull(message)}`;
    this.#report(nodeId, incarnation, { kind: 'late', text, silenced: hasGone });
  }

  #report(node: string, incarnation: Incarnation, problem: Omit<ProtocolProblem, 'node' | 'timeMs'>): void {
    if (incarnation.silenced) return;
    incarnation.silenced = problem.silenced;
    const reported = { node, timeMs: this.#options.clock.nowMs(), ...problem };
    this.protocolProblems.push(reported);
    this.#options.onProtocolProblem?.(reported);
  }

  #outputOf(node: string, incarnation: Incarnation): readonly Output[] {
    const { host, sent, lastSentMs, unanswered, paused, silenced } = incarnation;
    if (paused || silenced) return [];
    const endedMs = this.#options.clock.nowMs();
    const unfinished = host.unfinished?.();
    const error = host.lastError?.();
    const hasUnread = host.hasUnread?.() === true;
    return [{ node, sent, lastSentMs, unanswered, unfinished, error, hasUnread, endedMs }];
  }

  /** Sends `init` to a node. Resolves when the node has answered, has been killed, or has failed to answer in time. */
  #init(nodeId: string, incarnation: Incarnation): Promise<void> {
    const { nodeIds, network, clock, random, lastFaultMs, onStop } = this.#options;
    const { host, initialiser, requests } = incarnation;
    const sentMs = clock.nowMs();
    let timer: Timer | undefined;
    return new Promise((resolve) => {
      const end = (): void => {
        timer?.cancel();
        network.detach(initialiser);
        resolve();
      };
      const fail = (text: string, reply?: Body): void => {
        end();
        onStop({ kind: 'refusal', node: nodeId, reply, text: `${nodeId} ${text}` });
      };
      // The timeout starts when the process does. A node may need other nodes or the store in order to answer, so time
      // during which a fault is active does not count either.
      const check = (): void => {
        const fromMs = Math.max(sentMs, host.spawnedMs?.() ?? sentMs, lastFaultMs?.() ?? sentMs);
        const leftMs = fromMs + INIT_TIMEOUT_MS + (host.waitForOthersMs?.() ?? 0) - clock.nowMs();
        if (leftMs <= 0) fail(`did not answer init within ${INIT_TIMEOUT_MS / 1000} s`);
        else timer = clock.after(Math.min(leftMs, INIT_TIMEOUT_MS), check);
      };
      incarnation.abandonInit = end;
      network.attach(initialiser, ({ body }) => {
        if (body['in_reply_to'] !== INIT_ID) return;
        if (body['type'] !== 'init_ok') {
          fail(`answered init with ${shownInFull(body)} instead of init_ok`, body);
          return;
        }
        incarnation.hasAnsweredInit = true;
        incarnation.resumedMs = clock.nowMs();
        requests.open();
        timer?.cancel();
        // The factor is between −1.5 and 1, so the client leaves at once in six of ten cases.
        const staysMs = (this.#options.maxStayMs ?? MAX_STAY_MS) * (2.5 * (random?.next() ?? 1) - 1.5);
        if (staysMs > 0) clock.after(staysMs, () => network.detach(initialiser));
        else network.detach(initialiser);
        resolve();
      });
      check();
      const body = { type: 'init', node_id: nodeId, node_ids: nodeIds, msg_id: INIT_ID };
      network.send({ src: initialiser, dest: nodeId, body });
    });
  }
}
