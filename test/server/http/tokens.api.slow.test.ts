/** Tests restricted tokens, which only permit incrementing certain counters, optionally up to a maximum amount. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { objectFrom } from '../../support/json.ts';
import { textOf } from '../../support/docs/documents.ts';
import { rowsOf } from '../../support/docs/markdown.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';

type Headers = Readonly<Record<string, string>>;

const FULL = 'the-token-of-the-server';
const ofLikes = 'a-token/with+every_thing.~7=';
const ofTwo = 'a-token-with-two-prefixes';
const ofPage = 'a-token-with-limits';
const ofDefault = 'a-token-for-the-shared-counter';
const origin = 'https://friend.example';

const bearing = (token: string): Headers => ({ authorization: `Bearer ${token}` });
const tokensFile = (): string => {
  const path = join(temporaryDirectory(), 'tokens');
  const lines = [
    `${ofLikes} increment likes/`,
    `${ofTwo}\tincrement  views of /`,
    `${ofTwo} increment größe/`,
    `${ofDefault} increment default`,
    `${ofPage} increment:1 hearts/`,
    `${ofPage} increment-key:5 claps`,
    `${ofPage} increment-key stars`,
  ];
  writeFileSync(path, `# For pages\r\n\r\n${lines.join('\n')}\n`);
  return path;
};

const args = ['--tokens-file', tokensFile(), '--verbose', '--allow-origin', origin];
const server = await startServer({ args, env: { TOKEN: FULL } });

const batch = (...keys: string[]): object => ({ increments: keys.map((key) => ({ key })) });
const value = async (key: string): Promise<number> => (await server.read(key)).value;

describe('a restricted token', () => {
  test("a restricted token increments a counter whose key has the token's prefix", async () => {
    expect(await server.increment('likes/one', 2, bearing(ofLikes))).toBe(2);
    expect(await value('likes/one')).toBe(2);
  });

  test.each(['likes', 'Likes/x', 'other/likes/x', 'l', 'default', ' likes/x', 'likes%2Fx'])(
    "a restricted token gets 403 for the key %j, which does not have the token's prefix",
    async (key) => {
      const answer = await server.post(`/counter/incr/${encodeURIComponent(key)}`, {}, bearing(ofLikes));
      expect(errorOf(answer)).toBe('403 forbidden');
      expect(await value(key)).toBe(0);
    },
  );

  test("a restricted token increments a batch in which all keys have the token's prefix", async () => {
    const answer = await server.post(
      '/counters/incr',
      batch('likes/a', 'likes/b', 'likes/a'),
      bearing(ofLikes),
    );
    expect(answer.status).toBe(200);
    expect([await value('likes/a'), await value('likes/b')]).toEqual([2, 1]);
  });

  test.each([
    ['first', batch('other', 'likes/none', 'likes/none')],
    ['last', batch('likes/none', 'likes/none', 'other')],
  ])(
    "a restricted token gets 403 and counts nothing for a batch whose %s key does not have the token's prefix",
    async (_, body) => {
      const headers = { ...bearing(ofLikes), 'idempotency-key': 'same' };
      expect(errorOf(await server.post('/counters/incr', body, headers))).toBe('403 forbidden');
      expect([await value('likes/none'), await value('other')]).toEqual([0, 0]);
    },
  );

  test('a restricted token does not use up an idempotency key with a refused request, and is still refused after the main token has used that key', async () => {
    const headers = { 'idempotency-key': 'once' };
    const refused = await server.post('/counter/incr/mine', {}, { ...headers, ...bearing(ofLikes) });
    expect(errorOf(refused)).toBe('403 forbidden');
    expect((await server.post('/counter/incr/mine', {}, { ...headers, ...bearing(FULL) })).status).toBe(200);
    const again = await server.post('/counter/incr/mine', {}, { ...headers, ...bearing(ofLikes) });
    expect(errorOf(again)).toBe('403 forbidden');
    expect(await value('mine')).toBe(1);
  });

  test('a restricted token with two prefixes may increment under both, and the prefixes may have spaces and non-ASCII letters', async () => {
    expect(await server.increment('views of /x', 1, bearing(ofTwo))).toBe(1);
    expect(await server.increment('größe/x', 1, bearing(ofTwo))).toBe(1);
    const both = await server.post('/counters/incr', batch('views of /x', 'größe/x'), bearing(ofTwo));
    expect(both.status).toBe(200);
    expect(errorOf(await server.post('/counter/incr/views', {}, bearing(ofTwo)))).toBe('403 forbidden');
  });

  test('a restricted token may use /increment only if its prefix covers the key default', async () => {
    expect((await server.post('/increment', { amount: 3 }, bearing(ofDefault))).status).toBe(200);
    expect(errorOf(await server.post('/increment', {}, bearing(ofLikes)))).toBe('403 forbidden');
    expect(await value('default')).toBe(3);
  });

  test.each([
    ['hearts/a', 1],
    ['hearts/b', 1],
    ['claps', 5],
    ['stars', Number.MAX_SAFE_INTEGER],
  ])('a restricted token with limits on keys and amounts may increment %s by %i', async (key, amount) => {
    expect(await server.increment(key, amount, bearing(ofPage))).toBe(amount);
  });

  test.each([
    ['hearts/a', 2],
    ['hearts/a', Number.MAX_SAFE_INTEGER],
    ['claps', 6],
    ['claps/x', 1],
    ['stars!', 1],
  ])(
    'a restricted token with limits on keys and amounts gets 403 for incrementing %s by %i',
    async (key, amount) => {
      const before = await value(key);
      const one = await server.post(`/counter/incr/${encodeURIComponent(key)}`, { amount }, bearing(ofPage));
      const inQuery = `/counter/incr/${encodeURIComponent(key)}?amount=${amount}`;
      const other = await server.post(inQuery, {}, bearing(ofPage));
      expect([errorOf(one), errorOf(other)]).toEqual(['403 forbidden', '403 forbidden']);
      expect(await value(key)).toBe(before);
    },
  );

  test('a restricted token with a maximum amount has that limit applied to the sum for each counter in a batch', async () => {
    const before = await value('hearts/c');
    const answer = await server.post('/counters/incr', batch('hearts/c', 'hearts/c'), bearing(ofPage));
    expect(errorOf(answer)).toBe('403 forbidden');
    expect((await server.post('/counters/incr', batch('hearts/c', 'hearts/d'), bearing(ofPage))).status).toBe(
      200,
    );
    expect(await value('hearts/c')).toBe(before + 1);
  });

  test('a restricted token with a maximum amount can use once, so that each visitor counts one time', async () => {
    const like = async (once: string): Promise<unknown> =>
      (await server.post('/counter/incr/hearts%2Fe', { once }, bearing(ofPage))).status;
    expect([await like('ann'), await like('ann'), await like('bob')]).toEqual([200, 200, 200]);
    expect(await value('hearts/e')).toBe(2);
  });

  test.each([
    ['two likes by the same visitor', [{ once: 'ann' }, { once: 'ann' }], 200],
    ['two likes by one visitor and one by another', [{ once: 'ann' }, { once: 'ann' }, { once: 'bob' }], 403],
    ['one like by a visitor and one without a visitor', [{ once: 'ann' }, {}], 403],
    [
      'a like and then an amount of 9 by the same visitor',
      [{ once: 'ann' }, { once: 'ann', amount: 9 }],
      200,
    ],
    [
      'an amount of 9 and then a like by the same visitor',
      [{ once: 'ann', amount: 9 }, { once: 'ann' }],
      403,
    ],
  ])(
    'a restricted token with a maximum amount of 1 is accepted only if its batch would really add at most 1: %s',
    async (name, visits, status) => {
      const key = `hearts/${name}`;
      const increments = visits.map((visit) => ({ key, ...visit }));
      const answer = await server.post('/counters/incr', { increments }, bearing(ofPage));
      expect(answer.status).toBe(status);
      expect(await value(key)).toBe(status === 200 ? 1 : 0);
    },
  );

  test.each([
    ['a token with maximum amounts', ofPage, 1],
    ['a token without a maximum amount', ofLikes, Number.MAX_SAFE_INTEGER],
    ['the main token', FULL, Number.MAX_SAFE_INTEGER],
    ['an unknown token', 'wrong', undefined],
  ])(
    'a restricted token can read its maximum amount from /health, which reports max_amount only for valid tokens: %s',
    async (_, token, maxAmount) => {
      expect(
        objectFrom(parseJson((await server.ask('GET', '/health', bearing(token))).body))['max_amount'],
      ).toBe(maxAmount);
    },
  );

  const guarded = rowsOf(textOf('docs/http-api.md'))
    .filter(({ cells }) => cells.get('token') === 'yes')
    .map(({ first }) => first.slice(1, -1).replace('KEY', 'likes%2Fother'));

  test.each(guarded.filter((request) => !/\/incr(?:ement)?\b/.test(request)))(
    'a restricted token gets 403 for %s, which the main token may use',
    async (request) => {
      const [method = '', path = ''] = request.split(' ');
      expect(errorOf(await server.ask(method, path, bearing(ofLikes)))).toBe('403 forbidden');
      const { status } = await server.ask(method, path, bearing(FULL));
      expect([401, 403]).not.toContain(status);
    },
  );

  test.each(['/backup', '/counter/sync/likes%2Fx'])(
    'a restricted token gets 403 for HEAD %s',
    async (path) => {
      expect((await server.ask('HEAD', path, bearing(ofLikes))).status).toBe(403);
    },
  );

  test('a restricted token gets 403 for a merge before its body is parsed, but a JSON error for a permitted increment with the same body', async () => {
    expect(errorOf(await server.post('/counter/merge/likes%2Fx', '{', bearing(ofLikes)))).toBe(
      '403 forbidden',
    );
    expect(errorOf(await server.post('/counter/incr/likes%2Fx', '{', bearing(ofLikes)))).toBe(
      '400 invalid_json',
    );
  });
});

test.each([
  ofLikes.slice(0, -1),
  `${ofLikes}x`,
  ofLikes.toUpperCase(),
  '',
  '#',
  'increment',
  `${ofLikes} increment likes/`,
  `${ofLikes} ${ofTwo}`,
])('the bearer token %j, which only resembles an entry of the tokens file, gets 401', async (token) => {
  expect(errorOf(await server.post('/counter/incr/likes%2Fx', {}, bearing(token)))).toBe('401 unauthorized');
});

test('the main token may increment any counter', async () => {
  expect(await server.increment('anything', 1, bearing(FULL))).toBe(1);
  expect((await server.post('/counters/incr', batch('likes/z', 'anything'), bearing(FULL))).status).toBe(200);
});

describe('a web page of an allowed origin', () => {
  test.each([
    ['POST', '/counter/incr/likes%2Fx'],
    ['POST', '/counters/incr'],
    ['POST', '/increment'],
    ['GET', '/counter/likes%2Fx'],
    ['GET', '/counters'],
    ['GET', '/counters/watch'],
    ['GET', '/count'],
    ['GET', '/health'],
  ])(
    'a web page of an allowed origin passes the CORS preflight for %s %s with Authorization and the other headers that the client sends',
    async (method, path) => {
      const names = ['authorization', 'content-type', 'idempotency-key', 'last-event-id'];
      const { status, headers } = await server.ask('OPTIONS', path, {
        origin,
        'access-control-request-method': method,
        'access-control-request-headers': names.join(','),
      });
      expect(status).toBe(204);
      expect(headers['access-control-allow-origin']).toBe(origin);
      expect(headers['access-control-allow-methods']).toBe(method);
      expect(String(headers['access-control-allow-headers']).split(', ')).toEqual(
        expect.arrayContaining(names),
      );
    },
  );

  test.each([
    ['401 unauthorized', 'likes%2Fx', 'wrong'],
    ['403 forbidden', 'other', ofLikes],
  ])(
    'a web page of an allowed origin gets the CORS header that lets it read the error %s',
    async (error, segment, token) => {
      const answer = await server.post(`/counter/incr/${segment}`, {}, { origin, ...bearing(token) });
      expect(errorOf(answer)).toBe(error);
      expect(answer.headers['access-control-allow-origin']).toBe(origin);
    },
  );
});

test('no token appears in the log, the metrics or error responses', async () => {
  const bodies = [];
  for (const token of [ofLikes, ofTwo, FULL, `${FULL}x`]) {
    for (const path of ['/counter/incr/other', '/counter/merge/other', '/nothing']) {
      bodies.push((await server.post(path, { amount: 0 }, bearing(token))).body);
    }
  }
  const { body } = await server.get('/metrics?counters=', bearing(FULL));
  const said = [server.stderr, ...bodies, body].join('\n');
  expect(said).toContain('POST /counter/incr/other 403');
  for (const token of [ofLikes, ofTwo, FULL]) expect(said).not.toContain(token);
});
