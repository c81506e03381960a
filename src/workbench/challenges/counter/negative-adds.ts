/**
 * Notices nodes that refuse negative adds under the workload pn-counter.
 *
 * Such a run can be valid, since a refused add need not show in any read. So users must be told.
 */
import type { Operation } from '../../run/trace.ts';
import { deltaOf } from './every-read.ts';

/** How many refusals in a row are no coincidence. */
const ENOUGH = 3;

/**
 * Returns a function to call with each completed operation. It calls `say` at most once, when the node has refused
 * enough.
 */
export function watchNegativeAdds(say: (text: string) => void): (operation: Operation) => void {
  let refused = 0;
  let decided = false;
  return (operation) => {
    if (decided || !isNegativeAdd(operation) || operation.outcome === 'info') return;
    refused++;
    decided = operation.outcome === 'ok' || refused === ENOUGH;
    if (operation.outcome === 'ok' || !decided) return;
    say(
      `every negative add has been refused so far: ${operation.error}. The pn-counter workload sends deltas from -5 to 4. ` +
        'To make bin/g-counter accept them, end the command with -- --workload pn-counter',
    );
  };
}

/** Returns a warning if the node refused all negative adds of a run. */
export function negativeAddWarnings(operations: readonly Operation[]): string[] {
  const negative = operations.filter(isNegativeAdd);
  if (negative.length === 0 || negative.some(({ outcome }) => outcome !== 'fail')) return [];
  return [`all ${negative.length} negative adds were refused`];
}

const isNegativeAdd = (operation: Operation): boolean => deltaOf(operation) < 0;
