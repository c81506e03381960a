/** Tests real servers that are down for a while, and come back with or without their data. */
import assert from 'node:assert';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { endAll } from '../../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { eventually } from '../../../support/eventually.ts';
import {
  CLUSTER,
  add,
  addressOf,
  agree,
  countOf,
  countsOf,
  freePort,
  peersOf,
  together,
  trio,
} from '../../../support/process/servers.ts';

afterEach(endAll);

describe('a server of a cluster that is killed with SIGKILL', () => {
  let a: ServerProcess;
  let b: ServerProcess;
  let c: ServerProcess;
  beforeEach(async () => {
    [a, b, c] = await trio();
    await Promise.all([add(a, 1), add(b, 10), add(c, 100)]);
    await agree([a, b, c], 111);
    // A server saves its peers in the background. Without them and without discovery, it finds nobody after a restart.
    await eventually(() =>
      assert(readFileSync(join(c.dataDir, 'cluster.json'), 'utf8').includes(addressOf(a))),
    );
    await c.kill('SIGKILL');
  });

  test('is dropped from the peers of the others, and rejoins and catches up after a restart', async () => {
    await together([a, b]);
    await add(a, 1000);
    c = await c.restart();
    await together([a, b, c]);
    await eventually(async () => expect(await countsOf([a, b, c])).toEqual([1111, 1111, 1111]));
    await add(c, 10_000);
    await eventually(async () => expect(await countsOf([a, b, c])).toEqual([11_111, 11_111, 11_111]));
  });

  test('and restarted at once is a peer again, and its increments reach the others', async () => {
    c = await c.restart();
    await add(c, 1000);
    await eventually(async () => expect(await countsOf([a, b, c])).toEqual([1111, 1111, 1111]));
    await together([a, b, c]);
  });

  test('and restarted on another port is a peer at the new address only', async () => {
    const port = await freePort();
    c = await c.restart({ env: { DISABLE_DISCOVERY: '1' }, args: [...CLUSTER, '--port', String(port)] });
    await add(c, 1000);
    await together([a, b, c]);
    await eventually(async () => expect(await countsOf([a, b, c])).toEqual([1111, 1111, 1111]));
  });
});

test('a server that is suspended with SIGSTOP is dropped from the peers, and rejoins and catches up after SIGCONT', async () => {
  const [a, b, c] = await trio();
  process.kill(c.pid, 'SIGSTOP');
  await together([a, b]);
  await add(a, 5);
  process.kill(c.pid, 'SIGCONT');
  await together([a, b, c]);
  await agree([a, b, c], 5);
  expect(await add(c, 5)).toBe(10);
  await agree([a, b, c], 10);
});

describe('three servers configured as each other’s peers', () => {
  /** Each server gets the same node id and port at every start. */
  let ids: readonly string[];
  let ports: readonly number[];
  let servers: ServerProcess[];

  const startAt = (index: number): Promise<ServerProcess> => {
    const peers = ports.filter((_, other) => other !== index).map((port) => `127.0.0.1:${port}`);
    const args = ['--node-id', ids[index] ?? '', '--port', String(ports[index]), '--peers', peers.join()];
    return startServer({ args });
  };

  beforeEach(async () => {
    ids = ['a', 'b', 'c'];
    ports = [await freePort(), await freePort(), await freePort()];
    servers = await Promise.all(ids.map((_, index) => startAt(index)));
    await together(servers);
  });

  test('keep an exact sum when one of them loses its disk three times, and counts under a new replica id each time', async () => {
    let sum = 0;
    for (let loss = 0; loss < 3; loss++) {
      await Promise.all(servers.map((server, index) => add(server, 10 ** index)));
      sum += 111;
      await eventually(async () => expect(await countsOf(servers)).toEqual([sum, sum, sum]));
      const [, , lost] = servers;
      await lost?.kill('SIGKILL');
      rmSync(lost?.dataDir ?? '', { recursive: true });
      const back = await startAt(2);
      servers = [...servers.slice(0, 2), back];
      // The server may not have received any of its earlier counts yet.
      await add(back, 100_000);
      sum += 100_000;
      await together(servers);
      await eventually(async () => expect(await countsOf(servers)).toEqual([sum, sum, sum]));
    }
    const [a, b, c] = await Promise.all(servers.map((server) => server.read('default')));
    expect([b?.nodes, c?.nodes]).toEqual([a?.nodes, a?.nodes]);
    const names = [...(a?.nodes.keys() ?? [])].map((name) => name.replace(/~[a-z][0-9a-z]{5}$/, '~'));
    expect(names).toEqual(['a~', 'b~', 'c~', 'c~', 'c~', 'c~']);
  });

  test('recover all counts from the remaining server when two of them lose their disks at once', async () => {
    await Promise.all(servers.map((server) => add(server, 5)));
    await eventually(async () => expect(await countsOf(servers)).toEqual([15, 15, 15]));
    const [a, ...lost] = servers;
    for (const server of lost) {
      await server.kill('SIGKILL');
      rmSync(server.dataDir, { recursive: true });
    }
    servers = a === undefined ? [] : [a, ...(await Promise.all([startAt(1), startAt(2)]))];
    await Promise.all(servers.map((server) => add(server)));
    await eventually(async () => expect(await countsOf(servers)).toEqual([18, 18, 18]));
  });

  test('agree on all counts after all three restart, including an increment that only one of them had', async () => {
    await Promise.all(servers.map((server) => add(server)));
    await eventually(async () => expect(await countsOf(servers)).toEqual([3, 3, 3]));
    const [a, b, c] = servers;
    if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
    await b.kill('SIGTERM');
    await c.kill('SIGTERM');
    await eventually(async () => expect(await peersOf(a)).toEqual([]));
    await add(a, 10);
    await a.kill('SIGKILL');
    servers = await Promise.all([a.restart(), b.restart(), c.restart()]);
    await eventually(async () => expect(await countsOf(servers)).toEqual([13, 13, 13]));
    await together(servers);
    expect(await countOf(servers[0] ?? a)).toBe(13);
    expect(servers.map(addressOf)).toEqual(ports.map((port) => `127.0.0.1:${port}`));
  });
});
