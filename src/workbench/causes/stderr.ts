/** Quotes errors from the stderr of nodes, which are often the best evidence of what went wrong. */
import type { Trace } from '../run/trace.ts';
import { shownInFull } from '../run/words.ts';
import { because, type Finding } from './causes.ts';

/** Quotes a line of a node's stderr. Colour codes and other control characters are removed. */
export const quoted = (line: string): string =>
  `“${shownInFull(
    line
      .replaceAll(/\p{Cc}(?:\[[\d;]*m)?/gu, '')
      .replace(/^[\s|]*/, '')
      .trim(),
  )}”`;

/** Quotes the reason for which a node exited. Returns undefined if no node exited, or its stderr gives no reason. */
export const exitReason = ({ stopped }: Pick<Trace, 'stopped'>): string | undefined =>
  stopped?.kind === 'exit' && stopped.reason !== undefined ? quoted(stopped.reason) : undefined;

/**
 * Returns a finding that quotes the last error that a running node wrote to stderr. Nodes in `suspects` are preferred.
 * The array is empty if no node wrote an error.
 */
export function errorOnStderr({ outputs }: Trace, suspects: readonly string[] = []): Finding[] {
  const erring = outputs.filter(({ error }) => error !== undefined);
  const output = erring.find(({ node }) => suspects.includes(node)) ?? erring[0];
  if (output?.error === undefined) return [];
  return [because('error-on-stderr', `${output.node} wrote to stderr: ${quoted(output.error)}.`)];
}
