/** Tests that the server saves an operator's changes to the cluster on disk before it acknowledges them. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { Connection, type Reply, requestText } from '../../support/http/connection.ts';
import { type HttpServerFixture, openHttpServer, openStore } from '../../support/http/http-server.ts';
import { SimCluster, type SimServer } from '../../support/cluster/sim-cluster.ts';

let sim: SimCluster;
let a: SimServer;
let b: SimServer;
let fixture: HttpServerFixture;
beforeEach(async () => {
  sim = new SimCluster();
  [a, b] = [sim.start(), sim.start()];
  a.cluster.addConfiguredPeer(b.address);
  await sim.pass(10_000);
  fixture = await openHttpServer();
  fixture.server.serve({ store: await openStore(), cluster: a.cluster, state: 'serving' });
});
afterEach(() => fixture.server.close());

async function ask(method: string, path: string, body?: object): Promise<Reply> {
  const connection = await Connection.open(fixture.port);
  const headers = { 'content-type': 'application/json' };
  const reply = await connection.ask(requestText(method, path, headers, JSON.stringify(body)));
  connection.close();
  return reply;
}

/** Advances the cluster's virtual time until `work` settles. */
async function inTime<T>(work: Promise<T>): Promise<T> {
  const state = { isPending: true };
  work.finally(() => (state.isPending = false)).catch(() => {});
  // HTTP requests need real time, so each step also waits for a real request.
  while (state.isPending) await sim.pass(10).then(() => ask('GET', '/peers'));
  return work;
}

test.each(['/remove-peer', '/register'])(
  'POST %s responds only after the change has been saved on disk',
  async (path) => {
    const events: string[] = [];
    let release = (): void => {};
    const released = new Promise<void>((resolve) => (release = resolve));
    const isSaving = new Promise<void>((resolve) => {
      a.beforeSaving = () => {
        resolve();
        return released;
      };
    });
    const answered = ask('POST', path, { id: b.address }).then(({ status }) => {
      events.push('answered');
      return status;
    });
    await inTime(isSaving);
    // If the server did not wait for the disk, its response would arrive before the response to this request.
    expect((await ask('GET', '/peers')).status).toBe(200);
    events.push('saved');
    release();
    expect(await inTime(answered)).toBe(200);
    expect(events).toEqual(['saved', 'answered']);
  },
);

test('if saving the removal of a peer fails, the removal takes effect but returns 503 unknown_outcome, and a retry saves it', async () => {
  a.beforeSaving = () => Promise.reject(new Error('EIO'));
  const { status, body } = await inTime(ask('POST', '/remove-peer', { id: b.address }));
  expect(status).toBe(503);
  expect(body).toContain('"code":"unknown_outcome"');
  expect((await ask('GET', '/peers')).body).toBe('[]');
  a.beforeSaving = () => Promise.resolve();
  expect((await inTime(ask('POST', '/remove-peer', { id: b.address }))).status).toBe(200);
  expect(a.remembered.removals.get('node-2')?.removed).toBe(true);
});
