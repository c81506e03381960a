/** Tests `Pool.sleep`, with which the client waits between attempts, in virtual time. */
import { expect, test } from 'vitest';
import { Pool } from '../../src/client/pool.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { FakePlatform } from './fake-server.ts';

test.each<[string, (abort: AbortController, pool: Pool) => void, number]>([
  ['waits for the full delay if nothing interrupts it', () => {}, 5000],
  [
    'ends early when its signal is aborted',
    (abort, { platform }) => void platform.after(10, () => abort.abort()),
    10,
  ],
  [
    'ends early when the pool is woken, as it is when the visitor leaves the page',
    (_, pool) => void pool.platform.after(10, () => pool.wake()),
    10,
  ],
  ['ends immediately if its signal is already aborted', (abort) => abort.abort(), 0],
])('Pool.sleep %s', async (_, happens, durationMs) => {
  const clock = new VirtualClock();
  const pool = new Pool(['http://server'], undefined, new FakePlatform(clock, []));
  const abort = new AbortController();
  happens(abort, pool);
  await clock.run(pool.sleep(5000, abort.signal));
  expect(clock.nowMs()).toBe(durationMs);
});
