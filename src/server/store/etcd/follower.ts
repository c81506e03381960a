/**
 * Follows the log in etcd: applies its entries in order, and loads snapshots.
 *
 * The log has several lanes, so that servers need not compete for the next key. Each transaction reads a page of every
 * lane, and etcd's revisions order what it finds. It first compares the last entry that was applied: while that is there,
 * the log goes on from this state, and has been neither cut nor restored.
 */
import { DecodeError, NewerVersionError } from '../../../common/runtime/decode.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Connection } from './endpoints.ts';
import { decodeEntry, type Entry, signatureOf } from './entry.ts';
import type { Compare, KeyValue, OperationResult, Range } from './etcd.ts';
import { LogState, type Outcome, type Place } from './log-state.ts';
import { type Head, headFrom, loadSnapshot } from './snapshots.ts';

/** More servers than this share lanes, and sometimes have to repeat a transaction. */
export const MAX_LANES = 32;
/** Entries per lane and transaction. A page grows while entries are short, and shrinks after a failure. */
const PAGE = { least: 2, usual: 8, most: 256 };
const PAGE_CHARS = 2 ** 20;

/** A server cannot go on with the log. The message says what to do. */
export class LogError extends Error {}

interface FollowerOptions extends Connection {
  readonly warn: Log;
  /** Called after each entry, which is undefined if it is skipped, with the place before it. */
  readonly onEntry: (entry: Entry | undefined, outcomes: readonly Outcome[], before: Place) => void;
  /** Called when the state has been replaced. */
  readonly onLoaded: (isRestored: boolean) => void;
}

export class Follower {
  state = new LogState();
  head: Head | undefined;
  readonly #options: FollowerOptions;
  /** Of the last entry. */
  #signature: string | undefined;
  #page = PAGE.usual;
  #hasReachedEnd = false;
  #hasWarned = false;
  /** The head whose snapshot could not be loaded at the last attempt. */
  #failedHead: string | undefined;

  constructor(options: FollowerOptions) {
    this.#options = options;
  }

  /** Whether this state has ever had all entries. */
  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /** The comparisons that hold while the log goes on from this state. If they fail, `load` replaces it. */
  get continues(): Compare[] {
    const { keys } = this.#options;
    const { place } = this.state;
    if (place.position === 0) return [{ key: keys.head, isAbsent: true }];
    const key = this.#lastKey(place);
    // After a restore, another entry can have the same key and revision.
    const content = this.#signature === undefined ? [] : [{ key, startsWith: this.#signature }];
    return [{ key, modRevision: place.revision }, ...content];
  }

