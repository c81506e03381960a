/** Names the keys of a store in etcd. */

/** Keys from `range` up to, not including, `rangeEnd`. */
interface KeyRange {
  readonly range: string;
  readonly rangeEnd: string;
}

/** The folders below a prefix. */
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
 * The keys below a prefix, which the servers of one store share:
 *
 *   log/LANE/N        an entry of the log. N counts up without gaps; etcd's revisions order the lanes
 *   skip/LANE/N       put by an operator: if that entry cannot be decoded, it has no effect
 *   snapshot/ID/N     a piece of the state at one position of the log
 *   head              names the latest snapshot
 *   slot/NAME         a slot that a server has held
 *   holder/NAME       CLAIM WHERE, of the server that holds it, under a lease
 *   imported/NAME     whether the data directory that counts as NAME had no peers at its first import
 *
 * Versions without the log have these (see upgrade.ts):
 *
 *   live/SLOT         CLAIM WHERE, of the server that holds the slot. It commits only while this key exists
 *   seq/SLOT          put by each claim and each commit
 *   created/NAME      put by each merge and each import
 *   retired/NAME      none of them claims this slot
 *   c/KEY\0NAME       a total of a counter; without a name, a mark that is no total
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

  of(kind: Kind, name: string): string {
    return `${this.#prefix}${kind}/${name}`;
  }

  /** All keys of a kind. */
  all(kind: Kind): KeyRange {
    return { range: this.of(kind, ''), rangeEnd: `${this.#prefix}${kind}0` };
  }

  /** The name in a key of any kind. */
  nameIn(key: string): string {
    return key.slice(key.indexOf('/', this.#prefix.length) + 1);
  }
}

/** A number as a text that sorts like it. */
export const digits = (number: number, width = 16): string => String(number).padStart(width, '0');
