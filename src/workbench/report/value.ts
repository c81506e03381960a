/**
 * Plots every read of a counter against the range of values that it was allowed to return.
 *
 * The upper plot shows the values themselves. The lower plot shows the difference between each value and the sum of the
 * adds that were acknowledged when the read began. An incorrect read stands out there even if the counter is large.
 */
import { deltaOf } from '../challenges/counter/every-read.ts';
import type { Operation } from '../run/trace.ts';
import { grouped, seconds } from '../run/words.ts';
import {
  faultStrips,
  type Frame,
  linear,
  type Scale,
  stripsHeight,
  timeAxis,
  timeFrame,
  valueAxis,
  xOf,
} from './axes.ts';
import { signed } from './format.ts';
import {
  drawHighlightedMarks,
  drawMarks,
  element,
  HUES,
  label,
  legend,
  type LegendEntry,
  type Mark,
  type Picture,
  px,
  type Shape,
  textWidth,
  thinned,
} from './svg.ts';
import type { View } from './view.ts';

const VALUE_HEIGHT = 300;
const DISTANCE_HEIGHT = 170;

/** A successful read, with the value that it returned and the range of values that it was allowed to return. */
interface Reading {
  readonly read: Operation;
  readonly value: number;
  readonly bounds: ReadBounds;
}

export function valuePicture(view: View): Picture {
  const { operations, faults, whole, offenders } = view;
  const bounds = boundsOf(operations);
  const readings = [...bounds.reads].flatMap(([read, its]): Reading[] =>
    read.value === undefined ? [] : [{ read, value: Number(read.value), bounds: its }],
  );
  const stripsTop = 26;
  const upper = timeFrame(whole, { top: stripsTop + stripsHeight(faults), height: VALUE_HEIGHT });
  const lower = timeFrame(whole, { top: upper.bottom + 40, height: DISTANCE_HEIGHT });
  const key = legend(lower, legendOf(view));

  const value = linear(valueDomain(bounds.steps, readings), [upper.bottom, upper.top], 6, 1);
  const distance = linear(distanceDomain(readings), [lower.bottom, lower.top], 5, 1);
  const distanceOf = (reading: Reading): number => reading.value - reading.bounds.acknowledged;

  const drawing = [
    faultStrips(upper, faults, stripsTop, lower.bottom),
    label(upper.left, stripsTop - 10, 'value returned', { class: 'muted' }),
    valueAxis({ ...upper, top: -100 }, value, ''),
    element('path', { class: 'grid', d: verticals(upper) }),
    band(upper, value, bounds.steps),
    ...readingMarks(view, readings, (reading) => placed(upper, value, reading, reading.value)),
    valueAxis(
      lower,
      distance,
      'value returned minus the adds acknowledged before the read began; below 0, acknowledged adds are missing',
    ),
    timeAxis(lower),
    whiskers(lower, distance, readings),
    element('path', { class: 'line', d: `M${px(lower.left)} ${px(distance.at(0))}H${px(lower.right)}` }),
    ...readingMarks(view, readings, (reading) => placed(lower, distance, reading, distanceOf(reading))),
    ...offenderLabels(
      lower,
      distance,
      readings.filter(({ read }) => offenders.has(read)),
      distanceOf,
    ),
    key.drawing,
  ].join('');
  return {
    name: 'value',
    title: 'Value over time',
    note:
      'Each mark is a read, drawn at the time when it ended. The band shows the allowed values: a read must include ' +
      'every add that was acknowledged before it began, and may include any add that was sent before it ended.',
    height: key.height,
    drawing,
  };
}

const verticals = ({ x, top, bottom }: Frame): string =>
  x.ticks.map((tick) => `M${px(x.at(tick))} ${px(top)}V${px(bottom)}`).join('') || 'M0 0';

/** The shapes of the marks for nodes. The first six nodes get dots in six colours, the next six squares, and so on. */
const nodeShapes = ['dot', 'square', 'triangle', 'diamond', 'plus'] as const;

function nodeLook({ nodeIds }: View, node: string): { readonly colour: string; readonly shape: Shape } {
  const index = Math.max(0, nodeIds.indexOf(node));
  const shape = nodeShapes[Math.floor(index / HUES) % nodeShapes.length] ?? 'dot';
  return { colour: `c${index % HUES}`, shape };
}

function legendOf(view: View): LegendEntry[] {
  return [
    ...view.nodeIds.map((node): LegendEntry => {
      const { colour, shape } = nodeLook(view, node);
      return { text: `read from ${node}`, colour, look: shape };
    }),
    { text: 'allowed', colour: 'band', look: 'area' },
    ...(view.offenders.size > 0 ? [{ text: 'wrong answer', colour: 'bad', look: 'cross' } as const] : []),
  ];
}

/**
 * Returns the range of the y axis in the upper plot. It covers 0 and all allowed values, and is extended by at most
 * half on each side for incorrect reads. Including a read that is further out would flatten the rest of the plot.
 */
