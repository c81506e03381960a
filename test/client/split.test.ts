/** Tests how `Sender` sends the parts of a refused batch, in virtual time. */
import { describe, expect, test } from 'vitest';
import { FakeStore, type Fate } from './fake-server.ts';
import { begin } from './fake-setup.ts';

const INVALID = 'line\nbreak';
const REFUSED = { status: 403 };
/** The server counts the request, but a proxy replaces its response. */
const REPLACED = { status: 403, isCounted: true };
const OTHER_SERVER = { status: 421, code: 'other_server' };
const OVERFLOW = { status: 409, code: 'overflow' };
const NAMED = [{ name: 'first-server' }, { name: 'other-server' }];
const FOUR = ['a', 'b', 'c', 'd'];

const always = (fate: Fate): Fate[] => Array.from({ length: 1000 }, () => fate);

/** Creates a client whose requests have the given fates. The health check and each request take one millisecond. */
function withFates(fates: readonly Fate[], options?: Parameters<typeof begin>[0]) {
  const client = begin(options);
  const { clock, sender, server, outcome } = client;
  server.fates.push(...fates);
  const start = (keys: readonly string[], own = {}) =>
    Promise.all(keys.map((key) => outcome(sender.increment(key, 1, own))));
  return {
    ...client,
    start,
    send: (keys: readonly string[], own = {}) => clock.run(start(keys, own)),
    values: (keys: readonly string[]) => keys.map((key) => server.value(key)),
    /** Lists each request as the number in its idempotency key, followed by its counters. */
    requests: () => server.asked.map(({ id, keys }) => `${/;n=(\d+)/.exec(id)?.[1]} ${keys.join('')}`),
  };
}

