/** Formats numbers and keys, and sorts names in the browser's language. */

const grouped = new Intl.NumberFormat();
const compact = new Intl.NumberFormat(undefined, { notation: 'compact', maximumFractionDigits: 1 });

/** Formats a count with the digit grouping of the browser's locale, such as 12,345. */
export const formatCount = (count: number): string => grouped.format(count);

/** Formats a rate in compact notation, such as 12.3K. */
export const formatRate = (perSecond: number): string => compact.format(perSecond);

/** Compares names so that numbers in them sort by value: n2 comes before n10. */
export const compareNames = new Intl.Collator(undefined, { numeric: true }).compare;

/** How many characters at the end of a long key stay visible. A wide character, such as a CJK one, counts as two. */
const END_WIDTH = 12;

/**
 * Splits a key into a start, which the page may truncate, and an end, which it keeps visible because long keys often
 * differ only there. It never splits a letter from its combining marks.
 */
export function splitKey(key: string): [start: string, end: string] {
  const letters = key.match(/\P{M}\p{M}*(?:\u200d\P{M}\p{M}*)*|\p{M}+/gu) ?? [];
  let width = 0;
  const last = letters.findLastIndex((letter) => {
    width += letter < '\u1100' ? 1 : 2;
    return width > END_WIDTH;
  });
  return [letters.slice(0, last + 1).join(''), letters.slice(last + 1).join('')];
}
