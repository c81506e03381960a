/** Users can read of each intended difference from a release. */
import { expect, test } from 'vitest';
import { textOf } from '../support/docs/documents.ts';
import { ofRequests, ofSequences } from './differences.ts';

test('the changelog names each intended difference', () => {
  const changelog = textOf('docs/CHANGELOG.md').replaceAll(/\s+/g, ' ');
  const notes = [...ofRequests, ...ofSequences].map(({ note }) => note);
  expect(notes.filter((note) => !changelog.includes(note))).toEqual([]);
});
