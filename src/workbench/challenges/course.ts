/** Lists the challenges of the course. */
import type { RunOptions } from '../run/options.ts';
import { planFrom } from '../run/plan.ts';
import { broadcast } from './broadcast/broadcast.ts';
import type { Challenge } from './challenge.ts';
import { counter } from './counter/counter.ts';
import { echo } from './echo.ts';
import { log } from './log/log.ts';
import { transactions } from './transactions/transactions.ts';
import { uniqueIds } from './unique-ids.ts';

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
/** All stages of the course. */
export const stageNames = stages
  .flatMap(({ name, alias }) => [name, alias ?? []].flat())
  .toSorted((a, b) => (a < b ? -1 : 1));
export const workloadNames = [...new Set(stages.flatMap(({ workloads }) => workloads))];

/** The other workloads of Maelstrom's tutorial: two requests that show each, and the challenge that would take its answers for its own. */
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

/** The course's flags for a stage, besides `-w`. With limits, the course measures without partitions. */
export function courseFlags({ nodes, course, hasLimits }: Challenge): string[] {
  const { rate, seconds, clients = 1, latencyMs = 0, hasPartitions, checkerFlags } = course;
  const load = `--node-count ${nodes} --concurrency ${clients}n --rate ${rate} --time-limit ${seconds} --latency ${latencyMs}`;
  const faults = hasPartitions && !hasLimits ? ['--nemesis', 'partition'] : [];
  return [...load.split(' '), ...faults, ...(checkerFlags?.split(' ') ?? [])];
}

/** The stages that a name stands for: one for `5b`, all of the challenge for `5` or `kafka`, none for an unknown name. */
export const stagesNamed = (name: string): readonly Challenge[] =>
  stages.filter(
    (stage) =>
      stage === challengeNamed(name) ||
      (!stage.hasLimits && (stage.workloads.includes(name) || stage.name.replace(/\D$/, '') === name)),
  );

/** The stage that a whole run belongs to. */
export const challengeOf = (options: RunOptions): Challenge =>
  stages.findLast(
    ({ workloads, isAskedBy }) => workloads.includes(options.workload) && (isAskedBy?.(options) ?? true),
  ) ?? counter;

/** The stages in which a plan means something. */
export const challengesOf = (plan: string): readonly Challenge[] =>
  stages.filter((stage) => planFrom(plan, stage) !== undefined);
