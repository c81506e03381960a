/**
 * Keeps the idempotency records: the results of increments, by the id of the request.
 *
 * retries.ts decides with these records whether a request is a retry. A record is kept for a window of time, counted
 * from the first request. The number of records and their total size are limited. When a limit is reached, new keys are
 * refused, because dropping a record early would let its retry count twice.
 */
import assert from 'node:assert';
import { KeyOwners } from './key-owners.ts';
import { packIntegers, unpackIntegers } from './packed-integers.ts';
import type { IdempotencyLimits, Increment, ValidOwners } from './store.ts';

export interface IdempotencyRecord {
  /** A hash of the request's content. A request with the same id and another fingerprint is refused. */
  readonly fingerprint: string;
  /**
   * The counter values in the response, packed by `valuesToKeep` because there can be a million records with thousands
   * of values each.
   */
  readonly values: string;
  /** When the first request arrived, in milliseconds. */
  readonly timeMs: number;
  /** On etcd, the node id of the server that received the request. Any server answers a retry with this node id. */
  readonly nodeId?: string;
  /**
   * On etcd, whether the record was migrated from the layout with one key per total, which releases before 0.2.0 used.
   */
  readonly isEarlier?: boolean;
}

/** The average size of a record with its key and values. */
const AVERAGE_BYTES = 256;
/** Enough for the records of the largest batches, however few records are kept. */
const LEAST_BYTES = 32 * 2 ** 20;

export const bytesOfRecord = (id: string, { fingerprint, values }: IdempotencyRecord): number =>
  id.length + fingerprint.length + values.length;

/**
 * Packs the values of a response for its record. Only the last value of each counter is kept, in the order in which the
 * counters first occur. That is enough, because a retry repeats the amounts, and `valuesAfterEach` can subtract them
 * again.
 */
export function valuesToKeep(
  increments: readonly Increment[],
  values: readonly number[],
  hasCounted: readonly boolean[] = [],
): string {
  // An increment from a known visitor adds nothing, so earlier values cannot be derived from the amounts. All values
  // are kept, followed by a flag for each increment that says whether it counted.
  if (increments.some(isOnce)) return packIntegers([...values, ...hasCounted.map(Number)]);
  if (increments.length === 1) return packIntegers(values);
  const last = new Map(increments.map(({ key }, index) => [key, valueAt(values, index)]));
  return packIntegers([...last.values()]);
}

function valueAt(values: readonly number[], index: number): number {
  const value = values[index];
  assert(value !== undefined, 'every counter of a request has a value');
  return value;
}

const isOnce = ({ once }: Increment): boolean => once !== undefined;

/**
 * Returns for each increment whether it counted. Returns undefined if the record has no such flags, because the request
 * has no visitors or an earlier release stored it.
 */
export function hasCountedFrom(increments: readonly Increment[], packed: string): boolean[] | undefined {
  const kept = increments.some(isOnce) ? unpackIntegers(packed).slice(increments.length) : [];
  return kept.length === 0 ? undefined : kept.map(Boolean);
}

/**
 * Returns the value after each increment from a record's packed values. If the record has a value for every increment,
 * those values are returned. Otherwise it has the last value of each counter, and the amounts are subtracted from it.
 */
export function valuesAfterEach(increments: readonly Increment[], packed: string): readonly number[] {
  const kept = unpackIntegers(packed);
  if (kept.length >= increments.length) return kept.slice(0, increments.length);
  const keys = [...new Set(increments.map(({ key }) => key))];
  const last = new Map(keys.map((key, index) => [key, valueAt(kept, index)]));
  const backwards = increments.toReversed().map(({ key, amount }) => {
    const value = last.get(key);
    assert(value !== undefined);
    last.set(key, value - amount);
    return value;
  });
  return backwards.toReversed();
}

/** The parts of a numbered idempotency key, such as `k3f9qz;n=17;done=15`. */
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
 * The committed records by id, oldest first.
 *
 * A client that numbers its requests says in each key up to which number it knows the outcomes. The records of those
 * requests are dropped, and late copies of them are recognized by their numbers. That number needs no storage of its
 * own to survive a restart, because it is part of the id of the client's newest record.
 */
export class IdempotencyRecords {
  readonly #byId = new Map<string, KeptRecord>();
  readonly #clients = new Map<string, NumberingClient>();
  readonly #owners = new KeyOwners();
  #limits: IdempotencyLimits;
  /**
   * The ends of a linked list of the records by age. `#byId` has the same order, but V8 finds the first entry of a Map
   * only by skipping all deleted entries, which is slow.
   */
  #oldest: KeptRecord | undefined;
  #newest: KeptRecord | undefined;
  #bytes = 0;

  constructor(limits: IdempotencyLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#byId.size;
  }

  /**
   * Returns the size of the records, with `extraBytes` added for each. Expired records count until a new key makes
   * `hasRoomFor` drop them, or until all records have expired, because dropping a million at once takes about a second.
   */
  bytesAt(nowMs: number, extraBytes: number): number {
    const isAnyFresh = this.#newest !== undefined && this.#isFresh(this.#newest.record, nowMs);
    return isAnyFresh ? this.#bytes + extraBytes * this.size : 0;
  }

