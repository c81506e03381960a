/**
 * Explains one problem that the strict check found in a counter run.
 *
 * A problem is a read that returned a wrong value, or an operation that failed after all faults had healed. This module
 * works out which values were allowed and which adds would explain the difference. It then describes this in sentences
 * for a reader who knows neither the node's code nor the checker.
 */
import { formatRanges, type Ranges } from '../../common/sim/ranges.ts';
import { deltaOf, type ReadProblem, sumOf } from '../challenges/counter/every-read.ts';
import type { Operation } from '../run/trace.ts';
import { counted, duration, grouped, listed, seconds } from '../run/words.ts';
import { signed } from './format.ts';

/** An acknowledged add. `total` is the sum of this add and all adds that were acknowledged before it. */
interface Entry {
  readonly add: Operation;
  readonly total: number;
}

export interface ProblemDetails extends ReadProblem {
  /** The value that the operation returned, or undefined if the operation is not a successful read. */
  readonly value: number | undefined;
  /** The sum of the adds that were acknowledged before the operation began. */
  readonly acknowledged: number;
  /** The adds that were acknowledged before the operation began, in the order of their acknowledgement. */
  readonly before: readonly Entry[];
  /**
   * The adds that the operation may or may not include. They were invoked before it ended, and were not yet
   * acknowledged when it began.
   */
  readonly around: readonly Operation[];
  /**
   * The adds that would explain the wrong value. If the value is too low, these are the last adds of one node, which
   * sum to the missing amount. If it is too high, these are adds that equal the excess and may have been counted twice.
   */
  readonly suspects: ReadonlySet<Operation>;
}

export function detailsOf(problem: ReadProblem, operations: readonly Operation[]): ProblemDetails {
  const { operation } = problem;
  const { invoked, completed } = operation;
  const possible = operations
    .filter((other) => other.f === 'add')
    .filter((add) => add.outcome !== 'fail' && add !== operation);
  const isBefore = (add: Operation): boolean => add.outcome === 'ok' && add.completed.index < invoked.index;
  const before = withRunningTotals(possible.filter(isBefore));
  const around = possible.filter((add) => !isBefore(add) && add.invoked.index < completed.index);
  const acknowledged = before.at(-1)?.total ?? 0;
  const known = { ...problem, value: sumOf(operation), acknowledged, before, around };
  return { ...known, suspects: suspectsOf(known) };
}

const lowest = (allowed: Ranges): number => allowed[0]?.[0] ?? 0;
const greatest = (allowed: Ranges): number => allowed.at(-1)?.[1] ?? 0;

function withRunningTotals(adds: readonly Operation[]): Entry[] {
  const entries: Entry[] = [];
  let total = 0;
  for (const add of adds.toSorted((a, b) => a.completed.index - b.completed.index)) {
    total += deltaOf(add);
    entries.push({ add, total });
  }
  return entries;
}

function suspectsOf(details: Omit<ProblemDetails, 'suspects'>): Set<Operation> {
  const { value, kind, allowed, before, around } = details;
  if (value === undefined) return new Set();
  if (kind === 'misses') return lastOfOneNode(before, lowest(allowed) - value);
  if (kind !== 'exceeds') return new Set();
  const excess = value - greatest(allowed);
  const twice = [...before.map(({ add }) => add), ...around].filter((add) => deltaOf(add) === excess);
  return new Set(twice.slice(-3));
}

/**
 * Looks for a node whose most recent acknowledged adds sum to exactly `missing`, and returns those adds. Returns an
 * empty set if there is no such node.
 */
function lastOfOneNode(before: readonly Entry[], missing: number): Set<Operation> {
  const backwards = before.toReversed().map(({ add }) => add);
  for (const node of new Set(backwards.map((add) => add.node))) {
    const suspects: Operation[] = [];
    let sum = 0;
    for (const add of backwards) {
      if (sum >= missing) break;
      if (add.node !== node || deltaOf(add) === 0) continue;
      suspects.push(add);
      sum += deltaOf(add);
    }
    if (sum === missing) return new Set(suspects);
  }
  return new Set();
}

