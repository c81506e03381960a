/**
 * Draws the axes of plots, and the strips above a plot that show when faults were active.
 *
 * A scale maps values to pixel positions and has ticks at round values. A frame is the rectangle that a plot is drawn
 * in. Its x axis usually shows time.
 */
import { grouped } from '../run/words.ts';
import type { FaultInterval } from '../../common/sim/nemesis.ts';
import { box, element, label, px, textWidth, tooltip, WIDTH } from './svg.ts';
import type { TimeWindow } from './view.ts';

export type Interval = readonly [low: number, high: number];

export interface Scale {
  readonly at: (value: number) => number;
  readonly domain: Interval;
  readonly range: Interval;
  /** The round values within the domain that get a grid line and a label, in ascending order. */
  readonly ticks: readonly number[];
}

/**
 * Creates a linear scale from values in `domain` to pixels in `range`. An empty domain is widened to a length of 1. The
 * scale has about `tickCount` ticks or fewer, which are at least `leastStep` apart.
 */
export function linear(domain: Interval, range: Interval, tickCount: number, leastStep = 0): Scale {
  const [low, high] = domain[0] < domain[1] ? domain : [domain[0], domain[0] + 1];
  const perUnit = (range[1] - range[0]) / (high - low);
  return {
    at: (value) => range[0] + (value - low) * perUnit,
    domain: [low, high],
    range,
    ticks: linearTicks([low, high], tickCount, leastStep),
  };
}

/** Creates a logarithmic scale. Values below the domain, such as 0, are drawn at the lower end of the scale. */
export function logarithmic(domain: Interval, range: Interval): Scale {
  const low = Math.max(Number.MIN_VALUE, domain[0]);
  const high = Math.max(low * 10, domain[1]);
  const perDecade = (range[1] - range[0]) / Math.log10(high / low);
  return {
    at: (value) => range[0] + Math.log10(Math.max(low, value) / low) * perDecade,
    domain: [low, high],
    range,
    ticks: decadeTicks([low, high]),
  };
}

/**
 * Returns evenly spaced ticks that divide the interval into at most `count` steps. The step is 1, 2 or 5 times a power
 * of ten, and at least `leastStep`.
 */
export function linearTicks([low, high]: Interval, count: number, leastStep = 0): number[] {
  const step = roundStep(Math.max(leastStep, (high - low) / Math.max(1, count)));
  const first = Math.ceil(low / step - 1e-9);
  const last = Math.floor(high / step + 1e-9);
  return Array.from({ length: Math.max(0, last - first + 1) }, (_, i) => tidy((first + i) * step));
}

/** Rounds `least` up to 1, 2 or 5 times a power of ten, for example to 0.2, 5 or 100. */
export function roundStep(least: number): number {
  if (!(least > 0)) return 1;
  const power = 10 ** Math.floor(Math.log10(least));
  const factor = [1, 2, 5, 10].find((candidate) => candidate * power >= least * (1 - 1e-9)) ?? 10;
  return tidy(factor * power);
}

/**
 * Returns the ticks of a logarithmic scale: the powers of ten in the interval. If the interval spans at most three
 * decades, it also returns 2 and 5 times each power.
 */
function decadeTicks([low, high]: Interval): number[] {
  const factors = Math.log10(high / low) <= 3 ? [1, 2, 5] : [1];
  const ticks: number[] = [];
  for (let power = Math.floor(Math.log10(low)); power <= Math.ceil(Math.log10(high)); power++) {
    for (const factor of factors) ticks.push(tidy(factor * 10 ** power));
  }
  return ticks.filter((tick) => tick >= low * (1 - 1e-9) && tick <= high * (1 + 1e-9));
}

/** Removes floating-point noise, so that 0.30000000000000004 becomes 0.3. */
const tidy = (n: number): number => Number(n.toPrecision(12));

/** The rectangle that a plot is drawn in, and the scale of its x axis, which usually shows time in seconds. */
export interface Frame {
  readonly left: number;
  readonly right: number;
  readonly top: number;
  readonly bottom: number;
  readonly x: Scale;
}

const LEFT = 96;
const RIGHT = WIDTH - 18;
/** The height in pixels that the tick labels and the caption of the time axis need below a frame. */
export const TIME_AXIS_HEIGHT = 38;

interface FramePlace {
  readonly top: number;
  readonly height: number;
  readonly left?: number;
  readonly right?: number;
}

