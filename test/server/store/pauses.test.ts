import { expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { backgroundClock } from '../../../src/common/runtime/system.ts';
import { Gate } from '../../../src/common/sim/process-clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { watchForPauses } from '../../../src/server/store/pauses.ts';

function begin() {
  const clock = new VirtualClock();
  const gate = new Gate();
  const pauses = watchForPauses(gate.behind(clock));
  const runFor = (ms: number): Promise<void> => {
    gate.open();
    return clock.run(pause(clock, ms));
  };
  /** The timers that become due do not run until the next `runFor`. */
  const pauseFor = (ms: number): Promise<void> => {
    gate.close();
    return clock.run(pause(clock, ms));
  };
  return { pauses, runFor, pauseFor, waitedMs: () => clock.nowMs() - pauses.earliestArrivalMs() };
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

test('a request may be as old as a pause until the process has run for 5 s, even if it is paused again in between', async () => {
  const { pauses, runFor, pauseFor, waitedMs } = begin();
  await pauseFor(600_000);
  await runFor(1000);
  await pauseFor(20_000);
  await runFor(3900);
  expect(pauses.earliestArrivalMs()).toBe(0);
  await runFor(200);
  expect(pauses.earliestArrivalMs()).toBeGreaterThan(600_000);
  await runFor(1000);
  expect(waitedMs()).toBe(0);
});

test('watching for pauses does not keep the process alive', () => {
  const before = process.getActiveResourcesInfo();
  watchForPauses(backgroundClock);
  expect(process.getActiveResourcesInfo()).toEqual(before);
});
