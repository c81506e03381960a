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

/** The maximum length of a value that is only mentioned in passing. */
const VALUE_LENGTH = 60;
/** The maximum length of the value that a failure is about: five lines of a terminal. */
export const FULL_LENGTH = 400;

/**
 * Formats a value for a message: a string as it is, and anything else as JSON. If the result is longer than `length`,
 * its middle is replaced by an ellipsis. The end is kept because that is where two versions of a list usually differ.
 */
export function shown(value: unknown, length = VALUE_LENGTH): string {
  const text = typeof value === 'string' ? value : value === undefined ? 'nothing' : toJson(value);
  const half = Math.floor((length - 1) / 2);
  const shortened = text.length <= length ? text : `${text.slice(0, half)}…${text.slice(-half)}`;
  // A terminal would interpret control characters.
  return shortened.replaceAll(/(?![\t\n])\p{Cc}/gu, '\uFFFD');
}

/** Formats the value that a failure is about. Only values of more than `FULL_LENGTH` characters are shortened. */
export const shownInFull = (value: unknown): string => shown(value, FULL_LENGTH);

/** A program and its arguments as one would type them. */
export const commandLine = (program: readonly string[]): string =>
  program
    .map((word) => (/^[\w./:=,@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`))
    .join(' ');