describe('the parts of a refused batch', () => {
  test.each([400, 403, 409, 413])(
    'the parts of a refused batch are sent one after another with the same key until one has counted, after the status %i',
    async (status) => {
      const { server, send, requests } = withFates([{ status }, { status }, 'whole', { status }]);
      expect(await send(FOUR)).toEqual([`http_${status}`, 1, 1, 1]);
      expect(requests()).toEqual(['1 abcd', '1 ab', '1 cd', '2 a', '3 b']);
      expect(server.asked.map(({ atMs }) => atMs)).toEqual([1, 2, 3, 4, 4]);
    },
  );

  test('the parts of a refused batch are not split further if all their calls have the same invalid key', async () => {
    const { send, server } = withFates([]);
    expect(await send([INVALID, INVALID, 'a'])).toEqual(['invalid_key', 'invalid_key', 1]);
    expect(server.asked).toHaveLength(3);
  });

  test('the parts of a refused batch do not wait until the many calls of a forbidden counter have been split', async () => {
    const { send, sender, outcome } = withFates([], { servers: [{ maxAmount: 1, isSilentOnAmounts: true }] });
    for (let n = 0; n < 500; n++) void outcome(sender.increment('large', 2, {}));
    expect(await send(['a'], { timeoutMs: 10 })).toEqual([1]);
  });

  test('the parts of a refused batch reject with unknown, and no more are sent, once the server shows that their key has counted', async () => {
    const { send, values, requests } = withFates([REPLACED]);
    expect(await send(FOUR)).toEqual(FOUR.map(() => 'unknown'));
    expect([values(FOUR), requests()]).toEqual([
      [1, 1, 1, 1],
      ['1 abcd', '1 ab'],
    ]);
  });

  test.each([
    [401, 'http_401'],
    [404, 'unknown'],
  ])('the parts of a refused batch still count if another part gets the status %i', async (status, code) => {
    expect(await withFates([REFUSED, { status }]).send(FOUR)).toEqual([code, code, 1, 1]);
  });

  test('the parts of a refused batch count once if the response to a part is lost, even if its retry gets a 401', async () => {
    expect(await withFates([REFUSED, 'no answer', { status: 401 }]).send(FOUR)).toEqual([1, 1, 1, 1]);
  });

  test('the parts of a refused batch still count if the refusal of the part with an invalid key is lost', async () => {
    const { send } = withFates(['whole', 'no answer']);
    expect(await send([INVALID, 'b', 'c', 'd'])).toEqual(['invalid_key', 1, 1, 1]);
  });

  test('the parts of a refused batch reject with unknown if they are refused after a lost response, because they may have counted', async () => {
    const { send, values } = withFates([REFUSED, 'no answer', ...always({ status: 403, code: 'forbidden' })]);
    expect(await send(FOUR)).toEqual(['unknown', 'unknown', 'forbidden', 'forbidden']);
    expect(values(FOUR)).toEqual([1, 1, 0, 0]);
  });

  test('the parts of a refused batch keep their key after an overflow, because a request that the proxy has refused can still be on its way', async () => {
    const { send, requests } = withFates([REFUSED, REFUSED, OVERFLOW, 'whole', 'whole', OVERFLOW]);
    expect(await send(FOUR)).toEqual([1, 1, 'overflow', 1]);
    expect(requests().slice(0, 4)).toEqual(['1 abcd', '1 ab', '1 cd', '1 a']);
  });

  test.each<Fate>([
    'no connection',
    { status: 503, code: 'starting' },
    { status: 429, code: 'too_many_requests' },
  ])(
    'the parts of a refused batch stay at their server, and reject with unknown, if all further attempts end with %j',
    async (fate) => {
      const { send, other } = withFates([REPLACED, ...always(fate)], { servers: NAMED });
      expect([await send(['a', 'b']), other.asked]).toEqual([['unknown', 'unknown'], []]);
    },
  );

  test('the parts of a refused batch move to another server with their key if the servers share a store', async () => {
    const shared = { scope: 'store', store: new FakeStore() } as const;
    const { send, server, other } = withFates([REFUSED, ...always('no connection')], {
      servers: [shared, shared],
    });
    expect(await send(['a', 'b'])).toEqual([1, 1]);
    expect(other.asked[0]?.id).toBe(server.asked[0]?.id);
  });

  test('the parts of a refused batch move to another server if their server has been removed from its cluster', async () => {
    const { send, other } = withFates([REFUSED, ...always({ status: 503, code: 'removed' })], {
      servers: NAMED,
    });
    expect([await send(['a', 'b']), other.value('a'), other.value('b')]).toEqual([[1, 1], 1, 1]);
  });

  test('the parts of a refused batch count at another server behind a load balancer, so that only the invalid key fails', async () => {
    const { send, server, other } = withFates([], { servers: NAMED });
    server.reached = () => (server.asked.length === 0 ? server : other);
    expect(await send([INVALID, 'b', 'c', 'd'])).toEqual(['invalid_key', 1, 1, 1]);
  });

  test('once the parts of a refused batch have new keys, they do not wait for a part that gets no response', async () => {
    const { send } = withFates([REFUSED, OTHER_SERVER, 'silence'], { servers: NAMED, timeoutMs: 1000 });
    expect(await send(['a', 'b'])).toEqual([1, 'unknown']);
  });

  test('the parts of a refused batch get no new key from another server behind a load balancer if their response was lost', async () => {
    const { send, values } = withFates([REFUSED, 'no answer', REFUSED, OTHER_SERVER, OTHER_SERVER], {
      servers: NAMED,
    });
    expect([await send(FOUR), values(FOUR)]).toEqual([
      ['unknown', 'unknown', 1, 1],
      [1, 1, 1, 1],
    ]);
  });

  test.each([600, Number.NaN])(
    'the parts of a refused batch are not sent if the server may have forgotten the key while the machine was asleep (window: %d)',
    async (windowS) => {
      const { clock, platform, server, send, requests } = withFates([REPLACED], { servers: [{ windowS }] });
      platform.nowMs = () => clock.nowMs() + (server.asked.length > 0 ? 600_000 : 0);
      expect([await send(['a', 'b']), requests()]).toEqual([['unknown', 'unknown'], ['1 ab']]);
    },
  );

  test.each([
    ['store', 449, 1],
    ['store', 451, 'unknown'],
    ['server', 451, 1],
  ] as const)(
    'the parts of a refused batch are only sent while a retry would be: with the scope %s, a refusal after %i s gives the result %s',
    async (scope, ageS, result) => {
      const { clock, platform, server, send } = withFates([REFUSED], { servers: [{ scope }] });
      platform.nowMs = () => clock.nowMs() + (server.asked.length > 0 ? 1000 * ageS : 0);
      expect(await send(['a', 'b'])).toEqual([result, result]);
    },
  );

  test('the parts of a refused batch are sent to a server that does not report its idempotency window', async () => {
    const { send } = withFates([], { servers: [{ windowS: Number.NaN }] });
    expect(await send([INVALID, 'b'])).toEqual(['invalid_key', 1]);
  });

  test('the parts of a refused batch are not reported as done by a later batch, which would make the server forget their key', async () => {
    const { server, start, send, pass } = withFates([REPLACED, 'silence']);
    void start(['a', 'b']);
    await pass(10);
    await send(['c']);
    expect(server.asked.at(-1)?.id).toBe('client;n=2;done=0');
  });
});

