/** Chooses the runs that a program has to pass: the written plans of its challenge, and generated ones. */
import { nodeNames } from '../../common/sim/network.ts';
import { shuffled, streams } from '../../common/sim/random.ts';
import { isPeerMessage } from '../facts/peer-messages.ts';
import type { Challenge, Level } from '../challenges/challenge.ts';
import { type Plan, planFrom, sharedNode } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';

/** A plan, and the level at which its run is checked. */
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

/**
 * Returns `level`, except that a required plan becomes `clients` if it has more clients at one node than the course.
 */
export function levelOf(
  plan: Plan,
  { course: { clients = 1 } }: Challenge,
  level: Level = 'required',
): Level {
  const isCrowd = plan.steps.flat().some((step) => step.f === 'burst' && (step.clients ?? 0) > clients);
  return level === 'required' && (isCrowd || sharedNode(plan, clients) !== undefined) ? 'clients' : level;
}

const MAX_HITS = 4;

/** Returns variations of a plan that has passed. Each variation loses or delays one of the messages in its trace. */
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

/** Returns the plans that follow the simplest one, beginning with the one that the program is most likely to fail. */
export const firstOf = ({ first, needsTimer }: Challenge, simplest: PlanTrace): readonly string[] =>
  needsTimer === undefined || simplest.hasTimers ? first.slice(1) : [needsTimer, ...first.slice(1)];

/**
 * Returns the challenge's additional plans for a level. Plans that delay messages between nodes are left out if the
 * nodes sent each other nothing in the simplest plan.
 */
export const othersOf = (challenge: Challenge, level: Level, simplest: PlanTrace): readonly string[] =>
  (challenge.plans[level] ?? [])
    .filter((plan) => level !== 'required' || !firstOf(challenge, simplest).includes(plan))
    .filter((plan) => simplest.events.some(isPeerMessage) || !plan.startsWith('delay'));

/**
 * The loads without partitions. The short one is enough for nodes that send no messages, whereas a race between
 * messages can take thousands of requests to show.
 */
const [SHORT_LOAD, LONG_LOAD] = ['load 2000', 'load 8000'];
/**
 * A partition of 10 s, which is Maelstrom's average. It outlasts the requests, so it also drops what timers send after
 * the last request, and no later request can repair the loss.
 */
const LONG_PARTITION = 'load 9000 + pause 1500 + partition n0, pause 2500';
/** Requests continue after this partition heals, when the nodes have to cope with a backlog of 9 s. */
const HEALED_PARTITION = 'load 11500 + pause 1000 + partition n0 + pause 9000 + heal';
/** The number of clients per node in the second burst. It is enough to keep all of a node's threads busy. */
const CROWD = 200;

/**
 * Returns the step `rest` as a prefix for plans if the program refused its first request, and '' otherwise. Such a
 * program may need time to get ready, for example to elect a leader, and its errors would hide any bug.
 */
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

/**
 * The length of each short partition. It covers a few requests even at the course's lowest rate. At most `SINGLES` of
 * these partitions isolate one node, and `HALVES` of them split the cluster in half.
 */
const CUT_MS = 900;
const SINGLES = 4;
const HALVES = 2;

/**
 * Returns a load with a series of short partitions, which isolate single nodes other than n0 and then half of the
 * cluster. The last partition outlasts the load, so no later request can repair a lost message.
 */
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

/**
 * Returns two plans that send requests as fast as possible: the course's number of requests from the course's clients,
 * and twice as many from `CROWD` clients per node.
 */
export function burstsOf({ course: { rate, seconds } }: Challenge): readonly string[] {
  return [`burst ${rate * seconds}`, `burst ${2 * rate * seconds} by ${CROWD}`];
}
