/** Tests badges: SVG images of a counter's value, which pages of any origin can embed. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { badgeSvg, fitted } from '../../../src/server/http/badge-svg.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { startServer } from '../../support/process/server-process.ts';

const server = await startServer({ args: ['--count-views', 'readme/'] });

const MOST = Number.MAX_SAFE_INTEGER;

/** Returns a badge's tag names in order, and its decoded texts. Throws if the SVG is not well formed. */
function parsed(svg: string): { tags: string[]; texts: string[] } {
  const [tags, texts, open]: [string[], string[], string[]] = [[], [], []];
  let rest = svg;
  while (rest !== '') {
    const [piece, close, name, , isEmpty, text] =
      /^(?:<(\/?)([a-z]+)((?: [a-zA-Z-]+="[^"<&]*")*)(\/?)>|([^<>&]|&(?:amp|lt|gt|quot);)+)/.exec(rest) ?? [];
    if (piece === undefined) throw new Error(`not well formed: ${rest}`);
    rest = rest.slice(piece.length);
    if (name === undefined || text !== undefined) {
      if (piece.trim() !== '') texts.push(decoded(piece));
    } else if (close === '/') {
      if (open.pop() !== name) throw new Error(`</${name}> closes nothing`);
    } else {
      tags.push(name);
      if (isEmpty !== '/') open.push(name);
    }
  }
  if (open.length > 0) throw new Error(`${open.join()} is open`);
  return { tags, texts };
}

const decoded = (text: string): string =>
  text.replaceAll('&lt;', '<').replaceAll('&gt;', '>').replaceAll('&quot;', '"').replaceAll('&amp;', '&');

test('a badge has its label and its formatted value as text, and a title and role for screen readers', () => {
  const { tags, texts } = parsed(badgeSvg('likes', 1_234_567));
  expect(tags).toEqual(['svg', 'title', 'rect', 'path', 'g', 'text', 'text']);
  expect(texts).toEqual(['likes: 1,234,567', 'likes', '1,234,567']);
  expect(badgeSvg('likes', 0)).toContain('role="img"');
});

test('no label can add elements to a badge, or characters that XML forbids', () => {
  const { tags } = parsed(badgeSvg('likes', 1));
  const nasty = fc.constantFrom(
    '<',
    '>',
    '&',
    '"',
    "'",
    ']]>',
    '<!--',
    '\0',
    '\ufffe',
    '\uffff',
    '\ud800',
    '\n',
    ' ',
    '\u{1f9ee}',
  );
  const label = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.array(nasty).map((all) => all.join('')),
  );
  fc.assert(
    fc.property(label, fc.maxSafeNat(), (text, value) => {
      const svg = badgeSvg(text, value);
      expect(parsed(svg).tags).toEqual(tags);
      expect(svg).not.toMatch(/[^\n\P{Cc}]|\p{Cs}|[\ufffe\uffff]/u);
    }),
    { seed: 1, numRuns: 500 },
  );
});

test.each(['x'.repeat(10_000), 'W'.repeat(256), '漢'.repeat(85), '👩‍👩‍👧‍👦'.repeat(50), 'é'.repeat(300)])(
  'a long label is truncated with an ellipsis at a grapheme boundary, so that the badge stays narrow (%#)',
  (label) => {
    const svg = badgeSvg(label, MOST);
    expect(Number(/width="(\d+)"/.exec(svg)?.[1])).toBeLessThan(420);
    const [, shown = ''] = parsed(svg).texts;
    expect(shown.endsWith('…')).toBe(true);
    const characters = Array.from(new Intl.Segmenter('en').segment(label), ({ segment }) => segment);
    const starts = characters.map((_, count) => characters.slice(0, count).join(''));
    expect(starts.slice(1)).toContain(shown.slice(0, -1));
  },
);

test('fitted() leaves a short text unchanged, and never returns a text wider than the limit', () => {
  expect(fitted('likes', 20).text).toBe('likes');
  expect(fitted('', 20)).toEqual({ text: '', width: 0 });
  fc.assert(
    fc.property(fc.string({ unit: 'grapheme', maxLength: 200 }), (text) => {
      expect(fitted(text, 20).width).toBeLessThanOrEqual(20);
    }),
    { seed: 1 },
  );
});

test('the server returns badges for keys with a slash, markup or the ending .svg, and a badge with 0 and a custom label for an unknown key', async () => {
  for (const [key, path] of [
    ['a/b', '/badge/a%2Fb.svg'],
    ['a.svg', '/badge/a.svg.svg'],
    ['<b> & "c"', `/badge/${encodeURIComponent('<b> & "c"')}.svg`],
  ] as const) {
    await server.increment(key, 1234);
    const { status, body, headers } = await server.get(path);
    expect([status, headers['content-type']]).toEqual([200, 'image/svg+xml; charset=utf-8']);
    expect(parsed(body).texts).toEqual([`${key}: 1,234`, key, '1,234']);
  }
  expect(parsed((await server.get('/badge/never.svg?label=Likes')).body).texts).toEqual([
    'Likes: 0',
    'Likes',
    '0',
  ]);
});

test('a badge is revalidated by its ETag: the server responds with 304 until the counter changes', async () => {
  await server.increment('cached');
  const { headers, body } = await server.get('/badge/cached.svg');
  const { etag = '' } = headers;
  expect(headers['cache-control']).toBe('no-cache');
  for (const known of [etag, `W/${etag}`, `"other", ${etag}`, '*']) {
    const again = await server.get('/badge/cached.svg', { 'if-none-match': known });
    expect([again.status, again.body, again.headers.etag]).toEqual([304, '', etag]);
    expect(again.headers['content-length']).toBeUndefined();
  }
  await server.increment('cached');
  const changed = await server.get('/badge/cached.svg', { 'if-none-match': etag });
  expect(changed.status).toBe(200);
  expect(changed.body).not.toBe(body);
  const head = await server.ask('HEAD', '/badge/cached.svg');
  expect([head.status, head.body, head.headers.etag]).toEqual([200, '', changed.headers.etag]);
});

test('a page of any origin may embed a badge, but gets no CORS header that would let it read the badge', async () => {
  const { status, headers } = await server.get('/badge/k.svg', {
    origin: 'https://other.example',
    'sec-fetch-site': 'cross-site',
  });
  expect([status, headers['cross-origin-resource-policy']]).toEqual([200, 'cross-origin']);
  expect(headers['access-control-allow-origin']).toBeUndefined();
});

test.each([
  ['/badge/.svg', '400 invalid_key'],
  ['/badge/%00.svg', '400 invalid_key'],
  ['/badge/k.svg?label=', '400 invalid_label'],
  ['/badge/k.svg?label=%00', '400 invalid_label'],
  [`/badge/k.svg?label=${'x'.repeat(257)}`, '400 invalid_label'],
  ['/badge/k', '404 not_found'],
])('the invalid badge URL %s is refused with %s', async (path, error) => {
  expect(errorOf(await server.get(path))).toBe(error);
});

test('a badge with ?minus= shows the difference of two counters, and an empty ?minus= is refused', async () => {
  await server.increment('up', 3);
  await server.increment('up/undone', 5);
  const { body } = await server.get('/badge/up.svg?minus=up%2Fundone&label=likes');
  expect(parsed(body).texts).toEqual(['likes: -2', 'likes', '-2']);
  expect(errorOf(await server.get('/badge/up.svg?minus='))).toBe('400 invalid_key');
});

test('each request for a /views/ badge adds 1, and the response forbids caching', async () => {
  const { headers, body } = await server.get('/views/readme%2Fa.svg?label=views');
  expect(parsed(body).texts).toEqual(['views: 1', 'views', '1']);
  expect(headers['cache-control']).toBe('no-store, no-cache, max-age=0');
  expect(headers['etag']).toBeUndefined();
  expect(parsed((await server.get('/views/readme%2Fa.svg', { 'if-none-match': '*' })).body).texts).toContain(
    '2',
  );
});

test.each([
  ['HEAD', {}],
  ['GET', { 'sec-purpose': 'prefetch;prerender' }],
  ['GET', { purpose: 'prefetch' }],
  ['GET', { 'x-moz': 'prefetch' }],
  ['GET', { 'x-purpose': 'preview' }],
])(
  'a %s request for a /views/ badge with the headers %j does not count as a view',
  async (method, headers) => {
    expect((await server.ask(method, '/views/readme%2Fb.svg', headers)).status).toBe(200);
    expect((await server.read('readme/b')).value).toBe(0);
  },
);

test('a /views/ badge is refused with 403 unless its key has a prefix from --count-views', async () => {
  expect(errorOf(await server.get('/views/other.svg'))).toBe('403 forbidden');
  expect((await server.read('other')).value).toBe(0);
  const careful = await startServer();
  expect(errorOf(await careful.get('/views/readme%2Fa.svg'))).toBe('403 forbidden');
});

test('views stop creating counters at half of --max-counters, while increments and views of existing counters still work', async () => {
  const small = await startServer({ args: ['--count-views', 'v/', '--max-counters', '6'] });
  const view = async (key: string): Promise<string | number> => {
    const answer = await small.get(`/views/${encodeURIComponent(`v/${key}`)}.svg`);
    return answer.status === 200 ? 200 : errorOf(answer);
  };
  const views = [];
  for (let n = 0; n < 5; n++) views.push(await view(`${n}`));
  expect(views).toEqual([200, 200, 200, '409 too_many_counters', '409 too_many_counters']);
  for (const key of ['likes/a', 'likes/b', 'likes/c']) expect(await small.increment(key)).toBe(1);
  expect([await view('0'), await view('new')]).toEqual([200, '409 too_many_counters']);
});

test('/robots.txt disallows /views/, and needs no token even on a private server', async () => {
  const guarded = await startServer({ env: { TOKEN: 'the-token-of-the-server' } });
  expect(await guarded.get('/robots.txt')).toMatchObject({
    status: 200,
    body: 'User-agent: *\nDisallow: /views/\n',
  });
});
