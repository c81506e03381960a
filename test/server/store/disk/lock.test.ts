/** Tests the lock on a data directory. Locking deletes stale lock sockets and nothing else, whatever its name. */
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { type Server, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { lockDirectory } from '../../../../src/server/store/disk/lock.ts';

let directory: string;
let held: Server[];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'g-counter-lock-'));
  held = [];
});
afterEach(async () => {
  await Promise.all(held.map((server) => new Promise((resolve) => server.close(resolve))));
  rmSync(directory, { recursive: true });
});

async function listenAt(path: string): Promise<void> {
  const server = createServer((socket) => socket.destroy());
  held.push(server);
  await new Promise<void>((resolve) => server.listen(path, resolve));
}

/**
 * Creates a socket file on which no process listens. Closing a server only deletes the path that it was bound to, so
 * the renamed file stays.
 */
async function leaveSocket(name: string): Promise<void> {
  const before = join(directory, 'socket-before');
  await listenAt(before);
  renameSync(before, join(directory, name));
  await new Promise((resolve) => held.pop()?.close(resolve));
}

/** Takes and releases the lock, and returns the names that are left in the directory. */
async function leftAfterLocking(): Promise<string[]> {
  const lock = await lockDirectory(directory, 'own');
  expect(readdirSync(directory)).toContain(`lock-${process.pid}-own`);
  await lock.release();
  return readdirSync(directory).toSorted();
}

test.each(['lock-1-abc', 'lock-4194304-k3f9qz0', `lock-${process.pid}-other`])(
  'locking a directory deletes the stale lock socket %s',
  async (name) => {
    await leaveSocket(name);
    expect(await leftAfterLocking()).toEqual([]);
  },
);

describe.each(['lock-notes.txt', 'lock-1-me', 'lock-dir', 'lock-', 'lock-1-', 'lock-1-abc'])(
  'a directory entry named %s',
  (name) => {
    test('is not deleted by locking if it is a regular file', async () => {
      writeFileSync(join(directory, name), 'text');
      expect(await leftAfterLocking()).toEqual([name]);
    });

    test('is not deleted by locking if it is a folder', async () => {
      mkdirSync(join(directory, name));
      expect(await leftAfterLocking()).toEqual([name]);
    });

    test('is not deleted by locking if it is a symbolic link to a socket, and neither is a dangling link', async () => {
      await leaveSocket('a-socket');
      symlinkSync('a-socket', join(directory, name));
      symlinkSync('nowhere', join(directory, 'lock-2-nowhere'));
      expect(await leftAfterLocking()).toEqual(['a-socket', name, 'lock-2-nowhere'].toSorted());
      expect(lstatSync(join(directory, name)).isSymbolicLink()).toBe(true);
    });
  },
);

test.each(['lock-notes', 'lock-1-Me', 'lock-x-1', 'lock-1-a.b', 'other.sock'])(
  'locking does not delete the socket %s of another program, whether or not a process listens on it',
  async (name) => {
    await leaveSocket(name);
    expect(await leftAfterLocking()).toEqual([name]);
    rmSync(join(directory, name));
    await listenAt(join(directory, name));
    expect(await leftAfterLocking()).toEqual([name]);
  },
);

test('on systems other than Linux, a directory whose path is too long for a socket can be locked, and its stale lock is deleted', async () => {
  const { platform } = process;
  Object.defineProperty(process, 'platform', { value: 'darwin' });
  onTestFinished(() => void Object.defineProperty(process, 'platform', { value: platform }));
  const long = join(directory, 'x'.repeat(100));
  mkdirSync(long);
  await leaveSocket(join('x'.repeat(100), 'lock-1-abc'));
  const lock = await lockDirectory(long, 'own');
  expect(readdirSync(long)).toEqual([`lock-${process.pid}-own`]);
  await expect(lockDirectory(long, 'other')).rejects.toThrow('in use by process');
  await lock.release();
  expect(readdirSync(long)).toEqual([]);
});

test("locking fails and names the owner's process id if a process listens on a lock socket in the directory", async () => {
  await listenAt(join(directory, 'lock-17-abc'));
  await expect(lockDirectory(directory, 'own')).rejects.toThrow('in use by process 17:');
  expect(readdirSync(directory)).toEqual(['lock-17-abc']);
});
