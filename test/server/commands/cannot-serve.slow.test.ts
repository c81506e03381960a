/** Tests the errors that keep the server from starting. It reports each of them in one line and exits with status 1. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { chmodSync, chownSync, cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { dataDirError } from '../../../src/server/commands/data-dir-error.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { openDirectory } from '../../../src/server/store/disk/system-files.ts';
import { objectFrom } from '../../support/json.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { startServer, unserved } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';

const COST = 'With another --data-dir, the server starts without any counts that this directory has';

describe('a server that cannot start', () => {
  test('exits with status 1 and one log line that suggests --port if its port is in use', async () => {
    const first = await startServer();
    const { status, stderr } = await unserved(['--port', `${first.port}`]);
    expect([status, parseJson(stderr)]).toEqual([
      1,
      {
        time: expect.any(String),
        level: 'error',
        message: `port ${first.port} of 127.0.0.1 is in use: choose another port with --port`,
      },
    ]);
    expect(await first.increment('k')).toBe(1);
  });

  describe('because of its data directory', () => {
    const isRoot = process.getuid?.() === 0;
    /**
     * The user that runs the server. Root ignores permissions, so a test that runs as root starts the server as
     * `nobody`. Any other user can be denied access by the permissions of its own files.
     */
    const user = isRoot ? 65_534 : process.getuid?.();
    const runAsUser = (
      dataDir: string,
      args = ['--port', '0', '--data-dir', dataDir, '--disable-discovery'],
    ): SpawnSyncReturns<string> => {
      const env = { PATH: process.env['PATH'] };
      return spawnSync(join(shared, 'program/bin/g-counter-server'), args, {
        encoding: 'utf8',
        env,
        cwd: shared,
        ...(isRoot ? { uid: 65_534, gid: 65_534 } : {}),
      });
    };
    const shared = temporaryDirectory();
    chmodSync(shared, 0o755);
    // Copies the program out of the checkout, which other users may not be able to enter.
    beforeAll(() => {
      for (const part of ['bin', 'dist/g-counter-server.cjs']) {
        cpSync(part, join(shared, 'program', part), { recursive: true });
      }
    });
    const messageOf = ({ status, stderr }: SpawnSyncReturns<string>): string => {
      expect(status).toBe(1);
      return String(objectFrom(parseJson(stderr))['message']);
    };

    // These cases require root, because only root can create files that belong to a user other than the server's.
    test.skipIf(!isRoot).each([
      ['a directory that nobody may read', 0o000, undefined],
      ['an unreadable cluster.json', 0o777, 'cluster.json'],
    ])('exits with status 1 and names the owner if another user owns %s', (name, mode, file) => {
      const path = join(shared, name.replaceAll(' ', '-'));
      mkdirSync(path);
      if (file !== undefined) writeFileSync(join(path, file), '', { mode: 0 });
      chmodSync(path, mode);
      expect(messageOf(runAsUser(path))).toBe(
        `the data directory ${path} cannot be used by user ${user}: ${join(path, file ?? '')} belongs to user ${process.getuid?.()}; run the server as the owner. ${COST}`,
      );
      chmodSync(path, 0o700);
    });

    test('exits with status 1 and blames the permissions if its own user may not write to the directory', () => {
      const path = join(shared, 'own');
      mkdirSync(path);
      if (isRoot) chownSync(path, 65_534, 65_534);
      chmodSync(path, 0o555);
      expect(messageOf(runAsUser(path))).toBe(
        `the data directory ${path} cannot be used: the permissions of ${path} deny access to its owner, user ${user}; change them. ${COST}`,
      );
      chmodSync(path, 0o700);
    });

    test('an import of a directory that its user may not write to does not suggest another directory', async () => {
      const path = join(shared, 'imported');
      mkdirSync(path, { mode: 0o555 });
      const store = `etcd://127.0.0.1:${await freePort()}/likes`;
      const { status, stderr } = runAsUser(path, ['import', '--from', path, '--store', store]);
      expect([status, stderr]).toEqual([
        1,
        expect.stringMatching(/; (?:run the import as the owner|change them)\n$/),
      ]);
    });

    test.each([
      ['ENOSPC', 'is on a disk that is full; free some space'],
      ['EDQUOT', 'is on a disk that is full; free some space'],
      ['EROFS', 'is on a read-only file system; mount it for writing'],
    ])('after %s, a server says what another directory costs, and an import suggests none', (code, why) => {
      const error = Object.assign(new Error(code), { code, syscall: 'open' });
      expect(dataDirError(error, 'data').message).toBe(`the data directory data ${why}. ${COST}`);
      expect(dataDirError(error, 'data', 'import').message).toBe(`the data directory data ${why}`);
    });

    test.skipIf(!isRoot)(
      'exits with status 1 and names the owner if it would have to create the directory inside a directory of another user',
      () => {
        const above = join(shared, 'above');
        mkdirSync(above);
        chmodSync(above, 0o555);
        const path = join(above, 'a/b');
        expect(messageOf(runAsUser(path))).toContain(
          `cannot be used by user ${user}: ${above} belongs to user`,
        );
      },
    );

    test.each([
      [
        'file',
        'cannot be used, because it or one of its parents is not a directory; choose another directory with --data-dir',
      ],
      [
        'file/below',
        'cannot be used, because it or one of its parents is not a directory; choose another directory with --data-dir',
      ],
      ['dangling', 'cannot be created there; choose another directory with --data-dir'],
      ['circle', 'leads into a loop of symbolic links; choose another directory with --data-dir'],
      ['circle/below', 'leads into a loop of symbolic links; choose another directory with --data-dir'],
      ['x'.repeat(300), 'has a name that is too long for the system; choose a shorter one with --data-dir'],
      [
        'deep/'.repeat(900),
        'has a name that is too long for the system; choose a shorter one with --data-dir',
      ],
    ])(
      'gets an error message that explains why the path %s is unusable, and suggests --data-dir',
      async (name, why) => {
        const directory = temporaryDirectory();
        writeFileSync(join(directory, 'file'), '');
        symlinkSync(join(directory, 'nowhere/nothing'), join(directory, 'dangling'));
        symlinkSync('circle', join(directory, 'circle'));
        const dataDir = join(directory, name);
        const error: unknown = await openDirectory(dataDir).catch((failure: unknown) => failure);
        expect(dataDirError(error, dataDir).message).toBe(`the data directory ${dataDir} ${why}`);
        expect(dataDirError(error, dataDir, 'import').message).toMatch(/; check --from$/);
      },
    );
  });

  test.each([
    ['a checkout', 'src/build', (directory: string) => `run \`npm ci && npm run build\` in ${directory}`],
    ['an installed package', 'dist', () => 'install the package again with `--ignore-scripts=false`'],
  ])('exits with status 1 and says how to build it if it has not been built in %s', (_, folder, toDo) => {
    const directory = temporaryDirectory();
    cpSync('bin', join(directory, 'bin'), { recursive: true });
    mkdirSync(join(directory, folder), { recursive: true });
    const { status, stdout, stderr } = spawnSync(join(directory, 'bin/g-counter-server'), {
      encoding: 'utf8',
    });
    expect([status, stdout]).toEqual([1, '']);
    expect(stderr).toBe(`g-counter-server is not built: ${toDo(directory)}\n`);
  });
});
