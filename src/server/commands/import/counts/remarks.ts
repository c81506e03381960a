/** Warns of keys that pages are unlikely to count under. */
import { keyOfPath, looksLikePath } from './paths.ts';
import { shown } from './table.ts';

export interface KeyOptions {
  /** Goes before each key. */
  readonly prefix?: string;
  /** Whether the keys are paths or URLs, to be written as pages do. */
  readonly paths?: boolean;
}

/** Returns lines for people. `names` are the keys as the file has them. */
export function remarksOnKeys(
  names: readonly string[],
  { prefix = '', paths = false }: KeyOptions,
): string[] {
  const [first] = names;
  if (first === undefined) return [];
  const remarks = paths ? withPaths(names, prefix) : withoutPaths(names, prefix);
  if (names.every((name) => /^\d+$/.test(name))) {
    remarks.push(
      `warning: the keys are numbers, such as ${shown(first)}. If they are ids, and pages count under paths or names, put those into the file: they are often in another table`,
    );
  }
  return remarks;
}

function withPaths(names: readonly string[], prefix: string): string[] {
  const remarks: string[] = [];
  const other = names.find((name) => !looksLikePath(name));
  if (other !== undefined) {
    remarks.push(
      `warning: ${shown(other)} is neither a path nor a URL, and becomes ${shownKey(prefix, other)}`,
    );
  }
  const joined = joinedOf(names);
  if (joined !== undefined) remarks.push(`warning: ${joined} become one counter`);
  return remarks;
}

function withoutPaths(names: readonly string[], prefix: string): string[] {
  const remarks: string[] = [];
  const paths = names.filter(looksLikePath);
  const missed = paths.filter((name) => keyOfPath(prefix, name) !== prefix + name);
  const [example] = missed;
  if (example !== undefined) {
    const joined = joinedOf(paths);
    remarks.push(
      `warning: pages that count by their path would miss ${missed.length} of these keys. For such pages, --paths turns ${shown(prefix + example)} into ${shownKey(prefix, example)}` +
        (joined === undefined ? '' : `, but adds up ${joined}`),
    );
  } else if (paths.length > 0) remarks.push('the paths are as pages write them: --paths is not needed');
  const glued = names.find((name) => /^[\p{L}\p{N}]/u.test(name) && !looksLikePath(name));
  if (glued !== undefined && /[\p{L}\p{N}]$/u.test(prefix)) {
    remarks.push(
      `warning: nothing separates the prefix from the key in ${shown(prefix + glued)}: end --prefix with a slash`,
    );
  }
  return remarks;
}

const shownKey = (prefix: string, name: string): string => shown(keyOfPath(prefix, name) ?? name);

/** Returns the host, query and fragment of an address: what `--paths` drops. */
const droppedOf = (name: string): string => name.replace(/^(?:https?:\/\/(?:www\.)?([^/?#]*))?[^?#]*/i, '$1');

/** Names two addresses that can be different pages, but have one path: `/?p=1` and `/?p=2`, or those of two sites. */
function joinedOf(names: readonly string[]): string | undefined {
  const firstByKey = new Map<string | undefined, string>();
  for (const name of names.filter((each) => /^https?:|[?#]/i.test(each))) {
    const key = keyOfPath('', name);
    const first = firstByKey.get(key) ?? name;
    if (droppedOf(first) !== droppedOf(name)) return `${shown(first)} and ${shown(name)}`;
    firstByKey.set(key, first);
  }
  return undefined;
}
