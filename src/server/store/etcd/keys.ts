/** Names the keys of a store in etcd. */

/** The keys from `range` up to, but not including, `rangeEnd`. */
interface KeyRange {
  readonly range: string;
  readonly rangeEnd: string;
}

/** The kinds of keys in a store. Each kind has a folder below the store's prefix, such as `likes/log/`. */
export const KINDS = [
  'log',
  'skip',
  'snapshot',
  'slot',
  'holder',
  'imported',
  'live',
  'seq',
  'created',
  'retired',
  'c',
  'idem',
] as const;
type Kind = (typeof KINDS)[number];

/**
 * Builds the etcd keys of one store. All of them are below the store's prefix:
 *
 *   log/LANE/N        an entry of the log; N counts up from 0 without gaps (see follower.ts)
 *   skip/LANE/N       created by an operator, to make servers skip that entry if they cannot decode it
 *   snapshot/ID/N     piece N of a snapshot of the state
 *   head              describes the latest complete snapshot
 *   slot/NAME         records that a server has held this slot at some time
 *   holder/NAME       a random claim id and the address of the server that holds the slot, under a lease
 *   imported/NAME     whether the data directory with this replica id had no peers when it was first imported
 *   imported/source/S the replica id under which the data directory with the source S, or a copy of it, is imported
 *
 * The old layout, which servers used before there was a log, has these keys (see upgrade.ts):
 *
 *   live/SLOT         a claim id and the address of the old server that holds the slot and may commit under it
 *   seq/SLOT          written by every claim and every commit of an old server
 *   created/NAME      written by every merge and every import of an old server
 *   retired/NAME      prevented old servers from claiming this slot; nothing reads it
 *   c/KEY\0NAME       the total of replica NAME in counter KEY; if NAME is empty, it is only a marker
 *   idem/ID           an idempotency record, under a lease
 */
export class Keyspace {
  readonly head: string;
  readonly #prefix: string;

  /** The prefix is empty or ends in `/`. It must not lie in a folder of another store (see startup-checks.ts). */
  constructor(prefix: string) {
    this.#prefix = prefix;
    this.head = `${prefix}head`;
  }

  entry(lane: number, number: number, kind: 'log' | 'skip' = 'log'): string {
    return `${this.#prefix}${kind}/${digits(lane, 2)}/${digits(number)}`;
  }

  piece(snapshot: string, number: number): string {
    return this.of('snapshot', `${snapshot}/${digits(number, 6)}`);
  }

  importedSource(source: string): string {
    return this.of('imported', `source/${source}`);
  }

  of(kind: Kind, name: string): string {
    return `${this.#prefix}${kind}/${name}`;
  }

  /** Returns the range that contains all keys of one kind. */
  all(kind: Kind): KeyRange {
    return { range: this.of(kind, ''), rangeEnd: `${this.#prefix}${kind}0` };
  }

  /** Returns the part of a key after the prefix and the kind, such as `node-1` for `likes/slot/node-1`. */
  nameIn(key: string): string {
    return key.slice(key.indexOf('/', this.#prefix.length) + 1);
  }
}

/** Pads a number with leading zeros, so that keys sort in numeric order. */
export const digits = (number: number, width = 16): string => String(number).padStart(width, '0');
