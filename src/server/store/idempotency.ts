/**
 * Remembers the results of increments by idempotency key.
 *
 * A retry gets the same result and adds nothing. A record is kept for a window of time, counted from the first
 * request. The number of records and their bytes are bounded; no record is dropped within its window to make room for
 * another.
 */
import { KeyOwners } from './key-owners.ts';
import { packIntegers, unpackIntegers } from './packed-integers.ts';
import type { IdempotencyLimits, Increment, ValidOwners } from './store.ts';

export interface IdempotencyRecord {
  /** Of the request's content. The same key with other content is another request, and an error. */
  readonly fingerprint: string;
  /** The result of `valuesToKeep`: there can be a million records with thousands of values each. */
  readonly values: string;
  /** When the first request arrived, in milliseconds. */
  readonly timeMs: number;
  /** On etcd: the slot of the server that received it, which a retry at another server repeats. */
  readonly nodeId?: string;
  /** On etcd: whether it was taken over from an earlier version. */
  readonly isEarlier?: boolean;
}

/** The average size of a record with its key and values. */
const AVERAGE_BYTES = 256;
/** Enough for the records of the largest batches, however few records are kept. */
const LEAST_BYTES = 32 * 2 ** 20;

export const bytesOfRecord = (id: string, { fingerprint, values }: IdempotencyRecord): number =>
  id.length + fingerprint.length + values.length;

/**
 * Packs the last value of each counter, in the order in which the counters first occur. That is enough: a retry has
 * the same increments, and each raised its counter by its amount.
 */
export function valuesToKeep(
  increments: readonly Increment[],
  values: readonly number[],
  hasCounted: readonly boolean[] = [],
): string {
  // A visitor who has counted before raises nothing.
  if (increments.some(isOnce)) return packIntegers([...values, ...hasCounted.map(Number)]);
  if (increments.length === 1) return packIntegers(values);
  const last = new Map(increments.map(({ key }, index) => [key, values[index] ?? 0]));
  return packIntegers([...last.values()]);
}

const isOnce = ({ once }: Increment): boolean => once !== undefined;

/** Restores which increments have counted. Undefined if all have, or the record is of an earlier version. */
export function hasCountedFrom(increments: readonly Increment[], packed: string): boolean[] | undefined {
  const kept = increments.some(isOnce) ? unpackIntegers(packed).slice(increments.length) : [];
  return kept.length === 0 ? undefined : kept.map(Boolean);
}

/**
 * Restores the value after each increment from the packed ones. Records of earlier versions have the value after each
 * increment, which is the same if each counter occurs once.
 */
export function valuesAfterEach(increments: readonly Increment[], packed: string): readonly number[] {
  const kept = unpackIntegers(packed);
  if (kept.length >= increments.length) return kept.slice(0, increments.length);
  const keys = [...new Set(increments.map(({ key }) => key))];
  const last = new Map(keys.map((key, index) => [key, kept[index] ?? 0]));
  const backwards = increments.toReversed().map(({ key, amount }) => {
    const value = last.get(key) ?? 0;
    last.set(key, value - amount);
    return value;
  });
  return backwards.toReversed();
}

/** A request of a client that numbers its requests: `k3f9qz;n=17;done=15`. */
interface Numbered {
  readonly client: string;
  readonly number: number;
  /** The client will not repeat its requests up to this number, because it knows their outcomes. */
  readonly done: number;
}

const NUMBERED = /(?<=.);n=(\d{1,15});done=(\d{1,15})$/;

function numberedFrom(id: string): Numbered | undefined {
  const found = NUMBERED.exec(id);
  if (found === null) return undefined;
  const [number, done] = [Number(found[1]), Number(found[2])];
  return done < number ? { client: id.slice(0, found.index), number, done } : undefined;
}

/** The records of a client that numbers its requests, as a queue in the order of their commits. */
interface NumberingClient {
  done: number;
  first: NumberedRecord | undefined;
  last: NumberedRecord;
}

