import { expect, test } from 'vitest';
import { Gate } from '../../../src/common/sim/process-clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

const pass = (clock: VirtualClock, durationMs: number): Promise<void> =>
  clock.run(new Promise((resolve) => clock.after(durationMs, resolve)));

test('timers that become due while a process is paused run in order when it resumes, unless they were cancelled meanwhile', async () => {
  const clock = new VirtualClock();
  const gate = new Gate();
  const own = gate.behind(clock);
  const ran: number[] = [];
  const timers = [10, 20, 30].map((ms) => own.after(ms, () => ran.push(ms)));
  gate.close();
  await pass(clock, 100);
  expect(ran).toEqual([]);
  timers[1]?.cancel();
  gate.open();
  expect(ran).toEqual([10, 30]);
});

test('a timer that runs when a paused process resumes can still cancel the next overdue timer', async () => {
  const clock = new VirtualClock();
  const gate = new Gate();
  const own = gate.behind(clock);
  const ran: string[] = [];
  own.after(10, () => {
    ran.push('answer');
    timeout.cancel();
  });
  const timeout = own.after(20, () => ran.push('timeout'));
  gate.close();
  await pass(clock, 100);
  gate.open();
  expect(ran).toEqual(['answer']);
});
