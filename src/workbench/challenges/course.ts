/** Lists the challenges of the Gossip Glomers course, and looks them up by name, by options or by plan. */
import type { RunOptions } from '../run/options.ts';
import { planFrom } from '../run/plan.ts';
import { broadcast } from './broadcast/broadcast.ts';
import type { Challenge } from './challenge.ts';
import { counter } from './counter/counter.ts';
import { echo } from './echo.ts';
import { log } from './log/log.ts';
import { transactions } from './transactions/transactions.ts';
import { uniqueIds } from './unique-ids.ts';

/**
 * All challenges, in the order in which `explain` probes a program for them. Each is a list of stages, starting with
 * the easiest.
 */
export const challenges: readonly (readonly Challenge[])[] = [
  [counter],
  broadcast,
  [uniqueIds],
  [echo],
  log,
  transactions,
];

const stages = challenges.flat();
/** The names of all stages, including aliases, in sorted order. */
export const stageNames = stages
  .flatMap(({ name, alias }) => [name, alias ?? []].flat())
  .toSorted((a, b) => (a < b ? -1 : 1));
export const workloadNames = [...new Set(stages.flatMap(({ workloads }) => workloads))];

/**
 * The workloads from Maelstrom's tutorial that are not part of the course. A program implements one of them if, after
 * the request `write`, its reply to `read` contains `gets`. `like` names a workload of the course that the program
 * could be mistaken for.
 */
export const otherWorkloads = [
  {
    name: 'g-set',
    write: { type: 'add', element: 7 },
    read: { type: 'read' },
    gets: { value: [7] },
  },
  {
    name: 'lin-kv',
    write: { type: 'write', key: 1, value: 7 },
    read: { type: 'read', key: 1 },
    gets: { value: 7 },
  },
  {
    name: 'txn-list-append',
    like: 'txn-rw-register',
    write: { type: 'txn', txn: [['append', 1, 7]] },
    read: { type: 'txn', txn: [['r', 1, null]] },
    gets: { txn: [['r', 1, [7]]] },
  },
].filter(({ name }) => !workloadNames.includes(name));

export const challengeNamed = (name: string): Challenge | undefined =>
  stages.find((stage) => stage.name === name || stage.alias === name);

/**
 * Returns the flags of the course's Maelstrom command for a stage, except `-w`. Stages 3d and 3e are measured without
 * partitions.
 */
export function courseFlags({ nodes, course, hasLimits }: Challenge): string[] {
  const { rate, seconds, clients = 1, latencyMs = 0, hasPartitions, checkerFlags } = course;
  const load = `--node-count ${nodes} --concurrency ${clients}n --rate ${rate} --time-limit ${seconds} --latency ${latencyMs}`;
  const faults = hasPartitions && !hasLimits ? ['--nemesis', 'partition'] : [];
  return [...load.split(' '), ...faults, ...(checkerFlags?.split(' ') ?? [])];
}

/**
 * Returns the stages that a value of `--challenge` selects: one stage for `5b`, and every stage of the challenge for
 * `5` or `kafka`. Stages 3d and 3e must be named exactly. The result is empty for an unknown name.
 */
export const stagesNamed = (name: string): readonly Challenge[] =>
  stages.filter(
    (stage) =>
      stage === challengeNamed(name) ||
      (!stage.hasLimits && (stage.workloads.includes(name) || numberOf(stage) === name)),
  );

/** Returns the number of the challenge that a stage belongs to, such as 5 for 5a. */
export const numberOf = ({ name }: Challenge): string => name.replace(/\D$/, '');

/** Returns the stage that a run with these options belongs to: the highest one whose conditions the options meet. */
export const challengeOf = (options: RunOptions): Challenge =>
  stages.findLast(
    ({ workloads, isAskedBy }) => workloads.includes(options.workload) && (isAskedBy?.(options) ?? true),
  ) ?? counter;

/** Returns the stages for which `plan` is valid, which means that they have all of its requests and nodes. */
export const challengesOf = (plan: string): readonly Challenge[] =>
  stages.filter((stage) => planFrom(plan, stage) !== undefined);
