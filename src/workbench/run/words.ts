/** Writes numbers, moments, values and lists for people. */

import { toJson } from '../hosts/node-lines.ts';

/** Digits in groups of three, from five digits on: 50 000. */
export function grouped(n: number): string {
  const [whole = '', fraction] = String(n).split('.');
  const digits =
    whole.replace('-', '').length > 4 ? whole.replaceAll(/(?<=\d)(?=(\d{3})+$)/g, '\u202F') : whole;
  const unsigned = fraction === undefined ? digits : `${digits}.${fraction}`;
  return unsigned.replace('-', '−');
}

/** `1 read`, `2 reads`. */
export const counted = (n: number, singular: string): string =>
  `${grouped(n)} ${singular}${n === 1 ? '' : 's'}`;

/** A moment to the millisecond: `0.819 s`. */
export const seconds = (timeMs: number): string => `${(timeMs / 1000).toFixed(3)} s`;

/** A length of time to two or three digits: `0.4 ms`, `29 ms`, `1.25 s`. */
export function duration(ms: number): string {
  if (ms >= 1000) return `${Number((ms / 1000).toFixed(2))} s`;
  return ms >= 10 ? `${Math.round(ms)} ms` : `${Number(ms.toFixed(1))} ms`;
}

/** `n0`, `n0 and n1`, `n0, n1 and n2`. */
export const listed = (names: readonly string[], last = 'and'): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} ${last} ${names.at(-1)}`;

/** The text, no longer than `length`, with an ellipsis where something was cut. */
export const cut = (text: string, length: number): string =>
  text.length <= length ? text : `${text.slice(0, Math.max(0, length - 1))}…`;

/** The rest of a longer value tells nothing more. */
const VALUE_LENGTH = 60;

/** A string as it is, any other value as JSON; long ones are cut. */
export function shown(value: unknown): string {
  const text = typeof value === 'string' ? value : value === undefined ? 'nothing' : toJson(value);
  // A terminal would obey control characters.
  return cut(text, VALUE_LENGTH).replaceAll(/(?![\t\n])\p{Cc}/gu, '\uFFFD');
}

/** A program and its arguments as one would type them. */
export const commandLine = (program: readonly string[]): string =>
  program
    .map((word) => (/^[\w./:=,@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`))
    .join(' ');
