/**
 * Detects which challenges a program implements, by sending it requests from each of them.
 *
 * Programs handle an unknown request in many ways: they exit, return an error, stay silent, or even acknowledge it. So
 * we first send a nonsense request. A program knows a request type if it treats that type differently. Starting a
 * process can be slow, so one process gets all the requests unless it exits or hangs.
 *
 * A program can also know a request without implementing it. For example, the programs of a Rust project can share one
 * message enum for the whole course, and exit at each other's requests. So if a program returns results for one
 * challenge, and exits at every request that we try of another, that other challenge is skipped.
 */
import type { Body, OutgoingBody } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challenges, numberOf, otherWorkloads } from '../challenges/course.ts';
import { missingHandlerIn } from '../facts/facts.ts';
import { messagesOf } from '../facts/messages.ts';
import type { Hosts } from '../hosts/host.ts';
import type { Field } from '../run/client.ts';
import { planFrom, type Step } from '../run/plan.ts';
import { isEqual } from '../run/services.ts';
import type { Context } from './context.ts';
import { Queue } from './scheduler.ts';
import { playStepped } from './stepped.ts';

/** A challenge that is not judged, because the program exited at each of its requests that we tried. */
export interface SkippedChallenge {
  /** The value of `--challenge` that judges it, such as 5. */
  readonly name: string;
  /** The types of the requests. */
  readonly requests: readonly string[];
}

export type Recognition = Workloads & { readonly skipped?: readonly SkippedChallenge[] };

type Workloads =
  /**
   * The challenges that the program implements, each as a list of stages. If it implements none, it is assumed to be a
   * counter.
   */
  | { readonly kind: 'course'; readonly challenges: readonly (readonly Challenge[])[] }
  /** The program implements a Maelstrom workload that is not part of the course. */
  | { readonly kind: 'other'; readonly workload: string };

/** How long to wait for the reply to a probe. */
const PROBE_TIMEOUT_MS = 1000;
const AT_ONCE = 4;
const NONSENSE = { type: 'no_such_request', no_such_field: 1 };

/** How a node treated a request. */
interface Reaction {
  readonly request: OutgoingBody;
  readonly reply: Body | undefined;
  /** What happened if there was no reply: the node exited saying that it has no handler, exited, or stayed silent. */
  readonly fate: 'no handler' | 'ended' | 'silent';
}

/** A test of whether a node knows the last of `requests`. Any earlier requests set the node up, as `topology` does. */
interface Probe {
  readonly requests: readonly OutgoingBody[];
  /** The field in which the reply to the last request should carry its result. */
  readonly returns?: Field | undefined;
}

/**
 * Starts a node and sends it the requests. If `waits` is true, each request waits for the previous reply. Resolves with
 * undefined if the node does not answer init.
 */
async function reactionsTo(
  requests: readonly OutgoingBody[],
  { onExit, ...hosts }: Hosts & Pick<Context, 'stop' | 'onExit'>,
  waits: boolean,
): Promise<readonly Reaction[] | undefined> {
  const asks = requests.map(({ type, ...fields }): Step[] => [
    { f: 'ask', node: 'n0', request: type, fields: () => fields },
    { f: 'pause', ms: 2 },
  ]);
  const { events, stopped, hasStarted } = await playStepped(
    { text: '', steps: waits ? asks : [asks.flat()] },
    {
      ...hosts,
      cluster: { ...counter, nodes: 1 },
      storeModel: 'latest',
      settleMs: undefined,
      timeoutMs: PROBE_TIMEOUT_MS,
    },
  );
  // Many correct programs exit at a request that they do not know, so only an exit before any request is reported.
  if (!hasStarted && stopped?.kind === 'exit') onExit?.({ ...stopped, plan: '' });
  if (!hasStarted) return undefined;
  const fate = stopped?.kind !== 'exit' ? 'silent' : missingHandlerIn({ stopped }) ? 'no handler' : 'ended';
  const { all, exchanges, replies } = messagesOf(events);
  const asked = exchanges.filter(({ request }) => isClient(request.src) && request.body['type'] !== 'init');
  return requests.map((request, at) => {
    const sent = asked[at]?.request;
    // A reply without a valid in_reply_to still shows that the program knows the request.
    const stray =
      sent && all.find((each) => each.dest === sent.src && each.id > sent.id && !replies.has(each));
    return { request, reply: (asked[at]?.replies[0] ?? stray)?.exact.body, fate };
  });
}

