/**
 * Tests that a client works with one server at a time, so that its reads include its latest calls. The servers of these
 * tests never replicate, like a cluster in the moment after an increment. The time comes from Vitest's fake timers.
 */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type Counter, CounterClient } from '../../src/client/client.ts';
import { aborted, requestFrom } from './fake-server.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

class Member {
  state: 'up' | 'starting' | 'hanging' = 'up';
  reads = 0;
  readonly #totals = new Map<string, number>();

  async answer({ pathname, searchParams }: URL, init: RequestInit): Promise<Response> {
    if (init.method !== 'POST' && pathname !== '/health') this.reads++;
    if (this.state === 'hanging') return aborted(init.signal);
    if (this.state === 'starting') return Response.json({ error: { code: 'starting' } }, { status: 503 });
    if (pathname === '/health') return Response.json({ idempotency_window_s: 600 });
    if (init.method === 'POST') {
      const results = requestFrom(pathname, init).increments.map(({ key, amount }) => {
        this.#totals.set(key, this.#counter(key).value + amount);
        return { new_value: this.#counter(key).value };
      });
      return Response.json({ results });
    }
    if (pathname.startsWith('/counter/')) return Response.json(this.#counter(pathname.slice(9)));
    if (pathname === '/counters/values')
      return Response.json({ counters: searchParams.getAll('key').map((key) => this.#counter(key)) });
    return Response.json({ counters: [...this.#totals.keys()].map((key) => this.#counter(key)) });
  }

  #counter(key: string): Counter {
    return { key, value: this.#totals.get(key) ?? 0 };
  }
}

/** Lets time pass until the work is done. */
async function finished<Result>(work: Promise<Result>): Promise<Result> {
  const settled: unknown[] = [];
  void Promise.allSettled([work]).then((results) => settled.push(results));
  while (settled.length === 0) await vi.advanceTimersByTimeAsync(10);
  return work;
}

/** Creates a client that has added 1 to `k` at the second server, before the first server became healthy. */
async function atSecondServer() {
  const [first, second] = [new Member(), new Member()];
  const client = new CounterClient({
    endpoints: ['http://first', 'http://second'],
    fetch: (address, init) =>
      (address.startsWith('http://first') ? first : second).answer(new URL(address), init),
  });
  first.state = 'starting';
  await finished(client.increment('k'));
  first.state = 'up';
  return { client, first, second };
}

describe.each([{ once: 'ann' }, { idempotencyKey: 'order-17' }])(
  'after a call with %j at the first server,',
  (options) => {
    test('every kind of read includes that call and later plain calls, and only asks the first server', async () => {
      const { client, first, second } = await atSecondServer();
      await finished(client.increment('k', 10, options));
      await finished(client.increment('k', 100));
      const listed: Counter[] = [];
      for await (const counter of client.list()) listed.push(counter);
      expect([await client.read('k'), await client.readMany(['k']), listed]).toEqual([
        110,
        new Map([['k', 110]]),
        [{ key: 'k', value: 110 }],
      ]);
      expect([first.reads, second.reads]).toEqual([3, 0]);
    });

    test('every method of a balance includes that call, and reads once', async () => {
      const { client, first, second } = await atSecondServer();
      const balance = client.balance('b');
      expect(await finished(balance.increment(10, options))).toBe(10);
      expect([await finished(balance.decrement(1)), await balance.read()]).toEqual([9, 9]);
      expect([first.reads, second.reads]).toEqual([2, 1]);
    });

    test('reads return to the first server, although they had left it', async () => {
      const { client, first } = await atSecondServer();
      await finished(client.increment('b', 10, options));
      first.state = 'starting';
      expect(await finished(client.read('b'))).toBe(0);
      first.state = 'up';
      await finished(client.increment('b', 10, { once: 'bob' }));
      expect(await client.read('b')).toBe(20);
    });

    test('only one read waits for the first server if it begins to hang', async () => {
      const { client, first } = await atSecondServer();
      await finished(client.increment('k', 10, options));
      first.state = 'hanging';
      expect([await finished(client.read('k')), await client.read('k'), first.reads]).toEqual([1, 1, 1]);
    });
  },
);
