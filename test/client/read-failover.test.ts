/**
 * Tests which server a `CounterClient` reads from, and which responses it accepts. The client creates its own
 * `Platform`, so these tests get their virtual time from Vitest's fake timers.
 */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { CounterClient } from '../../src/client/client.ts';
import { errorStatusOf } from '../../src/server/http/errors.ts';
import { ApiError } from '../../src/server/store/api-error.ts';

beforeEach(() => void vi.useFakeTimers({ now: Date.UTC(1994, 10, 6, 8, 49, 0) }));
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
});

/** How a server treats a request: it answers like a real server, never answers, or sends the given response. */
type Behaviour = 'answers' | 'hangs' | (() => Response);

const sends =
  (status: number, body: string, headers = {}) =>
  () =>
    new Response(body, { status, headers });

/** Sends an error with the headers that the real server gives it, such as `Retry-After`. */
const refuses = (status: number, code: ApiError['code']) =>
  sends(status, JSON.stringify({ error: { code } }), errorStatusOf(new ApiError(code, '')).headers);

/** Answers like a server on which every counter has the given value. */
function answer({ pathname, searchParams }: URL, value: number): Response {
  if (pathname === '/health') return Response.json({ idempotency_window_s: 600 });
  if (pathname.includes('/incr')) return Response.json({ new_value: value });
  if (pathname === '/counters/watch') return new Response('event: reset\nid: 1\ndata: {}\n\n');
  if (pathname.startsWith('/counter/')) return Response.json({ key: pathname.slice(9), value });
  const prefix = searchParams.get('prefix');
  const keys = prefix === null ? searchParams.getAll('key') : [`${prefix}k`];
  return Response.json({ counters: keys.map((key) => ({ key, value })), next_cursor: null });
}

/**
 * Creates a client for servers that are numbered from 0. `servers` says how each of them treats reads, and a test can
 * change it. Increments always succeed, and so do the health checks of servers that are not in `unhealthy`.
 */
function begin(...servers: Behaviour[]) {
  const reads: number[] = [];
  const increments: number[] = [];
  const unhealthy = new Set<number>();
  const client = new CounterClient({
    endpoints: servers.map((_, n) => `http://server-${n}`),
    async fetch(address, { method, signal }) {
      const url = new URL(address);
      const n = Number(url.hostname.at(-1));
      if (method === 'POST') increments.push(n);
      if (url.pathname === '/health' && unhealthy.has(n)) return refuses(503, 'starting')();
      if (method === 'POST' || url.pathname === '/health') return answer(url, n);
      reads.push(n);
      const behaviour = servers[n];
      if (typeof behaviour === 'function') return behaviour();
      if (behaviour === 'answers') return answer(url, n);
      return new Promise((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason)));
    },
  });
  /** Makes a call, and resolves with the servers that it has read from, in order and without repetitions. */
  const askedBy = async (call: Call, options = {}) => {
    reads.length = 0;
    await outcomeOf(call(client, options));
    return [...new Set(reads)];
  };
  return { client, servers, reads, increments, unhealthy, askedBy };
}

/** Lets time pass until the call is settled. Resolves with its value or its error. */
async function outcomeOf(work: Promise<unknown>): Promise<unknown> {
  const outcomes: unknown[] = [];
  void work.catch((error: unknown) => error).then((outcome) => outcomes.push(outcome));
  while (outcomes.length === 0) await vi.advanceTimersByTimeAsync(100);
  return outcomes[0];
}

async function firstOf(counters: AsyncIterable<unknown>): Promise<unknown> {
  for await (const counter of counters) return counter;
  return 'nothing';
}

type Call = (client: CounterClient, options: object) => Promise<unknown>;
const read: Call = (client, options) => client.read('k', options);
const readMany: Call = (client, options) => client.readMany(['k', 'a/b'], options);
const list: Call = (client, options) => firstOf(client.list('k', options));
const watch: Call = (client, options) => firstOf(client.watch('k', options));
const balance: Call = (client, options) => client.balance('k').read(options);
const readPath: Call = (client, options) => client.read('a/b', options);

