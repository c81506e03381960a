/** Tests the common limits for unfinished bodies and unread responses. */
import type { EventEmitter } from 'node:events';
import { describe, expect, test } from 'vitest';
import { CounterClient } from '../../../src/client/client.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { shuffled, streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import page from '../../../src/server/page/page.html';
import { eventually, until } from '../../support/eventually.ts';
import { requestText } from '../../support/http/connection.ts';
import { NO_TIMEOUTS } from '../../support/http/serve-in-process.ts';
import { reset } from '../../support/http/transport.ts';
import { run } from '../../support/process/program.ts';
import { type Caller, holdBack, serveCallers } from './callers.ts';

const UPLOAD = requestText('POST', '/counter/incr/k', {}, '{"amount":3}'.padStart(64_000));
const [UNFINISHED, LAST_BYTE] = [UPLOAD.slice(0, -1), UPLOAD.slice(-1)];
/** Its response has over 100,000 bytes. */
const LARGE_READ = requestText('GET', '/openapi.json');
/** Its response has over 100,000 bytes too. */
const BATCH = JSON.stringify({ increments: Array.from({ length: 3000 }, () => ({ key: 'k' })) });
const LARGE_WRITE = requestText('POST', '/counters/incr', {}, BATCH);
/** This limit has room for two uploads, and the second large response reaches it. */
const FOR_TWO = { maxTransferBytes: 160_000 };

const statusOf = async (caller: Caller): Promise<number> => (await caller.response()).status;
const finish = (callers: readonly Caller[], rest = LAST_BYTE): Promise<number[]> =>
  Promise.all(callers.map(async (caller) => statusOf(await caller.send(rest))));

