/**
 * Tests how `Sender` delivers increments to fake servers, in virtual time. Each increment counts once, unless its call
 * rejects with an error which says that it was not counted, or that its outcome is unknown.
 */
import { describe, expect, test, vi } from 'vitest';
import { IdempotencyRecords } from '../../src/server/store/idempotency.ts';
import { type FakeServer, type FakeSettings, FakeStore, type Fate } from './fake-server.ts';
import { begin } from './fake-setup.ts';

test('the client sends increments without delay if no request is in flight, and batches the calls of concurrent callers', async () => {
  const { clock, server, add } = begin();
  await clock.run(add('a'));
  const startMs = clock.nowMs();
  const oneByOne = async (): Promise<void> => {
    for (let n = 0; n < 5; n++) await add('a');
  };
  await clock.run(Promise.all([oneByOne(), oneByOne()]));
  // Each request takes one millisecond.
  expect(server.asked.slice(1).map(({ atMs }) => atMs - startMs)).toEqual([0, 1, 2, 3, 4]);
  expect(server.value('a')).toBe(11);
});

test.each([
  { path: '/counter/incr/likes', key: 'likes', amount: 1, isPage: false },
  { path: '/counters/incr', key: 'a', amount: 2, isPage: false },
  { path: '/counters/incr', key: 'a/b', amount: 1, isPage: false },
  { path: '/counters/incr', key: 'a', amount: 1, isPage: true },
])(
  'the client sends every increment with a JSON body, because proxies repeat requests without a body: %j',
  async ({ path, key, amount, isPage }) => {
    const { clock, platform, server, add } = begin({ isPage });
    const request = vi.spyOn(platform, 'request');
    expect(await clock.run(add(key, amount))).toBe(amount);
    expect(request.mock.lastCall).toMatchObject([
      server.url + path,
      {
        headers: { 'content-type': 'application/json' },
        body: expect.stringContaining(`"amount":${amount}`),
      },
    ]);
  },
);

describe('an increment with the option idempotencyKey', () => {
  test('an increment with idempotencyKey counts once if it is repeated with the same key, and does not affect concurrent increments', async () => {
    const { clock, sender, server, add } = begin();
    const order = (idempotencyKey: string): Promise<number> => sender.increment('m', 5, { idempotencyKey });
    await clock.run(Promise.all([order('order-17'), add('m'), order('order-18')]));
    await clock.run(order('order-17'));
    expect(server.value('m')).toBe(11);
  });

  test('an increment with idempotencyKey is sent in the same form from Node.js and from a browser, so that either can retry it', async () => {
    const requests = [false, true].map(async (hasPreflights) => {
      const { clock, platform, sender } = begin();
      const request = vi.spyOn(platform, 'request');
      platform.hasPreflights = hasPreflights;
      await clock.run(sender.increment('m', 1, { idempotencyKey: 'order-17' }));
      const [url, init] = request.mock.lastCall ?? [];
      return [url, init?.body];
    });
    expect(await requests[0]).toEqual(await requests[1]);
  });

  test.each([{}, { once: 'ann' }])(
    'an increment with idempotencyKey never shares a request with an earlier or a later call: %j',
    async (options) => {
      const { clock, sender, server } = begin();
      const calls = [{}, { idempotencyKey: 'order-17' }, {}].map((own) =>
        sender.increment('m', 1, { ...options, ...own }),
      );
      await clock.run(Promise.all(calls));
      expect(server.asked.filter(({ id }) => id === 'order-17')).toMatchObject([{ keys: ['m'] }]);
      expect(server.asked).toHaveLength(2);
    },
  );

  test.each([
    { idempotencyKey: '' },
    { idempotencyKey: 'größe' },
    { idempotencyKey: 'order-17 ' },
    { idempotencyKey: 'a\nb' },
    { idempotency_key: 'order-17' },
    { 'Idempotency-Key': 'order-17' },
  ])(
    'an increment with idempotencyKey rejects with invalid_idempotency_key if the key is invalid or the option is misspelled: %j',
    async (options) => {
      const { clock, sender, outcome } = begin();
      expect(await clock.run(outcome(sender.increment('m', 5, Object(options))))).toBe(
        'invalid_idempotency_key',
      );
    },
  );
});

test.each([
  ['a', 0, 'invalid_amount'],
  ['a', 1.5, 'invalid_amount'],
  [undefined, 1, 'invalid_key'],
])(
  'the client rejects the key %j with the amount %d as %s, and does not add it to other calls',
  async (key, amount, code) => {
    const { clock, server, add } = begin();
    // `Object` hides the type of the key, because a caller in JavaScript can pass anything.
    expect(await clock.run(Promise.all([add('a'), add(Object({ key }).key, amount)]))).toEqual([1, code]);
    expect([...server.store.values]).toEqual([['a', 1]]);
  },
);

test('the first batches of two clients have different idempotency keys, so both count', async () => {
  const { clock, newSender, add } = begin();
  await clock.run(add('a'));
  expect(await clock.run(newSender().increment('a', 1, {}))).toBe(2);
});

test('1,000 sequential increments never need more than two idempotency records on the server at a time', async () => {
  const { clock, server, add } = begin();
  for (let n = 0; n < 1000; n++) await clock.run(add('a'));
  const records = new IdempotencyRecords({ windowMs: Infinity, maxIdempotencyRecords: 2 });
  for (const { id, atMs } of server.asked) {
    expect(records.hasRoomFor(1, atMs)).toBe(true);
    records.set(id, { fingerprint: '', values: '', timeMs: atMs });
  }
  expect(server.asked).toHaveLength(1000);
});

test('the client never retries a batch after an idempotency key has reported that batch as done', async () => {
  const { clock, server, add } = begin();
  const fates: readonly Fate[] = [
    'no answer',
    'whole',
    'whole',
    'no request',
    { status: 409, code: 'overflow' },
  ];
  server.fates.push(...Array.from({ length: 200 }, (_, n) => fates[(n * n) % 7] ?? 'whole'));
  const keys = Array.from({ length: 300 }, (_, n) => `key-${n}`);
  for (let round = 0; round < 5; round++) await clock.run(Promise.all(keys.map((key) => add(key))));
  let done = 0;
  for (const { id } of server.asked) {
    const [, number, upTo] = /;n=(\d+);done=(\d+)$/.exec(id) ?? [];
    expect(Number(number)).toBeGreaterThan(done);
    done = Math.max(done, Number(upTo));
  }
  expect(done).toBeGreaterThan(50);
});

