/**
 * Compares a file of counts with the server, and works out what an import would change.
 *
 * A source is the place that counts come from, such as an analytics service. Each source has its own total in every
 * counter, named `SOURCE~imported`. The server keeps the larger of two totals with the same name and adds up totals with
 * different names. So repeating an import changes nothing, and increments count on top of the imported counts.
 *
 * Without `--source`, the source is named after a checksum of the keys and counts. The name of the file would not do,
 * because a file can be renamed and two files can have the same name.
 *
 * A second file with the same keys may hold newer totals, which replace the first counts, or another period, which adds
 * to them. The numbers cannot show which it is, so the user has to say.
 */
import assert from 'node:assert';
import { createHash } from 'node:crypto';
import { plus, value as sumOf } from '../../../common/crdt/g-counter.ts';
import type { NamedCounter } from '../../store/store.ts';
import { CountedViews } from './counted-views.ts';
import type { Counts } from './counts/counts.ts';
import { ADD_FORCE, asArgument, BadFile, shown, some } from './counts/table.ts';
import { OwnExport } from './own-export.ts';

/** Ends the name of every imported total. No replica id ends like this, so an import cannot change a server's own total. */
const SUFFIX = '~imported';

export interface SourceOptions {
  readonly source: string | undefined;
  /** Whether the file has newer totals of `source`, which replace the counts that were imported from it before. */
  readonly update: boolean;
  /** Whether to import a JSON export even if the server already has some of its totals. */
  readonly force: boolean;
  /** The value of `--prefix`, which the keys of the counts already include. */
  readonly prefix: string;
}

export interface Plan {
  readonly source: string;
  /** The name under which the counts are stored in each counter: `SOURCE~imported`. */
  readonly totalName: string;
  /** The counters in which the import raises the source's total, sorted by key. */
  readonly changes: readonly Change[];
  /** The number of counters that already have exactly the file's count from this source. */
  readonly same: number;
  /** The number of counters that already have more than the file's count from this source. They stay as they are. */
  readonly larger: number;
  /** Warnings that the import would double counts, because the server may have them already, or a new row may be a total. */
  readonly overcountWarnings: readonly string[];
  /** All other warnings. */
  readonly warnings: readonly string[];
}

export interface Change {
  readonly key: string;
  /** The count in the file, which becomes the source's total in this counter. */
  readonly total: number;
  /** The amount by which the source's total grows. */
  readonly added: number;
  /** The value of the counter before the import. */
  readonly before: number;
  /** The value after the import. It equals `before` if the counter's lower bound hides the whole count. */
  readonly after: number;
}

/** A counter that both the file and the server have. */
interface Overlap {
  readonly key: string;
  /** The count in the file. */
  readonly count: number;
  /** The value of the counter on the server. */
  readonly value: number;
  /** The sum of the counter's totals, to which an import adds. It is below `value` if a lower bound is larger. */
  readonly sum: number;
  /** The counter's totals from earlier imports, by their names, which end in `SUFFIX`. */
  readonly imported: ReadonlyMap<string, number>;
}

/** How the counts in the file compare with the totals that were imported earlier from one source. */
interface EarlierImport {
  readonly source: string;
  /** The numbers of keys whose count in the file is larger than the earlier total, equal to it, and smaller. */
  grown: number;
  same: number;
  shrunk: number;
  /** The counter to show in messages. It has the largest count among those that differ, or among all if none differs. */
  example: Overlap;
}

interface Comparison {
  /** The values on the server of the counters that the import would change. New counters are not included. */
  readonly values: ReadonlyMap<string, number>;
  /** For the same counters, the sums of their totals. A sum is only included if it is below the counter's lower bound. */
  readonly hiddenSums: ReadonlyMap<string, number>;
  /** For the same counters, the totals that were imported earlier from this source. Zeros are not included. */
  readonly earlierTotals: ReadonlyMap<string, number>;
  /** The keys for which the server already has at least the file's count from this source. */
  readonly unchanged: ReadonlySet<string>;
  /** The number of counters whose value is at least the count in the file. */
  readonly covered: number;
  /** The number of counters whose value is exactly the count in the file. */
  readonly equal: number;
  /** The earlier imports into the file's counters, by the names of their totals. */
  readonly imports: ReadonlyMap<string, EarlierImport>;
  readonly ownExport: OwnExport;
  readonly countedViews: CountedViews;
}

