/** Formats numbers, times, values and lists for messages and reports. */

import { replaceControls, shellWord } from '../../common/runtime/quoting.ts';
import { toJson } from '../hosts/node-lines.ts';

/** Formats a number. From five digits on, narrow spaces separate groups of three digits, as in 50 000. */
export function grouped(n: number): string {
  const [whole = '', fraction] = String(n).split('.');
  const digits =
    whole.replace('-', '').length > 4 ? whole.replaceAll(/(?<=\d)(?=(\d{3})+$)/g, '\u202F') : whole;
  const unsigned = fraction === undefined ? digits : `${digits}.${fraction}`;
  return unsigned.replace('-', '−');
}

/** Formats a count with its noun in the singular or plural, such as `1 read` or `2 reads`. */
export const counted = (n: number, singular: string): string =>
  `${grouped(n)} ${singular}${n === 1 ? '' : 's'}`;

/** Formats a time in seconds with three decimal places, such as `0.819 s`. */
export const seconds = (timeMs: number): string => `${(timeMs / 1000).toFixed(3)} s`;

/** Formats a duration with a suitable unit and precision, such as `0.4 ms`, `29 ms` or `1.25 s`. */
export function duration(ms: number): string {
  if (ms >= 1000) return `${Number((ms / 1000).toFixed(2))} s`;
  return ms >= 10 ? `${Math.round(ms)} ms` : `${Number(ms.toFixed(1))} ms`;
}

/** Joins names as in a sentence, such as `n0, n1 and n2`. `last` is the word before the last name. */
export const listed = (names: readonly string[], last = 'and'): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} ${last} ${names.at(-1)}`;

/** Truncates a text to at most `length` characters. If anything is removed, the result ends with an ellipsis. */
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
export function shownUpTo(length: number, value: unknown): string {
  const text = typeof value === 'string' ? value : value === undefined ? 'nothing' : toJson(value);
  const half = Math.floor((length - 1) / 2);
  const shortened = text.length <= length ? text : `${text.slice(0, half)}…${text.slice(-half)}`;
  // A terminal would interpret control characters.
  return replaceControls(shortened, '\t\n');
}

/** Formats a value that a message mentions in passing. A value of more than `VALUE_LENGTH` characters is shortened. */
export const shown = (value: unknown): string => shownUpTo(VALUE_LENGTH, value);

/** Formats the value that a failure is about. Only values of more than `FULL_LENGTH` characters are shortened. */
export const shownInFull = (value: unknown): string => shownUpTo(FULL_LENGTH, value);

/** Formats a program and its arguments as a shell command, with quotes where they are needed. */
export const commandLine = (program: readonly string[]): string =>
  program.map((word) => shellWord(word)).join(' ');