interface NumberedRecord {
  readonly id: string;
  readonly number: number;
  next: NumberedRecord | undefined;
}

/**
 * The committed records by idempotency key, oldest first.
 *
 * A client that numbers its requests says in each key which outcomes it knows. Their records are dropped, and late
 * copies of these requests are recognized by their numbers. The newest record of a client says all this, so it
 * survives a restart like the record itself.
 */
export class IdempotencyRecords {
  readonly #byId = new Map<string, KeptRecord>();
  readonly #clients = new Map<string, NumberingClient>();
  readonly #owners = new KeyOwners();
  #limits: IdempotencyLimits;
  /** The ends of a list by age. The Map has that order too, but to find its first entry, V8 passes all deleted ones. */
  #oldest: KeptRecord | undefined;
  #newest: KeptRecord | undefined;
  #bytes = 0;

  constructor(limits: IdempotencyLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#byId.size;
  }

  setLimits(limits: IdempotencyLimits): void {
    this.#limits = limits;
  }

  /** The record of an id whose window has not passed. */
  get(id: string, nowMs: number): IdempotencyRecord | undefined {
    const record = this.#byId.get(id)?.record;
    return record !== undefined && this.#isFresh(record, nowMs) ? record : undefined;
  }

  /** The owners whose tokens are not valid, and that can have a record whose window has not passed. */
  removedOwners(valid: ValidOwners, nowMs: number): readonly string[] {
    return this.#owners.removedSince(nowMs - this.#limits.windowMs, valid);
  }

  /** Announces a record that is not committed yet, so that `removedOwners` finds its owner if the token is removed first. */
  expect(id: string, nowMs: number): void {
    this.#owners.note(id, nowMs);
  }

  /**
   * Whether the client of a numbered request has said that it knows the outcome. Undefined if the key is not numbered, or if
   * there is no record of that client.
   */
  isDone(id: string): boolean | undefined {
    return this.#isDone(numberedFrom(id));
  }

  /**
   * Drops expired records. Returns whether there is then room for `more` records, with `moreBytes` bytes about to be
   * added.
   */
  hasRoomFor(more: number, nowMs: number, moreBytes = 0): boolean {
    this.dropExpired(nowMs);
    const { maxIdempotencyRecords } = this.#limits;
    const maxBytes = Math.max(LEAST_BYTES, AVERAGE_BYTES * maxIdempotencyRecords);
    return this.#byId.size + more <= maxIdempotencyRecords && this.#bytes + moreBytes < maxBytes;
  }

  dropExpired(nowMs: number): void {
    while (this.#oldest !== undefined && !this.#isFresh(this.#oldest.record, nowMs)) {
      const { id } = this.#oldest;
      this.#delete(this.#oldest);
      const client = numberedFrom(id)?.client;
      if (client !== undefined) this.#trim(client);
    }
  }

