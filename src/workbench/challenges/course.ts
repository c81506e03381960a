/** Lists the challenges of the course. */
import type { Challenge } from './challenge.ts';
import { broadcast } from './broadcast.ts';
import { counter } from './counter/counter.ts';
import { echo } from './echo.ts';
import { log } from './log.ts';
import { transactions } from './transactions.ts';
import { uniqueIds } from './unique-ids.ts';
import { planFrom } from '../run/plan.ts';

/** The challenges, each with its stages, the easiest first, in the order in which programs are asked. */
export const challenges: readonly (readonly Challenge[])[] = [
  [counter],
  broadcast,
  [uniqueIds],
  [echo],
  log,
  transactions,
];

const stages = challenges.flat();
export const challengeNames = stages.map(({ name }) => name).toSorted((a, b) => (a < b ? -1 : 1));
/** The ids of the causes that belong to a challenge. */
export const ownCauses: ReadonlySet<string> = new Set(
  stages.flatMap(({ remedies = {} }) => Object.keys(remedies)),
);
export const challengeNamed = (name: string): Challenge | undefined =>
  stages.find((stage) => stage.name === name || stage.others?.includes(name));

/** The stages in which a plan means something. */
export const challengesOf = (plan: string): readonly Challenge[] =>
  stages.filter((stage) => planFrom(plan, stage) !== undefined);
