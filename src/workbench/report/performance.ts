/**
 * Plots latencies, latency quantiles and the rate of operations.
 *
 * These are the three plots that Maelstrom draws, under the same names.
 */
import { functionStats, type Quantiles } from '../challenges/results.ts';
import type { Operation, Outcome } from '../run/trace.ts';
import { duration } from '../run/words.ts';
import {
  faultStrips,
  type Frame,
  type Interval,
  linear,
  logarithmic,
  roundStep,
  type Scale,
  stripsHeight,
  timeAxis,
  timeFrame,
  valueAxis,
  xOf,
} from './axes.ts';
import { describeOperation } from './format.ts';
import {
  drawMarks,
  element,
  HUES,
  legend,
  type LegendEntry,
  type Mark,
  type Picture,
  px,
  type Shape,
  thinned,
  WIDTH,
} from './svg.ts';
import type { TimeWindow, View } from './view.ts';

const STRIPS_TOP = 26;
const RAW_HEIGHT = 260;
const QUANTILES_HEIGHT = 220;
const RATE_HEIGHT = 180;
/** The horizontal gap between the latency plots of two kinds of operations, in pixels. */
const GUTTER = 56;
const QUANTILES_BUCKETS = 40;
const RATE_BUCKETS = 100;

const colourOf = (f: string, kinds: readonly string[]): string => `c${kinds.indexOf(f) % HUES}`;

/** The shape and the legend text for each outcome. Rare outcomes come last, so that they are drawn on top. */
const outcomeShapes: readonly (readonly [Outcome, Shape, string])[] = [
  ['ok', 'dot', 'ok'],
  ['info', 'triangle', 'unknown'],
  ['fail', 'cross', 'failed'],
];

/** The legend text and the CSS classes of the line for each outcome in the rate plot. */
const outcomeLines: readonly (readonly [Outcome, string, string])[] = [
  ['ok', 'ok', 'thick'],
  ['info', 'unknown', 'dashed thick'],
  ['fail', 'failed', 'dotted thick'],
];

/** The latency quantiles to plot, each with the CSS class of its line and its legend text. */
const curves: readonly (readonly [keyof Quantiles, string, string])[] = [
  ['p50', 'thick', 'median'],
  ['p95', '', '95th percentile'],
  ['p99', 'dashed', '99th percentile'],
  ['max', 'dotted', 'slowest'],
];

/** Plots the latency of each operation. The colour shows the kind of operation, and the shape shows its outcome. */
export function latencyRawPicture({ operations, faults, whole, kinds }: View): Picture {
  const frame = timeFrame(whole, { top: STRIPS_TOP + stripsHeight(faults), height: RAW_HEIGHT });
  const y = latencyScale(operations.map(latencyOf), [frame.bottom, frame.top]);
  const mark = (operation: Operation): Mark => ({
    x: xOf(frame, operation.invoked.timeMs),
    y: y.at(latencyOf(operation)),
    title: () => describeOperation(operation),
  });
  const entries: LegendEntry[] = [];
  const marks = outcomeShapes.flatMap(([outcome, shape, name]) =>
    kinds.toReversed().map((f) => {
      const own = operations.filter((operation) => operation.f === f && operation.outcome === outcome);
      if (own.length > 0) entries.push({ text: `${f}, ${name}`, colour: colourOf(f, kinds), look: shape });
      return drawMarks(thinned(own.map(mark), outcome === 'ok' ? 3 : 1), shape, colourOf(f, kinds));
    }),
  );
  const key = legend(frame, entries);
  return {
    name: 'latency-raw',
    title: 'Latency of each operation',
    note: 'The time from each request to its reply or timeout. Each operation is drawn at the time when it began.',
    height: key.height,
    drawing: plot(frame, faults, y, 'latency, ms') + marks.join('') + key.drawing,
  };
}

/** Plots latency quantiles over time. Each kind of operation has its own plot, and all plots use the same scale. */
export function latencyQuantilesPicture({ operations, faults, whole, kinds }: View): Picture {
  const answered = operations.filter((operation) => operation.outcome === 'ok');
  const top = STRIPS_TOP + stripsHeight(faults);
  const edgeOf = (at: number): number => (at * (WIDTH + 40)) / kinds.length;
  const frameOf = (at: number): Frame =>
    timeFrame(whole, {
      top,
      height: QUANTILES_HEIGHT,
      ...(at > 0 && { left: edgeOf(at) + GUTTER }),
      ...(at < kinds.length - 1 && { right: edgeOf(at + 1) }),
    });
  const left = frameOf(0);
  const y = latencyScale(answered.map(latencyOf), [left.bottom, left.top]);
  const panel = (f: string, frame: Frame): string => {
    const own = answered.filter((operation) => operation.f === f);
    return (
      plot(frame, faults, y, `latency of ${plural(f)}, ms`, frame === left) +
      quantileCurves(frame, y, bucketed(own, whole, QUANTILES_BUCKETS), colourOf(f, kinds)).join('')
    );
  };
  const entries = curves.map(([, className, text]): LegendEntry => ({
    text,
    colour: 'text',
    look: 'line',
    className,
  }));
  const key = legend({ ...left, right: WIDTH - 18 }, entries);
  const { widthMs } = bucketed([], whole, QUANTILES_BUCKETS);
  return {
    name: 'latency-quantiles',
    title: 'Latency quantiles',
    note: `The latency of successful operations, in intervals of ${duration(widthMs)}.`,
    height: key.height,
    drawing: kinds.map((f, at) => panel(f, at === 0 ? left : frameOf(at))).join('') + key.drawing,
  };
}

