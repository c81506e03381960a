/** Tests the parameter `once`, which names a visitor. Only the first increment of each visitor counts. */
import { describe, expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { type HttpResponse, startServer } from '../../support/process/server-process.ts';

const server = await startServer();
const JSON_TYPE = { 'content-type': 'application/json' };
const FORM = { 'content-type': 'application/x-www-form-urlencoded' };

const ways: Readonly<Record<string, (path: string, once: string) => Promise<HttpResponse>>> = {
  'the query': (path, once) => server.ask('POST', `${path}?once=${encodeURIComponent(once)}`),
  'the query, with an amount': (path, once) =>
    server.ask('POST', `${path}?amount=1&once=${encodeURIComponent(once)}`),
  'the body': (path, once) => server.ask('POST', path, JSON_TYPE, JSON.stringify({ once })),
  'a form': (path, once) => server.ask('POST', path, FORM, new URLSearchParams({ once }).toString()),
  'both the query and the body': (path, once) =>
    server.ask('POST', `${path}?once=${encodeURIComponent(once)}`, JSON_TYPE, JSON.stringify({ once })),
};

describe.each(['ann', '17', '007', 'ä b&c', 'true'])('increments with once=%j', (visitor) => {
  test.each(Object.entries(ways))(
    'increments with once in %s count only the first time, and the response says whether they counted',
    async (way, ask) => {
      const path = `/counter/incr/${encodeURIComponent(`${visitor} ${way}`)}`;
      expect((await ask(path, visitor)).body).toContain('"new_value":1,"counted":true}');
      expect((await ask(path, visitor)).body).toContain('"new_value":1,"counted":false}');
      expect((await ask(path, `${visitor}!`)).body).toContain('"new_value":2,"counted":true}');
    },
  );
});

test('a visitor counts only once, whether once is in the query, a JSON body or a form', async () => {
  for (const ask of Object.values(ways)) await ask('/increment', 'ann');
  expect((await server.ask('POST', '/increment?once=ann')).body).toBe(
    '{"count":1,"node_id":"node-1","counted":false}',
  );
});

test('a retry with the same idempotency key and visitor gets the original response, with counted: true', async () => {
  const ask = (): Promise<HttpResponse> =>
    server.ask('POST', '/counter/incr/again?once=ann', { 'idempotency-key': 'one' });
  const first = await ask();
  expect(first.body).toContain('"counted":true');
  expect((await ask()).body).toBe(first.body);
});

test('the response to an increment without once has no counted field', async () => {
  expect((await server.ask('POST', '/counter/incr/plain')).body).toBe(
    '{"key":"plain","node_id":"node-1","new_value":1}',
  );
});

test.each([
  ['/counter/incr/no?once=ann', '{"once":"bob"}', 'invalid_body'],
  ['/counter/incr/no?once=', '{}', 'invalid_body'],
  ['/counter/incr/no?once=a&once=b', '{}', 'invalid_body'],
  ['/counter/incr/no?Once=ann', '{}', 'invalid_query'],
  ['/counters/incr?once=ann', '{"increments":[{"key":"no"}]}', 'invalid_query'],
])(
  'an invalid use of once, in %s with the body %s, is refused and counts nothing',
  async (path, body, code) => {
    expect(errorOf(await server.ask('POST', path, JSON_TYPE, body))).toBe(`400 ${code}`);
    expect((await server.read('no')).value).toBe(0);
  },
);

test('at --max-visitors, the server forgets the visitors of --count-views counters before the visitors of other counters', async () => {
  const full = await startServer({ args: ['--count-views', 'views/', '--max-visitors', '5'] });
  const like = async (): Promise<void> => {
    for (const once of ['ann', 'bob', 'cat']) await full.post('/counter/incr/likes', { once });
  };
  await like();
  for (let n = 0; n < 10; n++) await full.post(`/counter/incr/views%2F${n}`, { once: 'ann' });
  await like();
  expect((await full.read('likes')).value).toBe(3);
});
