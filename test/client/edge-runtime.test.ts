/**
 * Tests the client with the timers of the Edge runtime of Next.js, in virtual time. In that runtime, `setImmediate` only
 * throws, and version 14 keeps each timer until `clearTimeout` is called, even if the timer has fired.
 */
import { runInNewContext } from 'node:vm';
import { buildSync } from 'esbuild';
import { describe, expect, test } from 'vitest';
import type { CounterClient } from '../../src/client/client.ts';
import type { Timer } from '../../src/common/runtime/clock.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { FakePlatform, FakeServer } from './fake-server.ts';

const [bundle] = buildSync({
  entryPoints: ['src/client/client.ts'],
  bundle: true,
  globalName: 'exported',
  write: false,
}).outputFiles;

function unsupported(): never {
  throw new Error('A Node.js API is used (setImmediate) which is not supported in the Edge Runtime.');
}

/** Loads the client into a context of its own, as Next.js does. `timers` holds the timers that have not been cleared. */
function begin(setImmediate: (() => never) | undefined) {
  const clock = new VirtualClock();
  const server = new FakeServer('server', clock, {});
  const network = new FakePlatform(clock, [server]);
  const timers = new Set<Timer>();
  const Client: typeof CounterClient = runInNewContext(`${bundle?.text}; exported.CounterClient`, {
    AbortController,
    Headers,
    URL,
    crypto,
    Date: { now: () => clock.nowMs() },
    performance: { now: () => clock.nowMs() },
    fetch: (url: string, init: RequestInit) => network.request(url, init),
    setImmediate,
    setTimeout(task: () => void, delayMs: number) {
      const timer = clock.after(delayMs, task);
      timers.add(timer);
      return timer;
    },
    clearTimeout(timer: Timer) {
      if (timers.delete(timer)) timer.cancel();
    },
  });
  const newClient = (timeoutMs = Infinity) => new Client({ endpoints: server.url, timeoutMs });
  return { clock, server, timers, newClient };
}

describe.each([Infinity, 5000])('if setImmediate throws, and timeoutMs is %s', (timeoutMs) => {
  test('a shared client counts each increment once, and still sums concurrent calls', async () => {
    const { clock, server, newClient } = begin(unsupported);
    const client = newClient(timeoutMs);
    for (const value of [3, 6, 9]) {
      const calls = [client.increment('views'), client.increment('views', 2)];
      expect(await clock.run(Promise.all(calls))).toEqual([value, value]);
    }
    expect(server.value('views')).toBe(9);
  });

  test('an increment that is followed by close() resolves, and counts once', async () => {
    const { clock, server, newClient } = begin(unsupported);
    const client = newClient(timeoutMs);
    const [value] = await clock.run(Promise.all([client.increment('views'), client.close()]));
    expect([value, server.value('views')]).toEqual([1, 1]);
  });
});

test.each([
  { state: 'throws', setImmediate: unsupported },
  { state: 'is missing', setImmediate: undefined },
])('the client clears every timer after it has fired, if setImmediate $state', async ({ setImmediate }) => {
  const { clock, server, timers, newClient } = begin(setImmediate);
  const client = newClient(5000);
  // The retry adds a timer with a delay.
  server.fates.push({ status: 503, code: 'unknown_outcome' });
  for (const value of [1, 2, 3]) expect(await clock.run(client.increment('views'))).toBe(value);
  await clock.run(new Promise<void>((resolve) => void clock.after(60_000, resolve)));
  expect(timers.size).toBe(0);
});
