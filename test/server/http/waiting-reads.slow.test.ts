/** Tests the limits on reads of several counters that wait for a slow store. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Turns } from '../../../src/server/http/turns.ts';
import { until } from '../../support/eventually.ts';
import { requestText } from '../../support/http/connection.ts';
import { holdBack, serveCallers } from './callers.ts';

test('at the limit, reads of several counters are refused until the store answers, even if their callers have left', async () => {
  const { store, send, ask } = await serveCallers('TCP');
  const release = holdBack(store, 'read');
  const read = vi.spyOn(Turns.prototype, 'read');
  onTestFinished(() => read.mockRestore());
  // Each request counts as 1,000 KiB.
  const text = requestText('GET', `/counters/values?${Array(1000).fill('key=k').join('&')}`);
  for (let n = 0; n < 263; n++) (await send(text)).remote.destroy();
  await until(() => read.mock.calls.length === 263);
  const paths = ['/counters/values?key=k', '/counters', '/counters?order=balance', '/metrics?counters=k'];
  for (const path of paths) expect((await ask('GET', path)).status).toBe(429);
  expect((await ask('POST', '/increment')).status).toBe(200);
  release();
  for (const path of paths) expect((await ask('GET', path)).status).toBe(200);
});

// Each result uses a tenth of a turn's limit or more.
test.each([
  ['/counters?limit=1000', 1000, 1, 'list'],
  ['/counters?order=value&limit=1000', 1000, 1, 'largest'],
  ['/counters?order=balance', 100, 1, 'largest'],
  ['/metrics?counters=k', 1000, 1, 'list'],
  ['/counters', 10, 100, 'list'],
  ['/counters?order=value', 10, 100, 'largest'],
])(
  'requests for %s that get %i counters with %i totals each do not all build their responses at once',
  async (path, counters, totals, method) => {
    let [inThisTurn, most] = [0, 0];
    const onRequest = (): void => {
      most = Math.max(most, ++inThisTurn);
      setImmediate(() => (inThisTurn = 0));
    };
    const { store, send } = await serveCallers('TCP', { onRequest });
    const nodes = new Map(Array.from({ length: totals }, (_, n) => [`other-${n}`, 1]));
    await Promise.all(Array.from({ length: counters }, (_, n) => store.merge(`k${n}`, nodes)));
    const release = holdBack(store, method);
    const callers = [];
    for (let n = 0; n < 50; n++) callers.push(await send(requestText('GET', path)));
    release();
    for (const caller of callers) expect((await caller.response()).status).toBe(200);
    // Each turn resumes ten results, and the turn that this test counts can overlap two of the server's turns.
    expect(most).toBeLessThanOrEqual(20);
  },
);