test.each([true, false])(
  'the client counts keys that contain characters with a special meaning in URLs (in a browser: %s)',
  async (hasPreflights) => {
    const { clock, platform, server, add } = begin();
    platform.hasPreflights = hasPreflights;
    const request = vi.spyOn(platform, 'request');
    for (const key of ['a/b', '..', '?', 'ä', '%2F']) {
      await clock.run(add(key));
      // A proxy or the URL parser could change such a key in a path, and another counter would be incremented.
      expect(request.mock.lastCall?.[0]).toBe(`${server.url}/counters/incr`);
      expect(await clock.run(add(key))).toBe(2);
    }
    expect([...server.store.values]).toEqual(['a/b', '..', '?', 'ä', '%2F'].map((key) => [key, 2]));
  },
);

test('the client sends increments with the option once in a separate request without an idempotency key, and counts each visitor once even if responses are lost', async () => {
  const { clock, server, sender, add } = begin();
  server.fates.push('no answer', 'no answer', 'no answer');
  const likes = ['ann', 'bob', 'ann'].map((once) => sender.increment('likes', 1, { once }));
  expect(await clock.run(Promise.all([...likes, add('views'), add('views')]))).toEqual([2, 2, 2, 2, 2]);
  expect(new Set(server.asked.map(({ id, keys }) => `${id !== ''} ${keys.join()}`))).toEqual(
    new Set(['false likes,likes', 'true views']),
  );
});

/** The visitor leaves the page before any request is sent, while the first request is in flight, or later. */
describe.each([
  ['immediately', 0],
  ['before the first response', 1.5],
  ['after the first responses', 10],
])('when the visitor leaves the page %s', (_, afterMs) => {
  const clicks: Readonly<Record<string, readonly [key: string, amount: number, once?: string][]>> = {
    'a double click': [
      ['a', 1, 'ann'],
      ['a', 1, 'ann'],
    ],
    'likes from two visitors': [
      ['a', 1, 'ann'],
      ['a', 1, 'bob'],
    ],
    'three increments without the option once': [
      ['a', 1],
      ['a', 1],
      ['a', 1],
    ],
    'double clicks on the likes of two posts': [
      ['a', 1, 'ann'],
      ['b', 1, 'ann'],
      ['a', 1, 'ann'],
      ['b', 1, 'ann'],
    ],
    'likes mixed with page views': [
      ['a', 1, 'ann'],
      ['views', 1],
      ['a', 1, 'ann'],
      ['views', 1],
    ],
  };
  test.each(
    Object.entries(clicks).flatMap(([name, calls]) =>
      [true, false].map((isSilent) => [name, isSilent, calls] as const),
    ),
  )(
    'the client counts %s without a retry, because no request exceeds the maximum amount of the token (the server does not report that maximum: %s)',
    async (_name, isSilentOnAmounts, calls) => {
      const { clock, server, sender, platform, pass, outcome } = begin({
        servers: [{ maxAmount: 1, isSilentOnAmounts }],
        isPage: true,
      });
      const all = calls.map(([key, amount, once]) =>
        outcome(sender.increment(key, amount, once === undefined ? {} : { once })),
      );
      await pass(afterMs);
      platform.pageHide();
      const { length } = server.asked;
      expect((await clock.run(Promise.all(all))).every(Number.isSafeInteger)).toBe(true);
      // No request needed a retry. A page that has been left could not send one.
      expect(server.asked).toHaveLength(length);
      const visits = new Set(calls.map(([key, , once], index) => `${key} ${once ?? index}`));
      expect([...server.store.values.values()].reduce((sum, value) => sum + value)).toBe(visits.size);
    },
  );
});

test('the client sends the last increments in separate requests when the page is left, so that a rejected increment does not fail the others', async () => {
  const { server, sender, platform, pass, outcome } = begin({ isPage: true });
  server.fates.push({ status: 403, code: 'forbidden' }, { status: 409, code: 'too_many_counters' });
  for (const key of ['spam', 'new', 'a', 'b']) void outcome(sender.increment(key, 1, { once: 'ann' }));
  platform.pageHide();
  await pass(10);
  expect(['spam', 'new', 'a', 'b'].map((key) => server.value(key))).toEqual([0, 0, 1, 1]);
});

test('the client counts each increment once when the page is left and the queue is spread over several requests', async () => {
  const { server, platform, pass, add } = begin();
  const keys = Array.from({ length: 20 }, (_, n) => `key-${n}`);
  void Promise.all(keys.map((key) => add(key)));
  await Promise.resolve();
  platform.pageHide();
  await pass(1000);
  expect(server.asked.length).toBeGreaterThan(1);
  expect(keys.map((key) => server.value(key))).toEqual(keys.map(() => 1));
});

test('the client sums the increments of a counter only up to the maximum amount that the token permits in one request', async () => {
  const { clock, server, add } = begin({ servers: [{ maxAmount: 5 }], isPage: true });
  await clock.run(Promise.all([add('a', 2), add('a', 2), add('a', 2), add('a', 5), add('b', 5)]));
  expect([server.value('a'), server.value('b')]).toEqual([11, 5]);
  expect(server.asked).toHaveLength(3);
});

