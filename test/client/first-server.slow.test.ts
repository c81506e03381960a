/** Tests calls with `once` and with the caller's own key on a cluster of real servers. first-server.test.ts has the details. */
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
  const open = (): CounterClient => {
    const client = new CounterClient({ endpoints });
    atEnd(() => client.close());
    return client;
  };
  return { servers, open };
}

test('visitors and keys that keep returning count once, while each server is stopped or killed in turn', async () => {
  const { servers, open } = await cluster();
  const running = open();
  const repeat = (): Promise<number[]> =>
    Promise.all(
      [running, open()].flatMap((client) => [
        client.increment('default', 1, { once: 'ann' }),
        client.increment('default', 1, { idempotencyKey: 'order-17' }),
      ]),
    );
  await repeat();
  let current = [...servers];
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    for (const [index, server] of current.entries()) {
      await server.kill(signal);
      const repeats = repeat();
      await open().increment('plain');
      current = current.with(index, await server.restart());
      expect(await repeats).toEqual([2, 2, 2, 2]);
      await until(async () => (await current[index]?.get('/health'))?.status === 200);
    }
  }
  await agree(current, 2);
});

test('after the first server has been removed, calls with once or their own key reject with advice, and plain calls count', async () => {
  const { servers, open } = await cluster();
  const [first, second] = servers;
  const running = open();
  await running.increment('orders', 1, { idempotencyKey: 'order-17' });
  await second.post('/remove-peer', { id: `at-${first.port}` });
  await until(async () => (await first.get('/health')).status === 503);
  for (const client of [running, open()]) {
    for (const options of [{ idempotencyKey: 'order-18' }, { once: 'ann' }]) {
      await expect(client.increment('orders', 1, options)).rejects.toMatchObject({
        code: 'removed',
        message: expect.stringContaining('put another server first'),
      });
    }
    expect(await client.increment(client === running ? 'views' : 'clicks')).toBe(1);
  }
});