  /** The head, a page of each known lane, and the first entry of one more: lanes are taken from 0 up. */
  ranges(): Range[] {
    const { keys } = this.#options;
    const { next } = this.state.place;
    // With a limit in place of an end, etcd would go through the whole lane.
    const pages = next.map((from, lane) => ({
      range: keys.entry(lane, from),
      rangeEnd: keys.entry(lane, from + this.#page),
    }));
    const further = next.length < MAX_LANES ? [{ range: keys.entry(next.length, 0) }] : [];
    return [{ range: keys.head }, ...pages, ...further];
  }

  /** Call it after a failure: the response may have been too long, or have taken too long. */
  askForLess(): void {
    this.#page = PAGE.least;
  }

  /**
   * Applies the results of `ranges`. Resolves with whether that was the whole rest of the log. Rejects with an EtcdError or a
   * LogError.
   */
  async follow([head, ...pages]: readonly OperationResult[]): Promise<boolean> {
    this.head = this.#headFrom(head?.found[0]);
    const known = this.state.place.next.length;
    // After the end of a full page, entries of its lane, or of a further lane, may be missing.
    const ends = pages.map(
      ({ found }, lane) => found[lane < known ? this.#page - 1 : 0]?.modRevision ?? Infinity,
    );
    const horizon = Math.min(...ends);
    const entries = pages.flatMap(({ found }, lane) => found.map((entry) => ({ lane, entry })));
    for (const { lane, entry } of entries.toSorted((a, b) => a.entry.modRevision - b.entry.modRevision)) {
      if (entry.modRevision <= horizon) await this.apply(lane, entry);
    }
    const isShort = entries.reduce((chars, { entry }) => chars + entry.value.length, 0) < PAGE_CHARS;
    const page = horizon === Infinity ? PAGE.usual : isShort ? 2 * this.#page : this.#page >> 1;
    this.#page = Math.max(PAGE.least, Math.min(PAGE.most, page));
    this.#hasReachedEnd ||= horizon === Infinity;
    return horizon === Infinity;
  }

  /** Applies the entry that comes next in the log. Rejects like `follow`. */
  async apply(
    lane: number,
    { key, value, modRevision }: Pick<KeyValue, 'key' | 'value' | 'modRevision'>,
  ): Promise<void> {
    const { keys, onEntry } = this.#options;
    const { place } = this.state;
    const number = place.next[lane] ?? 0;
    if (key !== keys.entry(lane, number)) throw unreadable(keys.entry(lane, number), 'it is missing');
    let entry: Entry | undefined;
    try {
      entry = decodeEntry(value);
    } catch (error) {
      await this.#checkSkipped(key, keys.entry(lane, number, 'skip'), error);
    }
    if (entry !== undefined && !this.state.agreesWith(entry)) this.#disagree(key, entry);
    const outcomes = this.state.apply(entry, lane, modRevision, value.length);
    this.#signature = signatureOf(value);
    onEntry(entry, outcomes, place);
  }

  /** Rejects unless an operator has said to skip an entry that cannot be decoded. */
  async #checkSkipped(key: string, skip: string, error: unknown): Promise<void> {
    if (!(error instanceof DecodeError) || error instanceof NewerVersionError) throw explained(key, error);
    const { endpoints, untilMs, warn } = this.#options;
    if ((await endpoints.range({ range: skip }, untilMs())).length === 0) {
      throw new LogError(
        `${key} in etcd cannot be read: ${error.message}. To go on without it, run: etcdctl put ${skip} yes`,
      );
    }
    warn(`${key} in etcd cannot be read, and is skipped`);
  }

  #disagree(key: string, { slot }: Entry): void {
    const what = `${slot || 'an import'}, which wrote ${key} in etcd, has had other outcomes of the log than this server`;
    if (this.#hasReachedEnd) throw new LogError(`${what}: restart all servers, with the same version`);
    // The entry stays in the log, so to stop here would keep every server from starting again.
    if (!this.#hasWarned) this.#options.warn(`${what}: its answers may have been wrong`);
    this.#hasWarned = true;
  }

  #headFrom(found: KeyValue | undefined): Head | undefined {
    try {
      return found && headFrom(found);
    } catch (error) {
      throw explained(this.#options.keys.head, error);
    }
  }

  /** The key of the last entry up to a place. While that exists, so do all later entries. */
  #lastKey({ lane, next }: Place): string {
    return this.#options.keys.entry(lane, (next[lane] ?? 1) - 1);
  }

  /** Replaces a state from which the log does not go on, unless etcd changes meanwhile. Rejects like `follow`. */
  async load(): Promise<void> {
    const { place } = this.state;
    const [found, ownLast] = await this.#headAndLastEntry(place);
    const head = this.#headFrom(found);
    const [again, last] = head === undefined ? [] : await this.#headAndLastEntry(head.place);
    if (again?.value !== found?.value) return;
    if (head !== undefined && last?.modRevision !== head.place.revision)
      throw unreadable(this.#lastKey(head.place), 'it is missing');
    const state = head === undefined ? new LogState(this.state) : await this.#loadSnapshot(head);
    if (state === undefined) return;
    this.state = state;
    this.head = head;
    this.#signature = last && signatureOf(last.value);
    this.#hasReachedEnd = false;
    // A cut would have deleted the last entry, and have left a later snapshot.
    const isRestored = ownLast !== undefined || state.place.position <= place.position;
    this.#options.onLoaded(place.position > 0 && isRestored);
  }

  async #headAndLastEntry(place: Place): Promise<(KeyValue | undefined)[]> {
    const { endpoints, keys, untilMs } = this.#options;
    const { results } = await endpoints.ranges(
      [{ range: keys.head }, { range: this.#lastKey(place) }],
      untilMs(),
    );
    return results.map(({ found }) => found[0]);
  }

  /** The first time, it resolves with undefined for damage: later snapshots, or a restore, may have replaced the pieces. */
  async #loadSnapshot(head: Head): Promise<LogState | undefined> {
    const name = `${head.id} ${head.crc32}`;
    try {
      const state = await loadSnapshot(this.#options, head, this.state);
      this.#failedHead = undefined;
      return state;
    } catch (error) {
      if (!(error instanceof DecodeError) || this.#failedHead === name)
        throw explained(this.#options.keys.of('snapshot', head.id), error);
      this.#failedHead = name;
      return undefined;
    }
  }
}

const unreadable = (key: string, why: string): LogError =>
  new LogError(`${key} in etcd cannot be read: ${why}. Restore etcd from a backup`);

function explained(key: string, error: unknown): unknown {
  if (error instanceof NewerVersionError)
    return new LogError(`${key} in etcd cannot be read: ${error.message}`);
  return error instanceof DecodeError ? unreadable(key, error.message) : error;
}
