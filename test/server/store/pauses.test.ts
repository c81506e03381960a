import { describe, expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { backgroundClock, idleMs } from '../../../src/common/runtime/system.ts';
import { Gate } from '../../../src/common/sim/process-clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { watchForPauses } from '../../../src/server/store/pauses.ts';

function begin() {
  const clock = new VirtualClock();
  const gate = new Gate();
  let idleSoFarMs = 0;
  const pauses = watchForPauses(gate.behind(clock), () => idleSoFarMs);
  const becomeIdle = (): void => void idleSoFarMs++;
  const runFor = (ms: number): Promise<void> => {
    gate.open();
    return clock.run(pause(clock, ms));
  };
  /** The timers that become due do not run until the next `runFor`. */
  const pauseFor = (ms: number): Promise<void> => {
    gate.close();
    return clock.run(pause(clock, ms));
  };
  return { pauses, becomeIdle, runFor, pauseFor, waitedMs: () => clock.nowMs() - pauses.earliestArrivalMs() };
}

test('an idle process is not taken for paused, and neither is a process whose timer is a little late', async () => {
  const { pauses, runFor, pauseFor, waitedMs } = begin();
  await runFor(60_000);
  await pauseFor(700);
  expect([pauses.runningMs(), waitedMs()]).toEqual([60_700, 0]);
});

test.each(['runningMs', 'earliestArrivalMs'] as const)(
  '%s shows a pause even before the resumed process has run its timers',
  async (method) => {
    const { pauses, runFor, pauseFor } = begin();
    await runFor(100);
    expect(pauses[method]()).toBe(100);
    await pauseFor(1001);
    expect(pauses[method]()).toBe(100);
  },
);

describe('a request may be as old as a pause', () => {
  test.each([
    ['for 5 s, if the process has read its backlog at once', 10, 5000],
    ['until the process has read a long backlog', 20_000, 20_001],
  ])('%s', async (_, busyMs, endMs) => {
    const { pauses, becomeIdle, runFor, pauseFor, waitedMs } = begin();
    await pauseFor(600_000);
    // A pause that begins while the process is idle counts as idle time.
    becomeIdle();
    await runFor(busyMs);
    expect(pauses.earliestArrivalMs()).toBe(0);
    becomeIdle();
    await runFor(endMs - busyMs - 1);
    expect(waitedMs() > 0).toBe(busyMs < 5000);
    await runFor(1);
    expect(waitedMs()).toBe(0);
  });

  test('for a minute, if the process is never idle', async () => {
    const { pauses, runFor, pauseFor, waitedMs } = begin();
    await pauseFor(600_000);
    await runFor(59_000);
    expect(pauses.earliestArrivalMs()).toBe(0);
    await runFor(1000);
    expect(waitedMs()).toBe(0);
  });

  test('after a second pause, if the process has not read its backlog in between', async () => {
    const { pauses, runFor, pauseFor } = begin();
    await pauseFor(600_000);
    await runFor(10);
    await pauseFor(100_000);
    await runFor(4000);
    expect(pauses.earliestArrivalMs()).toBe(0);
  });
});

test('short pauses of a process that is never idle do not add up to a quarter of the default window', async () => {
  const { runFor, pauseFor, waitedMs } = begin();
  for (let n = 0; n < 100; n++) {
    await pauseFor(5000);
    await runFor(10);
  }
  expect(waitedMs()).toBeLessThan(150_000);
});

test('watching for pauses does not keep the process alive', () => {
  const before = process.getActiveResourcesInfo();
  watchForPauses(backgroundClock, idleMs);
  expect(process.getActiveResourcesInfo()).toEqual(before);
});
