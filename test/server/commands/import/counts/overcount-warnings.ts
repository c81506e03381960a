import type { Counts } from '../../../../../src/server/commands/import/counts/counts.ts';

/** Returns the warnings that a count may be too large, as the first import of a file into an empty server shows them. */
export const overcountWarningsOf = ({ overcountWarnings, possibleTotal }: Counts): string[] => [
  ...overcountWarnings,
  ...(possibleTotal === undefined ? [] : [possibleTotal.warning]),
];
