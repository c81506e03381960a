/**
 * Helpers that build SVG and HTML as strings: elements, marks, legends and whole pictures.
 *
 * Any text that comes from a node or a user must go through `escape`. Elements are styled by the classes in
 * picture.css.
 */
import { wrap } from '../../common/runtime/fold.ts';
import { replaceControls } from '../../common/runtime/quoting.ts';
import template from './picture.svg';

type Attributes = Readonly<Record<string, string | number | undefined>>;

const entities: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
};

/** Escapes text for use in element content and attribute values. Characters that XML does not allow become U+FFFD. */
export const escape = (text: string): string =>
  replaceControls(text, '\t\n\r').replaceAll(/[&<>"']/g, (character) => entities[character] ?? character);

/** Replaces each `{{name}}` in a template with `parts[name]`. The parts must already be escaped. */
export const fillIn = (document: string, parts: Readonly<Record<string, string>>): string =>
  document.replaceAll(/\{\{(\w+)\}\}/g, (_, name: string) => parts[name] ?? '');

/**
 * Builds an element. Attribute values are escaped, and undefined attributes are omitted. The children are inserted
 * unchanged, so they must already be escaped.
 */
export function element(name: string, attributes: Attributes, ...children: readonly string[]): string {
  const content = children.join('');
  const written = Object.entries(attributes)
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => ` ${key}="${typeof value === 'number' ? px(value) : escape(value ?? '')}"`)
    .join('');
  return content === '' ? `<${name}${written}/>` : `<${name}${written}>${content}</${name}>`;
}

/** Draws a line of text at the given position. */
export const label = (x: number, y: number, content: string, attributes: Attributes = {}): string =>
  element('text', { x, y, ...attributes }, escape(content));

/** Builds an SVG `title` element, which browsers show as a tooltip when the pointer is over its parent. */
export const tooltip = (content: string): string => element('title', {}, escape(content));

/** Draws a rectangle from two opposite corners, which may be given in any order. */
export const box = (
  [x1, y1]: readonly [number, number],
  [x2, y2]: readonly [number, number],
  attributes: Attributes,
  ...children: readonly string[]
): string =>
  element(
    'rect',
    {
      x: Math.min(x1, x2),
      y: Math.min(y1, y2),
      width: Math.abs(x2 - x1),
      height: Math.abs(y2 - y1),
      ...attributes,
    },
    ...children,
  );

/** Formats a length in pixels, rounded to one decimal place to keep the file small. */
export const px = (n: number): string => String(Math.round(n * 10) / 10);

/** Estimates the width of a text in pixels. Without a browser, the real width cannot be measured. */
export const textWidth = (content: string, fontSize: number): number => content.length * fontSize * 0.58;

/** The number of general-purpose colours, for nodes and kinds of messages. Their CSS classes are `c0` to `c5`. */
export const HUES = 6;

export interface Mark {
  readonly x: number;
  readonly y: number;
  /** Returns the tooltip of the mark. It is not used if there are more than `MAX_SEPARATE_MARKS` marks. */
  readonly title?: () => string;
}

export type Shape = keyof typeof shapes;

/** For each shape of mark, its SVG path relative to the mark's centre, and the CSS classes that stroke or fill it. */
const shapes = {
  dot: ['h0', 'dot'],
  square: ['m-2 -2h4v4h-4z', 'fill'],
  triangle: ['m0 -3l3 5h-6z', 'fill'],
  diamond: ['m0 -3.2l3 3.2l-3 3.2l-3 -3.2z', 'fill'],
  plus: ['m-3 0h6m-3 -3v6', 'stroke thick'],
  cross: ['m-3 -3l6 6m0 -6l-6 6', 'stroke thick'],
} as const;

/** If a series has more marks than this, they are drawn as a single path without tooltips, to keep the file small. */
const MAX_SEPARATE_MARKS = 300;
/** Highlighted marks get a ring around them only if there are at most this many. More rings would hide the plot. */
const MAX_RINGS = 25;

export function drawMarks(marks: readonly Mark[], shape: Shape, colour: string): string {
  const [outline, className] = shapes[shape];
  const attributes = { class: `${className} ${colour}` };
  const path = ({ x, y }: Mark): string => `M${px(x)} ${px(y)}${outline}`;
  if (marks.length === 0) return '';
  if (marks.length > MAX_SEPARATE_MARKS) {
    return element('path', { ...attributes, d: marks.map(path).join('') });
  }
  const drawn = marks.map((mark) =>
    element('path', { d: path(mark) }, ...(mark.title === undefined ? [] : [tooltip(mark.title())])),
  );
  return element('g', attributes, ...drawn);
}

/** Keeps only the first mark in each grid square of `cell` pixels, because marks that close would cover each other. */
export function thinned(marks: readonly Mark[], cell: number): Mark[] {
  const taken = new Set<number>();
  return marks.filter(({ x, y }) => {
    const key = Math.round(x / cell) * 65_536 + Math.round(y / cell);
    if (taken.has(key)) return false;
    taken.add(key);
    return true;
  });
}

/**
 * Draws marks as prominent red crosses, with rings if there are few. A mark is only omitted if another mark is on the
 * same pixel.
 */
export function drawHighlightedMarks(marks: readonly Mark[]): string {
  const distinct = thinned(marks, 1);
  const crosses = drawMarks(distinct, 'cross', 'bad');
  if (distinct.length > MAX_RINGS) return crosses;
  const rings = distinct.map(({ x, y }) => element('circle', { cx: x, cy: y, r: 7 }));
  return element('g', { class: 'stroke thick bad' }, ...rings) + crosses;
}

/** An entry in the legend of a picture, which explains one kind of mark, line or area. */
export interface LegendEntry {
  readonly text: string;
  readonly colour: string;
  /** The sample to draw next to the text: a mark of this shape, or a line or an area styled by `className`. */
  readonly look: Shape | 'line' | 'area';
  readonly className?: string;
}

const LEGEND_TOP = 54;
const LEGEND_ROW = 18;
const LEGEND_GAP = 18;
const SIGN_WIDTH = 22;

/**
 * Draws a legend below a plot and its axis, in as many rows as it needs. The returned `height` is the height of the
 * whole picture, including the legend.
 */
export function legend(
  { left, right, bottom }: Readonly<Record<'left' | 'right' | 'bottom', number>>,
  entries: readonly LegendEntry[],
): { readonly drawing: string; readonly height: number } {
  let [x, y] = [left, bottom + LEGEND_TOP];
  const drawn: string[] = [];
  for (const entry of entries) {
    const width = SIGN_WIDTH + textWidth(entry.text, 12) + LEGEND_GAP;
    if (x + width > right && x > left) [x, y] = [left, y + LEGEND_ROW];
    drawn.push(sign(entry, x, y), label(x + SIGN_WIDTH, y + 4, entry.text, { class: 'muted' }));
    x += width;
  }
  return { drawing: drawn.join(''), height: y + LEGEND_ROW + 4 };
}

function sign({ look, colour, className = '' }: LegendEntry, x: number, y: number): string {
  if (look === 'area') return box([x, y - 5], [x + 16, y + 5], { class: `${className} ${colour}` });
  if (look === 'line') {
    return element('path', { class: `stroke ${className} ${colour}`, d: `M${px(x)} ${px(y)}h16` });
  }
  return drawMarks([{ x: x + 8, y }], look, colour);
}

/** The width of a full-width picture, in pixels. */
export const WIDTH = 1200;

/** An SVG drawing, with a title and a note that explains how to read it. */
export interface Picture {
  /** The file name of the picture without `.svg`, such as `value`. It is also the picture's anchor in the report. */
  readonly name: string;
  readonly title: string;
  /** One or two sentences that explain how to read the picture and what it omits. */
  readonly note: string;
  readonly width?: number;
  readonly height: number;
  readonly drawing: string;
}

/** Renders a picture as an `svg` element for an HTML page. The page must supply the styles, the title and the note. */
export const inline = ({ title, width = WIDTH, height, drawing }: Picture): string =>
  element(
    'svg',
    { viewBox: `0 0 ${width} ${height}`, width, height, role: 'img', 'aria-label': title },
    drawing,
  );

const MARGIN = 12;
const INDENT = 16;
const NOTE_ROW = 15;

/** Renders a picture as a standalone SVG file, which includes the styles, the title and the note. */
export function standalone({ title, note, width = WIDTH, height, drawing }: Picture): string {
  const lines = wrap(note, '', Math.floor((width - 2 * INDENT) / textWidth(' ', 11)));
  const top = -42 - NOTE_ROW * lines.length;
  const fullHeight = height + MARGIN - top;
  return fillIn(template, {
    viewBox: `0 ${top} ${width} ${fullHeight}`,
    width: px(width),
    height: px(fullHeight),
    content: [
      box([0, top], [width, height + MARGIN], { class: 'backdrop' }),
      label(INDENT, top + 24, title, { class: 'strong', style: 'font-size:17px' }),
      ...lines.map((line, i) => label(INDENT, top + 44 + i * NOTE_ROW, line, { class: 'muted' })),
      drawing,
    ].join(''),
  });
}
