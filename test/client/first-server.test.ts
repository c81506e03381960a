/** Tests which server gets a call with `once` or with the caller's own idempotency key, in virtual time. */
import { describe, expect, test } from 'vitest';
import { FakeStore, type Fate } from './fake-server.ts';
import { begin } from './fake-setup.ts';

const NAMED = [{ name: 'first-server' }, { name: 'other-server' }];
const ONCE = { once: 'ann' };
const OWN_KEY = { idempotencyKey: 'order-17' };
const REMOVED = { status: 503, body: '{"status":"out"}' };
const OUTAGES: readonly Fate[] = [
  'no connection',
  'no request',
  'silence',
  { status: 503, code: 'starting' },
];

const cluster = (options?: Parameters<typeof begin>[0]) => begin({ servers: NAMED, ...options });

describe.each([ONCE, OWN_KEY, { ...ONCE, ...OWN_KEY }])('a call with %j', (options) => {
  test('goes to the first server although another server answers sooner, and does not hold up a plain call', async () => {
    const { clock, server, other, add, timed } = cluster();
    server.delayMs = 500;
    const call = add('a', 1, options);
    expect(await timed(add('b'))).toEqual([1, 52]);
    expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
  });

  test.each(OUTAGES)(
    'goes to the first server right after an outage (%j) has moved plain calls',
    async (outage) => {
      const { clock, server, other, add, pass } = cluster();
      server.outage = outage;
      await clock.run(add('b'));
      await pass(60_000);
      server.outage = undefined;
      expect([await clock.run(add('a', 1, options)), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
    },
  );

  test('makes the first server the usual server when it counts, until that server fails', async () => {
    const { clock, server, other, add } = cluster();
    server.delayMs = 120;
    await clock.run(add('a'));
    await clock.run(add('a', 10, options));
    expect(await clock.run(add('a', 100))).toBe(110);
    server.outage = 'no connection';
    await clock.run(add('a', 1000));
    expect([server.value('a'), other.value('a')]).toEqual([110, 1001]);
  });

  test('does not make the first server the usual server if that server refuses it', async () => {
    const { clock, server, other, add } = cluster();
    server.delayMs = 120;
    await clock.run(add('a'));
    expect(await clock.run(add('line\nbreak', 1, options))).toBe('invalid_key');
    expect([await clock.run(add('a')), other.value('a')]).toEqual([2, 2]);
  });

  test('does not lead plain calls to a first server that has begun to hang', async () => {
    const { clock, server, add, pass, timed } = cluster();
    server.delayMs = 120;
    await clock.run(add('b'));
    await pass(200);
    server.outage = 'silence';
    void add('a', 1, options);
    await pass(100);
    expect(await timed(add('b'))).toEqual([2, 4]);
  });

  test.each(OUTAGES)(
    'fails over without delay on etcd, if the first server has never been healthy (%j)',
    async (outage) => {
      const shared = { scope: 'store', store: new FakeStore() } as const;
      const { server, add, timed } = begin({ servers: [shared, shared] });
      server.outage = outage;
      expect(await timed(add('a', 1, options))).toEqual([1, 2]);
    },
  );

  test('goes to the first server when the page is left before any health check of that server has ended', async () => {
    const { clock, server, other, platform, add } = cluster({ isPage: true });
    server.delayMs = 500;
    await clock.run(add('b'));
    const call = add('a', 1, options);
    await Promise.resolve();
    platform.pageHide();
    expect([server.asked.length, await clock.run(call), other.value('a')]).toEqual([1, 1, 0]);
  });

  test.each(OUTAGES)(
    'waits during an outage of the first server (%j), and holds up no plain call',
    async (outage) => {
      const { clock, server, other, add, pass, timed } = cluster();
      server.outage = outage;
      const calls = Array.from({ length: 10 }, () => add('a', 1, options));
      await pass(60_000);
      expect(await timed(add('b'))).toEqual([1, 1]);
      server.outage = undefined;
      await clock.run(Promise.all(calls));
      expect([server.value('a'), other.value('a')]).toEqual([1, 0]);
    },
  );

  describe.each(OUTAGES)('during an outage of all servers (%j)', (outage) => {
    test.each(['is new', 'has used the first server', 'has used the other server'])(
      'waits for the first server, with backoff, although the other server returns sooner, if the client %s',
      async (history) => {
        const { clock, server, other, add, pass } = cluster();
        if (history === 'has used the other server') server.outage = 'no connection';
        if (history !== 'is new') await clock.run(add('b'));
        await pass(1000);
        server.outage = other.outage = outage;
        const call = add('a', 1, options);
        await pass(10_000);
        other.outage = undefined;
        await pass(10_000);
        server.outage = undefined;
        expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
        expect(server.checks + other.checks).toBeLessThan(30);
      },
    );
  });

  test('has a limit of maxWaiting that is separate from that of plain calls', async () => {
    const { clock, server, other, add, pass } = cluster({ maxWaiting: 2 });
    server.outage = other.outage = 'no connection';
    const calls = [options, {}, options, {}, ONCE, OWN_KEY, {}].map((each) => add('a', 1, each));
    await pass(1000);
    other.outage = undefined;
    await pass(10_000);
    calls.push(add('a'));
    await pass(1000);
    server.outage = undefined;
    const refused = 'too_many_waiting';
    expect(await clock.run(Promise.all(calls))).toEqual([1, 2, 1, 2, refused, refused, refused, 3]);
    expect(await clock.run(add('a', 1, options))).toBe(1);
  });

  test('is dropped if it times out before its request turns out to have found no connection', async () => {
    const { clock, server, pool, sender, add, pass, timed } = cluster();
    await clock.run(add('b'));
    server.outage = 'no connection';
    server.delayMs = 10_000;
    const calls = [3000, 12_000].map((timeoutMs) => add('a', 1, { ...options, timeoutMs }));
    expect(await clock.run(Promise.all(calls))).toEqual(['unknown', 'unavailable']);
    await pass(20_000);
    const { checks } = server;
    await pass(60_000);
    expect(server.checks).toBe(checks);
    pool.closing.abort();
    expect(await timed(sender.flush())).toEqual([undefined, 0]);
  });

  test('fails over on etcd if the client has to check the other servers again', async () => {
    const shared = { scope: 'store', store: new FakeStore() } as const;
    const { clock, server, other, add } = begin({ servers: [shared, shared] });
    other.outage = 'no connection';
    await clock.run(add('b'));
    [server.outage, other.outage] = ['no connection', undefined];
    expect(await clock.run(add('a', 1, { ...options, timeoutMs: 1000 }))).toBe(1);
  });

  test('does not lead the client to the first server on etcd', async () => {
    const shared = { scope: 'store', store: new FakeStore() } as const;
    const { clock, server, add, pass } = begin({ servers: [shared, shared] });
    server.delayMs = 20;
    await clock.run(add('a', 1, options));
    await pass(100);
    await clock.run(add('b'));
    expect(server.asked).toEqual([]);
  });

  test('delays the end of closing until the first server has counted it', async () => {
    const { clock, server, pool, sender, add, pass } = cluster();
    server.outage = 'no connection';
    void add('a', 1, options);
    await pass(1000);
    clock.after(5000, () => (server.outage = undefined));
    pool.closing.abort();
    await clock.run(sender.flush());
    expect(server.value('a')).toBe(1);
  });

  test('does not make plain calls wait for the Retry-After of the first server', async () => {
    const { server, other, add, pass, timed } = cluster();
    server.outage = { status: 503, retryAfterS: 300 };
    void add('a', 1, options);
    await pass(100);
    other.fates.push('no connection');
    expect((await timed(add('b')))[1]).toBeLessThan(100);
  });

  test('goes to no other server if the first one refuses the connection, or if the page is left', async () => {
    const { clock, server, other, platform, add, pass } = cluster();
    await clock.run(add('b'));
    server.outage = 'no connection';
    void add('a', 1, options);
    await pass(1000);
    platform.pageHide();
    await pass(1000);
    expect(other.asked).toEqual([]);
  });

  test('rejects with unavailable, advice and the error of the first server when it times out, and the checks then end', async () => {
    const { clock, server, sender, add, pass } = cluster({ timeoutMs: 1000 });
    server.outage = 'no connection';
    await clock.run(add('b'));
    await expect(clock.run(sender.increment('a', 1, options))).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(/does not count.* http:\/\/server-1, .* put another server first/),
      cause: { message: 'http://server-1 does not answer' },
    });
    const { checks } = server;
    await pass(60_000);
    expect(server.checks).toBe(checks);
  });

  test.each([
    ['the client has one endpoint', [{}]],
    ['the servers are on etcd', [{ scope: 'store' }, { scope: 'store' }]],
  ] as const)('times out without advice about the first endpoint if %s', async (_, settings) => {
    const { clock, servers, sender, add } = begin({ servers: settings, timeoutMs: 1000 });
    await clock.run(add('b'));
    for (const server of servers) server.outage = 'no connection';
    await expect(clock.run(sender.increment('a', 1, options))).rejects.toThrow(/does not count$/);
  });

  test.each(['before the client starts', 'while the client uses it'])(
    'rejects with advice if the first server is removed %s',
    async (when) => {
      const { clock, server, other, sender, add } = cluster({ timeoutMs: 60_000 });
      if (when === 'while the client uses it') await clock.run(add('b'));
      server.health = REMOVED;
      server.fates.push({ status: 503, code: 'removed' });
      await expect(clock.run(sender.increment('a', 1, options))).rejects.toMatchObject({
        code: 'removed',
        message: expect.stringMatching(/http:\/\/server-1 .* put another server first/),
      });
      expect(other.asked).toEqual([]);
    },
  );

  test('rejects if the first server refuses its health check, and a later call checks that server again', async () => {
    const { clock, server, add } = cluster({ timeoutMs: 60_000 });
    server.health = { status: 404 };
    expect(await clock.run(add('a', 1, options))).toBe('http_404');
    server.health = 'whole';
    expect(await clock.run(add('a', 1, options))).toBe(1);
  });

  test('fails over on etcd if the first server refuses its health check before another server has answered', async () => {
    const { clock, server, other, add } = begin({ servers: [{ scope: 'store' }, { scope: 'store' }] });
    server.health = { status: 404 };
    other.delayMs = 20;
    expect(await clock.run(add('a', 1, options))).toBe(1);
  });
});

