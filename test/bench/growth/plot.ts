/** Small plots for the documents, drawn as the workbench draws its pictures; and the same as tables. */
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

/** What was measured while something grew. */
export interface Plot {
  /** The name of its file. */
  readonly name: string;
  readonly title: string;
  /** Under which conditions it was measured. */
  readonly note: string;
  /** What grew: `nodes`. */
  readonly over: string;
  /** What was measured: `CPU per increment, µs`. */
  readonly measured: string;
  readonly lines: readonly Line[];
}

export interface Line extends Omit<LegendEntry, 'look'> {
  readonly points: readonly Point[];
}

export type Point = readonly [size: number, value: number];

/** Two fit beside each other in a page, and one on a phone, where it is hardly made smaller. */
const WIDTH = 380;
const [LEFT, RIGHT, TOP, BOTTOM] = [50, WIDTH - 32, 22, 182];
const LEGEND_TOP = BOTTOM + TIME_AXIS_HEIGHT + 16;
/** That of a legend in two rows. All plots have room for it, so that those beside each other are as high. */
const LEGEND_HEIGHT = 40;

/** The plot as a file. */
export function drawn({ name, title, note, over, measured, lines }: Plot): string {
  const points = lines.flatMap((line) => line.points);
  const sizes = points.map(([size]) => size);
  const x = scaleOf(sizes, [LEFT, RIGHT]);
  // Equal factors are equal distances there, so that what was measured is as good as a round number.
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

/** Whether values are so far apart that the small ones would fall together on a linear axis. */
const isWide = (values: readonly number[]): boolean => Math.max(...values) > 100 * Math.min(...values);

/** From nothing to a round number, unless the values are wide apart. */
function scaleOf(values: readonly number[], range: Interval): Scale {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  if (isWide(values)) return logarithmic([low, high], range);
  const step = roundStep(high / 5);
  return linear([0, step * Math.ceil(high / step)], range, 5);
}

/** The plot as a table in Markdown. */
export function tabled({ over, measured, lines }: Plot): string {
  const sizes = [...new Set(lines.flatMap(({ points }) => points.map(([size]) => size)))];
  const rows = sizes.map((size) => [
    size.toLocaleString('en'),
    ...lines.map(({ points }) => String(Number(new Map(points).get(size)?.toPrecision(3)))),
  ]);
  const head = [over, ...lines.map(({ text }) => [measured, text].filter((part) => part !== '').join(': '))];
  return [head, head.map(() => '--:'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
