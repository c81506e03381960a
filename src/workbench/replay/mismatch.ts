/** Finds and describes the first place where a message's body differs from the body that a fixture expects. */
import { isDeepStrictEqual } from 'node:util';
import type { Body } from '../../common/message.ts';
import { isObject } from '../../common/runtime/json.ts';
import { printable } from '../../common/runtime/quoting.ts';
import { toJson } from '../hosts/node-lines.ts';
import { cut, shown } from '../run/words.ts';

interface Mismatch {
  /** The way from the body to the two values, such as `.messages[500]`. */
  readonly path: string;
  readonly expected: unknown;
  readonly actual: unknown;
}

/** Returns undefined if the bodies match. The `msg_id`s are ignored, and `"*"` outside of a list matches anything. */
export const firstMismatch = (expected: Body, actual: Body): Mismatch | undefined =>
  mismatchIn({ ...expected, msg_id: undefined }, { ...actual, msg_id: undefined }, false);

function mismatchIn(expected: unknown, actual: unknown, isInList: boolean): Mismatch | undefined {
  if (expected === '*' && !isInList) return undefined;
  if (Array.isArray(expected) && Array.isArray(actual)) {
    for (let index = 0; index < Math.max(expected.length, actual.length); index++) {
      const found = mismatchIn(expected[index], actual[index], true);
      if (found !== undefined) return { ...found, path: `[${index}]${found.path}` };
    }
    return undefined;
  }
  if (isObject(expected) && isObject(actual)) {
    for (const key of new Set([...Object.keys(expected), ...Object.keys(actual)])) {
      const found = mismatchIn(expected[key], actual[key], isInList);
      if (found !== undefined) return { ...found, path: `.${key}${found.path}` };
    }
    return undefined;
  }
  return isDeepStrictEqual(expected, actual) ? undefined : { path: '', expected, actual };
}

/** The length of the excerpt of each value, and how much of it comes before the first character that differs. */
const EXCERPT_CHARS = 30;
const CONTEXT_CHARS = 10;

const textOf = (value: unknown): string => (value === undefined ? 'nothing' : toJson(value));

/** Returns a text such as `body.messages[500]: expected -1, received 500`. */
export function describeMismatch({ path, expected, actual }: Mismatch): string {
  const [one, other] = [textOf(expected), textOf(actual)];
  let common = 0;
  while (common < one.length && one[common] === other[common]) common++;
  const start = Math.max(0, common - CONTEXT_CHARS);
  const excerptOf = (text: string): string => (start > 0 ? '…' : '') + cut(text.slice(start), EXCERPT_CHARS);
  return printable(`${shown(`body${path}`)}: expected ${excerptOf(one)}, received ${excerptOf(other)}`);
}
