/**
 * Keeps two copies of one data directory from being imported into etcd under two names.
 *
 * An import stores a directory's own totals under the directory's first random replica id. A copy that was made before
 * the directory had such an id gets an id of its own, so the increments that both have in common would count twice.
 *
 * A directory, its copies and its backups share a *source* (see store/disk/plain-totals.ts), which no unrelated directory
 * has. The first import records its name for that source in etcd, and an import under any other name is refused.
 */
import { carriedOverAs } from '../../../common/crdt/carried-over.ts';
import type { Identity } from '../../../common/crdt/replica-id.ts';
import type { Connection } from '../../store/etcd/endpoints.ts';

/** Refuses a directory, because another copy of it has been imported under the name `other`. */
export class CopyImportedError extends Error {
  constructor(other: string) {
    super(
      `another copy of this directory has been imported as ${other}, so the increments that both have would count twice. ` +
        'If that import was a rehearsal, use a new prefix in --store. ' +
        "Otherwise, make a new copy of the imported directory, merge this directory's export into it, and import that copy. " +
        'Read "Copies of a directory" in docs/etcd.md first, especially if one is a snapshot of a volume. Nothing was imported',
    );
  }
}

/**
 * Rejects with a CopyImportedError if `source` has been imported under another name than the one that `identity` has.
 * Changes nothing, so it can run before the directory gets a random replica id.
 */
export async function checkNoCopyImported(
  source: string | undefined,
  identity: Identity,
  { endpoints, keys, untilMs }: Connection,
): Promise<void> {
  if (source === undefined) return;
  const [known] = await endpoints.range({ range: keys.importedSource(source) }, untilMs());
  if (known !== undefined && known.value !== carriedOverAs(identity))
    throw new CopyImportedError(known.value);
}

/**
 * Records that `source` is imported under `name`, or rejects with a CopyImportedError if it has another name. This is one
 * transaction, so only one of two simultaneous imports succeeds. Call it before any totals are written, because an
 * interrupted import can leave some of them in etcd.
 */
export async function claimSource(
  source: string | undefined,
  name: string,
  { endpoints, keys, untilMs }: Connection,
): Promise<void> {
  if (source === undefined) return;
  const key = keys.importedSource(source);
  const { results } = await endpoints.txnUntil(
    { compare: [{ key, isAbsent: true }], success: [{ put: key, value: name }], failure: [{ range: key }] },
    untilMs(),
  );
  const known = results[0]?.found[0];
  if (known !== undefined && known.value !== name) throw new CopyImportedError(known.value);
}
