/** Checks that the node ids in cluster.json do not affect the file's other readers: earlier releases, and `import`. */
import { expect, test } from 'vitest';
import { readDirectory } from '../../../../src/server/data-directory.ts';
import { openDirectory } from '../../../../src/server/store/disk/system-files.ts';
import { eventually } from '../../../support/eventually.ts';
import { hasReleases, launcherOf, releasesSuffix } from '../../../support/process/releases.ts';
import { startServer } from '../../../support/process/server-process.ts';
import { addressOf, deaf, freePort, peersOf } from '../../../support/process/servers.ts';
import { COMPARED } from './compared.ts';

test.skipIf(!hasReleases).each(COMPARED)(
  `release %s reconnects to the peers that the current server has saved in cluster.json, without warnings${releasesSuffix}`,
  async (release) => {
    const [a, b] = [await deaf('a'), await deaf('b')];
    await a.post('/register', { id: addressOf(b) });
    await a.kill('SIGTERM');
    // The server restarts on another port, so `b` cannot contact it first. It must find `b` through the file.
    const back = await a.restart({ launcher: launcherOf(release) });
    await eventually(async () => expect(await peersOf(back)).toEqual([addressOf(b)]));
    expect(back.notes.filter(({ level }) => level === 'warning')).toEqual([]);
  },
);

test('a server whose only configured peer is itself keeps its replica id across a restart, and import treats it as having no peers', async () => {
  const port = String(await freePort());
  const first = await startServer({ args: ['--port', port, '--peers', `127.0.0.1:${port}`] });
  await first.increment('k');
  await first.kill('SIGTERM');
  const second = await first.restart();
  await second.increment('k');
  expect((await second.read('k')).nodes.size).toBe(1);
  await second.kill('SIGTERM');
  expect(second.files()).toContain('cluster.json');
  const directory = await readDirectory(await openDirectory(second.dataDir), async () => {});
  expect(directory?.isAlone).toBe(true);
});
