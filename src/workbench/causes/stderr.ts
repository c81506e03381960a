/** Quotes errors from the stderr of nodes, which are often the best evidence of what went wrong. */
import { lastReason, linesOfReason } from '../hosts/process-host.ts';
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

/** Matches what `go run`, npm and Bun print after any program that has failed. */
const TRAILER = /^(?:exit status \d|npm (?:error|ERR!)|Bun v\d|error: script ")/;

/**
 * Quotes the line of stderr that is most likely to say why a node exited: the last line that names an error, or else
 * the last line that is not indented like a stack frame. A panic in Rust has two such lines. Returns undefined if no
 * node exited, or it wrote no such line.
 */
export function exitReason({ stopped }: Pick<Trace, 'stopped'>): string | undefined {
  if (stopped?.kind !== 'exit') return undefined;
  const own = stopped.stderr.filter((each) => !TRAILER.test(each));
  const line = lastReason(own) ?? own.findLast((each) => /^\S/.test(each));
  return line === undefined ? undefined : quoted(linesOfReason(line, own).join(' '));
}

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
