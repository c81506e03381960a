/**
 * Decides under which name a file's counts go into a server, and which.
 *
 * A source has a total of its own in each counter, so merging it again changes nothing, and increments count on top. Without
 * a name from the user, the counts themselves name the source: a file can be renamed, and two files can have one name.
 * Where counts could be doubled or swallowed, the user has to say what is meant.
 */
import { createHash } from 'node:crypto';
import { plus } from '../../common/crdt/g-counter.ts';
import type { NamedCounter } from '../store/store.ts';
import { asArgument, BadFile, shown } from './counts/table.ts';

/** No server counts under a name that ends in this, so a merge never disturbs one. */
const SUFFIX = '~imported';

export interface SourceOptions {
  readonly source: string | undefined;
  /** Whether the file is a later state of the source. */
  readonly update: boolean;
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
}

export interface Change {
  readonly key: string;
  readonly total: number;
  /** The value of the counter. */
  readonly before: number;
  readonly after: number;
}

/** `list` yields the server's counters with a prefix, sorted by key. Rejects with a BadFile, or like `list`. */
export async function planImport(
  counts: ReadonlyMap<string, number>,
  list: (prefix: string) => AsyncIterable<readonly NamedCounter[]>,
  { source: named, update }: SourceOptions,
): Promise<Plan> {
  const keys = [...counts.keys()].filter((key) => counts.get(key) !== 0).toSorted();
  const source = named ?? fingerprintOf(keys, counts);
  const totalName = source + SUFFIX;
  const grown = new Map<string, Change | undefined>();
  let [same, larger, known, covered] = [0, 0, 0, 0];
  let otherImport: { readonly key: string; readonly source: string } | undefined;
  for await (const { key, value, nodes } of countersAround(keys, list)) {
    const total = counts.get(key) ?? 0;
    if (total === 0) continue;
    const held = nodes.get(totalName) ?? 0;
    if (held > 0 && held !== total && !update) {
      throw new BadFile(
        `${shown(key)} has ${held} from the source ${source}, but ${total} in this file. If this is another source, give it another --source. If it is a later file of the same, add --update`,
      );
    }
    const other = [...nodes.keys()].find((name) => name.endsWith(SUFFIX) && name !== totalName);
    if (other !== undefined) otherImport ??= { key, source: other.slice(0, -SUFFIX.length) };
    if (held > 0) known++;
    if (value >= total) covered++;
    if (held === total) same++;
    if (held > total) larger++;
    const after = plus(value, total - held);
    if (after === undefined) throw new BadFile(`${shown(key)} would pass 2^53 - 1 with what the server has`);
    grown.set(key, held < total ? { key, total, before: value, after } : undefined);
  }
  if (known === 0 && update) {
    throw new BadFile(
      `none of its counters has counts from the source ${source}: correct --source, or leave out --update`,
    );
  }
  if (named === undefined && same < keys.length) {
    if (otherImport !== undefined && known === 0) {
      throw new BadFile(
        `${shown(otherImport.key)} has counts from an earlier import. If this is another source, name it with --source NAME: their counts add up. If it is a later file of the same, add --source ${asArgument(otherImport.source)} --update`,
      );
    }
    if (known === 0 && covered === keys.length) {
      throw new BadFile(
        'the server has at least these counts already, as if the file were its own export. To add them all the same, name their source, as in --source old',
      );
    }
  }
  const changes = keys.flatMap((key) => {
    const total = counts.get(key) ?? 0;
    return grown.has(key) ? (grown.get(key) ?? []) : { key, total, before: 0, after: total };
  });
  return { source, totalName, changes, same, larger };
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
  list: (prefix: string) => AsyncIterable<readonly NamedCounter[]>,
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
