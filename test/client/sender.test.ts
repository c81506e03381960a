/** How increments are carried to servers, in virtual time: each counts once, or it is said that this is not known. */
import { describe, expect, test } from 'vitest';
import { CounterError } from '../../src/client/counter-error.ts';
import { type Limits, Pool } from '../../src/client/pool.ts';
import { Sender } from '../../src/client/sender.ts';
import { IdempotencyRecords } from '../../src/server/store/idempotency.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { FakePlatform, FakeServer, type FakeSettings, FakeStore, type Fate } from './fake-server.ts';

interface Options {
  readonly servers?: readonly FakeSettings[];
  readonly maxWaiting?: number;
  readonly timeoutMs?: number;
  /** Whether it is the client of a page, with a token. */
  readonly isPage?: boolean;
}

/** A client of servers that exist in virtual time. */
function begin({
  servers: settings = [{}],
  maxWaiting = 1000,
  timeoutMs = Infinity,
  isPage = false,
}: Options = {}) {
  const clock = new VirtualClock();
  const servers = settings.map((each, index) => new FakeServer(`server-${index + 1}`, clock, each));
  const platform = new FakePlatform(clock, servers);
  const urls = servers.map(({ url }) => url);
  platform.hasPreflights = isPage;
  const pool = new Pool(urls, isPage ? 'public' : undefined, platform, timeoutMs);
  const sender = new Sender(pool, maxWaiting);
  const [server = new FakeServer('none', clock), other = server] = servers;
  const pass = (durationMs: number): Promise<void> =>
    clock.run(new Promise((resolve) => void clock.after(durationMs, resolve)));
  /** What an increment comes to: a value, or the code of its error. */
  const outcome = (work: Promise<number>): Promise<number | string> =>
    work.catch((error: unknown) => (error instanceof CounterError ? error.code : String(error)));
  const add = (key: string, amount = 1, limits: Limits = {}): Promise<number | string> =>
    outcome(Promise.resolve().then(() => sender.increment(key, amount, limits)));
  return { clock, pool, platform, sender, server, other, pass, outcome, add };
}

test('an increment leaves at once, and what comes meanwhile makes the next request', async () => {
  const { clock, server, add } = begin({ servers: [{ isNumbered: true }] });
  await clock.run(add('a'));
  const startMs = clock.nowMs();
  const oneByOne = async (): Promise<void> => {
    for (let n = 0; n < 5; n++) await add('a');
  };
  await clock.run(Promise.all([oneByOne(), oneByOne()]));
  // A request takes a millisecond.
  expect(server.asked.slice(1).map(({ atMs }) => atMs - startMs)).toEqual([0, 1, 2, 3, 4]);
  expect(server.value('a')).toBe(11);
});

describe('an increment with an idempotency key of the caller', () => {
  test('counts once, however often it is called, and beside others', async () => {
    const { clock, sender, server, add } = begin({ servers: [{ isNumbered: true }] });
    const order = (idempotencyKey: string): Promise<number> => sender.increment('m', 5, { idempotencyKey });
    await clock.run(Promise.all([order('order-17'), add('m'), order('order-18')]));
    await clock.run(order('order-17'));
    expect(server.value('m')).toBe(11);
  });

  test.each([
    { idempotencyKey: '' },
    { idempotencyKey: 'größe' },
    { idempotencyKey: 'a\nb' },
    { idempotency_key: 'order-17' },
    { 'Idempotency-Key': 'order-17' },
  ])('is refused with %j', async (options) => {
    const { clock, sender, outcome } = begin();
    expect(await clock.run(outcome(sender.increment('m', 5, Object(options))))).toBe(
      'invalid_idempotency_key',
    );
  });
});

test('a server that keeps a record of every request gets one each 3 ms at most', async () => {
  const { clock, server, add } = begin();
  for (let n = 0; n < 5; n++) await clock.run(add('a'));
  const times = server.asked.map(({ atMs }) => atMs - (server.asked[0]?.atMs ?? 0));
  expect(times).toEqual([0, 3, 6, 9, 12]);
});

test('calls one after another never need more than two idempotency keys', async () => {
  const { clock, server, add } = begin({ servers: [{ isNumbered: true }] });
  for (let n = 0; n < 1000; n++) await clock.run(add('a'));
  const records = new IdempotencyRecords({ windowMs: Infinity, maxIdempotencyRecords: 2 });
  for (const { id, atMs } of server.asked) {
    expect(records.hasRoomFor(1, atMs)).toBe(true);
    records.set(id, { fingerprint: '', values: '', timeMs: atMs });
  }
  expect(server.asked).toHaveLength(1000);
});

