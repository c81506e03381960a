/**
 * Holds the state that follows from the log in etcd.
 *
 * It is a function of the entries alone: no clock, no randomness, no flags. So all servers give the same answers, and so
 * does a state that is loaded from a snapshot.
 */
import assert from 'node:assert';
import { hash as digest } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { partsOf, zero } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { firstIdentity, type Identity, randomSuffix, replicaIdOf } from '../../../common/crdt/replica-id.ts';
import { encode, exact, listOf, pairOf } from '../../../common/runtime/codec.ts';
import { boolean, DecodeError, decodeJson, integer, list, text } from '../../../common/runtime/decode.ts';
import { ApiError } from '../api-error.ts';
import { type Counter, Counters } from '../counters.ts';
import { IdempotencyRecords, valuesToKeep } from '../idempotency.ts';
import { namedCounter } from '../named-counter.ts';
import { decideReplicaId } from '../new-replica-id.ts';
import { retryOf } from '../retries.ts';
import { increment, merge, type StoreView } from '../state-machine.ts';
import type { Counted, NamedCounter } from '../store.ts';
import { Visitors } from '../visitors.ts';
import {
  type Entry,
  type EntryHead,
  groupsOf,
  groupsOfParts,
  type IncrementRequest,
  Limits,
  limitsFrom,
  type Request,
  type Total,
} from './entry.ts';

/** All servers count under one replica id, `etcd~k3f9qz`. The first entry decides its suffix. */
export const NODE_ID = 'etcd';

/** How far the log's time can jump past an entry that the writer of the next had not seen. */
export const TIME_SLACK_MS = 250;
/** How many of the latest checksums can be compared, and how many writers are remembered. */
const CHECKSUMS = 4096;
const WRITERS = 256;
/** What an entry costs etcd and a starting server, besides its length. */
const ENTRY_BYTES = 1024;
const NO_LIMITS = limitsFrom({});

/** The outcome of a request that is neither an increment nor a merge. */
export interface Stored {
  /** The number of new counters. */
  readonly created: number;
  /** Why totals were left out. */
  readonly errors: readonly ApiError[];
}

export type Outcome = Counted | NamedCounter | Stored | ApiError;

/** Where the log has got to. */
export const Place = exact('a place in the log', {
  /** The number of entries so far, and their size. */
  position: integer,
  bytes: integer,
  /** The number of the next entry of each lane. */
  next: listOf(integer),
  /** The lane and the revision of the last entry. */
  lane: integer,
  revision: integer,
});
export type Place = ReturnType<typeof Place>;

/** The first piece of a snapshot. */
const Basics = exact('a snapshot', {
  place: Place,
  limits: Limits,
  suffix: integer,
  nowMs: integer,
  checksum: integer,
  upgradedRevision: integer,
  writers: listOf(pairOf(text, integer)),
});

export class LogState {
  readonly counters: Counters;
  readonly records = new IdempotencyRecords(NO_LIMITS);
  readonly visitors = new Visitors(NO_LIMITS);
  place: Place = { position: 0, bytes: 0, next: [], lane: 0, revision: 0 };
  limits = NO_LIMITS;
  /** The time that records and visitors age by. It stands still while no server runs. */
  nowMs = 0;
  /** Of all outcomes so far. */
  checksum = 0;
  /** The log has all that earlier versions had stored at this revision. */
  upgradedRevision = 0;
  #identity = firstIdentity(NODE_ID);
  /** The largest serial of each of the latest writers, the latest last. */
  #writers = new Map<string, number>();
  readonly #checksums = new Map<number, number>();

