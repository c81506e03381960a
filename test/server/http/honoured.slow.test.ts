/** Tests that a parameter which could change a count is either honoured or refused. */
import { describe, expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { textOf } from '../../support/docs/documents.ts';
import { startServer } from '../../support/process/server-process.ts';

const server = await startServer({
  args: ['--count-views', 'views/', '--count-views', 'readme/', '--allow-origin', 'https://a.example'].concat(
    ['--allow-origin', 'https://b.example', '--allow-host', 'a.example', '--allow-host', 'b.example'],
    ['--max-nodes', '7', '--max-nodes', '8', '--count-views', 'pages/*', '--insecure'],
  ),
});
const value = async (key: string): Promise<number> => (await server.read(key)).value;

describe.each([
  ['/counter/incr/strict', 'strict', {}],
  ['/increment', 'default', {}],
  ['/counters/incr', 'strict', { increments: [{ key: 'strict' }] }],
])('POST %s', (path, key, body) => {
  test.each([
    ['qty=5', 'qty'],
    ['by=ann', 'by'],
    ['Amount=5', 'Amount'],
    ['amount[]=5', 'amount[]'],
    ['_=1&amp;once=ann', 'amp;once'],
    ['reset=true', 'reset'],
    ['return_to=/', 'return_to'],
    ['constructor=1', 'constructor'],
    ['5', '5'],
    ['=5', ''],
  ])(
    'an increment with ?%s is refused, names the unknown parameter, and counts nothing',
    async (query, name) => {
      const before = await value(key);
      const answer = await server.post(`${path}?${query}`, body);
      expect(errorOf(answer)).toBe('400 invalid_query');
      expect(answer.body).toContain(`unknown parameter '${name}'`);
      expect(await value(key)).toBe(before);
    },
  );

  test.each(['_=1700000000', '_amount=5&_from=feed&_from=100%', '__proto__=%FC', 'token=any', '&'])(
    'an increment with ?%s adds 1, because it has no unknown parameter other than names that begin with an underscore',
    async (query) => {
      const before = await value(key);
      expect((await server.post(`${path}?${query}`, body)).status).toBe(200);
      expect(await value(key)).toBe(before + 1);
    },
  );
});

describe('two names that differ only in a letter beyond ASCII', () => {
  const NAMES = ['Müller', 'Möller'];
  const IN_LATIN_1 = ['M%FCller', 'M%F6ller'];
  const sendBody = (path: string, type: string, body: string | Buffer) =>
    server.ask('POST', path, { 'content-type': `application/${type}` }, body);

  /** Each function sends a percent-encoded name in an increment of the counter `key`. */
  const inUrlEncoding = [
    ['once in a query', (key: string, name: string) => server.post(`/counter/incr/${key}?once=${name}`)],
    [
      'once in a form',
      (key: string, name: string) =>
        sendBody(`/counter/incr/${key}`, 'x-www-form-urlencoded', `once=${name}`),
    ],
    [
      'idempotency keys in a query',
      (key: string, name: string) => server.post(`/counter/incr/${key}?idempotency_key=${name}`),
    ],
  ] as const;

  test.each(inUrlEncoding)(
    'two names that differ only in a non-ASCII letter each count once as %s in UTF-8',
    async (way, send) => {
      for (const name of [...NAMES, ...NAMES]) await send(encodeURIComponent(way), encodeURIComponent(name));
      expect(await value(way)).toBe(2);
    },
  );

  test.each(inUrlEncoding)(
    'two names that differ only in a non-ASCII letter are refused as %s in Latin-1, or with a truncated character',
    async (_, send) => {
      for (const name of [...IN_LATIN_1, 'M%C3', 'M%EF%BF%BDller']) {
        const { status, body } = await send('latin', name);
        expect([status, body]).toEqual([400, expect.stringContaining('is not UTF-8')]);
      }
      expect(await value('latin')).toBe(0);
    },
  );

  test.each([
    ['a form with a raw Latin-1 byte', '/counter/incr/raw', 'x-www-form-urlencoded', 'once=Müller'],
    ['JSON in Latin-1', '/counter/incr/raw', 'json', '{"once":"Müller"}'],
    [
      'JSON after the caller has decoded them wrongly',
      '/counter/incr/raw',
      'json',
      '{"once":"M\\ufffdller"}',
    ],
    ['a batch', '/counters/incr', 'json', '{"increments":[{"key":"raw","once":"M\\ufffdller"}]}'],
  ])(
    'two names that differ only in a non-ASCII letter are refused as once in %s',
    async (_, path, type, text) => {
      const { status, body } = await sendBody(path, type, Buffer.from(text, 'latin1'));
      expect([status, body]).toEqual([400, expect.stringContaining('UTF-8')]);
      expect(await value('raw')).toBe(0);
    },
  );

  test('two names that differ only in a non-ASCII letter each count once as Latin-1 in the header X-Idempotency-Key', async () => {
    for (const name of [...NAMES, ...NAMES])
      await server.post('/counter/incr/header', undefined, { 'x-idempotency-key': `header ${name}` });
    expect(await value('header')).toBe(2);
  });

  test.each(['once', 'idempotency_key'])(
    'two names that differ only in a non-ASCII letter both count as ?%s of a view in Latin-1',
    async (parameter) => {
      for (const name of IN_LATIN_1)
        expect((await server.get(`/views/views%2F${parameter}.svg?${parameter}=${name}`)).status).toBe(200);
      expect(await value(`views/${parameter}`)).toBe(2);
    },
  );
});

test('a label that ends in a truncated UTF-8 character is accepted, and its other characters are decoded correctly', async () => {
  const cutOff = `${encodeURIComponent('я'.repeat(100))}%D1`;
  expect((await server.get(`/badge/cut.svg?label=${cutOff}`)).body).toContain('яяя');
});

describe('a request for a /views/ badge', () => {
  test.each([
    ['the same ?once= visitor', '?once=v1', {}],
    ['an idempotency key in the query', '?idempotency_key=k', {}],
    ['an idempotency key in a header', '', { 'idempotency-key': 'k' }],
  ])(
    'a request for a /views/ badge with %s counts only once if it is repeated',
    async (name, query, headers) => {
      const path = `/views/${encodeURIComponent(`views/${name}`)}.svg${query}`;
      for (let n = 0; n < 3; n++) expect((await server.get(path, headers)).status).toBe(200);
      expect(await value(`views/${name}`)).toBe(1);
    },
  );

  test.each([
    'amount=5',
    'qty=5',
    'once=',
    `once=${'x'.repeat(300)}`,
    'onec=a',
    'once=a&once=b',
    'idempotency_key=',
  ])(
    'a request for a /views/ badge with the unusable query ?%s still succeeds, and adds 1',
    async (query) => {
      const before = await value('views/odd');
      expect((await server.get(`/views/views%2Fodd.svg?${query}`)).status).toBe(200);
      expect(await value('views/odd')).toBe(before + 1);
    },
  );
});

describe('an idempotency key', () => {
  const spellings = [
    ...[
      'X-Idempotency-Key',
      'Idempotency_Key',
      'IdempotencyKey',
      'Idempotence-Key',
      'X-Idempotency-Token',
    ].map((name) => [`the header ${name}`, '', { [name]: name }, name] as const),
    ...['idempotency_key', 'idempotencyKey', 'Idempotency-Key'].map(
      (name) => [`?${name}`, `?${name}=q-${name}`, {}, `q-${name}`] as const,
    ),
  ];

  test.each(spellings)(
    'an idempotency key in %s is recognized as the same key as in the header Idempotency-Key',
    async (name, query, headers, id) => {
      const path = `/counter/incr/${encodeURIComponent(name)}`;
      for (let n = 0; n < 2; n++)
        expect((await server.post(path + query, undefined, headers)).status).toBe(200);
      await server.post(path, undefined, { 'idempotency-key': id });
      expect(await value(name)).toBe(1);
    },
  );

  test('an idempotency key in the header Idempotency-Key takes precedence over keys in X-Idempotency-Key and in the query', async () => {
    for (const other of ['a', 'b']) {
      const headers = { 'x-idempotency-key': other, 'idempotency-key': 'wins' };
      expect((await server.post(`/counter/incr/wins?idempotency_key=${other}`, {}, headers)).status).toBe(
        200,
      );
    }
    expect(await value('wins')).toBe(1);
  });
});

describe('repeated command-line flags', () => {
  test.each(['a.example', 'b.example'])(
    '--allow-host and --allow-origin apply all their values, including %s',
    async (host) => {
      const { status } = await server.post('/increment', {}, { host, origin: `https://${host}` });
      const { headers } = await server.get('/count', { origin: `https://${host}` });
      expect([status, headers['access-control-allow-origin']]).toEqual([200, `https://${host}`]);
    },
  );

  test.each(['views', 'readme'])('--count-views applies all its values, including %s/', async (prefix) => {
    expect((await server.get(`/views/${prefix}%2Fa.svg`)).status).toBe(200);
  });

  test('the server warns that only the last --max-nodes applies, and warns about a --count-views prefix with a star', () => {
    // Other tests of this file send unknown parameters, which the server also warns about.
    const warnings = server.notes
      .filter(({ level }) => level === 'warning')
      .map(({ message }) => message)
      .filter((message) => !String(message).startsWith('increments are being refused'));
    expect(warnings).toEqual([expect.stringContaining('--max-nodes'), expect.stringContaining('pages/*')]);
  });
});

test.each([
  ['POST', '/counter/reset/x', 'Start again from 0'],
  ['POST', '/counter/x/reset', 'Start again from 0'],
  ['POST', '/reset', 'Start again from 0'],
  ['POST', '/counter/delete/x', 'Start again from 0'],
  ['DELETE', '/counter/x', 'Start again from 0'],
  ['DELETE', '/counters', 'Start again from 0'],
  ['PUT', '/counter/x', 'Start again from 0'],
  ['GET', '/counter/x?reset=true', 'Start again from 0'],
  ['POST', '/counter/decr/x', 'Count down'],
  ['GET', '/counter/x?period=week', 'Count by day or week'],
  ['GET', '/counter/x?since=month', 'Count by day or week'],
  ['GET', '/counter/x?days=7', 'Count by day or week'],
  ['GET', '/counters?since=2026-01-01', 'Count by day or week'],
  ['GET', '/count?from=2026-01-01&to=2026-02-01', 'Count by day or week'],
  ['GET', '/counters/values?key=x&range=7d', 'Count by day or week'],
])(
  'the unsupported request %s %s is refused with a pointer to the recipe "%s" in the manual',
  async (method, path, recipe) => {
    const { status, body } = await server.ask(method, path);
    expect([400, 404, 405]).toContain(status);
    expect(body).toContain(recipe);
    expect(textOf('docs/recipes.md').match(/(?<=^## ).*/gm)).toContain(recipe);
  },
);

test.each([
  '/counter/reset',
  '/counter/reset%2Fx',
  '/counter/x?from=weekly-letter',
  '/counter/x?from=daily',
  '/counters?start=0&end=20',
  '/counter/x?since=1798230000000',
])('GET %s succeeds, although it resembles an unsupported request for a reset or a period', async (path) => {
  expect((await server.get(path)).status).toBe(200);
});

test('a read of many values never has their totals, which would make its size unlimited, even with include=nodes', async () => {
  await server.increment('wide');
  const { body } = await server.get('/counters/values?key=wide&include=nodes');
  expect(JSON.parse(body)).toEqual({ counters: [{ key: 'wide', value: 1 }] });
});

test('the error for an invalid batch names the index of the invalid increment', async () => {
  const increments = [{ key: 'a' }, { key: 'b' }, { key: 'c', amount: 0 }];
  const answer = await server.post('/counters/incr', { increments });
  expect(errorOf(answer)).toBe('400 invalid_amount');
  expect(answer.body).toContain('increments[2]');
});