/** Describes a problem with a headline, followed by sentences that give the evidence and a possible explanation. */
export function inWords(details: ProblemDetails): { headline: string; sentences: readonly string[] } {
  const { operation, kind, acknowledged, earlier } = details;
  const { node, process, invoked, completed, final } = operation;
  const value = grouped(details.value ?? 0);
  const purpose = final ? 'for the final count' : 'for the count';
  const tookMs = completed.timeMs - invoked.timeMs;
  const asked =
    `Client process ${process} asked ${node} ${purpose} at ${seconds(invoked.timeMs)} and got ` +
    `${value}${tookMs < 0.05 ? ' at once' : `, ${duration(tookMs)} later`}.`;
  switch (kind) {
    case 'misses':
      return {
        headline: `${node} answered ${value}; ${due(details)}`,
        sentences: [asked, certain(details), ...outdated(details), ...suspicion(details)],
      };
    case 'exceeds':
      return {
        headline: `${node} answered ${value}; no more than ${grouped(greatest(details.allowed))} had ever been added`,
        sentences: [
          asked,
          `The adds that clients had sent by then, excluding those that failed, sum to at most ${grouped(greatest(details.allowed))}: ` +
            `the answer is ${grouped((details.value ?? 0) - greatest(details.allowed))} too high, so something was counted twice or never added.`,
          ...suspicion(details),
        ],
      };
    case 'goes back':
      return {
        headline: `${node} answered ${value} after ${grouped(earlier?.atLeast ?? 0)} had already been reached`,
        sentences: [asked, ...(earlier === undefined ? [] : seenBefore(earlier))],
      };
    case 'unanswered':
      return {
        headline: `${node} left ${final ? 'its final' : 'a'} ${operation.f} without a successful answer`,
        sentences: [
          `Client process ${process} asked ${node} ${operation.f === 'add' ? `to add ${deltaOf(operation)}` : purpose} at ` +
            `${seconds(invoked.timeMs)} and had no successful answer by ${seconds(completed.timeMs)}: ${operation.error ?? 'no reply'}.`,
          ...(final ? ['All faults had healed by then, so the node should have answered.'] : []),
        ],
      };
    case 'no sum':
      return {
        headline: `${node} answered ${value}, but no combination of the adds has that sum`,
        sentences: [
          asked,
          `Adds of ${grouped(acknowledged)} had been acknowledged, and ${counted(details.around.length, 'other add')} may have ` +
            `happened (${details.around
              .map((add) => signed(deltaOf(add)))
              .slice(0, 12)
              .join(', ')}). ` +
            `The possible answers were ${formatRanges(details.allowed)}.`,
        ],
      };
  }
}

function seenBefore({ read, atLeast }: NonNullable<ReadProblem['earlier']>): string[] {
  const value = sumOf(read) ?? 0;
  const since = atLeast - value;
  const more =
    since === 0
      ? ''
      : ` Between the two reads, further adds of ${grouped(since)} were sent and acknowledged.`;
  return [
    `But ${read.node} had returned ${grouped(value)} to process ${read.process} at ${seconds(read.completed.timeMs)}, before ` +
      `this read began, and a grow-only counter must never decrease.${more}`,
  ];
}

function due({ allowed }: ProblemDetails): string {
  const [low, high] = [lowest(allowed), greatest(allowed)];
  return low === high
    ? `the only correct answer was ${grouped(low)}`
    : `it should have been at least ${grouped(low)}`;
}

function certain({ value = 0, acknowledged, allowed, before, around }: ProblemDetails): string {
  const [low, high] = [lowest(allowed), greatest(allowed)];
  const under = around.filter((add) => deltaOf(add) !== 0);
  const others =
    under.length === 0
      ? 'No other add was in progress, so no other answer was correct'
      : `${counted(under.length, 'other add')} may or may not have been counted, so ${grouped(low)} to ${grouped(high)} would have been correct`;
  return (
    `Before the read began, ${counted(before.length, 'add')} had been acknowledged, ${grouped(acknowledged)} in all. ` +
    `${others}: ${grouped(low - value)} ${low - value === 1 ? 'is' : 'are'} missing.`
  );
}

/**
 * Returns a sentence that says until when the returned value was correct. Returns no sentence if there are negative
 * adds, because the counter may then have had that value several times.
 */
function outdated({ operation, value = 0, before, around }: ProblemDetails): string[] {
  const falls = before.some(({ add }) => deltaOf(add) < 0) || around.some((add) => deltaOf(add) < 0);
  const passed = before.find(({ total }) => total > value);
  if (falls || passed === undefined) return [];
  const { add } = passed;
  const age = operation.invoked.timeMs - add.completed.timeMs;
  return [
    `The answer was ${age < 0.05 ? 'only just' : duration(age)} out of date: it was correct until ${seconds(add.completed.timeMs)}, ` +
      `when ${add.node} acknowledged an add of ${deltaOf(add)}.`,
  ];
}

function suspicion({ kind, suspects }: ProblemDetails): string[] {
  const adds = [...suspects];
  const nodes = [...new Set(adds.map((add) => add.node))];
  if (adds.length === 0) return [];
  if (kind === 'exceeds') {
    const where = listed(adds.map((add) => `${add.node} at ${seconds(add.invoked.timeMs)}`));
    return [`An add of ${adds.map(deltaOf)[0]} counted twice would explain it: ${where}.`];
  }
  const sum = adds.reduce((total, add) => total + deltaOf(add), 0);
  return [
    adds.length === 1
      ? `The last add of ${nodes[0]} (${signed(sum)}) is exactly the missing amount.`
      : `The last ${adds.length} adds of ${nodes[0]} (${adds
          .map((add) => signed(deltaOf(add)))
          .toReversed()
          .join(', ')}) sum to exactly the missing amount.`,
  ];
}
