/**
 * Describes a sum that import makes of a key's numbers, so that the preview can show it with its terms.
 *
 * A sum is right if each term counts something else, such as another day. It is too large for running totals, where 100
 * and then 130 would become 230, and for periods that overlap. The numbers cannot show which kind a file has, but its
 * owner can tell from the terms.
 */

/** A longer sum is written with only its first `LEADING_TERMS` terms and its last term. */
const MAX_WRITTEN_TERMS = 5;
const LEADING_TERMS = 3;

/** Keeps only the terms that it may write, because a file can have half a million sums. */
export class Sum {
  /** The key as the file has it, before `--prefix` and `--paths` are applied. */
  readonly name: string;
  /** The first terms. Once all places are taken, each further term replaces the last one. */
  readonly #kept = Array<number>(MAX_WRITTEN_TERMS).fill(0);
  #terms = 0;
  #total = 0;

  constructor(name: string) {
    this.name = name;
  }

  /** The number of terms. A count of 0 is not a term. */
  get terms(): number {
    return this.#terms;
  }

  add(count: number): void {
    if (count === 0) return;
    this.#kept[Math.min(this.#terms, MAX_WRITTEN_TERMS - 1)] = count;
    this.#terms++;
    this.#total += count;
  }

  /** Whether the preview shows this sum rather than `other`. It shows the largest sum that has at least two terms. */
  outranks(other: Sum | undefined): boolean {
    return this.#terms > 1 && (other === undefined || this.#total > other.#total);
  }

  /** Returns a text such as `107 + 114 + 121 + … + 163 = 1215`. */
  equation(): string {
    const kept = this.#kept.slice(0, this.#terms);
    const isLong = this.#terms > MAX_WRITTEN_TERMS;
    const written = isLong ? [...kept.slice(0, LEADING_TERMS), '…', kept.at(-1)] : kept;
    return `${written.join(' + ')} = ${this.#total}`;
  }
}
