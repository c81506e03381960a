/**
 * Reads the table of refusals in docs/moving.md, so that tests can check that it lists each refusal that they cause.
 */
import { textOf } from '../../../support/docs/documents.ts';
import { rowsOf } from '../../../support/docs/markdown.ts';

/** The words that the table quotes from the messages. */
const listedPhrases: readonly string[] = rowsOf(textOf('docs/moving.md'))
  .filter(({ cells }) => cells.has('the message says'))
  .flatMap(({ first }) => [...first.matchAll(/"(.+?)"/g)].map(([, phrase = '']) => phrase));

export const isListedRefusal = (message: string): boolean =>
  listedPhrases.some((phrase) => message.includes(phrase));