function valueDomain(steps: readonly BoundsStep[], readings: readonly Reading[]): [number, number] {
  let [low, high] = [0, 1];
  for (const step of steps) [low, high] = [Math.min(low, step.low), Math.max(high, step.high)];
  const room = (high - low) / 2;
  const [least, most] = [low - room, high + room];
  for (const { value } of readings) {
    [low, high] = [Math.min(low, Math.max(value, least)), Math.max(high, Math.min(value, most))];
  }
  return [low, high + (high - low) * 0.04];
}

/**
 * Returns the range of the y axis in the lower plot. It covers the reads, except for extreme outliers, but only part of
 * the allowed range. With many adds in flight, the allowed range is so wide that a small error would be invisible.
 */
function distanceDomain(readings: readonly Reading[]): [number, number] {
  let [least, most] = [-1, 1];
  for (const { bounds } of readings) {
    least = Math.min(least, bounds.low - bounds.acknowledged);
    most = Math.max(most, bounds.high - bounds.acknowledged);
  }
  const room = 6 * (most - least);
  let [low, high] = [-1, 1];
  for (const { value, bounds } of readings) {
    const distance = value - bounds.acknowledged;
    low = Math.min(low, Math.max(distance, least - room));
    high = Math.max(high, Math.min(distance, most + room));
  }
  const width = high - low;
  [low, high] = [Math.min(low, Math.max(least, low - width)), Math.max(high, Math.min(most, high + width))];
  const margin = (high - low) * 0.08;
  return [low - margin, high + margin];
}

/** Returns the mark for a read, at the height of `shown`. A mark outside the frame is moved to the nearest edge. */
function placed(frame: Frame, scale: Scale, { read, value, bounds }: Reading, shown: number): Mark {
  const y = Math.max(frame.top, Math.min(frame.bottom, scale.at(shown)));
  const title = (): string =>
    `${read.final ? 'final read' : 'read'} of ${grouped(value)} from ${read.node}, process ${read.process}, ` +
    `${seconds(read.invoked.timeMs)} to ${seconds(read.completed.timeMs)}; ` +
    `allowed ${grouped(bounds.low)} to ${grouped(bounds.high)}`;
  return { x: xOf(frame, read.completed.timeMs), y, title };
}

/** Draws the correct reads in the colours of their nodes, and then highlights the incorrect reads on top of them. */
function readingMarks(view: View, readings: readonly Reading[], mark: (reading: Reading) => Mark): string[] {
  const correct = view.nodeIds.map((node) => {
    const own = readings.filter(({ read }) => read.node === node && !view.offenders.has(read));
    const { colour, shape } = nodeLook(view, node);
    return drawMarks(thinned(own.map(mark), 3), shape, colour);
  });
  return [
    ...correct,
    drawHighlightedMarks(readings.filter(({ read }) => view.offenders.has(read)).map(mark)),
  ];
}

/**
 * Draws the allowed ranges of the reads in the lower plot as vertical bars. Reads in the same two-pixel column share
 * one bar, which covers all their ranges.
 */
function whiskers(frame: Frame, scale: Scale, readings: readonly Reading[]): string {
  const columns = new Map<number, { low: number; high: number }>();
  for (const { read, bounds } of readings) {
    const column = Math.round(xOf(frame, read.completed.timeMs) / 2) * 2;
    const { low, high } = columns.get(column) ?? { low: 0, high: 0 };
    columns.set(column, {
      low: Math.min(low, bounds.low - bounds.acknowledged),
      high: Math.max(high, bounds.high - bounds.acknowledged),
    });
  }
  const lines = [...columns].map(([column, { low, high }]) => {
    const y2 = Math.max(frame.top, scale.at(high) - 2);
    return `M${column} ${px(Math.min(frame.bottom, scale.at(low) + 2))}V${px(y2)}`;
  });
  return element('path', { class: 'whisker', d: lines.join('') || 'M0 0' });
}

/** If there are more incorrect reads than this, none of them is labelled, because the labels would overlap. */
const MAX_LABELS = 25;

/** Labels each incorrect read with its difference from the acknowledged sum. Skips labels that would overlap. */
function offenderLabels(
  frame: Frame,
  scale: Scale,
  offenders: readonly Reading[],
  distanceOf: (reading: Reading) => number,
): string[] {
  if (offenders.length > MAX_LABELS) return [];
  let free = frame.left;
  return offenders.flatMap((reading) => {
    const text = signed(distanceOf(reading));
    const { x, y } = placed(frame, scale, reading, distanceOf(reading));
    if (x + 10 < free) return [];
    free = x + 26 + textWidth(text, 12);
    return [label(x + 11, y + 4, text, { class: 'bad halo' })];
  });
}

/** Summarizes the counter's bounds within one column of pixels: the lowest and highest bound, and the last step. */
interface Column {
  readonly low: number;
  readonly high: number;
  readonly last: BoundsStep;
}

