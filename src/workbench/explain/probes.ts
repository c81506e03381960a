/** Sends a program requests from each challenge, and records how the program reacts. It draws no conclusions. */
import type { Body, Message, OutgoingBody } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import { exitReason } from '../causes/stderr.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { missingHandlerIn } from '../facts/facts.ts';
import { messagesOf } from '../facts/messages.ts';
import { isNode } from '../hosts/addresses.ts';
import type { Hosts } from '../hosts/host.ts';
import type { Field } from '../run/client.ts';
import { type Plan, planFrom, type Step } from '../run/plan.ts';
import type { PlanOptions, PlanTrace } from '../run/planned-run.ts';
import type { Context } from './context.ts';
import { Queue } from './scheduler.ts';
import { playStepped } from './stepped.ts';

/** How long to wait for the reply to a probe. */
const PROBE_TIMEOUT_MS = 1000;
const AT_ONCE = 4;
/**
 * How long a node gets to finish what it does after init, such as creating its key in a store. The number is not round,
 * so that the next request does not coincide with one of the node's timers.
 */
const AFTER_INIT_MS = 137;
/** A request of a type that no program knows. */
const NONSENSE = { type: 'no_such_request', no_such_field: 1 };

/** A test of whether a node knows the type of `request`. */
export interface Probe {
  /** The requests that the node gets before `request`, such as `topology` for a broadcast. */
  readonly setUp: readonly OutgoingBody[];
  readonly request: OutgoingBody;
  /** The field in which the reply to `request` should carry its result. */
  readonly returns?: Field | undefined;
}

/** How a node treated a request that it received. */
export interface Reaction {
  readonly request: OutgoingBody;
  readonly reply: Body | undefined;
  /** What happened if there was no reply: the node exited saying that it has no handler, exited, or stayed silent. */
  readonly fate: 'no handler' | 'exited' | 'silent';
  /** If the node exited, the quoted reason from its stderr. Undefined if stderr gives no reason. */
  readonly reason: string | undefined;
}

/** Returns a probe for each request type in the stage's simplest plan. Probes that return a result come first. */
export function probesOf(stage: Challenge): Probe[] {
  const steps = planFrom(`${stage.first[0]}, ${stage.last} n0`, stage)?.steps.flat() ?? [];
  const asks = new Map(
    steps.flatMap((step) => (step.f === 'ask' ? [[step.request, step.fields([])] as const] : [])),
  );
  const setUp = [stage.setUp?.(['n0'], {}) ?? []].flat();
  return [...asks]
    .map(([type, fields]) => ({
      setUp,
      request: { ...fields, type },
      returns: stage.requests[type]?.returns,
    }))
    .toSorted((a, b) => Number(!a.returns) - Number(!b.returns));
}

type ProbeHosts = Hosts & Pick<Context, 'stop' | 'onExit'>;

/**
 * Gets a program's reactions with few process starts, because a start can be slow. One node gets the requests of all
 * probes, in the shared run. Only if that node exits or hangs does each probe need a node of its own.
 */
export class Prober {
  readonly #hosts: ProbeHosts;
  readonly #queue = new Queue(AT_ONCE);
  /** The reactions in the shared run. The map is empty if the node did not survive that run. */
  readonly #shared: ReadonlyMap<Probe, readonly Reaction[]>;
  /** The reaction to the nonsense request in the shared run. */
  readonly #unknown: Reaction;
  #unknownAlone: Promise<readonly Reaction[]> | undefined;

  private constructor(hosts: ProbeHosts, shared: ReadonlyMap<Probe, readonly Reaction[]>, unknown: Reaction) {
    this.#hosts = hosts;
    this.#shared = shared;
    this.#unknown = unknown;
  }

  /**
   * Starts one node, sends it the requests of all probes, and resolves with a `Prober` that holds the node's reactions.
   * Resolves with undefined if the program does not answer `init`.
   */
  static async start(probes: readonly Probe[], hosts: ProbeHosts): Promise<Prober | undefined> {
    // The node gets all the requests twice. A reply in the second round shows that no request crashed or blocked it.
    const round = [NONSENSE, ...probes.flatMap(requestsOf)];
    const reactions = await reactionsTo([...round, ...round], hosts, 'together');
    const [unknown, ...toProbes] = reactions.slice(0, round.length);
    if (unknown === undefined) return undefined;
    const byProbe = new Map(probes.map((probe) => [probe, toProbes.splice(0, requestsOf(probe).length)]));
    const secondRound = reactions.slice(round.length);
    const hasSurvived = unknown.fate === 'silent' && secondRound.some(({ reply }) => reply !== undefined);
    return new Prober(hosts, hasSurvived ? byProbe : new Map(), unknown);
  }

  /** Resolves with the reactions to the requests of a probe, from the shared run if the node survived that run. */
  async reactions(probe: Probe): Promise<readonly Reaction[]> {
    return this.#shared.get(probe) ?? this.reactionsAlone(probe);
  }

