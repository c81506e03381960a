/**
 * Shows how much each node has contributed to a counter.
 *
 * A counter has one part for each replica id, which is the total counted under that id. The parts are drawn as a
 * stacked bar in the colours of the nodes, and listed by name below the bar.
 */
import { compareNames, formatCount } from './format.ts';
import { shadeOf, splitReplicaId } from './hues.ts';
import type { Counter, Part } from './replies.ts';

/** The maximum number of parts to list below the bar. This is already more than a row can display. */
const MAX_WRITTEN = 20;

const SEPARATOR = ' · ';

export function paintParts(
  bar: HTMLElement,
  names: HTMLElement,
  { parts, value, lowerBound }: Counter,
): void {
  const sorted = parts.toSorted(([a], [b]) => compareNames(a, b));
  bar.style.background = stackedBar(sorted, value);
  const sum = sorted.reduce((total, [, count]) => total + count, 0);
  const written = sorted.slice(0, MAX_WRITTEN).map(describePart);
  const all = sum < lowerBound ? [`at least ${formatCount(lowerBound)}`, ...written] : written;
  names.replaceChildren(...all.flatMap((each, i) => (i === 0 ? [each] : [SEPARATOR, each])));
  names.title = names.textContent ?? '';
}

function describePart([replicaId, total]: Part): HTMLElement {
  const [nodeId, suffix] = splitReplicaId(replicaId);
  const small = document.createElement('small');
  small.textContent = suffix;
  const part = document.createElement('span');
  part.append(nodeId, small, ` ${formatCount(total)}`);
  return part;
}

/**
 * Returns a CSS gradient that draws the parts as a stacked bar. If the counter's lower bound makes its value larger
 * than the sum of its parts, the rest of the bar is grey.
 */
function stackedBar(parts: readonly Part[], value: number): string {
  const stops: string[] = [];
  let from = 0;
  for (const [replicaId, total] of parts) {
    const to = from + (100 * total) / value;
    // Leave a gap of one pixel after each part. In a CSS gradient, a stop at 0 begins where the previous stop ends.
    stops.push(`${shadeOf(replicaId)} ${from}% calc(${to}% - 1px)`, `transparent 0 ${to}%`);
    from = to;
  }
  if (from < 99.99) stops.push(`var(--line) ${from}% 100%`);
  return `linear-gradient(to right, ${stops.join(',')})`;
}
