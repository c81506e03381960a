/**
 * Reads a data directory without changing it, for an import into etcd.
 *
 * The caller must hold the directory's lock.
 */
import { firstIdentity, type Identity } from '../common/crdt/replica-id.ts';
import type { Files } from '../common/runtime/files.ts';
import { hasNeverHadPeers } from './cluster/cluster-file.ts';
import type { Counters } from './store/counters.ts';
import { plainOwnerOf } from './store/disk/plain-totals.ts';
import { replayLog, replaySnapshot } from './store/disk/replay.ts';
import { segmentName } from './store/disk/segment.ts';
import { decideReplicaId } from './store/new-replica-id.ts';

export interface Directory {
  readonly identity: Identity;
  readonly counters: Counters;
  /**
   * The source that the directory shares with its copies (see store/disk/plain-totals.ts). Undefined if the directory has
   * only counted under random replica ids, or if it was copied or backed up under a release before 2.0.0.
   */
  readonly source: string | undefined;
  /** Whether the server that used this directory has never had a peer. */
  readonly isAlone: boolean;
  /** Whether no other directory can have the same replica id: the id is random, and the directory is not a copy. */
  readonly isUnique: boolean;
}

/**
 * Reads a data directory. Resolves with undefined if it has no write-ahead log, which means that no server has used it.
 * Rejects if a file is corrupt or missing. Awaits `pause` at intervals, so that other work can proceed.
 */
export async function readDirectory(
  files: Files,
  pause: () => Promise<void>,
): Promise<Directory | undefined> {
  const names = await files.list();
  // An import needs no idempotency records.
  const limits = { windowMs: 0, maxIdempotencyRecords: 0 };
  const replayed = await replayLog(files, names, limits, pause);
  const { identity = firstIdentity(''), counters, segments } = replayed;
  await replaySnapshot(files, names, replayed, identity, pause);
  const newest = segments.at(-1);
  if (newest === undefined) return undefined;
  const file = await files.open(segmentName(newest.head.number));
  await file.close();
  return {
    identity,
    counters,
    source: plainOwnerOf(identity, newest.head.directory)?.source,
    isAlone: await hasNeverHadPeers(files, identity.nodeId),
    isUnique:
      decideReplicaId({ kind: 'open', writtenTo: newest.head.file, foundIn: file.fingerprint }) === 'keep' &&
      decideReplicaId({ kind: 'share', identity }) === 'keep',
  };
}