describe.each(Object.entries({ read, readMany, list, balance, watch }))('%s', (_, call) => {
  test.each<[string, Behaviour]>([
    ['hangs', 'hangs'],
    ['answers with 503', refuses(503, 'starting')],
    ['is another service', sends(200, '{}')],
  ])('makes further reads begin at the server that answered, if the first one %s', async (_how, failure) => {
    const { askedBy } = begin(failure, 'answers', 'answers');
    expect([await askedBy(call), await askedBy(call), await askedBy(read)]).toEqual([[0, 1], [1], [1]]);
  });

  test('moves on again if the server that answered fails too', async () => {
    const { servers, askedBy } = begin('hangs', 'answers', 'answers');
    await askedBy(read);
    // Without a timeout, a watch would wait for so long that the next read tries the usual server again.
    const limited = () => askedBy(call, { timeoutMs: 9000 });
    servers[1] = 'hangs';
    expect([await limited(), await limited()]).toEqual([[1, 2], [2]]);
    servers.splice(0, 3, 'answers', 'answers', 'hangs');
    expect([await limited(), await limited()]).toEqual([[2, 0], [0]]);
  });

  test('does not move reads if no server answers', async () => {
    const { servers, askedBy } = begin('hangs', 'hangs');
    await askedBy(call, { timeoutMs: 1000 });
    servers.fill('answers');
    expect(await askedBy(call)).toEqual([0]);
  });

  test('does not move increments when it fails over', async () => {
    const { client, increments, askedBy } = begin('hangs', 'answers');
    await outcomeOf(client.increment('k'));
    expect(await askedBy(call)).toEqual([0, 1]);
    await outcomeOf(client.increment('k'));
    expect(increments).toEqual([0, 0]);
  });

  test('begins at the server for increments again once an increment has counted', async () => {
    const { client, servers, askedBy } = begin('hangs', 'answers');
    await askedBy(call);
    servers[0] = 'answers';
    expect(await askedBy(call)).toEqual([1]);
    await outcomeOf(client.increment('k'));
    expect(await askedBy(call)).toEqual([0]);
  });

  test('does not move reads if an increment has counted while it was waiting', async () => {
    const { client, servers, askedBy } = begin('hangs', 'answers');
    const slow = call(client, {});
    await outcomeOf(client.increment('k'));
    await outcomeOf(slow);
    servers[0] = 'answers';
    expect(await askedBy(read)).toEqual([0]);
  });

  test('changes nothing if it is aborted, even if a server answers at that moment', async () => {
    const [first, second] = [new AbortController(), new AbortController()];
    const { servers, askedBy } = begin('hangs', 'answers');
    setTimeout(() => first.abort(), 1000);
    expect(await askedBy(call, { signal: first.signal })).toEqual([0]);
    servers[1] = () => {
      second.abort();
      const counters = ['k', 'k/undone', 'a/b'].map((key) => ({ key, value: 1 }));
      if (call === watch) return new Response('data: {"key":"k","value":1}\n\n');
      return Response.json({ key: 'k', value: 1, counters: call === list ? [] : counters });
    };
    expect(await askedBy(call, { signal: second.signal })).toEqual([0, 1]);
    servers.fill('answers');
    expect(await askedBy(read)).toEqual([0]);
  });

  test.each<[string, Behaviour, number]>([
    ['leaves the server that answered after a 404 from its proxy', sends(404, 'no route'), 0],
    ['leaves the server that answered if that server refuses the token', refuses(401, 'unauthorized'), 0],
    ['stays with the server that answered after an invalid key', refuses(400, 'invalid_key'), 1],
    ['stays with the server that answered after a forbidden key', refuses(403, 'forbidden'), 1],
  ])('%s', async (_claim, refusal, next) => {
    const { servers, askedBy } = begin('hangs', 'answers');
    await askedBy(read);
    servers.splice(0, 2, 'answers', refusal);
    expect(await askedBy(call)).toEqual([1]);
    servers[1] = 'answers';
    expect(await askedBy(call)).toEqual([next]);
  });
});

