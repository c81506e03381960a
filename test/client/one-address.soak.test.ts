/**
 * Tests the client against several servers behind one address, such as that of a Kubernetes Service. Each server has
 * its own disk, and the servers are killed in turn.
 */
import { type Socket, connect, createServer } from 'node:net';
import { setTimeout as pass } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { CounterClient, CounterError } from '../../src/client/client.ts';
import { systemRandom } from '../../src/common/runtime/system.ts';
import { pick } from '../../src/common/sim/random.ts';
import { eventually, until } from '../support/eventually.ts';
import { listen } from '../support/http/proxy.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { freePort } from '../support/process/servers.ts';
import { scaled } from '../support/suite.ts';

/** Each of the three servers is killed at least twice. */
const KILLS = scaled(20, 6);
const CLIENTS = 8;

/** Starts a load balancer that forwards each connection to a random ready server. Resolves with its address. */
function balancer(ready: () => readonly ServerProcess[]): Promise<string> {
  const server = createServer((socket) => {
    const end = (one: Socket, other: Socket): void =>
      void one.on('error', () => {}).on('close', () => other.destroy());
    const [first] = ready();
    if (first === undefined) return void socket.on('error', () => {}).destroy();
    const target = connect({ port: pick(systemRandom, ready()).port, host: '127.0.0.1' });
    end(socket, target);
    end(target, socket);
    socket.pipe(target).pipe(socket);
  });
  return listen(server);
}

test('while servers behind a load balancer are killed, every acknowledged increment counts once, and only increments in flight have an unknown outcome', async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const peers = ports.map((port) => `127.0.0.1:${port}`).join();
  const servers = await Promise.all(
    ports.map((port, index) =>
      startServer({
        args: ['--port', `${port}`, '--node-id', `pod-${index}`, '--peers', peers],
        env: { CLUSTER_KEY: 'the-key-of-these-servers' },
      }),
    ),
  );
  const ready = new Set(servers);
  const address = await balancer(() => [...ready]);
  const client = new CounterClient({ endpoints: `http://${address}` });
  let acknowledged = 0;
  let unknown = 0;
  const counting = new AbortController();
  const count = async (): Promise<void> => {
    while (!counting.signal.aborted) {
      try {
        await client.increment('k');
        acknowledged++;
      } catch (error) {
        if (!(error instanceof CounterError && error.code === 'unknown')) throw error;
        unknown++;
      }
    }
  };
  const untilAcknowledged = (least: number) => until(() => acknowledged > least);
  const clients = Promise.all(Array.from({ length: CLIENTS }, count));
  for (let kill = 0; kill < KILLS; kill++) {
    await pass(200);
    // On a busy machine, the client can otherwise spend the whole test in its backoff after the first kill.
    await untilAcknowledged(50 * (kill + 1));
    const index = kill % servers.length;
    const server = servers[index];
    if (server === undefined) continue;
    ready.delete(server);
    await server.kill('SIGKILL');
    const again = await server.restart();
    servers[index] = again;
    ready.add(again);
  }
  counting.abort();
  await clients;
  await client.close();
  await eventually(async () => {
    const values = await Promise.all(servers.map(async (server) => (await server.read('k')).value));
    expect(new Set(values).size).toBe(1);
    expect(values[0]).toBeGreaterThanOrEqual(acknowledged);
    expect(values[0]).toBeLessThanOrEqual(acknowledged + unknown);
  });
  // A kill can only affect the increments in flight, and each of the CLIENTS loops has one at a time.
  expect(unknown).toBeLessThanOrEqual(KILLS * CLIENTS);
  expect(acknowledged).toBeGreaterThan(50 * KILLS);
});
