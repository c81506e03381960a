/** Runs the example in docs/cluster.md of standalone servers that `/sync` has kept level, and that then form a cluster. */
import { expect, test } from 'vitest';
import type { ServerProcess } from '../support/process/server-process.ts';
import { add, addressOf, agree, deaf, together } from '../support/process/servers.ts';
import { eventually } from '../support/eventually.ts';

/** Resolves with a stopped server that has counted 20, and shows 60. */
async function level(nodeId: string): Promise<ServerProcess> {
  const server = await deaf(nodeId);
  await add(server, 20);
  await server.post('/sync', { count: 60 });
  await server.kill('SIGTERM');
  return server;
}

const join = (server: ServerProcess, peers: readonly ServerProcess[]): Promise<ServerProcess> =>
  server.restart({ args: ['--port', String(server.port), '--peers', peers.map(addressOf).join()] });

/** Resolves when the bound has been converted, which an increment has to wait for. */
const addOne = (server: ServerProcess): Promise<number> => eventually(() => add(server, 1));

test('three servers that start one after the other, each with all the others in --peers, keep their value', async () => {
  const [a, b, c] = await Promise.all([level('a'), level('b'), level('c')]);
  const first = [await join(a, [b, c]), await join(b, [a, c])];
  await together(first);
  const last = await join(c, [a, b]);
  expect(await addOne(last)).toBe(60 + 1);
  await agree([...first, last], 60 + 1);
});

test('the counts of a server that joins after the conversion add on top', async () => {
  const [a, b, c] = await Promise.all([level('a'), level('b'), level('c')]);
  const first = await Promise.all([join(a, [b]), join(b, [a])]);
  expect(await addOne(first[0])).toBe(60 + 1);
  await agree([...first, await join(c, [a, b])], 80 + 1);
});
