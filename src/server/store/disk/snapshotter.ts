/**
 * Schedules and writes snapshots of all counters. After a snapshot, truncation.ts can delete the older log segments.
 *
 * A snapshot is written to a temporary file in small slices, so that the server can handle requests in between. The
 * file is then renamed to `counters.json`, and only after that are old segments deleted. Until then the log still has
 * every change, so a failed snapshot is simply retried, and increments continue. There are two exceptions, in which
 * memory may hold the only copy of some counts:
 *
 * - The data directory is missing or replaced (see directory-check.ts). Each snapshot checks for that, and the store then
 *   refuses increments.
 * - `counters.json` or an older segment is damaged (see damage.ts). A snapshot replaces such a file, and a failed snapshot
 *   tells the operator how to save the counts.
 */
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { type Timer, pause } from '../../../common/runtime/clock.ts';
import type { Counter } from '../counters.ts';
import { partsOf } from '../../../common/crdt/counter-state.ts';
import { asError } from '../../../common/runtime/error.ts';
import { isFull } from '../../../common/runtime/files.ts';
import { atMostHourly, type Log } from '../../../common/runtime/log.ts';
import { type Damage, damagedFiles, describeDamage, isOfSnapshot } from './damage.ts';
import { DirectoryError } from './directory-check.ts';
import type { Snapshot } from './record.ts';
import {
  SNAPSHOT_TEMPORARY,
  SNAPSHOT_FILE,
  bytesOf,
  snapshotSlices,
  writeTemporarySnapshot,
} from './snapshot.ts';
import { ROOM_INTERVAL_MS, Truncation, type TruncationOptions } from './truncation.ts';

interface SnapshotterOptions extends TruncationOptions {
  /** The size of the existing `counters.json` in bytes, or undefined if there is none. */
  readonly snapshotBytes: number | undefined;
  /** Called when a snapshot fails and the write-ahead log has become unwritable too. */
  readonly onFailure: (error: unknown) => void;
  /** Awaited after each successful snapshot, when the data directory has all counts. */
  readonly onWritten: () => Promise<void>;
}

/** The minimum delay between a change and the snapshot that it triggers, so that one snapshot covers many changes. */
const MIN_DELAY_MS = 500;
/** The interval between snapshots grows with their size: half an hour for each megabyte of the last snapshot. */
const INTERVAL_MS_PER_BYTE = 1_800_000 / 2 ** 20;
/** A snapshot checks the file of every segment, so each older segment lengthens the interval too. */
const INTERVAL_MS_PER_SEGMENT = 500;
/** The maximum interval between snapshots. `setTimeout` cannot wait longer than about 25 days. */
const MAX_INTERVAL_MS = 20 * 86_400_000;
/** The number of counters that a snapshot fetches from memory at a time. */
const CHUNK_COUNTERS = 256;
/** The base and the maximum of the exponential backoff after a failed snapshot. */
const BASE_RETRY_MS = 1000;
const MAX_RETRY_MS = 30_000;
/** The pause between two slices of a snapshot, which leaves most of the processor time for requests. */
const PAUSE_MS = 2;

