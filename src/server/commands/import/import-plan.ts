/**
 * Decides under which name a file's counts go into a server, and which.
 *
 * A source has a total of its own in each counter, so merging it again changes nothing, and increments count on top. Without
 * a name from the user, the counts themselves name the source: a file can be renamed, and two files can have one name.
 * Where counts could be doubled or swallowed, the user has to say what is meant.
 */
import { createHash } from 'node:crypto';
import { plus } from '../../../common/crdt/g-counter.ts';
import type { NamedCounter } from '../../store/store.ts';
import type { Counts } from './counts/counts.ts';
import { asArgument, BadFile, shown } from './counts/table.ts';

/** No server counts under a name that ends in this, so a merge never disturbs one. */
const SUFFIX = '~imported';

export interface SourceOptions {
  readonly source: string | undefined;
  /** Whether the file is a later state of the source. */
  readonly update: boolean;
  /** Whether an update is meant although it looks like the server's own export. */
  readonly force: boolean;
}

export interface Plan {
  readonly source: string;
  /** The name of the source's totals. */
  readonly totalName: string;
  /** The counters that grow, in the order of the keys. */
  readonly changes: readonly Change[];
  /** How many counters have the file's count from this source already, and how many have more. */
  readonly same: number;
  readonly larger: number;
  readonly warnings: readonly string[];
}

export interface Change {
  readonly key: string;
  readonly total: number;
  /** The value of the counter. */
  readonly before: number;
  readonly after: number;
}

/** A key of the file that the server has too. */
interface Overlap {
  readonly key: string;
  /** The count in the file. */
  readonly total: number;
  /** The value of the counter. */
  readonly value: number;
  /** The counter's totals from imports, by source. */
  readonly imported: readonly (readonly [source: string, total: number])[];
  /** Its total from the source of this file. */
  readonly held: number;
}

type List = (prefix: string) => AsyncIterable<readonly NamedCounter[]>;

/** `list` yields the server's counters with a prefix, sorted by key. Rejects with a BadFile, or like `list`. */
export async function planImport(file: Counts, list: List, options: SourceOptions): Promise<Plan> {
  const { byKey: counts } = file;
  const keys = [...counts.keys()].filter((key) => counts.get(key) !== 0).toSorted();
  const source = options.source ?? fingerprintOf(keys, counts);
  const totalName = source + SUFFIX;
  const overlaps = new Map<string, Overlap>();
  for await (const { key, value, nodes } of countersAround(keys, list)) {
    const total = counts.get(key) ?? 0;
    if (total === 0) continue;
    const imported = [...nodes]
      .filter(([name]) => name.endsWith(SUFFIX))
      .map(([name, each]) => [name.slice(0, -SUFFIX.length), each] as const);
    overlaps.set(key, { key, total, value, imported, held: nodes.get(totalName) ?? 0 });
  }
  const all = [...overlaps.values()];
  const warnings = checkSource(file, keys.length, all, options);
  const changes = keys.flatMap((key) => {
    const total = counts.get(key) ?? 0;
    const { value: before = 0, held = 0 } = overlaps.get(key) ?? {};
    if (held >= total) return [];
    const after = plus(before, total - held);
    if (after === undefined) throw new BadFile(`${shown(key)} would pass 2^53 - 1 with what the server has`);
    return { key, total, before, after };
  });
  const same = all.filter(({ held, total }) => held === total).length;
  const larger = all.filter(({ held, total }) => held > total).length;
  return { source, totalName, changes, same, larger, warnings };
}

const NEW_SOURCE = 'another period or another part';
const NEWER = 'newer totals of the same counters';

