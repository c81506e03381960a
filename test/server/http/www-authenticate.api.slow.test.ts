/** Tests the header `WWW-Authenticate` against section 3 of RFC 6750. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';

const [TOKEN, RESTRICTED] = ['c47d'.repeat(16), '8c3f6a0d9b'];

const file = join(temporaryDirectory(), 'tokens');
writeFileSync(file, `${RESTRICTED} increment-key:1 likes\n`);
const server = await startServer({
  args: ['--tokens-file', file, '--count-views', 'views/'],
  env: { TOKEN },
});

type Case = [what: string, request: string, authorization?: string];

async function answerTo(request: string, authorization?: string): Promise<unknown[]> {
  const [method = '', path = ''] = request.split(' ');
  const { status, headers } = await server.ask(method, path, authorization ? { authorization } : {});
  return [status, headers['www-authenticate']];
}

test.each<Case>([
  ['an increment without a token', 'POST /counter/incr/likes'],
  ['a read without a token', 'GET /counter/likes'],
  ['a read with an empty token', 'GET /counter/likes?token='],
  ['an increment with another scheme', 'POST /counter/incr/likes', 'Basic YTpi'],
])('%s gets a challenge without an error', async (_, request, authorization) => {
  expect(await answerTo(request, authorization)).toEqual([401, 'Bearer realm="g-counter"']);
});

test.each<Case>([
  ['an increment with a wrong token', 'POST /counter/incr/likes', 'Bearer wrong'],
  ['a backup with a wrong token', 'GET /backup', 'Bearer wrong'],
  ['a badge with a wrong token in its query', 'GET /badge/likes.svg?token=wrong'],
  ['a badge with the main token in its query', `GET /badge/likes.svg?token=${TOKEN}`],
])('%s gets the error invalid_token', async (_, request, authorization) => {
  expect(await answerTo(request, authorization)).toEqual([
    401,
    'Bearer realm="g-counter", error="invalid_token"',
  ]);
});

test.each<Case>([
  ['increment another counter', 'POST /counter/incr/other'],
  ['add more than its limit', 'POST /counter/incr/likes?amount=2'],
  ['read a counter', 'GET /counter/likes'],
  ['list counters', 'GET /counters'],
  ['take a backup', 'GET /backup'],
])('a restricted token that may not %s gets the error insufficient_scope', async (_, request) => {
  expect(await answerTo(request, `Bearer ${RESTRICTED}`)).toEqual([
    403,
    'Bearer realm="g-counter", error="insufficient_scope"',
  ]);
});

test('a view of a key outside --count-views gets no challenge, because no token would permit it', async () => {
  expect(await answerTo('GET /views/likes.svg')).toEqual([403, undefined]);
});
