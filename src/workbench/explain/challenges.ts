/** Lists the challenges of the course. */
import type { Challenge } from './challenge.ts';
import { broadcast } from './challenges/broadcast.ts';
import { counter } from './challenges/counter.ts';
import { echo } from './challenges/echo.ts';
import { log } from './challenges/log.ts';
import { transactions } from './challenges/transactions.ts';
import { uniqueIds } from './challenges/unique-ids.ts';
import { planFrom } from './plan.ts';

/** Each with its stages, the easiest first, in the order in which programs are asked. */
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
/** The causes that only they have, by id. */
export const ownCauses: ReadonlySet<string> = new Set(
  stages.flatMap(({ remedies = {} }) => Object.keys(remedies)),
);
export const challengeNamed = (name: string): Challenge | undefined =>
  stages.find((stage) => stage.name === name || stage.others?.includes(name));

/** Those in which a plan means something. */
export const challengesOf = (plan: string): readonly Challenge[] =>
  stages.filter((stage) => planFrom(plan, stage) !== undefined);
