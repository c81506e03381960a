/** Tests that input takes memory in proportion to its length. A Buffer for each byte would take over 100 times as much. */
import { describe, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { requestText } from '../../support/http/connection.ts';
import { liveBytes } from '../../support/memory.ts';
import { serveCallers } from './callers.ts';

const CHUNKED = { 'content-type': 'application/json', 'transfer-encoding': 'chunked' };
const MIB = 2 ** 20;

describe.each(['TCP', 'TLSv1.3'] as const)('over %s, pieces of one byte take little memory', (transport) => {
  test.each([
    ['that is being read', 'POST', '/counter/incr/k', 200],
    ['of a request that needs none', 'GET', '/count', 200],
    ['of a refused request', 'POST', '/nothing', 404],
  ])('in a body %s', async (_, method, path, status) => {
    const { open } = await serveCallers(transport);
    const text = requestText(method, path, CHUNKED) + '1\r\n \r\n'.repeat(15_000);
    const callers = [];
    for (let n = 0; n < 10; n++) callers.push((await open()).stopReading());
    const before = liveBytes();
    for (const caller of callers) await caller.send(text);
    expect(liveBytes() - before).toBeLessThan(5 * MIB);
    for (const caller of callers) {
      await caller.send('2\r\n{}\r\n0\r\n\r\n');
      expect((await caller.response()).status).toBe(status);
    }
  });

  test('behind an unread response, and are handled in order afterwards', async () => {
    const { leaveUnread, valueOf } = await serveCallers(transport);
    const callers = [];
    for (let n = 0; n < 4; n++) callers.push(await leaveUnread(requestText('GET', '/count')));
    const before = liveBytes();
    for (const byte of requestText('POST', '/counter/incr/k', {}, '{"amount":25}'.padStart(15_000)))
      await Promise.all(callers.map((caller) => caller.send(byte)));
    expect(liveBytes() - before).toBeLessThan(4 * MIB);
    for (const caller of callers) caller.readAll().socket.end();
    await eventually(async () => expect(await valueOf('k')).toBe(100));
  });
});

test('a body is freed while its response is still unread', async () => {
  const { leaveUnread } = await serveCallers('TCP');
  const merge = requestText('POST', '/counter/merge/k', {}, '{"nodes":{}}'.padStart(800_000));
  const before = liveBytes();
  for (let n = 0; n < 20; n++) await leaveUnread(merge);
  expect(liveBytes() - before).toBeLessThan(8 * MIB);
});
