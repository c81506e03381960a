/** Tests `POST /sync` and stored lower bounds on real servers. ../lower-bounds.heavy.test.ts covers the details. */
import { expect, test } from 'vitest';
import { eventually } from '../../../support/eventually.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import {
  hasLastRelease,
  lastReleaseSuffix,
  serverOf,
  type Version,
} from '../../../support/process/last-release.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { add, agree, countOf, freePort, together } from '../../../support/process/servers.ts';

/** Starts three servers that list each other as peers, and resolves when they know each other. */
async function cluster(version: Version) {
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const peers = ports.map((port) => `127.0.0.1:${port}`).join();
  const settingsOf = (port: number) => ({
    args: ['--port', String(port), '--node-id', `at-${port}`, '--peers', peers, '--count-views', 'default'],
  });
  const start = (port: number) => startServer({ ...settingsOf(port), ...serverOf(version) });
  const servers = await Promise.all([start(ports[0]), start(ports[1]), start(ports[2])]);
  await together(servers);
  return { servers, upgrade: (server: ServerProcess) => server.restart(settingsOf(server.port)) };
}

/** Each of these requests adds 1 to the counter `default`. */
const increments = [
  (server: ServerProcess) => server.post('/increment'),
  (server: ServerProcess) => server.post('/counter/incr/default'),
  (server: ServerProcess) =>
    server.post('/counters/incr', { increments: [{ key: 'other' }, { key: 'default' }] }),
  (server: ServerProcess) => server.get('/views/default.svg'),
];

/** Sends ten rounds of increments through every route to all servers at once, and resolves with how many have counted. */
async function countEverywhere(servers: readonly ServerProcess[]): Promise<number> {
  const statuses: number[] = [];
  for (let round = 0; round < 10; round++) {
    const responses = await Promise.all(servers.flatMap((server) => increments.map((send) => send(server))));
    statuses.push(...responses.map(({ status }) => status));
  }
  expect(statuses.filter((status) => status !== 200 && status !== 503)).toEqual([]);
  return statuses.filter((status) => status === 200).length;
}

test.each([
  ['/sync', { count: 1000 }],
  ['/counter/merge/default', { nodes: { shop: 10 }, floor: 1000 }],
])(
  'after POST %s in a cluster, concurrent increments through every route count exactly once',
  async (path, body) => {
    const { servers } = await cluster('current');
    await Promise.all(servers.map((server) => add(server, 5)));
    for (const server of servers) expect((await server.post(path, body)).status).toBe(200);
    expect(await countEverywhere(servers)).toBe(120);
    await agree(servers, 1120);

    const [first, , third] = servers;
    await third.kill('SIGKILL');
    const refused = await first.post('/sync', { count: 2000 });
    expect([errorOf(refused), refused.body]).toEqual([
      '503 unavailable',
      expect.stringContaining(`at-${third.port}`),
    ]);
    expect(await countOf(first)).toBe(1120);
  },
);

test.skipIf(!hasLastRelease)(
  `a lower bound that the last release has stored keeps its value in an upgrade, and then hides no increment${lastReleaseSuffix}`,
  async () => {
    const { servers: old, upgrade } = await cluster('last');
    await add(old[1], 5);
    await old[0].post('/sync', { count: 1000 });
    await agree(old, 1000);
    for (const server of old) await server.kill('SIGTERM');

    const servers = await Promise.all([upgrade(old[0]), upgrade(old[1])]);
    expect(await countEverywhere(servers)).toBe(0);
    expect(await servers[0].increment('another')).toBe(1);
    // The third server still runs the last release.
    servers.push(await old[2].restart());
    await eventually(async () => {
      for (const server of servers)
        expect((await server.read('default')).nodes.get('sync~difference')).toBe(995);
    });
    expect(await countEverywhere(servers)).toBe(120);
    await agree(servers, 1120);
  },
);
