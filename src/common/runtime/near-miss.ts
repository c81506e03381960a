/** Suggests the intended word for a mistyped one in error messages. */

/** The maximum edit distance at which a word is considered a typo of another. */
const MAX_EDITS = 2;

/** Returns ` (did you mean X?)` for the candidate that is closest to `word`, or an empty string if none is close. */
export function didYouMean(word: string, candidates: Iterable<string>, prefix = ''): string {
  let nearest: string | undefined;
  // Allow fewer edits in short words. Otherwise any single letter would count as a typo of any other.
  let fewest = Math.min(MAX_EDITS, Math.floor(word.length / 3)) + 1;
  for (const candidate of candidates) {
    const edits = editDistance(word, candidate);
    if (edits < fewest) [nearest, fewest] = [candidate, edits];
  }
  return nearest === undefined ? '' : ` (did you mean ${prefix}${nearest}?)`;
}

/** Counts the insertions, deletions, replacements and swaps of neighbours that turn one word into the other. */
function editDistance(from: string, to: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (let row = 1; row <= from.length; row++) {
    const current = [row];
    for (let column = 1; column <= to.length; column++) {
      const isSame = from[row - 1] === to[column - 1];
      const isSwapped = from[row - 1] === to[column - 2] && from[row - 2] === to[column - 1];
      current.push(
        Math.min(
          (last[column] ?? 0) + 1,
          (current[column - 1] ?? 0) + 1,
          (last[column - 1] ?? 0) + (isSame ? 0 : 1),
          isSwapped ? (beforeLast[column - 2] ?? 0) + 1 : Infinity,
        ),
      );
    }
    [beforeLast, last] = [last, current];
  }
  return last[to.length] ?? 0;
}
