/**
 * Finds the largest sum that import makes of a key's numbers, so that the preview can show it with its terms.
 *
 * A sum is right if each term counts something else, such as another day. It is too large for running totals, where 100
 * and then 130 would become 230, and for periods that overlap. The numbers cannot show which kind a file has, but its
 * owner can tell from the terms.
 */

/** A longer sum is written with only its first `LEADING_TERMS` terms and its last term. */
const MAX_WRITTEN_TERMS = 5;
const LEADING_TERMS = 3;

export interface Sum {
  /** The key as the file has it, before `--prefix` and `--paths` are applied. */
  readonly name: string;
  /** At least two counts, all above 0, in the order of the file. */
  readonly terms: readonly number[];
  readonly total: number;
}

/** Returns the sum of `counts` if at least two of them are above 0 and it exceeds `largest`. Otherwise returns `largest`. */
export function largerSum(
  largest: Sum | undefined,
  name: string,
  counts: readonly number[],
): Sum | undefined {
  const terms = counts.filter((count) => count > 0);
  const total = terms.reduce((sum, term) => sum + term, 0);
  return terms.length > 1 && total > (largest?.total ?? 0) ? { name, terms, total } : largest;
}

/** Collects the counts of rows by their key, as the file writes it. */
export class RowSums {
  readonly #counts = new Map<string, number[]>();

  add(name: string, count: number): void {
    const counts = this.#counts.get(name);
    if (counts === undefined) this.#counts.set(name, [count]);
    else counts.push(count);
  }

  /** Returns undefined if no key has two rows with counts above 0. */
  largest(): Sum | undefined {
    let largest: Sum | undefined;
    for (const [name, counts] of this.#counts) largest = largerSum(largest, name, counts);
    return largest;
  }
}

/** Returns a text such as `107 + 114 + 121 + … + 163 = 1215`. */
export function equationOf({ terms, total }: Sum): string {
  const written =
    terms.length > MAX_WRITTEN_TERMS ? [...terms.slice(0, LEADING_TERMS), '…', terms.at(-1)] : terms;
  return `${written.join(' + ')} = ${total}`;
}
