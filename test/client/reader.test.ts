/** Tests the timeouts of reads, lists and watches against servers that never respond, in virtual time. */
import { expect, test } from 'vitest';
import type { HttpResponse } from '../../src/client/platform.ts';
import { Pool } from '../../src/client/pool.ts';
import { pages, readValue } from '../../src/client/reader.ts';
import { watchCounters } from '../../src/client/watch.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { FakePlatform } from './fake-server.ts';

const COUNTER = { key: 'a', value: 1 };
/** A response that answers both a read and a list. */
const TEXT = JSON.stringify({ ...COUNTER, counters: [COUNTER], next_cursor: null });

/** Creates a pool of servers that never respond, except that the last server responds while `last.isWell` is true. */
function begin(servers: number, isWell: boolean) {
  const clock = new VirtualClock();
  const platform = new FakePlatform(clock, []);
  const last = { isWell };
  platform.request = async (url, { signal }): Promise<HttpResponse> => {
    if (last.isWell && url.startsWith(`http://${servers}/`)) {
      const { body } = new Response('event: reset\nid: 1\ndata: {}\n\n');
      return { status: 200, headers: new Headers(), body, text: async () => TEXT };
    }
    return new Promise((_, reject) => {
      signal?.addEventListener('abort', () => reject(new TypeError('aborted')));
    });
  };
  const urls = Array.from({ length: servers }, (_, n) => `http://${n + 1}`);
  return { clock, last, pool: new Pool(urls, undefined, platform) };
}

const calls: [name: string, call: (pool: Pool, timeoutMs: number) => Promise<unknown>][] = [
  ['a read', (pool, timeoutMs) => readValue(pool, 'a', { timeoutMs })],
  ['a list', (pool, timeoutMs) => pages(pool, '', { timeoutMs }).next()],
  ['a watch', (pool, timeoutMs) => watchCounters(pool, '', { timeoutMs }).next()],
];

test.each(calls)('%s rejects with unavailable within its timeout if no server responds', async (_, call) => {
  for (const servers of [1, 3]) {
    const { clock, pool } = begin(servers, false);
    await expect(clock.run(call(pool, 5000))).rejects.toMatchObject({ code: 'unavailable' });
    expect(clock.nowMs()).toBeLessThanOrEqual(5000);
    expect(clock.nowMs()).toBeGreaterThan(4000);
  }
});

test.each(calls)(
  '%s succeeds within its timeout if only the last of three servers responds',
  async (_, call) => {
    const { clock, pool } = begin(3, true);
    await expect(clock.run(call(pool, 5000))).resolves.toBeDefined();
    expect(clock.nowMs()).toBeLessThan(5000);
  },
);

test('a watch that has received its first event outlasts its timeout, and resumes after an outage of ten minutes', async () => {
  const { clock, last, pool } = begin(1, true);
  const watch = watchCounters(pool, '', { timeoutMs: 500 });
  await clock.run(watch.next());
  last.isWell = false;
  clock.after(600_000, () => (last.isWell = true));
  expect(await clock.run(watch.next())).toEqual({ done: false, value: { key: 'a', value: 1 } });
  expect(clock.nowMs()).toBeGreaterThan(600_000);
});
