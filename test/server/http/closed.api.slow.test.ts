/** Goes through the table of routes, so that no route is open by mistake on a server that has a token. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Route } from '../../../src/server/http/route.ts';
import { routes } from '../../../src/server/http/routes.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { until } from '../../support/eventually.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { isOnEtcd, type ServerProcess, startServer } from '../../support/process/server-process.ts';

const [TOKEN, LATER, MONITOR] = ['c47d'.repeat(16), '3e9a'.repeat(16), '81b5'.repeat(16)];

/** Add a route here only if a stranger may use it. None of these shows a key, a value or a peer, or changes a counter. */
const OPEN = ['/', '/robots.txt', '/openapi.json', '/health'];
/** These routes have a guard of their own: a signature, and the prefixes of `--count-views`. */
const GUARDED_OTHERWISE = ['/peer', '/views/{key}.svg'];

const closedRoutes = routes.filter(({ path }) => ![...OPEN, ...GUARDED_OTHERWISE].includes(path));

/** Resolves with the status of a request without a token. It does not wait for the body, which a stream never ends. */
async function statusOf({ port }: ServerProcess, { method, path }: Route): Promise<number> {
  const query = path === '/counters/values' ? '?key=k' : '';
  const response = await fetch(`http://127.0.0.1:${port}${path.replace('{key}', 'k')}${query}`, { method });
  await response.body?.cancel();
  return response.status;
}

const restricted = join(temporaryDirectory(), 'tokens');
writeFileSync(restricted, `${MONITOR} read\nblog read likes/\nblog increment likes/\n`);

const [closed, open] = await Promise.all([
  startServer({ args: ['--count-views', 'views/', '--tokens-file', restricted], env: { TOKEN } }),
  startServer({ args: ['--public'], env: { TOKEN } }),
]);

/** The status of a permitted read. Only servers on disks have peers, and only servers on etcd have slots. */
const statusOfRead = (path: string): number =>
  (isOnEtcd ? ['/peers', '/discovery'] : ['/slots']).includes(path) ? 501 : 200;

test.each(closedRoutes)('by default, $method $path requires a token', async (route) => {
  expect(await statusOf(closed, route)).toBe(401);
});

test.each(closedRoutes)('with --public, $method $path is only open if it is a read', async (route) => {
  const isRead = route.method === 'GET' && !['/backup', '/counter/sync/{key}'].includes(route.path);
  expect(await statusOf(open, route)).toBe(isRead ? statusOfRead(route.path) : 401);
});

test.each(['/metrics', '/peers', '/discovery', '/slots'])(
  'GET %s requires the main token, or a restricted token that may read all counters',
  async (path) => {
    const statusWith = async (token: string): Promise<number> =>
      (await closed.get(path, { authorization: `Bearer ${token}` })).status;
    expect(await statusWith(TOKEN)).toBe(statusOfRead(path));
    expect(await statusWith(MONITOR)).toBe(statusOfRead(path));
    expect((await closed.get(`${path}?token=${MONITOR}`)).status).toBe(statusOfRead(path));
    expect(await statusWith('blog')).toBe(403);
    expect(await statusWith('wrong')).toBe(401);
  },
);

test('without a token, a view only counts and shows its badge below a prefix of --count-views', async () => {
  expect((await closed.get('/views/views%2Ftea.svg')).body).toContain('>1<');
  expect(errorOf(await closed.get('/views/k.svg'))).toBe('403 forbidden');
});

test('the 401 for a read names --public, and the 401 for a write does not', async () => {
  expect((await closed.get('/badge/k.svg')).body).toContain('--public');
  expect((await closed.post('/counter/incr/k')).body).not.toContain('--public');
});

test('commenting out the only main token revokes it at SIGHUP, and opens nothing until there is a new token', async () => {
  const [file, tokens] = [join(temporaryDirectory(), 'token'), join(temporaryDirectory(), 'tokens')];
  writeFileSync(file, TOKEN);
  writeFileSync(tokens, 'page increment k');
  const server = await startServer({ args: ['--token-file', file, '--tokens-file', tokens] });
  const statusWith = async (token: string): Promise<number> =>
    (await server.post('/counter/incr/k', {}, { authorization: `Bearer ${token}` })).status;

  writeFileSync(file, `#${TOKEN}\n`);
  server.signal('SIGHUP');
  await server.until(() => server.stderr.includes('all main tokens are revoked'));
  for (const token of [TOKEN, `#${TOKEN}`, '']) expect(await statusWith(token)).toBe(401);
  for (const route of closedRoutes) expect(await statusOf(server, route)).toBe(401);
  expect(await statusWith('page')).toBe(200);

  writeFileSync(file, `# ${TOKEN}\n${LATER}\n`);
  server.signal('SIGHUP');
  await until(async () => (await statusWith(LATER)) === 200);
  expect(await statusWith(TOKEN)).toBe(401);
});
