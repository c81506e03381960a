/** Builds the table that splits a run's messages between servers into kinds. */
import { MAX_MESSAGES } from '../run/run.ts';
import { deliveriesIn } from '../run/trace.ts';
import { grouped } from '../run/words.ts';
import type { Table, WholeRun } from './challenge.ts';

/** `counts` are of the `all` messages that the trace has. A long run has more, and the shares are applied to these. */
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