describe.each(['TCP', 'TLSv1.3'] as const)('over %s', (transport) => {
  test('below the limit, stalled transfers are kept', async () => {
    const { send, leaveUnread, pass } = await serveCallers(transport, FOR_TWO);
    const [upload, reader] = [await send(UNFINISHED), await leaveUnread(LARGE_READ)];
    pass(100_000);
    await send(UNFINISHED);
    await leaveUnread(LARGE_READ);
    expect([await finish([upload]), await statusOf(reader)]).toEqual([[200], 200]);
  });

  test.each([
    ['the newest body is refused if no body has stalled for 5 s', 4999, [200, 200, 429]],
    ['only as many stalled bodies are given up as a new body needs', 5000, [429, 200, 200]],
  ])('at the limit, %s, and a 429 counts nothing', async (_, waitMs, statuses) => {
    const { send, pass, valueOf } = await serveCallers(transport, FOR_TWO);
    const uploads = [await send(UNFINISHED), await send(UNFINISHED)];
    pass(waitMs);
    expect(await finish([...uploads, await send(UNFINISHED)])).toEqual(statuses);
    expect(await valueOf('k')).toBe(6);
  });

  test('an older body that grows takes the place of the newest, whose connection stays usable', async () => {
    const { send, valueOf } = await serveCallers(transport, FOR_TWO);
    const [older, second, newest] = [
      await send(UPLOAD.slice(0, 9000)),
      await send(UNFINISHED),
      await send(UNFINISHED),
    ];
    await older.send(UNFINISHED.slice(9000));
    expect(await finish([older, second, newest])).toEqual([200, 200, 429]);
    newest.received = '';
    expect([await finish([newest], UPLOAD), await valueOf('k')]).toEqual([[200], 9]);
  });

  test('at the limit, large reads are refused until a response has stalled for 30 s, and a slow reader is kept', async () => {
    const { leaveUnread, ask, pass } = await serveCallers(transport, FOR_TWO);
    const [slow, stalled] = [await leaveUnread(LARGE_READ), await leaveUnread(LARGE_READ)];
    pass(29_999);
    await slow.readPiece().blocked();
    expect(await ask('GET', '/openapi.json')).toMatchObject({ status: 429, headers: { 'retry-after': '1' } });
    pass(1);
    const { status, body } = await ask('GET', '/openapi.json');
    expect([status, stalled.remote.destroyed]).toEqual([200, true]);
    expect((await slow.response()).body).toBe(Buffer.from(body, 'latin1').toString());
  });

  test('unread responses to reads block no batch', async () => {
    const { leaveUnread, send } = await serveCallers(transport, { maxTransferBytes: 1 });
    await leaveUnread(LARGE_READ);
    expect(await finish([await send(LARGE_WRITE.slice(0, -1))])).toEqual([200]);
  });

  const form = { accept: 'text/html', 'sec-fetch-mode': 'navigate' };
  const redirect = requestText('POST', '/counter/incr/k', form, `{"return_to":"/${'x'.repeat(60_000)}"}`);
  test.each([
    ['batch', LARGE_WRITE, 200, 3000],
    ['form with a long return_to', redirect, 303, 1],
  ])(
    'while the unread response to a %s fills the limit, a batch is refused before it counts',
    async (_, text, status, amount) => {
      const { leaveUnread, ask, valueOf } = await serveCallers(transport, { maxTransferBytes: 1 });
      const first = await leaveUnread(text);
      expect([(await ask('POST', '/counters/incr', BATCH)).status, await valueOf('k')]).toEqual([
        429,
        amount,
      ]);
      expect(await statusOf(first)).toBe(status);
      expect((await ask('POST', '/counters/incr', BATCH)).status).toBe(200);
    },
  );

  test('a connection is closed after a redirect with a large header', async () => {
    const { send } = await serveCallers(transport);
    expect(await (await send(redirect)).response()).toMatchObject({
      status: 303,
      headers: { connection: 'close' },
    });
  });

  test('a response is written at once if the reserve has room, which a connection takes until it closes', async () => {
    const { leaveUnread } = await serveCallers(transport, { maxTransferBytes: 600_000 });
    const isAtOnce = ({ remote }: Caller): boolean => remote.writableLength > 100_000;
    const first = await leaveUnread(LARGE_READ);
    expect([isAtOnce(first), await statusOf(first)]).toEqual([true, 200]);
    expect(isAtOnce(await leaveUnread(LARGE_READ))).toBe(false);
    await new Promise((resolve) => first.remote.once('close', resolve).destroy());
    expect(isAtOnce(await leaveUnread(LARGE_READ))).toBe(true);
  });

  test('batches that have counted get their responses, even above the limit', async () => {
    const { store, open, valueOf } = await serveCallers(transport, FOR_TWO);
    const callers: Caller[] = [];
    for (let n = 0; n < 4; n++)
      callers.push(await (await open()).stopReading().send(LARGE_WRITE.slice(0, -1)));
    // The store waits, so that all batches are admitted before the first response exists.
    const release = holdBack(store, 'increment');
    for (const caller of callers) await caller.send(LAST_BYTE);
    release();
    for (const caller of callers) await caller.blocked();
    const statuses = await Promise.all(callers.map(statusOf));
    expect(await valueOf('k')).toBe(12_000);
    expect(statuses).toEqual([200, 200, 200, 200]);
  });

  test('while every limit is reached, small requests and the page for liveness checks work', async () => {
    const { send, ask, valueOf } = await serveCallers(transport, { maxTransferBytes: 0, page });
    await send(UNFINISHED);
    expect((await ask('GET', '/openapi.json')).status).toBe(429);
    for (const path of ['/', '/health', '/counters', '/views/l.svg'])
      expect((await ask('GET', path)).status).toBe(200);
    expect((await ask('HEAD', '/openapi.json')).status).toBe(200);
    const increment = requestText('POST', '/counter/incr/l', {}, '{"amount":3}');
    expect([await finish([await send(increment.slice(0, -1))]), await valueOf('l')]).toEqual([[200], 4]);
  });

  test.each([
    [[2500, 10], 200],
    [[4095, 1], 200],
    [[1500, 1500, 1096], 200],
    [[4096, 1], 429],
  ])(
    'at the limit, only its length decides whether a body is small: chunks of %j bytes get %i',
    async (sizes, status) => {
      const { send, valueOf } = await serveCallers(transport, { maxTransferBytes: 1 });
      await send(UNFINISHED);
      const headers = { 'content-type': 'application/json', 'transfer-encoding': 'chunked' };
      const caller = await send(requestText('POST', '/counter/incr/k', headers));
      for (const [index, size] of sizes.entries())
        await caller.send(`${size.toString(16)}\r\n${(index === 0 ? '{}' : '').padEnd(size)}\r\n`);
      expect(await finish([caller], '0\r\n\r\n')).toEqual([status]);
      expect(await valueOf('k')).toBe(status === 200 ? 1 : 0);
    },
  );

  test('a stopping server finishes a response that it writes in pieces, and then closes its connection', async () => {
    const { server, leaveUnread } = await serveCallers(transport, FOR_TWO);
    const caller = await leaveUnread(LARGE_WRITE);
    const closed = server.close();
    expect(await statusOf(caller)).toBe(200);
    await closed;
  });

  test.each([
    ['a large read', LARGE_READ],
    ['a large write', LARGE_WRITE],
    ['a single increment', requestText('POST', '/counter/incr/k')],
  ])(
    'with the default limits, a stopping server finishes the response to %s, and closes an idle connection meanwhile',
    async (_, text) => {
      const { server, send, leaveUnread } = await serveCallers(transport);
      const idle = await send(requestText('GET', '/health'));
      await idle.response();
      const caller = await leaveUnread(text);
      const closed = server.close();
      await until(() => idle.remote.destroyed);
      expect(caller.remote.destroyed).toBe(false);
      expect(await statusOf(caller)).toBe(200);
      await closed;
    },
  );

  test('with the default limits, a stopping server waits for an unread response until its timeout, and no longer', async () => {
    const clock = new VirtualClock();
    const timeouts = { ...NO_TIMEOUTS, stopMs: 5000 };
    const { server, leaveUnread } = await serveCallers(transport, { clock, timeouts });
    const { remote } = await leaveUnread(LARGE_READ);
    const closed = server.close();
    await clock.run(pause(clock, 4999));
    expect(remote.destroyed).toBe(false);
    await clock.run(pause(clock, 1));
    expect(remote.destroyed).toBe(true);
    await closed;
  });

  const chunked = (type: string): string =>
    `${requestText('POST', '/counter/incr/k', { 'content-type': type, 'transfer-encoding': 'chunked' })}2710\r\n${'{}'.padEnd(10_000)}\r\n`;
  const BEGINNINGS = [
    UNFINISHED,
    chunked('application/json'),
    chunked('text/plain'),
    LARGE_READ,
    LARGE_WRITE,
  ];
  const TIMEOUT = Object.assign(new Error('a timeout'), { code: 'ERR_HTTP_REQUEST_TIMEOUT' });
  /** Each of these ends any beginning, with a response or with the end of the connection. */
  const ENDINGS: readonly ((caller: Caller) => unknown)[] = [
    ({ socket }) => socket.destroy(),
    ({ socket }) => socket.end(),
    ({ socket }) => reset(socket),
    ({ socket }) => socket.write(LAST_BYTE),
    ({ socket }) => socket.write('0\r\n\r\n'),
    ({ socket }) => socket.write(`10000\r\n${' '.repeat(0x10000)}\r\n0\r\n\r\n`),
    ({ socket }) => socket.write(`200000\r\n${' '.repeat(0x180000)}`),
    ({ remote }) => remote.emit('timeout'),
    ({ remote }) => {
      const server: EventEmitter = Reflect.get(remote, 'server');
      server.emit('clientError', TIMEOUT, remote);
    },
  ];
  test.each([150_000, 600_000, 2 ** 27])(
    'with a limit of %i bytes, nothing stays accounted, however the requests end',
    async (maxTransferBytes) => {
      const random = streams(Number(process.env['FUZZ_SEED'] ?? 1))(`${maxTransferBytes}`);
      const { server, errors, open, pass } = await serveCallers(transport, { maxTransferBytes });
      const cases = BEGINNINGS.flatMap((text) => ENDINGS.map((end) => ({ text, end })));
      const begun = [];
      for (const { text, end } of shuffled(random, cases)) {
        begun.push({ caller: await (await open()).stopReading().send(text), end });
        pass(1000);
      }
      expect(server.transferBytes).toBeGreaterThan(0);
      for (const { caller, end } of shuffled(random, begun)) {
        end(caller);
        caller.readAll();
      }
      for (const { caller } of begun) await until(() => caller.remote.destroyed || caller.received !== '');
      await eventually(() => expect(server.transferBytes).toBe(0));
      expect(errors).toEqual([]);
    },
  );
});

