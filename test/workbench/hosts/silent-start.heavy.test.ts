/**
 * Tests how long lockstep waits for a process that has written nothing. The run and lockstep are real, but the
 * processes and the machine's clock are simulated, so the results do not depend on how busy the machine is.
 */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { machineMs } from '../../../src/common/runtime/system.ts';
import { Gate } from '../../../src/common/sim/process-clock.ts';
import { Threads } from '../../../src/workbench/hosts/linux-idle.ts';
import { Lockstep } from '../../../src/workbench/hosts/lockstep.ts';
import type { StartQueued } from '../../../src/workbench/hosts/start-queue.ts';
import { runPlan } from '../../../src/workbench/run/planned-run.ts';
import { deliveriesIn } from '../../../src/workbench/run/trace.ts';
import { lighter } from '../challenges/nodes.ts';

beforeEach(() => void vi.useFakeTimers({ loopLimit: 1_000_000 }));
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

interface Program {
  /** The interval of the program's timer, which never produces output. */
  readonly intervalMs: number;
  /** How long a process needs to answer `init`. If undefined, it never writes anything. */
  readonly startMs?: number;
  /** How long a process waits in the start queue. */
  readonly queuedMs?: number;
}

/** Simulates processes that answer nothing but `init`. */
const processesOf =
  ({ startMs, queuedMs = 0 }: Program): StartQueued =>
  (_, { onMessage }) => {
    const spawned = new Gate();
    spawned.close();
    setTimeout(() => spawned.open(), queuedMs);
    return {
      whenSpawned: (listener) => spawned.pass(listener),
      deliver({ src, dest, body }) {
        if (startMs === undefined) return;
        const reply = { src: dest, dest: src, body: { type: 'init_ok', in_reply_to: body['msg_id'] } };
        spawned.pass(() => setTimeout(() => onMessage(reply), startMs));
      },
      pid: () => undefined,
      releaseSlot() {},
      flush() {},
      pause() {},
      resume() {},
      async kill() {},
    };
  };

/** Starts a cluster in lockstep. Returns the trace, and how long the run took on the machine's clock. */
async function start(program: Program) {
  const { intervalMs } = program;
  vi.spyOn(Threads.prototype, 'sleepsUntilMs').mockImplementation(
    () => (Math.floor(machineMs() / intervalMs) + 1) * intervalMs,
  );
  const fromMs = machineMs();
  const run = runPlan(
    { text: '', steps: [] },
    {
      cluster: lighter('4'),
      hostsOn: (clock) => new Lockstep(clock, processesOf(program)),
      settleMs: undefined,
      storeModel: 'latest',
    },
  ).then((trace) => ({ trace, elapsedMs: machineMs() - fromMs }));
  await vi.runAllTimersAsync();
  return run;
}

describe('in lockstep', () => {
  test.each([10, 500, 2000])(
    'a program that writes nothing and has a timer of %i ms fails at init within 25 s of real time',
    async (intervalMs) => {
      const { trace, elapsedMs } = await start({ intervalMs });
      expect(trace.stopped?.text).toBe('n0 did not answer init within 10 s');
      expect(elapsedMs).toBeLessThan(25_000);
    },
  );

  test.each([
    [2000, 0],
    [6000, 0],
    [9900, 0],
    [9900, 60_000],
  ])(
    'a program that polls for %i ms before it answers init, after %i ms in the start queue, counts as starting for all that time',
    async (startMs, queuedMs) => {
      const intervalMs = 100;
      const { trace } = await start({ startMs, queuedMs, intervalMs });
      const replies = deliveriesIn(trace.events).filter(({ message }) => message.body['type'] === 'init_ok');
      expect(trace.hasStarted).toBe(true);
      // Virtual time stands still during a turn, and the first turn of a silent process lasts up to `START_MS`. A process
      // that needs longer replies in its second turn, which its first timer starts at the virtual time `intervalMs`.
      expect(replies.map(({ sentMs }) => sentMs <= intervalMs)).toEqual([true, true, true]);
    },
  );
});