  readonly #view: StoreView = {
    identity: () => this.#identity,
    counters: () => this.counters.size,
    stateOf: (key) => this.counters.get(key),
    hasVisitor: (hash) => this.visitors.has(hash, this.nowMs),
    visitOf: (key, hash) => this.visitors.entryOf(key, hash, this.nowMs),
    recordOf: (id) => this.records.get(id, this.nowMs),
    isDone: (id) => this.records.isDone(id),
    hasRoomForRecord: () => this.records.hasRoomFor(1, this.nowMs),
  };

  /** Watchers of the state that this one replaces must start over. */
  constructor(replaced?: LogState) {
    const start = replaced === undefined ? 0 : replaced.counters.position + 1;
    // Each server applies the increments of all, and has to catch up with them when it starts.
    this.counters = new Counters({ start, indexesAll: true });
  }

  /** The name of the totals that all servers add to. */
  get replicaId(): string {
    return replicaIdOf(NODE_ID, this.#identity.suffix);
  }

  /** Whether the writer of the next entry had the same outcomes, as far as this state can tell. */
  agreesWith({ position, checksum }: EntryHead): boolean {
    if (position >= this.place.position)
      return position === this.place.position && checksum === this.checksum;
    return (this.#checksums.get(position) ?? checksum) === checksum;
  }

  /** Whether an entry of a writer, with this serial or a later one, can be among those so far. */
  mayInclude({ writer, serial }: Pick<EntryHead, 'writer' | 'serial'>): boolean {
    const latest = this.#writers.get(writer);
    return latest === undefined ? this.#writers.size === WRITERS : latest >= serial;
  }

  /**
   * Returns whether `other` is a state of the same store, such as an earlier one from a backup. Replica ids and writer
   * names are random, so unrelated stores have none in common. Both are compared, because a merge can change the
   * replica id, and only the most recent writers are remembered.
   */
  sharesHistoryWith(other: LogState): boolean {
    if (this.place.position === 0) return true;
    // A store without a log is in the old layout. It can only be ours if our store was upgraded from that layout.
    if (other.place.position === 0) return this.upgradedRevision > 0;
    if (other.replicaId === this.replicaId) return true;
    return [...other.#writers.keys()].some((writer) => this.#writers.has(writer));
  }

  /** Applies the next entry of a lane, which is undefined if it is skipped. Returns the outcome of each request. */
  apply(entry: Entry | undefined, lane: number, revision: number, length: number): Outcome[] {
    const { position, bytes, next } = this.place;
    assert(revision > this.place.revision, 'entries are applied in the order of their revisions');
    this.#checksums.set(position, this.checksum).delete(position - CHECKSUMS);
    const outcomes = entry === undefined ? [] : this.#applyEntry(entry);
    const after = [...next];
    after[lane] = (next[lane] ?? 0) + 1;
    this.place = { position: position + 1, bytes: bytes + length + ENTRY_BYTES, next: after, lane, revision };
    return outcomes;
  }

  /** The answer that a request has had, if it is a retry. Changes nothing. */
  answerTo(request: Request): Counted | undefined {
    if (request.type !== 'increment') return undefined;
    const answer = orError(() => this.#retry(request));
    return answer instanceof ApiError ? undefined : answer;
  }

  /** Throws the ApiError that a merge would get as the next request. Changes nothing. */
  checkMerge(key: string, parts: GCounter): void {
    merge(this.#view, key, parts, this.limits, () => this.#nextIdentity(''));
  }

  /** Merges totals without limits. Only the log and an export, which has a state of its own, may call this. */
  addTotals(totals: readonly Total[], writer = ''): Stored {
    const before = this.counters.size;
    const errors: ApiError[] = [];
    for (const [key, name, total] of totals) {
      const outcome = orError(() =>
        this.#merge(key, new Map<string, number>().set(name, total), NO_LIMITS, writer),
      );
      if (outcome instanceof ApiError) errors.push(outcome);
    }
    return { created: this.counters.size - before, errors };
  }

  #applyEntry({ writer, serial, slot, timeMs, position, requests }: Entry): Outcome[] {
    if (decideReplicaId({ kind: 'share', identity: this.#identity }) === 'renew') {
      this.#identity = this.#nextIdentity(writer);
    }
    // A writer that was idle for an hour must not make a record that it has not seen an hour old.
    const latestMs = position === this.place.position ? Infinity : this.nowMs + TIME_SLACK_MS;
    this.nowMs = Math.max(this.nowMs, Math.min(timeMs, latestMs));
    this.#forget();
    const latest = Math.max(serial, this.#writers.get(writer) ?? 0);
    this.#writers.delete(writer);
    this.#writers.set(writer, latest);
    if (this.#writers.size > WRITERS) this.#writers.delete(this.#writers.keys().next().value ?? '');
    this.checksum = crc32(writer, this.checksum);
    return requests.map((request) => {
      const outcome = orError(() => this.#applyRequest(request, writer, slot));
      this.checksum = checksumWith(this.checksum, outcome);
      return outcome;
    });
  }

  #applyRequest(request: Request, writer: string, slot: string): Outcome {
    switch (request.type) {
      case 'increment':
        return this.#retry(request) ?? this.#increment(request, slot);
      case 'merge':
        return this.#merge(request.key, new Map(request.parts), this.limits, writer);
      case 'totals':
        return this.addTotals(request.totals, writer);
      case 'records':
        for (const { id, ...record } of request.records) {
          if (this.#view.recordOf(id) !== undefined) continue;
          this.records.set(id, { ...record, timeMs: this.nowMs, isEarlier: true });
        }
        break;
      case 'limits':
        this.#setLimits(request.limits);
        this.#forget();
        break;
      case 'upgraded':
        this.upgradedRevision = Math.max(this.upgradedRevision, request.revision);
        break;
    }
    return { created: 0, errors: [] };
  }

  #retry({ increments, idempotency }: IncrementRequest): Counted | undefined {
    if (idempotency === undefined) return undefined;
    const { id, formerId = id, fingerprint } = idempotency;
    // Under the former id, only a record that was taken over answers.
    const former = formerId === id || this.#view.recordOf(id) ? undefined : this.#view.recordOf(formerId);
    const isTakenOver = former?.isEarlier === true && former.fingerprint === fingerprint;
    const retry = retryOf(this.#view, increments, { id: isTakenOver ? formerId : id, fingerprint });
    return retry && { nodeId: retry.record.nodeId ?? '', values: retry.values, hasCounted: retry.hasCounted };
  }

  #increment({ increments, idempotency }: IncrementRequest, nodeId: string): Counted {
    const { states, visits, values, hasCounted } = increment(this.#view, increments, this.limits);
    for (const [key, state] of states) this.counters.set(key, state);
    if (visits.size > 0) {
      this.visitors.add([...visits.values()].join(''));
      this.visitors.trim(this.nowMs);
    }
    if (idempotency !== undefined) {
      const { id, fingerprint } = idempotency;
      const kept = valuesToKeep(increments, values, hasCounted);
      this.records.set(id, { fingerprint, values: kept, timeMs: this.nowMs, nodeId });
    }
    return { nodeId, values, hasCounted };
  }

  #merge(key: string, parts: GCounter, limits: Limits, writer: string): NamedCounter {
    const { state, changes, identity } = merge(this.#view, key, parts, limits, () =>
      this.#nextIdentity(writer),
    );
    this.#identity = identity ?? this.#identity;
    if (changes.size > 0) this.counters.set(key, state);
    return namedCounter(NODE_ID, key, state);
  }

  /** The writer's random name makes the suffix random, and the same on every server. */
  #nextIdentity(writer: string): Identity {
    const bytes = digest('sha256', `${writer} ${this.place.position} ${this.#identity.suffix}`, 'buffer');
    return firstIdentity(NODE_ID, randomSuffix(bytes.readUInt32BE() / 2 ** 32));
  }

  #setLimits(limits: Limits): void {
    this.limits = limits;
    this.records.setLimits(limits);
    this.visitors.setLimits(limits);
  }

  #forget(): void {
    this.records.dropExpired(this.nowMs);
    this.visitors.trim(this.nowMs);
  }

  /** Yields the pieces of a snapshot, each `[kind, content]` in JSON. All show the state at the first call of `next`. */
  *pieces(): Generator<string, void, void> {
    const { place, limits, nowMs, checksum, upgradedRevision } = this;
    const { suffix } = this.#identity;
    const basics = { place, limits, suffix, nowMs, checksum, upgradedRevision, writers: [...this.#writers] };
    const [records, done] = [this.records.all(), this.records.allDone()];
    const visits = [...this.visitors.entries(8192)];
    const past = this.counters.asOfNow();
    const rows = {
      *counters(): Generator<string> {
        for (const chunk of past.chunks()) yield* chunk.flatMap((counter) => rowsOf(counter, suffix));
      },
      *records(): Generator<string> {
        for (const { id, record } of records) {
          const { fingerprint, timeMs, values, nodeId, isEarlier } = record;
          const packed = Buffer.from(values, 'latin1').toString('base64');
          yield JSON.stringify([
            id,
            fingerprint,
            timeMs,
            packed,
            nodeId,
            ...(isEarlier === true ? [true] : []),
          ]);
        }
      },
      done: () => done.map((each) => JSON.stringify(each)),
      visits: () => visits.map((each) => JSON.stringify(each)),
    };
    try {
      yield `["basics",${encode(Basics, basics)}]`;
      for (const [kind, all] of Object.entries(rows)) {
        for (const group of groupsOf(all(), (row) => row.length)) yield `["${kind}",[${group.join()}]]`;
      }
    } finally {
      past.end();
    }
  }

  /** Loads the next piece of a snapshot into a new state. Throws a DecodeError. */
  load(piece: string): void {
    const [kind, content] = list(decodeJson(piece), 2);
    if (kind === 'basics') this.#loadBasics(Basics(content));
    else if (kind === 'counters') this.#loadCounters(list(content));
    else if (kind === 'records') for (const row of list(content)) this.#loadRecord(list(row, 6));
    else if (kind === 'visits') for (const entries of list(content)) this.visitors.add(text(entries));
    else if (kind === 'done') for (const [name, done] of pairs(content)) this.records.restoreDone(name, done);
    else throw new DecodeError('there is no such piece');
  }

  #loadBasics(basics: ReturnType<typeof Basics>): void {
    this.place = basics.place;
    this.nowMs = basics.nowMs;
    this.checksum = basics.checksum;
    this.upgradedRevision = basics.upgradedRevision;
    this.#identity = firstIdentity(NODE_ID, basics.suffix);
    this.#writers = new Map(basics.writers);
    this.#setLimits(basics.limits);
  }

  #loadCounters(rows: readonly unknown[]): void {
    const { suffix } = this.#identity;
    for (let at = 0; at < rows.length; at += 2) {
      const [key, parts] = [text(rows[at]), rows[at + 1]];
      if (typeof parts === 'number') {
        this.counters.set(key, {
          own: integer(parts),
          suffix,
          others: zero.others,
          lowerBound: 0,
          value: parts,
        });
      } else
        this.counters.restore(this.#identity, new Map<string, GCounter>().set(key, new Map(pairs(parts))));
    }
  }

  #loadRecord([id, fingerprint, timeMs, values, nodeId, isEarlier]: readonly unknown[]): void {
    const record = {
      fingerprint: text(fingerprint),
      values: Buffer.from(text(values), 'base64').toString('latin1'),
      timeMs: integer(timeMs),
      nodeId: text(nodeId),
    };
    this.records.set(
      text(id),
      isEarlier === undefined ? record : { ...record, isEarlier: boolean(isEarlier) },
    );
  }
}

const pairs = listOf(pairOf(text, integer));

/** A counter in a snapshot: `key, value` if it has only the store's own total, and otherwise `key, parts`. */
function rowsOf(counter: Counter, suffix: number): string | string[] {
  const key = JSON.stringify(counter.key);
  const isPlain = counter.suffix === suffix && counter.own === counter.value && counter.lowerBound === 0;
  if (isPlain) return `${key},${counter.value}`;
  const groups = groupsOfParts(partsOf({ nodeId: NODE_ID }, counter));
  return Array.from(groups, (parts) => `${key},${JSON.stringify(parts)}`);
}

function orError<T>(decide: () => T): T | ApiError {
  try {
    return decide();
  } catch (error) {
    if (error instanceof ApiError) return error;
    throw error;
  }
}

function checksumWith(checksum: number, outcome: Outcome): number {
  if (outcome instanceof ApiError) return crc32(outcome.code, checksum);
  if ('values' in outcome) return outcome.values.reduce(mix, checksum);
  return mix(checksum, 'value' in outcome ? outcome.value : outcome.created);
}

/** A step of FNV-1a, with both halves of an integer as the byte. */
const mix = (checksum: number, value: number): number =>
  Math.imul(checksum ^ value ^ (value / 2 ** 32), 0x0100_0193) >>> 0;
