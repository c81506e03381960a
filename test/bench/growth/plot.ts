/** Draws small plots for the manual with the workbench's drawing code, and formats the same data as tables. */
import {
  type Frame,
  type Interval,
  type Scale,
  TIME_AXIS_HEIGHT,
  timeAxis,
  linear,
  logarithmic,
  roundStep,
  valueAxis,
} from '../../../src/workbench/report/axes.ts';
import {
  type LegendEntry,
  drawMarks,
  element,
  legend,
  px,
  standalone,
} from '../../../src/workbench/report/svg.ts';

/** A measured quantity as a function of some size. */
export interface Plot {
  /** The name of the plot's file, without the extension. */
  readonly name: string;
  readonly title: string;
  /** The conditions of the measurement. */
  readonly note: string;
  /** The label of the x-axis, such as `nodes`. */
  readonly over: string;
  /** The label of the y-axis, such as `CPU per increment, µs`. */
  readonly measured: string;
  readonly lines: readonly Line[];
}

export interface Line extends Omit<LegendEntry, 'look'> {
  readonly points: readonly Point[];
}

export type Point = readonly [size: number, value: number];

/** At this width, two plots fit side by side on a page, and one fits on a phone almost without scaling. */
const WIDTH = 380;
const [LEFT, RIGHT, TOP, BOTTOM] = [50, WIDTH - 32, 22, 182];
const LEGEND_TOP = BOTTOM + TIME_AXIS_HEIGHT + 16;
/** The height of a legend with two rows. All plots reserve it, so that plots side by side have the same height. */
const LEGEND_HEIGHT = 40;

/** Returns the plot as the text of an SVG file. */
export function drawn({ name, title, note, over, measured, lines }: Plot): string {
  const points = lines.flatMap((line) => line.points);
  const sizes = points.map(([size]) => size);
  const x = scaleOf(sizes, [LEFT, RIGHT]);
  // On a logarithmic axis, the measured sizes make as good ticks as round numbers.
  const ticks = isWide(sizes) ? [...new Set(sizes)] : x.ticks;
  const frame: Frame = { left: LEFT, right: RIGHT, top: TOP, bottom: BOTTOM, x: { ...x, ticks } };
  const y = scaleOf(
    points.map(([, value]) => value),
    [BOTTOM, TOP],
  );
  const entries = lines.map((line): LegendEntry => ({ ...line, look: 'line' }));
  const key = legend({ ...frame, right: WIDTH }, lines.length === 1 ? [] : entries);
  return standalone({
    name,
    title,
    note,
    width: WIDTH,
    height: Math.max(LEGEND_TOP + LEGEND_HEIGHT, key.height),
    drawing: [
      valueAxis(frame, y, measured),
      timeAxis(frame, over),
      ...lines.map((line) => curve(line, x, y)),
      key.drawing,
    ].join(''),
  });
}

function curve({ colour, className = '', points }: Line, x: Scale, y: Scale): string {
  const places = points.map(([size, value]) => ({ x: x.at(size), y: y.at(value) }));
  const d = places.map((place, i) => `${i === 0 ? 'M' : 'L'}${px(place.x)} ${px(place.y)}`).join('');
  return element('path', { class: `stroke ${colour} ${className}`, d }) + drawMarks(places, 'dot', colour);
}

/** Whether the values span such a wide range that the small ones would overlap on a linear axis. */
const isWide = (values: readonly number[]): boolean => Math.max(...values) > 100 * Math.min(...values);

/** Returns a linear scale from 0 to a round number, or a logarithmic scale if the values span a wide range. */
function scaleOf(values: readonly number[], range: Interval): Scale {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  if (isWide(values)) return logarithmic([low, high], range);
  const step = roundStep(high / 5);
  return linear([0, step * Math.ceil(high / step)], range, 5);
}

/** Returns the plot's data as a Markdown table. */
export function tabled({ over, measured, lines }: Plot): string {
  const sizes = [...new Set(lines.flatMap(({ points }) => points.map(([size]) => size)))];
  const rows = sizes.map((size) => [
    size.toLocaleString('en'),
    ...lines.map(({ points }) => String(Number(new Map(points).get(size)?.toPrecision(3)))),
  ]);
  const head = [over, ...lines.map(({ text }) => [measured, text].filter((part) => part !== '').join(': '))];
  return [head, head.map(() => '--:'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
