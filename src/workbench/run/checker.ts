/**
 * Judges every read of a run: the strict check.
 *
 * Maelstrom demands of the final reads that they return all acknowledged adds plus some of the unknown ones
 * (maelstrom-check.ts). This check demands it of *every* read, counting only what was possible at its time:
 *   1. it includes every add acknowledged before it began;
 *   2. it includes no add invoked after it ended, none that definitely failed, and none twice;
 *   3. it is not less than any read that ended before it began, plus the adds invoked and acknowledged in between.
 * And every final operation must succeed; on a slow network, only those that clients have tried again and again.
 */
import { formatRanges, includes, type Ranges, shifted, withOptional } from '../../common/sim/ranges.ts';
import type { AddOperation, Operation, ReadOperation } from './history.ts';

export interface Problem {
  readonly operation: Operation;
  /** One sentence. */
  readonly text: string;
}

/** Returns the problems. `growOnly`: no add is negative, so reads must never go back. */
export function judge(operations: readonly Operation[], growOnly = true, isSlow = false): Problem[] {
  return [
    ...judgeReads(operations, growOnly ? new MinimumRead() : undefined),
    ...operations.filter(({ final, extra }) => final && (extra || !isSlow)).flatMap(unanswered),
  ];
}

/** A read that has begun, with the state at its beginning and the adds acknowledged since. */
interface ReadUnderWay {
  /** The sum of all adds acknowledged before it began. */
  readonly acknowledged: number;
  /** The least that it can correctly return, and the earlier read from which that follows. */
  readonly minimum: number;
  readonly minimumSetBy: ReadOperation | undefined;
  /** The deltas acknowledged since. */
  readonly concurrent: number[];
}

/** Goes through the history once, event by event. */
function judgeReads(operations: readonly Operation[], minimum: MinimumRead | undefined): Problem[] {
  const problems: Problem[] = [];
  let acknowledged = 0;
  /** The possible sums of the adds whose outcome is unknown. */
  let unknown: Ranges = [[0, 0]];
  const unacknowledged = new Set<AddOperation>();
  const underWay = new Map<ReadOperation, ReadUnderWay>();

  const invoke = (add: AddOperation): void => {
    if (add.outcome === 'ok') unacknowledged.add(add);
    if (add.outcome === 'info') unknown = withOptional(unknown, add.delta);
  };
  const acknowledge = (add: AddOperation): void => {
    unacknowledged.delete(add);
    acknowledged += add.delta;
    minimum?.addAcknowledged(add);
    for (const { concurrent } of underWay.values()) concurrent.push(add.delta);
  };
  const begin = (read: ReadOperation): void => {
    underWay.set(read, {
      acknowledged,
      minimum: minimum?.value ?? -Infinity,
      minimumSetBy: minimum?.setBy,
      concurrent: [],
    });
  };
  const end = (read: ReadOperation): void => {
    const known = underWay.get(read);
    underWay.delete(read);
    if (known === undefined || read.value === undefined) return;
    const pending = known.concurrent;
    for (const { delta } of unacknowledged) pending.push(delta);
    // Most reads have none or all of the pending adds, and need no list of the possible sums.
    const gain = read.value - known.acknowledged;
    const isPlain = gain === 0 || gain === pending.reduce((sum, delta) => sum + delta, 0);
    const text =
      isPlain && read.value >= known.minimum
        ? undefined
        : problemWith(read.value, pending.reduce(withOptional, shifted(unknown, known.acknowledged)), known);
    if (text !== undefined) problems.push({ operation: read, text: `${describe(read)} ${text}` });
    minimum?.readEnded(read);
  };

  /** By the index of the moment: no two moments share one. */
  const events: Operation[] = [];
  for (const operation of operations) {
    const { f, outcome, invoked, completed } = operation;
    if (f === 'add' || outcome === 'ok') events[invoked.index] = operation;
    if (outcome === 'ok') events[completed.index] = operation;
  }
  events.forEach((operation, index) => {
    const isInvoked = index === operation.invoked.index;
    if (operation.f === 'add') (isInvoked ? invoke : acknowledge)(operation);
    else (isInvoked ? begin : end)(operation);
  });
  return problems;
}

/** Returns what is wrong with `value`, or undefined. */
function problemWith(
  value: number,
  allowed: Ranges,
  { acknowledged, minimum, minimumSetBy }: ReadUnderWay,
): string | undefined {
  const least = allowed[0]?.[0] ?? acknowledged;
  const most = allowed.at(-1)?.[1] ?? acknowledged;
  if (value < least && least === acknowledged) {
    return `misses ${least - value} of the ${least} acknowledged before it began`;
  }
  if (value < least)
    return `is ${least - value} less than the least that was possible when it ended, ${least}`;
  if (value > most) return `exceeds by ${value - most} all that had been added when it ended, ${most}`;
  if (!includes(allowed, value)) {
    return `is not a sum of acknowledged adds and others that may have happened: ${formatRanges(allowed)}`;
  }
  if (value < minimum && minimumSetBy !== undefined) {
    const since = minimum - (minimumSetBy.value ?? 0);
    const more = since === 0 ? '' : ` and ${since} more had been added and acknowledged`;
    return `goes back: before it began, ${describe(minimumSetBy)} had ended${more}`;
  }
  return undefined;
}

function unanswered(operation: Operation): Problem[] {
  if (operation.outcome === 'ok') return [];
  const { node, f, error } = operation;
  return [{ operation, text: `${node} failed its final ${f}: ${error ?? 'no reply'}` }];
}

function describe(read: ReadOperation): string {
  const kind = read.final ? 'final read' : 'read';
  const when = `${seconds(read.invoked.timeMs)}–${seconds(read.completed.timeMs)} s`;
  return `the ${kind} of ${read.value} from ${read.node} (process ${read.process}, ${when})`;
}

const seconds = (timeMs: number): string => (timeMs / 1000).toFixed(3);

/**
 * The least that a read of a counter which only grows may return, given the reads that ended before it began: for
 * each of them, what it returned plus every add that was invoked after it ended and has been acknowledged since.
 *
 * Only the reads that can still decide are kept. An add counts on top of all reads that ended before it was invoked,
 * so a read drops out once an earlier one has caught up with it. Those kept ascend with time and are stored as
 * differences, so that an add changes only two of them.
 */
class MinimumRead {
  readonly #ended: { readonly read: ReadOperation; gain: number }[] = [];
  #value = 0;

  /** The minimum for a read that begins now. */
  get value(): number {
    return this.#value;
  }

  /** The read that sets the minimum; undefined while none has returned more than 0. */
  get setBy(): ReadOperation | undefined {
    return this.#ended.at(-1)?.read;
  }

  readEnded(read: ReadOperation): void {
    const gain = (read.value ?? 0) - this.#value;
    if (gain <= 0) return;
    this.#ended.push({ read, gain });
    this.#value += gain;
  }

  addAcknowledged({ invoked, delta }: AddOperation): void {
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