test('the client never repeats a request after it has called it done', async () => {
  const { clock, server, add } = begin({ servers: [{ isNumbered: true }] });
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

test.each([true, false])('any key is counted, from a page: %s', async (hasPreflights) => {
  const { clock, platform, server, add } = begin();
  platform.hasPreflights = hasPreflights;
  for (const key of ['a/b', '..', '?', 'ä', '%2F']) expect(await clock.run(add(key, 2))).toBe(2);
  expect([...server.store.values]).toEqual(['a/b', '..', '?', 'ä', '%2F'].map((key) => [key, 2]));
});

test('visitors count once, in requests of their own, also when answers are lost', async () => {
  const { clock, server, sender, add } = begin({ servers: [{ isNumbered: true }] });
  server.fates.push('no answer', 'no answer', 'no answer');
  const likes = ['ann', 'bob', 'ann'].map((once) => sender.increment('likes', 1, { once }));
  expect(await clock.run(Promise.all([...likes, add('views'), add('views')]))).toEqual([2, 2, 2, 2, 2]);
  expect(new Set(server.asked.map(({ id, keys }) => `${id !== ''} ${keys.join()}`))).toEqual(
    new Set(['false likes,likes', 'true views']),
  );
});

/** What a page sends if it is left before it has any answer, or while the first is on its way. */
describe.each([
  ['at once', 0],
  ['before the first answer', 1.5],
  ['later', 10],
])('a page that is left %s', (_, afterMs) => {
  const clicks: Readonly<Record<string, readonly [key: string, amount: number, once?: string][]>> = {
    'a double click': [
      ['a', 1, 'ann'],
      ['a', 1, 'ann'],
    ],
    'two visitors': [
      ['a', 1, 'ann'],
      ['a', 1, 'bob'],
    ],
    'claps without a visitor': [
      ['a', 1],
      ['a', 1],
      ['a', 1],
    ],
    'likes of two posts, both doubled': [
      ['a', 1, 'ann'],
      ['b', 1, 'ann'],
      ['a', 1, 'ann'],
      ['b', 1, 'ann'],
    ],
    'a like beside a view': [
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
    'asks for nothing that its token does not permit: %s, at a server that does not tell the limit: %s',
    async (_name, isSilentOnAmounts, calls) => {
      const { clock, server, sender, platform, pass, outcome } = begin({
        servers: [{ maxAmount: 1, isSilentOnAmounts, isNumbered: true }],
        isPage: true,
      });
      const all = calls.map(([key, amount, once]) =>
        outcome(sender.increment(key, amount, once === undefined ? {} : { once })),
      );
      await pass(afterMs);
      platform.pageHide();
      const { length } = server.asked;
      expect((await clock.run(Promise.all(all))).every(Number.isSafeInteger)).toBe(true);
      // Nothing had to be sent again, which a page that is gone cannot do.
      expect(server.asked).toHaveLength(length);
      const visits = new Set(calls.map(([key, , once], index) => `${key} ${once ?? index}`));
      expect([...server.store.values.values()].reduce((sum, value) => sum + value)).toBe(visits.size);
    },
  );
});

test('what is refused when the page is left takes no other increment with it', async () => {
  const { server, sender, platform, pass, outcome } = begin({ isPage: true });
  server.fates.push({ status: 403, code: 'forbidden' }, { status: 409, code: 'too_many_counters' });
  for (const key of ['spam', 'new', 'a', 'b']) void outcome(sender.increment(key, 1, { once: 'ann' }));
  platform.pageHide();
  await pass(10);
  expect(['spam', 'new', 'a', 'b'].map((key) => server.value(key))).toEqual([0, 0, 1, 1]);
});

test('what a token permits is summed up to that', async () => {
  const { clock, server, add } = begin({ servers: [{ maxAmount: 5 }], isPage: true });
  await clock.run(Promise.all([add('a', 2), add('a', 2), add('a', 2), add('a', 5), add('b', 5)]));
  expect([server.value('a'), server.value('b')]).toEqual([11, 5]);
  expect(server.asked).toHaveLength(3);
});

test('of two calls for one visitor, one can be given up', async () => {
  const { clock, server, sender, outcome } = begin();
  const { signal, abort } = withAbort();
  const first = sender.increment('a', 1, { once: 'ann', signal }).catch(() => 'given up');
  const second = outcome(sender.increment('a', 1, { once: 'ann' }));
  abort();
  expect(await clock.run(Promise.all([first, second]))).toEqual(['given up', 1]);
  expect(server.value('a')).toBe(1);
});

test.each([
  { status: 501, code: 'not_supported' },
  { status: 400, code: 'invalid_body', message: 'an increment has an unknown member "once"' },
])(
  'a server that cannot count once for each visitor is asked each time, since it can be replaced',
  async (refusal) => {
    const { clock, server, sender, outcome } = begin();
    const like = (once: string): Promise<number | string> => outcome(sender.increment('likes', 1, { once }));
    server.fates.push(refusal);
    const both = Promise.all([like('ann'), like('bob')]);
    expect(await clock.run(both)).toEqual(['not_supported', 'not_supported']);
    expect(await clock.run(like('ann'))).toBe(1);
    expect(server.asked).toHaveLength(2);
  },
);

test('calls of one turn are one request, with a sum for each counter', async () => {
  const { clock, server, add } = begin();
  const values = await clock.run(Promise.all([add('a'), add('b', 5), add('a', 2)]));
  expect(values).toEqual([3, 5, 3]);
  expect(server.asked.map(({ keys }) => keys)).toEqual([['a', 'b']]);
});

test('a batch has at most 60 counters, and at most four are under way', async () => {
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
] satisfies Fate[])('after %j the same batch is sent again, and counts once', async (fate) => {
  const { clock, server, add } = begin();
  server.fates.push(fate, fate);
  expect(await clock.run(add('a'))).toBe(1);
  expect(new Set(server.asked.map(({ id }) => id)).size).toBe(1);
  expect(server.asked).toHaveLength(3);
  expect(server.value('a')).toBe(1);
});

test.each([30, 'Thu, 01 Jan 1970 00:00:40 GMT'])(
  'attempts are further apart each time, and no sooner than Retry-After: %s',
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

test.each([
  [{ status: 401, code: 'unauthorized' }, 'unauthorized'],
  [{ status: 404 }, 'http_404'],
  [{ status: 0 }, 'http_0'],
  [{ status: 501, code: 'not_supported' }, 'not_supported'],
] satisfies [Fate, string][])('a refusal for good, %j, is told', async (fate, code) => {
  const { clock, server, add } = begin();
  server.fates.push(fate);
  expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual([code, code]);
  expect(server.asked).toHaveLength(1);
});

test('a refusal says nothing of an earlier attempt, so it is tried on', async () => {
  const { clock, server, add } = begin();
  server.fates.push('no answer', { status: 401, code: 'unauthorized' });
  expect(await clock.run(add('a'))).toBe(1);
  expect(server.value('a')).toBe(1);
});

test('one counter that is refused takes no other with it', async () => {
  const { clock, server, add } = begin();
  const overflow = { status: 409, code: 'overflow' };
  const keys = ['a', 'b', 'c', 'd'];
  // All four, then a and b, then c and d, then c.
  server.fates.push(overflow, 'whole', overflow, overflow);
  expect(await clock.run(Promise.all(keys.map((key) => add(key))))).toEqual([1, 1, 'overflow', 1]);
  expect(keys.map((key) => server.value(key))).toEqual([1, 1, 0, 1]);
});

test('one counter that the token does not permit takes no other with it', async () => {
  const { clock, server, add } = begin();
  const forbidden = { status: 403, code: 'forbidden' };
  server.fates.push(forbidden, 'whole', forbidden);
  expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual([1, 'forbidden']);
});

test('of calls for one counter, those that fit are counted', async () => {
  const { clock, server, add } = begin();
  const overflow = { status: 409, code: 'overflow' };
  server.fates.push(overflow, 'whole', overflow);
  expect(await clock.run(Promise.all([add('a', 1), add('a', 2)]))).toEqual([1, 'overflow']);
});

test('amounts whose sum is no exact number go apart', async () => {
  const { clock, server, add } = begin();
  server.fates.push('whole', { status: 409, code: 'overflow' });
  const most = Number.MAX_SAFE_INTEGER;
  expect(await clock.run(Promise.all([add('a', most), add('a', 1)]))).toEqual([most, 'overflow']);
});

test('when the window has passed, the outcome is unknown', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: 10 }] });
  server.fates.push(...Array.from({ length: 100 }, (): Fate => 'no answer'));
  expect(await clock.run(add('a'))).toBe('unknown');
  const [first, last] = [server.asked[0]?.atMs ?? 0, server.asked.at(-1)?.atMs ?? Infinity];
  expect(last - first).toBeLessThan(10_000);
  expect(server.value('a')).toBe(1);
});

