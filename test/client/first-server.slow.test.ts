/** Tests calls with `once` and with the caller's own key on a cluster of real servers. first-server.test.ts has the details. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { CounterClient } from '../../src/client/client.ts';
import { until } from '../support/eventually.ts';
import { atEnd } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { agree, freePort, together } from '../support/process/servers.ts';

async function cluster() {
  const ports = [await freePort(), await freePort()] as const;
  const peers = ports.map((port) => `127.0.0.1:${port}`).join();
  const start = (port: number) =>
    startServer({ args: ['--port', String(port), '--node-id', `at-${port}`, '--peers', peers] });
  const servers = await Promise.all([start(ports[0]), start(ports[1])]);
  await together(servers);
  for (const server of servers) await until(async () => (await server.get('/health')).status === 200);
  const endpoints = ports.map((port) => `http://127.0.0.1:${port}`);
  /** Opens a client whose first health check of the first server is slow, so that ordinary calls begin elsewhere. */
  const open = (): CounterClient => {
    let checks = 0;
    const client = new CounterClient({
      endpoints,
      async fetch(url, init) {
        if (url === `${endpoints[0]}/health` && checks++ === 0) await sleep(50);
        return fetch(url, init);
      },
    });
    atEnd(() => client.close());
    return client;
  };
  return { servers, open };
}

test('new clients count a repeated visitor or key once, and each read includes all calls of its client', async () => {
  const { servers, open } = await cluster();
  for (let n = 0; n < 20; n++) {
    const client = open();
    const balance = client.balance(`k${n}`);
    expect(await balance.increment(1)).toBe(1);
    expect(await balance.increment(10, { once: 'ann' })).toBe(11);
    expect(await balance.decrement(1)).toBe(10);
    expect([await client.read(`k${n}`), await balance.read()]).toEqual([11, 10]);
    await client.increment('default', 1, { once: 'ann' });
    await client.increment('default', 1, { idempotencyKey: 'order-17' });
  }
  await agree(servers, 2);
});

test('every kind of read includes calls at two servers, although neither has received those of the other', async () => {
  const servers = await Promise.all(['a', 'b'].map((id) => startServer({ args: ['--node-id', id] })));
  const endpoints = servers.map(({ port }) => `http://127.0.0.1:${port}`);
  let hasCounted = false;
  const client = new CounterClient({
    endpoints,
    async fetch(url, init) {
      // The first server only passes a health check once the ordinary call has counted at the second.
      if (url === `${endpoints[0]}/health`) await until(() => hasCounted);
      return fetch(url, init);
    },
  });
  atEnd(() => client.close());
  await client.increment('likes/tea');
  hasCounted = true;
  await client.increment('likes/tea', 10, { idempotencyKey: 'order-17' });
  expect(await Promise.all(servers.map(async (each) => (await each.read('likes/tea')).value))).toEqual([
    10, 1,
  ]);
  expect(await client.read('likes/tea')).toBe(11);
  expect(await client.readMany(['likes/tea'])).toEqual(new Map([['likes/tea', 11]]));
  expect(await client.balance('likes/tea').decrement(2)).toBe(9);
});

test('after the first server has been removed, a call with its own key rejects with advice, and a like counts', async () => {
  const { servers, open } = await cluster();
  const [first, second] = servers;
  const running = open();
  await running.increment('orders', 1, { idempotencyKey: 'order-17' });
  await second.post('/remove-peer', { id: `at-${first.port}` });
  await until(async () => (await first.get('/health')).status === 503);
  for (const client of [running, open()]) {
    await expect(client.increment('orders', 1, { idempotencyKey: 'order-18' })).rejects.toMatchObject({
      code: 'removed',
      message: expect.stringContaining('put another server first'),
    });
    expect(await client.increment('likes', 1, { once: 'ann' })).toBe(1);
  }
});
