/**
 * Keeps the versions and leases of etcd's model.
 *
 * A key can be read as it was at any revision since the last compaction.
 */
import type { KeyValue, Lease, Range } from '../../store/etcd/etcd.ts';
import { firstIndex, SortedByKey } from '../../store/sorted-by-key.ts';

/** The state of a key from a revision on. */
interface Version {
  readonly modRevision: number;
  /** Undefined where it was deleted. */
  readonly pair: KeyValue | undefined;
}

/** The approximate size of a version in the backend's file, without its key and value. */
const VERSION_BYTES = 100;

export class Revisions {
  /** The latest revision. etcd's first is 1, with nothing in it. */
  revision = 1;
  /** The oldest revision that can still be read; 0 before the first compaction. */
  compactRevision = 0;
  /** The approximate size of all versions in the backend's file. */
  bytes = 0;
  /** Oldest first. A key without versions is in neither. */
  readonly #versions = new Map<string, Version[]>();
  #keys = new SortedByKey<{ readonly key: string }>();

  /** The key as it was at a revision; undefined if it was not there. */
  at(key: string, revision: number): KeyValue | undefined {
    const versions = this.#versions.get(key);
    if (versions === undefined) return undefined;
    // Callers almost always want the latest.
    const last = versions.at(-1);
    if (last !== undefined && last.modRevision <= revision) return last.pair;
    return versions[firstLater(versions, revision) - 1]?.pair;
  }

  /** Reads a range at `revision`, whatever revision the range names. */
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

  /** The keys from `key` up to, and without, `rangeEnd` that existed at a revision, in order. */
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
      // A deletion at that very revision goes too: reads find nothing with or without it.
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

/** Where the versions after a revision begin. */
const firstLater = (versions: readonly Version[], revision: number): number =>
  firstIndex(versions.length, (index) => (versions[index]?.modRevision ?? 0) > revision);

const bytesOf = (key: string, { pair }: Version): number =>
  key.length + (pair?.value.length ?? 0) + VERSION_BYTES;

/** Whether a range is of one key. */
const isSingle = (rangeEnd: string | undefined): rangeEnd is undefined | '' =>
  rangeEnd === undefined || rangeEnd === '';

/** Whether a key is before the end of a range. To etcd, an end of one zero byte is none. */
const isBefore = (key: string, rangeEnd: string): boolean => rangeEnd === '\0' || key < rangeEnd;

/** A lease that has not ended. */
interface Held {
  readonly ttlSeconds: number;
  expiresAtMs: number;
  readonly keys: Set<string>;
}

/** etcd extends shorter leases to this, with its default election timeout. */
const LEAST_TTL_SECONDS = 2;

/**
 * The leases of the model, with the keys and the time of each. The model ends a lease whose time is over, as the
 * leader does in a cluster.
 */
export class Leases {
  readonly #held = new Map<string, Held>();
  /** The lease of each key that has one. */
  readonly #ofKeys = new Map<string, Held>();
  #granted = 0;

  /** Grants a lease. */
  grant(ttlSeconds: number, nowMs: number): Lease {
    const id = String(++this.#granted);
    const ttl = Math.max(LEAST_TTL_SECONDS, ttlSeconds);
    this.#held.set(id, { ttlSeconds: ttl, expiresAtMs: nowMs + ttl * 1000, keys: new Set() });
    return { id, ttlSeconds: ttl };
  }

  /** Renews a lease, unless its time is over. */
  renew(id: string, nowMs: number): Lease {
    const held = this.#held.get(id);
    if (held === undefined || held.expiresAtMs <= nowMs) return { id, ttlSeconds: 0 };
    held.expiresAtMs = nowMs + held.ttlSeconds * 1000;
    return { id, ttlSeconds: held.ttlSeconds };
  }

  /** Returns a function that brings the present leases back, each with its whole time. Ids never repeat. */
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

  /** Attaches a key to a lease, or to none, instead of the one that it had. */
  attach(key: string, id: string | undefined): void {
    this.#ofKeys.get(key)?.keys.delete(key);
    this.#ofKeys.delete(key);
    const held = id === undefined ? undefined : this.#held.get(id);
    if (held === undefined) return;
    held.keys.add(key);
    this.#ofKeys.set(key, held);
  }

  /** Ends a lease. Returns the keys that go with it, in order; undefined if there is no such lease. */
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