test('when the window has passed while the machine slept, nothing is sent again', async () => {
  const { clock, server, platform, add } = begin();
  server.fates.push('no answer');
  const outcome = add('a');
  // Woken 10 minutes later.
  platform.nowMs = () => clock.nowMs() + (server.asked.length > 0 ? 600_000 : 0);
  expect(await clock.run(outcome)).toBe('unknown');
  expect(server.asked).toHaveLength(1);
});

test('what was refused for now again and again is refused, not unknown', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: 10 }] });
  server.fates.push(...Array.from({ length: 100 }, (): Fate => ({ status: 503, code: 'no_space' })));
  expect(await clock.run(add('a'))).toBe('no_space');
  expect(server.value('a')).toBe(0);
});

test('what was sent to a server that alone knows its keys stays there, and what comes later goes elsewhere', async () => {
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

test('even a refusal for now keeps a batch where it was sent: it may arrive once more', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}] });
  server.fates.push({ status: 503, code: 'starting', retryAfterS: 1 });
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.value('a'), other.value('a')]).toEqual([1, 0]);
});

test('where servers share a store, a batch goes on at another', async () => {
  const store = new FakeStore();
  const { clock, server, other, add } = begin({
    servers: [
      { scope: 'store', store },
      { scope: 'store', store },
    ],
  });
  expect(await clock.run(add('a'))).toBe(1);
  server.fates.push(...Array.from({ length: 50 }, (): Fate => 'no answer'));
  server.health = 'no request';
  const open = add('a');
  // The client looks for another server when it has something new to send.
  clock.after(500, () => void add('b'));
  expect(await clock.run(open)).toBe(2);
  expect(other.asked.some(({ keys }) => keys.includes('a'))).toBe(true);
  expect(store.values.get('a')).toBe(2);
});

