/**
 * Stores the keys, with their history, and the leases for the model of etcd.
 *
 * A key can be read as it was at any revision since the last compaction.
 */
import type { KeyValue, Lease, Range } from '../../store/etcd/etcd.ts';
import { firstIndex, SortedByKey } from '../../store/sorted-by-key.ts';

/** One version of a key, which is current from `modRevision` until the key changes again. */
interface Version {
  readonly modRevision: number;
  /** The key and its value, or undefined if this version is a deletion. */
  readonly pair: KeyValue | undefined;
}

/** The approximate size of a version in the backend's file, without its key and value. */
const VERSION_BYTES = 100;

export class Revisions {
  /** The latest revision. A new, empty etcd is at revision 1. */
  revision = 1;
  /** The oldest revision that can still be read; 0 before the first compaction. */
  compactRevision = 0;
  /** The approximate size of all versions in the backend's file. */
  bytes = 0;
  /**
   * The versions of each key, oldest first. A key that has no versions left is removed from this map and from `#keys`.
   */
  readonly #versions = new Map<string, Version[]>();
  #keys = new SortedByKey<{ readonly key: string }>();

  /** The key as it was at a revision; undefined if it was not there. */
  at(key: string, revision: number): KeyValue | undefined {
    const versions = this.#versions.get(key);
    if (versions === undefined) return undefined;
    // Most reads are at the latest revision, so check the newest version before searching.
    const last = versions.at(-1);
    if (last !== undefined && last.modRevision <= revision) return last.pair;
    return versions[firstLater(versions, revision) - 1]?.pair;
  }

  /** Reads a range as of the `revision` argument. The range's own `revision` field is ignored. */
  range(
    { range, rangeEnd, limit = 0, keysOnly = false }: Range,
    revision: number,
  ): { found: KeyValue[]; more: boolean } {
    const found: KeyValue[] = [];
    for (const pair of this.pairs(range, rangeEnd, revision)) {
      if (limit > 0 && found.length === limit) return { found, more: true };
      found.push(keysOnly ? { ...pair, value: '' } : pair);
    }
    return { found, more: false };
  }

  /** Yields, in order, the keys from `key` up to but not including `rangeEnd` that existed at a revision. */
  *pairs(key: string, rangeEnd: string | undefined, revision: number): Generator<KeyValue> {
    if (isSingle(rangeEnd)) {
      const pair = this.at(key, revision);
      if (pair !== undefined) yield pair;
      return;
    }
    for (const { key: candidate } of this.#keys.from(key)) {
      if (!isBefore(candidate, rangeEnd)) return;
      const pair = this.at(candidate, revision);
      if (pair !== undefined) yield pair;
    }
  }

  /** Puts a key at the next revision. */
  put(key: string, value: string, lease: string | undefined): void {
    const modRevision = this.revision + 1;
    this.#add(key, { modRevision, pair: { key, value, modRevision, lease } });
  }

