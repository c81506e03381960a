/**
 * Starts the nodes of a run, and enforces the protocol.
 *
 * It also sends them init, and kills and pauses them for the nemesis. Each start of a node under its id is an
 * incarnation of its own. As in Maelstrom, an incarnation that breaks the protocol is silenced: its further output is
 * ignored.
 */
import type { Body, Message } from '../../common/message.ts';
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { NodeControl } from '../../common/sim/faults/fault.ts';
import { isClient, type Network } from '../../common/sim/network.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import type { Host, StartHost } from '../hosts/host.ts';
import { toJson } from '../hosts/node-lines.ts';
import { CLIENT_TIMEOUT_MS } from './client.ts';
import type { Output, ProtocolProblem, Stop } from './trace.ts';

const INIT_TIMEOUT_MS = 10_000;
const INIT_ID = 1;
/**
 * Maelstrom's client needs a moment to leave when init has been answered. Of second answers sent at once, it still gets
 * four in ten.
 */
const MAX_STAY_MS = 10;

interface NodesOptions {
  readonly nodeIds: readonly string[];
  readonly network: Network;
  readonly clock: Clock;
  readonly startHost: StartHost;
  /** Whether a late reply, to a client that has gone, silences a node; otherwise it is lost. */
  readonly lateRepliesSilence: boolean;
  /** Decides how long the clients that send init stay. Without it, they stay longest, and no node is silenced by chance. */
  readonly random?: Random;
  /** How long they stay at most, if not as long as Maelstrom's. */
  readonly maxStayMs?: number | undefined;
  /** When the last fault ended, in ms on the run's clock: Infinity while one is active, -Infinity before the first. */
  readonly lastFaultMs?: () => number;
  /** A node broke the protocol in a way that Maelstrom does not end the run for. */
  readonly onProtocolProblem?: ((problem: ProtocolProblem) => void) | undefined;
  /** A node ended or did not start, or goes on in a way that no run can. */
  readonly onStop: (stop: Stop) => void;
}

/** More than a correct node sends unprompted, or because of one message. */
export const UNPROMPTED_MESSAGES = 10_000;
export const MESSAGES_PER_MESSAGE = 1000;

/** One start of a node under its id, until it is killed. */
interface Incarnation {
  readonly host: Host;
  /** Requests of clients wait here until the node has answered init. */
  readonly requests: Gate;
  /** The client that sends init. */
  readonly initialiser: string;
  /** Gives up waiting for the answer to init. */
  abandonInit: () => void;
  hasAnsweredInit: boolean;
  /** Whether the node has been reported for text that nobody reads. */
  hasIgnoredText: boolean;
  paused: boolean;
  /** When it was last resumed, or was ready after its start, in ms on the run's clock. */
  resumedMs: number;
  silenced: boolean;
  /** Messages that it sent, and messages from others that were delivered to it. */
  sent: number;
  received: number;
  lastSentMs: number;
  /** Messages of clients since. */
  unanswered: number;
  /** When it got the last request of each client. */
  readonly askedMs: Map<string, number>;
}

export class Nodes implements NodeControl {
  /** Known when all nodes have been killed. */
  outputs: readonly Output[] = [];
  readonly protocolProblems: ProtocolProblem[] = [];
  readonly #options: NodesOptions;
  readonly #running = new Map<string, Incarnation>();
  readonly #ending: Promise<void>[] = [];
  readonly #initialising: Promise<void>[] = [];
  /** When clients had waited in vain, in ms on the run's clock. */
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

  /** Notes that a client no longer waits for a reply. */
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
    // A step that was under way when the run stopped must not leave a process behind.
    if (this.#running.has(nodeId) || this.#haveEnded) return;
    const { network, clock, startHost, onStop } = this.#options;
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
      onEnd: (text, exit) => {
        incarnation.silenced = true;
        onStop({ kind: 'exit', node: nodeId, text: `${nodeId} ${text}`, ...exit });
      },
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

  /** Resolves when no node is running any more. */
  async killAll(): Promise<void> {
    this.#haveEnded = true;
    this.outputs = [...this.#running].flatMap(([node, incarnation]) => this.#outputOf(node, incarnation));
    for (const nodeId of this.#running.keys()) this.kill(nodeId);
    await Promise.all(this.#ending);
  }

  /** Puts a node's message on the network, unless it breaks the protocol. */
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
    // Other nodes cannot know that a node has been killed, so they can still write to it.
    const exists = (name: string): boolean => network.has(name) || nodeIds.includes(name);
    if (src !== nodeId) {
      const isEarly = src === '' && !incarnation.hasAnsweredInit && dest !== incarnation.initialiser;
      const name = src === '' ? 'without src' : `as ${src}`;
      const text = `sent a message ${name}${isEarly ? ' before it had answered init' : ''}: ${toJson(message)}`;
      this.#report(nodeId, incarnation, { kind: isEarly ? 'early' : 'source', text, silenced: !exists(src) });
      if (incarnation.silenced) return;
    }
    const isThere = exists(dest);
    if (incarnation.hasAnsweredInit && dest === incarnation.initialiser) {
      const text = `answered init a second time: ${toJson(message)}`;
      if (lateRepliesSilence) this.#report(nodeId, incarnation, { kind: 'init', text, silenced: !isThere });
      return;
    }
    if (isThere) network.send(message);
    const leftMs = isThere ? this.#gaveUpMs.get(dest) : network.leftMs(dest);
    if (leftMs !== undefined) {
      this.#replyLate(nodeId, incarnation, message, leftMs, !isThere);
    } else if (!isThere) {
      const text = `sent a message to ${dest}, which does not exist: ${toJson(message)}`;
      this.#report(nodeId, incarnation, { kind: 'destination', dest, text, silenced: true });
    }
  }

  /** The client gave up at `leftMs`, or has gone since then. */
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
    // No node can know how long it has been paused, nor how long a request waited on its way.
    const hasMs = Math.max(incarnation.resumedMs, incarnation.askedMs.get(dest) ?? -Infinity);
    if (hasMs > (this.#gaveUpMs.get(dest) ?? leftMs) - CLIENT_TIMEOUT_MS) return;
    const lateMs = Math.ceil(clock.nowMs() - leftMs);
    const text = `replied ${lateMs} ms after ${dest} had ${hasGone ? 'gone' : 'given up'}: ${toJson(message)}`;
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

  /** Sends init. Resolves when the node has answered, has been killed or has failed. */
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
        const leftMs = fromMs + INIT_TIMEOUT_MS - clock.nowMs();
        if (leftMs <= 0) fail(`did not answer init within ${INIT_TIMEOUT_MS / 1000} s`);
        else timer = clock.after(Math.min(leftMs, INIT_TIMEOUT_MS), check);
      };
      incarnation.abandonInit = end;
      network.attach(initialiser, ({ body }) => {
        if (body['in_reply_to'] !== INIT_ID) return;
        if (body['type'] !== 'init_ok') {
          fail(`answered init with ${toJson(body)} instead of init_ok`, body);
          return;
        }
        incarnation.hasAnsweredInit = true;
        incarnation.resumedMs = clock.nowMs();
        requests.open();
        timer?.cancel();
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
