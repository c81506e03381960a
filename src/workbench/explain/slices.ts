/** Selects requests of a long run, and writes them down as the steps of a small plan. */
import type { Challenge } from '../challenges/challenge.ts';
import { type Groups, MAX_PAUSE_MS } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import type { Operation } from '../run/trace.ts';
import { type Counterexample, involvedIn } from './counterexample.ts';

/** The numbers of earlier writes, and of earlier requests of any kind, that are tried beside those with the problem. */
const [FEW, MANY, ALL] = [3, 20, 60];

const wordsOf = ({ f, fields }: Operation, { requests }: Challenge): readonly string[] =>
  requests[f]?.words?.(fields) ?? [];
/** The number of a key in a word of a plan. */
export const KEY = /(?<=^[a-z])\d+$/;

/** Growing selections of the requests of a long run: those with the problem, and ever more of those before them. */
export function slicesOf(found: Counterexample): Operation[][] {
  const { trace, challenge } = found;
  const involved = involvedIn(found);
  const keysOf = (operation: Operation): string[] =>
    wordsOf(operation, challenge).flatMap((word) => KEY.exec(word) ?? []);
  const keys = involved.flatMap(keysOf);
  const shared = keys.filter((key) => involved.every((each) => keysOf(each).includes(key)));
  const wanted = new Set(shared.length > 0 ? shared : keys);
  const end = Math.max(...involved.map(({ completed }) => completed.index));
  const before = trace.operations.filter(({ invoked, final }) => invoked.index < end && !final);
  const related = before.filter((each) => wanted.size === 0 || keysOf(each).some((key) => wanted.has(key)));
  const writes = related.filter(({ f }) => f === challenge.write);
  const start = Math.min(...involved.map(({ invoked }) => invoked.index));
  const earlier = writes.filter(({ invoked }) => invoked.index < start);
  return [
    [],
    earlier.slice(-1),
    writes.slice(-FEW),
    writes.slice(-MANY),
    related.slice(-ALL),
    before.slice(-ALL),
  ].map((more) =>
    [...new Set([...involved, ...more])]
      .filter(({ final }) => !final)
      .toSorted((a, b) => a.invoked.index - b.invoked.index),
  );
}

/** Writes operations as steps, with keys numbered from 1. Those that overlapped begin together. */
export function requestsFor(operations: readonly Operation[], challenge: Challenge): Groups {
  const keys = new Map<string, string>();
  const renamed = (key: string): string =>
    keys.get(key) ?? keys.set(key, String(keys.size + 1)).get(key) ?? key;
  const groups: Operation[][] = [];
  for (const operation of operations) {
    const group = groups.at(-1);
    if (group?.every(({ completed }) => completed.index > operation.invoked.index)) group.push(operation);
    else groups.push([operation]);
  }
  return groups.map((group) =>
    group.map((each) =>
      [each.f, ...wordsOf(each, challenge).map((word) => word.replace(KEY, renamed)), each.node].join(' '),
    ),
  );
}

/** The same between the faults of the long run. */
export function stepsFor(operations: readonly Operation[], trace: PlanTrace, challenge: Challenge): Groups {
  const { events, plan } = trace;
  const timeOf = (operation: Operation | undefined): number => operation?.invoked.timeMs ?? 0;
  const steps = events.flatMap((event) => (event.kind === 'step' ? [event.step] : []));
  const before = steps.flatMap((step) =>
    step.f === 'rest' ? [['rest']] : 'node' in step ? [[`${step.f} ${step.node}`]] : [],
  );
  // A partition goes on for as long after the last request as it did in the long run.
  const lengthMs = plan.steps.reduce(
    (sum, [step]) => sum + (step?.f === 'load' || step?.f === 'pause' ? step.ms : 0),
    0,
  );
  const leftMs = lengthMs + timeOf(trace.operations[0]) - timeOf(operations.at(-1));
  const pause = `pause ${Math.min(MAX_PAUSE_MS, 1000 * Math.max(1, Math.ceil(leftMs / 1000)))}`;
  return [
    ...before,
    ...requestsFor(operations, challenge),
    ...(steps.some(({ f }) => f === 'partition') ? [[pause]] : []),
  ];
}
