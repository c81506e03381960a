/** Tests real servers that an operator removes from their cluster with `POST /remove-peer`. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { errorOf } from '../../../support/http/api-error.ts';
import { objectFrom } from '../../../support/json.ts';
import { endAll } from '../../../support/process/program.ts';
import { type ServerProcess, jsonOf } from '../../../support/process/server-process.ts';
import { eventually } from '../../../support/eventually.ts';
import {
  add,
  addressOf,
  agree,
  allPeersOf,
  beaconHeard,
  countsOf,
  peersOf,
  together,
  trio,
} from '../../../support/process/servers.ts';

afterEach(endAll);

let a: ServerProcess;
let b: ServerProcess;
let c: ServerProcess;

beforeEach(async () => {
  [a, b, c] = await trio();
});

/** Returns the expected peers of a, b and c while c is removed. */
const apart = (): string[][] => [[addressOf(b)], [addressOf(a)], []];

test('a removed server refuses increments and stays out of all peer lists despite its beacons, until it is registered again', async () => {
  const all = [a, b, c];
  await Promise.all(all.map((server) => add(server, 10)));
  await eventually(async () => expect(await countsOf(all)).toEqual([30, 30, 30]));
  const answer = objectFrom(jsonOf(await a.post('/remove-peer', { id: addressOf(c) })));
  expect(answer).toEqual({ id: addressOf(c), node_id: 'c', peers: [addressOf(b)] });
  await eventually(async () => expect(await allPeersOf(all)).toEqual(apart()));

  await Promise.all([a, b].map((server) => add(server)));
  expect(errorOf(await c.post('/increment'))).toBe('503 removed');
  await agree([a, b], 32);
  const heard = await Promise.all([beaconHeard(a, c), beaconHeard(b, c)]);
  let isOut = true;
  await eventually(async () => {
    const [ofA = [], ofB = [], ofC = []] = await allPeersOf(all);
    isOut &&= ofC.length === 0 && ![...ofA, ...ofB].includes(addressOf(c));
    const [byA, byB] = await Promise.all([beaconHeard(a, c), beaconHeard(b, c)]);
    expect(Math.min(byA - heard[0], byB - heard[1])).toBeGreaterThanOrEqual(3);
  });
  expect(isOut).toBe(true);
  await eventually(async () => expect(await allPeersOf(all)).toEqual(apart()));
  expect([...(await c.sync('default')).values()]).toEqual([10, 10, 10]);

  await eventually(async () => expect((await b.post('/register', { id: addressOf(c) })).status).toBe(200));
  await together(all);
  await eventually(async () => expect(await countsOf(all)).toEqual([32, 32, 32]));
  await eventually(async () => expect((await c.get('/health')).status).toBe(200));
  expect(await add(c)).toBe(33);
  await eventually(async () => expect(await countsOf(all)).toEqual([33, 33, 33]));
});

test('a server that is removed while it is down stays removed after all servers restart, until it is registered again', async () => {
  await add(c, 10);
  await agree([a, b, c], 10);
  await c.kill('SIGKILL');
  await together([a, b]);
  expect((await a.post('/remove-peer', { id: addressOf(c) })).status).toBe(200);
  await eventually(async () => expect((await b.get('/discovery')).body).toContain('"state":"removed"'));
  const address = addressOf(c);
  const isOut = (server: ServerProcess): Promise<unknown> =>
    server.until(() => /removed from its cluster/.exec(server.stderr));
  c = c.again();
  await isOut(c);

  await Promise.all([a, b, c].map((server) => server.kill('SIGKILL')));
  [a, b] = await Promise.all([a.restart(), b.restart()]);
  c = c.again();
  await isOut(c);
  expect(await peersOf(a)).toEqual([addressOf(b)]);
  expect(c.stderr).not.toContain('"serving');

  await eventually(async () => expect((await b.post('/register', { id: address })).status).toBe(200));
  await c.serving();
  await together([a, b, c]);
  await agree([a, b, c], 10);
});
