/**
 * Tests that a restricted token cannot exceed its limit, interfere with the idempotency keys of other tokens, or be
 * used after it is revoked.
 */
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { errorOf, lastResponse } from '../../support/http/api-error.ts';
import { EventStream } from '../../support/http/event-stream.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';

const MAIN = 'the-token-of-the-server';

const bearing = (token: string) => ({ authorization: `Bearer ${token}` });
const LINES = ['page increment:3 likes/', 'other increment likes/', 'shop increment orders/'];

async function serverWith(lines: readonly string[], ...args: string[]) {
  const file = join(temporaryDirectory(), 'tokens');
  writeFileSync(file, lines.join('\n'));
  const started = await startServer({ args: ['--tokens-file', file, ...args], env: { TOKEN: MAIN } });
  const replace = async (...others: string[]): Promise<void> => {
    writeFileSync(file, others.join('\n'));
    started.signal('SIGHUP');
    await started.until(() => started.stderr.includes('tokens and keys has been read again'));
  };
  return { server: started, replace };
}

const { server } = await serverWith(LINES);

test('no batch from a token with a maximum amount raises a counter by more than that amount', async () => {
  const keys = ['likes/a', 'likes/b'];
  const values = () => Promise.all(keys.map(async (key) => (await server.read(key)).value));
  const increment = fc.record(
    {
      key: fc.constantFrom(...keys),
      amount: fc.constantFrom(1, 1, 2, 3, 4, 2 ** 40),
      once: fc.oneof(fc.constantFrom('undefined', 'null', 'likes/a', '0'), fc.nat(20).map(String)),
    },
    { requiredKeys: ['key'] },
  );
  const statuses = new Set<number>();
  const property = fc.asyncProperty(
    fc.array(increment, { minLength: 1, maxLength: 4 }),
    async (increments) => {
      const before = await values();
      const { status } = await server.post('/counters/incr', { increments }, bearing('page'));
      statuses.add(status);
      const growth = (await values()).map((value, index) => value - (before[index] ?? 0));
      expect(Math.max(...growth)).toBeLessThanOrEqual(status === 200 ? 3 : 0);
    },
  );
  const spoiling = [{ key: 'likes/a' }, { key: 'likes/a', amount: 2 ** 53 - 2, once: 'undefined' }];
  await fc.assert(property, { seed: 1, numRuns: 150, examples: [[spoiling]] });
  expect([statuses.has(200), statuses.has(403)]).toEqual([true, true]);
});

describe('the idempotency keys of a restricted token', () => {
  const add = (token: string, key: string, id: string, at: ServerProcess = server) =>
    at.increment(key, 1, { ...bearing(token), 'idempotency-key': id });

  test('the idempotency keys of a restricted token do not collide with the same idempotency keys of another token', async () => {
    expect(await add('shop', 'orders/all', 'order-17')).toBe(1);
    expect(await add('page', 'likes/keys', 'order-17')).toBe(1);
    expect(await add('page', 'likes/keys', 'order-18')).toBe(2);
    expect(await add('shop', 'orders/all', 'order-18')).toBe(2);
  });

  test('the idempotency keys of a restricted token let each token count an identical request once, unless the main token has sent that request first', async () => {
    const values = [];
    for (const token of ['page', 'other', MAIN]) values.push(await add(token, 'likes/same', 'same'));
    for (const token of [MAIN, 'page']) values.push(await add(token, 'likes/same', 'again'));
    expect(values).toEqual([1, 2, 3, 4, 4]);
  });

  test('the idempotency keys of a restricted token do not collide with the keys of different requests from a token that has since been removed', async () => {
    const { server: own, replace } = await serverWith(LINES);
    await add('shop', 'orders/x', 'shop;n=1;done=0', own);
    for (const id of ['order-17', 'shop;n=99;done=98']) await add('page', 'likes/x', id, own);
    await replace('shop increment orders/');
    expect(await add('shop', 'orders/x', 'order-17', own)).toBe(2);
    expect(await add('shop', 'orders/x', 'shop;n=2;done=1', own)).toBe(3);
  });

  test('the idempotency keys of a restricted token cannot mark the numbered keys of another token as done', async () => {
    await add('page', 'likes/numbered', 'shop;n=99;done=98');
    expect(await add('shop', 'orders/numbered', 'shop;n=1;done=0')).toBe(1);
  });

  test("the idempotency keys of a restricted token are still remembered after the token's permissions change and the server restarts", async () => {
    const { server: first, replace } = await serverWith(LINES);
    expect([await add('page', 'likes/x', 'k', first), await add('page', 'likes/x', 'k', first)]).toEqual([
      1, 1,
    ]);
    await replace('page increment likes/', 'page read likes/');
    await first.kill('SIGTERM');
    const second = await first.restart();
    expect(await add('page', 'likes/x', 'k', second)).toBe(1);
    const reused = await second.post(
      '/counter/incr/likes%2Fy',
      {},
      { ...bearing('page'), 'idempotency-key': 'k' },
    );
    expect(errorOf(reused)).toBe('422 idempotency_key_reused');
  });
});

describe('a revoked token', () => {
  test('a revoked token has its event streams closed, as does a token that may now read less, while other tokens keep their streams', async () => {
    const lines = ['gone read orders/', 'narrowed read orders/', 'kept read orders/'];
    const { server: own, replace } = await serverWith(lines);
    const open = async (token: string) => {
      const stream = await EventStream.open(own.port, `?prefix=orders/&token=${token}`);
      expect(await stream.next()).toMatchObject({ type: 'reset' });
      return stream;
    };
    const [gone, narrowed, kept] = [await open('gone'), await open('narrowed'), await open('kept')];
    await replace('narrowed read orders/old/', 'kept read ord');
    await own.increment('orders/new', 1, bearing(MAIN));
    expect([await gone.next(), await narrowed.next()]).toEqual([undefined, undefined]);
    expect(await kept.nextCounter()).toMatchObject({ key: 'orders/new' });
  });

  test('a revoked token gets 401 for a request whose headers arrived before the revocation and whose body arrives after it', async () => {
    const { server: own, replace } = await serverWith(LINES);
    const socket = connect(own.port, '127.0.0.1');
    socket.write(
      'POST /counter/incr/likes%2Fa HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer page\r\nConnection: close\r\n' +
        'Content-Type: application/json\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n',
    );
    await new Promise((resolve) => socket.once('readable', resolve));
    await replace('# nobody');
    socket.write('{}');
    expect(errorOf(lastResponse(await text(socket)))).toBe('401 unauthorized');
  });
});
