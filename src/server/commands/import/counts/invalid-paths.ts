/**
 * Reports the rows that `--paths` leaves out because their paths give no valid key.
 *
 * Any visitor can put such a path into a site's statistics, and it stays there. A refusal would therefore stop a nightly
 * import for good. No counter misses these views, because docs/views.js cannot count such a path either.
 */
import { shown, some } from './table.ts';

export class InvalidPaths {
  #rows = 0;
  /** The sum of the rows' counts. No limit of a counter applies to it, so it can exceed 2^53 - 1. */
  #views = 0n;
  #first: string | undefined;

  add(path: string, count: number, line: number): void {
    this.#rows++;
    this.#views += BigInt(count);
    this.#first ??= `${shown(path)} in line ${line}`;
  }

  /** Returns the warning to print, if any row was left out. */
  lines(): string[] {
    if (this.#first === undefined) return [];
    return [
      `warning: left out ${some(this.#rows, 'row')} with ${some(this.#views, 'view')}, because paths such as ${this.#first} give no valid key. views.js cannot count them either`,
    ];
  }
}
