/**
 * Detects an attempt to import a server's own export into that server, which would double every counter.
 *
 * There are two checks. `sharedTotals` reports a fact: the file contains named totals that the server already has.
 * `resemblesExport` is a heuristic that compares numbers, so it may only ask for `--source`, or cause a warning.
 */
import { isRandom } from '../../../common/crdt/replica-id.ts';
import type { NamedCounter } from '../../store/store.ts';
import type { Counts } from './counts/counts.ts';

/** Matching counts are ignored if their sum is at most this. Counts as small as 1, 2 and 3 often match by chance. */
const MAX_SUM_BY_CHANCE = 6;
/** An exact match of a count is significant if the count is at least this large. */
const MIN_SIGNIFICANT_COUNT = 10;
/** A counter may have grown by up to this factor since the export and still match its count in the file. */
const GROWTH = 1.1;

/** Is given each counter that both the file and the server have, and keeps statistics about how they compare. */
export class OwnExport {
  readonly #file: Counts;
  /** For each name of a total, the number of counters in which the server already has the file's total. */
  readonly #contained = new Map<string, number>();
  readonly #sharedReplicaIds = new Set<string>();
  #hasSharedSource = false;
  /** The number of counts that equal the total of an earlier import, and so may just be from the same source again. */
  #explained = 0;
  #unexplained = 0;
  /** The number and the sum of the unexplained counts that equal the counter's value, or are slightly below it. */
  #close = 0;
  #closeSum = 0;
  #exact = 0;
  #exactAndSignificant = 0;

  constructor(file: Counts) {
    this.#file = file;
  }

  /** `count` is the counter's count in the file, and `imported` has its totals from earlier imports, by name. */
  add({ key, value, nodes }: NamedCounter, count: number, imported: ReadonlyMap<string, number>): void {
    const { exportedTotals } = this.#file;
    for (const [name, total] of nodes) {
      const inFile = exportedTotals.get(name)?.get(key);
      if (inFile === undefined) continue;
      if (isRandom(name)) this.#sharedReplicaIds.add(name);
      else if (imported.has(name) && total === inFile) {
        this.#contained.set(name, (this.#contained.get(name) ?? 0) + 1);
      }
    }

    if ([...imported.values()].includes(count)) {
      this.#explained++;
      return;
    }
    this.#unexplained++;
    this.#hasSharedSource ||= [...imported.keys()].some((name) => exportedTotals.has(name));
    // Newer totals of a source are naturally close to a counter that has the older totals, so those must match exactly.
    if (value < count || value > count * (imported.size > 0 ? 1 : GROWTH)) return;
    this.#close++;
    this.#closeSum += count;
    if (value !== count) return;
    this.#exact++;
    if (count >= MIN_SIGNIFICANT_COUNT) this.#exactAndSignificant++;
  }

  /**
   * Returns the names of the totals in a JSON export that the server already has. A random replica id is unique, so one
   * counter with that id is proof. Two servers can give unrelated imports the same source name, so an imported total
   * qualifies only if the server has exactly the file's total in every counter. A plain replica id such as `node-1`
   * proves nothing, because most servers have that id.
   */
  sharedTotals(): string[] {
    const imports = [...this.#contained]
      .filter(([name, counters]) => counters === this.#file.exportedTotals.get(name)?.size)
      .map(([name]) => name);
    return [...this.#sharedReplicaIds, ...imports];
  }

  /** Whether most counts match the values on the server. `keys` is the number of the file's counts that are not 0. */
  resemblesExport(keys: number): boolean {
    if (this.#hasSharedSource) return true;
    const others = keys - this.#explained - this.#close;
    if (this.#close > others && this.#closeSum > MAX_SUM_BY_CHANCE) return true;
    // The user may have added rows to the export, or changed keys, so this test ignores keys that the server lacks.
    return 2 * this.#exact > this.#unexplained && this.#exactAndSignificant > 1;
  }
}