describe('a waiting part whose calls have all been settled', () => {
  test.each([REFUSED, OVERFLOW])(
    'a waiting part whose calls have all been settled does not hold up valid calls after %j',
    async (refusal) => {
      const { server, start, send, pass } = withFates([], { maxWaiting: 10_000 });
      await send(['a']);
      server.fates = Array.from({ length: 10_000 }, () => refusal);
      const burst = Array.from({ length: 1000 }, () => 'refused');
      for (let n = 0; n < 4; n++) {
        await pass(5);
        void start(burst, { timeoutMs: 0.5 });
      }
      await pass(5);
      expect(server.asked).toHaveLength(5);
      server.fates = [];
      expect(await send(['a'], { timeoutMs: 10 })).toEqual([2]);
    },
  );

  test.each<[string, Fate[], string[]]>([
    [
      'the other part is refused',
      [REFUSED, 'no request', { status: 401 }],
      ['1 abcd', '1 ab', '1 ab', '1 ab'],
    ],
    ['the other part counts', [REFUSED, 'no request'], ['1 abcd', '1 ab', '1 ab']],
  ])('a waiting part whose calls have all been settled is not sent if %s', async (_, fates, expected) => {
    const { clock, start, pass, requests, values } = withFates(fates);
    const controller = new AbortController();
    const calls = [
      start(['a', 'b']),
      start(['c'], { timeoutMs: 5 }),
      start(['d'], { signal: controller.signal }),
    ];
    clock.after(5, () => controller.abort());
    expect(await clock.run(Promise.all(calls))).toEqual([[1, 1], ['unknown'], ['unknown']]);
    await pass(60_000);
    expect([requests(), values(FOUR)]).toEqual([expected, [1, 1, 0, 0]]);
  });

  test('a waiting part whose calls have all been settled is skipped, and the parts after it are still sent', async () => {
    const { start, send, requests } = withFates([REFUSED]);
    void start(['a', 'b'], { timeoutMs: 1.5 });
    expect([await send(['c', 'd']), requests()]).toEqual([
      [1, 1],
      ['1 abcd', '1 cd'],
    ]);
  });
});

test.each([
  ['different counters', FOUR],
  ['one counter', ['a', 'a', 'b', 'b']],
])('a part is sent if only some of its calls for %s have timed out', async (_, keys) => {
  const { clock, start, values } = withFates([REFUSED]);
  const calls = keys.map((key, index) => start([key], index % 2 === 0 ? { timeoutMs: 1.5 } : {}));
  const outcomes = (await clock.run(Promise.all(calls))).flat();
  const [, second, , fourth] = values(keys);
  expect(outcomes).toEqual(['unknown', second, 'unknown', fourth]);
});

