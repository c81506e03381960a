/** Selects the requests around the problem of a long run, and converts them to the steps of a small plan. */
import type { Challenge } from '../challenges/challenge.ts';
import { type Groups, MAX_PAUSE_MS, type Plan } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import type { Operation } from '../run/trace.ts';
import { type Counterexample, involvedIn } from './counterexample.ts';

/**
 * How much history is tried along with the failing requests: the last `FEW` or `MANY` writes, or the last `ALL`
 * requests of any kind.
 */
const [FEW, MANY, ALL] = [3, 20, 60];

const wordsOf = ({ f, fields }: Operation, { requests }: Challenge): readonly string[] =>
  requests[f]?.words?.(fields) ?? [];
/** Matches the key's number in a word of a plan, such as the 7 in `k7` or `w7`. */
export const KEY = /(?<=^[a-z])\d+$/;

/**
 * Returns increasingly large selections of a long run's requests. The first has only the requests that are involved in
 * the problem, and each later one adds more of the requests before them.
 */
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

/**
 * Converts operations to the steps of a plan, renumbering their keys from 1. Operations that overlapped in time start
 * together.
 */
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

/**
 * Converts operations to plans that include the long run's faults. There is one plan for the fault that was active at
 * the last operation, and one for the next fault, which may have dropped a message that a timer sent later.
 */
export function stepsFor(operations: readonly Operation[], trace: PlanTrace, challenge: Challenge): Groups[] {
  const rest = trace.plan.steps.flat().some(({ f }) => f === 'rest') ? [['rest']] : [];
  const requests = requestsFor(operations, challenge);
  const lastMs = (operations.at(-1)?.invoked.timeMs ?? 0) - (trace.operations[0]?.invoked.timeMs ?? 0);
  const cuts = cutsIn(trace.plan).filter(({ endMs }) => endMs > lastMs);
  if (cuts.length === 0) return [[...rest, ...requests]];
  return cuts.slice(0, 2).map(({ step, endMs }) => {
    // The fault lasts as long after the last request as it did in the long run.
    const ms = Math.min(MAX_PAUSE_MS, 1000 * Math.ceil((endMs - lastMs) / 1000));
    return [...rest, [step], ...requests, [`pause ${ms}`]];
  });
}

/**
 * Returns the partitions, store isolations and kills in a plan. `endMs` is when the fault ends, measured from the start
 * of the plan: at the next `heal`, or when the plan ends.
 */
function cutsIn({ steps }: Plan): { readonly step: string; endMs: number }[] {
  const cuts: ReturnType<typeof cutsIn> = [];
  let atMs = 0;
  const heal = (): void => cuts.forEach((cut) => (cut.endMs = Math.min(cut.endMs, atMs)));
  for (const group of steps) {
    let loadEndMs = 0;
    for (const step of group) {
      if (step.f === 'pause') atMs += step.ms;
      if (step.f === 'load') loadEndMs = atMs + step.ms;
      if (step.f === 'heal') heal();
      if (step.f === 'partition' || step.f === 'isolate-store' || step.f === 'kill')
        cuts.push({ step: [step.f, ...(step.others ?? []), step.node].join(' '), endMs: Infinity });
    }
    atMs = Math.max(atMs, loadEndMs);
  }
  heal();
  return cuts;
}