export function timeFrame({ fromMs, toMs }: TimeWindow, place: FramePlace): Frame {
  const { top, height, left = LEFT, right = RIGHT } = place;
  const ticks = Math.max(3, Math.round((right - left) / 110));
  return {
    left,
    right,
    top,
    bottom: top + height,
    x: linear([fromMs / 1000, toMs / 1000], [left, right], ticks),
  };
}

/** Returns the x coordinate of a time. A time outside the frame is moved to the nearest edge. */
export const xOf = ({ x, left, right }: Frame, timeMs: number): number =>
  Math.min(right, Math.max(left, x.at(timeMs / 1000)));

/** Draws the x axis: a vertical grid line and a label for each tick, and the caption below the labels. */
export function timeAxis(frame: Frame, caption = 'seconds since the run began'): string {
  const { x, left, right, top, bottom } = frame;
  const lines = x.ticks.map((tick) => `M${px(x.at(tick))} ${px(top)}V${px(bottom)}`);
  return [
    element('path', { class: 'grid', d: lines.join('') || 'M0 0' }),
    element('path', { class: 'line', d: `M${px(left)} ${px(bottom)}H${px(right)}` }),
    ...x.ticks.map((tick) => label(x.at(tick), bottom + 16, grouped(tick), { class: 'muted middle' })),
    label((left + right) / 2, bottom + 33, caption, { class: 'muted middle small' }),
  ].join('');
}

/** Draws the y axis: a horizontal grid line and a label for each tick, and the caption above the frame. */
export function valueAxis({ left, right, top }: Frame, y: Scale, caption: string): string {
  const lines = y.ticks.map((tick) => `M${px(left)} ${px(y.at(tick))}H${px(right)}`);
  return [
    element('path', { class: 'grid', d: lines.join('') || 'M0 0' }),
    ...y.ticks.map((tick) => label(left - 8, y.at(tick) + 4, grouped(tick), { class: 'muted end' })),
    label(left, top - 8, caption, { class: 'muted' }),
  ].join('');
}

const STRIP = 14;

const kindsOf = (faults: readonly FaultInterval[]): string[] => [
  ...new Set(faults.map(({ fault }) => fault)),
];

/** Returns the height that the fault strips need above a frame. There is one strip for each kind of fault. */
export const stripsHeight = (faults: readonly FaultInterval[]): number => kindsOf(faults).length * STRIP;

/**
 * Draws when faults were active. Each kind of fault gets a horizontal strip, with its name on the left if `named` is
 * true. The periods of the faults are also shaded in the plot below the strips, down to `bottom`.
 */
export function faultStrips(
  frame: Frame,
  faults: readonly FaultInterval[],
  top: number,
  bottom: number,
  named = true,
): string {
  const [from, to] = frame.x.domain;
  const kinds = kindsOf(faults);
  const names = kinds.map((kind, i) =>
    label(frame.left - 8, top + i * STRIP + 10, kind, { class: 'muted end small' }),
  );
  const visible = faults.filter(({ fromMs, toMs }) => toMs / 1000 >= from && fromMs / 1000 <= to);
  const shadeTop = top + kinds.length * STRIP;
  const intervals = visible.map((interval) => {
    const { fault, description, fromMs, toMs } = interval;
    const stripTop = top + kinds.indexOf(fault) * STRIP;
    const [x1, x2] = spanOf(frame, interval);
    const text = tooltip(
      `${fault}: ${description}, ${(fromMs / 1000).toFixed(3)}–${(toMs / 1000).toFixed(3)} s`,
    );
    return element(
      'g',
      {},
      text,
      box([x1, stripTop + 1], [x2, stripTop + STRIP - 1], { class: 'strip' }),
      textWidth(description, 10.5) < x2 - x1 - 8
        ? label(x1 + 4, stripTop + 10.5, description, { class: 'small' })
        : '',
    );
  });
  // All shaded areas form a single path, so that overlapping faults are not darker than a single fault.
  const shades = visible.map((interval) => {
    const [x1, x2] = spanOf(frame, interval);
    return `M${px(x1)} ${px(shadeTop)}H${px(x2)}V${px(bottom)}H${px(x1)}z`;
  });
  const shade = shades.length === 0 ? '' : element('path', { class: 'shade', d: shades.join('') });
  return shade + (named ? names.join('') : '') + intervals.join('');
}

/** Returns the left and right x coordinates of a period. They are at least 1.5 pixels apart, to keep it visible. */
function spanOf(frame: Frame, { fromMs, toMs }: TimeWindow): [number, number] {
  const x1 = xOf(frame, fromMs);
  return [x1, Math.max(x1 + 1.5, xOf(frame, toMs))];
}
