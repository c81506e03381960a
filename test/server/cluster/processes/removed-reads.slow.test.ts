/** Tests what a real server answers after it has been removed from its cluster. */
import { beforeAll, expect, test } from 'vitest';
import { CounterClient } from '../../../../src/client/client.ts';
import { routes } from '../../../../src/server/http/routes.ts';
import { eventually } from '../../../support/eventually.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import { EventStream } from '../../../support/http/event-stream.ts';
import type { ServerProcess } from '../../../support/process/server-process.ts';
import { addressOf, deaf, together } from '../../../support/process/servers.ts';

async function pair(): Promise<{ staying: ServerProcess; leaving: ServerProcess }> {
  const staying = await deaf('a');
  const leaving = await deaf('b', '--peers', addressOf(staying), '--count-views', 'likes');
  await together([staying, leaving]);
  await leaving.increment('likes', 5);
  return { staying, leaving };
}

async function remove(leaving: ServerProcess, by: ServerProcess): Promise<void> {
  await by.post('/remove-peer', { id: addressOf(leaving) });
  await leaving.until(() => /can be stopped/.exec(leaving.stderr));
}

let removed: ServerProcess;
beforeAll(async () => {
  const { staying, leaving } = await pair();
  await remove(leaving, staying);
  removed = leaving;
});

/** The routes that show no values, and those with which an operator watches the server or saves its counts. */
const STAYING = new Map([
  ...['/', '/robots.txt', '/openapi.json', '/peers', '/discovery'].map((path) => [path, 200] as const),
  ...['/backup', '/counter/sync/{key}', '/metrics'].map((path) => [path, 200] as const),
  ['/health', 503],
  ['/slots', 501],
]);

test.each(routes.filter(({ method }) => method === 'GET').map(({ path }) => path))(
  'a removed server refuses GET and HEAD %s with 503, unless that route is listed as an exception',
  async (path) => {
    const target = path.replace('{key}', 'likes').replace(/values$/, 'values?key=likes');
    const [got, head] = [await removed.get(target), await removed.ask('HEAD', target)];
    const status = STAYING.get(path) ?? 503;
    expect([got.status, head.status]).toEqual([status, status]);
    expect(got.body.includes('"code":"removed"')).toBe(!STAYING.has(path));
  },
);

test('a removed server does not show its count in the response to a sync that would change nothing', async () => {
  expect(errorOf(await removed.post('/sync', { count: 0 }))).toBe('503 removed');
});

test('a server ends its open watches when it is removed, and serves reads again once it is registered', async () => {
  const { staying, leaving } = await pair();
  const stream = await EventStream.open(leaving.port);
  expect((await stream.next())?.type).toBe('reset');
  await remove(leaving, staying);
  expect(await stream.next()).toBeUndefined();
  await staying.increment('likes', 100);
  await staying.post('/register', { id: addressOf(leaving) });
  await eventually(async () => expect((await leaving.read('likes')).value).toBe(105));
});

test('a client that lists a removed server first reads and watches the current value at the other server', async () => {
  const { staying, leaving } = await pair();
  const client = new CounterClient({
    endpoints: [leaving, staying].map((each) => `http://${addressOf(each)}`),
  });
  const watch = client.watch('likes');
  expect([await client.read('likes'), (await watch.next()).value?.value]).toEqual([5, 5]);
  await remove(leaving, staying);
  await staying.increment('likes', 100);
  expect([await client.read('likes'), (await watch.next()).value?.value]).toEqual([105, 105]);
  await client.close();
});
