/** Tests the warnings about refusals that the sender of a beacon never sees. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import { serveInProcess } from '../../support/http/serve-in-process.ts';
import { startServer } from '../../support/process/server-process.ts';

test.each([
  ['utm_source=secretive', 'utm_source'],
  [encodeURIComponent('once=secretive@example.org&token=secretive'), 'once=secretive@example.org'],
  ['secretive@example.org', 'secretive@example.org'],
  ['secretive%c2%9b2J%e2%80%aeb%7f', 'secretive'],
])(
  'for an increment with ?%s, the response names the unknown parameter, and even a verbose log quotes nothing of the query',
  async (query, name) => {
    const server = await startServer({ args: ['--verbose'] });
    expect(await server.post(`/counter/incr/k?${query}`)).toMatchObject({
      status: 400,
      body: expect.stringContaining(`unknown parameter '${name}`),
    });
    await server.until(() => server.stderr.includes('POST /counter/incr/k'));
    expect(server.notes.filter(({ level }) => level === 'warning')).toMatchObject([
      { message: expect.stringMatching(/^increments are being refused: [ -~]*unknown parameter[ -~]*$/) },
    ]);
    expect(server.stderr).not.toMatch(/secretive|utm_source/);
  },
);

test('callers can cause one short warning an hour, however many and long their parameters are, and a read causes none', async () => {
  const warnings: string[] = [];
  let skippedMs = 0;
  const clock = { ...systemClock, nowMs: () => systemClock.nowMs() + skippedMs };
  const { address } = await serveInProcess('TCP', {}, { clock, warn: (text) => warnings.push(text) });
  const send = (method: string, path: string) =>
    exchange(address, requestText(method, path, { connection: 'close' }));

  await send('GET', '/counter/k?period=week');
  expect(warnings).toEqual([]);
  for (let n = 0; n < 5; n++) await send('POST', `/counter/incr/k?${'x'.repeat(10_000)}${n}=1`);
  skippedMs = 3_000_000;
  await send('POST', '/counters/incr?early=1');
  expect(warnings).toEqual([expect.stringMatching(/^.{1,400}$/)]);
  skippedMs = 3_600_000;
  await send('POST', '/increment?late=1');
  expect(warnings).toEqual([warnings[0], warnings[0]]);
});

test('a server without a token logs once that it refuses forwarded requests, and still logs an unknown parameter', async () => {
  const server = await startServer();
  for (let n = 0; n < 3; n++) await server.post('/counter/incr/k', {}, { 'x-forwarded-for': '192.0.2.7' });
  await server.post('/counter/incr/k?qty=2');
  await server.until(() => server.stderr.includes('unknown parameter'));
  expect(server.lines.filter((line) => line.includes('a proxy has forwarded'))).toHaveLength(1);
});
