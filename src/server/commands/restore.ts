/**
 * Runs `g-counter-server restore`, which creates a data directory from a backup.
 *
 * The backup is written to a temporary file, and renamed to a log segment only when it is complete and synced. The
 * temporary file is inside the target directory, because that directory may be a mount point, a symbolic link, or the
 * only place that the user can write to.
 */
import { existsSync } from 'node:fs';
import { chown, readdir, rm, rmdir, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { stdin, stdout } from 'node:process';
import { asError } from '../../common/runtime/error.ts';
import { uniqueIntegers } from '../../common/runtime/random.ts';
import { systemRandom } from '../../common/runtime/system.ts';
import { RestoreError, restoreBackup } from '../store/disk/backup.ts';
import { lockDirectory } from '../store/disk/lock.ts';
import { openDirectory } from '../store/disk/system-files.ts';
import { segmentName } from '../store/disk/segment.ts';
import { UsageError } from '../../common/cli/arguments.ts';
import { dataDirWarning } from '../../common/cli/data-dir.ts';

const restoreHelp = `Usage: g-counter-server restore DIR < FILE

Creates a data directory from a backup that was downloaded from GET /backup.
DIR must be new or empty. A server that starts in DIR takes a new replica id, so
its counts stay separate from those of the original server, even if that server
is still running.

If the server has a token, add -H "Authorization: Bearer TOKEN" to curl below.

Try it, on a temporary copy with a new token, until you press Ctrl-C:
  curl -f http://localhost:8080/backup | sh -ec 'dir=$(mktemp -d)
    trap "rm -r \\"\\$dir\\"" EXIT; trap exit HUP INT TERM
    g-counter-server restore "$dir"
    token=$(openssl rand -hex 32); echo "copy_token=$token"
    TOKEN=$token g-counter-server --data-dir "$dir" --port 0 \\
      --disable-discovery'`;

/** The temporary name of the restored file until it has been verified and synced. */
const INCOMPLETE = 'restoring.tmp';

/**
 * Restores the backup on stdin into the directory in `args`. Rejects with a UsageError for bad arguments, and with an
 * Error if the backup is invalid or cannot be written. A failed restore deletes its temporary file, and the directories
 * that it has created.
 */
export async function restore(args: readonly string[]): Promise<void> {
  const [directory, ...others] = args;
  if (args.includes('--help')) {
    stdout.write(`${restoreHelp}\n`);
    return;
  }
  if (directory === undefined || directory.startsWith('-') || others.length > 0) {
    throw new UsageError('restore takes one directory: g-counter-server restore DIR < FILE');
  }
  if (stdin.isTTY)
    throw new UsageError('restore reads the backup from stdin: g-counter-server restore DIR < FILE');
  dataDirWarning(directory, 'restore');
  const path = resolve(directory);
  await checkEmpty(path, directory);
  const created = missingDirectories(path);
  try {
    const { nodeId, counters } = await restoreInto(path);
    const noun = counters === 1 ? 'counter' : 'counters';
    stdout.write(`${directory}: restored ${counters} ${noun} of node '${nodeId}'\n`);
  } catch (error) {
    for (const each of created) await rmdir(each).catch(() => {});
    if (error instanceof RestoreError)
      throw new Error(`${error.message}; nothing has been restored`, { cause: error });
    throw new Error(`${directory} cannot be written: ${asError(error).message}`, { cause: error });
  }
}

async function restoreInto(path: string): ReturnType<typeof restoreBackup> {
  const files = await openDirectory(path);
  // Lock the directory. Otherwise a server could start in it now, and the backup would overwrite that server's log.
  const lock = await lockDirectory(path, uniqueIntegers(systemRandom)().toString(36));
  try {
    const restored = await restoreBackup(stdin, { ...files, open: () => files.open(INCOMPLETE) });
    await giveToOwner(path);
    await files.rename(INCOMPLETE, segmentName(1));
    await files.syncDirectory();
    return restored;
  } catch (error) {
    await rm(join(path, INCOMPLETE), { force: true });
    throw error;
  } finally {
    await lock.release();
  }
}

/**
 * When run as root, gives the restored file to the owner of the directory, which is the user that the server will run
 * as. Errors are ignored, because some file systems do not support `chown`.
 */
async function giveToOwner(path: string): Promise<void> {
  if (process.getuid?.() !== 0) return;
  const { uid, gid } = await stat(path);
  await chown(join(path, INCOMPLETE), uid, gid).catch(() => {});
}

/** Returns `path` and those of its parents that do not exist, innermost first. The list is empty if `path` exists. */
const missingDirectories = (path: string): string[] =>
  existsSync(path) || dirname(path) === path ? [] : [path, ...missingDirectories(dirname(path))];

/** Rejects with a UsageError unless the directory is empty or does not exist. */
async function checkEmpty(path: string, directory: string): Promise<void> {
  const names = await readdir(path).catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw new UsageError(`${directory} cannot be used: ${asError(error).message}`);
  });
  // Ignore `lost+found`, which a freshly formatted volume has at its root.
  if (names?.some((name) => name !== 'lost+found') === true)
    throw new UsageError(`${directory} is not empty: restore the backup into a new or empty directory`);
}
