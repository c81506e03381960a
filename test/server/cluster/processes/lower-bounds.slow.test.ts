/** Tests `POST /sync` and stored lower bounds on real servers. ../lower-bounds.heavy.test.ts covers the details. */
import { expect, test } from 'vitest';
import { CounterClient } from '../../../../src/client/client.ts';
import { eventually, until } from '../../../support/eventually.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import {
  hasLastRelease,
  lastClient,
  lastReleaseSuffix,
  serverOf,
  type Version,
} from '../../../support/process/last-release.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { add, agree, countOf, freePort, together } from '../../../support/process/servers.ts';

/** Starts three servers that list each other as peers, and resolves when they know each other. */
async function cluster() {
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const peers = ports.map((port) => `127.0.0.1:${port}`).join();
  const settingsOf = (port: number) => ({
    args: ['--port', String(port), '--node-id', `at-${port}`, '--peers', peers, '--count-views', 'default'],
  });
  const start = (port: number) => startServer(settingsOf(port));
  const servers = await Promise.all([start(ports[0]), start(ports[1]), start(ports[2])]);
  await together(servers);
  return servers;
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
    const servers = await cluster();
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

/**
 * Starts a server that has stored a bound of 1000 for `default` while it was alone, and whose only peer is down. Its
 * function `startPeer` starts that peer, so that the bound can be converted.
 */
async function withStoredBound(storedBy: Version, version: Version) {
  const peerPort = await freePort();
  const views = ['--count-views', 'default'];
  const alone = await startServer({ args: ['--node-id', 'a'], ...serverOf(storedBy) });
  await add(alone, 5);
  await alone.post('/sync', { count: 1000 });
  await alone.kill('SIGTERM');
  const args = ['--node-id', 'a', '--peers', `127.0.0.1:${peerPort}`, ...views];
  const server = await alone.restart({ args, ...serverOf(version) });
  await until(async () => (await server.get('/health')).status === 200);
  const peerArgs = [
    '--port',
    String(peerPort),
    '--node-id',
    'b',
    '--peers',
    `127.0.0.1:${server.port}`,
    ...views,
  ];
  return { server, startPeer: () => startServer({ args: peerArgs, ...serverOf(storedBy) }) };
}

test.skipIf(!hasLastRelease)(
  `a lower bound that the last release has stored keeps its value in an upgrade, and then hides no increment${lastReleaseSuffix}`,
  async () => {
    const { server, startPeer } = await withStoredBound('last', 'current');
    expect(await countEverywhere([server])).toBe(0);
    expect(await server.increment('another')).toBe(1);
    // The peer still runs the last release.
    const servers = [server, await startPeer()];
    await eventually(async () => {
      for (const each of servers) {
        expect((await each.get('/health')).status).toBe(200);
        expect((await each.read('default')).nodes.get('sync~difference')).toBe(995);
      }
    });
    expect(await countEverywhere(servers)).toBe(80);
    await agree(servers, 1080);
  },
);

test("every route for increments names a waiting counter in its refusal, and the client's other calls count meanwhile", async () => {
  const { server, startPeer } = await withStoredBound('current', 'current');
  for (const send of increments.slice(0, 3)) {
    const refused = await send(server);
    expect([refused.status, JSON.parse(refused.body)]).toEqual([
      503,
      { error: { code: 'unavailable', message: expect.stringContaining('lower bound'), keys: ['default'] } },
    ]);
  }
  const client = new CounterClient({ endpoints: `http://127.0.0.1:${server.port}` });
  const waiting: Promise<number>[] = [];
  for (let likes = 1; likes <= 20; likes++) {
    waiting.push(client.increment('default'));
    expect(await client.increment('likes')).toBe(likes);
  }
  await startPeer();
  await Promise.all(waiting);
  await client.close();
  expect(await countOf(server)).toBe(1020);
});

test.skipIf(!hasLastRelease).each<[Version, Version]>([
  ['last', 'current'],
  ['current', 'last'],
])(
  `the client of the %s version counts a batch with a waiting counter once, on a server of the %s version${lastReleaseSuffix}`,
  async (ofClient, ofServer) => {
    const { server, startPeer } = await withStoredBound(ofServer, ofServer);
    const Client = ofClient === 'current' ? CounterClient : lastClient();
    const statuses: number[] = [];
    const client = new Client({
      endpoints: `http://127.0.0.1:${server.port}`,
      async fetch(url, init) {
        const response = await fetch(url, init);
        statuses.push(response.status);
        return response;
      },
    });
    const values = Promise.all([client.increment('default'), client.increment('likes')]);
    await until(() => statuses.includes(503));
    await startPeer();
    expect(await values).toEqual([1001, 1]);
    await client.close();
  },
);