/**
 * Summarizes a reaction without the request's own type and values, so that reactions to different requests can be
 * compared. If `isMirror` is true, the program copies request fields into its replies, and those are ignored.
 */
function shapeOf({ request, reply, fate }: Reaction, isMirror: boolean): string {
  if (reply === undefined) return fate;
  if (reply['type'] === 'error') return `error ${String(reply['code'])}`;
  const fields = Object.keys(reply).filter(
    (key) => key !== 'msg_id' && !(isMirror && isEqual(reply[key], request[key])),
  );
  return [reply['type'] === `${request.type}_ok` ? 'ok' : reply['type'], ...fields.toSorted()].join();
}

/** Returns a probe for each request type in the stage's simplest plan. Probes that return a result come first. */
function probesOf(stage: Challenge): Probe[] {
  const steps = planFrom(`${stage.first[0]}, ${stage.last} n0`, stage)?.steps.flat() ?? [];
  const asks = new Map(
    steps.flatMap((step) => (step.f === 'ask' ? [[step.request, step.fields([])] as const] : [])),
  );
  const setUp = stage.setUp?.(['n0'], {}) ?? [];
  return [...asks]
    .map(([type, fields]) => ({
      requests: [setUp, { ...fields, type }].flat(),
      returns: stage.requests[type]?.returns,
    }))
    .toSorted((a, b) => Number(!a.returns) - Number(!b.returns));
}

/** Evaluates the reactions to a probe, by comparing them with `unknown`, the reaction to a nonsense request. */
function findingOf({ requests, returns }: Probe, reactions: readonly Reaction[], unknown: Reaction) {
  const isMirror = unknown.reply?.['no_such_field'] !== undefined;
  // Skip a request that follows an unanswered one, because the node may have exited before it was sent.
  const known = reactions
    .filter((_, at) => at === 0 || reactions[at - 1]?.reply !== undefined)
    .filter((each) => shapeOf(each, isMirror) !== shapeOf(unknown, isMirror));
  const last = reactions.at(-1);
  const { in_reply_to: _, msg_id: __, ...fields } = last?.reply ?? {};
  const hasResult = returns?.valueOf(fields[returns.name]) !== undefined;
  const isKnown = last !== undefined && known.includes(last);
  // A result of the right type in the wrong field earns half a point. It distinguishes a broadcast from a counter,
  // which both have `read`.
  const isMisnamed =
    known.length > 0 && Object.values(fields).some((value) => returns?.valueOf(value) !== undefined);
  const score = known.length + (isMisnamed ? 0.5 : 0);
  const onlyExits = reactions.every(({ reply, fate }) => reply === undefined && fate !== 'silent');
  return {
    type: requests.at(-1)?.type,
    onlyExits,
    hasResult,
    isKnown,
    isSolved: hasResult && isKnown,
    score,
  };
}

