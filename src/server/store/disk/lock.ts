/**
 * Locks a data directory against other processes on this machine.
 *
 * The lock is a Unix socket in the directory, on which the owner listens. The operating system closes the socket
 * however the process ends, so a socket file that refuses connections is a stale lock. Unlike a file with a process id,
 * this works between containers, and is not fooled when a process id is reused. Each process first creates its own
 * socket and then looks for others, so if two start at the same time, at least one of them sees the other.
 */
import { lstat, mkdtemp, open, readdir, realpath, rm, rmdir, symlink } from 'node:fs/promises';
import { type Server, connect, createServer } from 'node:net';
import { join } from 'node:path';

interface DirectoryLock {
  release(): Promise<void>;
}

/** Matches the file name of a lock socket, `lock-PID-SUFFIX`, and captures the process id. */
const LOCK_NAME = /^lock-(\d+)-[\da-z]+$/;
/** The longest address of a Unix socket that every system supports, in bytes. */
const MAX_ADDRESS_BYTES = 103;

/**
 * Locks a directory, and deletes stale locks in it. Rejects if another process holds the lock. `suffix` consists of
 * lowercase letters and digits, and distinguishes processes that have the same id in different containers.
 */
export async function lockDirectory(directory: string, suffix: string): Promise<DirectoryLock> {
  const own = `lock-${process.pid}-${suffix}`;
  const server = await atAddress(directory, own, listen).catch((error: unknown) => {
    throw new Error(
      `cannot create the lock in the data directory ${directory}: choose a directory on a file system that supports Unix sockets`,
      {
        cause: error,
      },
    );
  });
  const release = async (): Promise<void> => {
    await new Promise<void>((resolve) => server.close(() => resolve()));
    // Closing the server does not delete the socket file if it was opened through a temporary short path. If the file
    // cannot be deleted here either, it is only a stale lock, which the next start removes.
    await rm(join(directory, own), { force: true }).catch(() => {});
  };
  for (const name of await readdir(directory)) {
    const [, pid] = LOCK_NAME.exec(name) ?? [];
    if (pid === undefined || name === own || !(await isSocket(join(directory, name)))) continue;
    if (await atAddress(directory, name, isHeld)) {
      await release();
      throw new Error(
        `the data directory ${directory} is in use by process ${pid}: stop that process first, because only one process can use it at a time`,
      );
    }
    await rm(join(directory, name), { force: true });
  }
  return { release };
}

/**
 * Calls `use` with a path to the socket `name` in `directory`. The operating system silently truncates long socket
 * paths, so a path that is too long is replaced by a short, temporary alias.
 */
async function atAddress<T>(
  directory: string,
  name: string,
  use: (address: string) => Promise<T>,
): Promise<T> {
  const path = join(directory, name);
  if (Buffer.byteLength(path) <= MAX_ADDRESS_BYTES) return use(path);
  // On Linux, reach the directory through /proc, because a container may have no writable temporary directory.
  if (process.platform === 'linux') {
    const handle = await open(directory, 'r');
    try {
      return await use(`/proc/self/fd/${handle.fd}/${name}`);
    } finally {
      await handle.close();
    }
  }
  // Elsewhere, use a symbolic link in /tmp. The path in TMPDIR can itself be too long.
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

/** Whether a process is listening on a lock socket. After an unexpected error, it is safer to assume that one is. */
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