test.each<[string, Fate[]]>([
  ['a batch whose connection was refused', ['no connection']],
  ['a batch whose request was lost', ['no request']],
  ['a part whose request was lost', [REFUSED, 'no request']],
])('%s is retried although all its calls have timed out', async (_, fates) => {
  const { send, pass, values } = withFates(fates);
  expect(await send(['a', 'b'], { timeoutMs: fates.length + 0.5 })).toEqual(['unknown', 'unknown']);
  await pass(60_000);
  expect(values(['a'])).toEqual([1]);
});

describe('during a split', () => {
  test.each([{}, { name: 'first-server' }])(
    'when a batch is split, calls with the option once count once, and only the invalid one fails: %j',
    async (settings) => {
      const { send } = withFates([], { servers: [settings] });
      expect(await send(['a', INVALID, 'b', 'a'], { once: 'ann' })).toEqual([1, 'invalid_key', 1, 1]);
    },
  );

  test('after a server has accepted one part of a batch that has the option `once` and no idempotency key, the client retries the other part there instead of failing over', async () => {
    const { send, other } = withFates([REPLACED, 'whole', 'no connection'], { servers: [{}, {}] });
    expect([await send(['a', 'b'], { once: 'ann' }), other.asked]).toEqual([[1, 1], []]);
  });

  test("if a proxy refuses a call that has its own idempotency key, the call gets the proxy's error, and counts once if the caller repeats it", async () => {
    const { start, send, pass } = withFates([REFUSED, 'silence', REPLACED]);
    void start(['a', 'b']);
    await pass(10);
    const own = { idempotencyKey: 'order-17' };
    expect(await send(['c'], own)).toEqual(['http_403']);
    expect(await send(['c'], own)).toEqual([1]);
    expect(await send(['d'], own)).toEqual(['idempotency_key_reused']);
  });

  describe.each([REFUSED, REPLACED])('after %j', (refusal) => {
    const outcomes = refusal === REFUSED ? [1, 1] : ['unknown', 'unknown'];

    test('during a split, a waiting call that times out or is aborted rejects with unknown, and only counts if its batch has', async () => {
      const { clock, start, pass, values } = withFates([refusal, 'silence']);
      const controller = new AbortController();
      void start(['a']);
      const calls = [start(['b'], { timeoutMs: 100 }), start(['c'], { signal: controller.signal })];
      clock.after(50, () => controller.abort());
      expect(await clock.run(Promise.all(calls))).toEqual([['unknown'], ['unknown']]);
      await pass(60_000);
      expect(values(['a', 'b', 'c'])).toEqual(refusal === REFUSED ? [1, 0, 0] : [1, 1, 1]);
    });

    test('during a split, closing waits for all parts', async () => {
      const { clock, pool, sender, start, pass, values } = withFates([refusal, 'no request']);
      const calls = start(['a', 'b']);
      await pass(5);
      pool.closing.abort();
      await clock.run(sender.flush());
      expect([values(['a', 'b']), await calls]).toEqual([[1, 1], outcomes]);
    });

    test('during a split, leaving the page retries the current part at once and gives no part a new key, and a restored page finishes the split', async () => {
      const { clock, platform, server, start, pass, values, requests } = withFates([refusal, 'no request'], {
        isPage: true,
      });
      const calls = start(['a', 'b']);
      await pass(5);
      platform.pageHide();
      await pass(0.5);
      expect(requests()).toEqual(['1 ab', '1 a', '1 a']);
      expect(server.asked.every(({ isKeptAlive }) => isKeptAlive)).toBe(true);
      expect([await clock.run(calls), values(['a', 'b'])]).toEqual([outcomes, [1, 1]]);
    });
  });

  test('closing ends within the timeout of the client, and no part is sent afterwards', async () => {
    const { clock, pool, sender, send, pass, requests } = withFates([REFUSED, 'silence'], { timeoutMs: 100 });
    await send(['a', 'b']);
    pool.closing.abort();
    await clock.run(sender.flush());
    expect(clock.nowMs()).toBe(200);
    await pass(60_000);
    expect(requests()).toEqual(['1 ab', '1 a']);
  });
});
