/** Tests what a server logs when its peers join, return, move or are removed. */
import { expect, test } from 'vitest';
import { everybodyElse, peersOf, SimCluster, type SimServer } from '../../support/cluster/sim-cluster.ts';

const about = (server: SimServer, nodeId: string): string[] =>
  server.logs.filter((line) => line.includes(nodeId) && !line.includes('does not answer'));

test('logs that a new peer "has joined", and that it "is back" after it was unreachable', async () => {
  const sim = new SimCluster();
  const [a, b] = await sim.startAll(2);
  if (a === undefined || b === undefined) throw new Error('there are two');
  expect(about(a, 'node-2')).toEqual([`node-2 at ${b.address} has joined`]);
  sim.cutOff(b);
  await sim.pass(60_000);
  expect(a.logs).toContainEqual(expect.stringContaining(`${b.address} does not answer`));
  sim.heal();
  await sim.pass(60_000);
  expect(about(a, 'node-2').at(-1)).toBe(`node-2 at ${b.address} is back`);
});

test('logs the new and the old address of a peer that restarts at another address', async () => {
  const sim = new SimCluster();
  const [a, b] = await sim.startAll(2);
  if (a === undefined || b === undefined) throw new Error('there are two');
  const moved = b.restart({ host: '10.0.0.99' });
  moved.cluster.addConfiguredPeer(a.address);
  await sim.pass(60_000);
  expect(about(a, 'node-2').at(-1)).toBe(`node-2 is reached at ${moved.address} instead of ${b.address}`);
});

test('the other servers log that a removed peer has been registered again and is back', async () => {
  const sim = new SimCluster();
  const all = await sim.startAll(3);
  const [a, b, c] = all;
  if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
  void a.cluster.remove(b.address);
  await sim.pass(5000);
  await sim.run(a.cluster.register(b.address));
  await sim.pass(60_000);
  expect(peersOf(all)).toEqual(everybodyElse(all));
  for (const server of [a, c]) {
    expect(about(server, 'node-2')).toContain(`node-2 at ${b.address} has been registered again`);
    expect(about(server, 'node-2').at(-1)).toBe(`node-2 at ${b.address} is back`);
  }
});

test('the other servers log the removal of a peer that is down', async () => {
  const sim = new SimCluster();
  const [a, b, c] = await sim.startAll(3);
  if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
  b.die();
  await sim.pass(60_000);
  void a.cluster.remove(b.address);
  await sim.pass(5000);
  for (const server of [a, c]) {
    expect(about(server, 'node-2').at(-1)).toBe(`node-2 at ${b.address} has been removed`);
  }
});

test('a removed server warns once that it refuses increments, and once more after a restart', async () => {
  const sim = new SimCluster();
  const [a, b] = await sim.startAll(3);
  if (a === undefined || b === undefined) throw new Error('there are three');
  void a.cluster.remove(b.address);
  await sim.pass(600_000);
  const warning =
    'this server has been removed from its cluster and refuses increments: to bring it back, send its address to POST /register on another server';
  expect(b.warnings).toEqual([warning]);
  const again = b.restart();
  await sim.pass(600_000);
  expect(again.warnings).toEqual([warning]);
});