/** Creates a client whose reads have just failed over to the last server. The others then behave as given. */
async function failedOver(...earlier: Behaviour[]) {
  const setup = begin(...earlier.map(() => refuses(503, 'starting')), 'answers');
  await setup.client.read('k');
  setup.servers.splice(0, earlier.length, ...earlier);
  setup.reads.length = 0;
  return setup;
}

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(1000 * seconds);

/** Returns a signal that is aborted after a delay. `AbortSignal.timeout` ignores the fake timers. */
function abortedAfter(delayMs: number): AbortSignal {
  const controller = new AbortController();
  setTimeout(() => controller.abort(), delayMs);
  return controller.signal;
}

describe.each(Object.entries({ read, readMany, list, balance, watch }))('after a failover, %s', (_, call) => {
  test('tries the usual server after 30 s, and brings further reads back if that server answers', async () => {
    const { askedBy } = await failedOver('answers');
    await pass(29.5);
    expect(await askedBy(call)).toEqual([1]);
    await pass(0.5);
    expect([await askedBy(call), await askedBy(call), await askedBy(read)]).toEqual([[0], [0], [0]]);
  });

  test('leaves further reads where they are if another server than the usual one answers', async () => {
    const { askedBy } = await failedOver(refuses(503, 'starting'), 'answers');
    await pass(30);
    expect([await askedBy(call), await askedBy(read)]).toEqual([[0, 1], [2]]);
  });

  test('tries the usual server again 30 s after an attempt that was aborted, and not earlier', async () => {
    const { servers, askedBy } = await failedOver('hangs');
    await pass(30);
    expect(await askedBy(call, { signal: abortedAfter(500) })).toEqual([0]);
    servers[0] = 'answers';
    await pass(29);
    expect(await askedBy(call)).toEqual([1]);
    await pass(0.5);
    expect([await askedBy(call), await askedBy(read)]).toEqual([[0], [0]]);
  });

  test('leaves the attempt to the next read if it is aborted before it begins', async () => {
    const { askedBy } = await failedOver('answers');
    await pass(30);
    await askedBy(call, { signal: AbortSignal.abort() });
    expect(await askedBy(read)).toEqual([0]);
  });

  test.each<[string, Behaviour]>([
    ['hangs, and a signal ends each read', 'hangs'],
    ['refuses reads with forbidden', refuses(403, 'forbidden')],
  ])('returns after 30 s if the server for reads %s', async (_how, failure) => {
    const { servers, askedBy } = await failedOver('answers');
    servers[1] = failure;
    const limited = () => askedBy(call, { signal: abortedAfter(500) });
    await pass(28);
    expect([await limited(), await limited()]).toEqual([[1], [1]]);
    await pass(2);
    expect([await limited(), await limited()]).toEqual([[0], [0]]);
  });

  describe.each<[string, Behaviour, number[]]>([
    ['invalid_key', refuses(400, 'invalid_key'), [1]],
    ['forbidden', refuses(403, 'forbidden'), [1]],
    ['unauthorized', refuses(401, 'unauthorized'), [0, 1]],
    ['http_404', sends(404, 'no route'), [0, 1]],
  ])('if it is refused with %s when it tries the usual order,', (code, refusal, next) => {
    test('goes on to the server for reads, and leaves further reads there', async () => {
      const { client, reads, askedBy } = await failedOver(refusal, refusal);
      await pass(30);
      expect(await outcomeOf(call(client, {}))).not.toBeInstanceOf(Error);
      expect([reads.slice(0, 3), await askedBy(read)]).toEqual([[0, 1, 2], [2]]);
    });

    test('does not keep the next read from returning, if all servers refuse it', async () => {
      const { client, servers, askedBy } = await failedOver(refusal);
      servers[1] = refusal;
      await pass(30);
      expect(await outcomeOf(call(client, {}))).toMatchObject({ code });
      servers.fill('answers');
      expect([await askedBy(read), await askedBy(read)]).toEqual([[0], [0]]);
    });

    test('rejects with that code if the server for reads is down', async () => {
      const { client, servers } = await failedOver(refusal);
      servers[1] = refuses(503, 'starting');
      await pass(30);
      expect(await outcomeOf(call(client, { timeoutMs: 60_000 }))).toMatchObject({ code });
    });

    test('acts like any refused read, if the usual server hangs and the server for reads refuses', async () => {
      const { servers, askedBy } = await failedOver('hangs');
      servers[1] = refusal;
      await pass(30);
      expect([await askedBy(call, { timeoutMs: 4000 }), await askedBy(read)]).toEqual([[0, 1], next]);
    });
  });

  test.each<[string, Behaviour]>([
    ['refuses it too', refuses(403, 'forbidden')],
    ['hangs', 'hangs'],
  ])(
    'ends the failover if the usual server refuses its key, and the server for reads %s',
    async (_how, other) => {
      const { servers, askedBy } = await failedOver(refuses(403, 'forbidden'));
      servers[1] = other;
      await pass(30);
      await askedBy(call, { signal: abortedAfter(500) });
      servers.splice(0, 2, refuses(403, 'forbidden'), 'answers');
      // During a failover, this read would reach the second server.
      expect(await askedBy(read)).toEqual([0]);
    },
  );

  test('keeps other reads away from a usual server whose proxy answers with 404, even while it waits', async () => {
    const { servers, askedBy } = await failedOver(sends(404, 'no route'));
    servers[1] = 'hangs';
    await pass(30);
    await askedBy(call, { signal: abortedAfter(500) });
    servers[1] = 'answers';
    expect(await askedBy(read)).toEqual([1]);
  });

  test('does not end the failover if only other servers than the usual one refuse its key', async () => {
    const { servers, askedBy } = await failedOver('hangs', refuses(403, 'forbidden'));
    servers[2] = refuses(403, 'forbidden');
    await pass(30);
    expect([await askedBy(call, { timeoutMs: 6000 }), await askedBy(read)]).toEqual([[0, 1, 2], [2]]);
  });

  test('tries the usual server only once after an idle hour', async () => {
    const { askedBy } = await failedOver(refuses(503, 'starting'));
    await pass(3600);
    expect([await askedBy(call), await askedBy(call)]).toEqual([[0, 1], [1]]);
  });

  test('returns to the server for increments, even if that is not the first endpoint', async () => {
    const { client, servers, unhealthy, askedBy } = begin('answers', refuses(503, 'starting'), 'answers');
    unhealthy.add(0).add(2);
    await outcomeOf(client.increment('k'));
    expect(await askedBy(call)).toEqual([1, 2]);
    servers[1] = 'answers';
    await pass(30);
    expect([await askedBy(call), await askedBy(read)]).toEqual([[1], [1]]);
  });

  test('does not postpone the return when it moves reads between other servers', async () => {
    const { servers, askedBy } = await failedOver('answers', 'answers');
    await pass(20);
    servers[0] = servers[2] = refuses(503, 'starting');
    expect(await askedBy(call)).toEqual([2, 0, 1]);
    servers[0] = 'answers';
    await pass(10);
    expect(await askedBy(read)).toEqual([0]);
  });

  test('does not undo the return of reads if it began before that return', async () => {
    const { client, servers, askedBy } = await failedOver('answers', 'answers');
    servers[2] = 'hangs';
    await pass(29);
    const slow = call(client, {});
    await pass(1);
    expect(await askedBy(read)).toEqual([0]);
    servers[0] = refuses(503, 'starting');
    await outcomeOf(slow);
    servers[0] = 'answers';
    expect(await askedBy(read)).toEqual([0]);
  });

  test('does not move increments when it tries the usual server in vain', async () => {
    const { client, increments, askedBy } = await failedOver('hangs');
    await pass(30);
    expect(await askedBy(call)).toEqual([0, 1]);
    await outcomeOf(client.increment('k'));
    expect([increments, await askedBy(read)]).toEqual([[0], [0, 1]]);
  });
});

