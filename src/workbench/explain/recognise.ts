/**
 * Finds out which challenges a program answers.
 *
 * Programs treat a request that they do not know in many ways: they end, send an error, stay silent, or acknowledge it. So a
 * program knows a request if it treats that one differently from a request that nobody knows.
 */
import type { Body, OutgoingBody } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challenges, otherWorkloads } from '../challenges/course.ts';
import { missingHandlerIn } from '../facts/facts.ts';
import type { Hosts } from '../hosts/host.ts';
import { planFrom, type Step } from '../run/plan.ts';
import { isEqual } from '../run/services.ts';
import { deliveriesIn } from '../run/trace.ts';
import { Queue } from './queue.ts';
import { playStepped } from './stepped.ts';

export type Recognised =
  /** Each challenge with its stages. A program that knows none is taken for a counter. */
  | { readonly kind: 'course'; readonly challenges: readonly (readonly Challenge[])[] }
  /** One of Maelstrom's workloads that the course does not have. */
  | { readonly kind: 'other'; readonly workload: string };

/** How long a program may take to show that it knows a request. */
const PROBE_TIMEOUT_MS = 1000;
const AT_ONCE = 4;
const NONSENSE = { type: 'no_such_request', no_such_field: 1 };

/** How a node treated a request. */
interface Reaction {
  readonly request: OutgoingBody;
  readonly reply: Body | undefined;
  /** Without a reply: it ended, perhaps saying that it has no handler, or it stayed silent. */
  readonly fate: 'no handler' | 'ended' | 'silent';
}

/** Sends requests to a fresh node, since many programs end at one that they do not know. */
async function reactionsTo(
  requests: readonly OutgoingBody[],
  hosts: Hosts & { readonly stop: AbortSignal },
): Promise<readonly Reaction[] | undefined> {
  const steps = requests.map(({ type, ...fields }): Step[] => [
    { f: 'ask', node: 'n0', request: type, fields: () => fields },
  ]);
  const { events, operations, stopped, hasStarted } = await playStepped(
    { text: '', steps },
    {
      ...hosts,
      cluster: { ...counter, nodes: 1 },
      storeModel: 'latest',
      settleMs: undefined,
      timeoutMs: PROBE_TIMEOUT_MS,
    },
  );
  if (!hasStarted) return undefined;
  const fate = stopped?.kind !== 'exit' ? 'silent' : missingHandlerIn({ stopped }) ? 'no handler' : 'ended';
  return requests.map((request, at) => {
    const from = operations[at]?.invoked.index ?? events.findLastIndex(({ kind }) => kind === 'begun');
    const during = at > operations.length ? [] : events.slice(from, operations[at]?.completed.index);
    const reply = deliveriesIn(during).findLast(({ message }) => isClient(message.dest))?.message.body;
    return { request, reply, fate };
  });
}

/** What is left of a reaction without the names and values of its request. */
function shapeOf({ request, reply, fate }: Reaction, isMirror: boolean): string {
  if (reply === undefined) return fate;
  if (reply['type'] === 'error') return `error ${String(reply['code'])}`;
  const fields = Object.keys(reply).filter(
    (key) => key !== 'msg_id' && !(isMirror && isEqual(reply[key], request[key])),
  );
  return [reply['type'] === `${request.type}_ok` ? 'ok' : reply['type'], ...fields.toSorted()].join();
}

/** The first and the last request of a stage's simplest run, with the field of the reply that has the result. */
function probesOf(stage: Challenge) {
  const steps = planFrom(`${stage.first[0]}, ${stage.last} n0`, stage)?.steps.flat() ?? [];
  const asks = new Map(
    steps.flatMap((step) => (step.f === 'ask' ? [[step.request, step.fields([])] as const] : [])),
  );
  const setUp = stage.setUp?.(['n0'], {});
  return [...asks].map(([type, fields]) => ({
    requests: [...(setUp === undefined ? [] : [setUp]), { ...fields, type }],
    returns: stage.requests[type]?.returns,
  }));
}

export async function recognise(hosts: Hosts, stop: AbortSignal): Promise<Recognised> {
  const queue = new Queue(AT_ONCE);
  const ask = async (requests: readonly OutgoingBody[]): Promise<readonly Reaction[]> =>
    (await queue.run(() => reactionsTo(requests, { ...hosts, stop }))) ?? [];
  // All challenges begin with the same init, and a program that fails there may take 10 s to do so.
  const [unknown] = await ask([NONSENSE]);
  if (unknown === undefined) return { kind: 'course', challenges: [[counter]] };
  const isMirror = unknown.reply?.['no_such_field'] !== undefined;
  const isKnown = (reaction: Reaction): boolean => shapeOf(reaction, isMirror) !== shapeOf(unknown, isMirror);

  const probe = async (stages: readonly Challenge[]) => {
    const probes = await Promise.all(
      probesOf(stages[0] ?? counter).map(async ({ requests, returns }) => {
        const reactions = await ask(requests);
        const last = reactions.at(-1);
        const hasResult = returns?.valueOf(last?.reply?.[returns.name]) !== undefined;
        const { in_reply_to: _, msg_id: __, ...fields } = last?.reply ?? {};
        const isMisnamed = Object.values(fields).some((value) => returns?.valueOf(value) !== undefined);
        // A request that was never sent, since the one before it ended the node, shows nothing.
        const known = reactions.filter(
          (each, at) => isKnown(each) && (at === 0 || reactions[at - 1]?.reply !== undefined),
        );
        return {
          type: last?.request.type,
          hasResult,
          // A result under another name tells a broadcast's read from a counter's.
          known: known.length + (isMisnamed && known.length > 0 ? 0.5 : 0),
          isKnown: last !== undefined && known.includes(last),
        };
      }),
    );
    const solved = probes.filter((each) => each.hasResult && each.isKnown).map(({ type }) => type);
    return { stages, probes, solved, known: probes.reduce((sum, { known }) => sum + known, 0) };
  };
  const isOther = async ({ write, read, gets }: (typeof otherWorkloads)[number]): Promise<boolean> => {
    const reply = (await ask([write, read])).at(-1)?.reply;
    return Object.entries(gets).every(([field, value]) => isEqual(reply?.[field], value));
  };
  const [all, areOthers] = await Promise.all([
    Promise.all(challenges.map((stages) => probe(stages.filter(({ hasLimits }) => !hasLimits)))),
    Promise.all(otherWorkloads.map(isOther)),
  ]);
  const other = otherWorkloads.find((_, at) => areOthers[at]);
  // Counters and broadcasts both have `read`, and nodes of one challenge may use the names of another among themselves.
  const claimed = new Set(all.flatMap(({ solved }) => solved));
  const sure = all
    .filter(({ stages }) => stages[0]?.workloads[0] !== other?.like)
    .filter(
      ({ probes, solved }) =>
        solved.length > 0 ||
        (probes.length > 1 &&
          probes.every((each) => each.isKnown && !claimed.has(each.type)) &&
          claimed.size > 0),
    );
  if (sure.length > 0) return { kind: 'course', challenges: sure.map(({ stages }) => stages) };
  if (other !== undefined) return { kind: 'other', workload: other.name };
  // Some programs answer every request as they answer their own.
  const [likeliest] = all.filter(({ known }) => known > 0).toSorted((a, b) => b.known - a.known);
  const alike = all.find(({ probes }) => probes.some(({ hasResult }) => hasResult));
  return { kind: 'course', challenges: [(likeliest ?? alike)?.stages ?? [counter]] };
}