/**
 * Draws the area between the counter's lower and upper bounds. The steps are merged for each column of pixels, so the
 * size of the path does not depend on the number of steps.
 */
function band(frame: Frame, scale: Scale, steps: readonly BoundsStep[]): string {
  const columns = new Map<number, Column>();
  let before: BoundsStep = { timeMs: 0, low: 0, high: 0 };
  for (const step of steps) {
    const x = Math.round(xOf(frame, step.timeMs));
    const { low, high } = columns.get(x) ?? before;
    columns.set(x, { low: Math.min(low, step.low), high: Math.max(high, step.high), last: step });
    before = step;
  }
  const upper = edge(frame, scale, columns, 'high');
  const lower = edge(frame, scale, columns, 'low');
  return element('path', { class: 'band', d: `M${[...upper, ...lower.toReversed()].join('L')}Z` });
}

/** Returns the points of the lower or upper edge of the band of allowed values, from left to right. */
function edge(
  frame: Frame,
  scale: Scale,
  columns: ReadonlyMap<number, Column>,
  side: 'low' | 'high',
): string[] {
  const points: string[] = [];
  const add = (x: number, value: number): void => {
    const point = `${px(x)} ${px(scale.at(value))}`;
    if (point !== points.at(-1)) points.push(point);
  };
  let before = 0;
  for (const [x, column] of columns) {
    for (const value of [before, column[side], column.last[side]]) add(x, value);
    before = column.last[side];
  }
  add(frame.right, before);
  return points;
}

/** The range of values that the counter may have from `timeMs` until the next step. */
interface BoundsStep {
  readonly timeMs: number;
  /** The lowest possible value: the sum of all acknowledged adds, plus the negative adds that may have taken effect. */
  readonly low: number;
  /**
   * The highest possible value: the sum of all acknowledged adds, plus the positive adds that may have taken effect.
   */
  readonly high: number;
}

/** The range of values that one read was allowed to return. */
interface ReadBounds {
  /** The sum of the adds that were acknowledged when the read began. */
  readonly acknowledged: number;
  readonly low: number;
  readonly high: number;
}

interface Bounds {
  /** The changes of the counter's bounds in chronological order, beginning with the value 0 at time 0. */
  readonly steps: readonly BoundsStep[];
  readonly reads: ReadonlyMap<Operation, ReadBounds>;
}

/**
 * Computes the lower and upper bound of the counter over time, and the bounds for each successful read.
 *
 * The checker is stricter than these bounds. It also rejects a value that no subset of the adds sums to, and a value
 * that contradicts an earlier read. So a read outside the bounds is always incorrect, but a read inside them may be
 * incorrect too.
 */
export function boundsOf(operations: readonly Operation[]): Bounds {
  const sums = { acknowledgedUp: 0, acknowledgedDown: 0, possibleUp: 0, possibleDown: 0 };
  const steps: BoundsStep[] = [{ timeMs: 0, low: 0, high: 0 }];
  const began = new Map<Operation, typeof sums>();
  const reads = new Map<Operation, ReadBounds>();
  const step = (timeMs: number): void => {
    const low = sums.acknowledgedUp + sums.possibleDown;
    const high = sums.acknowledgedDown + sums.possibleUp;
    steps.push({ timeMs, low, high });
  };

  for (const { operation, ends } of eventsOf(operations)) {
    if (operation.f === 'add') {
      const delta = deltaOf(operation);
      if (ends) sums[delta < 0 ? 'acknowledgedDown' : 'acknowledgedUp'] += delta;
      else sums[delta < 0 ? 'possibleDown' : 'possibleUp'] += delta;
      step(ends ? operation.completed.timeMs : operation.invoked.timeMs);
    } else if (ends) {
      const start = began.get(operation) ?? sums;
      reads.set(operation, {
        acknowledged: start.acknowledgedUp + start.acknowledgedDown,
        low: start.acknowledgedUp + sums.possibleDown,
        high: start.acknowledgedDown + sums.possibleUp,
      });
    } else {
      began.set(operation, { ...sums });
    }
  }
  return { steps, reads };
}

interface Event {
  readonly index: number;
  readonly operation: Operation;
  readonly ends: boolean;
}

/**
 * Returns the events that affect the bounds, in order: the start of each add that may have taken effect, the end of
 * each acknowledged add, and the start and end of each successful read.
 */
function eventsOf(operations: readonly Operation[]): Event[] {
  const events: Event[] = [];
  for (const operation of operations) {
    const { outcome, invoked, completed } = operation;
    if (operation.f === 'add' ? outcome === 'fail' : outcome !== 'ok') continue;
    events.push({ index: invoked.index, operation, ends: false });
    if (outcome === 'ok') events.push({ index: completed.index, operation, ends: true });
  }
  return events.toSorted((a, b) => a.index - b.index);
}
