/** Tests that the client copes with the quirks of browsers and frameworks, and with callers in plain JavaScript. */
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { CounterClient, type ClientOptions } from '../../src/client/client.ts';
import { onAbort } from '../../src/client/abort.ts';
import { textOf } from '../support/docs/documents.ts';
import { objectFrom } from '../support/json.ts';

type Fetch = NonNullable<ClientOptions['fetch']>;

interface Asked {
  readonly url: string;
  readonly init: RequestInit;
}

function answerOf(url: string, { body }: RequestInit): Response {
  const health = { idempotency_window_s: 600, max_amount: Number.MAX_SAFE_INTEGER };
  const { increments = [{}] } = Object(JSON.parse(typeof body === 'string' ? body : '{}'));
  const results = increments.map(() => ({ new_value: 1 }));
  const counter = { key: 'a', value: 1, new_value: 1, results, counters: [{ key: 'a/b', value: 2 }] };
  return new Response(JSON.stringify(url.endsWith('/health') ? health : counter));
}

/** Creates a client. By default, its `fetch` records the requests and answers every increment with the value 1. */
function begin(fetch?: Fetch, token = 'secret'): { client: CounterClient; asked: Asked[] } {
  const asked: Asked[] = [];
  const usual: Fetch = async (url, init) => {
    asked.push({ url, init });
    return answerOf(url, init);
  };
  const client = new CounterClient({
    endpoints: 'http://counters.example',
    fetch: fetch ?? usual,
    token,
    timeoutMs: 5000,
  });
  return { client, asked };
}

test('calls the option fetch without a receiver, as `window.fetch` requires', async () => {
  const { asked, client: usual } = begin();
  const { client } = begin(function (this: unknown, url, init) {
    if (this !== undefined) throw new TypeError('Illegal invocation');
    asked.push({ url, init });
    return Promise.resolve(new Response('{"key":"a","value":3}'));
  });
  expect(await client.read('a')).toBe(3);
  await Promise.all([client.close(), usual.close()]);
});

test('sets cache to no-store on every request, so that no framework caches a response', async () => {
  const { client, asked } = begin();
  await client.read('a');
  await client.read('a/b');
  await client.increment('a');
  await client.close();
  expect(asked.length).toBeGreaterThan(3);
  expect(new Set(asked.map(({ init }) => objectFrom(init)['cache']))).toEqual(new Set(['no-store']));
});

test('reads rethrow, unchanged, the error with a digest that Next.js throws from fetch to stop a static build', async () => {
  const reason = Object.assign(new Error('Dynamic server usage'), { digest: 'DYNAMIC_SERVER_USAGE' });
  const { client } = begin(() => Promise.reject(reason));
  await expect(client.read('a')).rejects.toBe(reason);
  await expect(client.readMany(['a', 'b'])).rejects.toBe(reason);
  await expect(client.list().next()).rejects.toBe(reason);
});

test.each([undefined, null, {}, [], Number.NaN, 1.5, Infinity, true, Symbol('a')])(
  'rejects the key %s with invalid_key and sends no request, because it is neither a string nor an integer',
  async (key) => {
    const { client, asked } = begin();
    const given: { slug?: string } = Object({ slug: key });
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- programs without types do this
    const slug = given.slug as string;
    for (const call of [
      () => client.increment(slug),
      () => client.read(slug),
      () => client.readMany([slug]),
    ]) {
      await expect(call()).rejects.toMatchObject({ code: 'invalid_key' });
    }
    expect(() => client.balance(slug)).toThrow('the key must be a string');
    expect(asked).toEqual([]);
  },
);

test('accepts an integer as a key, and converts it to a string', async () => {
  const { client, asked } = begin();
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- programs without types do this
  expect(await client.increment(17 as unknown as string)).toBe(1);
  expect(asked.at(-1)?.url).toBe('http://counters.example/counter/incr/17');
});

test('adds only one listener to a signal that many calls share, and works without AbortSignal.any, which Safari 16 lacks', async () => {
  const { signal } = new AbortController();
  let listeners = 0;
  const listen = signal.addEventListener.bind(signal);
  signal.addEventListener = (...given: Parameters<typeof listen>) => {
    listeners++;
    listen(...given);
  };
  const any = Object.getOwnPropertyDescriptor(AbortSignal, 'any');
  Reflect.deleteProperty(AbortSignal, 'any');
  try {
    const { client } = begin();
    const calls = Array.from({ length: 30 }, (_, n) => client.increment(`${n}`, 1, { signal }));
    await Promise.all([...calls, client.read('a', { signal })]);
    const closing = client.watch('', { signal }).next();
    await client.close();
    await closing;
    expect(listeners).toBe(1);
  } finally {
    if (any !== undefined) Object.defineProperty(AbortSignal, 'any', any);
  }
});

test('onAbort does not run a cancelled task when the signal is aborted', () => {
  const controller = new AbortController();
  const ran: string[] = [];
  onAbort(controller.signal, () => ran.push('a'));
  onAbort(controller.signal, () => ran.push('b'))();
  controller.abort();
  expect(ran).toEqual(['a']);
});

test('the example for Cloudflare Workers in docs/client.md sends the increment of each request before the Worker ends that request', async () => {
  const [, script = ''] = /Cloudflare Workers[^`]*`([^`]+)`/.exec(textOf('docs/client.md')) ?? [];
  const counted: string[] = [];
  for (const request of ['first', 'second', 'third']) {
    let isOver = false;
    const { client } = begin(async (url, init) => {
      // In a Worker, a promise that belongs to a finished request never settles.
      if (isOver) return new Promise(() => {});
      if (init.method === 'POST') counted.push(request);
      return answerOf(url, init);
    });
    const pending: Promise<unknown>[] = [];
    const context = { waitUntil: (promise: Promise<unknown>) => pending.push(promise) };
    const create = function create(): CounterClient {
      return client;
    };
    runInNewContext(script.replace('...', ''), { CounterClient: create, context });
    await Promise.all(pending);
    isOver = true;
  }
  expect(counted).toEqual(['first', 'second', 'third']);
});

test('strips a byte order mark and a line ending from the token, which may have been read from a file', async () => {
  const { client, asked } = begin(undefined, '\ufeffsecret\r\n');
  await client.read('a');
  expect(asked.map(({ init }) => objectFrom(init.headers)['authorization'])).toEqual(['Bearer secret']);
  await client.close();
});
