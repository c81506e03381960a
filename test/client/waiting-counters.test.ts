/** Tests that a counter which a server tells to wait delays only its own increments, in virtual time. */
import * as fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import type { FakeSettings, Fate } from './fake-server.ts';
import { begin } from './fake-setup.ts';

const NAMED = [{ name: 'first-server' }, { name: 'other-server' }];

/** Creates a client whose first server refuses the counters in `keys`. */
function withWaiting(keys: readonly string[], servers: readonly FakeSettings[] = NAMED) {
  const client = begin({ servers, maxWaiting: 10_000 });
  const { server } = client;
  for (const key of keys) server.waiting.add(key);
  /** Lists each request as the number in its idempotency key, followed by its counters. */
  const requests = () =>
    server.asked.map(({ id, keys: sent }) => `${/;n=(\d+)/.exec(id)?.[1]} ${sent.join('')}`);
  return { ...client, requests };
}

describe.each<[string, (n: number) => object, FakeSettings]>([
  ['ordinary calls', () => ({}), { name: 'first-server' }],
  ['calls with once', (n) => ({ once: `${n}` }), { name: 'first-server' }],
  ['calls with once and no idempotency key', (n) => ({ once: `${n}` }), {}],
  ['calls with their own keys', (n) => ({ idempotencyKey: `${n}` }), { name: 'first-server' }],
])('%s', (_, optionsOf, settings) => {
  test('for other counters are not delayed, and those for the waiting counter count once after the wait', async () => {
    const { clock, server, add, pass, timed } = withWaiting(['w'], [settings]);
    const waiting: Promise<unknown>[] = [];
    for (let n = 1; n <= 100; n++) {
      waiting.push(add('w', 1, optionsOf(-n)));
      const [value, durationMs] = await timed(add('a', 1, optionsOf(n)));
      expect([value, durationMs < 5]).toEqual([n, true]);
      await pass(100);
    }
    // New calls for the waiting counter cause no requests.
    expect(server.asked.filter(({ keys }) => keys.includes('w')).length).toBeLessThan(15);
    server.waiting.clear();
    expect((await clock.run(Promise.all(waiting))).every(Number.isSafeInteger)).toBe(true);
    expect([server.value('w'), server.value('a')]).toEqual([100, 100]);
  });
});

test('the waiting counters of a batch get a new idempotency key only after the others have counted under the old key', async () => {
  const { clock, add, pass, requests } = withWaiting(['v', 'w']);
  await clock.run(Promise.race(['v', 'a', 'w', 'b'].map((key) => add(key))));
  await pass(1500);
  expect(requests()).toEqual(['1 vawb', '1 ab', '2 vw', '2 vw']);
});

test.each([[['w']], [['w', 'a']]])(
  'a delayed copy of the refused batch %j counts nothing twice if it arrives after the wait',
  async (keys) => {
    const { clock, server, platform, add, pass } = withWaiting(['w']);
    const request = vi.spyOn(platform, 'request');
    const calls = Promise.all(keys.map((key) => add(key)));
    await pass(100);
    server.waiting.clear();
    const [url = '', init = {}] = request.mock.calls.find(([, { method }]) => method === 'POST') ?? [];
    await clock.run(platform.request(url, init));
    const ones = keys.map(() => 1);
    expect([await clock.run(calls), keys.map((key) => server.value(key))]).toEqual([ones, ones]);
  },
);

test('many batches that wait for different counters hold up no other call, and their retries are spread out', async () => {
  const keys = Array.from({ length: 2000 }, (_, n) => `w${n}`);
  const { server, add, pass, timed } = withWaiting(keys);
  for (const key of keys) {
    void add(key);
    await pass(2);
  }
  expect(await timed(add('a'))).toEqual([1, expect.toSatisfy((durationMs: number) => durationMs < 5)]);
  await pass(20_000);
  const before = server.asked.length;
  await pass(20_000);
  expect((server.asked.length - before) / 20).toBeLessThanOrEqual(200);
});

test('a batch that waits does not add the delay for collecting calls to other calls, or move them to another server', async () => {
  const { server, add, pass, timed } = withWaiting(['w']);
  void add('w');
  await pass(100);
  expect([await timed(add('a')), server.value('a')]).toEqual([[1, 1], 1]);
});

test('a waiting part lets the other parts of a refused batch go first', async () => {
  const { add, timed } = withWaiting(['w']);
  void add('w');
  expect(await timed(Promise.all([add('line\nbreak'), add('a')]))).toEqual([['invalid_key', 1], 7]);
});

test('a lost response does not make the other counters of a batch wait', async () => {
  const { server, add, timed } = withWaiting(['w']);
  server.fates.push('no answer');
  void add('w');
  const [value, durationMs] = await timed(add('a'));
  expect([value, durationMs < 100]).toEqual([1, true]);
});

