/** Lists the challenges of the course, and finds out which one a program solves. */
import { isObject, parseJson } from '../../common/runtime/json.ts';
import type { HostsOn } from '../run/host.ts';
import { shown } from '../run/words.ts';
import type { Challenge, Operation } from './challenge.ts';
import { broadcast } from './challenges/broadcast.ts';
import { counter } from './challenges/counter.ts';
import { echo } from './challenges/echo.ts';
import { log } from './challenges/log.ts';
import { transactions } from './challenges/transactions.ts';
import { uniqueIds } from './challenges/unique-ids.ts';
import { planFrom } from './plan.ts';
import { play } from './play.ts';

/** Each with its stages, the easiest first, in the order in which programs are asked. */
const challenges: readonly (readonly Challenge[])[] = [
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

/** How long a program may take to show that it knows a request. */
const PATIENCE_MS = 1000;
const NOT_SUPPORTED = 10;

/**
 * Resolves with the stages of the challenge that a program solves; with those of the counter if it knows none. Each question
 * goes to a fresh node, since many programs end at a message that they do not know.
 */
export async function stagesFor(hostsOn: HostsOn, stop: AbortSignal): Promise<readonly Challenge[]> {
  /** Some answer everything with an error, and some know a request that only fails. */
  let failing: readonly Challenge[] | undefined;
  for (const known of challenges) {
    const [stage] = known;
    if (stage === undefined) continue;
    // One node is enough, and starts sooner.
    const challenge = { ...stage, nodes: 1 };
    const { first, last } = challenge;
    const plan = planFrom(`${first[0]}, ${last} n0`, challenge) ?? { text: '', steps: [] };
    const { operations, hasStarted } = await play(plan, {
      challenge,
      hostsOn,
      stop,
      storeModel: 'latest',
      restMs: undefined,
      patienceMs: PATIENCE_MS,
      setUpMs: PATIENCE_MS,
    });
    // All challenges begin with the same init.
    if (!hasStarted) break;
    if (operations.length < 2 || !operations.every(isKnown)) continue;
    if (operations.some(({ outcome }) => outcome === 'ok')) return known;
    failing ??= known;
  }
  return failing ?? challenges[0] ?? [];
}

/** An error says that the node knows the request, unless it says the opposite. */
function isKnown({ outcome, isError, error = '' }: Operation): boolean {
  if (!isError) return outcome === 'ok';
  const body = parseJson(error);
  return (
    isObject(body) && body['code'] !== NOT_SUPPORTED && !/unknown|support|handler/i.test(shown(body['text']))
  );
}