describe('an increment with the option once', () => {
  test('an increment with once counts once if it is sent alone, and again later', async () => {
    const { clock, sender } = begin();
    for (let n = 0; n < 2; n++) expect(await clock.run(sender.increment('a', 1, { once: 'ann' }))).toBe(1);
  });

  const circular: Record<string, unknown> = {};
  circular['self'] = circular;

  test.each<[string, unknown]>([
    ['a BigInt', 17n],
    ['a circular object', circular],
    ['an object whose toJSON throws', { toJSON: () => JSON.parse('') }],
    ['an object whose toJSON returns nothing', { toJSON: () => {} }],
    ['a function', () => 'ann'],
    ['a symbol', Symbol('ann')],
    ['a number', 17],
    ['null', null],
  ])(
    'an increment with once rejects only its own call, with invalid_body, if once is %s',
    async (_, once) => {
      const { clock, pool, sender, server, outcome } = begin();
      const options = [{ once: 'ann' }, { once }, { once, idempotencyKey: 'order-17' }, { once: 'bob' }, {}];
      const calls = options.map((each, n) => outcome(sender.increment(`k${n}`, 1, Object(each))));
      expect(await clock.run(Promise.all(calls))).toEqual([1, 'invalid_body', 'invalid_body', 1, 1]);
      pool.closing.abort();
      await clock.run(sender.flush());
      expect(server.asked.flatMap(({ keys }) => keys)).toEqual(['k0', 'k3', 'k4']);
    },
  );

  test('if once is an object, the result of its toJSON identifies the visitor', async () => {
    const { clock, sender } = begin();
    const like = (once: unknown) => clock.run(sender.increment('a', 1, Object({ once })));
    expect(await like({ toJSON: () => 'ann' })).toBe(1);
    expect(await like('ann')).toBe(1);
    expect(await like({ toJSON: () => 'bob' })).toBe(2);
  });

  test('if two calls for one visitor have different amounts, only the first amount counts', async () => {
    const { clock, sender } = begin();
    const calls = [5, 1].map((amount) => sender.increment('a', amount, { once: 'ann' }));
    expect(await clock.run(Promise.all(calls))).toEqual([5, 5]);
  });

  test('an increment with once is not split into ordinary increments if a double click is rejected', async () => {
    const { clock, server, sender, outcome } = begin();
    server.fates.push({ status: 409, code: 'overflow' });
    const calls = [1, 2].map(() => outcome(sender.increment('a', 1, { once: 'ann' })));
    expect(await clock.run(Promise.all(calls))).toEqual(['overflow', 'overflow']);
  });

  test('an increment with once does not count if it is aborted in the queue, but the calls of other visitors do', async () => {
    const { clock, server, sender, outcome } = begin();
    const { signal, abort } = withAbort();
    void outcome(sender.increment('a', 1, { once: 'ann', signal }));
    const other = sender.increment('a', 1, { once: 'bob' });
    abort();
    expect([await clock.run(other), server.value('a')]).toEqual([1, 1]);
  });

  test('an increment with once is not counted by a second server behind a load balancer after a lost response', async () => {
    const { clock, server, other, sender, outcome, add } = begin({ servers: NAMED });
    const reach = behindOneAddress(server);
    await clock.run(add('other'));
    server.fates.push('no answer');
    clock.after(5, () => reach(other));
    expect(await clock.run(outcome(sender.increment('a', 1, { once: 'ann' })))).toBe('unknown');
    expect([server.value('a'), other.value('a')]).toEqual([1, 0]);
  });
});

test('aborting one of two calls for the same visitor does not stop the other call from counting', async () => {
  const { clock, server, sender, outcome } = begin();
  const { signal, abort } = withAbort();
  const first = sender.increment('a', 1, { once: 'ann', signal }).catch(() => 'given up');
  const second = outcome(sender.increment('a', 1, { once: 'ann' }));
  abort();
  expect(await clock.run(Promise.all([first, second]))).toEqual(['given up', 1]);
  expect(server.value('a')).toBe(1);
});

test('the client sends the calls from one turn of the event loop in one request, with one sum for each counter', async () => {
  const { clock, server, add } = begin();
  const values = await clock.run(Promise.all([add('a'), add('b', 5), add('a', 2)]));
  expect(values).toEqual([3, 5, 3]);
  expect(server.asked.map(({ keys }) => keys)).toEqual([['a', 'b']]);
});

test('the client puts at most 60 counters in a batch, and has at most four batches in flight', async () => {
  const { clock, server, add } = begin();
  const keys = Array.from({ length: 500 }, (_, n) => `key-${n}`);
  expect(await clock.run(Promise.all(keys.map((key) => add(key))))).toEqual(keys.map(() => 1));
  expect(server.asked.map((asked) => asked.keys.length)).toEqual([60, 60, 60, 60, 60, 60, 60, 60, 20]);
  const times = server.asked.map(({ atMs }) => atMs);
  expect(times.filter((atMs) => atMs === times[0])).toHaveLength(4);
});

test.each([
  'no answer',
  'no request',
  'silence',
  { status: 502 },
  { status: 503, code: 'unknown_outcome' },
  { status: 503, code: 'starting', retryAfterS: 1 },
  { status: 429, code: 'too_many_requests', retryAfterS: 1 },
  { status: 500, code: 'internal' },
  { status: 200 },
] satisfies Fate[])(
  'the client retries a batch with the same idempotency key, and counts it once, after the failure %j',
  async (fate) => {
    const { clock, server, add } = begin();
    server.fates.push(fate, fate);
    expect(await clock.run(add('a'))).toBe(1);
    expect(new Set(server.asked.map(({ id }) => id)).size).toBe(1);
    expect(server.asked).toHaveLength(3);
    expect(server.value('a')).toBe(1);
  },
);

test.each([30, 'Thu, 01 Jan 1970 00:00:40 GMT'])(
  'the client retries with exponential backoff, and waits at least as long as the header Retry-After says: %s',
  async (retryAfterS) => {
    const { clock, server, add } = begin();
    server.fates.push(...Array.from({ length: 6 }, (): Fate => 'no answer'));
    server.fates.push({ status: 503, code: 'starting', retryAfterS });
    await clock.run(add('a'));
    const times = server.asked.map(({ atMs }) => atMs);
    const waits = times.slice(1).map((atMs, index) => atMs - (times[index] ?? 0));
    for (const [index, waitMs] of waits.slice(0, 6).entries()) {
      expect(waitMs).toBeGreaterThanOrEqual(25 * 2 ** index);
      expect(waitMs).toBeLessThanOrEqual(50 * 2 ** index + 2);
    }
    expect(waits[6]).toBeGreaterThanOrEqual(30_000);
  },
);

