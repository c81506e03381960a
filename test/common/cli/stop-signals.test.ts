import { afterEach, expect, test, vi } from 'vitest';
import { onStopSignal } from '../../../src/common/cli/stop-signals.ts';
import { systemClock } from '../../../src/common/runtime/system.ts';

afterEach(() => void vi.restoreAllMocks());

/** Delivers each signal at its time in ms, and returns what the program was asked to do. */
function reactionsTo(...signals: (readonly [signal: string, timeMs: number])[]): string[] {
  const reactions: string[] = [];
  const on = vi.spyOn(process, 'on').mockReturnValue(process);
  onStopSignal(
    (signal) => reactions.push(`stop at ${signal}`),
    () => reactions.push('give up'),
  );
  for (const [signal, timeMs] of signals) {
    vi.spyOn(systemClock, 'nowMs').mockReturnValue(timeMs);
    on.mock.calls.find(([event]) => event === signal)?.[1]();
  }
  return reactions;
}

const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'];

test.each(SIGNALS)('repeats of %s within 200 ms count as one signal', (signal) => {
  expect(reactionsTo([signal, 1000], [signal, 1001], [signal, 1200])).toEqual([`stop at ${signal}`]);
});

test.each(SIGNALS)('%s ends the program at once if it comes more than 200 ms after the first', (signal) => {
  expect(reactionsTo([signal, 1000], [signal, 1150], [signal, 1201])).toEqual([
    `stop at ${signal}`,
    'give up',
  ]);
});

test.each([
  ['SIGINT', 'SIGTERM'],
  ['SIGTERM', 'SIGINT'],
])('after %s, an immediate %s ends the program at once', (first, second) => {
  expect(reactionsTo([first, 1000], [second, 1001])).toEqual([`stop at ${first}`, 'give up']);
});
