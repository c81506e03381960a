/**
 * The client's guarantees, written as scenarios that can run both in Node.js and in a browser. client.slow.test.ts and
 * client.browser.test.ts run them on each kind of deployment. A scenario rejects if the claim in its name does not
 * hold. The scenarios share the servers, so each one uses its own keys.
 */
import { type Counter, CounterClient, CounterError } from '../../src/client/client.ts';
import { until } from '../support/eventually.ts';
import { type Outside, TOKEN } from '../support/process/outside.ts';

export const scenarios: Readonly<Record<string, (outside: Outside) => Promise<void>>> = {
  'each increment counts once, although responses are lost, requests are duplicated and servers are killed': (
    outside,
  ) =>
    countsOnce(outside, {
      increments: 500,
      kills: 2,
      keys: Array.from({ length: 20 }, (_, n) => `once/${n}`),
      // Low concurrency keeps the batches small, so that there are many requests.
      atOnce: 15,
    }),

  async 'read returns the value of a counter, or 0 if it was never incremented, even for keys that are special in a URL'(
    outside,
  ) {
    const client = clientOf(outside);
    same(await client.increment('read/ä b', 2), 2);
    same([await client.read('read/ä b'), await client.read('read/none')], [2, 0]);
    // As segments of a URL path, these keys would change the path.
    same([await client.read('.'), await client.read('..')], [0, 0]);
    await client.increment('..', 3);
    same([await client.read('.'), await client.read('..')], [0, 3]);
    await client.close();
  },

  async 'a balance goes up and down, even below zero, is stored as the counters KEY and KEY/undone, and counts a visitor once in each direction'(
    outside,
  ) {
    const client = clientOf(outside);
    const likes = client.balance('balance/likes');
    same([await likes.increment(5), await likes.decrement(2), await likes.read()], [5, 3, 3]);
    same(await likes.decrement(4), -1);
    same([await client.read('balance/likes'), await client.read('balance/likes/undone')], [5, 6]);
    const [first, second] = [{ once: 'ann/1' }, { once: 'ann/2' }];
    same([await likes.increment(1, first), await likes.increment(1, first)], [0, 0]);
    same([await likes.decrement(1, first), await likes.decrement(1, first)], [-1, -1]);
    same(await likes.increment(1, second), 0);
    await client.close();
  },

  async 'readMany returns the values of hundreds of keys, including long, unusual and repeated keys'(
    outside,
  ) {
    const client = clientOf(outside);
    const keys = [
      '.',
      '&key=a',
      'ä',
      ...Array.from({ length: 300 }, (_, n) => `many/${n}/${'x'.repeat(n % 200)}`),
    ];
    await Promise.all(keys.slice(2).map((key, n) => client.increment(key, n + 1)));
    const values = await client.readMany([...keys, 'ä']);
    same(
      keys.map((key) => values.get(key)),
      keys.map((_, n) => Math.max(0, n - 1)),
    );
    same([...(await client.readMany([]))], []);
    await client.close();
  },

  async 'list yields all counters with a prefix, sorted by key, across several pages'(outside) {
    const client = clientOf(outside);
    const keys = Array.from({ length: 1100 }, (_, n) => `list/${String(n).padStart(4, '0')}`);
    await Promise.all(keys.map((key) => client.increment(key)));
    const listed: Counter[] = [];
    for await (const counter of client.list('list/')) listed.push(counter);
    const expected = keys.map((key) => ({ key, value: 1 }));
    same(listed, expected);
    await client.close();
  },

  async 'watch first yields the existing counters with a prefix, and never misses the latest value when connections break'(
    outside,
  ) {
    const client = clientOf(outside);
    await client.increment('watch/before', 7);
    const { values } = follow(client, 'watch/');
    await until(() => values.get('watch/before') === 7);
    for (let round = 1; round <= 10; round++) {
      await outside.cut();
      await Promise.all(['a', 'b', 'c'].map((key) => client.increment(`watch/${key}`)));
      await client.increment('other');
      // In odd rounds, do not wait, so that the next cut happens while the server still has changes to send.
      await until(() => round % 2 === 1 || values.get('watch/a') === round);
    }
    await until(() => ['a', 'b', 'c'].every((key) => values.get(`watch/${key}`) === 10));
    same(values.has('other'), false);
    await client.close();
  },

  async 'watch resumes after each server is killed and restarted, and yields the increments that it missed meanwhile'(
    outside,
  ) {
    const client = clientOf(outside);
    const { values } = follow(client, 'killed/');
    await client.increment('killed/a');
    await until(() => values.get('killed/a') === 1);
    for (const [index] of outside.endpoints.entries()) {
      await outside.kill('killed/a');
      await until(() => values.get('killed/a') === index + 2);
    }
    await client.close();
  },

  async 'watch ends when the client is closed, and throws the reason of its signal when it is aborted'(
    outside,
  ) {
    const client = clientOf(outside);
    await client.increment('end/a');
    const closed = follow(client, 'end/');
    const abort = new AbortController();
    const aborted = follow(client, 'end/', abort.signal);
    await until(() => closed.values.size === 1 && aborted.values.size === 1);
    abort.abort(new Error('enough'));
    same(await failureOf(aborted.end), 'Error: enough');
    await client.close();
    await closed.end;
  },

  async 'an increment that is aborted before it was sent does not count'(outside) {
    const client = clientOf(outside);
    const abort = new AbortController();
    const counted = client.increment('abort/before');
    const aborted = failureOf(client.increment('abort/before', 10, { signal: abort.signal }));
    abort.abort(new Error('enough'));
    same(await aborted, 'Error: enough');
    same(
      await failureOf(client.increment('abort/before', 10, { signal: AbortSignal.abort(new Error('no')) })),
      'Error: no',
    );
    same(await counted, 1);
    await client.close();
  },

  async 'an increment that is aborted after it was sent rejects with unknown'(outside) {
    const abort = new AbortController();
    const client = new CounterClient({
      endpoints: outside.endpoints,
      token: TOKEN,
      fetch: (url, init) => {
        if (init.method === 'POST') abort.abort(new Error('enough'));
        return fetch(url, init);
      },
    });
    same(await failureOf(client.increment('abort/after', 1, { signal: abort.signal })), 'unknown');
    await client.close();
  },

  async 'close sends the queued increments and waits for their results, and later increments reject with closed'(
    outside,
  ) {
    const client = clientOf(outside);
    const calls = Promise.all([client.increment('close'), client.increment('close', 2)]);
    await client.close();
    same(await calls, [3, 3]);
    same(await failureOf(client.increment('close')), 'closed');
  },

  async 'increments and reads skip an unreachable endpoint and use the next one'(outside) {
    const client = clientOf({ ...outside, endpoints: ['http://127.0.0.1:9', ...outside.endpoints] });
    same([await client.increment('passed'), await client.increment('passed')], [1, 2]);
    same(await client.read('passed'), 2);
    await client.close();
  },

  async 'an increment and a read without the token reject with unauthorized, and nothing is counted'({
    endpoints,
  }) {
    const client = new CounterClient({ endpoints });
    same(await failureOf(client.increment('token')), 'unauthorized');
    same(await failureOf(client.read('token')), 'unauthorized');
    const reader = new CounterClient({ endpoints, token: TOKEN });
    same(await reader.read('token'), 0);
    await Promise.all([client.close(), reader.close()]);
  },

  async 'read and watch throw the error code of the server, such as not_found for an endpoint with a wrong path'({
    endpoints: [endpoint = ''],
  }) {
    const client = new CounterClient({ endpoints: [`${endpoint}/nowhere`] });
    same(await failureOf(client.read('a')), 'not_found');
    same(await failureOf(follow(client, '').end), 'not_found');
    await client.close();
  },
};