/** Throws a BadFile if counts could be doubled or swallowed. Returns warnings for doubts that the user has overruled. */
function checkSource(
  file: Counts,
  keys: number,
  overlaps: readonly Overlap[],
  { source, update, force }: SourceOptions,
): string[] {
  const isKnown = overlaps.some(({ held }) => held > 0);
  if (update && !isKnown) {
    throw new BadFile(
      `none of its counters has counts from the source ${source}: correct --source, or leave out --update`,
    );
  }
  const differing = overlaps.find(({ held, total }) => held > 0 && held !== total);
  const ownExport = 'the server has these counts already, as if the file were its own export';
  const isOwnExport = looksLikeOwnExport(file, keys, overlaps);
  // A repeat completes an import that was permitted.
  if (keys === 0 || (isKnown && differing === undefined && !update)) return isOwnExport ? [ownExport] : [];

  const isMeant = isKnown ? update && force : source !== undefined;
  if (isOwnExport && !isMeant) {
    const remedy = isKnown ? '--update --force' : '--source NAME';
    throw new BadFile(
      `${ownExport}, and an import would double them. If they are other counts, add ${remedy}`,
    );
  }
  if (differing !== undefined && !update) {
    throw secondFile(
      `${shown(differing.key)} has ${differing.held} from the source ${source}`,
      differing,
      overlaps,
      source,
    );
  }
  const earlier = overlaps.find(({ imported }) => imported.length > 0);
  if (source === undefined && earlier !== undefined) {
    throw secondFile(`${shown(earlier.key)} has counts from an earlier import`, earlier, overlaps);
  }
  const covered = overlaps.filter(({ value, total }) => value >= total).length;
  if (source === undefined && covered === keys) {
    throw new BadFile(
      'the server has at least these counts already, as if the file were its own export. If they are other counts, add --source NAME',
    );
  }

  if (isOwnExport) return [ownExport];
  if (source === undefined && 2 * covered > keys) {
    return [
      'the server has at least these counts for most keys: if the file is its own export, this doubles them',
    ];
  }
  const smaller = overlaps.find(({ held, total }) => held > total);
  if (smaller === undefined) return [];
  return [
    `${shown(smaller.key)} had ${smaller.held} from this source, but has ${smaller.total} in the file. --update is for ${NEWER}; ${NEW_SOURCE} needs a new --source`,
  ];
}

/** Counts that add up to no more than 1, 2 and 3 do are equal by chance. */
const MAX_SUM_BY_CHANCE = 6;
/** Two counts of this size are not. */
const MIN_TELLING_COUNT = 10;
/** How much a counter can have grown since an export, and still give it away. */
const GROWTH = 1.1;

/** Whether the file has the server's own imports, or most of its counts are the values of the server's counters. */
function looksLikeOwnExport({ totalNames }: Counts, keys: number, overlaps: readonly Overlap[]): boolean {
  // A count that an import has brought can come from that file again.
  const unexplained = overlaps.filter(({ imported, total }) => !imported.some(([, each]) => each === total));
  if (unexplained.some(({ imported }) => imported.some(([source]) => totalNames.has(source + SUFFIX)))) {
    return true;
  }
  // Newer totals are close to the value of a counter that has the older ones.
  const equal = unexplained.filter(
    ({ value, total, imported }) => value >= total && value <= total * (imported.length > 0 ? 1 : GROWTH),
  );
  const others = keys - overlaps.length + unexplained.length - equal.length;
  const sum = equal.reduce((all, { total }) => all + total, 0);
  if (equal.length > others && sum > MAX_SUM_BY_CHANCE) return true;
  // Rows may have been added, or keys changed.
  const exact = equal.filter(({ value, total }) => value === total);
  const telling = exact.filter(({ total }) => total >= MIN_TELLING_COUNT);
  return 2 * exact.length > unexplained.length && telling.length > 1;
}

/** Asks what a file is that has other counts for imported counters. */
function secondFile(
  why: string,
  { total, imported }: Overlap,
  overlaps: readonly Overlap[],
  named?: string,
): BadFile {
  const sources = named === undefined ? imported.map(([source]) => source) : [named];
  const [source = 'NAME'] = sources.length === 1 ? sources : [];
  const changes = overlaps.flatMap((each) =>
    each.imported.filter(([name]) => name === source).map(([, before]) => each.total - before),
  );
  const found = `${why}, and ${total} in this file`;
  const choices = sources.length === 1 ? '' : `, with one of ${sources.map(asArgument).join(', ')}`;
  const adding = `If the file is ${NEW_SOURCE}, add --source NAME with a new name: the counts add up`;
  const updating = `If the file has ${NEWER}, which include the earlier counts, add --source ${asArgument(source)} --update${choices}`;
  if (2 * changes.filter((change) => change === 0).length > changes.length) {
    return new BadFile(`${found}. Most counts are the same as before. ${updating}. ${adding}`);
  }
  if (changes.some((change) => change < 0)) {
    return new BadFile(
      `${found}. Some counts are smaller than before, so these are not newer totals. ${adding}`,
    );
  }
  return new BadFile(`${found}. ${adding}. ${updating}`);
}

/** Servers keep this in the names of totals: computed in another way, a repeated import would not be recognised. */
function fingerprintOf(keys: readonly string[], counts: ReadonlyMap<string, number>): string {
  const hash = createHash('sha256');
  for (const key of keys) hash.update(`${key}\t${counts.get(key)}\n`);
  return hash.digest('hex').slice(0, 8);
}

/** Yields the server's counters with sorted `keys`, and as few others as a list permits. */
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