describe.each([301, 9_999_999_999, '1e999', 'Fri, 31 Dec 9999 23:59:59 GMT'])(
  'the header Retry-After: %s',
  (retryAfterS) => {
    test.each(['an increment', 'a health check'])(
      'the header Retry-After delays the client by five minutes after %s',
      async (request) => {
        const { clock, server, add } = begin();
        if (request === 'an increment') server.fates.push({ status: 429, retryAfterS });
        else server.health = { status: 503, retryAfterS };
        clock.after(10, () => (server.health = 'whole'));
        expect([await clock.run(add('a')), await clock.run(add('a'))]).toEqual([1, 2]);
        expect(Math.round(clock.nowMs() / 1000)).toBe(300);
      },
    );
  },
);

test.each([{}, { code: 'RateLimited' }])(
  'the client keeps the idempotency key if a proxy answers with 429 and then refuses connections, because the batch may have counted: %j',
  async (body) => {
    const { clock, server, other, add } = begin({ servers: [{ windowS: 10 }, {}] });
    server.fates.push({ status: 429, ...body, isCounted: true });
    server.fates.push(...Array.from({ length: 100 }, (): Fate => 'no connection'));
    expect([await clock.run(add('a')), server.value('a'), other.value('a')]).toEqual(['unknown', 1, 0]);
  },
);

test.each([
  { status: 503, code: 'unavailable' },
  { status: 429, code: 'too_many_requests' },
  { status: 429, code: 'too_many_idempotency_keys' },
])(
  'the client sends a batch to the next server if its server answers with %j and then refuses connections',
  async (refusal) => {
    const { clock, server, other, add } = begin({ servers: [{}, {}] });
    server.fates.push(refusal, 'no connection');
    expect([await clock.run(add('a')), server.value('a'), other.value('a')]).toEqual([1, 0, 1]);
  },
);

test.each([
  [{ status: 401, code: 'unauthorized' }, 'unauthorized'],
  [{ status: 401 }, 'http_401'],
  [{ status: 410 }, 'http_410'],
  [{ status: 0 }, 'http_0'],
  [{ status: 501, code: 'not_supported' }, 'not_supported'],
  [{ status: 505 }, 'http_505'],
] satisfies [Fate, string][])(
  'the client rejects all calls of a batch with the error code, and does not retry, after the permanent error %j',
  async (fate, code) => {
    const { clock, server, add } = begin();
    server.fates.push(fate);
    expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual([code, code]);
    expect(server.asked).toHaveLength(1);
  },
);

test.each([
  [{ status: 404 }, 'http_404'],
  [{ status: 405 }, 'http_405'],
  // nginx can fetch its error page from the server, which does not have that path.
  [{ status: 404, code: 'not_found' }, 'not_found'],
  [{ status: 405, code: 'method_not_allowed' }, 'method_not_allowed'],
  // Some gateways send errors in the same format as the server, with codes of their own.
  [{ status: 404, code: 'NotFound' }, 'NotFound'],
  [{ status: 405, code: 'MethodNotAllowed' }, 'MethodNotAllowed'],
])(
  'the client rejects all calls of a batch with unknown at once, and does not retry, if a proxy has replaced the response with %j',
  async (refusal, code) => {
    const { clock, server, sender, add, pass } = begin();
    await clock.run(add('warm-up'));
    server.fates.push({ ...refusal, isCounted: true });
    const calls = ['a', 'b'].map((key) => sender.increment(key, 1, {}).catch((error: unknown) => error));
    const error = { code: 'unknown', message: expect.stringContaining(`${refusal.status}`), cause: { code } };
    expect(await clock.run(Promise.all(calls))).toMatchObject([error, error]);
    const rejectedMs = clock.nowMs();
    await pass(10_000);
    // Each request takes one millisecond.
    expect(server.asked.slice(1)).toMatchObject([{ atMs: rejectedMs - 1 }]);
    expect(await clock.run(add('a'))).toBe(2);
  },
);

// sender.heavy.test.ts tries every refusal, with more kinds of batches and servers.
test.each([
  { status: 400, code: 'bad_request' },
  { status: 401, code: 'unauthorized' },
  { status: 403, code: 'forbidden' },
  { status: 413, code: 'body_too_large' },
])(
  'the client keeps retrying the whole batch after the refusal %j if an earlier attempt, whose response was lost, may have been counted',
  async (refusal) => {
    const { clock, server, add } = begin();
    server.fates.push('no answer', refusal);
    expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual([1, 1]);
    expect([server.value('a'), server.value('b')]).toEqual([1, 1]);
  },
);

test('the client splits a batch that is rejected for an overflow, so that only the increment of the overflowing counter fails', async () => {
  const { clock, server, add } = begin();
  const overflow = { status: 409, code: 'overflow' };
  const keys = ['a', 'b', 'c', 'd'];
  // The requests hold all four counters (rejected), then a and b, then c and d (rejected), then c (rejected), then d.
  server.fates.push(overflow, 'whole', overflow, overflow);
  expect(await clock.run(Promise.all(keys.map((key) => add(key))))).toEqual([1, 1, 'overflow', 1]);
  expect(keys.map((key) => server.value(key))).toEqual([1, 1, 0, 1]);
});

test.each(['too_many_counters', 'too_many_visitors'])(
  'the client rejects a call with %s at once after a lost response, because that refusal proves that nothing has counted',
  async (code) => {
    const { clock, server, add } = begin();
    server.fates.push('no request', { status: 409, code });
    expect(await clock.run(add('a', 1, { once: 'ann' }))).toBe(code);
    expect(server.asked).toHaveLength(2);
  },
);