/** Plots the number of operations that completed per second, by kind and outcome. */
export function ratePicture({ operations, faults, whole, kinds }: View): Picture {
  const frame = timeFrame(whole, { top: STRIPS_TOP + stripsHeight(faults), height: RATE_HEIGHT });
  const { widthMs, startMs } = bucketed([], whole, RATE_BUCKETS);
  const series = outcomeLines.flatMap(([outcome, name, className]) =>
    kinds.map((f) => {
      const own = operations.filter((operation) => operation.f === f && operation.outcome === outcome);
      const { contents } = bucketed(own, whole, RATE_BUCKETS);
      const rates = contents.map((content) => (content.length * 1000) / widthMs);
      const entry = {
        text: `${plural(f)}, ${name}`,
        colour: colourOf(f, kinds),
        className,
        look: 'line',
      } as const;
      return { entry, rates, count: own.length };
    }),
  );
  const highest = Math.max(1, ...series.flatMap(({ rates }) => rates));
  const y = linear([0, highest * 1.05], [frame.bottom, frame.top], 4);
  const present = series.filter(({ count }) => count > 0);
  const lines = present.map(({ rates, entry: { colour, className } }) => {
    const steps = rates.map((rate, bucket) => `V${px(y.at(rate))}H${px(xOf(frame, startMs(bucket + 1)))}`);
    const d = `M${px(frame.left)} ${px(frame.bottom)}${steps.join('')}`;
    return element('path', { class: `stroke ${colour} ${className}`, d });
  });
  const key = legend(
    frame,
    present.map(({ entry }) => entry),
  );
  return {
    name: 'rate',
    title: 'Rate',
    note: `Operations completed per second, in intervals of ${duration(widthMs)}.`,
    height: key.height,
    drawing: plot(frame, faults, y, 'operations per second') + lines.join('') + key.drawing,
  };
}

/** Draws the background of a plot: the fault strips and both axes. */
const plot = (frame: Frame, faults: View['faults'], y: Scale, caption: string, named = true): string =>
  [
    faultStrips(frame, faults, STRIPS_TOP, frame.bottom, named),
    valueAxis({ ...frame, top: STRIPS_TOP - 2 }, y, caption),
    timeAxis(frame),
  ].join('');

function quantileCurves(frame: Frame, y: Scale, { contents, startMs }: Buckets, colour: string): string[] {
  const stats = contents.map((content) => functionStats(content).latencyMs);
  return curves.toReversed().map(([name, className]) => {
    const steps = stats.map((quantiles, bucket) => {
      if (quantiles === undefined) return '';
      const height = px(y.at(quantiles[name]));
      const [from, to] = [xOf(frame, startMs(bucket)), xOf(frame, startMs(bucket + 1))];
      return `${stats[bucket - 1] === undefined ? `M${px(from)} ${height}` : `V${height}`}H${px(to)}`;
    });
    return element('path', { class: `stroke ${colour} ${className}`, d: steps.join('') || 'M0 0' });
  });
}

const plural = (f: string): string => (f.endsWith('o') ? `${f}es` : `${f}s`);

const latencyOf = ({ invoked, completed }: Operation): number => completed.timeMs - invoked.timeMs;

/** If the highest latency is more than this many times the median, the latency axis is logarithmic. */
const MAX_LINEAR_RATIO = 30;

/**
 * Chooses the scale of a latency axis. It is logarithmic if the slowest operation took much longer than the median,
 * which happens in almost every run with faults. Otherwise it is linear.
 */
function latencyScale(latenciesMs: readonly number[], range: Interval): Scale {
  const sorted = latenciesMs.toSorted((a, b) => a - b);
  const max = sorted.at(-1) ?? 0;
  const low = sorted.find((latency) => latency > 0) ?? 0;
  const median = sorted[sorted.length >> 1] ?? 0;
  if (max <= MAX_LINEAR_RATIO * median || low === 0) return linear([0, Math.max(1, max * 1.05)], range, 5);
  return logarithmic([Math.max(0.1, low * 0.9), max * 1.2], range);
}

/** The operations of a run, grouped into time buckets of equal width. */
interface Buckets {
  readonly widthMs: number;
  /** For each bucket, the operations that completed in it. A bucket can be empty. */
  readonly contents: readonly (readonly Operation[])[];
  /** Returns the time at which the bucket with this index begins. */
  readonly startMs: (bucket: number) => number;
}

/** Groups operations by completion time into at most `count` buckets, whose width is a round number. */
function bucketed(operations: readonly Operation[], { fromMs, toMs }: TimeWindow, count: number): Buckets {
  const widthMs = roundStep((toMs - fromMs) / count);
  const contents: Operation[][] = Array.from(
    { length: Math.max(1, Math.ceil((toMs - fromMs) / widthMs)) },
    () => [],
  );
  for (const operation of operations) {
    const bucket = Math.floor((operation.completed.timeMs - fromMs) / widthMs);
    contents[Math.max(0, Math.min(contents.length - 1, bucket))]?.push(operation);
  }
  return { widthMs, contents, startMs: (bucket) => fromMs + bucket * widthMs };
}
