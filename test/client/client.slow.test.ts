/**
 * Tests the client in Node.js. Runs the shared scenarios against real servers behind proxies, and tests how the client
 * validates its options.
 */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { type ClientOptions, CounterClient } from '../../src/client/client.ts';
import { nodeFetch } from '../../src/client/node.ts';
import { testScenarios } from './run-scenarios.ts';
import { scenarios } from './scenarios.ts';

testScenarios({
  canRun: true,
  suffix: '',
  async runOn(site) {
    // The scenarios use `nodeFetch` for the cluster, and the global `fetch` for the other deployments.
    if (site.endpoints.length === 3) site.fetch = nodeFetch;
    return async (claim) => scenarios[claim]?.(site);
  },
});

/** Creates a client from unchecked options, as a program in plain JavaScript can. */
const clientOf = (options?: unknown): CounterClient => Reflect.construct(CounterClient, [options]);

/** Returns the URL that a client with these endpoints requests to read the counter `a`. */
async function askedBy(endpoints: ClientOptions['endpoints']): Promise<string> {
  let asked = '';
  const client = new CounterClient({
    endpoints,
    fetch: async (url) => {
      asked = url;
      return Response.json({ key: 'a', value: 1 });
    },
  });
  await client.read('a');
  return asked;
}

describe('the URL of an endpoint', () => {
  afterEach(() => void vi.unstubAllGlobals());

  const refused = [
    'localhost:8080',
    'count.example:8080/path',
    '127.0.0.1:8080',
    'ftp://localhost',
    'ws://localhost:8080',
    'http://localhost:8080?a=b',
    'http://localhost:8080/#a',
    'http://a:8080,http://b:8080',
    'http://a,http://b',
    'http://',
  ];
  test.each(refused)(
    'the endpoint URL %j is rejected with a TypeError that shows a valid URL, both in Node.js and in a browser',
    (endpoint) => {
      const create = (): CounterClient => new CounterClient({ endpoints: ['http://localhost', endpoint] });
      const said = `such as http://localhost:8080, not ${JSON.stringify(endpoint)}`;
      expect(create).toThrow(TypeError);
      expect(create).toThrow(said);
      vi.stubGlobal('location', { href: 'https://www.example/posts/1?from=feed#top' });
      expect(create).toThrow(said);
    },
  );

  test('an endpoint URL is rejected if it contains a password, and the error message does not reveal the password', () => {
    const create = (): CounterClient => new CounterClient({ endpoints: 'http://me:secret@localhost:8080' });
    expect(create).toThrow(TypeError);
    expect(create).toThrow('@localhost:8080');
    expect(create).not.toThrow('secret');
  });

  test.each([
    ['http://localhost:8080', 'http://localhost:8080/counter/a'],
    [['https://count.example/api//'], 'https://count.example/api/counter/a'],
    ['HTTP://[::1]:8080', 'http://[::1]:8080/counter/a'],
  ])('the endpoint URL %j is accepted, and a read requests %s', async (endpoints, url) => {
    expect(await askedBy(endpoints)).toBe(url);
  });

  test.each([
    ['/', 'https://www.example/counter/a'],
    ['/api', 'https://www.example/api/counter/a'],
    ['..', 'https://www.example/counter/a'],
    ['//count.example:8080', 'https://count.example:8080/counter/a'],
    ['', 'https://www.example/posts/1/counter/a'],
  ])(
    'the endpoint URL %j is resolved relative to the page in a browser, so a read requests %s',
    async (endpoint, url) => {
      vi.stubGlobal('location', { href: 'https://www.example/posts/1?from=feed#top' });
      expect(await askedBy([endpoint])).toBe(url);
    },
  );
});

test.each([
  undefined,
  'http://localhost:8080',
  {},
  { endpoints: [] },
  { endpoints: '' },
  { endpoints: null },
  { endpoints: 8080 },
  { endpoints: [undefined] },
  { endpoints: { url: 'http://localhost:8080' } },
])('the constructor throws a TypeError that shows a valid endpoint if the options are %j', (options) => {
  expect(() => clientOf(options)).toThrow(TypeError);
  expect(() => clientOf(options)).toThrow('endpoints must be URLs such as http://localhost:8080');
});

test('the constructor rejects a token that is invalid in an HTTP header, but strips a trailing newline', async () => {
  const endpoints = 'http://localhost:8080';
  for (const token of ['geheim…', 'a\nb']) {
    expect(() => new CounterClient({ endpoints, token })).toThrow('the token has a character');
  }
  let sent: unknown;
  const client = new CounterClient({
    endpoints,
    token: 'secret\n',
    fetch: async (_, { headers }) => {
      sent = headers;
      return Response.json({ key: 'a', value: 1 });
    },
  });
  await client.read('a');
  expect(sent).toEqual({ authorization: 'Bearer secret' });
});

test.each([0, -1, Number.NaN, '5000', null])(
  'the constructor and the methods reject the invalid timeoutMs %j with a TypeError',
  async (timeoutMs) => {
    const endpoints = 'http://localhost:8080';
    expect(() => clientOf({ endpoints, timeoutMs })).toThrow(TypeError);
    const client = new CounterClient({ endpoints });
    const options = Object({ timeoutMs });
    await expect(client.increment('a', 1, options)).rejects.toThrow(TypeError);
    await expect(client.read('a', options)).rejects.toThrow(TypeError);
    await expect((async () => client.list('', options).next())()).rejects.toThrow(TypeError);
    await expect((async () => client.watch('', options).next())()).rejects.toThrow(TypeError);
  },
);
