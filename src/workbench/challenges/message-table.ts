/** Builds the table that breaks down the messages between servers by kind. */
import { MAX_MESSAGES } from '../run/run.ts';
import { deliveriesIn } from '../run/trace.ts';
import { grouped } from '../run/words.ts';
import type { Table, WholeRun } from './challenge.ts';

/**
 * `counts` has the number of recorded messages of each kind, and `all` is their total. A long run records only its
 * first messages, so the figures per operation are extrapolated from each kind's share of those.
 */
export function messageTable(
  title: string,
  counts: readonly (readonly [kind: string, count: number])[],
  all: number,
  { trace, messagesPerOperation }: WholeRun,
): Table {
  const isPart = deliveriesIn(trace.events).length >= MAX_MESSAGES;
  return {
    head: [title, 'per operation', 'share'],
    rows: counts.map(([kind, count]) => [
      kind,
      ((count / all) * messagesPerOperation).toFixed(1),
      `${Math.round((100 * count) / all)} %`,
    ]),
    notes: isPart ? [`The shares are based on the first ${grouped(MAX_MESSAGES)} messages.`] : [],
  };
}