interface Work {
  readonly increments: number;
  /** How many times a server is killed during the increments. The servers take turns. */
  readonly kills: number;
  readonly keys: readonly string[];
  /** How many increments are pending at a time. */
  readonly atOnce: number;
}

/** Creates a client for all servers, whose list of endpoints starts with the n-th server. */
function clientOf({ endpoints, fetch }: Outside, n = 0): CounterClient {
  const first = n % endpoints.length;
  return new CounterClient({
    endpoints: [...endpoints.slice(first), ...endpoints.slice(0, first)],
    token: TOKEN,
    ...(fetch && { fetch }),
  });
}

/**
 * Makes increments of 1 to 3 through three clients, while responses are lost, requests are duplicated and servers are
 * killed. Rejects if an increment fails, has an unknown outcome, resolves with a value that is too small, or is not
 * counted exactly once.
 */
export async function countsOnce(outside: Outside, work: Work): Promise<void> {
  const { increments, kills, keys, atOnce } = work;
  const clients = [0, 1, 2].map((n) => clientOf(outside, n));
  const sums = new Map<string, number>();
  const every = Math.floor(increments / (kills + 1));
  let [begun, done, killed] = [0, 0, 0];
  let killing = Promise.resolve();
  const goOn = async (): Promise<void> => {
    while (begun < increments) {
      const n = begun++;
      const key = keys[n % keys.length] ?? '';
      const amount = 1 + (n % 3);
      const value = await clients[n % clients.length]?.increment(key, amount);
      if (value === undefined || value < amount) throw new Error(`${key} is ${value} after ${amount}`);
      sums.set(key, (sums.get(key) ?? 0) + amount);
      if (++done % every !== 0 || killed === kills) continue;
      killed++;
      killing = killing.then(() => outside.kill());
    }
  };
  await outside.setLossy(true);
  try {
    await Promise.all(Array.from({ length: atOnce }, goOn));
    await Promise.all(clients.map((client) => client.close()));
  } finally {
    await killing;
    await outside.setLossy(false);
  }
  await outside.shows([...sums]);
}

/** Starts a watch. `values` holds the latest value that it has yielded for each key, and `end` settles when it ends. */
function follow(client: CounterClient, prefix: string, signal?: AbortSignal) {
  const values = new Map<string, number>();
  const end = (async () => {
    for await (const { key, value } of client.watch(prefix, signal === undefined ? {} : { signal })) {
      values.set(key, value);
    }
  })();
  return { values, end };
}

/** Resolves with the code of the CounterError that `work` rejects with, or with a description of any other outcome. */
const failureOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    (value) => `resolved with ${JSON.stringify(value)}`,
    (error: unknown) => (error instanceof CounterError ? error.code : String(error)),
  );

function same(actual: unknown, expected: unknown): void {
  const [is, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (is !== wanted) throw new Error(`expected ${wanted}, not ${is}`);
}
