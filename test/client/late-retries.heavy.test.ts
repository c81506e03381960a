/**
 * Tests the client's deadline for retries together with the deadline of a server on etcd, with the default window.
 *
 * The client may retry until the last quarter of the window begins, and the server may hold an attempt for a quarter of
 * the window. If either side takes longer, a retry can reach the log after its key has expired.
 */
import { expect, test } from 'vitest';
import { CounterError } from '../../src/client/counter-error.ts';
import type { HttpResponse } from '../../src/client/platform.ts';
import { Pool } from '../../src/client/pool.ts';
import { Sender } from '../../src/client/sender.ts';
import { Gate } from '../../src/common/sim/process-clock.ts';
import { streams } from '../../src/common/sim/random.ts';
import { serverOptionsFrom } from '../../src/server/commands/server-options.ts';
import { errorStatusOf } from '../../src/server/http/errors.ts';
import { ApiError } from '../../src/server/store/api-error.ts';
import { SHARED_OWNER } from '../../src/server/store/key-owners.ts';
import { watchForPauses } from '../../src/server/store/pauses.ts';
import { idempotencyFor } from '../../src/server/store/retries.ts';
import { EtcdSite, LIMITS, type SiteServer } from '../support/etcd/etcd-site.ts';
import { aborted, FakePlatform, requestFrom, response } from './fake-server.ts';

const windowMs = serverOptionsFrom([], {}).idempotencyWindowMs;
const limits = { ...LIMITS, windowMs };
const HEALTH = JSON.stringify({ idempotency_scope: 'store', idempotency_window_s: windowMs / 1000 });

/** Passes a request to a store, in place of the server's HTTP layer, which cannot run in virtual time. */
async function serve({ store }: SiteServer, path: string, init: RequestInit): Promise<HttpResponse> {
  const request = requestFrom(path, init);
  const increments = request.increments.map(({ key, amount }) => ({ key, amount }));
  const idempotency = idempotencyFor(
    { key: request.id, owner: SHARED_OWNER, route: 'one', increments },
    { owners: new Set(), lastRemovalMs: -Infinity },
  );
  try {
    const { values } = await store.increment(increments, idempotency);
    return response(200, JSON.stringify({ new_value: values[0] }));
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    const { status, headers } = errorStatusOf(error);
    return response(status, JSON.stringify({ error: { code: error.code } }), headers);
  }
}

/**
 * Makes one call, whose first attempt counts and loses its response. The client is then offline for `offlineMs`. Its next
 * retry reaches a server just as that server is paused, and waits there until the key has only just expired.
 */
async function callAfterOutage(offlineMs: number, random: () => number) {
  const site = new EtcdSite();
  const gate = new Gate();
  const clock = gate.behind(site.clock);
  const healthy = await site.open({ limits });
  const paused = await site.open({
    limits,
    clock,
    pauses: watchForPauses(clock, () => clock.nowMs()),
    afterThisTurn: (task) => void clock.after(0, task),
  });
  const startMs = site.clock.nowMs();
  let attempts = 0;
  let held: Promise<HttpResponse> | undefined;

  const platform = new FakePlatform(site.clock, []);
  platform.random = random;
  platform.uniqueId = () => '1234567890-1234567890-1234567890-1234567890';
  platform.request = async (url, init) => {
    const path = new URL(url).pathname;
    if (path === '/health') return response(200, HEALTH);
    if (attempts++ === 0) await serve(healthy, path, init);
    if (site.clock.nowMs() - startMs < offlineMs) throw new TypeError('the network is down');
    if (held !== undefined) return serve(healthy, path, init);
    gate.close();
    held = new Promise((resolve) => gate.pass(() => resolve(serve(paused, path, init))));
    return Promise.race([held, aborted(init.signal)]);
  };
  const call = new Sender(new Pool(['http://balancer'], undefined, platform), 1)
    .increment('orders', 1, {})
    .catch((error: unknown) => (error instanceof CounterError ? error.code : error));

  await site.pass(windowMs + 100);
  // The log's time only advances with its entries.
  await healthy.client.add('other');
  gate.open();
  const [outcome] = await site.clock.run(Promise.all([call, held]));
  const { value } = await site.clock.run(healthy.store.read('orders'));
  return { outcome, value, wasHeld: held !== undefined };
}

test('a call counts once on etcd, however late its last retry comes, if that retry waits in a paused server', async () => {
  const random = streams(Number(process.env['FUZZ_SEED'] ?? 1))('client');
  const after = (offlineS: number) => callAfterOutage(1000 * offlineS, () => random.next());
  expect(await after(420)).toEqual({ outcome: 1, value: 1, wasHeld: true });
  expect(await after(444)).toMatchObject({ value: 1, wasHeld: true });
  // Retries are up to 5 s apart, so it takes several calls to get a retry close to each side of the deadline.
  for (let offlineS = 446; offlineS <= 452; offlineS += 0.25)
    expect(await after(offlineS), `after ${offlineS} s`).toMatchObject({ value: 1 });
  expect(await after(480)).toEqual({ outcome: 'unknown', value: 1, wasHeld: false });
});