test('a usual server that keeps hanging delays one read in every 30 s, however many reads begin at once', async () => {
  const { client } = await failedOver('hangs');
  const delayedAt: number[] = [];
  const values: Promise<number>[] = [];
  for (let second = 0; second < 140; second++) {
    const startMs = Date.now();
    const timed = async () => {
      const value = await client.read('k');
      if (Date.now() - startMs > 1000) delayedAt.push(second);
      return value;
    };
    values.push(...Array.from({ length: 10 }, timed));
    await pass(1);
  }
  expect(new Set(await Promise.all(values))).toEqual(new Set([1]));
  expect(delayedAt).toEqual([30, 60, 90, 120]);
});

test('a failover lasts 30 s even if an earlier one has ended because the server for reads failed', async () => {
  const { servers, askedBy } = await failedOver('answers');
  servers[1] = refuses(503, 'starting');
  expect(await askedBy(read)).toEqual([1, 0]);
  await pass(25);
  servers.splice(0, 2, refuses(503, 'starting'), 'answers');
  expect(await askedBy(read)).toEqual([0, 1]);
  await pass(25);
  expect(await askedBy(read)).toEqual([1]);
});

test('a slow answer from the usual server does not end a failover that began after its read', async () => {
  const { client, servers, askedBy } = await failedOver('answers');
  const { readable, writable } = new TransformStream();
  servers[0] = () => new Response(readable);
  await pass(30);
  const slow = client.read('k');
  await outcomeOf(client.increment('k'));
  servers[0] = refuses(503, 'starting');
  await askedBy(read);
  await Response.json({ key: 'k', value: 0 }).body?.pipeTo(writable);
  expect([await outcomeOf(slow), await askedBy(read)]).toEqual([0, [1]]);
});

