/**
 * Reads and checks a data directory when a server starts.
 *
 * This file writes nothing. Damage that a crash can cause, such as an incomplete last append, is tolerated. Any other
 * damage is reported as corruption.
 */
import type { Log as Warn } from '../../../common/runtime/log.ts';
import type { IdempotencyRecords } from '../idempotency.ts';
import type { IdempotencyLimits } from '../store.ts';
import type { Counters } from '../counters.ts';
import { decodeTotals } from '../decode-totals.ts';
import { decideReplicaId } from '../new-replica-id.ts';
import type { VisitorLimits, Visitors } from '../visitors.ts';
import { carriedOverAs } from '../../../common/crdt/carried-over.ts';
import { nodesOf } from '../../../common/crdt/counter-state.ts';
import { type Identity, firstIdentity, noteOutgrown, replicaIdOf } from '../../../common/crdt/replica-id.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { CorruptFile, DamagedDirectory } from './frame.ts';
import { emptyLog, type Log } from './write-ahead-log.ts';
import { originalOwnerOf } from './plain-totals.ts';
import type { LogRecord, StoredIdentity } from './record.ts';
import { MAX_START_MS, replayLog, replaySnapshot } from './replay.ts';
import { segmentName } from './segment.ts';
import { SNAPSHOT_FILE } from './snapshot.ts';

/** The in-memory copy of the state that has been committed to the disk. */
export interface Committed {
  readonly counters: Counters;
  readonly idempotencyRecords: IdempotencyRecords;
  readonly visitors: Visitors;
}

export interface Recovered extends Committed {
  /** The current time in milliseconds on the log's clock, which stands still while no server is running. */
  readonly nowMs: number;
  /**
   * The write-ahead log as it was found. Call `WriteAheadLog.renew` to make it durable before serving any of its data.
   */
  readonly log: Log;
  /** The length of the snapshot in bytes; undefined if there is none. */
  readonly snapshotBytes: number | undefined;
  /** Whether the log may contain changes that the snapshot lacks. */
  readonly isSnapshotBehind: boolean;
  /** Whether the directory is a copy, and has therefore got a new replica id. */
  readonly isCopy: boolean;
}

/** The settings that decide the node id. An existing directory, a copy and a restored backup always keep theirs. */
export interface NodeIdOptions {
  /**
   * The value of `--node-id`. An existing directory must have this node id, and a new one gets it. If it is undefined, a
   * new directory gets a random node id, because a merge hides counts if two directories share a name.
   */
  readonly nodeId: string | undefined;
  /** Whether a new directory gets `node-1` instead of a random node id, as the examples in the manual show it. */
  readonly isTriedOut?: boolean | undefined;
}

interface RecoveryOptions extends NodeIdOptions {
  readonly limits: IdempotencyLimits & VisitorLimits;
  /** Logs an event that is unusual but not an error. */
  readonly warn: Warn;
  readonly newSuffix: () => number;
  /** Awaited at intervals during recovery, so that other work can proceed. */
  readonly pause: () => Promise<void>;
}

