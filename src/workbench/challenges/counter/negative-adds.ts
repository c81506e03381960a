/**
 * Detects nodes that refuse all negative adds in the pn-counter workload.
 *
 * Such a run can still be valid, because a refused add does not have to appear in any read. Without a warning, the user
 * would believe that decrements work.
 */
import type { Operation } from '../../run/trace.ts';
import { deltaOf } from './every-read.ts';

/** The warning is printed after this many negative adds have been refused and none has succeeded. */
const ENOUGH = 3;

/**
 * Returns a function that must be called with each completed operation. That function calls `say` with a warning, at
 * most once, if the first few negative adds are all refused.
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