describe('while a single call is retried at a server that has died, and another server that was down earlier is back,', () => {
  async function retryAtDeadServer(settings: FakeSettings) {
    const setup = begin({ servers: [settings, settings] });
    const { clock, server, other, add } = setup;
    server.outage = 'no connection';
    await clock.run(add('a'));
    server.outage = undefined;
    other.fates.push('no answer');
    clock.after(2, () => (other.outage = 'no connection'));
    const checks = server.checks;
    const [result, durationMs] = await setup.timed(add('a'));
    return { ...setup, result, durationMs, checks: server.checks - checks };
  }

  test('the client on etcd moves the call to that server within a second, and then stops its health checks', async () => {
    const { result, durationMs, server, other, pass } = await retryAtDeadServer({
      scope: 'store',
      store: new FakeStore(),
    });
    expect([result, server.value('a')]).toEqual([2, 2]);
    expect(durationMs).toBeLessThan(1000);
    const checks = server.checks + other.checks;
    await pass(60_000);
    expect(server.checks + other.checks).toBe(checks);
  });

  test('the client of a cluster leaves that server alone, because it would count the call again', async () => {
    const { result, checks, server } = await retryAtDeadServer({});
    expect([result, checks, server.asked]).toEqual(['unknown', 0, []]);
  });
});

test('the client splits a batch that is rejected with 403, so that only the increment of the forbidden counter fails', async () => {
  const { clock, server, add } = begin();
  const forbidden = { status: 403, code: 'forbidden' };
  server.fates.push(forbidden, 'whole', forbidden);
  expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual([1, 'forbidden']);
});

test('the client splits the summed calls for one counter after an overflow, so that the calls that fit are counted', async () => {
  const { clock, server, add } = begin();
  const overflow = { status: 409, code: 'overflow' };
  server.fates.push(overflow, 'whole', overflow);
  expect(await clock.run(Promise.all([add('a', 1), add('a', 2)]))).toEqual([1, 'overflow']);
});

test('the client sends increments in separate requests if their sum would exceed 2^53 - 1', async () => {
  const { clock, server, add } = begin();
  server.fates.push('whole', { status: 409, code: 'overflow' });
  const most = Number.MAX_SAFE_INTEGER;
  expect(await clock.run(Promise.all([add('a', most), add('a', 1)]))).toEqual([most, 'overflow']);
});

test('the client stops retrying before the idempotency window ends, and rejects with unknown if every response was lost', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: 10 }] });
  server.fates.push(...Array.from({ length: 100 }, (): Fate => 'no answer'));
  expect(await clock.run(add('a'))).toBe('unknown');
  const [first, last] = [server.asked[0]?.atMs ?? 0, server.asked.at(-1)?.atMs ?? Infinity];
  expect(last - first).toBeLessThan(10_000);
  expect(server.value('a')).toBe(1);
});

test.each([
  { status: 503, code: 'unknown_outcome' },
  { status: 500, code: 'internal' },
  { status: 502 },
  { status: 408 },
  { status: 200 },
  { status: 200, body: '{"results":[{"new_value":1}]}' },
  { status: 200, body: '{"results":[{"new_value":1},{}]}' },
  { status: 502, body: '{"results":[{"new_value":1},{"new_value":1}]}' },
] satisfies Fate[])(
  'the client rejects with unknown after the response %j, even if all retries are refused, because the first attempt may have counted',
  async (fate) => {
    const { clock, server, add } = begin({ servers: [{ windowS: 10 }] });
    server.fates.push(fate, ...Array.from({ length: 100 }, (): Fate => ({ status: 503, code: 'no_space' })));
    expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual(['unknown', 'unknown']);
  },
);

test.each([
  ['store', 600, 450],
  ['store', 60, 45],
  ['server', 600, 585],
  ['server', 60, 45],
] as const)('with the scope %s and a window of %i s, retries for %i s', async (scope, windowS, retryS) => {
  const { clock, server, add } = begin({ servers: [{ scope, windowS }] });
  server.fates.push(...Array.from({ length: 1000 }, (): Fate => 'no answer'));
  expect([await clock.run(add('a')), Math.round(clock.nowMs() / 1000)]).toEqual(['unknown', retryS]);
});

test.each([
  ['store', 7],
  ['server', 9],
] as const)(
  'with the scope %s and the default window, a call in doubt resolves after an outage of %i minutes',
  async (scope, minutes) => {
    const { clock, server, add } = begin({ servers: [{ scope }] });
    server.fates.push(...Array.from({ length: 1000 }, (): Fate => 'silence'));
    clock.after(minutes * 60_000, () => (server.fates = []));
    expect([await clock.run(add('a')), server.value('a')]).toEqual([1, 1]);
  },
);

test('the client gives up on a silent server early enough to retry within a short idempotency window', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: 10 }] });
  server.fates.push('silence');
  expect([await clock.run(add('a')), server.value('a')]).toEqual([1, 1]);
});

test('the client does not retry, and rejects with unknown, if the idempotency window has ended while the machine was asleep', async () => {
  const { clock, server, platform, add } = begin();
  server.fates.push('no answer');
  const outcome = add('a');
  // The machine sleeps for 10 minutes after the first attempt.
  platform.nowMs = () => clock.nowMs() + (server.asked.length > 0 ? 600_000 : 0);
  expect(await clock.run(outcome)).toBe('unknown');
  expect(server.asked).toHaveLength(1);
});

test('the client rejects with the error of the server, not with unknown, if every attempt in the idempotency window gets a temporary refusal', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: 10 }] });
  server.fates.push(...Array.from({ length: 100 }, (): Fate => ({ status: 503, code: 'no_space' })));
  expect(await clock.run(add('a'))).toBe('no_space');
  expect(server.value('a')).toBe(0);
});

test('if servers do not share idempotency keys, the client retries a batch only at its first server, but sends later increments to a healthy server', async () => {
  const { clock, server, other, pass, add } = begin({ servers: [{}, {}] });
  const away = Array.from({ length: 8 }, (): Fate => 'no request');
  server.fates.push(...away);
  const first = add('a');
  await pass(20);
  server.health = 'no request';
  expect(await clock.run(add('a'))).toBe(1);
  expect(await clock.run(first)).toBe(1);
  expect([server.value('a'), other.value('a')]).toEqual([1, 1]);
  expect(server.asked).toHaveLength(9);
});

test('the client retries a batch at the same server even after a temporary refusal, because a delayed copy could still be counted there', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}] });
  server.fates.push({ status: 503, code: 'starting', retryAfterS: 1 });
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.value('a'), other.value('a')]).toEqual([1, 0]);
});