const NAMED = [{ name: 'first-server' }, { name: 'other-server' }];

/** Lets a test choose which server its address leads to. */
function behindOneAddress(server: FakeServer): (next: FakeServer) => void {
  let next = server;
  server.reached = () => next;
  return (each) => (next = each);
}

test('behind one address, another server does not count what the first may have counted', async () => {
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

test('if the first server does not come back, the outcome is unknown soon', async () => {
  const { clock, server, other, add } = begin({ servers: NAMED });
  const reach = behindOneAddress(server);
  await clock.run(add('a'));
  server.fates.push('no answer');
  clock.after(2, () => reach(other));
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(clock.nowMs()).toBeLessThan(30_000);
  expect([server.value('a'), other.value('a')]).toEqual([2, 0]);
});

test('where several servers answer in turn, each increment counts once, and a lost answer is unknown', async () => {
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

test('a server that has been removed gets nothing more, and what it has not counted goes to another', async () => {
  const { clock, server, other, add } = begin({ servers: NAMED });
  await clock.run(add('a'));
  const removed = { status: 503, code: 'removed' };
  server.health = removed;
  // The first attempt was lost on its way.
  server.fates.push('no request', removed, removed);
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.value('a'), other.value('a')]).toEqual([1, 1]);
});

test('nothing is sent to a server that is not well', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}] });
  server.health = { status: 503 };
  expect(await clock.run(add('a'))).toBe(1);
  expect([server.asked.length, other.asked.length]).toEqual([0, 1]);
});

test('what waits is sent when a server comes back', async () => {
  const { clock, server, pass, add } = begin();
  server.health = 'no request';
  const waiting = Promise.all([add('a'), add('a')]);
  await pass(60_000);
  expect(server.asked).toHaveLength(0);
  server.health = 'whole';
  expect(await clock.run(waiting)).toEqual([2, 2]);
});

test('where no server is one of counters, what waits is refused, and later calls are tried anew', async () => {
  const { clock, server, add } = begin();
  server.health = { status: 404 };
  expect(await clock.run(Promise.all([add('a'), add('b')]))).toEqual(['http_404', 'http_404']);
  server.health = 'whole';
  expect(await clock.run(add('a'))).toBe(1);
});

test('a server that does not tell its window gets nothing twice', async () => {
  const { clock, server, add } = begin({ servers: [{ windowS: Number.NaN }] });
  expect(await clock.run(add('a'))).toBe(1);
  server.fates.push('no answer');
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(server.asked).toHaveLength(2);
});

