/**
 * Checks every read of a run: the strict check.
 *
 * Maelstrom demands of the final reads that they return all acknowledged adds plus some of the unknown ones
 * (final-reads.ts). This check demands it of *every* read, counting only what was possible at its time:
 *   1. it includes every add acknowledged before it began;
 *   2. it includes no add invoked after it ended, none that definitely failed, and none twice;
 *   3. it is not less than any read that ended before it began, plus the adds invoked and acknowledged in between.
 * And every final operation must succeed; on a slow network, only those that clients have tried again and again.
 */
import { formatRanges, includes, type Ranges, shifted, withOptional } from '../../../common/sim/ranges.ts';
import type { Operation } from '../../run/trace.ts';
import type { Problem } from '../challenge.ts';

/** What an add adds; 0 for a read. */
export const deltaOf = ({ fields }: Operation): number => Number(fields['delta'] ?? 0);

/** What a read returned; undefined for an add, and for a read that failed. */
export const sumOf = ({ value }: Operation): number | undefined =>
  typeof value === 'number' ? value : undefined;

export interface ReadProblem extends Problem {
  readonly kind: 'misses' | 'exceeds' | 'no sum' | 'goes back' | 'unanswered';
  /** The values that the read could have returned, as far as adds go; none if it is unanswered. */
  readonly allowed: Ranges;
  /** For a read that goes back: the earlier read, and the least that follows from it. */
  readonly earlier?: { readonly read: Operation; readonly atLeast: number };
}

export const isReadProblem = (problem: Problem | undefined): problem is ReadProblem =>
  problem !== undefined && 'allowed' in problem;

/** Returns the problems. `growOnly`: no add is negative, so reads must never go back. */
export function checkEveryRead(
  operations: readonly Operation[],
  growOnly = true,
  isSlow = false,
): ReadProblem[] {
  return [
    ...checkReads(operations, growOnly ? new MinimumRead() : undefined),
    ...operations.filter(({ final, extra }) => final && (extra || !isSlow)).flatMap(unanswered),
  ];
}

/** A read that has begun, with the state at its beginning and the adds acknowledged since. */
interface ReadUnderWay {
  /** The sum of all adds acknowledged before it began. */
  readonly acknowledged: number;
  /** The least that it can correctly return, and the earlier read from which that follows. */
  readonly minimum: number;
  readonly minimumSetBy: Operation | undefined;
  /** The deltas acknowledged since. */
  readonly concurrent: number[];
}

/** Goes through the history once, event by event. */
function checkReads(operations: readonly Operation[], minimum: MinimumRead | undefined): ReadProblem[] {
  const problems: ReadProblem[] = [];
  let acknowledged = 0;
  /** The possible sums of the adds whose outcome is unknown. */
  let unknown: Ranges = [[0, 0]];
  const unacknowledged = new Set<Operation>();
  const underWay = new Map<Operation, ReadUnderWay>();

  const invoke = (add: Operation): void => {
    if (add.outcome === 'ok') unacknowledged.add(add);
    if (add.outcome === 'info') unknown = withOptional(unknown, deltaOf(add));
  };
  const acknowledge = (add: Operation): void => {
    unacknowledged.delete(add);
    acknowledged += deltaOf(add);
    minimum?.addAcknowledged(add);
    for (const { concurrent } of underWay.values()) concurrent.push(deltaOf(add));
  };
  const begin = (read: Operation): void => {
    underWay.set(read, {
      acknowledged,
      minimum: minimum?.value ?? -Infinity,
      minimumSetBy: minimum?.setBy,
      concurrent: [],
    });
  };
  const end = (read: Operation): void => {
    const known = underWay.get(read);
    underWay.delete(read);
    const value = sumOf(read);
    if (known === undefined || value === undefined) return;
    const pending = known.concurrent;
    for (const add of unacknowledged) pending.push(deltaOf(add));
    // Most reads have none or all of the pending adds, and need no list of the possible sums.
    const gain = value - known.acknowledged;
    const isPlain = gain === 0 || gain === pending.reduce((sum, delta) => sum + delta, 0);
    if (!isPlain || value < known.minimum) {
      const allowed = pending.reduce(withOptional, shifted(unknown, known.acknowledged));
      const problem = problemWith(value, allowed, known);
      if (problem !== undefined)
        problems.push({ ...problem, operation: read, text: `${describe(read)} ${problem.text}` });
    }
    minimum?.readEnded(read);
  };

  /** The operations by the indexes of their moments: no two moments share one. */
  const events: Operation[] = [];
  for (const operation of operations) {
    const { f, outcome, invoked, completed } = operation;
    if (f === 'add' || outcome === 'ok') events[invoked.index] = operation;
    if (outcome === 'ok') events[completed.index] = operation;
  }
  events.forEach((operation, index) => {
    const isInvoked = index === operation.invoked.index;
    const [onInvoked, onCompleted] = operation.f === 'add' ? [invoke, acknowledge] : [begin, end];
    if (isInvoked) onInvoked(operation);
    else onCompleted(operation);
  });
  return problems;
}

