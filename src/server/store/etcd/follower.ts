/**
 * Follows the log in etcd: applies its entries in order, and loads snapshots.
 *
 * The log has several lanes, so that servers need not compete for the next key. Each transaction reads a page of every
 * lane, and etcd's revisions order what it finds.
 */
import { DecodeError, NewerVersionError } from '../../../common/runtime/decode.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Connection } from './endpoints.ts';
import { decodeEntry, type Entry } from './entry.ts';
import type { Compare, KeyValue, Operation, OperationResult, Range, TxnResult } from './etcd.ts';
import { LogState, type Outcome, type Place } from './log-state.ts';
import { continuesFrom, type Head, headFrom, lastKey, loadSnapshot } from './snapshots.ts';

/** More servers than this share lanes, and sometimes have to repeat a transaction. */
export const MAX_LANES = 32;
/** Entries per lane and transaction. A page grows while entries are short, and shrinks after a failure. */
const PAGE = { least: 2, usual: 8, most: 256 };
const PAGE_CHARS = 2 ** 20;

/** A server cannot go on with the log. The message says what to do. */
export class LogError extends Error {}

interface FollowerOptions extends Connection {
  readonly warn: Log;
  /** Called after each entry, with the place before it. */
  readonly onEntry: (value: string, outcomes: readonly Outcome[], before: Place) => void;
  /** Called when the state has been replaced. */
  readonly onLoaded: (isRestored: boolean) => void;
}

export class Follower {
  state = new LogState();
  head: Head | undefined;
  /** Whether servers of earlier versions have claimed or stored something that the log lacks. */
  needsUpgrade = false;
  readonly #options: FollowerOptions;
  #page = PAGE.usual;
  #hasReachedEnd = false;
  #hasWarned = false;
  /** The snapshot whose pieces were missing at the last attempt. */
  #missing: string | undefined;

  constructor(options: FollowerOptions) {
    this.#options = options;
  }

