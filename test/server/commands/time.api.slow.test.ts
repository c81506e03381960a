/** Tests that a real server does not count a retry again after a pause, or after a start with a wrong system clock. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { endAll } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';

const MINUTE_MS = 60_000;
const YEAR_MS = 525_600 * MINUTE_MS;

afterEach(endAll);

/** Returns the settings for a server that runs `script` before it starts. */
const withScript = (script: string) => ({
  env: { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(script)}` },
});

const withClockAhead = (ms: number) => withScript(`const { now } = Date; Date.now = () => now() + ${ms};`);

test.each([
  ['15 minutes behind', -15 * MINUTE_MS],
  ['a year behind', -YEAR_MS],
  ['a year ahead', YEAR_MS],
  ['140 years ahead', 140 * YEAR_MS],
])('keys and visitors are recognized if the system clock is %s at every other start', async (_, aheadMs) => {
  let server: ServerProcess | undefined;
  for (let run = 0; run < 4; run++) {
    const settings = withClockAhead(run % 2 === 0 ? aheadMs : 0);
    server = await (server?.restart(settings) ?? startServer(settings));
    for (let n = 0; n <= run; n++) {
      await server.post('/counter/incr/likes', { once: `visitor ${n}` });
      if (n > 0) await server.increment('orders', 1, { 'idempotency-key': `order ${n}` });
    }
    expect([(await server.read('likes')).value, (await server.read('orders')).value]).toEqual([run + 1, run]);
    await server.kill(run === 0 ? 'SIGTERM' : 'SIGKILL');
  }
});

test('a retry that waits in the socket of a server that is paused for longer than the window does not count again', async () => {
  // A short window could expire on a busy machine. Instead, each second of the pause becomes an hour on the server's clock.
  const server = await startServer(
    withScript(`
      const now = performance.now.bind(performance);
      let lastMs = now(), aheadMs = 0, isArmed = false;
      process.on('SIGUSR2', () => { isArmed = true; console.log('armed'); });
      performance.now = () => {
        const nowMs = now();
        if (isArmed && nowMs - lastMs > 1000) [aheadMs, isArmed] = [3600 * (nowMs - lastMs), false];
        return (lastMs = nowMs) + aheadMs;
      };`),
  );
  const order = (key: string) => server.post('/counter/incr/orders', {}, { 'idempotency-key': key });
  await order('first');
  server.signal('SIGUSR2');
  await server.says('armed');
  server.signal('SIGSTOP');
  await sleep(500);
  const retry = order('first');
  await sleep(1000);
  server.signal('SIGCONT');
  await retry;
  expect((await server.read('orders')).value).toBe(1);
  await eventually(async () => expect((await order('second')).status).toBe(200));
  expect((await server.read('orders')).value).toBe(2);
});
