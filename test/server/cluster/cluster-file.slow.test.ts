/** Tests the cluster.json that a real server writes, and how `import` reads it. */
import { expect, test } from 'vitest';
import { readDirectory } from '../../../src/server/data-directory.ts';
import { openDirectory } from '../../../src/server/store/disk/system-files.ts';
import { startServer } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';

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
