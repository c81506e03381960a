/** Formats signed numbers, percentages, sentences and operations for reports. */
import type { Operation } from '../run/trace.ts';
import { duration, grouped, seconds, shown } from '../run/words.ts';

/** Formats a number with an explicit sign, such as +3 or −4. */
export const signed = (n: number): string => (n < 0 ? grouped(n) : `+${grouped(n)}`);

export const percent = (fraction: number): string => {
  const digits = (100 * fraction).toFixed(1);
  // Do not round up to 100 %, because readers would take that to mean that there were no exceptions.
  return fraction < 1 && digits === '100.0' ? '> 99.9 %' : `${Number(digits)} %`;
};

/** Capitalises the text, unless it begins with the name of a node. */
export const sentence = (text: string, nodeIds: readonly string[]): string =>
  text.replace(/^[a-z]+(?= )/, (word) =>
    nodeIds.includes(word) ? word : word.charAt(0).toUpperCase() + word.slice(1),
  );

/** Describes an operation in one line, for a tooltip: its arguments, node, client process, timing and outcome. */
export function describeOperation(operation: Operation): string {
  const { f, fields, value, node, process, invoked, completed, outcome, error } = operation;
  const what = [f, ...Object.values(fields), ...(value === undefined ? [] : [value])].map(shown).join(' ');
  const took = duration(completed.timeMs - invoked.timeMs);
  return `${what} on ${node}, process ${process}, from ${seconds(invoked.timeMs)}, ${outcome} after ${took}${error === undefined ? '' : `: ${error}`}`;
}