test('the client retries a batch at another server, and counts it once, if the servers share a store', async () => {
  const store = new FakeStore();
  const { clock, pool, server, other, add } = begin({
    servers: [
      { scope: 'store', store },
      { scope: 'store', store },
    ],
  });
  expect(await clock.run(add('a'))).toBe(1);
  server.fates.push(...Array.from({ length: 50 }, (): Fate => 'no answer'));
  server.health = 'no request';
  const open = add('a');
  // The client only looks for another server when it has a new increment to send.
  clock.after(500, () => void add('b'));
  expect(await clock.run(open)).toBe(2);
  expect(other.asked.some(({ keys }) => keys.includes('a'))).toBe(true);
  expect(store.values.get('a')).toBe(2);
  // Closing waits for these numbers to reach 0, and a server that keeps four batches gets no more.
  expect(pool.endpoints.map(({ batches }) => batches)).toEqual([0, 0]);
});

test.each<[what: string, scopes: ('server' | 'store')[]]>([
  ['has a disk of its own', ['store', 'server']],
  ['shares a store that the first does not use', ['server', 'store']],
])('the client does not retry a batch at a healthy second server that %s', async (_, scopes) => {
  const { clock, server, other, add } = begin({ servers: scopes.map((scope) => ({ scope })) });
  server.fates.push(...Array.from({ length: 8 }, (): Fate => 'no answer'));
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.value('a'), other.value('a')]).toEqual([1, 0]);
});

test('the client does not move a retry from a server on a shared store to a server with its own disk, even if later calls go there', async () => {
  const { clock, server, other, pool, pass, add } = begin({ servers: [{ scope: 'store' }, {}] });
  server.fates.push(...Array.from({ length: 8 }, (): Fate => 'no answer'));
  const open = add('a');
  await pass(20);
  server.health = 'no request';
  await clock.run(add('b'));
  expect(pool.inTurn[0]?.isShared).toBe(false);
  expect([await clock.run(open), server.value('a'), other.value('a')]).toEqual([1, 1, 0]);
});

const NAMED = [{ name: 'first-server' }, { name: 'other-server' }];

/**
 * Simulates a load balancer at the address of `server`. Returns a function that chooses which server gets the requests.
 */
function behindOneAddress(server: FakeServer): (next: FakeServer) => void {
  let next = server;
  server.reached = () => next;
  return (each) => (next = each);
}

test('behind a load balancer, a retry after a lost response is not counted by another server, and succeeds when it reaches the first server again', async () => {
  const { clock, server, other, pass, add } = begin({ servers: NAMED });
  const reach = behindOneAddress(server);
  await clock.run(add('a'));
  server.fates.push('no answer');
  const open = add('a');
  await pass(5);
  reach(other);
  await pass(300);
  expect(other.value('a')).toBe(0);
  reach(server);
  expect(await clock.run(open)).toBe(2);
});

test('behind a load balancer, a call rejects with unknown within 30 s if a response is lost and the retries only reach another server', async () => {
  const { clock, server, other, add } = begin({ servers: NAMED });
  const reach = behindOneAddress(server);
  await clock.run(add('a'));
  server.fates.push('no answer');
  clock.after(2, () => reach(other));
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(clock.nowMs()).toBeLessThan(30_000);
  expect([server.value('a'), other.value('a')]).toEqual([2, 0]);
});

test('behind a load balancer, a batch counts at another server if its first attempt arrives there', async () => {
  const { clock, server, other, add } = begin({ servers: NAMED });
  await clock.run(add('warm-up'));
  server.reached = () => other;
  expect([await clock.run(add('a')), other.value('a')]).toEqual([1, 1]);
});

test('behind a round-robin load balancer, each increment counts once, and a call rejects with unknown after a lost response', async () => {
  const { clock, server, other, add } = begin({ servers: NAMED });
  let turn = 0;
  server.reached = () => (turn++ % 2 === 0 ? server : other);
  for (let n = 0; n < 10; n++) expect(await clock.run(add('a'))).toBeTypeOf('number');
  expect(server.value('a') + other.value('a')).toBe(10);
  server.fates.push('no answer');
  other.fates.push('no answer');
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(server.value('a') + other.value('a')).toBe(11);
});

test('the client sends a batch to another server if its first server responds that it has been removed from the cluster', async () => {
  const { clock, server, other, add } = begin({ servers: NAMED });
  await clock.run(add('a'));
  const removed = { status: 503, code: 'removed' };
  server.health = removed;
  // The first attempt never reaches the server.
  server.fates.push('no request', removed, removed);
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.value('a'), other.value('a')]).toEqual([1, 1]);
});

test('the client sends no increments to a server whose health check fails, and uses the next server', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}] });
  server.health = { status: 503 };
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.asked.length, other.asked.length]).toEqual([0, 1]);
});

test('the client queues increments while the server is unreachable, and sends them when the server is back', async () => {
  const { clock, server, pass, add } = begin();
  server.health = 'no request';
  const waiting = Promise.all([add('a'), add('a')]);
  await pass(60_000);
  expect(server.asked).toHaveLength(0);
  server.health = 'whole';
  expect(await clock.run(waiting)).toEqual([2, 2]);
});

test('the client rejects the queued calls if the health check returns 404, and checks the server again on the next call', async () => {
  const { clock, server, add } = begin();
  server.health = { status: 404 };
  expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual(['http_404', 'http_404']);
  server.health = 'whole';
  expect(await clock.run(add('a'))).toBe(1);
});

test('the client keeps the queued calls if one health check returns 404 and the other server is only unreachable', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}] });
  server.health = { status: 404 };
  other.health = 'no request';
  clock.after(1000, () => (other.health = 'whole'));
  expect(await clock.run(add('a'))).toBe(1);
});

test('the client keeps retrying a batch after a lost response, even if a health check of its server fails in between', async () => {
  const { clock, server, add } = begin();
  await clock.run(add('warm-up'));
  server.fates.push(...Array.from({ length: 6 }, (): Fate => 'no answer'));
  server.health = 'no request';
  // The client only checks the health of a server when it has a new increment to send.
  clock.after(10, () => void add('b'));
  expect(await clock.run(add('a'))).toBe(1);
});