const FREE_SPACE = 'free some space';

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  readonly #truncation: Truncation;
  readonly #warnHourly: Log;
  /** Whether there are changes that `counters.json` may not include yet. */
  #behind: boolean;
  /**
   * Whether counters have changed since the last log rotation. If so, a last snapshot is due, which can truncate the log.
   */
  #hasLogged = false;
  #timer: Timer | undefined;
  /** The timer for the next look at the free space, while a damaged segment waits for room. */
  #roomTimer: Timer | undefined;
  #running: Promise<void> | undefined;
  #snapshotBytes = 0;
  /** The earliest time for the next snapshot. One starts sooner only if the log grows too large or the store closes. */
  #nextMs = 0;
  /** A snapshot that the log has recorded, but whose rename to `counters.json` has not been confirmed yet. */
  #unplaced: Snapshot | undefined;
  /** The number of consecutive failed snapshots, which determines the backoff. */
  #failures = 0;
  /**
   * The file or the damage that the latest warning was about. It is undefined again once a snapshot has succeeded, or
   * the damage has been found gone after a repair of the log.
   */
  #warnedOf: string | undefined;
  #closing = false;
  #written = 0;

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#truncation = new Truncation(options);
    this.#warnHourly = atMostHourly(options.clock, options.warn);
    this.#behind = options.snapshotBytes === undefined;
    this.#hasWritten(options.snapshotBytes ?? 0);
  }

  get written(): number {
    return this.#written;
  }

  #hasWritten(bytes: number): void {
    this.#snapshotBytes = bytes;
    this.#nextMs = this.#options.clock.nowMs() + Math.min(bytes * INTERVAL_MS_PER_BYTE, MAX_INTERVAL_MS);
  }

  /** Call this after counters have changed. It schedules a snapshot, or starts one at once if the log is too large. */
  changed(): void {
    this.#behind = true;
    this.#hasLogged = true;
    if (this.#running !== undefined || this.#closing) return;
    if (this.#failures === 0 && this.#isTruncationUrgent()) this.#start();
    else if (this.#timer === undefined) this.#startIn(this.#delayMs());
  }

  #delayMs(): number {
    const { clock, log } = this.#options;
    const nextMs = this.#nextMs + (log.newest - log.oldest) * INTERVAL_MS_PER_SEGMENT;
    return Math.max(MIN_DELAY_MS, nextMs - clock.nowMs());
  }

  #startIn(delayMs: number): void {
    this.#timer = this.#options.clock.after(delayMs, () => this.#start());
  }

  /** Stops scheduling snapshots, and waits for the one in progress. Resolves with whether a last snapshot is due. */
  async stop(): Promise<boolean> {
    this.#closing = true;
    this.#truncation.hurry();
    this.#timer?.cancel();
    this.#roomTimer?.cancel();
    await this.#running;
    return this.#behind || this.#hasLogged;
  }

  #isTruncationUrgent(): boolean {
    return this.#truncation.isUrgent(this.#snapshotBytes);
  }

  #start(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const { log, onFailure } = this.#options;
    const earlier = log.failure;
    this.#running = this.writeNow().then(
      () => {
        this.#running = undefined;
        this.#failures = 0;
        if (this.#behind) this.changed();
      },
      (error: unknown) => {
        this.#running = undefined;
        this.#behind = true;
        this.#hasLogged = true;
        if (log.failure !== undefined && log.failure !== earlier) onFailure(log.failure);
        // Back off further, unless the log had already failed before this attempt. The snapshot itself may have filled
        // the disk and made the log fail, and in that case it must not be retried soon.
        if (error !== earlier) this.#failures++;
        this.warnOf(error);
        if (!this.#closing) this.#startIn(Math.min(MAX_RETRY_MS, BASE_RETRY_MS * 2 ** this.#failures));
      },
    );
  }

  /**
   * Describes the damaged files, or returns undefined if there are none. In a missing or replaced directory, every file
   * seems damaged, so the caller has to rule that out.
   */
  damage(): string | undefined {
    const damaged = damagedFiles(this.#options);
    return damaged.length === 0 ? undefined : describeDamage(damaged);
  }

  /**
   * Starts a snapshot if a file is damaged, because the next one can be hours away. Call this after a repair of the log.
   * For a damaged segment, this waits until the disk has room for the truncation, whose remains would otherwise take the
   * room that the operator has just freed.
   */
  async replaceDamagedFiles(): Promise<void> {
    const { clock, log } = this.#options;
    // A snapshot that is running may fail because it began before the repair.
    await this.#running;
    this.#roomTimer?.cancel();
    if (this.#closing || this.#running !== undefined || log.failure !== undefined) return;
    const damaged = damagedFiles(this.#options);
    if (damaged.length === 0) {
      // If the operator has put a file back, the same damage needs another warning.
      if (this.#warnedOf !== SNAPSHOT_FILE) this.#warnedOf = undefined;
    } else if (damaged.every(isOfSnapshot) || this.#truncation.checkRoom()) {
      this.#start();
    } else {
      this.#adviseOn(describeDamage(damaged), 'the disk has too little room for a truncation', FREE_SPACE);
      this.#roomTimer = clock.after(ROOM_INTERVAL_MS, () => void this.replaceDamagedFiles());
    }
  }

  /**
   * Logs the first of a series of failed snapshots, and the first that finds a damaged file. The store reports a failure
   * of the log itself, and a missing directory, in which all files seem to be deleted.
   */
  warnOf(error: unknown): void {
    const { log, warn } = this.#options;
    const damage = log.failure instanceof DirectoryError ? undefined : this.damage();
    if (damage !== undefined) return this.warnOfDamage(damage, 'a snapshot', error);
    if (this.#warnedOf === SNAPSHOT_FILE || error === log.failure) return;
    this.#warnedOf = SNAPSHOT_FILE;
    warn(
      `${SNAPSHOT_FILE} cannot be written (${asError(error).message}): trying again. No increments are lost, but the log grows until a snapshot succeeds`,
    );
  }

  /** Reports that `work` has failed with `error` while a file is damaged. */
  warnOfDamage(damage: string, work: 'a snapshot' | 'a repair of the log', error: unknown): void {
    const obstacle = `${work} has failed (${asError(error).message})`;
    this.#adviseOn(damage, obstacle, isFull(error) ? FREE_SPACE : 'fix that error');
  }

  /** Says how to save the counts, unless the latest warning was about the same damage. */
  #adviseOn(damage: string, obstacle: string, remedy: string): void {
    if (this.#warnedOf === damage) return;
    this.#warnedOf = damage;
    this.#options.warn(
      `${obstacle}, and ${damage}, so the next start would fail: ${remedy}, or else stop the clients and download a backup with GET /backup before you stop the server`,
    );
  }

  /** Names the files that were `damaged` before a snapshot, and that the snapshot or its truncation has replaced. */
  #warnOfReplaced(damaged: readonly Damage[]): void {
    if (damaged.length === 0) return;
    const remaining = new Set(damagedFiles(this.#options).map(({ name }) => name));
    const replaced = damaged.filter(({ name }) => !remaining.has(name));
    if (replaced.length === 0) return;
    const parts = new Set(replaced.map((damage) => (isOfSnapshot(damage) ? 'its snapshot' : 'its log')));
    this.#warnHourly(
      `${describeDamage(replaced)}, so the server has rewritten ${[...parts].join(' and ')}: keep cleaning jobs and other programs away from the data directory, or the next start can fail`,
    );
  }

  /**
   * Writes a snapshot now. Rejects with a DirectoryError if the directory is missing or replaced. The store calls this
   * for the last snapshot, after `stop`. That snapshot starts a new segment, and needs no earlier file.
   *
   * While the log is writable, the check for a missing directory comes last, so that an emptied directory still gets
   * `counters.json`. If the server is then killed, it refuses to start without its log, but the operator can merge the
   * counts from that file.
   */
  async writeNow(): Promise<void> {
    const { log, warn, onWritten } = this.#options;
    await log.checkDirectory(log.failure === undefined ? 'replaced' : undefined);
    try {
      await this.#write();
    } catch (error) {
      if (error !== log.failure) await log.checkDirectory();
      throw error;
    }
    await log.checkDirectory();
    if (this.#warnedOf !== undefined) warn(`${SNAPSHOT_FILE} can be written again`);
    this.#warnedOf = undefined;
    // A rotation may have found the directory replaced since the last check began.
    if (log.failure === undefined) await onWritten();
  }

  /**
   * Writes a snapshot. If a truncation is due, this then deletes the segments before the one that was newest when it
   * began, because the counters in memory already included every change in those segments. The snapshot's checksums are
   * appended to the log before the rename, so recovery can verify `counters.json` whenever a crash happens.
   */
  async #write(): Promise<void> {
    const { files, log } = this.#options;
    if (this.#unplaced !== undefined) await this.#place(this.#unplaced);
    // Delete a temporary file that a failed attempt left. If the disk is full, the log needs the space to recover.
    if ((await files.list()).includes(SNAPSHOT_TEMPORARY)) await files.remove(SNAPSHOT_TEMPORARY);
    if (log.failure !== undefined) throw log.failure;
    this.#behind = false;
    // Start a new segment, so that the older ones can be deleted. At shutdown, this makes the next start fast. It also
    // lets recovery notice if someone later copies older files into this directory.
    const rotates = this.#closing || this.#isTruncationUrgent();
    if (rotates) {
      this.#hasLogged = false;
      await log.rotate();
    }
    const { oldest, newest } = log;
    const slices = await writeTemporarySnapshot(files, snapshotSlices(this.#entries()), () => this.#pause());
    const snapshot = { logFrom: oldest, slices };
    // A large snapshot takes seconds, during which the directory can be replaced.
    await log.checkDirectory('replaced');
    const damaged = damagedFiles(this.#options);
    try {
      await log.append({ snapshot });
      await this.#place(snapshot);
      if (oldest < newest && this.#truncation.followsSnapshot(rotates))
        await this.#truncation.removeBefore(newest, snapshot);
    } finally {
      // A truncation can fail after it has replaced a damaged segment, which no later check would find.
      this.#warnOfReplaced(damaged);
    }
  }

  /**
   * Renames the temporary file to `counters.json`. This must succeed before another snapshot is written, because the
   * log only remembers the checksums of the last two snapshots.
   */
  async #place(snapshot: Snapshot): Promise<void> {
    const { files } = this.#options;
    this.#unplaced = snapshot;
    if ((await files.list()).includes(SNAPSHOT_TEMPORARY)) {
      await files.rename(SNAPSHOT_TEMPORARY, SNAPSHOT_FILE);
    }
    await files.syncDirectory();
    this.#unplaced = undefined;
    this.#hasWritten(bytesOf(snapshot));
    this.#written++;
  }

  /**
   * Yields all counters in key order. New counters can be added while the snapshot pauses, which would disturb an open
   * iterator, so this fetches one chunk at a time and resumes after the last key.
   */
  *#entries(): Generator<[string, GCounter]> {
    const { identity } = this.#options.log;
    for (let chunk = this.#next(); chunk.length > 0; chunk = this.#next(chunk.at(-1)?.key)) {
      for (const counter of chunk) yield [counter.key, partsOf(identity, counter)];
    }
  }

  #next(after?: string): Counter[] {
    const chunk: Counter[] = [];
    for (const counter of this.#options.counters.list('', after)) {
      chunk.push(counter);
      if (chunk.length === CHUNK_COUNTERS) break;
    }
    return chunk;
  }

  #pause(): Promise<void> {
    if (this.#closing) return Promise.resolve();
    return pause(this.#options.clock, PAUSE_MS);
  }
}
