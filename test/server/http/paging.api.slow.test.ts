/** Tests the pagination, prefixes and orders of GET /counters. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type Counter, counterFrom, listFrom, objectFrom } from '../../support/json.ts';
import { jsonOf, startServer } from '../../support/process/server-process.ts';

const server = await startServer();

/** Increments each key, in batches that are small enough for every kind of store. */
async function addAll(keys: readonly string[]): Promise<void> {
  for (let from = 0; from < keys.length; from += 60) {
    const increments = keys.slice(from, from + 60).map((key) => ({ key }));
    expect((await server.post('/counters/incr', { increments })).status).toBe(200);
  }
}

/** Fetches all pages in order, and awaits `between` after each page. */
async function pages(
  prefix: string,
  limit: number,
  between: () => Promise<void> = () => Promise.resolve(),
): Promise<Counter[][]> {
  const all: Counter[][] = [];
  let cursor: unknown = '';
  while (cursor !== null) {
    const parameters = new URLSearchParams({ prefix, limit: String(limit) });
    if (typeof cursor === 'string' && cursor !== '') parameters.set('cursor', cursor);
    const page = objectFrom(jsonOf(await server.get(`/counters?${parameters.toString()}`)));
    all.push(listFrom(page['counters']).map(counterFrom));
    cursor = page['next_cursor'];
    await between();
  }
  return all;
}

const keysOf = (all: readonly (readonly Counter[])[]): string[] => all.flat().map(({ key }) => key);

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, n) => `${prefix}${n}`);

test('the pages of a list have each counter exactly once, sorted by key', async () => {
  const keys = numbered('all-', 300);
  await addAll(keys.toReversed());
  const all = await pages('all-', 7);
  expect(keysOf(all)).toEqual(keys.toSorted());
  expect(all.slice(0, -1).every((page) => page.length === 7)).toBe(true);
});

test('a page has 100 counters by default, and 1000 with limit=1000', async () => {
  await addAll(numbered('many-', 1200));
  const page = objectFrom(jsonOf(await server.get('/counters?prefix=many-')));
  expect(listFrom(page['counters'])).toHaveLength(100);
  expect((await pages('many-', 1000)).map(({ length }) => length)).toEqual([1000, 200]);
});

test('a full page that ends with the last counter has no next cursor', async () => {
  await addAll(numbered('even-', 6));
  expect((await pages('even-', 3)).map(({ length }) => length)).toEqual([3, 3]);
  expect((await pages('even-', 6)).map(({ length }) => length)).toEqual([6]);
});

test('a listed counter has the same value and per-node totals as a read of that counter', async () => {
  await server.increment('whole', 5);
  await server.merge('whole', new Map([['other', 2]]));
  expect((await pages('whole', 10)).flat()).toEqual([await server.read('whole')]);
});

test('if counters are added between pages, every counter that existed before is still listed exactly once', async () => {
  const before = numbered('old-', 250).map((key) => `busy-${key}`);
  await addAll(before);
  let added = 0;
  const all = keysOf(
    await pages('busy-', 9, async () => {
      added++;
      await addAll([`busy-${added}`, `busy-old-${added}-`, `busy-p${added}`, 'busy-old-249']);
    }),
  );
  expect(added).toBeGreaterThan(25);
  expect(all).toEqual([...new Set(all)].toSorted());
  expect(before.filter((key) => !all.includes(key))).toEqual([]);
});

test('counters with many nodes make pages shorter than the limit, and no counter is omitted', async () => {
  const nodes = new Map(numbered('long'.repeat(62), 200).map((name) => [name, 1]));
  const keys = numbered('wide-', 40).toSorted();
  for (const key of keys) await server.merge(key, nodes);
  const all = await pages('wide-', 1000);
  expect(all.length).toBeGreaterThan(1);
  expect(keysOf(all)).toEqual(keys);
});

