/** Formats numbers and keys, and sorts names in the browser's language. */

const grouped = new Intl.NumberFormat();
const compact = new Intl.NumberFormat(undefined, { notation: 'compact', maximumFractionDigits: 1 });

/** 12,345 */
export const formatCount = (count: number): string => grouped.format(count);

/** 12.3K */
export const formatRate = (perSecond: number): string => compact.format(perSecond);

/** Sorts n2 before n10. */
export const compareNames = new Intl.Collator(undefined, { numeric: true }).compare;

/** The width of the end of a key, in narrow letters. */
const END_WIDTH = 12;

/** Splits a key into a start, which can be cut short, and the end, in which long keys often differ. */
export function splitKey(key: string): [start: string, end: string] {
  const letters = key.match(/\P{M}\p{M}*(?:\u200d\P{M}\p{M}*)*|\p{M}+/gu) ?? [];
  let width = 0;
  const last = letters.findLastIndex((letter) => (width += letter < '\u1100' ? 1 : 2) > END_WIDTH);
  return [letters.slice(0, last + 1).join(''), letters.slice(last + 1).join('')];
}