describe('a slow answer from the server for reads does not resume a failover', () => {
  /** Begins a read that tries the usual order. Returns a function that lets the second server answer that read. */
  async function beginSlowRead({ client, servers }: ReturnType<typeof begin>) {
    const { readable, writable } = new TransformStream();
    servers[1] = () => new Response(readable);
    await pass(30);
    const slow = client.read('k');
    await pass(1);
    servers.splice(0, 2, 'answers', sends(404, 'no route'));
    return async () => {
      await Response.json({ key: 'k', value: 1 }).body?.pipeTo(writable);
      expect(await outcomeOf(slow)).toBe(1);
    };
  }

  test('after an increment has counted', async () => {
    const setup = await failedOver(refuses(403, 'forbidden'));
    const finish = await beginSlowRead(setup);
    await outcomeOf(setup.client.increment('k'));
    await finish();
    expect(await setup.askedBy(read)).toEqual([0]);
  });

  test('after that server has refused another read', async () => {
    const setup = await failedOver(refuses(503, 'starting'));
    const finish = await beginSlowRead(setup);
    expect(await setup.askedBy(read)).toEqual([1]);
    await finish();
    expect(await setup.askedBy(read)).toEqual([0]);
  });
});

test('a refusal at the server for reads does not keep a waiting read from moving further reads', async () => {
  const { client, servers, askedBy } = begin('hangs', 'answers');
  const first = client.read('k');
  await pass(5);
  const second = client.read('k');
  await outcomeOf(first);
  servers[1] = sends(414, 'too long');
  expect(await askedBy(read)).toEqual([1]);
  servers[1] = 'answers';
  await outcomeOf(second);
  expect(await askedBy(read)).toEqual([1]);
});

test('a slow read that fails over after an earlier one does not postpone the return', async () => {
  const { client, servers, askedBy } = begin('hangs', 'answers');
  const first = client.read('k');
  await pass(10);
  await outcomeOf(Promise.all([first, client.read('k')]));
  servers[0] = 'answers';
  await pass(20);
  expect(await askedBy(read)).toEqual([0]);
});

