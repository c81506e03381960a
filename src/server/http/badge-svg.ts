/**
 * Draws a badge: a small SVG image with a label and a value.
 *
 * The badge has its own background, so it is readable on light and dark pages, and a `<title>` for screen readers.
 */
import { replaceControls } from '../../common/runtime/quoting.ts';

const HEIGHT_PX = 20;
const FONT_PX = 12;
const PADDING_PX = 6;
const RADIUS_PX = 3;
/** The maximum widths of a badge's label and value, as multiples of the font size. */
const MAX_LABEL_WIDTH = 20;
const MAX_VALUE_WIDTH = 20;

/** The background colors. White text has a contrast ratio of at least 7:1 on both. */
const LABEL_COLOUR = '#4a4f57';
const VALUE_COLOUR = '#0b5a9e';

/**
 * Returns the badge as SVG. The label can be any text. A long label is truncated, both in the image and in its title.
 */
export function badgeSvg(label: string, value: number): string {
  // Replace the characters that XML forbids. Collapse runs of white space, because SVG displays them as one space, and
  // the measured width must match.
  const clean = replaceControls(label).replaceAll(/\s+/g, ' ');
  const left = fitted(clean.trim(), MAX_LABEL_WIDTH);
  const right = fitted(value.toLocaleString('en'), MAX_VALUE_WIDTH);
  const [leftPx, rightPx] = [left, right].map(({ width }) => Math.ceil(width * FONT_PX) + 2 * PADDING_PX);
  return svgOf(
    { text: escaped(left.text), widthPx: leftPx ?? 0 },
    { text: escaped(right.text), widthPx: rightPx ?? 0 },
  );
}

interface Part {
  readonly text: string;
  readonly widthPx: number;
}

function svgOf(label: Part, value: Part): string {
  const widthPx = label.widthPx + value.widthPx;
  const title = label.text === '' ? value.text : `${label.text}: ${value.text}`;
  const [r, h] = [RADIUS_PX, HEIGHT_PX];
  const leftHalf = `M${r} 0H${label.widthPx}V${h}H${r}A${r} ${r} 0 0 1 0 ${h - r}V${r}A${r} ${r} 0 0 1 ${r} 0Z`;
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${widthPx}" height="${h}" viewBox="0 0 ${widthPx} ${h}" role="img">
<title>${title}</title>
<rect width="${widthPx}" height="${h}" rx="${r}" fill="${VALUE_COLOUR}"/>
<path d="${leftHalf}" fill="${LABEL_COLOUR}"/>
<g fill="#fff" font-family="Arial, Helvetica, 'Liberation Sans', sans-serif" font-size="${FONT_PX}">
${textOf(label, 0)}
${textOf(value, label.widthPx)}
</g>
</svg>
`;
}

/** Returns a `<text>` element. `textLength` scales it to the width that we computed, so it fits in any font. */
function textOf({ text, widthPx }: Part, fromPx: number): string {
  const lengthPx = widthPx - 2 * PADDING_PX;
  return `<text x="${fromPx + PADDING_PX}" y="14" textLength="${lengthPx}" lengthAdjust="spacingAndGlyphs">${text}</text>`;
}

const entities: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' };

const escaped = (text: string): string =>
  text.replaceAll(/[&<>"]/g, (character) => entities[character] ?? '');

/**
 * Characters by width, in thousandths of the font size. These are Helvetica's widths, which Arial and Liberation Sans
 * share; other scripts are estimated.
 */
const widths: ReadonlyMap<string, number> = new Map(
  (
    [
      [191, "'"],
      [222, 'ijl'],
      [260, '|'],
      [278, ' !,./:;I[\\]ft'],
      [333, '()-`r{}'],
      [355, '"'],
      [389, '*'],
      [469, '^'],
      [500, 'Jcksvxyz'],
      [556, '#$0123456789?L_abdeghnopqu'],
      [584, '+<=>~'],
      [611, 'FTZ'],
      [667, '&ABEKPSVXY'],
      [722, 'CDHNRUw'],
      [778, 'GOQ'],
      [833, 'Mm'],
      [889, '%'],
      [944, 'W'],
      [1015, '@'],
    ] as const
  ).flatMap(([width, characters]) =>
    characters.split('').map((character): [string, number] => [character, width]),
  ),
);

const WIDE =
  /[\p{Script=Han}\p{Script=Hiragana}\p{Script=Katakana}\p{Script=Hangul}\p{Emoji_Presentation}\u3000-\u303f\uff00-\uff60]/u;
const WITHOUT_WIDTH = /^[\p{M}\p{Cf}]$/u;
const OTHER = 600;
const ELLIPSIS = '…';

/** Estimates the width of one displayed character, in thousandths of the font size. Combining accents have no width. */
function widthOf(grapheme: string): number {
  if (WIDE.test(grapheme)) return 1100;
  let width = 0;
  for (const character of grapheme.normalize('NFD')) {
    if (!WITHOUT_WIDTH.test(character)) width += widths.get(character) ?? OTHER;
  }
  return width;
}

const segmenter = new Intl.Segmenter('en');

/**
 * Truncates text with an ellipsis if it is wider than `maxWidth`, and returns it with its width. Widths are multiples
 * of the font size.
 */
export function fitted(text: string, maxWidth: number): { readonly text: string; readonly width: number } {
  const room = maxWidth * 1000;
  let [width, end, endWidth] = [0, 0, 0];
  for (const { segment, index } of segmenter.segment(text)) {
    width += widthOf(segment);
    if (width > room) return { text: text.slice(0, end) + ELLIPSIS, width: (endWidth + 1000) / 1000 };
    // Remember the last place to cut that leaves room for an ellipsis, whose width equals the font size.
    if (width <= room - 1000) [end, endWidth] = [index + segment.length, width];
  }
  return { text, width: width / 1000 };
}
