/**
 * Writes snapshots of the state to etcd, so that old log entries can be deleted, and loads them again.
 *
 * A snapshot is written in pieces, and becomes valid when the `head` key points to it. The transaction that updates
 * `head` only deletes what is older than the previous snapshot. A server that lags behind, or that is still loading the
 * previous snapshot, therefore has a whole snapshot interval to catch up. Nothing here reads old etcd revisions, so
 * etcd can be compacted at any time.
 */
import { crc32 } from 'node:zlib';
import { encode } from '../../../common/runtime/codec.ts';
import { DecodeError } from '../../../common/runtime/decode.ts';
import type { Connection } from './endpoints.ts';
import { FORMAT } from './entry.ts';
import type { Compare, Operation } from './etcd.ts';
import { digits, type Keyspace } from './keys.ts';
import { type Head, HeadValue, LogState, type Place } from './log-state.ts';

/** The parts of `Follower` that are needed to write a snapshot. */
interface FollowedLog {
  readonly state: LogState;
  readonly head: Head | undefined;
  /** The transaction conditions that hold as long as the log in etcd is a continuation of `state`. */
  readonly continues: readonly Compare[];
}

interface SnapshotterOptions extends Connection {
  /** The minimum growth of the log, in bytes, before a new snapshot is written and old entries are deleted. */
  readonly minLogBytes?: number | undefined;
}

const MIN_LOG_BYTES = 8 * 2 ** 20;

/**
 * Decides when this server writes a snapshot. The server whose entry takes the log across a multiple of the snapshot
 * interval writes it, so servers need no coordination. If that server dies, the next multiple triggers another
 * snapshot.
 */
export class Snapshotter {
  written = 0;
  /** While a snapshot is being written, a promise that resolves when the attempt has ended. Otherwise undefined. */
  writing: Promise<void> | undefined;
  readonly #options: SnapshotterOptions;
  readonly #onError: (error: unknown) => void;

  constructor(options: SnapshotterOptions, onError: (error: unknown) => void) {
    this.#options = options;
    this.#onError = onError;
  }

  /**
   * Starts a snapshot if one is due. Call this after applying one of this server's own entries; `before` is the place
   * in the log just before that entry.
   */
  writeIfDue(log: FollowedLog, before: Place): void {
    const { state, head } = log;
    // The interval is at least the size of the last snapshot. Snapshots then at most double the amount written to etcd,
    // and a starting server replays no more log than the snapshot that it loads.
    const interval = Math.max(this.#options.minLogBytes ?? MIN_LOG_BYTES, head?.bytes ?? 0);
    const filled = ({ bytes }: Place): number =>
      Math.max(0, Math.floor((bytes - (head?.place.bytes ?? 0)) / interval));
    if (this.writing !== undefined || filled(state.place) === filled(before)) return;
    this.writing = writeSnapshot(this.#options, log)
      .then((isWritten) => {
        if (isWritten) this.written++;
      }, this.#onError)
      .finally(() => (this.writing = undefined));
  }
}

/**
 * Writes a snapshot of the state as it is at the time of the call, while further entries are applied. Resolves with
 * false if another snapshot was completed first, or if etcd was restored. Rejects with an EtcdError.
 */
async function writeSnapshot(
  { endpoints, keys, untilMs }: Connection,
  { state, head: before, continues }: FollowedLog,
): Promise<boolean> {
  const { place } = state;
  // Only the server that wrote the last entry writes a snapshot at this position, so the position is a unique id.
  const id = digits(place.position);
  const compare = [{ key: keys.head, modRevision: before?.revision ?? 0 }, ...continues];
  const send = async (success: readonly Operation[], ...more: readonly Compare[]): Promise<boolean> =>
    (await endpoints.txnUntil({ compare: [...compare, ...more], success, failure: [] }, untilMs())).succeeded;
  const head = { format: FORMAT, id, pieces: 0, bytes: 0, crc32: 0, place };
  for (const value of state.pieces()) {
    if (!(await send([{ put: keys.piece(id, head.pieces++), value }]))) return false;
    head.bytes += value.length;
    head.crc32 = crc32(value, head.crc32);
  }
  // Check that all pieces still exist, because etcd may have been restored to a backup that has only some of them.
  const all = { range: keys.piece(id, 0), rangeEnd: keys.piece(id, head.pieces), keysOnly: true };
  const pieces = await endpoints.range(all, untilMs());
  if (pieces.length < head.pieces) return false;
  const { key, modRevision } = pieces.reduce((a, b) => (a.modRevision > b.modRevision ? a : b));
  const cut = before === undefined ? [] : deletionsBefore(keys, before);
  return send([{ put: keys.head, value: encode(HeadValue, head) }, ...cut], { key, modRevision });
}

/**
 * Returns the operations that delete everything older than the given snapshot. The snapshot itself and the last entry
 * that it includes are kept, because a server that is loading the snapshot needs that entry to continue.
 */
function deletionsBefore(keys: Keyspace, { id, place }: Head): Operation[] {
  const entries = place.next.map((next, lane) => ({
    delete: keys.entry(lane, 0),
    rangeEnd: keys.entry(lane, lane === place.lane ? next - 1 : next),
  }));
  return [{ delete: keys.of('snapshot', ''), rangeEnd: keys.of('snapshot', id) }, ...entries];
}

/**
 * Loads the snapshot that `head` describes into a new state, which will take the place of `replaced`. Rejects with an
 * EtcdError, or with a DecodeError if the snapshot is incomplete or damaged.
 */
export async function loadSnapshot(
  { endpoints, keys, untilMs }: Connection,
  head: Head,
  replaced: LogState,
): Promise<LogState> {
  const state = new LogState(head.format, replaced);
  let checksum = 0;
  for (let from = 0; from < head.pieces; from += PIECES_AT_ONCE) {
    const to = Math.min(head.pieces, from + PIECES_AT_ONCE);
    const range = { range: keys.piece(head.id, from), rangeEnd: keys.piece(head.id, to) };
    const pieces = await endpoints.range(range, untilMs());
    if (pieces.length < to - from) throw new DecodeError('a piece is missing');
    for (const { value } of pieces) {
      checksum = crc32(value, checksum);
      state.load(value);
    }
  }
  if (checksum !== head.crc32) throw new DecodeError('its checksum is wrong');
  return state;
}

const PIECES_AT_ONCE = 4;
