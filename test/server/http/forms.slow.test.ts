/** Tests increments from HTML forms, which need no script, and from beacons, which a page sends as it is left. */
import { describe, expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { type HttpResponse, startServer } from '../../support/process/server-process.ts';

const FRIEND = 'https://friend.example';
const FORM = 'application/x-www-form-urlencoded';
/** The Accept header that a browser sends when it will display the response. */
const SHOWN = { accept: 'text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8' };

const server = await startServer({ args: ['--allow-origin', FRIEND] });

const send = (
  path: string,
  body: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<HttpResponse> => server.ask('POST', path, { 'content-type': FORM, ...headers }, body);

test.each([
  ['', 1],
  ['amount=5', 5],
  ['amount=%35', 5],
  ['amount=05', 5],
  ['amount=9007199254740991', Number.MAX_SAFE_INTEGER],
])('an increment with the form-encoded body %j adds %i', async (body, value) => {
  const key = encodeURIComponent(`form ${body}`);
  const { status, body: answer } = await send(`/counter/incr/${key}`, body, {
    'content-type': `${FORM};charset=UTF-8`,
  });
  expect([status, answer]).toEqual([200, expect.stringContaining(`"new_value":${value}}`)]);
});

test.each([
  ['amount=', '400 invalid_amount'],
  ['amount=0', '400 invalid_amount'],
  ['amount=-1', '400 invalid_amount'],
  ['amount=5.0', '400 invalid_amount'],
  ['amount=9007199254740993', '400 invalid_amount'],
  ['amount=x', '400 invalid_amount'],
  ['amuont=5', '400 invalid_body'],
  ['__proto__=5', '400 invalid_body'],
  ['amount=5&key=k', '400 invalid_body'],
  ['amount=5&amount=6', '400 invalid_body'],
  ['{"amount":5}', '400 invalid_body'],
])('an increment with the form-encoded body %j is refused with %s', async (body, error) => {
  expect(errorOf(await send('/counter/incr/refused', body))).toBe(error);
  expect((await server.read('refused')).value).toBe(0);
});

test.each(['/counters/incr', '/counter/merge/k', '/sync'])(
  '%s refuses a form-encoded body with 415',
  async (path) => {
    expect(errorOf(await send(path, 'amount=5'))).toBe('415 not_json');
  },
);

test('/increment accepts a form-encoded amount', async () => {
  expect((await send('/increment', 'amount=3')).body).toContain('"count":3');
});

test.each(['multipart/form-data; boundary=x', 'text/plain;charset=UTF-8'])(
  'an increment with the Content-Type %s is refused with a hint at URLSearchParams, but accepted if it has no body',
  async (type) => {
    const headers = { 'content-type': type, origin: FRIEND };
    const refused = await server.ask('POST', '/counter/incr/typed', headers, 'x');
    expect(errorOf(refused)).toBe('415 not_json');
    expect(refused.body).toContain('URLSearchParams');
    expect((await server.read('typed')).value).toBe(0);
    expect((await server.ask('POST', '/counter/incr/nothing', headers)).status).toBe(200);
  },
);

describe('a form or a beacon from a web page', () => {
  const cases: [who: string, headers: Record<string, string>, isTaken: boolean][] = [
    ['of an allowed origin', { origin: FRIEND, 'sec-fetch-site': 'cross-site' }, true],
    ['of the server itself', { origin: 'null', 'sec-fetch-site': 'same-origin' }, true],
    ['of another origin', { origin: 'https://other.example', 'sec-fetch-site': 'cross-site' }, false],
    ['of a hidden origin', { origin: 'null', 'sec-fetch-site': 'cross-site' }, false],
    ['of another origin, over plain HTTP', { origin: 'http://other.example' }, false],
  ];
  test.each(cases)(
    'a form or a beacon %s, with the headers %j, is counted: %s',
    async (who, headers, isTaken) => {
      const path = `/counter/incr/${encodeURIComponent(who)}`;
      for (const body of ['', 'amount=2']) {
        const answer = await send(path, body, headers);
        expect(answer.status).toBe(isTaken ? 200 : 403);
      }
      expect((await server.read(who)).value).toBe(isTaken ? 3 : 0);
    },
  );

  test('a form or a beacon gets 401 from a server with a token, even if the token is a field of the form', async () => {
    const guarded = await startServer({
      args: ['--allow-origin', FRIEND],
      env: { TOKEN: 'the-token-of-the-server' },
    });
    const answer = await guarded.ask(
      'POST',
      '/counter/incr/k',
      { 'content-type': FORM, origin: FRIEND },
      'token=the-token-of-the-server',
    );
    expect(errorOf(answer)).toBe('401 unauthorized');
  });
});

test("a browser that submits a form is redirected with 303 to the counter's badge on the same server", async () => {
  for (const [path, badge] of [
    ['/counter/incr/a%2Fb.svg', '/badge/a%2Fb.svg.svg'],
    ['/increment', '/badge/default.svg'],
  ] as const) {
    const headers = { ...SHOWN, origin: FRIEND, referer: `${FRIEND}/page` };
    const { status, headers: answered } = await send(path, '', headers);
    expect(status).toBe(303);
    const { pathname, host } = new URL(answered.location ?? '', `http://server.example${path}`);
    expect([host, pathname]).toEqual(['server.example', badge]);
    const { status: shown, body } = await server.get(badge, SHOWN);
    expect([shown, body]).toEqual([200, expect.stringContaining('</svg>')]);
  }
});

describe('a form with a return_to field', () => {
  const formOf = (page: string): string => new URLSearchParams({ return_to: page }).toString();
  const shown = { ...SHOWN, origin: FRIEND };

  test.each([
    [`${FRIEND}/post/1?a=b#c`, `${FRIEND}/post/1?a=b#c`],
    ['/thanks', '/thanks'],
  ])('a form with a return_to of %s is counted, and redirects to that page', async (page, location) => {
    for (const [path, key] of [
      ['/counter/incr/returned', 'returned'],
      ['/increment', 'default'],
    ] as const) {
      const before = await server.read(key);
      const { status, headers } = await send(path, formOf(page), shown);
      expect([status, headers.location]).toEqual([303, location]);
      expect((await server.read(key)).value).toBe(before.value + 1);
    }
  });

  test.each([
    ['https://other.example/', '403 foreign_origin'],
    ['//other.example', '403 foreign_origin'],
    ['/\\other.example', '403 foreign_origin'],
    ['javascript:alert(1)', '403 foreign_origin'],
    ['', '400 invalid_body'],
    ['http://[', '400 invalid_body'],
  ])(
    'a form with a return_to of %j, which is not an allowed page, counts nothing and is refused with %s',
    async (page, error) => {
      expect(errorOf(await send('/counter/incr/astray', formOf(page), shown))).toBe(error);
      expect((await server.read('astray')).value).toBe(0);
    },
  );

  test('a form with a return_to of another origin is refused with 403, even with --allow-origin *', async () => {
    const open = await startServer({ args: ['--allow-origin', '*'] });
    const answer = await open.ask('POST', '/increment', { 'content-type': FORM, ...shown }, formOf(FRIEND));
    expect(errorOf(answer)).toBe('403 foreign_origin');
  });
});

const FROM_PAGE = { ...SHOWN, origin: FRIEND };
const JAVA = 'text/html, image/gif, image/jpeg, */*; q=0.2';

test.each<[who: string, headers: Record<string, string>, status: number]>([
  ['a browser that submits a form', { ...FROM_PAGE, 'sec-fetch-mode': 'navigate' }, 303],
  ['a browser that submits a form over plain HTTP', FROM_PAGE, 303],
  ['a script in a page', { ...FROM_PAGE, 'sec-fetch-mode': 'cors' }, 200],
  ['a script in a page over plain HTTP', { origin: FRIEND, accept: 'text/html, */*; q=0.01' }, 200],
  ["a program with a browser's Accept header", SHOWN, 200],
  ['a program that wants HTML', { accept: 'text/html' }, 200],
  ['Java', { accept: JAVA }, 200],
  ['an older Java', { accept: 'text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2' }, 200],
  ['Java with an Origin header', { accept: JAVA, origin: FRIEND }, 200],
])(
  'an increment from %s, with the headers %j, gets the status %i (only submitted forms are redirected)',
  async (_, headers, status) => {
    for (const path of ['/counter/incr/shown', '/increment']) {
      for (const body of ['', 'amount=2']) expect((await send(path, body, headers)).status).toBe(status);
    }
  },
);