test('the client does not retry after a lost response if the server does not report its idempotency window', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: Number.NaN }] });
  expect(await clock.run(add('a'))).toBe(1);
  server.fates.push('no answer');
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(server.asked).toHaveLength(2);
});

test('the client rejects with too_many_waiting while maxWaiting increments are pending, and accepts calls again afterwards', async () => {
  const { clock, server, pass, add } = begin({ maxWaiting: 3 });
  server.health = 'no request';
  const waiting = Promise.all([add('a'), add('a'), add('b')]);
  expect(await add('c')).toBe('too_many_waiting');
  await pass(1000);
  server.health = 'whole';
  expect(await clock.run(waiting)).toEqual([2, 2, 1]);
  expect(await clock.run(add('c'))).toBe(1);
});

test('an increment that is aborted before it is sent rejects with the reason of the signal, and does not count', async () => {
  const { clock, server, pass, add } = begin();
  server.health = 'no request';
  const [one, two] = [new AbortController(), new AbortController()];
  const calls = [add('a', 5, one), add('a', 1), add('b', 1, two)];
  await pass(100);
  one.abort(new Error('enough'));
  two.abort(new Error('enough'));
  server.health = 'whole';
  expect(await clock.run(Promise.all(calls))).toEqual(['Error: enough', 1, 'Error: enough']);
  expect(server.asked.map(({ keys }) => keys)).toEqual([['a']]);
  expect(await add('a', 1, one)).toBe('Error: enough');
});

test('aborting a call that is queued again after a refused connection does not withdraw a later call for that counter', async () => {
  const { clock, server, pass, add } = begin();
  await clock.run(add('a'));
  server.health = 'no connection';
  server.fates.push('no connection');
  const { signal, abort } = withAbort();
  void add('a', 10, { signal });
  await pass(10);
  const later = add('a', 100, { timeoutMs: 60_000 });
  await pass(10);
  abort();
  server.health = 'whole';
  expect(await clock.run(later)).toBe(101);
});

test('an increment that is aborted after it was sent rejects with unknown, but its batch is still retried and counted', async () => {
  const { clock, server, pass, add } = begin();
  server.fates.push('no request', 'no request');
  const { signal, abort } = withAbort();
  const [aborted, other] = [add('a', 5, { signal }), add('a', 1)];
  await pass(10);
  abort();
  expect(await aborted).toBe('unknown');
  expect(await clock.run(other)).toBe(6);
});

test('the client sends a batch to the next server without delay if the first server refuses the connection', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}], timeoutMs: 3000 });
  await clock.run(add('a'));
  server.health = 'no connection';
  server.fates.push(...Array.from({ length: 100 }, (): Fate => 'no connection'));
  const startMs = clock.nowMs();
  expect(await clock.run(Promise.all([add('a'), add('b', 2)]))).toEqual([1, 2]);
  expect(clock.nowMs() - startMs).toBeLessThan(100);
  expect([other.value('a'), other.value('b')]).toEqual([1, 2]);
});

test('the client does not send a batch to another server after a lost response, even if the first server then refuses connections', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}], timeoutMs: 3000 });
  await clock.run(add('a'));
  server.health = 'no connection';
  server.fates.push('no answer', ...Array.from({ length: 100 }, (): Fate => 'no connection'));
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(other.value('a')).toBe(0);
});

test.each(['ETIMEDOUT', 'ECONNRESET', 'EPIPE', 'EHOSTUNREACH', 'UND_ERR_SOCKET', 'UND_ERR_HEADERS_TIMEOUT'])(
  'the client retries a batch with the same idempotency key after %s, which can also end an open connection',
  async (code) => {
    const { clock, platform, server, add } = begin({ servers: [{}, {}] });
    await clock.run(add('a'));
    vi.spyOn(platform, 'request').mockImplementationOnce(async (url, init) => {
      await server.take(url.slice(server.url.length), init);
      throw new TypeError('fetch failed', { cause: { code } });
    });
    expect([await clock.run(add('a')), server.store.answers.size]).toEqual([2, 2]);
  },
);

test('the client follows no redirect, because the other server may not know the idempotency key', async () => {
  const { clock, platform, add } = begin();
  const request = vi.spyOn(platform, 'request');
  await clock.run(add('a'));
  expect(request.mock.calls.map(([, { redirect }]) => redirect)).toEqual(['manual', 'manual']);
});

test('an increment that times out before it is sent rejects with unavailable and the cause, and never counts', async () => {
  const { clock, server, sender, pass, add } = begin();
  server.health = 'no request';
  const waiting = add('a');
  const late = sender.increment('a', 5, { timeoutMs: 500 });
  await expect(clock.run(late)).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('does not count'),
    cause: { message: 'http://server-1 does not answer' },
  });
  expect(clock.nowMs()).toBe(500);
  server.health = 'whole';
  expect(await clock.run(waiting)).toBe(1);
  await pass(60_000);
  expect(server.value('a')).toBe(1);
});

test('an increment that times out after it was sent rejects with unknown, but is still retried and counts once', async () => {
  const { clock, server, pass, add } = begin();
  server.fates.push('no request', 'silence');
  expect(await clock.run(add('a', 5, { timeoutMs: 500 }))).toBe('unknown');
  expect(clock.nowMs()).toBe(500);
  expect(server.value('a')).toBe(5);
  await pass(60_000);
  expect(server.asked).toHaveLength(3);
  expect(await clock.run(add('a', 1, { timeoutMs: 500 }))).toBe(6);
});

test.each([
  ['comes back', 3, 1],
  ['stays unreachable', 100, 0],
])(
  'closing keeps retrying the batch of a call that has timed out, ends within the timeout of the client, and sends nothing afterwards, if the server %s',
  async (_, lost, value) => {
    const { clock, pool, sender, server, pass, add } = begin({ servers: [{}, {}], timeoutMs: 500 });
    server.fates.push(...Array.from({ length: lost }, (): Fate => 'no request'));
    expect(await clock.run(add('a', 1, { timeoutMs: 100 }))).toBe('unknown');
    pool.closing.abort();
    await clock.run(sender.flush());
    expect(clock.nowMs()).toBeLessThanOrEqual(600);
    expect(server.value('a')).toBe(value);
    const { length } = server.asked;
    await pass(60_000);
    expect(server.asked).toHaveLength(length);
  },
);

