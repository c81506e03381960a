/**
 * Implements the `Files` interface on the real file system.
 *
 * Apart from lock.ts, the disk store does all its I/O through this interface, so tests can substitute a simulated disk.
 */
import { constants, createReadStream, fdatasync, statfsSync, type StatsFs, statSync, write } from 'node:fs';
import { mkdir, open, readFile, readdir, rename, rm, stat } from 'node:fs/promises';
import * as paths from 'node:path';
import { type AppendFile, type Files, orClose } from '../../../common/runtime/files.ts';

/**
 * Opens a directory. If it does not exist, creates it and syncs its parents, so that it survives a power failure. Other
 * users cannot enter a new directory, because its files show all counters.
 */
export async function openDirectory(relative: string): Promise<Files> {
  const path = paths.resolve(relative);
  const made = await makeDirectory(path, 0o700);
  if (made !== undefined) await syncNames(path, paths.dirname(made));
  const at = (name: string): string => paths.join(path, name);
  return {
    list: () => readdir(path),
    async read(name) {
      await checkFile(at(name));
      return readFile(at(name));
    },
    pieces: (name, maxBytes = PIECE_BYTES) => piecesOf(at(name), maxBytes),
    sizeOf(name) {
      try {
        return statSync(at(name)).size;
      } catch (error) {
        return undefinedIfAbsent(error);
      }
    },
    freeBytes: () => usableBytes(statfsSync(path), process.geteuid?.()),
    async open(name) {
      await checkFile(at(name));
      return openFile(at(name));
    },
    rename: (from, to) => rename(at(from), at(to)),
    async remove(name) {
      await checkFile(at(name));
      await rm(at(name));
    },
    syncDirectory: () => syncPath(path),
  };
}

/** The type that Linux reports for ext2, ext3 and ext4. */
const EXT4 = 0xef53;

/**
 * Returns how much a user can still write to a file system. ext4 reserves blocks for root, which only `bfree` includes.
 * Elsewhere, as on btrfs, `bfree` can include much that nobody can use for data.
 */
export function usableBytes(
  { type, bsize, bfree, bavail }: Pick<StatsFs, 'type' | 'bsize' | 'bfree' | 'bavail'>,
  userId: number | undefined,
): number {
  return bsize * (type === EXT4 && userId === 0 ? bfree : bavail);
}

/** Rejects if a path exists but is not a file: reading a pipe, for example, would wait for ever. */
async function checkFile(path: string): Promise<void> {
  const stats = await stat(path).catch(undefinedIfAbsent);
  if (stats?.isFile() === false) throw new Error(`${path} is not a file: move it out of the data directory`);
}

/** Returns undefined if an error means that a path does not exist, and throws any other error. */
function undefinedIfAbsent(error: unknown): undefined {
  if (codeOf(error) === 'ENOENT' || codeOf(error) === 'ENOTDIR') return undefined;
  throw error;
}

const PIECE_BYTES = 2 ** 20;

async function* piecesOf(path: string, maxBytes: number): AsyncGenerator<Buffer> {
  await checkFile(path);
  yield* createReadStream(path, { highWaterMark: maxBytes });
}

/**
 * Creates a directory with `mode`, and its missing parents with the usual mode. Resolves with the topmost directory that it created, or with undefined
 * if the directory already existed. We avoid Node's recursive `mkdir`, because it loops forever where the system
 * reports ENOENT although the parent exists, as it does below /proc.
 */
async function makeDirectory(path: string, mode?: number): Promise<string | undefined> {
  try {
    await mkdir(path, { mode });
    return path;
  } catch (error) {
    const parent = paths.dirname(path);
    switch (codeOf(error)) {
      case 'EEXIST':
        if ((await stat(path)).isDirectory()) return undefined;
        throw error;
      case 'ENOENT': {
        if (parent === path) throw error;
        const made = await makeDirectory(parent);
        await mkdir(path, { mode });
        return made ?? path;
      }
      default:
        throw error;
    }
  }
}

const codeOf = (error: unknown): unknown =>
  error instanceof Error && 'code' in error ? error.code : undefined;

/**
 * The flags that open a file for synchronous appends, which saves a separate `fdatasync` call per commit. Undefined on
 * systems other than Linux, where O_DSYNC may leave the data in the drive's volatile cache.
 */
const SYNCED =
  process.platform === 'linux'
    ? constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND | constants.O_DSYNC
    : undefined;

/**
 * Other users get no permission on a new file, because its directory may be open to them. The umask decides what the
 * group gets, so that a directory can be shared through a group.
 */
const FILE_MODE = 0o660;

/** Opens a file for appending. Writes go to the file descriptor directly, which is faster than using the FileHandle. */
async function openFile(path: string): Promise<AppendFile> {
  const handle = await open(path, 'a', FILE_MODE);
  const { ino, birthtimeNs } = await orClose(handle, handle.stat({ bigint: true }));
  const synced = SYNCED === undefined ? handle : await orClose(handle, open(path, SYNCED, FILE_MODE));
  const sync = (): Promise<void> =>
    new Promise((resolve, reject) => fdatasync(handle.fd, (error) => (error ? reject(error) : resolve())));
  return {
    fingerprint: `${ino}-${birthtimeNs}`,
    append: (bytes) => append(handle.fd, bytes),
    sync,
    async appendSynced(bytes) {
      await append(synced.fd, bytes);
      if (synced === handle) await sync();
    },
    async close() {
      await handle.close();
      if (synced !== handle) await synced.close();
    },
  };
}

async function append(fd: number, bytes: Uint8Array): Promise<void> {
  let rest = bytes;
  while (rest.length > 0) {
    const written = await new Promise<number>((resolve, reject) =>
      write(fd, rest, (error, count) => (error ? reject(error) : resolve(count))),
    );
    rest = rest.subarray(written);
  }
}

/** Syncs the directories above `path`, up to and including `top`. */
async function syncNames(path: string, top: string): Promise<void> {
  const parent = paths.dirname(path);
  await syncPath(parent);
  if (parent !== top) await syncNames(parent, top);
}

async function syncPath(path: string): Promise<void> {
  const handle = await open(path, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