describe('a call with once', () => {
  test('stays at the first server if another increment gets its batch refused and split', async () => {
    const { clock, server, other, add } = cluster();
    server.delayMs = 120;
    await clock.run(add('plain'));
    const keys = ['a', 'b', 'c', 'd', 'e'];
    await clock.run(Promise.all([...keys, 'line\nbreak'].map((key) => add(key, 1, ONCE))));
    expect(keys.map((key) => [server.value(key), other.value(key)])).toEqual(keys.map(() => [1, 0]));
  });

  test('stays at the first server if it is held while its counter has to wait', async () => {
    const { clock, server, other, add, pass } = cluster();
    server.delayMs = 120;
    await clock.run(add('plain'));
    server.waiting.add('w');
    const calls: Promise<unknown>[] = [];
    for (const once of ['ann', 'bob']) {
      calls.push(add('w', 1, { once }));
      await pass(1000);
    }
    server.waiting.clear();
    await clock.run(Promise.all(calls));
    expect([server.value('w'), other.value('w')]).toEqual([2, 0]);
  });

  test('stays at the first server if its request is refused with removed, but a proxy answers the health checks', async () => {
    const { clock, server, other, add } = cluster({ timeoutMs: 1000 });
    server.fates = Array.from({ length: 1000 }, () => ({ status: 503, code: 'removed' }));
    expect([await clock.run(add('a', 1, ONCE)), other.asked]).toEqual([expect.any(String), []]);
  });

  test('is not held up by a long queue of calls with their own keys', async () => {
    const { add, timed } = cluster();
    for (let n = 0; n < 900; n++) void add('orders', 1, { idempotencyKey: `order-${n}` });
    const [, durationMs] = await timed(Promise.all([add('a', 1, ONCE), add('b')]));
    expect(durationMs).toBeLessThan(5);
  });
});

