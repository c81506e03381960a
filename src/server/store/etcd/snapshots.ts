/**
 * Writes and loads the snapshots that cut the log in etcd.
 *
 * A snapshot counts once `head` names it. That transaction deletes what lies before the previous snapshot, so a server
 * can lag, or take long to load, by a whole interval. Nothing depends on etcd's history.
 */
import { crc32 } from 'node:zlib';
import { encode, exact } from '../../../common/runtime/codec.ts';
import { DecodeError, decodeJson, integer, members, text } from '../../../common/runtime/decode.ts';
import type { Connection } from './endpoints.ts';
import { FORMAT, format } from './entry.ts';
import type { Compare, KeyValue, Operation } from './etcd.ts';
import { digits, type Keyspace } from './keys.ts';
import { LogState, Place } from './log-state.ts';

const HeadValue = exact('the head', {
  format,
  id: text,
  pieces: integer,
  bytes: integer,
  crc32: integer,
  place: Place,
});

/** The latest snapshot, and the revision at which it became that. */
export type Head = ReturnType<typeof HeadValue> & { readonly revision: number };

/** Throws a DecodeError. */
export function headFrom({ value, modRevision }: KeyValue): Head {
  const json = decodeJson(value);
  // A later format can have other members.
  format(members(json)['format']);
  return { ...HeadValue(json), revision: modRevision };
}

/** A log as far as a server has read it. */
interface Followed {
  readonly state: LogState;
  readonly head: Head | undefined;
  /** The comparisons that hold while the log goes on from the state. */
  readonly continues: readonly Compare[];
}

interface SnapshotterOptions extends Connection {
  /** The log is cut only from this length on. */
  readonly minLogBytes?: number | undefined;
}

const MIN_LOG_BYTES = 8 * 2 ** 20;

/** The writer of the entry that fills the log writes the snapshot. If it dies, the log fills once more. */
export class Snapshotter {
  written = 0;
  /** Resolves when the snapshot under way has ended. */
  writing: Promise<void> | undefined;
  readonly #options: SnapshotterOptions;
  readonly #onError: (error: unknown) => void;

  constructor(options: SnapshotterOptions, onError: (error: unknown) => void) {
    this.#options = options;
    this.#onError = onError;
  }

  /** Call it after each own entry, with the place before that. */
  writeIfDue(log: Followed, before: Place): void {
    const { state, head } = log;
    // So snapshots at most double what is written, and a start replays no more than it loads.
    const interval = Math.max(this.#options.minLogBytes ?? MIN_LOG_BYTES, head?.bytes ?? 0);
    const filled = ({ bytes }: Place): number =>
      Math.max(0, Math.floor((bytes - (head?.place.bytes ?? 0)) / interval));
    if (this.writing !== undefined || filled(state.place) === filled(before)) return;
    this.writing = writeSnapshot(this.#options, log)
      .then((isWritten) => void (this.written += Number(isWritten)), this.#onError)
      .finally(() => (this.writing = undefined));
  }
}

/**
 * Writes a snapshot of the state as it is at the call, while the state goes on. Resolves with false if the head has changed
 * meanwhile, or etcd was restored. Rejects with an EtcdError.
 */
async function writeSnapshot(
  { endpoints, keys, untilMs }: Connection,
  { state, head: before, continues }: Followed,
): Promise<boolean> {
  const { place } = state;
  // Only the writer of the last entry writes this snapshot, so its position names it.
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
  // etcd may have been restored meanwhile, to a state with only some of the pieces.
  const all = { range: keys.piece(id, 0), rangeEnd: keys.piece(id, head.pieces), keysOnly: true };
  const pieces = await endpoints.range(all, untilMs());
  if (pieces.length < head.pieces) return false;
  const { key, modRevision } = pieces.reduce((a, b) => (a.modRevision > b.modRevision ? a : b));
  const cut = before === undefined ? [] : deletionsBefore(keys, before);
  return send([{ put: keys.head, value: encode(HeadValue, head) }, ...cut], { key, modRevision });
}

/** Leaves the snapshot and its last entry, from which a server that is loading it goes on. */
function deletionsBefore(keys: Keyspace, { id, place }: Head): Operation[] {
  const entries = place.next.map((next, lane) => ({
    delete: keys.entry(lane, 0),
    rangeEnd: keys.entry(lane, lane === place.lane ? next - 1 : next),
  }));
  return [{ delete: keys.of('snapshot', ''), rangeEnd: keys.of('snapshot', id) }, ...entries];
}

/** Loads a snapshot into a state that replaces another. Rejects with an EtcdError or a DecodeError. */
export async function loadSnapshot(
  { endpoints, keys, untilMs }: Connection,
  head: Head,
  replaced: LogState,
): Promise<LogState> {
  const state = new LogState(replaced);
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
  if (checksum !== head.crc32) throw new DecodeError('it differs from what was written');
  return state;
}

const PIECES_AT_ONCE = 4;
