/**
 * Encodes the totals of counters as JSON.
 *
 * The text is built directly instead of through an object. That is faster, which matters because it runs for every
 * increment, and objects treat keys such as `__proto__` and `1` specially.
 */
import type { GCounter } from './g-counter.ts';
import type { Totals } from './counter-state.ts';

/** Encodes several counters as a JSON object that maps each counter's key to its totals by replica id. */
export function encodeTotals(totals: Totals): string {
  let text = '';
  for (const [key, parts] of totals) {
    text += `${text === '' ? '' : ','}${JSON.stringify(key)}:${encodeParts(parts)}`;
  }
  return `{${text}}`;
}

/** Encodes one counter's totals as a JSON object, by replica id. `space` is inserted after each comma and colon. */
export function encodeParts(parts: GCounter, space = ''): string {
  let text = '';
  for (const [name, total] of parts) {
    text += `${text === '' ? '' : `,${space}`}${JSON.stringify(name)}:${space}${total}`;
  }
  return `{${text}}`;
}
