/** Quotes an error that a node wrote to stderr without ending. It is often the best evidence. */
import type { Trace } from '../run/trace.ts';
import { cut } from '../run/words.ts';
import { because, type Found } from './causes.ts';

const ERROR_LENGTH = 160;

/** The error of the first of the `suspects` that has one, or else of any node. */
export function errorOnStderr({ outputs }: Trace, suspects: readonly string[] = []): Found[] {
  const erring = outputs.filter(({ error }) => error !== undefined);
  const output = erring.find(({ node }) => suspects.includes(node)) ?? erring[0];
  if (output?.error === undefined) return [];
  // A terminal would obey control characters.
  const error = cut(output.error.replaceAll(/\p{Cc}(?:\[[\d;]*m)?/gu, '').trim(), ERROR_LENGTH);
  return [because('error-on-stderr', `${output.node} wrote to stderr: “${error}”.`)];
}
