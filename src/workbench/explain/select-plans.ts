/** Chooses the runs that a program has to pass: the written plans of its challenge, and generated ones. */
import { nodeNames } from '../../common/sim/network.ts';
import { shuffled, streams } from '../../common/sim/random.ts';
import { isPeerMessage } from '../facts/peer-messages.ts';
import type { Challenge, Level } from '../challenges/challenge.ts';
import { type Plan, planFrom, sharedNode } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';

/** A plan, and what a program is held to in it. */
export interface TestCase {
  readonly level: Level;
  readonly plan: Plan;
}

export const testCasesOf = (
  challenge: Challenge,
  level: Level,
  texts: readonly string[],
  beforehand = '',
): readonly TestCase[] =>
  texts.flatMap((text) => {
    const plan = planFrom(`${beforehand}${text}`, challenge);
    return plan === undefined ? [] : [{ level: levelOf(plan, challenge, level), plan }];
  });

/** The level of a plan: `clients` if it needs more clients at one node than the course has. */
export function levelOf(
  plan: Plan,
  { course: { clients = 1 } }: Challenge,
  level: Level = 'required',
): Level {
  const isCrowd = plan.steps.flat().some((step) => step.f === 'burst' && (step.clients ?? 0) > clients);
  return level === 'required' && (isCrowd || sharedNode(plan, clients) !== undefined) ? 'clients' : level;
}

const MAX_HITS = 4;

/** The plans in which one message of a plan that has passed is hit. */
export const variationsOf = (
  { variations }: Challenge,
  level: Level,
  { plan, counted }: PlanTrace,
): readonly string[] =>
  (variations?.[level] ?? [])
    .filter((variation) => variation.plan === plan.text)
    .flatMap(({ f, isHit }) =>
      counted
        .flatMap((message, index) => (isHit(message) ? [`${f} ${index + 1}, ${plan.text}`] : []))
        .slice(0, MAX_HITS),
    );

/** The further plans of a level. Faults between nodes change nothing for nodes that have sent each other no message. */
export const othersOf = ({ plans }: Challenge, level: Level, simplest: PlanTrace): readonly string[] =>
  (plans[level] ?? []).filter((plan) => simplest.events.some(isPeerMessage) || !plan.startsWith('delay'));

/** Nodes that send no messages show their mistakes soon. Races between messages take some thousand requests. */
const [SHORT_LOAD, LONG_LOAD] = ['load 2000', 'load 8000'];
/** The nodes reach each other at first. The pause at the end lets the partition lose what timers send after the last request. */
const LONG_PARTITION = 'load 9000 + pause 1500 + partition n0, pause 2500';
/** Requests continue after this partition heals, when the nodes have to cope with a backlog of 9 s. */
const HEALED_PARTITION = 'load 11500 + pause 1000 + partition n0 + pause 9000 + heal';
/** With so many clients at a node, it has work for all its threads while the workbench waits. */
const CROWD = 200;

/** Until it has started, a program may refuse all that would show something wrong. */
export const beforehandOf = (simplest: PlanTrace | undefined): string =>
  simplest === undefined || simplest.operations[0]?.outcome === 'ok' ? '' : 'rest, ';

/**
 * Returns the plans that use the course's clients and rate. `simplest` is the trace of the simplest plan, or undefined if
 * that plan has not finished yet. Partitions are left out if the nodes evidently never talk to each other.
 */
export function loadsOf(challenge: Challenge, simplest: PlanTrace | undefined): readonly string[] {
  const { course, nodes, write, last } = challenge;
  const talks = simplest?.events.some(isPeerMessage) ?? true;
  const mayTalk = talks || (nodes > 1 && simplest?.hasTimers === true);
  const calm = mayTalk || simplest?.counted.length !== 0 ? LONG_LOAD : SHORT_LOAD;
  // Only final reads can show that a message was lost for good.
  const hasFinalReads = last !== write;
  const partitions = [
    ...(hasFinalReads ? [LONG_PARTITION] : []),
    ...(talks ? changingPartitions(nodes) : []),
    ...(talks || !hasFinalReads ? [HEALED_PARTITION] : []),
  ];
  const loads = course.hasPartitions && mayTalk ? partitions : [calm];
  return loads.map((load) => `${beforehandOf(simplest)}${load}`);
}

/** Each cut lasts for a few requests of the slowest course. There are so many of single nodes at most, and of halves. */
const CUT_MS = 900;
const SINGLES = 4;
const HALVES = 2;

/** Cuts off the nodes other than n0 in turn, and then halves. The last cut outlasts the load, so that no later request mends it. */
function changingPartitions(count: number): string[] {
  if (count < 3) return [];
  const random = streams(1)('cuts');
  const names = nodeNames(count);
  const singles = shuffled(random, names.slice(1)).slice(0, SINGLES);
  const half = (): string =>
    shuffled(random, names)
      .slice(0, count >> 1)
      .toSorted()
      .join(' ');
  const cuts = [...singles, ...(count > 3 ? Array.from({ length: HALVES }, half) : [])];
  const steps = cuts.map((cut) => `partition ${cut} + pause ${CUT_MS}`).join(' + heal + ');
  return [`load ${CUT_MS * cuts.length} + ${steps}, pause ${CUT_MS}`];
}

/** Runs with as many requests as the course has, at once: from its clients, and from a crowd. */
export function burstsOf({ course: { rate, seconds } }: Challenge): readonly string[] {
  return [`burst ${rate * seconds}`, `burst ${2 * rate * seconds} by ${CROWD}`];
}