test('most slow uploads succeed if more arrive than the limit has room for', async () => {
  const { open, pass, valueOf } = await serveCallers('TCP', { maxTransferBytes: 2 ** 20 });
  const pieces = UPLOAD.match(/.{1,6500}/gs) ?? [];
  const callers: Caller[] = [];
  // Six uploads begin in each second, and each takes 5 s.
  for (let step = 0; step < 16 + pieces.length; step++) {
    while (callers.length < Math.min(48, 3 * (step + 1))) callers.push(await open());
    for (const [n, caller] of callers.entries()) await caller.send(pieces[step - Math.floor(n / 3)] ?? '');
    pass(500);
  }
  const statuses = await Promise.all(callers.map(statusOf));
  const succeeded = statuses.filter((status) => status === 200).length;
  expect(new Set(statuses)).toEqual(new Set([200, 429]));
  expect(succeeded).toBeGreaterThan(32);
  expect(await valueOf('k')).toBe(3 * succeeded);
});

test('through refusals, the client counts exactly, and its list and an export are complete', async () => {
  const refused: string[] = [];
  const { address, leaveUnread, pass } = await serveCallers('TCP', {
    maxTransferBytes: 1,
    onRequest(_, path, status) {
      if (status !== 429) return;
      refused.push(path);
      pass(30_000);
    },
  });
  const url = `http://127.0.0.1:${address.port}`;
  const client = new CounterClient({ endpoints: [url] });
  const keys = Array.from({ length: 900 }, (_, n) => `post/${1000 + n}`.padEnd(100, '-'));
  await leaveUnread(LARGE_WRITE);
  await Promise.all(keys.map((key) => client.increment(key, 2)));
  await leaveUnread(LARGE_READ);
  const listed = [];
  for await (const { key, value } of client.list('post/')) listed.push([key, value]);
  await client.close();
  expect(listed).toEqual(keys.map((key) => [key, 2]));
  await leaveUnread(LARGE_READ);
  const { stdout } = await run('bin/g-counter-server', ['export', '--url', url]);
  expect(Object.keys(JSON.parse(stdout))).toEqual(['k', ...keys]);
  expect(refused.slice(-3)).toEqual(['/counters/incr', '/counters', '/counters']);
});