/** Yields the server's counters whose keys begin with `prefix`, in pages that are sorted by key. */
type List = (prefix: string) => AsyncIterable<readonly NamedCounter[]>;

/** Writes nothing. Rejects with a BadFile if the import is refused, or with the error of `list` if the server fails. */
export async function planImport(file: Counts, list: List, options: SourceOptions): Promise<Plan> {
  const { byKey: counts } = file;
  const keys = [...counts.keys()].filter((key) => counts.get(key) !== 0).toSorted();
  const source = options.source ?? fingerprintOf(keys, counts);
  const totalName = source + SUFFIX;
  const comparison = await compare(file, countersAround(keys, list), totalName);
  const { values, hiddenSums, earlierTotals, unchanged, imports } = comparison;
  const own = imports.get(totalName);
  const overcountWarnings = [
    ...totalWarning(file, comparison),
    ...checkSource(file, keys.length, comparison, own, options),
    ...comparison.countedViews.warnings(file, options.prefix),
  ];
  const [same, larger] = [own?.same ?? 0, own?.shrunk ?? 0];
  const warnings = [
    ...(own === undefined ? newSourceWarning(earlierIn(imports)) : shrunkWarning(larger, source)),
    ...lowerBoundWarning(hiddenSums.size),
  ];

  const changes: Change[] = [];
  for (const key of keys) {
    if (unchanged.has(key)) continue;
    const total = counts.get(key);
    assert(total !== undefined);
    const before = values.get(key) ?? 0;
    const added = total - (earlierTotals.get(key) ?? 0);
    const sum = plus(hiddenSums.get(key) ?? before, added);
    if (sum === undefined) {
      throw new BadFile(
        `${shown(key)} would exceed 2^53 - 1, the largest value of a counter, when its count is added to the value on the server: correct or remove its row`,
      );
    }
    changes.push({ key, total, added, before, after: Math.max(before, sum) });
  }
  return { source, totalName, changes, same, larger, overcountWarnings, warnings };
}

/** Keeps only a few numbers for each counter, because the file and the server can have millions of keys in common. */
async function compare(
  file: Counts,
  counters: AsyncIterable<NamedCounter>,
  totalName: string,
): Promise<Comparison> {
  const values = new Map<string, number>();
  const hiddenSums = new Map<string, number>();
  const earlierTotals = new Map<string, number>();
  const unchanged = new Set<string>();
  const imports = new Map<string, EarlierImport>();
  const ownExport = new OwnExport(file);
  const countedViews = new CountedViews();
  let covered = 0;
  let equal = 0;
  for await (const counter of counters) {
    const { key, value, nodes } = counter;
    const count = file.byKey.get(key);
    if (count === undefined || count === 0) continue;
    const imported = new Map([...nodes].filter(([name]) => name.endsWith(SUFFIX)));
    const sum = sumOf(nodes) ?? value;
    addToImports(imports, { key, count, value, sum, imported });
    ownExport.add(counter, count, imported);
    if (value >= count) covered++;
    if (value === count) equal++;

    const earlierTotal = imported.get(totalName) ?? 0;
    if (earlierTotal >= count) {
      unchanged.add(key);
      continue;
    }
    values.set(key, value);
    countedViews.add(counter);
    if (sum < value) hiddenSums.set(key, sum);
    if (earlierTotal > 0) earlierTotals.set(key, earlierTotal);
  }
  return { values, hiddenSums, earlierTotals, unchanged, covered, equal, imports, ownExport, countedViews };
}

function addToImports(imports: Map<string, EarlierImport>, overlap: Overlap): void {
  const { count } = overlap;
  for (const [name, total] of overlap.imported) {
    const source = name.slice(0, -SUFFIX.length);
    const earlier = imports.get(name) ?? { source, grown: 0, same: 0, shrunk: 0, example: overlap };
    imports.set(name, earlier);

    const [differs, exampleDiffers] = [count !== total, hasDifferences(earlier)];
    if (differs === exampleDiffers ? count > earlier.example.count : differs) earlier.example = overlap;
    if (count > total) earlier.grown++;
    else if (count < total) earlier.shrunk++;
    else earlier.same++;
  }
}

const hasDifferences = ({ grown, shrunk }: EarlierImport): boolean => grown + shrunk > 0;

const sharedKeysOf = ({ grown, same, shrunk }: EarlierImport): number => grown + same + shrunk;

/** Returns the earlier imports, beginning with the one that has most of the file's keys. */
const earlierIn = (imports: Comparison['imports']): EarlierImport[] =>
  [...imports.values()].toSorted((a, b) => sharedKeysOf(b) - sharedKeysOf(a));