test('only so many increments wait', async () => {
  const { clock, server, pass, add } = begin({ maxWaiting: 3 });
  server.health = 'no request';
  const waiting = Promise.all([add('a'), add('a'), add('b')]);
  expect(await add('c')).toBe('too_many_waiting');
  await pass(1000);
  server.health = 'whole';
  expect(await clock.run(waiting)).toEqual([2, 2, 1]);
  expect(await clock.run(add('c'))).toBe(1);
});

test('an increment that is aborted before it was sent does not count', async () => {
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

test('an increment that is aborted after it was sent is unknown, and goes on', async () => {
  const { clock, server, pass, add } = begin();
  server.fates.push('no request', 'no request');
  const { signal, abort } = withAbort();
  const [aborted, other] = [add('a', 5, { signal }), add('a', 1)];
  await pass(10);
  abort();
  expect(await aborted).toBe('unknown');
  expect(await clock.run(other)).toBe(6);
});

test('what a stopped server cannot have received goes to the next one', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}], timeoutMs: 3000 });
  await clock.run(add('a'));
  server.health = 'no connection';
  server.fates.push(...Array.from({ length: 100 }, (): Fate => 'no connection'));
  const startMs = clock.nowMs();
  expect(await clock.run(Promise.all([add('a'), add('b', 2)]))).toEqual([1, 2]);
  expect(clock.nowMs() - startMs).toBeLessThan(100);
  expect([other.value('a'), other.value('b')]).toEqual([1, 2]);
});

test('what may have been received stays with its server, though that has stopped', async () => {
  const { clock, server, other, add } = begin({ servers: [{}, {}], timeoutMs: 3000 });
  await clock.run(add('a'));
  server.health = 'no connection';
  server.fates.push('no answer', ...Array.from({ length: 100 }, (): Fate => 'no connection'));
  expect(await clock.run(add('a'))).toBe('unknown');
  expect(other.value('a')).toBe(0);
});

test('an increment that no server takes in time does not count, and says why', async () => {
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

test('an increment that was sent and is not answered in time is unknown, and goes on', async () => {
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
  ['come back', 3, 1],
  ['stay away', 100, 0],
])('closing goes on with what was given up, and ends in time, should servers %s', async (_, lost, value) => {
  const { clock, pool, sender, server, pass, add } = begin({ timeoutMs: 500 });
  server.fates.push(...Array.from({ length: lost }, (): Fate => 'no request'));
  expect(await clock.run(add('a', 1, { timeoutMs: 100 }))).toBe('unknown');
  pool.closing.abort();
  await clock.run(sender.flush());
  expect(clock.nowMs()).toBeLessThanOrEqual(600);
  expect(server.value('a')).toBe(value);
  const { length } = server.asked;
  await pass(60_000);
  expect(server.asked).toHaveLength(length);
});

test('closing leaves increments the time that they have', async () => {
  const { clock, pool, sender, server, add } = begin({ timeoutMs: 500 });
  server.health = 'no request';
  const outcome = add('a', 1, { timeoutMs: 900 });
  await Promise.resolve();
  pool.closing.abort();
  await clock.run(sender.flush());
  expect([clock.nowMs(), await outcome]).toEqual([900, 'unavailable']);
});

test('when every increment was given up, servers are left alone', async () => {
  const { clock, server, platform, pass, add } = begin();
  await clock.run(add('a'));
  server.health = 'no request';
  // Two batches: the first is split, and then there is no server to send its halves to.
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

test('closing also ends what was refused, given up and not sent again', async () => {
  const { clock, server, pool, sender, pass, add } = begin({ timeoutMs: 2000 });
  await clock.run(add('a'));
  server.health = 'no request';
  const starting = { status: 503, code: 'starting', retryAfterS: 1 };
  // Of two batches, the first is split when the server is about to go.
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

test('100,000 increments of one counter are given up at once', async () => {
  const { clock, server, add } = begin({ maxWaiting: 100_000 });
  server.health = 'no request';
  const all = Array.from({ length: 100_000 }, () => add('a', 1, { timeoutMs: 500 }));
  expect(new Set(await clock.run(Promise.all(all)))).toEqual(new Set(['unavailable']));
});

test('when all is flushed, the outcome of all is known', async () => {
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

test('when the page goes, what waits is sent at once, to be delivered without it', async () => {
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

test('what is called after the page has begun to go is sent at once, and when it has come back, calls are one request again', async () => {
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

function withAbort(): { signal: AbortSignal; abort: () => void } {
  const controller = new AbortController();
  return { signal: controller.signal, abort: () => controller.abort() };
}