  /**
   * Starts a fresh node, and sends it only the requests of this probe, one at a time. Resolves with the node's reaction
   * to each request. If a request gets no reply, its reaction is the last one in the list.
   */
  reactionsAlone(probe: Probe): Promise<readonly Reaction[]> {
    return this.#queue.run(() => reactionsTo(requestsOf(probe), this.#hosts, 'in turn'));
  }

  /**
   * Whether a node sends a message to a store or a node after the probe's request, before it replies. This needs a run of
   * its own, because a message in the shared run cannot be traced to a request.
   */
  async sendsMessageAt(probe: Probe): Promise<boolean> {
    const sent: Message[] = [];
    const steps: Plan['steps'] = [[{ f: 'pause', ms: AFTER_INIT_MS }], ...requestsOf(probe).map(stepsFor)];
    const { protocolProblems } = await this.#queue.run(() =>
      runOnOneNode(steps, { ...this.#hosts, onSend: (message) => void sent.push(message) }),
    );
    const asked = sent.findLastIndex(({ src }) => isClient(src));
    // The run can end during the pause, before the node has got the request.
    if (asked === -1 || sent[asked]?.body['type'] === 'init') return false;
    const next = sent.slice(asked).find(({ src }) => isNode(src));
    // A message to a destination that this run lacks, such as n1, is not in `sent`. It only shows as a protocol problem.
    return next === undefined
      ? protocolProblems.some(({ kind }) => kind === 'destination')
      : !isClient(next.dest);
  }

  /**
   * Resolves with the reaction to a request of an unknown type. If the node of the shared run exited or hung without
   * replying to that request, any of the other requests may have been the reason. A fresh node then gets the nonsense
   * request alone.
   */
  async unknown(): Promise<Reaction> {
    if (this.#shared.size > 0 || this.#unknown.reply !== undefined) return this.#unknown;
    this.#unknownAlone ??= this.reactionsAlone({ setUp: [], request: NONSENSE });
    const [reaction] = await this.#unknownAlone;
    return reaction ?? this.#unknown;
  }

  /**
   * Like `unknown`, but saves a process start if the node of the shared run exited with "no handler". That is nearly
   * always its reaction to the nonsense request, which came first. But the node may also have logged those words and
   * exited at a later request.
   */
  async likelyUnknown(): Promise<Reaction> {
    return this.#unknown.fate === 'no handler' ? this.#unknown : this.unknown();
  }
}

const requestsOf = ({ setUp, request }: Probe): OutgoingBody[] => [...setUp, request];

const stepsFor = ({ type, ...fields }: OutgoingBody): Step[] => [
  { f: 'ask', node: 'n0', request: type, fields: () => fields },
  { f: 'pause', ms: 2 },
];

async function runOnOneNode(
  steps: Plan['steps'],
  { onExit, ...options }: ProbeHosts & Pick<PlanOptions, 'onSend'>,
): Promise<PlanTrace> {
  const trace = await playStepped(
    { text: '', steps },
    {
      ...options,
      cluster: { ...counter, nodes: 1 },
      storeModel: 'latest',
      settleMs: undefined,
      timeoutMs: PROBE_TIMEOUT_MS,
    },
  );
  // Many correct programs exit at a request that they do not know, so only an exit before any request is reported.
  if (!trace.hasStarted && trace.stopped?.kind === 'exit') onExit?.({ ...trace.stopped, plan: '' });
  return trace;
}

/**
 * Starts a node, sends it the requests, and resolves with a reaction for each request that was sent. With `in turn`,
 * each request waits for the previous reply. The result is empty if the node does not answer init.
 */
async function reactionsTo(
  requests: readonly OutgoingBody[],
  hosts: ProbeHosts,
  order: 'together' | 'in turn',
): Promise<Reaction[]> {
  const asks = requests.map(stepsFor);
  const trace = await runOnOneNode(order === 'in turn' ? asks : [asks.flat()], hosts);
  const { events, stopped, hasStarted } = trace;
  if (!hasStarted) return [];
  const fate = stopped?.kind !== 'exit' ? 'silent' : missingHandlerIn(trace) ? 'no handler' : 'exited';
  const reason = exitReason(trace);
  const { all, exchanges, replies } = messagesOf(events);
  const asked = exchanges.filter(({ request }) => isClient(request.src) && request.body['type'] !== 'init');
  const reactions = requests.map((request, at): Reaction => {
    const sent = asked[at]?.request;
    // A reply without a valid in_reply_to still shows that the program knows the request.
    const stray =
      sent && all.find((each) => each.dest === sent.src && each.id > sent.id && !replies.has(each));
    return { request, reply: (asked[at]?.replies[0] ?? stray)?.exact.body, fate, reason };
  });
  return order === 'in turn' ? upToUnanswered(reactions) : reactions;
}

/** Returns the reactions up to and including the first one without a reply. */
export function upToUnanswered(reactions: readonly Reaction[]): Reaction[] {
  const unanswered = reactions.findIndex(({ reply }) => reply === undefined);
  return reactions.slice(0, unanswered === -1 ? undefined : unanswered + 1);
}
