import { randomSuffix, replicaIdOf } from '../../../src/common/crdt/replica-id.ts';
import { unpackIntegers } from '../../../src/server/store/packed-integers.ts';
import { type Recovered, recover } from '../../../src/server/store/disk/recovery.ts';
import { nodesOf } from '../../../src/common/crdt/counter-state.ts';
import { SimDiskStore } from './sim-disk-store.ts';
import { MemoryFiles } from './memory-files.ts';

/** The state that recovery finds in a data directory, in a form that can be compared. */
export interface DirectoryContent {
  readonly counters: Readonly<Record<string, Readonly<Record<string, number>>>>;
  readonly idempotencyRecords: readonly string[];
  readonly suffix: string;
  /** For each earlier replica id, the keys of the counters for which another server has reported a larger total. */
  readonly outgrown: Readonly<Record<string, readonly string[]>>;
}

const contentOf = ({ counters, idempotencyRecords, log: { identity } }: Recovered): DirectoryContent => ({
  counters: Object.fromEntries(
    [...counters.list('')].map((counter) => [counter.key, Object.fromEntries(nodesOf(identity, counter))]),
  ),
  idempotencyRecords: idempotencyRecords.ids().map((id) => {
    const { fingerprint, values = '' } = idempotencyRecords.get(id, 0) ?? {};
    return `${id} ${fingerprint} ${unpackIntegers(values).join(' ')}`;
  }),
  suffix: replicaIdOf(identity.nodeId, identity.suffix),
  outgrown: Object.fromEntries([...identity.earlier].map(([id, keys]) => [id, [...keys].toSorted()])),
});

/**
 * Reads a data directory without changing it. Resolves with its content and the warnings, or with the error for which
 * recovery refuses the directory.
 */
export async function look(
  files: MemoryFiles,
  nodeId?: string,
): Promise<{ content: DirectoryContent; warnings: string[] } | Error> {
  const warnings: string[] = [];
  const pause = (): Promise<void> => Promise.resolve();
  try {
    const recovered = await recover(files, {
      nodeId,
      isTriedOut: true,
      limits: { windowMs: Infinity, maxIdempotencyRecords: 1000 },
      newSuffix: () => randomSuffix(0),
      warn: (text) => warnings.push(text),
      pause,
    });
    return { content: contentOf(recovered), warnings };
  } catch (error) {
    if (error instanceof Error) return error;
    throw error;
  }
}

/** Resolves with the content of a data directory. Rejects if recovery refuses the directory. */
export async function read(files: MemoryFiles): Promise<DirectoryContent> {
  const found = await look(files);
  if (found instanceof Error) throw found;
  return found.content;
}

/**
 * Builds a data directory with every kind of content: two log segments, a snapshot that covers only the start of the
 * log, totals of other nodes, idempotency records, and a random replica id as well as counts under the plain node id.
 * The last record of each segment increments `likes` by 1. `before` and `after` are the content without and with the
 * very last record.
 */
export async function fullDirectory(): Promise<{
  files: MemoryFiles;
  before: DirectoryContent;
  after: DirectoryContent;
}> {
  const first = await SimDiskStore.begin(new MemoryFiles());
  await first.run(Promise.all([first.add('likes', 3), first.add('views', 2, 'once')]));
  await first.pass(1000);
  await first.run(first.merge('likes', { 'node-2': 7 }));
  await first.run(first.add('likes', 1));
  const files = first.files.clone();
  // Block further snapshots. With this `minLogBytes`, the next append starts a new segment, and no later append does.
  files.hold('create counters.json.tmp');
  const second = await SimDiskStore.begin(files, { minLogBytes: files.bytes(OLDER).length / 2 });
  await second.run(
    second.addAll(
      [
        { key: 'likes', amount: 5 },
        { key: 'ß', amount: 1 },
      ],
      'twice',
    ),
  );
  await second.run(second.merge('likes', { 'node-1': 100 }));
  const before = await read(second.files.clone());
  await second.run(second.add('likes', 1, 'last'));
  const after = await read(second.files.clone());
  first.end();
  second.end();
  return { files: second.files, before, after };
}

export const SNAPSHOT = 'counters.json';
export const OLDER = 'counters-000001.log';
export const NEWEST = 'counters-000002.log';

/** Returns the length in bytes of the last record in a segment. */
export const lastRecordBytes = (files: MemoryFiles, name: string): number => {
  const text = files.bytes(name).toString('latin1');
  return text.length - (text.lastIndexOf('\n', text.length - 2) + 1);
};
