/** Remembers a server's knowledge of etcd: counters, their number, other writers. */
import { DecodeError } from '../../../common/runtime/decode.ts';
import type { ApiError } from '../api-error.ts';
import type { Endpoints } from './endpoints.ts';
import { type Entries, entriesFrom, totalFrom } from './entries.ts';
import { type Compare, EtcdError, type KeyValue, MAX_OPERATIONS } from './etcd.ts';
import type { Keyspace } from './keys.ts';
import { apiErrorOf } from './task.ts';

/** About 100 bytes each. */
const MAX_KNOWN = 200_000;

/** The known state of a counter. The total of this server's slot is exact; the sum of the others can have grown. */
export interface Known {
  readonly own: number;
  readonly others: number;
  readonly isNew: boolean;
  readonly isLarge: boolean;
  /** The revision at which the sum of the others was read. */
  readonly revision: number;
  /** Why the counter cannot be incremented: its entries in etcd are not a counter's. */
  readonly fault?: ApiError;
}

/** The known state of a counter from its entries at a revision. */
function knownFrom({ nodes, value, isLarge: isMarked }: Entries, slot: string, revision: number): Known {
  const own = nodes.get(slot) ?? 0;
  return { own, others: value - own, isNew: nodes.size === 0, isLarge: isMarked, revision };
}

export class KnownCounters {
  readonly #endpoints: Endpoints;
  readonly #keys: Keyspace;
  readonly #byKey = new Map<string, Known>();

  constructor(endpoints: Endpoints, keys: Keyspace) {
    this.#endpoints = endpoints;
    this.#keys = keys;
  }

  /** A counter, which must have been loaded. */
  get(counter: string): Known {
    const known = this.#byKey.get(counter);
    if (known === undefined) throw new Error(`${counter} has not been loaded`);
    return known;
  }

  /** Reads the unknown ones of these counters. Rejects with an EtcdError after `untilMs`. */
  async load(counters: Iterable<string>, slot: string, untilMs: number): Promise<void> {
    const unknown: string[] = [];
    for (const counter of counters) {
      const known = this.#byKey.get(counter);
      if (known === undefined || known.fault !== undefined) unknown.push(counter);
      else this.#set(counter, known);
    }
    for (let from = 0; from < unknown.length; from += MAX_OPERATIONS) {
      const some = unknown.slice(from, from + MAX_OPERATIONS);
      const { results, revision } = await this.#endpoints.ranges(some.map(this.#keys.entriesOf), untilMs);
      for (const [index, counter] of some.entries())
        this.learn(counter, results[index]?.found ?? [], slot, revision);
    }
  }

  /** Learns a counter from its entries at a revision. */
  learn(counter: string, found: readonly KeyValue[], slot: string, revision: number): Known {
    const known = this.#knownFrom(found, slot, revision);
    this.#set(counter, known);
    if (this.#byKey.size > MAX_KNOWN) {
      for (const oldest of this.#byKey.keys()) {
        this.#byKey.delete(oldest);
        break;
      }
    }
    return known;
  }

  #knownFrom(found: readonly KeyValue[], slot: string, revision: number): Known {
    try {
      return knownFrom(entriesFrom(this.#keys, found), slot, revision);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return { own: 0, others: 0, isNew: false, isLarge: false, revision, fault: apiErrorOf(error) };
    }
  }

  /** Updates this server's own total. */
  count(counter: string, own: number): void {
    this.#set(counter, { ...this.get(counter), own, isNew: false });
  }

  forget(counter: string): void {
    this.#byKey.delete(counter);
  }

  /** Call this when the slot changes. */
  clear(): void {
    this.#byKey.clear();
  }

  #set(counter: string, known: Known): void {
    this.#byKey.delete(counter);
    this.#byKey.set(counter, known);
  }
}

/**
 * Counts the counters. etcd itself would have to go through all entries, so each transaction that creates a counter
 * also counts it under its slot.
 */
export class CreatedCounters {
  readonly #endpoints: Endpoints;
  readonly #keys: Keyspace;
  readonly #bySlot = new Map<string, number>();

  constructor(endpoints: Endpoints, keys: Keyspace) {
    this.#endpoints = endpoints;
    this.#keys = keys;
  }

  /** The number of counters, as last seen by this server. */
  get all(): number {
    let sum = 0;
    for (const count of this.#bySlot.values()) sum += count;
    return sum;
  }

  /** The number of counters that a slot has created. Exact for this server's slot. */
  of(slot: string): number {
    return this.#bySlot.get(slot) ?? 0;
  }

  set(slot: string, count: number): void {
    this.#bySlot.set(slot, count);
  }

  /**
   * The number of counters in etcd; if it does not respond by `untilMs`, as last seen. Changes no knowledge, because
   * a commit that changes it can be under way.
   */
  async count(untilMs: number): Promise<number> {
    try {
      const found = await this.#endpoints.range(this.#keys.all('created'), untilMs);
      return found.reduce((sum, { value }) => sum + (totalFrom(value) ?? 0), 0);
    } catch (error) {
      if (error instanceof EtcdError) return this.all;
      throw error;
    }
  }

  /** Reads the numbers of all slots. Rejects with an EtcdError after `untilMs`. */
  async load(untilMs: number): Promise<void> {
    const found = await this.#endpoints.range(this.#keys.all('created'), untilMs);
    this.#bySlot.clear();
    this.learn(found);
  }

  /** Learns from the entries of all slots. */
  learn(found: readonly KeyValue[] = []): void {
    for (const { key, value } of found) {
      this.#bySlot.set(this.#keys.lastPart(key), totalFrom(value) ?? 0);
    }
  }
}

/**
 * Knows whether this server is the only one that commits. Each of its commits checks whether others have committed
 * since the one before. If not, the next commit assumes, and compares, that this remains so. Then the known totals of
 * the others are right, and it need not read them again, which costs etcd as much as the puts. If the assumption is
 * wrong, etcd refuses the commit, and it is repeated without it.
 */
export class SoleWriter {
  #isAlone = false;
  /** Between these revisions, no other server has committed. */
  #sinceRevision = Infinity;
  #untilRevision = 0;

  /** Comparisons that hold if no other server has committed since this server's last commit. */
  compare(keys: Keyspace): Compare[] {
    return keys.noWriteAfter(this.#untilRevision);
  }

  /** Whether to assume that a total read at this revision is still right. */
  isStillRight(revision: number): boolean {
    return this.#isAlone && revision >= this.#sinceRevision;
  }

  /** Notes a commit at a revision, and whether the comparisons held in it. */
  committed(revision: number, didHold: boolean): void {
    this.#isAlone = didHold;
    if (!didHold) this.#sinceRevision = revision;
    this.#untilRevision = revision;
  }

  /** Call this if the assumption was wrong, or after a new claim. */
  end(): void {
    this.#isAlone = false;
    this.#sinceRevision = Infinity;
    this.#untilRevision = 0;
  }
}
