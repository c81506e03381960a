/**
 * Implements the strict check for counters, which checks every read of a run.
 *
 * Maelstrom only checks the final reads: they must return the sum of all acknowledged adds, plus any of the adds with
 * an unknown outcome (see final-reads.ts). The strict check applies this to every read, based on what was possible at
 * that time:
 * 1. The read includes every add that was acknowledged before the read began.
 * 2. It includes no add that was invoked after the read ended, no add that definitely failed, and no add twice.
 * 3. It returns at least as much as any read that ended before it began, plus the adds that were both invoked and
 *    acknowledged in between.
 *
 * In addition, every final operation must succeed. On a slow network, this only applies to the operations that clients
 * have retried several times.
 */
import { formatRanges, includes, type Ranges, shifted, withOptional } from '../../../common/sim/ranges.ts';
import type { Operation } from '../../run/trace.ts';
import type { Problem } from '../challenge.ts';

/** Returns the delta of an add, or 0 for a read. */
export const deltaOf = ({ fields }: Operation): number => Number(fields['delta'] ?? 0);

/** Returns the result of a read, or undefined if the operation is an add or a failed read. */
export const sumOf = ({ value }: Operation): number | undefined =>
  typeof value === 'number' ? value : undefined;

export interface ReadProblem extends Problem {
  readonly kind: 'misses' | 'exceeds' | 'no sum' | 'goes back' | 'unanswered';
  /**
   * The values that the read could correctly have returned, considering only the adds and not earlier reads. Empty if
   * the operation was not answered.
   */
  readonly allowed: Ranges;
  /**
   * Set if the read returned less than an earlier read implies. Holds that earlier read and the minimum that follows
   * from it.
   */
  readonly earlier?: { readonly read: Operation; readonly atLeast: number };
}

export const isReadProblem = (problem: Problem | undefined): problem is ReadProblem =>
  problem !== undefined && 'allowed' in problem;

/**
 * Returns the problems with all reads of a run. `growOnly` means that no add is negative, so a read must never return
 * less than an earlier one. `isSlow` means that the network is so slow that an ordinary final read may time out.
 */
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

/** The state that is tracked for a read while it is in progress. */
interface ReadUnderWay {
  /** The sum of all adds that were acknowledged before the read began. */
  readonly acknowledged: number;
  /**
   * The smallest value that the read may return, given earlier reads. `minimumSetBy` is the earlier read that sets this
   * bound.
   */
  readonly minimum: number;
  readonly minimumSetBy: Operation | undefined;
  /** The deltas of the adds that have been acknowledged since the read began. */
  readonly concurrent: number[];
}

/** Checks all reads in a single pass over the start and end of every operation, in chronological order. */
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
    // Most reads include either none or all of the pending adds. For those, we can skip computing all possible sums.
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

  /** A sparse array that maps the event index of each start and end to its operation. Event indexes are unique. */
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

/** Returns what is wrong with a read that returned `value`, or undefined if the value is correct. */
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
 * Tracks the smallest value that a new read of a grow-only counter may return. Each finished read sets a lower bound:
 * its result, plus every add that was invoked after it ended and has since been acknowledged. The minimum is the
 * highest of these bounds.
 *
 * Only the reads that can still set the minimum are kept. An add raises the bounds of all reads that ended before it
 * was invoked, so an earlier read gains at least as much as a later one, and the later read can be dropped once the
 * earlier bound has caught up. The remaining bounds increase with time. Each is stored as its difference from the
 * previous bound (`gain`), so an add only has to update a few entries.
 */
class MinimumRead {
  readonly #ended: { readonly read: Operation; gain: number }[] = [];
  #value = 0;

  /** The minimum for a read that begins now. */
  get value(): number {
    return this.#value;
  }

  /** The read that sets the minimum, or undefined if no read has returned more than 0 yet. */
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
    // The reads from index `next` on ended after this add was invoked, so they may include it already. Their bounds
    // must not rise, so take the delta back out of their gains.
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
