/** Tests `Sender` with a very long queue. */
import { expect, test } from 'vitest';
import { begin } from './fake-setup.ts';

test('100,000 queued increments of one counter can time out at the same moment, and all reject with unavailable', async () => {
  const { clock, server, add } = begin({ maxWaiting: 100_000 });
  server.health = 'no request';
  const all = Array.from({ length: 100_000 }, () => add('a', 1, { timeoutMs: 500 }));
  expect(new Set(await clock.run(Promise.all(all)))).toEqual(new Set(['unavailable']));
});
