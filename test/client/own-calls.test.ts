/**
 * Tests that reads include the client's own calls if two servers have counted them. The servers of these tests never
 * replicate, like a cluster in the moment after an increment. The time comes from Vitest's fake timers.
 */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type Counter, CounterClient } from '../../src/client/client.ts';
import { mergeResponses } from '../../src/client/merge-responses.ts';
import { aborted, requestFrom } from './fake-server.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const PAGE = 3;

class Member {
  state: 'up' | 'starting' | 'hanging' = 'up';
  reads = 0;
  readonly #name: string;
  readonly #totals = new Map<string, number>();

  constructor(name: string) {
    this.#name = name;
  }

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
    const keys = [...this.#totals.keys()]
      .toSorted()
      .filter((key) => key > (searchParams.get('cursor') ?? ''));
    return Response.json({
      counters: keys.slice(0, PAGE).map((key) => this.#counter(key)),
      next_cursor: keys.length > PAGE ? keys[PAGE - 1] : null,
    });
  }

  #counter(key: string) {
    const value = this.#totals.get(key) ?? 0;
    return { key, value, nodes: { [this.#name]: value } };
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
  const [first, second] = [new Member('first'), new Member('second')];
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
    test('reads include the calls that have counted at either server', async () => {
      const { client } = await atSecondServer();
      await finished(Promise.all([client.increment('k', 10, options), client.increment('a/b', 5)]));
      await finished(client.increment('k', 100));
      expect([await client.read('k'), await client.read('a/b')]).toEqual([111, 5]);
      expect([...(await client.readMany(['k', 'none', 'a/b']))]).toEqual([
        ['k', 111],
        ['none', 0],
        ['a/b', 5],
      ]);
    });

    test('every method of a balance includes the calls that have counted at either server', async () => {
      const { client } = await atSecondServer();
      const balance = client.balance('k');
      expect(await finished(balance.decrement(3))).toBe(-2);
      expect(await finished(balance.increment(10, options))).toBe(8);
      expect([await finished(balance.decrement(1)), await balance.read()]).toEqual([7, 7]);
    });
  },
);

test.each([
  ['abcdef', 'cz'],
  ['cz', 'abcdef'],
  ['aceg', 'bdfh'],
  ['abcde', 'vwxyz'],
  ['vwxyz', 'abcde'],
  ['acdef', 'abxyz'],
])(
  'a list has each counter once and in order, if %s have counted at one server and %s at the other',
  async (before, after) => {
    const { client } = await atSecondServer();
    for (const key of before) await finished(client.increment(key));
    for (const key of after) await finished(client.increment(key, 1, { once: 'ann' }));
    const listed: Counter[] = [];
    for await (const counter of client.list()) listed.push(counter);
    const calls = `k${before}${after}`.split('').toSorted();
    expect(listed).toEqual(
      [...new Set(calls)].map((key) => ({ key, value: calls.filter((each) => each === key).length })),
    );
  },
);

describe('the first server, if it is not the usual server,', () => {
  async function afterLike() {
    const setup = await atSecondServer();
    await finished(setup.client.increment('k', 10, { once: 'ann' }));
    return setup;
  }

  test('is only asked for 30 s after it has counted a call', async () => {
    const { client, first, second } = await afterLike();
    await vi.advanceTimersByTimeAsync(29_000);
    await client.read('k');
    await vi.advanceTimersByTimeAsync(1000);
    await client.read('k');
    expect([first.reads, second.reads]).toEqual([1, 2]);
  });

  test('delays one read by 2 s if it hangs, and is not asked again', async () => {
    const { client, first } = await afterLike();
    first.state = 'hanging';
    const startMs = Date.now();
    expect([await finished(client.read('k')), await finished(client.read('k'))]).toEqual([1, 1]);
    expect([Math.round((Date.now() - startMs) / 1000), first.reads]).toEqual([2, 1]);
  });

  test('is still asked after a read has been aborted while it was waiting for that server', async () => {
    const { client, first } = await afterLike();
    first.state = 'hanging';
    const controller = new AbortController();
    setTimeout(() => controller.abort(new Error('enough')), 100);
    await expect(finished(client.read('k', { signal: controller.signal }))).rejects.toThrow('enough');
    first.state = 'up';
    expect(await client.read('k')).toBe(11);
  });

  test('does not fail a read if it refuses that read', async () => {
    const { client, first } = await afterLike();
    first.state = 'starting';
    expect(await client.read('k')).toBe(1);
  });

  test('does not lead reads back to a usual server that hangs by counting a call, and is asked once for each read', async () => {
    const { client, first, second } = await afterLike();
    second.state = 'hanging';
    await finished(client.read('k'));
    await finished(client.increment('k', 10, { once: 'bob' }));
    first.reads = second.reads = 0;
    expect([await finished(client.read('k')), first.reads, second.reads]).toEqual([20, 1, 0]);
  });
});

test('a change of a balance resolves if the first server fails right after it has counted that change', async () => {
  const { client, first, second } = await atSecondServer();
  const answer = first.answer.bind(first);
  first.answer = async (url, init) => {
    const response = await answer(url, init);
    if (init.method === 'POST') first.state = second.state = 'starting';
    return response;
  };
  expect(await finished(client.balance('k').increment(10, { once: 'ann' }))).toBe(10);
});

test.each<[string, object, object, number]>([
  [
    'takes the larger total of each node',
    { value: 7, nodes: { a: 5, b: 2 } },
    { value: 7, nodes: { a: 4, b: 3 } },
    8,
  ],
  ['adds nothing to a lower bound', { value: 100, nodes: { a: 5 } }, { value: 3, nodes: { b: 3 } }, 100],
  [
    'does not add a total whose name V8 can garble',
    { value: 5, nodes: { '"': 5 } },
    { value: 5, nodes: { '\\': 5 } },
    5,
  ],
])('merging two responses %s', (_, one, other, value) => {
  expect(mergeResponses({ key: 'k', ...one }, { key: 'k', ...other })).toEqual({ key: 'k', value });
});
