/** Writes signs, shares and sentences for reports. */
import type { Operation } from '../run/trace.ts';
import { duration, grouped, seconds, shown } from '../run/words.ts';

/** With the sign always shown: +3, −4. */
export const signed = (n: number): string => (n < 0 ? grouped(n) : `+${grouped(n)}`);

export const percent = (fraction: number): string => {
  const digits = (100 * fraction).toFixed(1);
  // Readers would take 100 % to mean all.
  return fraction < 1 && digits === '100.0' ? '> 99.9 %' : `${Number(digits)} %`;
};

/** Capitalises the text, unless it begins with the name of a node. */
export const sentence = (text: string, nodeIds: readonly string[]): string =>
  text.replace(/^[a-z]+(?= )/, (word) =>
    nodeIds.includes(word) ? word : word.charAt(0).toUpperCase() + word.slice(1),
  );

/** The tooltip of an operation. */
export function describeOperation(operation: Operation): string {
  const { f, fields, value, node, process, invoked, completed, outcome, error } = operation;
  const what = [f, ...Object.values(fields), ...(value === undefined ? [] : [value])].map(shown).join(' ');
  const took = duration(completed.timeMs - invoked.timeMs);
  return `${what} on ${node}, process ${process}, from ${seconds(invoked.timeMs)}, ${outcome} after ${took}${error === undefined ? '' : `: ${error}`}`;
}