export async function recognise(
  given: Hosts & Pick<Context, 'onExit'>,
  stop: AbortSignal,
): Promise<Recognition> {
  const hosts = { ...given, stop };
  const candidates = challenges
    .map((stages) => stages.filter(({ hasLimits }) => !hasLimits))
    .map((stages) => ({ stages, probes: probesOf(stages[0] ?? counter) }));
  // One node gets all the requests twice. A reply in the second round shows that no request crashed or blocked it.
  const round = [NONSENSE, ...candidates.flatMap(({ probes }) => probes.flatMap(({ requests }) => requests))];
  const together = await reactionsTo([...round, ...round], hosts, false);
  const [unknown] = together ?? [];
  // If init fails, probing again is pointless and could take another 10 s, because init is the same in all challenges.
  if (together === undefined || unknown === undefined) return { kind: 'course', challenges: [[counter]] };
  const hasSurvived = unknown.fate === 'silent' && together.slice(round.length).some(({ reply }) => reply);

  const queue = new Queue(AT_ONCE);
  const alone = async (requests: readonly OutgoingBody[]): Promise<readonly Reaction[]> =>
    (await queue.run(() => reactionsTo(requests, hosts, true))) ?? [];
  // The reaction to the nonsense request is the reference that shows how the program treats an unknown type. If the
  // node exited or hung without replying to that request, any of the other requests may have been the reason, because
  // all were sent together. In that case, a fresh node gets the nonsense request alone, unless the node's error already
  // shows that it lacks a handler.
  const isClear = hasSurvived || unknown.reply !== undefined || unknown.fate === 'no handler';
  const reference = isClear ? Promise.resolve([unknown]) : alone([NONSENSE]);
  const findingsOf = (probes: readonly Probe[]) =>
    Promise.all(
      probes.map(async (probe) => {
        const from = round.indexOf(probe.requests[0] ?? NONSENSE);
        const reactions = hasSurvived
          ? together.slice(from, from + probe.requests.length)
          : alone(probe.requests);
        const [own, [other = unknown]] = await Promise.all([reactions, reference]);
        return findingOf(probe, own, other);
      }),
    );
  const firsts = await findingsOf(candidates.flatMap(({ probes }) => probes.slice(0, 1)));
  const isAnySolved = firsts.some(({ isSolved }) => isSolved);
  const all = await Promise.all(
    candidates.map(async ({ stages, probes }, at) => {
      const first = firsts.slice(at, at + 1);
      const isOpen = !isAnySolved || first.some(({ isKnown, isSolved }) => isKnown && !isSolved);
      return { stages, findings: [...first, ...(await findingsOf(isOpen ? probes.slice(1) : []))] };
    }),
  );
  // A challenge also counts if the program knows all its requests but returns no valid result. Requests that belong to
  // a challenge with valid results are excluded, because counters and broadcasts both have `read`.
  const claimed = new Set(
    all.flatMap(({ findings }) => findings.flatMap((each) => (each.isSolved ? [each.type] : []))),
  );
  const isUnclaimed = ({ findings }: (typeof all)[number]): boolean =>
    claimed.size > 0 &&
    findings.length > 1 &&
    findings.every(({ isKnown, type }) => isKnown && !claimed.has(type));
  const answered = all.filter((each) => each.findings.some(({ isSolved }) => isSolved) || isUnclaimed(each));

  const isLike = ({ stages }: (typeof all)[number], like: string | undefined): boolean =>
    stages[0]?.workloads[0] === like;
  const others = await Promise.all(
    otherWorkloads.map(async (other) => {
      const { write, read, gets, like } = other;
      if (answered.length > 0 && !answered.some((each) => isLike(each, like))) return [];
      const reply = (await alone([write, read])).at(-1)?.reply;
      return Object.entries(gets).every(([field, value]) => isEqual(reply?.[field], value)) ? [other] : [];
    }),
  );
  const [other] = others.flat();
  const inCourse = answered.filter((each) => !isLike(each, other?.like));
  const sure = inCourse.filter(({ findings }) => !findings.every(({ onlyExits }) => onlyExits));
  const skipped = inCourse
    .filter((each) => !sure.includes(each))
    .map(({ stages, findings }) => ({
      name: numberOf(stages[0] ?? counter),
      requests: findings.flatMap(({ type }) => type ?? []),
    }));
  if (sure.length > 0) return { kind: 'course', challenges: sure.map(({ stages }) => stages), skipped };
  if (other !== undefined) return { kind: 'other', workload: other.name, skipped };
  // Nothing matched clearly, so choose the closest challenge. Some programs give the same reply to every request.
  const scoreOf = ({ findings }: (typeof all)[number]): number =>
    findings.reduce((sum, { score }) => sum + score, 0);
  const [likeliest] = all.filter((each) => scoreOf(each) > 0).toSorted((a, b) => scoreOf(b) - scoreOf(a));
  const alike = all.find(({ findings }) => findings.some(({ hasResult }) => hasResult));
  return { kind: 'course', challenges: [(likeliest ?? alike)?.stages ?? [counter]] };
}
