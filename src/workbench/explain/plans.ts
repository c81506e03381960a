/** Chooses the small runs that a program has to pass, the simplest first. */
import type { Challenge, Course, Demand } from './challenge.ts';
import { isTelling } from './causes/sent.ts';
import { MAX_PAUSE_MS, type Plan, planFrom, sharedNode } from './plan.ts';
import { type Played, WAIT_MS } from './play.ts';

/** A plan, and the smaller ones that show the same. */
export interface Trial {
  readonly demand: Demand;
  readonly plan: Plan;
  readonly parts: readonly Plan[];
}

export const trialsOf = (
  challenge: Challenge,
  demand: Demand,
  courses: readonly Course[],
  beforehand = '',
): readonly Trial[] =>
  courses.flatMap((course) => {
    const [plan, ...parts] = [course]
      .flat()
      .flatMap((text) => planFrom(`${beforehand}${text}`, challenge) ?? []);
    return plan === undefined ? [] : [{ demand: demandOf(plan, challenge, demand), plan, parts }];
  });

/** What Maelstrom demands of a plan, unless that needs more clients than the course has. */
export const demandOf = (plan: Plan, { hasManyClients }: Challenge, demand: Demand = 'sum'): Demand =>
  demand === 'sum' && !hasManyClients && sharedNode(plan) !== undefined ? 'clients' : demand;

const MAX_HITS = 4;

/** The plans in which one message of an earlier plan is hit. */
const variationsOf = (
  { variations }: Challenge,
  demand: Demand,
  played: ReadonlyMap<string, Played>,
): readonly string[] =>
  (variations?.[demand] ?? []).flatMap(({ f, plan, isHit, hits = MAX_HITS }) =>
    (played.get(plan)?.counted ?? [])
      .flatMap((message, index) => (isHit(message) ? [`${f} ${index + 1}, ${plan}`] : []))
      .slice(0, hits),
  );

/** The partitions of a challenge, if it has any, heal before a slow timer has told anything. This one does not. */
function longPartition({ first, plans }: Challenge, tellingMs: number): readonly string[] {
  const isNeeded = tellingMs > WAIT_MS && plans.sum?.flat().some((plan) => plan.startsWith('partition'));
  return isNeeded ? [`partition n0, ${first[0]}, pause ${Math.min(tellingMs, MAX_PAUSE_MS)}`] : [];
}

/**
 * What else a program has to pass, after what it did in the first plans. `beforehand` is what comes first in each plan.
 */
export function othersOf(
  challenge: Challenge,
  demand: Demand,
  { played, tellingMs }: { readonly played: ReadonlyMap<string, Played>; readonly tellingMs: number },
  beforehand: string,
): readonly Trial[] {
  const areApart = ![...played.values()].some(({ events }) => events.some(isTelling));
  const isIdle = (course: Course): boolean =>
    areApart && /^(?:partition|delay)/.test([course].flat()[0] ?? '');
  const first = beforehand === '' || demand !== 'sum' ? [] : challenge.first;
  const planned = (challenge.plans[demand] ?? []).filter((course) => !isIdle(course));
  // What nodes tell each other is where such programs go wrong, so those plans come first.
  return trialsOf(
    challenge,
    demand,
    [
      ...first,
      ...variationsOf(challenge, demand, played),
      ...planned,
      ...(demand === 'sum' ? longPartition(challenge, tellingMs) : []),
    ],
    beforehand,
  );
}
