/** A run begins only while few processes are starting, and then all of its nodes start together. */
import { expect, test } from 'vitest';
import type { HostEvents } from '../../../src/workbench/hosts/host.ts';
import type { StartProcess } from '../../../src/workbench/hosts/process-host.ts';
import { StartQueue } from '../../../src/workbench/hosts/start-queue.ts';

const ignore = (): void => {};
const message = { src: 'n0', dest: 'c0', body: { type: 'init_ok' } };

/** Returns a queue with two slots, whose processes only record that they were spawned and what they received. */
function setUp() {
  const queue = new StartQueue(2);
  const spawned = new Map<string, HostEvents>();
  const received: string[] = [];
  const startProcess: StartProcess = (name, events) => {
    spawned.set(name, events);
    const deliver = (): void => void received.push(name);
    return { pid: () => 1, deliver, flush: ignore, pause: ignore, resume: ignore, kill: async () => {} };
  };
  const run = (names: readonly string[], priority?: number) => {
    const start = queue.forRun(startProcess, priority);
    const events = {
      onMessage: ignore,
      onGarbage: ignore,
      onOverLimit: ignore,
      onIgnored: ignore,
      onEnd: ignore,
    };
    return names.map((name) => start(name, events));
  };
  const answer = (...names: string[]): void => names.forEach((name) => spawned.get(name)?.onMessage(message));
  return { run, answer, spawned, received, order: () => [...spawned.keys()].join(' ') };
}

test('a run waits to start until enough earlier processes have written a message, exited or been killed', async () => {
  const { run, answer, spawned, order } = setUp();
  const [, , third] = run(['a0', 'a1', 'a2', 'a3']);
  run(['b0', 'b1', 'b2']);
  run(['c0']);
  answer('a0', 'a0');
  spawned.get('a1')?.onEnd('exited', { status: 1, stderr: [] });
  expect(order()).toBe('a0 a1 a2 a3');
  await third?.kill();
  expect(order()).toBe('a0 a1 a2 a3 b0 b1 b2');
});

test('a waiting process gets its messages when it is spawned, and is never spawned if it is killed first', async () => {
  const { run, answer, received, order } = setUp();
  run(['a0', 'a1']);
  const [killed, last] = run(['b0', 'b1']);
  last?.deliver(message);
  await killed?.kill();
  expect(received).toEqual([]);
  answer('a0', 'a1');
  expect([order(), received]).toEqual(['a0 a1 b1', ['b1']]);
});

test('a waiting run with a higher priority starts first', () => {
  const { run, answer, order } = setUp();
  run(['a0', 'a1', 'a2'], -1);
  run(['b0']);
  run(['c0'], 1);
  answer('a0', 'a1', 'a2');
  expect(order()).toBe('a0 a1 a2 c0 b0');
});