test('a slow answer from the first server does not undo the failover of a later read', async () => {
  const { client, servers, askedBy } = begin('answers', 'answers');
  const { readable, writable } = new TransformStream();
  servers[0] = () => new Response(readable);
  const slow = client.read('k');
  servers[0] = refuses(503, 'starting');
  await askedBy(read);
  await Response.json({ key: 'k', value: 0 }).body?.pipeTo(writable);
  expect([await outcomeOf(slow), await askedBy(read)]).toEqual([0, [1]]);
});

test('a watch that moves to another server after its start does not move reads', async () => {
  const { client, servers, askedBy } = begin('answers', 'answers');
  const counters = client.watch();
  await outcomeOf(counters.next());
  servers[0] = 'hangs';
  expect(await outcomeOf(counters.next())).toMatchObject({ value: { value: 1 } });
  await counters.return();
  servers[0] = 'answers';
  expect(await askedBy(read)).toEqual([0]);
});

test('a watch whose events have no ids reconnects to the same server, and lists the counters again', async () => {
  const asked: string[] = [];
  let value = 0;
  const client = new CounterClient({
    endpoints: ['http://server-0', 'http://server-1'],
    async fetch(address, { headers }) {
      const url = new URL(address);
      if (url.pathname !== '/counters/watch') return answer(url, ++value);
      asked.push(`${url.hostname} ${new Headers(headers).has('last-event-id')}`);
      return new Response(`event: reset\ndata: {}\n\ndata: {"key":"changed","value":${value}}\n\n`);
    },
  });
  const counters = client.watch();
  const seen: unknown[] = [];
  for (let n = 0; n < 4; n++) seen.push(Object(await outcomeOf(counters.next())).value);
  await counters.return();
  expect(seen).toEqual([
    { key: 'k', value: 1 },
    { key: 'changed', value: 0 },
    { key: 'k', value: 2 },
    { key: 'changed', value: 1 },
  ]);
  expect(asked).toEqual(['server-0 false', 'server-0 false']);
});

describe.each([
  '<html></html>',
  '{}',
  '[]',
  'null',
  '7',
  '{"status":"ok"}',
  '{"error":{"code":"forbidden","message":"no"}}',
  '{"value":7}',
  '{"key":"k","value":"7"}',
  '{"key":"other","value":7}',
  '{"counters":{"k":7}}',
  '{"counters":[null]}',
  '{"counters":[{"key":"k","value":7},{"key":"k2"}]}',
  '{"counters":[{"key":"other","value":7}]}',
])('the response %s with status 200', (body) => {
  test.each(Object.entries({ read, readPath, readMany, list, balance, watch }))(
    'makes %s try the next server, and reject with unavailable if there is none',
    async (_, call) => {
      const expected = await outcomeOf(call(begin('hangs', 'answers').client, {}));
      expect(await outcomeOf(call(begin(sends(200, body), 'answers').client, {}))).toEqual(expected);
      // Without a timeout, a watch reconnects forever.
      const options = call === watch ? { timeoutMs: 5000 } : {};
      expect(await outcomeOf(call(begin(sends(200, body)).client, options))).toMatchObject({
        code: 'unavailable',
        cause: { code: 'http_200' },
      });
    },
  );
});

test.each(['[]', '[{"key":"k","value":7}]'])(
  'readMany and a balance do not take a counter for 0 if it is missing from the list %s',
  async (counters) => {
    const { client } = begin(sends(200, `{"counters":${counters}}`));
    for (const call of [readMany, balance])
      expect(await outcomeOf(call(client, {}))).toMatchObject({ code: 'unavailable' });
  },
);

test('an empty list of counters is a valid answer to list', async () => {
  const { client, reads } = begin(sends(200, '{"counters":[],"next_cursor":null}'), 'answers');
  expect([await outcomeOf(list(client, {})), reads]).toEqual(['nothing', [0]]);
});