  setLimits(limits: IdempotencyLimits): void {
    this.#limits = limits;
  }

  /** Returns the record with this id, or undefined if there is none or it has expired. */
  get(id: string, nowMs: number): IdempotencyRecord | undefined {
    const record = this.#byId.get(id)?.record;
    return record !== undefined && this.#isFresh(record, nowMs) ? record : undefined;
  }

  /** Returns the owners whose tokens have been removed, and that can still have a record which has not expired. */
  removedOwners(valid: ValidOwners, nowMs: number): readonly string[] {
    return this.#owners.removedSince(nowMs - this.#limits.windowMs, valid);
  }

  /** Announces a record that is not committed yet, so that `removedOwners` finds its owner if the token is removed first. */
  expect(id: string, nowMs: number): void {
    this.#owners.note(id, nowMs);
  }

  /** Whether the request is numbered, and its client has said that it knows the outcome. */
  isDone(id: string): boolean {
    return this.#isDone(numberedFrom(id));
  }

  /** Whether the request is numbered, and there is a record of the same client with the same owner. */
  hasClientOf(id: string): boolean {
    const numbered = numberedFrom(id);
    return numbered !== undefined && this.#clients.has(numbered.client);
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
   * Adds a record as the newest, and replaces any record with the same id. Does nothing if the request's client has
   * already said that it knows the outcome. On a disk, `segment` is the number of the log segment that contains the
   * record.
   */
  set(id: string, record: IdempotencyRecord, segment = 0): void {
    const numbered = numberedFrom(id);
    if (this.#isDone(numbered)) return;
    const before = this.#byId.get(id);
    if (before !== undefined) this.#delete(before);
    this.#append({ id, record, segment, older: undefined, newer: undefined });
    if (before === undefined && numbered !== undefined) this.#note(id, numbered);
  }

  /**
   * Adds a record that was read from the log, unless a newer record has the same id. Call `sort` after the last one.
   */
  restore(id: string, record: IdempotencyRecord, segment: number): void {
    // The name of a client whose records had expired may have been used again, and its old `done` must not hide this record.
    const client = numberedFrom(id)?.client;
    if (client !== undefined) this.#trim(client, record.timeMs);
    if ((this.#byId.get(id)?.record.timeMs ?? 0) <= record.timeMs) this.set(id, record, segment);
  }

  /** Returns the ids of the records that exist only in log segments before `segment`, grouped by segment. */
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

  /** Notes that a record has been copied into a later log segment. */
  moveTo(id: string, segment: number): void {
    const kept = this.#byId.get(id);
    if (kept !== undefined) kept.segment = Math.max(kept.segment, segment);
  }

  /** Sets the time of every record that is later than `nowMs` to `nowMs`. */
  endAt(nowMs: number): void {
    for (const kept of this.#byId.values()) {
      if (kept.record.timeMs > nowMs) kept.record = { ...kept.record, timeMs: nowMs };
    }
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

  /**
   * Returns all records, oldest first. Passing them to `set` in this order, and then calling `restoreDone`, rebuilds
   * this state.
   */
  all(): readonly { readonly id: string; readonly record: IdempotencyRecord }[] {
    return [...this.#byId.values()];
  }

  /**
   * Returns the `done` number of each numbering client. A snapshot needs these numbers, because the record that carried
   * a number can expire before other records of the same client.
   */
  allDone(): (readonly [client: string, done: number])[] {
    return Array.from(this.#clients, ([name, { done }]) => [name, done]);
  }

  restoreDone(name: string, done: number): void {
    const client = this.#clients.get(name);
    if (client !== undefined) client.done = done;
  }

  #isDone(numbered: Numbered | undefined): boolean {
    return numbered !== undefined && numbered.number <= (this.#clients.get(numbered.client)?.done ?? -1);
  }

  /** Adds a record to the queue of its client. */
  #note(id: string, { client: name, number, done }: Numbered): void {
    const last = { id, number, next: undefined };
    const client = this.#clients.get(name);
    if (client === undefined) {
      this.#clients.set(name, { done, first: last, last });
      return;
    }
    client.done = Math.max(client.done, done);
    client.last.next = last;
    client.last = last;
    this.#trim(name);
  }

  /**
   * Drops a client's oldest records for as long as they are done, gone, or expired at `nowMs` if that is given. Forgets
   * the client when it has no record left.
   */
  #trim(name: string, nowMs?: number): void {
    const client = this.#clients.get(name);
    if (client === undefined) return;
    // Requests commit nearly in the order of their numbers. A record that is done, but is queued behind one that is
    // not, is dropped later.
    for (; client.first !== undefined; client.first = client.first.next) {
      const kept = this.#byId.get(client.first.id);
      if (kept === undefined) continue;
      const hasExpired = nowMs !== undefined && !this.#isFresh(kept.record, nowMs);
      if (client.first.number > client.done && !hasExpired) return;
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
  /** The newest log segment that contains the record. */
  segment: number;
}