test('closing waits for the timeout of a pending increment, even if that is longer than the timeout of the client', async () => {
  const { clock, pool, sender, server, add } = begin({ timeoutMs: 500 });
  server.health = 'no request';
  const outcome = add('a', 1, { timeoutMs: 900 });
  await Promise.resolve();
  pool.closing.abort();
  await clock.run(sender.flush());
  expect([clock.nowMs(), await outcome]).toEqual([900, 'unavailable']);
});

test('closing still waits for a queued call after the batch of a call that had timed out has been counted', async () => {
  const { clock, pool, sender, server, pass, add } = begin({ timeoutMs: 500 });
  server.fates.push('no request');
  expect(await clock.run(add('a', 1, { timeoutMs: 10 }))).toBe('unknown');
  await pass(1000);
  server.health = 'no connection';
  server.fates.push('no connection');
  const queued = add('a', 1, { timeoutMs: 60_000 });
  await pass(10);
  clock.after(2000, () => (server.health = 'whole'));
  pool.closing.abort();
  await clock.run(sender.flush());
  expect([server.value('a'), await clock.run(queued)]).toEqual([2, 2]);
});

test('the client eventually stops all requests, including health checks, after every increment has timed out', async () => {
  const { clock, server, platform, pass, add } = begin();
  await clock.run(add('a'));
  server.health = 'no request';
  // There are two batches. The first is rejected and split, and then no healthy server is left for its halves.
  server.fates.push(
    { status: 409, code: 'overflow' },
    ...Array.from({ length: 999 }, (): Fate => 'no request'),
  );
  const all = Array.from({ length: 61 }, (_, n) => add(`key-${n}`, 1, { timeoutMs: 500 }));
  expect(new Set(await clock.run(Promise.all(all)))).toEqual(new Set(['unavailable', 'unknown']));
  await pass(3_600_000);
  const request = platform.request.bind(platform);
  let requests = 0;
  platform.request = (...asked) => request(...asked).finally(() => requests++);
  await pass(3_600_000);
  expect(requests).toBe(0);
});

test('closing finishes, and sends nothing afterwards, if the halves of a rejected batch are still queued and their calls have timed out', async () => {
  const { clock, server, pool, sender, pass, add } = begin({ timeoutMs: 2000 });
  await clock.run(add('a'));
  server.health = 'no request';
  const starting = { status: 503, code: 'starting', retryAfterS: 1 };
  // There are two batches. The first is rejected and split just before the server becomes unreachable.
  const away = Array.from({ length: 999 }, (): Fate => 'no request');
  server.fates.push(starting, starting, { status: 409, code: 'overflow' }, ...away);
  const all = Array.from({ length: 61 }, (_, n) => add(`key-${n}`, 1, { timeoutMs: 500 }));
  expect(new Set(await clock.run(Promise.all(all)))).toEqual(new Set(['unknown']));
  pool.closing.abort();
  await clock.run(sender.flush());
  const closedMs = clock.nowMs();
  expect(closedMs).toBeGreaterThan(2000);
  await pass(60_000);
  expect(server.asked.at(-1)?.atMs).toBeLessThanOrEqual(closedMs);
});

test('closing retries the pending increments until they are counted, and later calls reject with closed', async () => {
  const { clock, pool, sender, server, add } = begin();
  server.fates.push('no answer', 'no request');
  let settled = 0;
  const calls = ['a', 'b'].map((key) => add(key).then(() => settled++));
  await Promise.resolve();
  pool.closing.abort();
  await clock.run(sender.flush());
  await Promise.all(calls);
  expect([settled, server.value('a'), server.value('b')]).toEqual([2, 1, 1]);
  expect(await add('a')).toBe('closed');
});

test('when the page is left, the client sends queued increments and pending retries immediately, with keepalive', async () => {
  const { clock, server, platform, pass, add } = begin();
  await clock.run(add('a'));
  server.fates.push('no request');
  const repeated = add('b');
  await pass(6);
  const waiting = add('c');
  await Promise.resolve();
  platform.pageHide();
  const sentMs = clock.nowMs();
  expect(await clock.run(Promise.all([repeated, waiting]))).toEqual([1, 1]);
  const last = server.asked.filter(({ atMs }) => atMs === sentMs);
  expect(last.map(({ keys }) => keys.join()).toSorted()).toEqual(['b', 'c']);
  expect(last.every(({ isKeptAlive }) => isKeptAlive)).toBe(true);
});

test('the client sends calls immediately while the page is being left, and batches calls again once the page is restored', async () => {
  const { clock, server, platform, pass, add } = begin();
  await clock.run(add('a'));
  const calls = [add('b')];
  await Promise.resolve();
  platform.pageHide();
  const leftMs = clock.nowMs();
  calls.push(add('c'));
  await pass(10);
  calls.push(add('d'), add('e'));
  expect(await clock.run(Promise.all(calls))).toEqual([1, 1, 1, 1]);
  const sent = server.asked.slice(1).map(({ keys, atMs }) => `${keys.join()} ${atMs === leftMs}`);
  expect(sent).toEqual(['b true', 'c true', 'd,e false']);
});

test('the client sends a call that is made while the page is being left, even if the last request to the server has failed', async () => {
  const { clock, server, platform, pass, add } = begin();
  server.health = 'no request';
  void add('a');
  await pass(10);
  platform.pageHide();
  const leftMs = clock.nowMs();
  expect(await clock.run(add('b', 1, { timeoutMs: 1000 }))).toBe(1);
  expect(server.asked.find(({ keys }) => keys.includes('b'))?.atMs).toBe(leftMs);
});

function withAbort(): { signal: AbortSignal; abort: () => void } {
  const controller = new AbortController();
  return { signal: controller.signal, abort: () => controller.abort() };
}