const totalIn = ({ imported }: Overlap, source: string): number => imported.get(source + SUFFIX) ?? 0;

const LIKE_OWN_EXPORT = 'the server already has these counts, as if the file were its own export';

/**
 * Throws a BadFile if the import could double counts or drop them, and the flags do not say what the user wants.
 * Otherwise returns the warnings that the import may double counts. `keys` is the number of the file's counts that are
 * not 0, and `own` describes the earlier import from the same source, if there was one.
 */
function checkSource(
  file: Counts,
  keys: number,
  { unchanged, covered, equal, imports, ownExport }: Comparison,
  own: EarlierImport | undefined,
  { source, update, force }: SourceOptions,
): string[] {
  const shared = unchanged.size === keys ? [] : ownExport.sharedTotals();
  if (shared.length > 0 && !force) {
    throw new BadFile(
      `the server already has the file's totals named ${shared.map(shown).join(', ')}, so the file seems to be its own export, and importing it would count them twice: check --from and --url. If the file is from another server that has imported the same counts, remove those totals from it. To import them anyway, ${ADD_FORCE}`,
    );
  }
  const isLikeExport = shared.length > 0 || ownExport.resemblesExport(keys);
  const earlier = earlierIn(imports);

  /** Returns at most one warning that the import may double the counts. It names the most certain reason. */
  const doublingWarning = (mayBeExport: boolean): string[] => {
    const addsCounts = unchanged.size < keys;
    const twin = earlier.find((each) => each !== own && each.same === keys);
    if (addsCounts && twin !== undefined) {
      return [
        `the source ${twin.source} already has exactly the file's count for every key. If these are the same counts, the import doubles them`,
      ];
    }
    // `resemblesExport` ignores counts that equal an imported total, so it misses an export of several imports.
    const isExactExport = addsCounts && file.isExport && equal === keys;
    return mayBeExport || isExactExport ? [`${LIKE_OWN_EXPORT}. If it is, the import doubles them`] : [];
  };

  if (update) {
    if (own === undefined) throw unknownSourceRefusal(source ?? '', earlier);
    // Nightly totals often match the server's values by chance, so only warn if the file has the form of an export.
    return doublingWarning(isLikeExport && file.isExport);
  }
  if (own !== undefined && hasDifferences(own)) throw secondFileRefusal([own], earlier.length, isLikeExport);
  // If the source has the same counts already, this repeats or completes an import that was allowed before.
  if (source !== undefined || own !== undefined || keys === 0) return doublingWarning(isLikeExport);

  if (earlier.length > 0) throw secondFileRefusal(earlier, earlier.length, isLikeExport);
  if (isLikeExport || covered === keys) {
    throw new BadFile(
      `${LIKE_OWN_EXPORT}, and importing that would double them. If the counts are from somewhere else, add --source NAME`,
    );
  }
  if (2 * covered <= keys) return [];
  return [
    "for most keys, the server already has at least the count in the file. If the file is the server's own export, the import doubles them",
  ];
}

/** Returns the warning about the file's `possibleTotal`, unless the source already has that counter. */
function totalWarning({ possibleTotal }: Counts, { unchanged, earlierTotals }: Comparison): string[] {
  if (possibleTotal === undefined) return [];
  const { key, warning } = possibleTotal;
  return unchanged.has(key) || earlierTotals.has(key) ? [] : [warning];
}

/**
 * Says that a new source is added to earlier imports. This warning stops nothing, because a job that gives each month a new
 * source is correct.
 */
function newSourceWarning(earlier: readonly EarlierImport[]): string[] {
  const [first] = earlier;
  if (first === undefined) return [];
  const { source, example } = first;
  const added = `${shown(example.key)} has ${totalIn(example, source)} from the source ${source}, and gets ${example.count} more`;
  // With several sources, an update of one would still count the others twice.
  const remedy =
    earlier.length === 1 ? `use --source ${asArgument(source)} --update` : 'import only the later period';
  return [
    `this source is new, so the file is added to ${some(earlier.length, 'earlier import')}: ${added}. If the file includes the earlier counts, ${remedy} instead`,
  ];
}

