/**
 * Tests that a parameter which looks as if it should change a count is either honoured or refused, and that unrelated
 * parameters are ignored.
 */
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

test.each([
  'nonce=123',
  'ounce=1',
  'account=17',
  'mount=2',
  'by=ann',
  'by=10.0.0.7',
  'by=192.168.100.200',
  'by=192.168.100.7',
  'by=1.2.3',
  'by=1.200.3',
  'by=26.12.2026',
  'by=2026-12-26',
  'value=1,2,3',
  'by=%2B49+170+1234567',
  'step=3_1',
  'step=checkout',
  'n=0.731',
  'from=feed',
])('an increment ignores the unrelated parameter ?%s, and adds 1', async (query) => {
  const before = await value('plain');
  expect((await server.post(`/counter/incr/plain?${query}`)).status).toBe(200);
  expect(await value('plain')).toBe(before + 1);
});

test.each([
  'onec=a',
  'Once=a',
  'ammount=5',
  'anount=5',
  'value=9.99',
  'delta=0.125',
  'by=1,000',
  'by=1.000.000',
  'value=1.234,50',
  'value=1,234,567.5',
  'value=1+234,5',
  'value=1,00,000',
  'value=9,99',
  'by=+5',
  'n=.5',
  'quantity=1e+3',
])(
  'an increment with ?%s is refused, because that looks like a misnamed amount or once parameter',
  async (query) => {
    expect((await server.post(`/counter/incr/typo?${query}`)).status).toBe(400);
  },
);

test.each([
  ['idempotency keys', (text: string) => server.post(`/counter/incr/latin?idempotency_key=${text}`)],
  ['visitors in a query', (text: string) => server.post(`/counter/incr/latin?once=q${text}`)],
  [
    'visitors in a form',
    (text: string) =>
      server.ask(
        'POST',
        '/counter/incr/latin',
        { 'content-type': 'application/x-www-form-urlencoded' },
        `once=f${text}`,
      ),
  ],
])(
  '%s that differ only in bytes that are not valid UTF-8 are treated as different, and each counts once',
  async (_, send) => {
    const texts = ['M%FCller', 'M%F6ller', 'M%C3%BCller', 'M%25FCller', 'M%EF%BF%BDller'];
    const before = await value('latin');
    for (const text of [...texts, ...texts, 'M%fcller']) expect((await send(text)).status).toBe(200);
    expect(await value('latin')).toBe(before + texts.length);
  },
);

test('a parameter that ends in a truncated UTF-8 character is accepted, and its other characters are decoded correctly', async () => {
  const cutOff = `${encodeURIComponent('я'.repeat(100))}%D1`;
  expect((await server.post(`/counter/incr/cut?once=${cutOff}`)).status).toBe(200);
  expect((await server.get(`/badge/cut.svg?label=${cutOff}`)).body).toContain('яяя');
});

test('an increment ignores ?by= with a number of thousands of digits, instead of refusing it as a misnamed amount', async () => {
  expect((await server.post(`/counter/incr/long?by=1${',000'.repeat(3000)}`)).status).toBe(200);
});

describe('a request for a /views/ badge', () => {
  test.each([
    ['the same ?once= visitor', '?once=v1', {}],
    ['an idempotency key in the query', '?idempotency_key=k', {}],
    ['an idempotency key in a header', '', { 'idempotency-key': 'k' }],
  ])('with %s counts only once if it is repeated', async (name, query, headers) => {
    const path = `/views/${encodeURIComponent(`views/${name}`)}.svg${query}`;
    for (let n = 0; n < 3; n++) expect((await server.get(path, headers)).status).toBe(200);
    expect(await value(`views/${name}`)).toBe(1);
  });

  test.each(['amount=5', 'once=', `once=${'x'.repeat(300)}`, 'onec=a', 'once=a&once=b', 'idempotency_key='])(
    'with the unusable query ?%s still succeeds, and adds 1',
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
    'in %s is recognized as the same key as in the header Idempotency-Key',
    async (name, query, headers, id) => {
      const path = `/counter/incr/${encodeURIComponent(name)}`;
      for (let n = 0; n < 2; n++)
        expect((await server.post(path + query, undefined, headers)).status).toBe(200);
      await server.post(path, undefined, { 'idempotency-key': id });
      expect(await value(name)).toBe(1);
    },
  );

  test('in the header Idempotency-Key takes precedence over keys in X-Idempotency-Key and in the query', async () => {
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
    const warnings = server.notes.filter(({ level }) => level === 'warning').map(({ message }) => message);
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
  ['POST', '/counter/incr/x?reset=true', 'Start again from 0'],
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

test('the error for an invalid batch names the index of the invalid increment', async () => {
  const increments = [{ key: 'a' }, { key: 'b' }, { key: 'c', amount: 0 }];
  const answer = await server.post('/counters/incr', { increments });
  expect(errorOf(answer)).toBe('400 invalid_amount');
  expect(answer.body).toContain('increments[2]');
});