  copy(): Revisions {
    const copy = new Revisions();
    for (const [key, versions] of this.#versions) for (const version of versions) copy.#add(key, version);
    copy.revision = this.revision;
    copy.compactRevision = this.compactRevision;
    return copy;
  }

  /** Deletes a key at the next revision, if it is there. */
  delete(key: string): boolean {
    const modRevision = this.revision + 1;
    if (this.at(key, modRevision) === undefined) return false;
    this.#add(key, { modRevision, pair: undefined });
    return true;
  }

  /** Forgets the versions that no read at this revision or a later one can see. */
  compact(revision: number): void {
    this.compactRevision = revision;
    let hasGone = false;
    for (const [key, versions] of this.#versions) {
      const first = firstLater(versions, revision) - 1;
      // Keep the version that is current at `revision`, unless it is a deletion, which no read needs.
      const dropped = versions.splice(0, versions[first]?.pair === undefined ? first + 1 : first);
      for (const version of dropped) this.bytes -= bytesOf(key, version);
      if (versions.length > 0) continue;
      this.#versions.delete(key);
      hasGone = true;
    }
    if (!hasGone) return;
    this.#keys = new SortedByKey();
    for (const key of [...this.#versions.keys()].toSorted()) this.#keys.add({ key });
  }

  #add(key: string, version: Version): void {
    const versions = this.#versions.get(key);
    if (versions === undefined) {
      this.#versions.set(key, [version]);
      this.#keys.add({ key });
    } else versions.push(version);
    this.bytes += bytesOf(key, version);
  }
}

/** Returns the index of the first version that is newer than `revision`. */
const firstLater = (versions: readonly Version[], revision: number): number =>
  firstIndex(versions.length, (index) => (versions[index]?.modRevision ?? 0) > revision);

const bytesOf = (key: string, { pair }: Version): number =>
  key.length + (pair?.value.length ?? 0) + VERSION_BYTES;

/** Returns whether a range covers only a single key, which is the case if it has no end. */
const isSingle = (rangeEnd: string | undefined): rangeEnd is undefined | '' =>
  rangeEnd === undefined || rangeEnd === '';

/** Returns whether a key is before the end of a range. In etcd, an end of a single zero byte means no upper bound. */
const isBefore = (key: string, rangeEnd: string): boolean => rangeEnd === '\0' || key < rangeEnd;

/** A lease that has not ended. */
interface ActiveLease {
  readonly ttlSeconds: number;
  expiresAtMs: number;
  readonly keys: Set<string>;
}

/** The shortest lease that etcd grants with its default election timeout. Shorter requests are rounded up. */
const LEAST_TTL_SECONDS = 2;

/**
 * Tracks the keys and the expiry time of each lease. `EtcdModel` removes expired leases, as the leader does in etcd.
 */
export class Leases {
  readonly #held = new Map<string, ActiveLease>();
  /** The lease of each key that has one. */
  readonly #ofKeys = new Map<string, ActiveLease>();
  #granted = 0;

  grant(ttlSeconds: number, nowMs: number): Lease {
    const id = String(++this.#granted);
    const ttl = Math.max(LEAST_TTL_SECONDS, ttlSeconds);
    this.#held.set(id, { ttlSeconds: ttl, expiresAtMs: nowMs + ttl * 1000, keys: new Set() });
    return { id, ttlSeconds: ttl };
  }

  /** Renews a lease. If the lease has expired or does not exist, the result has a `ttlSeconds` of 0. */
  renew(id: string, nowMs: number): Lease {
    const held = this.#held.get(id);
    if (held === undefined || held.expiresAtMs <= nowMs) return { id, ttlSeconds: 0 };
    held.expiresAtMs = nowMs + held.ttlSeconds * 1000;
    return { id, ttlSeconds: held.ttlSeconds };
  }

  /**
   * Saves the current leases, and returns a function that restores them into `target`, each with its full time to live.
   */
  backUp(target: Leases): (nowMs: number) => void {
    const saved = Array.from(this.#held, ([id, { ttlSeconds, keys }]) => ({
      id,
      ttlSeconds,
      keys: [...keys],
    }));
    return (nowMs) => {
      target.#held.clear();
      target.#ofKeys.clear();
      target.#granted = this.#granted;
      for (const { id, ttlSeconds, keys } of saved) {
        target.#held.set(id, { ttlSeconds, expiresAtMs: nowMs + ttlSeconds * 1000, keys: new Set() });
        for (const key of keys) target.attach(key, id);
      }
    };
  }

  has(id: string): boolean {
    return this.#held.has(id);
  }

  /** Detaches a key from its current lease, and attaches it to the lease `id` unless that is undefined. */
  attach(key: string, id: string | undefined): void {
    this.#ofKeys.get(key)?.keys.delete(key);
    this.#ofKeys.delete(key);
    const held = id === undefined ? undefined : this.#held.get(id);
    if (held === undefined) return;
    held.keys.add(key);
    this.#ofKeys.set(key, held);
  }

  /** Removes a lease. Returns its keys in sorted order, or undefined if there is no such lease. */
  end(id: string): readonly string[] | undefined {
    const held = this.#held.get(id);
    this.#held.delete(id);
    return held && [...held.keys].toSorted();
  }

  /** The leases whose time is over, oldest first. */
  expired(nowMs: number): string[] {
    return [...this.#held].flatMap(([id, { expiresAtMs }]) => (expiresAtMs <= nowMs ? [id] : []));
  }

  /** When the next lease ends, unless it is renewed; undefined if there is none. */
  get nextExpiryMs(): number | undefined {
    const all = [...this.#held.values()].map(({ expiresAtMs }) => expiresAtMs);
    return all.length === 0 ? undefined : all.reduce((a, b) => Math.min(a, b));
  }
}