  /**
   * Adds a record as the newest, replacing one with the same id, unless its client knows the outcome. `segment` is the
   * log segment that has it, if any.
   */
  set(id: string, record: IdempotencyRecord, segment = 0): void {
    const numbered = numberedFrom(id);
    if (this.#isDone(numbered) === true) return;
    const before = this.#byId.get(id);
    if (before !== undefined) this.#delete(before);
    this.#append({ id, record, segment, older: undefined, newer: undefined });
    if (before === undefined && numbered !== undefined) this.#note(id, numbered);
  }

  /** Adds a record of any age, unless a later one has the same id. */
  restore(id: string, record: IdempotencyRecord, segment: number): void {
    if ((this.#byId.get(id)?.record.timeMs ?? 0) <= record.timeMs) this.set(id, record, segment);
  }

  /** The ids of records that only earlier segments have, by segment. */
  idsBefore(segment: number): Map<number, string[]> {
    const ids = new Map<number, string[]>();
    for (const [id, kept] of this.#byId) {
      if (kept.segment >= segment) continue;
      const inSegment = ids.get(kept.segment);
      if (inSegment === undefined) ids.set(kept.segment, [id]);
      else inSegment.push(id);
    }
    return ids;
  }

  /** Notes that a later segment also has a record. */
  moveTo(id: string, segment: number): void {
    const kept = this.#byId.get(id);
    if (kept !== undefined) kept.segment = Math.max(kept.segment, segment);
  }

  /** Moves later times back to `nowMs`. Returns whether there were any. */
  endAt(nowMs: number): boolean {
    let wasAny = false;
    for (const kept of this.#byId.values()) {
      if (kept.record.timeMs <= nowMs) continue;
      kept.record = { ...kept.record, timeMs: nowMs };
      wasAny = true;
    }
    return wasAny;
  }

  /** Sorts the records, oldest first, and drops expired ones. */
  sort(nowMs: number): void {
    const sorted = [...this.#byId.values()].toSorted((a, b) => a.record.timeMs - b.record.timeMs);
    this.#byId.clear();
    this.#oldest = this.#newest = undefined;
    this.#bytes = 0;
    for (const kept of sorted) this.#append(kept);
    this.dropExpired(nowMs);
  }

  /** The ids of all records, oldest first. */
  ids(): string[] {
    return [...this.#byId.keys()];
  }

  /** All records, oldest first. To `set` them in this order and then to `restoreDone` gives the same state. */
  all(): readonly { readonly id: string; readonly record: IdempotencyRecord }[] {
    return [...this.#byId.values()];
  }

  /** What each client has said that it knows. The record that said so can have expired before others of the client. */
  allDone(): (readonly [client: string, done: number])[] {
    return Array.from(this.#clients, ([name, { done }]) => [name, done]);
  }

  restoreDone(name: string, done: number): void {
    const client = this.#clients.get(name);
    if (client !== undefined) client.done = done;
  }

  #isDone(numbered: Numbered | undefined): boolean | undefined {
    const client = numbered && this.#clients.get(numbered.client);
    return client && numbered.number <= client.done;
  }

  /** Adds a record to the queue of its client. */
  #note(id: string, { client: name, number, done }: Numbered): void {
    const last = { id, number, next: undefined };
    const client = this.#clients.get(name);
    if (client === undefined) return void this.#clients.set(name, { done, first: last, last });
    client.done = Math.max(client.done, done);
    client.last.next = last;
    client.last = last;
    this.#trim(name);
  }

  /** Drops a client's first records while they are done or have expired, and the client with its last. */
  #trim(name: string): void {
    const client = this.#clients.get(name);
    if (client === undefined) return;
    // Commits are nearly in the order of the numbers. A record behind a later one waits for that.
    for (; client.first !== undefined; client.first = client.first.next) {
      const kept = this.#byId.get(client.first.id);
      if (kept === undefined) continue;
      if (client.first.number > client.done) return;
      this.#delete(kept);
    }
    this.#clients.delete(name);
  }

  #append(kept: KeptRecord): void {
    this.#byId.set(kept.id, kept);
    this.#owners.note(kept.id, kept.record.timeMs);
    this.#bytes += bytesOfRecord(kept.id, kept.record);
    kept.older = this.#newest;
    kept.newer = undefined;
    if (this.#newest === undefined) this.#oldest = kept;
    else this.#newest.newer = kept;
    this.#newest = kept;
  }

  #delete({ id, record, older, newer }: KeptRecord): void {
    this.#byId.delete(id);
    this.#bytes -= bytesOfRecord(id, record);
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
  }

  #isFresh({ timeMs }: IdempotencyRecord, nowMs: number): boolean {
    return nowMs - timeMs < this.#limits.windowMs;
  }
}

interface KeptRecord {
  readonly id: string;
  older: KeptRecord | undefined;
  newer: KeptRecord | undefined;
  record: IdempotencyRecord;
  /** The newest log segment that has it. */
  segment: number;
}