/** Recovers a data directory. Rejects if files are corrupt or missing, or belong to another node. */
export async function recover(files: Files, options: RecoveryOptions): Promise<Recovered> {
  const { nodeId, limits, newSuffix, warn, pause } = options;
  const names = await files.list();
  const refuse = async (error: unknown): Promise<never> => {
    throw await withAdviceToMerge(error, files);
  };
  const replayed = await replayLog(files, names, limits, pause).catch(refuse);
  const { counters, idempotencyRecords, visitors, latestMs } = replayed;
  const stored: StoredIdentity = replayed.identity ?? firstIdentity(nodeId ?? newNodeId(options));
  if (nodeId !== undefined && nodeId !== stored.nodeId) {
    throw new Error(
      `the data directory belongs to node '${stored.nodeId}', not '${nodeId}': start that node, or use another directory`,
    );
  }
  const placed = await replaySnapshot(files, names, replayed, stored, pause).catch(refuse);
  const nowMs = latestMs < MAX_START_MS ? latestMs : 0;
  const missing: LogRecord[] = [];
  if (nowMs !== latestMs) {
    idempotencyRecords.endAt(nowMs);
    missing.push({ timeMs: nowMs });
  }
  idempotencyRecords.sort(nowMs);
  visitors.endAt(nowMs);
  const found = { counters, idempotencyRecords, visitors, nowMs };
  let identity = convertIdentity(stored, counters);
  const newest = replayed.segments.at(-1);
  if (newest === undefined)
    return {
      ...found,
      log: emptyLog(identity),
      snapshotBytes: undefined,
      isSnapshotBehind: false,
      isCopy: false,
    };

  const name = segmentName(newest.head.number);
  if (newest.end < newest.bytes) {
    warn(
      `${name}: cut off at byte ${newest.end} of ${newest.bytes}; what followed is an append that a crash interrupted before it was acknowledged`,
    );
  }
  // The log tracks only its latest two snapshots. If the one on the disk is not the latest, record it again.
  if (placed !== undefined && placed.snapshot !== replayed.snapshots.at(-1))
    missing.push({ snapshot: placed.snapshot });
  const older = replayed.segments.slice(0, -1);
  const unsynced: string[] = [];
  const foundIn = await fingerprintOf(files, name);
  const isCopy = decideReplicaId({ kind: 'open', writtenTo: newest.head.file, foundIn }) === 'renew';
  if (isCopy) {
    identity = {
      ...firstIdentity(identity.nodeId, newSuffix()),
      original: carriedOverAs(identity),
      plainOwner: originalOwnerOf(identity, newest.head.directory, foundIn),
    };
    warn(
      `the data directory is a copy or was restored from one: continuing as ${replicaIdOf(identity.nodeId, identity.suffix)}`,
    );
    missing.push({ identity });
    unsynced.push(...older.map(({ head }) => segmentName(head.number)));
    if (placed !== undefined) unsynced.push(SNAPSHOT_FILE);
  }
  return {
    ...found,
    log: {
      newest,
      older: older.map(({ head, end }) => ({ head, bytes: end })),
      identity,
      snapshots: placed === undefined ? [] : [placed.snapshot],
      missing,
      unsynced,
    },
    snapshotBytes: placed?.bytes,
    isSnapshotBehind: replayed.hasTotals,
    isCopy,
  };
}

const newNodeId = ({ isTriedOut, newSuffix }: RecoveryOptions): string =>
  isTriedOut === true ? 'node-1' : `node-${newSuffix().toString(36)}`;

async function fingerprintOf(files: Files, name: string): Promise<string> {
  const file = await files.open(name);
  await file.close();
  return file.fingerprint;
}

/**
 * Converts an identity from an older format, which stored in `counted` what this disk had counted under each earlier
 * replica id. The present format lists only the counters for which another server has since reported a different total.
 */
function convertIdentity({ counted, ...identity }: StoredIdentity, counters: Counters): Identity {
  if (counted === undefined) return identity;
  for (const counter of counters.list('')) {
    for (const [id, total] of nodesOf(identity, counter)) {
      const ours = counted.get(id);
      if (ours !== undefined && total !== ours.get(counter.key)) noteOutgrown(identity, [[id, counter.key]]);
    }
  }
  return identity;
}

/** Adds to the error for a damaged directory how to save the counts in `counters.json`, if that file is usable. */
async function withAdviceToMerge(error: unknown, files: Files): Promise<unknown> {
  if (!(error instanceof DamagedDirectory)) return error;
  if (error instanceof CorruptFile && error.file === SNAPSHOT_FILE) return error;
  try {
    // The checksums of the file are in the damaged log, so only its form can be checked.
    decodeTotals(await files.read(SNAPSHOT_FILE));
  } catch {
    return error;
  }
  return new Error(
    `${error.message}. Then run g-counter-server merge --from OLD-DIRECTORY/${SNAPSHOT_FILE} --url URL. That file lacks the latest increments and all visitors`,
    { cause: error },
  );
}