test('a held call that times out rejects with unavailable and the refusal as its cause, and never counts', async () => {
  const { clock, server, sender, add, pass } = withWaiting(['w']);
  const first = add('w');
  await pass(100);
  await expect(clock.run(sender.increment('w', 5, { timeoutMs: 3000 }))).rejects.toMatchObject({
    code: 'unavailable',
    cause: { code: 'unavailable', message: 'no' },
  });
  server.waiting.clear();
  await clock.run(first);
  await pass(60_000);
  expect(server.value('w')).toBe(1);
});

test('a held call with once is not sent under the idempotency key of the held call before it', async () => {
  const { clock, server, add, pass } = withWaiting(['w']);
  const calls = [add('w')];
  for (const options of [{ once: 'ann', idempotencyKey: 'order-17' }, { once: 'bob' }]) {
    await pass(100);
    calls.push(add('w', 1, options));
  }
  await pass(100);
  server.waiting.clear();
  await clock.run(Promise.all(calls));
  const withOwnKey = server.asked.filter(({ id }) => id === 'order-17');
  expect([withOwnKey.map(({ keys }) => keys), server.value('w')]).toEqual([[['w']], 3]);
});

test('held calls are sent when the time for the retries of the first call has run out', async () => {
  const { clock, server, add, pass } = withWaiting(['w'], [{ windowS: 10 }]);
  const first = add('w');
  await pass(100);
  const held = add('w', 5, { timeoutMs: 60_000 });
  expect(await clock.run(first)).toBe('unavailable');
  server.waiting.clear();
  expect(await clock.run(held)).toBe(5);
});

test('held calls go to another server if the server that has refused their counter stops answering', async () => {
  const { clock, server, other, add, pass } = withWaiting(['w']);
  void add('w');
  await pass(100);
  const held = add('w', 5, { timeoutMs: 5000 });
  await pass(100);
  server.outage = 'no request';
  expect([await clock.run(held), other.value('w')]).toEqual([5, 5]);
});

test('when the page is left, held calls are sent in a request of their own', async () => {
  const { server, platform, add, pass, requests } = withWaiting(['w']);
  void add('w');
  await pass(100);
  for (const key of 'wabcdefghijklmno') void add(key);
  await Promise.resolve();
  server.asked.length = 0;
  platform.pageHide();
  expect(requests().filter((request) => request.includes('w'))).toEqual(['10 w']);
});

test('closing waits for a waiting batch whose call has timed out', async () => {
  const { clock, server, pool, sender, add } = withWaiting(['w']);
  expect(await clock.run(add('w', 1, { timeoutMs: 100 }))).toBe('unknown');
  server.waiting.clear();
  pool.closing.abort();
  await clock.run(sender.flush());
  expect(server.value('w')).toBe(1);
});

test('a refusal that names no counter of the batch is retried like any temporary refusal', async () => {
  const { server, add, timed, requests } = withWaiting([]);
  server.fates.push({ status: 503, code: 'unavailable', keys: ['other'] });
  const [value, durationMs] = await timed(add('a'));
  expect([value, requests()]).toEqual([1, ['1 a', '1 a']]);
  // The retry waits for a backoff.
  expect(durationMs).toBeGreaterThan(10);
});

test('with random faults and waiting counters, no call counts twice, and every call that resolves has counted', async () => {
  const anyCall = fc.record({
    key: fc.constantFrom('v', 'w', 'w', 'a', 'b', 'line\nbreak'),
    hasVisitor: fc.boolean(),
    pauseMs: fc.constantFrom(0, 0, 0, 2, 700),
  });
  const anyFate = fc.oneof(
    fc.constantFrom<Fate>('whole', 'whole', 'no answer', 'no request', 'no connection'),
    fc.record({ status: fc.constantFrom(403, 413, 429, 502), isCounted: fc.boolean() }),
  );
  const calls = fc.array(anyCall, { maxLength: 20, size: 'max' });
  const property = fc.asyncProperty(calls, fc.array(anyFate), fc.nat(3000), async (all, fates, waitMs) => {
    const { clock, server, other, add, pass } = withWaiting(['v', 'w']);
    other.fates = server.fates = [...fates];
    clock.after(waitMs, () => server.waiting.delete('v'));
    clock.after(2 * waitMs, () => server.waiting.clear());
    const pending: Promise<number | string>[] = [];
    for (const [n, { key, hasVisitor, pauseMs }] of all.entries()) {
      pending.push(add(key, 1, hasVisitor ? { once: `${n}` } : {}));
      if (pauseMs > 0) await pass(pauseMs);
    }
    const outcomes = await clock.run(Promise.all(pending));
    await pass(600_000);
    for (const key of ['v', 'w', 'a', 'b']) {
      const own = outcomes.filter((_, n) => all[n]?.key === key);
      const total = server.value(key) + other.value(key);
      expect(total).toBeGreaterThanOrEqual(own.filter((each) => typeof each === 'number').length);
      expect(total).toBeLessThanOrEqual(
        own.filter((each) => /^(\d+|unknown|http_\d+)$/.test(`${each}`)).length,
      );
    }
  });
  await fc.assert(property, { numRuns: 300, seed: Number(process.env['FUZZ_SEED'] ?? 1) });
});
