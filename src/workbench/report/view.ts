/**
 * Prepares the data of a recorded run for its report.
 *
 * A `View` is the recorded data plus a few derived values, such as the run's duration and its incorrect operations. The
 * sections and pictures of the report are drawn from it. This module also chooses the period that close-ups show.
 */
import type { FaultInterval } from '../../common/sim/nemesis.ts';
import type { Delivery } from '../../common/sim/network.ts';
import type { Problem, Spread, Table } from '../challenges/challenge.ts';
import { kindsIn, type Results } from '../challenges/results.ts';
import type { Operation } from '../run/trace.ts';

/** A period of a run, in milliseconds since the run began. */
export interface TimeWindow {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The data that a report is made from. */
export interface ReportInput {
  /** The name of the test and the timestamp of the run, such as `g-counter, 20261122T102838.041Z`. */
  readonly title: string;
  readonly results: Results;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  readonly operations: readonly Operation[];
  /** The messages that were in flight during `window`. */
  readonly deliveries: readonly Delivery[];
  /** The part of the run that the message diagram shows. */
  readonly window: TimeWindow;
  readonly faults: readonly FaultInterval[];
  /** The tables of statistics that are specific to the challenge, such as the latencies of a broadcast. */
  readonly tables?: readonly Table[];
  readonly spread?: Spread | undefined;
  /** The number of messages of each body type. */
  readonly messageTypes: Readonly<Record<string, number>>;
}

export interface View extends ReportInput {
  readonly nodeIds: readonly string[];
  /** The kinds of operations in the run, such as `add` and `read`. */
  readonly kinds: readonly string[];
  readonly offenders: ReadonlySet<Operation>;
  /** The period from the start of the run to the end of its last operation or fault. */
  readonly whole: TimeWindow;
}

export function viewOf(input: ReportInput): View {
  const { results, problems, operations, faults } = input;
  const ends = [
    ...operations.map(({ completed }) => completed.timeMs),
    ...faults.map(({ toMs }) => toMs).filter(Number.isFinite),
  ];
  const toMs = ends.reduce((latest, timeMs) => Math.max(latest, timeMs), 1);
  return {
    ...input,
    nodeIds: results.options.nodeIds,
    kinds: kindsIn(results),
    offenders: new Set(problems.map((problem) => problem.operation)),
    whole: { fromMs: 0, toMs },
    // If the run was interrupted, an active fault has no end time. Draw it up to the end of the run.
    faults: faults.map((fault) => ({ ...fault, toMs: Math.min(fault.toMs, toMs) })),
  };
}

/** The approximate number of messages that fit into a readable diagram. */
const MESSAGES = 150;
/** An estimate of the messages per operation: the request, the reply, and the node's messages to and from the store. */
const MESSAGES_PER_OPERATION = 8;
const OPERATIONS = Math.floor(MESSAGES / MESSAGES_PER_OPERATION);

/**
 * Chooses the period that the message diagram shows. It covers the first incorrect operation and the operations shortly
 * before it. If the run has no problem, it covers the start of the run.
 */
export function diagramWindow(operations: readonly Operation[], problems: readonly Problem[]): TimeWindow {
  const focus = problems[0]?.operation;
  const window = windowAround(focus, operations, { before: OPERATIONS, after: 2 });
  if (focus === undefined) return window;
  // End the period soon after the incorrect operation, because later messages cannot have caused the problem.
  const endMs = focus.completed.timeMs;
  return { ...window, toMs: Math.min(window.toMs, endMs + 1 + 0.15 * (endMs - window.fromMs)) };
}

interface WindowSize {
  /** How many operations to include that began before the focused operation ended. */
  readonly before: number;
  /** How many operations to include that began after the focused operation ended. */
  readonly after: number;
}

/** Returns a period around the operation `focus`, or a period at the start of the run if `focus` is undefined. */
export function windowAround(
  focus: Operation | undefined,
  operations: readonly Operation[],
  { before, after }: WindowSize,
): TimeWindow {
  const inOrder = operations.toSorted((a, b) => a.invoked.index - b.invoked.index);
  const ended = focus === undefined ? 0 : countBefore(inOrder, focus.completed.index);
  const began = focus === undefined ? 0 : countBefore(inOrder, focus.invoked.index);
  // Always include two operations that began before `focus`, even if many operations are concurrent with it.
  const first = Math.max(0, Math.min(began - 2, Math.floor(ended - before)));
  const last = Math.max(ended + after, first + before + after);
  const shown = inOrder.slice(first, Math.ceil(last));
  const fromMs = shown[0]?.invoked.timeMs ?? 0;
  const ends = [...shown.map(({ invoked }) => invoked.timeMs), focus?.completed.timeMs ?? fromMs];
  const toMs = ends.reduce((latest, timeMs) => Math.max(latest, timeMs), fromMs);
  const margin = Math.max(0.5, (toMs - fromMs) * 0.02);
  return { fromMs: Math.max(0, fromMs - margin), toMs: toMs + margin };
}

/** The number of operations that began before the event with this index. */
const countBefore = (inOrder: readonly Operation[], index: number): number =>
  inOrder.filter((operation) => operation.invoked.index < index).length;
