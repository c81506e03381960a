/** Quotes an error that a node wrote to stderr without ending. It is often the best evidence. */
import { lastReason } from '../hosts/process-host.ts';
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

/**
 * Quotes the line of stderr that is most likely to say why a node exited: the last line that names an error, or else
 * the last line that is not indented like a stack frame. Returns undefined if no node exited, or it wrote no such line.
 */
export function exitReason({ stopped }: Trace): string | undefined {
  if (stopped?.kind !== 'exit') return undefined;
  const line = lastReason(stopped.stderr) ?? stopped.stderr.findLast((each) => /^\S/.test(each));
  return line === undefined ? undefined : quoted(line);
}

/** The error of the first of the `suspects` that has one, or else of any node. */
export function errorOnStderr({ outputs }: Trace, suspects: readonly string[] = []): Finding[] {
  const erring = outputs.filter(({ error }) => error !== undefined);
  const output = erring.find(({ node }) => suspects.includes(node)) ?? erring[0];
  if (output?.error === undefined) return [];
  return [because('error-on-stderr', `${output.node} wrote to stderr: ${quoted(output.error)}.`)];
}
