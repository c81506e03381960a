/** Runs a server with a store in the process of a test, for the tests of connections. */
import { expect, onTestFinished } from 'vitest';
import type { ServerOptions, Timeouts } from '../../../src/server/http/server.ts';
import { eventually } from '../eventually.ts';
import { lastResponse } from './api-error.ts';
import { exchange, requestText } from './connection.ts';
import { openHttpServer, openStore } from './http-server.ts';
import { type Address, type Transport, tlsFor } from './transport.ts';

/** Starts an HTTP server with a store, which is closed when the test has finished. */
export async function serveInProcess(
  transport: Transport,
  timeouts: Partial<Timeouts> = {},
  options: Partial<ServerOptions> = {},
) {
  const [{ server, port, errors }, store] = await Promise.all([
    openHttpServer(timeouts, { ...options, tls: tlsFor(transport) }),
    openStore(),
  ]);
  server.serve({ store, cluster: undefined, state: 'serving' });
  onTestFinished(async () => {
    await server.close();
    await store.close();
  });
  return { server, store, errors, address: { port, transport } };
}

/** Timeouts that are longer than any test, so that they cannot close a connection that the server has overlooked. */
export const NO_TIMEOUTS = { headMs: 600_000, requestMs: 600_000, idleMs: 600_000, stallMs: 600_000 };

export const metricsAt = async (address: Address): Promise<string> =>
  lastResponse(await exchange(address, requestText('GET', '/metrics', { connection: 'close' }))).body;

/** Waits until the server has no watcher, and no connection other than the one that asks for the metrics. */
export const expectAllFreed = (address: Address): Promise<void> =>
  eventually(async () => {
    const gauges = (await metricsAt(address)).match(/^g_counter_(?:connections|watchers) .*/gm);
    expect(gauges?.toSorted()).toEqual(['g_counter_connections 1', 'g_counter_watchers 0']);
  });