  /** Whether it has ever applied all entries. */
  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /**
   * Applies what is new, and appends a value to a lane, in one transaction. It is `refused` if the log does not go on from
   * this state, the place is taken, or an upgrade is needed; then no copy of it, nor of an earlier attempt, can succeed
   * later. Rejects with an EtcdError or a LogError.
   */
  async exchange(own?: {
    readonly lane: number;
    readonly value: string;
  }): Promise<'end' | 'more' | 'refused'> {
    const { keys } = this.#options;
    const { place, upgradedRevision: notPutAfter } = this.state;
    const compare: Compare[] = [continuesFrom(keys, place)];
    // The entries of the upgrade itself are the only ones then.
    for (const { range: key, rangeEnd } of this.needsUpgrade ? [] : this.#earlierWrites()) {
      compare.push({ key, rangeEnd, notPutAfter });
    }
    const put = own && { put: keys.entry(own.lane, place.next[own.lane] ?? 0), value: own.value };
    if (put !== undefined) compare.push({ key: put.put, isAbsent: true });
    const lanes = this.#lanes();
    const { succeeded, results, revision } = await this.#send(compare, [
      { range: keys.head },
      ...lanes,
      ...(put ? [put] : []),
    ]);
    if (!succeeded) return 'refused';
    this.#learnHead(results[0]?.found[0]);
    if (!(await this.#applyPages(results.slice(1, 1 + lanes.length)))) return 'more';
    if (put !== undefined)
      await this.#apply(own?.lane ?? 0, { key: put.put, value: put.value, modRevision: revision });
    return 'end';
  }

  /** Applies what is new, and finds out what `exchange` only compares. Rejects like it. */
  async inspect(): Promise<'end' | 'more'> {
    const { keys } = this.#options;
    const { place } = this.state;
    const brief = [{ range: lastKey(keys, place) }, ...this.#earlierWrites()].map((range) => ({
      ...range,
      keysOnly: true,
    }));
    const { results } = await this.#send([], [{ range: keys.head }, ...brief, ...this.#lanes()]);
    const [head, last, claims, merges, ...pages] = results;
    this.#learnHead(head?.found[0]);
    if (place.position === 0 ? this.head !== undefined : last?.found[0]?.modRevision !== place.revision) {
      await this.#load();
      return 'more';
    }
    if (!(await this.#applyPages(pages))) return 'more';
    const earlier = [...(claims?.found ?? []), ...(merges?.found ?? [])];
    this.needsUpgrade = earlier.some(({ modRevision }) => modRevision > this.state.upgradedRevision);
    return 'end';
  }

  /** Each claim, commit and merge of an earlier version puts one of these keys. */
  #earlierWrites(): Required<Pick<Range, 'range' | 'rangeEnd'>>[] {
    return [this.#options.keys.all('seq'), this.#options.keys.all('created')];
  }

  /** A page of each known lane, and the first entry of one more: lanes are taken from 0 up. */
  #lanes(): Range[] {
    const { keys } = this.#options;
    const { next } = this.state.place;
    // With a limit in place of an end, etcd would go through the whole lane.
    const pages = next.map((from, lane) => ({
      range: keys.entry(lane, from),
      rangeEnd: keys.entry(lane, from + this.#page),
    }));
    return next.length < MAX_LANES ? [...pages, { range: keys.entry(next.length, 0) }] : pages;
  }

  async #send(compare: readonly Compare[], success: readonly Operation[]): Promise<TxnResult> {
    try {
      return await this.#options.endpoints.txn({ compare, success, failure: [] });
    } catch (error) {
      // The response may have been too long, or have taken too long.
      this.#page = PAGE.least;
      throw error;
    }
  }

  /** Applies the result of `#lanes`. Resolves with whether that was the whole rest of the log. */
  async #applyPages(pages: readonly OperationResult[]): Promise<boolean> {
    const known = this.state.place.next.length;
    // After the end of a full page, entries of its lane, or of a further lane, may be missing.
    const ends = pages.map(
      ({ found }, lane) => found[lane < known ? this.#page - 1 : 0]?.modRevision ?? Infinity,
    );
    const horizon = Math.min(...ends);
    const entries = pages.flatMap(({ found }, lane) => found.map((entry) => ({ lane, entry })));
    for (const { lane, entry } of entries.toSorted((a, b) => a.entry.modRevision - b.entry.modRevision)) {
      if (entry.modRevision <= horizon) await this.#apply(lane, entry);
    }
    const isShort = entries.reduce((chars, { entry }) => chars + entry.value.length, 0) < PAGE_CHARS;
    const page = horizon === Infinity ? PAGE.usual : isShort ? 2 * this.#page : this.#page >> 1;
    this.#page = Math.max(PAGE.least, Math.min(PAGE.most, page));
    this.#hasReachedEnd ||= horizon === Infinity;
    return horizon === Infinity;
  }

  async #apply(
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
    onEntry(value, this.state.apply(entry, lane, modRevision, value.length), place);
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

  #learnHead(found: KeyValue | undefined): void {
    try {
      this.head = found && headFrom(found);
    } catch (error) {
      throw explained(this.#options.keys.head, error);
    }
  }

  /** Replaces a state from which the log does not go on. */
  async #load(): Promise<void> {
    const { keys, onLoaded } = this.#options;
    const { head, state: before } = this;
    const { position, revision } = before.place;
    if (head?.place.position === position && head.place.revision === revision) {
      throw unreadable(lastKey(keys, head.place), 'it is missing');
    }
    const name = keys.of('snapshot', head?.id ?? '');
    const state =
      head === undefined
        ? new LogState(before)
        : await loadSnapshot(this.#options, head, before).catch((error: unknown) => {
            throw explained(name, error);
          });
    // The first time, later snapshots may have replaced it.
    if (state === undefined && this.#missing === name) throw unreadable(name, 'a piece is missing');
    this.#missing = state === undefined ? name : undefined;
    if (state === undefined) return;
    this.state = state;
    onLoaded(state.place.position <= position);
  }
}

const unreadable = (key: string, why: string): LogError =>
  new LogError(`${key} in etcd cannot be read: ${why}. Restore etcd from a backup`);

function explained(key: string, error: unknown): unknown {
  if (error instanceof NewerVersionError)
    return new LogError(`${key} in etcd cannot be read: ${error.message}`);
  return error instanceof DecodeError ? unreadable(key, error.message) : error;
}