describe('a plain call of a new client', () => {
  test.each([
    { firstMs: 40, counts: [1, 0], durationMs: 80 },
    { firstMs: 50, counts: [1, 0], durationMs: 100 },
    { firstMs: 52, counts: [0, 1], durationMs: 52 },
  ])(
    'waits up to 50 ms for the first server after another member has answered: %j',
    async ({ firstMs, counts, durationMs }) => {
      const { server, other, add, timed } = cluster();
      server.delayMs = firstMs;
      expect(await timed(add('a'))).toEqual([1, durationMs]);
      expect([server.value('a'), other.value('a')]).toEqual(counts);
    },
  );

  test('waits no longer because a third member answers during the wait', async () => {
    const { servers, add, timed } = begin({ servers: [...NAMED, { name: 'third-server' }] });
    for (const [index, delayMs] of [500, 1, 40].entries()) Object.assign(servers[index] ?? {}, { delayMs });
    expect(await timed(add('a'))).toEqual([1, 52]);
  });

  test('does not count the wait from a health check that has failed', async () => {
    const { clock, servers, server, other, add } = begin({ servers: [...NAMED, { name: 'third-server' }] });
    for (const third of servers.slice(2)) third.outage = 'no connection';
    [server.delayMs, other.delayMs] = [100, 60];
    expect([await clock.run(add('a')), server.value('a')]).toEqual([1, 1]);
  });

  test('stops waiting as soon as the first server has failed its health check', async () => {
    const { server, add, timed } = cluster();
    server.outage = 'no connection';
    server.delayMs = 10;
    expect(await timed(add('a'))).toEqual([1, 11]);
  });

  test('is the only call that waits for a first server that hangs', async () => {
    const { server, add, timed } = cluster();
    server.outage = 'silence';
    expect(await timed(add('a'))).toEqual([1, 52]);
    expect(await timed(add('a'))).toEqual([2, 1]);
  });

  test('does not wait for the first server on etcd', async () => {
    const shared = { scope: 'store', store: new FakeStore() } as const;
    const { server, add, timed } = begin({ servers: [shared, shared] });
    server.delayMs = 20;
    expect([await timed(add('a')), server.asked]).toEqual([[1, 2], []]);
  });

  test('goes to the member that has answered if the page is left during the wait', async () => {
    const { clock, server, other, platform, add, pass } = cluster({ isPage: true });
    server.outage = 'silence';
    const call = add('a');
    await pass(10);
    platform.pageHide();
    expect([await clock.run(call), other.value('a')]).toEqual([1, 1]);
  });
});

