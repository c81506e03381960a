/**
 * Checks the final reads, as `maelstrom.workload.pn-counter` does.
 *
 * Each final read that was answered must be the sum of all acknowledged adds and of any subset of those whose outcome
 * is unknown. An add with an error reply counts as unknown, whatever the error, and a final read that failed is
 * skipped.
 */
import { formatRanges, includes, type Ranges, subsetSums } from '../../../common/sim/ranges.ts';
import type { Operation } from '../../run/trace.ts';
import { deltaOf } from './every-read.ts';

export interface FinalReads {
  readonly reads: readonly Operation[];
  /** The sums that a final read may correctly return. */
  readonly acceptable: Ranges;
  /** The final reads whose result is not in `acceptable`. */
  readonly wrong: readonly Operation[];
  /** One sentence for each read in `wrong`. */
  readonly problems: readonly string[];
}

export function checkFinalReads(operations: readonly Operation[]): FinalReads {
  const adds = operations.filter((operation) => operation.f === 'add');
  const reads = operations.filter((operation) => operation.f === 'read').filter(({ final }) => final);
  const acceptable = subsetSums(
    adds.filter(({ outcome }) => outcome === 'ok').reduce((sum, add) => sum + deltaOf(add), 0),
    adds.filter(({ outcome }) => outcome !== 'ok').map(deltaOf),
  );
  const wrong = reads.filter(({ value }) => value !== undefined && !includes(acceptable, Number(value)));
  const problems = wrong.map(
    ({ node, value }) =>
      `the final read of ${Number(value)} from ${node} is not in ${formatRanges(acceptable)}`,
  );
  return { reads, acceptable, wrong, problems };
}