function shrunkWarning(shrunk: number, source: string): string[] {
  if (shrunk === 0) return [];
  return [
    `the file has a smaller count than before for ${shrunk} of the keys from the source ${source}, and --update never lowers a count. Use a file with all counts so far, which begins on the same date as that source's first file. If this file has them all, the earlier import may have been too high: see 'Repair an import that was too high' in docs/recipes.md. A new --source would add the whole file, which is only right for another period or part. Periods must not overlap, so do not give a new --source to each export of "the last 30 days"`,
  ];
}

function lowerBoundWarning(keys: number): string[] {
  if (keys === 0) return [];
  return [
    `a lower bound, as set by POST /sync, is above the sum of the totals for ${keys} of the keys. The import stores their counts in full, but only raises a value once that sum exceeds its bound`,
  ];
}

function secondFileRefusal(
  offered: readonly EarlierImport[],
  sources: number,
  isLikeExport: boolean,
): BadFile {
  const caution = isLikeExport ? ` Note that ${LIKE_OWN_EXPORT}: if it is, do not import it.` : '';
  return new BadFile(
    `some of the file's keys have counts from an earlier import.${caution} Say whether the file has newer totals or covers another period that does not overlap, with the flags above`,
    undefined,
    choicesFor(offered, sources, 'add --source NAME, with a new name'),
  );
}

function unknownSourceRefusal(source: string, earlier: readonly EarlierImport[]): BadFile {
  const found = `--update found no counts from the source ${source} in the file's counters`;
  if (earlier.length === 0) {
    return new BadFile(
      `${found}: for the first import, leave out --update. To continue an earlier import instead, use the same --prefix and --paths`,
    );
  }
  return new BadFile(
    `${found}: correct --source or leave out --update, as shown above`,
    undefined,
    choicesFor(earlier, earlier.length, 'leave out --update'),
  );
}

/** The number of earlier sources that a refusal offers to update. */
const MAX_SOURCES = 5;

const SEVERAL_SOURCES =
  'These counters have several sources. If the file includes the counts of more than one, no flag gives the right count. Then import only the later period, under a new source. Every file of a job with that source must begin on the same date.';

/**
 * Returns lines that show, for one real key, the result of updating each `offered` source and the result of adding the
 * file as a new source. `howToAdd` says how to change the command for the latter. `sources` is the number of all sources
 * that the file's counters have.
 */
function choicesFor(offered: readonly EarlierImport[], sources: number, howToAdd: string): string[] {
  const [first] = offered;
  assert(first !== undefined);
  const { example, grown, same, shrunk } = first;
  const { count, value, sum } = example;
  const key = shown(example.key);
  const outcome = (added: number): string =>
    added > value - sum ? `${key} becomes ${BigInt(sum) + BigInt(added)}` : `${key} stays ${value}`;
  const updates = offered
    .slice(0, MAX_SOURCES)
    .flatMap(({ source }) => [
      `As newer totals${sources > 1 ? ` of ${source}` : ''}, which include the earlier counts, ${outcome(count - totalIn(example, source))}:`,
      `  add --source ${asArgument(source)} --update`,
    ]);
  return [
    `${key} has ${totalIn(example, first.source)} from the source ${first.source}, and ${count} in this file.`,
    `Counts in this file compared with that source: ${grown} larger, ${same} equal, ${shrunk} smaller.`,
    ...updates,
    `As another period or part, ${outcome(count)}:`,
    `  ${howToAdd}`,
    'Periods and parts must not overlap, or what they share counts twice.',
    ...(sources > 1 ? [SEVERAL_SOURCES] : []),
  ];
}

/**
 * Returns the name of the source for an import without `--source`. Do not change how it is computed: servers store the
 * name, so a file that an earlier release has imported would no longer be recognized.
 */
function fingerprintOf(keys: readonly string[], counts: ReadonlyMap<string, number>): string {
  const hash = createHash('sha256');
  for (const key of keys) hash.update(`${key}\t${counts.get(key)}\n`);
  return hash.digest('hex').slice(0, 8);
}

/**
 * Yields the server's counters that have one of the sorted `keys`, along with some other counters. It lists the longest
 * prefix that all keys share, and stops after the page that reaches the last key.
 */
async function* countersAround(
  keys: readonly string[],
  list: List,
): AsyncGenerator<NamedCounter, void, void> {
  const [first, last] = [keys[0], keys.at(-1)];
  if (first === undefined || last === undefined) return;
  let prefix = '';
  for (const character of first) {
    if (!last.startsWith(prefix + character)) break;
    prefix += character;
  }
  for await (const page of list(prefix)) {
    yield* page;
    if ((page.at(-1)?.key ?? '') >= last) return;
  }
}