test('a plain call goes to the usual server when the page is left, although the first server has not failed', async () => {
  const { clock, server, other, platform, add } = cluster({ isPage: true });
  server.delayMs = 500;
  await clock.run(add('b'));
  const call = add('a');
  await Promise.resolve();
  platform.pageHide();
  expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 0, 1]);
});

test.each([{}, ONCE, OWN_KEY])(
  'closing does not wait for a server if the only call, with %j, has timed out before it was sent',
  async (options) => {
    const { clock, server, other, pool, sender, add, timed } = cluster();
    server.outage = other.outage = 'no connection';
    expect(await clock.run(add('a', 1, { ...options, timeoutMs: 100 }))).toBe('unavailable');
    pool.closing.abort();
    expect(await timed(sender.flush())).toEqual([undefined, 0]);
  },
);

test('a plain call that the first server counts late does not lead the client back to that server', async () => {
  const { clock, server, other, add, pass } = cluster();
  await clock.run(add('a'));
  server.outage = 'no request';
  const late = add('a');
  await pass(100);
  await clock.run(add('b'));
  server.outage = undefined;
  await clock.run(late);
  expect([await clock.run(add('b')), other.value('b')]).toEqual([2, 2]);
});

test('a client that uses neither option stays with the server that answered first, and does not check the first server again', async () => {
  const { clock, server, other, add, pass } = cluster();
  server.outage = 'no connection';
  await clock.run(add('a'));
  server.outage = undefined;
  await pass(60_000);
  expect([await clock.run(add('a')), other.value('a'), server.checks]).toEqual([2, 2, 1]);
});
