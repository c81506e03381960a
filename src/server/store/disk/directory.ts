/**
 * Reads a data directory without changing it.
 *
 * The caller must hold its lock.
 */
import { firstIdentity, hasRandomSuffix, type Identity } from '../../../common/crdt/replica-id.ts';
import { decodeJson, entries, list, members } from '../../../common/runtime/decode.ts';
import type { Files } from '../../../common/runtime/files.ts';
import type { Counters } from '../counters.ts';
import { replayLog, replaySnapshot } from './replay.ts';
import { segmentName } from './write-ahead-log.ts';

export interface Directory {
  readonly identity: Identity;
  readonly counters: Counters;
  /** Whether it has never had peers. */
  readonly isAlone: boolean;
  readonly isUnique: boolean;
}

const CLUSTER_FILE = 'cluster.json';

/**
 * Reads a directory; undefined if no server has counted in it. Rejects like `recover` if it is corrupt. Awaits
 * `pause` now and then, to let other work proceed.
 */
export async function readDirectory(
  files: Files,
  pause: () => Promise<void>,
): Promise<Directory | undefined> {
  const names = await files.list();
  // An import needs no idempotency records.
  const limits = { windowMs: 0, maxIdempotencyRecords: 0 };
  const replayed = await replayLog(files, names, limits, Infinity, pause);
  const { identity = firstIdentity(''), counters, segments } = replayed;
  await replaySnapshot(files, names, replayed, identity, pause);
  const newest = segments.at(-1);
  if (newest === undefined) return undefined;
  const file = await files.open(segmentName(newest.head.number));
  await file.close();
  return {
    identity,
    counters,
    isAlone: !names.includes(CLUSTER_FILE) || knowsOnlyItself(await files.read(CLUSTER_FILE), identity),
    // In a copy, the log is in another file than the one it was written to, and the original can still be counting
    // under the same replica id.
    isUnique: hasRandomSuffix(identity.suffix) && newest.head.file === file.fingerprint,
  };
}

/** Whether a cluster file has only the server's own addresses, as `--peers` can name them. Any other shows that it had peers. */
function knowsOnlyItself(content: Buffer, { nodeId }: Identity): boolean {
  try {
    const { peers, decisions } = members(decodeJson(content.toString()));
    const nodeIds = list(peers).map((peer) => members(peer)['node_id']);
    return entries(decisions).length === 0 && nodeIds.length > 0 && nodeIds.every((id) => id === nodeId);
  } catch {
    return false;
  }
}
