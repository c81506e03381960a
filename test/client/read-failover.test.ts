/**
 * Tests which server a `CounterClient` reads from, and which responses it accepts. The client creates its own
 * `Platform`, so these tests get their virtual time from Vitest's fake timers.
 */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { CounterClient } from '../../src/client/client.ts';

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
const refuses = (status: number, code: string) => sends(status, JSON.stringify({ error: { code } }));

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
 * change it. Health checks and increments always succeed.
 */
function begin(...servers: Behaviour[]) {
  const reads: number[] = [];
  const increments: number[] = [];
  const client = new CounterClient({
    endpoints: servers.map((_, n) => `http://server-${n}`),
    async fetch(address, { method, signal }) {
      const url = new URL(address);
      const n = Number(url.hostname.at(-1));
      if (method === 'POST') increments.push(n);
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
  return { client, servers, reads, increments, askedBy };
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
    servers[1] = 'hangs';
    expect([await askedBy(call), await askedBy(call)]).toEqual([[1, 2], [2]]);
    servers.splice(0, 3, 'answers', 'answers', 'hangs');
    expect([await askedBy(call), await askedBy(call)]).toEqual([[2, 0], [0]]);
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
