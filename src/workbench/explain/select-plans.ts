/** Chooses the small runs that a program has to pass, the simplest first. */
import type { Challenge, PlanWithShrinks, Level } from '../challenges/challenge.ts';
import { isPeerMessage } from '../causes/peer-messages.ts';
import { MAX_PAUSE_MS, type Plan, planFrom, sharedNode } from '../run/plan.ts';
import { type PlanTrace, WAIT_MS } from '../run/planned-run.ts';

/** A plan, and the smaller ones that show the same. */
export interface TestCase {
  readonly level: Level;
  readonly plan: Plan;
  readonly shrinks: readonly Plan[];
}

export const testCasesOf = (
  challenge: Challenge,
  level: Level,
  plans: readonly PlanWithShrinks[],
  beforehand = '',
): readonly TestCase[] =>
  plans.flatMap((each) => {
    const [plan, ...shrinks] = [each]
      .flat()
      .flatMap((text) => planFrom(`${beforehand}${text}`, challenge) ?? []);
    return plan === undefined ? [] : [{ level: levelOf(plan, challenge, level), plan, shrinks }];
  });

/** The level of a plan: `clients` if it needs more clients than the course has. */
export const levelOf = (plan: Plan, { hasManyClients }: Challenge, level: Level = 'required'): Level =>
  level === 'required' && !hasManyClients && sharedNode(plan) !== undefined ? 'clients' : level;

const MAX_HITS = 4;

/** The plans in which one message of an earlier plan is hit. */
const variationsOf = (
  { variations }: Challenge,
  level: Level,
  traces: ReadonlyMap<string, PlanTrace>,
): readonly string[] =>
  (variations?.[level] ?? []).flatMap(({ f, plan, isHit, hits = MAX_HITS }) =>
    (traces.get(plan)?.counted ?? [])
      .flatMap((message, index) => (isHit(message) ? [`${f} ${index + 1}, ${plan}`] : []))
      .slice(0, hits),
  );

/** The partitions of a challenge, if it has any, heal before a slow timer fires. This one does not. */
function longPartition({ first, plans }: Challenge, gossipMs: number): readonly string[] {
  const isNeeded = gossipMs > WAIT_MS && plans.required?.flat().some((plan) => plan.startsWith('partition'));
  return isNeeded ? [`partition n0, ${first[0]}, pause ${Math.min(gossipMs, MAX_PAUSE_MS)}`] : [];
}

/**
 * The other plans of a level, which depend on what the program did in the first ones. Each begins with `beforehand`.
 */
export function othersOf(
  challenge: Challenge,
  level: Level,
  { traces, gossipMs }: { readonly traces: ReadonlyMap<string, PlanTrace>; readonly gossipMs: number },
  beforehand: string,
): readonly TestCase[] {
  const areApart = ![...traces.values()].some(({ events }) => events.some(isPeerMessage));
  const isIdle = (each: PlanWithShrinks): boolean =>
    areApart && /^(?:partition|delay)/.test([each].flat()[0] ?? '');
  const first = beforehand === '' || level !== 'required' ? [] : challenge.first;
  const planned = (challenge.plans[level] ?? []).filter((each) => !isIdle(each));
  // Such programs go wrong in their messages between nodes, so the variations come first.
  const varied = variationsOf(challenge, level, traces);
  const long = level === 'required' ? longPartition(challenge, gossipMs) : [];
  return testCasesOf(challenge, level, [...first, ...varied, ...planned, ...long], beforehand);
}