/** Returns what is wrong with `value`, or undefined. */
function problemWith(
  value: number,
  allowed: Ranges,
  { acknowledged, minimum, minimumSetBy }: ReadUnderWay,
): Omit<ReadProblem, 'operation'> | undefined {
  const least = allowed[0]?.[0] ?? acknowledged;
  const most = allowed.at(-1)?.[1] ?? acknowledged;
  const problem = (kind: ReadProblem['kind'], text: string, isStale = false) => ({
    kind,
    text,
    allowed,
    isStale,
  });
  const [lack, excess] = [least - value, value - most];
  if (lack > 0 && least === acknowledged)
    return problem('misses', `misses ${lack} of the ${least} acknowledged before it began`, true);
  if (lack > 0)
    return problem(
      'misses',
      `is ${lack} less than ${least}, the smallest sum that was possible when it ended`,
    );
  if (excess > 0)
    return problem(
      'exceeds',
      `is ${excess} more than ${most}, the largest sum that was possible when it ended`,
    );
  if (!includes(allowed, value)) {
    const sums = formatRanges(allowed);
    return problem('no sum', `is not one of the sums that were possible: ${sums}`);
  }
  if (value >= minimum || minimumSetBy === undefined) return undefined;
  const since = minimum - (sumOf(minimumSetBy) ?? 0);
  const more = since === 0 ? '' : ` and ${since} more had been added and acknowledged`;
  const text = `goes back: before it began, ${describe(minimumSetBy)} had ended${more}`;
  return { ...problem('goes back', text, true), earlier: { read: minimumSetBy, atLeast: minimum } };
}

function unanswered(operation: Operation): ReadProblem[] {
  if (operation.outcome === 'ok') return [];
  const { node, f, error } = operation;
  return [
    {
      kind: 'unanswered',
      operation,
      allowed: [],
      text: `${node} failed its final ${f}: ${error ?? 'no reply'}`,
    },
  ];
}

function describe(read: Operation): string {
  const kind = read.final ? 'final read' : 'read';
  const when = `${seconds(read.invoked.timeMs)}–${seconds(read.completed.timeMs)} s`;
  return `the ${kind} of ${sumOf(read)} from ${read.node} (process ${read.process}, ${when})`;
}

const seconds = (timeMs: number): string => (timeMs / 1000).toFixed(3);

/**
 * The least that a read of a counter which only grows may return, given the reads that ended before it began: for
 * each of them, what it returned plus every add that was invoked after it ended and has been acknowledged since.
 *
 * Only the reads that can still decide are kept. An add counts on top of all reads that ended before it was invoked,
 * so a read drops out once an earlier one has caught up with it. The kept reads ascend with time and are stored as
 * differences, so that an add changes only two of them.
 */
class MinimumRead {
  readonly #ended: { readonly read: Operation; gain: number }[] = [];
  #value = 0;

  /** The minimum for a read that begins now. */
  get value(): number {
    return this.#value;
  }

  /** The read that sets the minimum; undefined while none has returned more than 0. */
  get setBy(): Operation | undefined {
    return this.#ended.at(-1)?.read;
  }

  readEnded(read: Operation): void {
    const gain = (sumOf(read) ?? 0) - this.#value;
    if (gain <= 0) return;
    this.#ended.push({ read, gain });
    this.#value += gain;
  }

  addAcknowledged(add: Operation): void {
    const [{ invoked }, delta] = [add, deltaOf(add)];
    let next = this.#ended.length;
    while ((this.#ended[next - 1]?.read.completed.index ?? -1) > invoked.index) next--;
    const [first] = this.#ended;
    if (first === undefined || next === 0) return;
    first.gain += delta;
    this.#value += delta;
    // Reads from `next` on may have counted this add already, so it does not raise them.
    for (let excess = delta; excess > 0;) {
      const later = this.#ended[next];
      if (later === undefined) return;
      const taken = Math.min(excess, later.gain);
      later.gain -= taken;
      this.#value -= taken;
      excess -= taken;
      if (later.gain === 0) this.#ended.splice(next, 1);
    }
  }
}