test('a prefix selects exactly the counters whose keys begin with it, for random keys with special characters', async () => {
  const char = fc.constantFrom('a', 'b', '~', '\u{1f9ee}', '\uffff', '\u00e9', '%', '/');
  const text = fc.array(char, { maxLength: 3 }).map((chars) => chars.join(''));
  let runs = 0;
  await fc.assert(
    fc.asyncProperty(
      fc.uniqueArray(text, { minLength: 1, maxLength: 30 }),
      text,
      fc.integer({ min: 1, max: 9 }),
      async (texts, prefix, limit) => {
        const run = `run ${runs++} `;
        const keys = texts.map((key) => run + key);
        await addAll(keys);
        const expected = keys.filter((key) => key.startsWith(run + prefix)).toSorted();
        expect(keysOf(await pages(run + prefix, limit))).toEqual(expected);
      },
    ),
    { numRuns: 15 },
  );
});

test('order=value returns a single page with the largest counters that have the prefix, and order=key is the default', async () => {
  const amounts = [3, 9, 1, 9, 500].map((amount, n) => ({ key: `top-${n}`, amount }));
  expect((await server.post('/counters/incr', { increments: amounts })).status).toBe(200);
  await server.increment('to', 1000);
  const page = objectFrom(jsonOf(await server.get('/counters?prefix=top-&order=value&limit=3')));
  const counters = listFrom(page['counters']).map(counterFrom);
  expect(counters.map(({ key, value }) => [key, value])).toEqual([
    ['top-4', 500],
    ['top-1', 9],
    ['top-3', 9],
  ]);
  expect(page['next_cursor']).toBeNull();
  const byKey = (query: string): Promise<unknown> =>
    server.get(`/counters?prefix=top-&${query}`).then(jsonOf);
  expect(await byKey('order=key&limit=2')).toEqual(await byKey('limit=2'));
});

describe('a list with order=balance (the value of KEY minus the value of KEY/undone)', () => {
  const listed = async (query: string): Promise<unknown> => {
    const page = objectFrom(jsonOf(await server.get(`/counters?order=balance&${query}`)));
    return listFrom(page['counters'])
      .map(objectFrom)
      .map(({ key, balance }) => [key, balance]);
  };

  test('has the highest balance first, and omits the /undone counters', async () => {
    const amounts = { 'posts/a': 90, 'posts/a/undone': 88, 'posts/b': 5, 'posts/c': 7, 'posts/c/undone': 2 };
    await server.post('/counters/incr', {
      increments: Object.entries(amounts).map(([key, amount]) => ({ key, amount })),
    });
    await server.increment('posts/d/undone', 3);
    const all = [
      ['posts/b', 5],
      ['posts/c', 5],
      ['posts/a', 2],
    ];
    expect(await listed('prefix=posts/')).toEqual(all);
    expect(await listed('prefix=posts/&limit=1')).toEqual(all.slice(0, 1));
  });

  test('is sorted by balance and then by key, for random counters and limits', async () => {
    let runs = 0;
    const count = fc.nat({ max: 4 });
    await fc.assert(
      fc.asyncProperty(fc.array(fc.tuple(count, count), { maxLength: 40 }), count, async (pairs, more) => {
        const run = `run-${runs++}/`;
        const posts = pairs.map(([liked, undone], n) => ({ key: `${run}${n}`, liked: liked + 1, undone }));
        const increments = posts.flatMap(({ key, liked, undone }) => [
          { key, amount: liked },
          ...(undone > 0 ? [{ key: `${key}/undone`, amount: undone }] : []),
        ]);
        for (let from = 0; from < increments.length; from += 60) {
          await server.post('/counters/incr', { increments: increments.slice(from, from + 60) });
        }
        const expected = posts
          .toSorted((a, b) => b.liked - b.undone - (a.liked - a.undone) || (a.key < b.key ? -1 : 1))
          .map(({ key, liked, undone }) => [key, liked - undone]);
        expect(await listed(`prefix=${run}&limit=${more + 1}`)).toEqual(expected.slice(0, more + 1));
      }),
      { numRuns: 30 },
    );
  });
});
