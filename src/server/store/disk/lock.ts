/**
 * Locks a data directory against other processes on this machine.
 *
 * The lock is a Unix socket in the directory that its owner listens on, so it also works between containers. The
 * system closes the socket when the process ends, however it ends, so a socket without a listener is stale. (A
 * process id proves nothing: another process can have it since.) Each process first listens and then looks for
 * others: of two that start together, at least one sees the other.
 */
import { lstat, mkdtemp, open, readdir, realpath, rm, rmdir, symlink } from 'node:fs/promises';
import { type Server, connect, createServer } from 'node:net';
import { join } from 'node:path';

interface DirectoryLock {
  release(): Promise<void>;
}

/** The names of this program's sockets: a process id, and a suffix of letters and digits. */
const OF_OURS = /^lock-(\d+)-[\da-z]+$/;
/** The longest address of a Unix socket that every system supports, in bytes. */
const MAX_ADDRESS_BYTES = 103;

/**
 * Locks a directory. `suffix`, of letters and digits, distinguishes processes with the same id in different
 * containers. Removes only stale locks. Rejects with an Error if another process holds the lock.
 */
export async function lockDirectory(directory: string, suffix: string): Promise<DirectoryLock> {
  const own = `lock-${process.pid}-${suffix}`;
  const server = await atAddress(directory, own, listen).catch((error: unknown) => {
    throw new Error(`the data directory ${directory} cannot hold a lock, which is a Unix socket`, {
      cause: error,
    });
  });
  const release = async (): Promise<void> => {
    await new Promise<void>((resolve) => server.close(() => resolve()));
    // Closing removes the socket only if its address still leads there. One that stays is stale, and does no harm.
    await rm(join(directory, own), { force: true }).catch(() => {});
  };
  for (const name of await readdir(directory)) {
    const [, pid] = OF_OURS.exec(name) ?? [];
    if (pid === undefined || name === own || !(await isSocket(join(directory, name)))) continue;
    if (await atAddress(directory, name, isHeld)) {
      await release();
      throw new Error(
        `the data directory ${directory} is in use by process ${pid}: stop that first, or use another directory`,
      );
    }
    await rm(join(directory, name), { force: true });
  }
  return { release };
}

/** Calls `use` with an address of a socket in a directory. The system would cut a long path without a word. */
async function atAddress<T>(
  directory: string,
  name: string,
  use: (address: string) => Promise<T>,
): Promise<T> {
  const path = join(directory, name);
  if (Buffer.byteLength(path) <= MAX_ADDRESS_BYTES) return use(path);
  // Containers may have no writable temporary folder, and only Linux has /proc.
  if (process.platform === 'linux') {
    const handle = await open(directory, 'r');
    try {
      return await use(`/proc/self/fd/${handle.fd}/${name}`);
    } finally {
      await handle.close();
    }
  }
  // Not TMPDIR, which can be long itself.
  const folder = await mkdtemp('/tmp/g-counter-');
  try {
    await symlink(await realpath(directory), join(folder, 'data'));
    return await use(join(folder, 'data', name));
  } finally {
    await rm(join(folder, 'data'), { force: true });
    await rmdir(folder);
  }
}

/** Whether a path is itself a socket, not a link to one. */
const isSocket = (path: string): Promise<boolean> =>
  lstat(path).then(
    (stats) => stats.isSocket(),
    () => false,
  );

function listen(address: string): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', reject);
    server.listen(address, () => resolve(server));
    server.unref();
  });
}

/** Whether a process listens on a socket. In doubt, it does. */
function isHeld(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(address);
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error) => {
      resolve(!('code' in error) || (error.code !== 'ECONNREFUSED' && error.code !== 'ENOENT'));
    });
  });
}
