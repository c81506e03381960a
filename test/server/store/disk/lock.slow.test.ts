/** Tests the lock on a data directory against another process. */
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { lockDirectory } from '../../../../src/server/store/disk/lock.ts';
import { atEnd, Program, temporaryDirectory } from '../../../support/process/program.ts';

/** Resolves with whether a socket's queue of connections still has room. */
function connects(path: string): Promise<boolean> {
  const socket: Socket = connect(path);
  atEnd(() => socket.destroy());
  return new Promise((resolve) =>
    socket.on('connect', () => resolve(true)).on('error', () => resolve(false)),
  );
}

// Other systems refuse the connection if the queue is full, which looks like a stale lock.
test.runIf(process.platform === 'linux')(
  'on Linux, a directory stays locked while its owner is paused, even if the lock accepts no more connections',
  async () => {
    const directory = temporaryDirectory();
    const path = join(directory, 'lock-1-a');
    const listens = `net.createServer().listen({ path: process.argv[1], backlog: 1 }, () => console.log('locked'))`;
    const owner = new Program(process.execPath, ['-e', listens, path]);
    await owner.says('locked');
    owner.signal('SIGSTOP');
    while (await connects(path));
    await expect(lockDirectory(directory, 'b')).rejects.toThrow('is in use by process 1');
  },
);