describe.each(['UTC', 'America/Los_Angeles', 'Asia/Kolkata'])('in the time zone %s', (zone) => {
  test.each([
    'Sun Nov  6 08:49:37 1994',
    'Sun, 06 Nov 1994 08:49:37',
    '1994-11-06 08:49:37',
    '1994-11-06T08:49:37.000',
    '11/6/1994 8:49:37 AM',
    'Sun, 06 Nov 1994 08:49:37 GMT',
    'Sunday, 06-Nov-94 08:49:37 GMT',
    'Sun, 06 Nov 1994 09:49:37 +0100',
    'Sun Nov  6 03:49:37 EST 1994',
    '1994-11-06T08:49:37Z',
    '1994-11-06T09:49:37+01:00',
  ])('the header Retry-After: %s delays a retry until 08:49:37 UTC', async (date) => {
    vi.stubEnv('TZ', zone);
    const { client, reads } = begin(sends(503, '', { 'retry-after': date }));
    const controller = new AbortController();
    const reading = read(client, { signal: controller.signal }).catch(() => {});
    await vi.advanceTimersByTimeAsync(36_999);
    expect(reads).toHaveLength(1);
    await vi.advanceTimersByTimeAsync(1);
    expect(reads).toHaveLength(2);
    controller.abort();
    await reading;
  });
});

test('a watch still backs off if the date in Retry-After has passed', async () => {
  const busy = sends(503, '', { 'retry-after': 'Sun, 06 Nov 1994 08:00:00 GMT' });
  // Without a backoff, no time passes, so the server has to change its answer for the test to end.
  const { client, reads } = begin((): Response => (reads.length < 100 ? busy() : Response.error()));
  expect(await outcomeOf(watch(client, { timeoutMs: 1000 }))).toMatchObject({ code: 'unavailable' });
  expect(reads.length).toBeLessThan(10);
});

describe('if a server answers a watch with Retry-After,', () => {
  const full = refuses(503, 'too_many_watchers');

  test('the watch starts at the next server without that delay, even if it is a probe', async () => {
    const { client, reads } = begin(full, 'answers');
    for (let round = 0; round < 2; round++) {
      expect(await outcomeOf(watch(client, { timeoutMs: 1000 }))).toMatchObject({ value: 1 });
      expect(reads.splice(0)).toEqual([0, 1, 1]);
      await pass(30);
    }
  });

  test('a running watch waits for its second attempt there, but not for the next server', async () => {
    const { client, servers, reads } = begin('answers', 'answers');
    const counters = client.watch();
    await outcomeOf(counters.next());
    servers[0] = full;
    reads.length = 0;
    const next = counters.next();
    await pass(10);
    expect(reads).toEqual([0]);
    await pass(0.5);
    expect(reads).toEqual([0, 0, 1, 1]);
    expect(await next).toMatchObject({ value: { value: 1 } });
    await counters.return();
  });

  test.each([[[10]], [[10, 1]], [[1, 10]], [[10, 1, 10]]])(
    'servers that ask for %j seconds are tried in order, and each gets its own delay',
    async (delays) => {
      const times = delays.map((): number[] => []);
      const { client, reads } = begin(
        ...delays.map((seconds, n) => () => {
          times[n]?.push(Date.now());
          return sends(503, '', { 'retry-after': `${seconds}` })();
        }),
      );
      await outcomeOf(watch(client, { signal: abortedAfter(15_000) }));
      expect(reads).toEqual(reads.map((_, at) => at % delays.length));
      for (const [n, [firstMs = NaN, secondMs = NaN]] of times.entries())
        expect(secondMs - firstMs).toBeGreaterThanOrEqual(1000 * (delays[n] ?? NaN));
    },
  );

  test('the watch asks every server before it rejects because a delay exceeds its timeout', async () => {
    const { client, reads } = begin(full, full);
    expect(await outcomeOf(watch(client, { timeoutMs: 5000 }))).toMatchObject({
      code: 'unavailable',
      cause: { code: 'too_many_watchers' },
    });
    expect(reads).toEqual([0, 1]);
  });
});
