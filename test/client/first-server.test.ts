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
  test('goes to the first server although another server answers sooner, and does not delay an ordinary call', async () => {
    const { clock, server, other, add, timed } = cluster();
    server.delayMs = 500;
    const call = add('a', 1, options);
    expect(await timed(add('b'))).toEqual([1, 2]);
    expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
  });

  test.each(OUTAGES)(
    'goes to the first server right after an outage (%j) has moved ordinary calls',
    async (outage) => {
      const { clock, server, other, add, pass } = cluster();
      server.outage = outage;
      await clock.run(add('b'));
      await pass(60_000);
      server.outage = undefined;
      expect([await clock.run(add('a', 1, options)), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
    },
  );

  test.each(['before', 'after'])(
    'leaves ordinary calls at a nearer server, if the first of them is made %s it',
    async (when) => {
      const { clock, server, add, timed } = cluster();
      server.delayMs = 120;
      if (when === 'before') await clock.run(add('b'));
      await clock.run(add('a', 1, options));
      expect(await timed(add('c'))).toEqual([1, 1]);
      server.outage = 'silence';
      expect(await timed(add('c'))).toEqual([2, 1]);
    },
  );

  test('does not lead ordinary calls to a first server that has begun to hang', async () => {
    const { clock, server, add, pass, timed } = cluster();
    server.delayMs = 5;
    await clock.run(add('b'));
    await pass(100);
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
});

describe('a call with once', () => {
  test.each<Fate>(['no connection', 'no request', REMOVED, { status: 404 }])(
    'fails over as soon as another server has passed a health check, and the first server has then failed one with %j',
    async (outage) => {
      const { server, other, add, timed } = cluster();
      server.outage = outage;
      expect([await timed(add('a', 1, ONCE)), other.value('a')]).toEqual([[1, 3], 1]);
    },
  );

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

  test('fails over if its request is refused with removed, even if a proxy answers the health checks of the first server', async () => {
    const { server, other, add, timed } = cluster();
    server.fates = Array.from({ length: 100 }, () => ({ status: 503, code: 'removed' }));
    expect([await timed(add('a', 1, ONCE)), other.value('a')]).toEqual([[1, 3], 1]);
  });

  describe.each(OUTAGES)('during an outage of all servers (%j)', (outage) => {
    test.each([
      'is new',
      'has only used the first server',
      'has only used the other server',
      'has used both servers',
    ])('waits for the first server, with backoff, if the client %s', async (history) => {
      const { clock, server, other, add, pass } = cluster();
      server.delayMs = 20;
      if (history === 'has only used the first server') other.outage = 'no connection';
      if (history === 'has only used the other server') server.outage = 'no connection';
      if (history !== 'is new') await clock.run(add('b'));
      await pass(1000);
      server.outage = other.outage = outage;
      const call = add('a', 1, ONCE);
      await pass(10_000);
      server.outage = other.outage = undefined;
      expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
      expect(server.checks + other.checks).toBeLessThan(30);
    });

    test('fails over when only another server comes back', async () => {
      const { clock, server, other, add, pass } = cluster();
      server.outage = other.outage = outage;
      const call = add('a', 1, ONCE);
      await pass(10_000);
      other.outage = undefined;
      expect([await clock.run(call), other.value('a')]).toEqual([1, 1]);
    });
  });

  test('does not fail over because its own request found no connection while the client was offline', async () => {
    const { clock, server, other, add, pass } = cluster();
    other.outage = 'no connection';
    await clock.run(add('b'));
    server.outage = 'no connection';
    const call = add('a', 1, ONCE);
    await pass(10);
    server.delayMs = 500;
    server.outage = other.outage = undefined;
    expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
  });

  test('fails over without delay while ordinary calls keep the other server busy', async () => {
    const { server, other, add, pass } = cluster();
    server.outage = 'no connection';
    for (let n = 0; n < 20; n++) {
      void add('b');
      if (n === 10) void add('a', 1, ONCE);
      await pass(5);
    }
    expect(other.value('a')).toBe(1);
  });

  test('waits 2 s for a first server that hangs, and further calls wait 250 ms until that server has answered', async () => {
    const { server, add, timed } = cluster();
    const like = async (once: string) => (await timed(add('a', 1, { once })))[1];
    server.outage = 'silence';
    expect([await like('ann'), await like('bob'), await like('cat')]).toEqual([2002, 252, 252]);
    server.outage = undefined;
    expect([await like('dan'), server.value('a')]).toEqual([3, 1]);
    server.outage = 'no connection';
    await like('eve');
    server.outage = 'silence';
    expect(await like('fay')).toBe(2002);
  });

  test('goes to a distant first server although another call has a short timeout', async () => {
    const { clock, server, other, add } = cluster();
    server.delayMs = 150;
    await clock.run(Promise.all([add('a', 1, ONCE), add('b', 1, { ...ONCE, timeoutMs: 400 })]));
    expect([server.value('a'), other.asked]).toEqual([1, []]);
  });

  test('with a short timeout only times out during the first 2 s for which the first server hangs', async () => {
    const { clock, server, add, pass } = cluster({ timeoutMs: 1000 });
    server.outage = 'silence';
    expect(await clock.run(add('a', 1, ONCE))).toBe('unavailable');
    await pass(1100);
    expect(await clock.run(add('a', 1, ONCE))).toBe(1);
  });

  test('does not fail over because of a health check that began before the call was made', async () => {
    const { clock, server, other, add, pass } = cluster();
    server.outage = 'silence';
    void add('early', 1, ONCE);
    await pass(1000);
    server.outage = undefined;
    await clock.run(add('late', 1, ONCE));
    expect([other.value('early'), server.value('late'), other.value('late')]).toEqual([1, 1, 0]);
  });

  test('needs no further health check after an outdated health check of the first server has timed out', async () => {
    const { clock, server, add, pass, timed } = cluster();
    server.outage = 'silence';
    await clock.run(add('a', 1, ONCE));
    server.outage = undefined;
    await clock.run(add('a', 1, { once: 'bob' }));
    await pass(20_000);
    expect([await timed(add('b', 1, ONCE)), server.value('b')]).toEqual([[1, 1], 1]);
  });

  test('goes to a first server that is too slow for the wait, as soon as its health check has been answered', async () => {
    const { clock, server, add, pass } = cluster();
    server.delayMs = 3000;
    await clock.run(add('a', 1, ONCE));
    await pass(1000);
    await clock.run(add('b', 1, ONCE));
    expect([server.value('a'), server.value('b')]).toEqual([0, 1]);
  });

  test('goes to another server when the page is left, if the first server has failed', async () => {
    const { clock, server, other, platform, add } = cluster({ isPage: true });
    server.outage = 'no request';
    await clock.run(add('b'));
    void add('a', 1, ONCE);
    await Promise.resolve();
    platform.pageHide();
    expect(other.asked.map(({ keys }) => keys)).toEqual([['b'], ['a']]);
  });

  test('goes to the first server when the page is left, if all servers have failed', async () => {
    const { clock, server, other, platform, add, pass } = cluster({ isPage: true });
    server.outage = 'no request';
    await clock.run(add('b'));
    other.outage = 'no request';
    const call = add('a', 1, ONCE);
    await pass(1000);
    server.outage = other.outage = undefined;
    platform.pageHide();
    expect([await clock.run(call), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
  });

  test('is not held up by a long queue of calls with their own keys', async () => {
    const { add, timed } = cluster();
    for (let n = 0; n < 900; n++) void add('orders', 1, { idempotencyKey: `order-${n}` });
    const [, durationMs] = await timed(Promise.all([add('a', 1, ONCE), add('b')]));
    expect(durationMs).toBeLessThan(5);
  });
});

describe("a call with the caller's own key", () => {
  test.each(OUTAGES)(
    'waits during an outage of the first server (%j), and holds up no other call',
    async (outage) => {
      const { clock, server, other, add, pass, timed } = cluster();
      server.outage = outage;
      const orders = Array.from({ length: 10 }, (_, n) => add('orders', 1, { idempotencyKey: `order-${n}` }));
      await pass(60_000);
      expect([await timed(add('b')), await clock.run(add('a', 1, ONCE))]).toEqual([[1, 1], 1]);
      server.outage = undefined;
      await clock.run(Promise.all(orders));
      expect([server.value('orders'), other.value('orders')]).toEqual([10, 0]);
    },
  );

  test('does not make ordinary calls wait for the Retry-After of the first server', async () => {
    const { server, other, add, pass, timed } = cluster();
    server.outage = { status: 503, retryAfterS: 300 };
    void add('a', 1, OWN_KEY);
    await pass(100);
    other.fates.push('no connection');
    expect((await timed(add('b')))[1]).toBeLessThan(100);
  });

  test('goes to no other server if the first one refuses the connection, or if the page is left', async () => {
    const { clock, server, other, platform, add, pass } = cluster();
    await clock.run(add('b'));
    server.outage = 'no connection';
    void add('a', 1, OWN_KEY);
    await pass(1000);
    platform.pageHide();
    await pass(1000);
    expect(other.asked).toEqual([]);
  });

  test('rejects with unavailable, advice and the error of the first server when it times out, and the checks then end', async () => {
    const { clock, server, sender, add, pass } = cluster({ timeoutMs: 1000 });
    server.outage = 'no connection';
    await clock.run(add('b'));
    await expect(clock.run(sender.increment('a', 1, OWN_KEY))).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(/does not count.* http:\/\/server-1 .* put another server first/),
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
    await expect(clock.run(sender.increment('a', 1, OWN_KEY))).rejects.toThrow(/does not count$/);
  });

  test.each(['before the client starts', 'while the client uses it'])(
    'rejects with advice if the first server is removed %s',
    async (when) => {
      const { clock, server, other, sender, add } = cluster({ timeoutMs: 60_000 });
      if (when === 'while the client uses it') await clock.run(add('b'));
      server.health = REMOVED;
      server.fates.push({ status: 503, code: 'removed' });
      await expect(clock.run(sender.increment('a', 1, OWN_KEY))).rejects.toMatchObject({
        code: 'removed',
        message: expect.stringMatching(/http:\/\/server-1 .* put another server first/),
      });
      expect(other.asked).toEqual([]);
    },
  );

  test('rejects if the first server refuses its health check, and a later call checks that server again', async () => {
    const { clock, server, add } = cluster({ timeoutMs: 60_000 });
    server.health = { status: 404 };
    expect(await clock.run(add('a', 1, OWN_KEY))).toBe('http_404');
    server.health = 'whole';
    expect(await clock.run(add('a', 1, OWN_KEY))).toBe(1);
  });

  test('fails over on etcd if the first server refuses its health check before another server has answered', async () => {
    const { clock, server, other, add } = begin({ servers: [{ scope: 'store' }, { scope: 'store' }] });
    server.health = { status: 404 };
    other.delayMs = 20;
    expect(await clock.run(add('a', 1, OWN_KEY))).toBe(1);
  });
});

test('an ordinary call goes to the usual server when the page is left, although the first server has not failed', async () => {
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

test('a client that uses neither option stays with the server that answered first, and does not check the first server again', async () => {
  const { clock, server, other, add, pass } = cluster();
  server.outage = 'no connection';
  await clock.run(add('a'));
  server.outage = undefined;
  await pass(60_000);
  expect([await clock.run(add('a')), other.value('a'), server.checks]).toEqual([2, 2, 1]);
});
