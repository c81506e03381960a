/** Tests that a server which is killed keeps its acknowledged increments. */
import { expect, test } from 'vitest';
import { Load } from '../../support/http/load.ts';
import { ServerProcess, startServer } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';
import { scaled } from '../../support/suite.ts';

const KILLS = scaled(15, 2);
const KILLS_AT_START = scaled(10);

const below = (limit: number): number => Math.floor(Math.random() * limit);

test(`after ${KILLS} restarts by kill -9 under load, no acknowledged increment is lost and none is counted twice`, async () => {
  let server = await startServer({ args: ['--port', `${await freePort()}`] });
  const load = new Load({ clients: 32, targets: () => [server] });
  for (let kill = 1; kill <= KILLS; kill++) {
    await load.more(below(400));
    await server.kill('SIGKILL');
    server = await server.restart();
  }
  await load.more(100);
  await load.end();
  await load.check(server);
  expect(server.files().filter((name) => name.startsWith('lock-'))).toHaveLength(1);
});

test('a server that is killed at a random moment during startup starts again with its counts intact', async () => {
  const startedMs = performance.now();
  let server = await startServer();
  // Spread the kills over the time that a start takes on this machine. The test must pass for any such moment.
  const startMs = performance.now() - startedMs;
  let sum = 0;
  for (let kill = 0; kill < KILLS_AT_START; kill++) {
    sum = await server.increment('k');
    await server.kill('SIGKILL');
    const starting = new ServerProcess({ dataDir: server.dataDir });
    await new Promise((resolve) => setTimeout(resolve, below(startMs)));
    await starting.kill('SIGKILL');
    server = await server.restart();
    expect((await server.read('k')).value).toBe(sum);
  }
  expect(sum).toBe(KILLS_AT_START);
});
