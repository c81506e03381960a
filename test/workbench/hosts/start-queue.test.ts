/** Only a few processes start at a time, whichever runs they belong to, and waiting for a slot costs a node no time. */
import { expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import type { HostEvents } from '../../../src/workbench/hosts/host.ts';
import type { StartProcess } from '../../../src/workbench/hosts/process-host.ts';
import { MAX_SILENT_MS, StartQueue } from '../../../src/workbench/hosts/start-queue.ts';

const ignore = (): void => {};
const message = { src: 'n0', dest: 'c0', body: { type: 'init_ok' } };

/** Returns a queue with two slots, whose processes only record that they were spawned and what they received. */
function setUp() {
  const clock = new VirtualClock();
  const queue = new StartQueue(2, clock);
  const spawned = new Map<string, HostEvents>();
  const received: string[] = [];
  const startProcess: StartProcess = (name, events) => {
    spawned.set(name, events);
    const deliver = (): void => void received.push(name);
    return { pid: () => 1, deliver, flush: ignore, pause: ignore, resume: ignore, kill: async () => {} };
  };
  const run = (names: readonly string[], priority?: number) => {
    const start = queue.forRun(startProcess, priority);
    const events = { onMessage: ignore, onGarbage: ignore, onIgnored: ignore, onEnd: ignore };
    return names.map((name) => start(name, events));
  };
  const answer = (...names: string[]): void => names.forEach((name) => spawned.get(name)?.onMessage(message));
  return { clock, run, answer, spawned, received, order: () => [...spawned.keys()].join(' ') };
}

test('a process waits until another one has written a message, ended or been killed', async () => {
  const { run, answer, spawned, order } = setUp();
  const [, , third] = run(['a0', 'a1', 'a2']);
  run(['b0', 'b1', 'b2']);
  expect(order()).toBe('a0 a1');
  answer('a0', 'a0');
  expect(order()).toBe('a0 a1 a2');
  spawned.get('a1')?.onEnd('exited', { status: 1, stderr: [] });
  expect(order()).toBe('a0 a1 a2 b0');
  await third?.kill();
  expect(order()).toBe('a0 a1 a2 b0 b1');
});

test('a waiting process gets its messages when it is spawned, and is never spawned if it is killed first', async () => {
  const { run, answer, received, order } = setUp();
  const [, , killed, last] = run(['a0', 'a1', 'a2', 'a3']);
  last?.deliver(message);
  await killed?.kill();
  expect(received).toEqual([]);
  answer('a0', 'a1');
  expect([order(), received]).toEqual(['a0 a1 a3', ['a3']]);
});

test('a run with a higher priority goes first, but does not split a cluster that has begun to start', () => {
  const { run, answer, order } = setUp();
  run(['a0', 'a1', 'a2'], -1);
  run(['b0']);
  run(['c0'], 1);
  answer('a0', 'a1', 'a2');
  expect(order()).toBe('a0 a1 a2 c0 b0');
});

test('nodes that silently wait for their peers do not keep those peers waiting, but do keep other runs waiting', async () => {
  const { clock, run, order } = setUp();
  run(['a0', 'a1', 'a2', 'a3']);
  run(['b0']);
  await clock.run(pause(clock, 3 * MAX_SILENT_MS));
  expect(order()).toBe('a0 a1 a2 a3');
});
