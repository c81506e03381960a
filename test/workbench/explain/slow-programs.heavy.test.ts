/** Tests that a program gets as much time as Maelstrom gives it, even if its timers are only pending now and then. */
import { describe, expect, test } from 'vitest';
import { type Clock, pause } from '../../../src/common/runtime/clock.ts';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import { findCounterexamples, searchPlan } from '../../../src/workbench/explain/search.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { type Plan, planFrom } from '../../../src/workbench/run/plan.ts';
import { hosted, lighter, type Node, type Ports } from '../challenges/nodes.ts';

const challenge = lighter('4');

function planOf(text: string): Plan {
  const plan = planFrom(text, challenge);
  if (plan === undefined) throw new Error(`${text} is not a plan`);
  return plan;
}

/** Hosts a node in memory, and reports its timers as lockstep does. The node must not cancel a timer. */
const observed =
  (node: Node): HostsOn =>
  (clock) => {
    let pending = 0;
    const watched: Clock = {
      nowMs: () => clock.nowMs(),
      after(delayMs, task) {
        pending++;
        hosting.shortestTimerMs = Math.min(hosting.shortestTimerMs, delayMs);
        return clock.after(delayMs, () => {
          pending--;
          task();
        });
      },
    };
    const hosting = {
      startHost: hosted((ports) => node({ ...ports, clock: watched }))(clock).startHost,
      shortestTimerMs: Infinity,
      get hasTimers() {
        return pending > 0;
      },
    };
    return hosting;
  };

type Delay = (ports: Ports) => Promise<unknown>;

const sleeps =
  (ms: number): Delay =>
  ({ clock }) =>
    pause(clock, ms);

/** Reads a key so often that the node seems to be stuck in a loop. */
const polls =
  (ms: number): Delay =>
  async ({ clock, ask }) => {
    for (const endMs = clock.nowMs() + ms; clock.nowMs() < endMs; await pause(clock, 1))
      await ask('lin-kv', { type: 'read', key: 'lock' });
  };

/** A counter that delays the requests of one type. It is correct if it has a barrier. */
const counter =
  (slowType: string, delay: Delay, { hasBarrier = true } = {}): Node =>
  (ports) => {
    const { node, others, ask } = ports;
    let total = 0;
    let barriers = 0;
    return async ({ type, delta }) => {
      if (type === slowType) await delay(ports);
      if (type === 'add') {
        total += Number(delta);
        await ask('seq-kv', { type: 'write', key: node, value: total });
        return { type: 'add_ok' };
      }
      if (hasBarrier) await ask('seq-kv', { type: 'write', key: `barrier-${node}`, value: ++barriers });
      const replies = await Promise.all(others.map((key) => ask('seq-kv', { type: 'read', key })));
      const value = replies.reduce((sum, reply) => sum + Number(reply?.['value'] ?? 0), total);
      return { type: 'read_ok', value };
    };
  };

const search = (node: Node) =>
  findCounterexamples({ challenge, hostsOn: observed(node) }, { levels: ['required'], isSmallOnly: true });

describe.each(['read', 'add'])('a counter that delays each %s', (type) => {
  test.each([
    ['sleeps for 2 s', sleeps(2000)],
    ['sleeps for 4.9 s', sleeps(4900)],
    ['polls a store for 2 s', polls(2000)],
  ])('passes without a warning if it %s', async (_, delay) => {
    const { counterexamples, inconclusive } = await search(counter(type, delay));
    expect([counterexamples.map(({ problem }) => problem), inconclusive.length]).toEqual([[], 0]);
  });

  test('passes without a warning if lockstep rounds its sleep of 4.8 s up to 5 s', async () => {
    const hostsOn = observed(counter(type, sleeps(5000)));
    const inRealTime = observed(counter(type, sleeps(4800)));
    const { counterexamples, inconclusive } = await findCounterexamples(
      { challenge, hostsOn, inRealTime },
      { levels: ['required', 'strict'], isSmallOnly: true },
    );
    expect([counterexamples.map(({ problem }) => problem), inconclusive.length]).toEqual([[], 0]);
  });

  test('fails if it sleeps for 5.1 s', async () => {
    const { counterexamples } = await search(counter(type, sleeps(5100)));
    expect(counterexamples).toMatchObject([
      { level: 'required', problem: expect.stringMatching(/within 5 s|after c\d+ had gone/) },
    ]);
  });

  test('fails with the cause stale-read if it has no barrier, even in a single plan', async () => {
    const hostsOn = observed(counter(type, sleeps(2000), { hasBarrier: false }));
    const { counterexamples } = await searchPlan(planOf('add n0'), { challenge, hostsOn });
    expect(counterexamples.map(({ level, cause }) => [level, cause?.id])).toEqual([
      ['required', 'stale-read'],
    ]);
  });

  test('does not time out in a plan that is tried while another failure is shrunk', async () => {
    const hostsOn = observed(counter(type, sleeps(2000)));
    const testCase = { level: 'required', plan: planOf('add n0') } as const;
    expect((await attempt(testCase, { challenge, hostsOn, shrinksFor: 'example' })).kind).toBe('passed');
  });
});

test.each(['read', 'add'])(
  'a counter that only talks to its peers after a sleep in %s gets the same plans as without the sleep',
  async (type) => {
    const plansWith = async (delay: Delay): Promise<string[]> => {
      const node = counter(type, async (ports) => {
        await delay(ports);
        for (const peer of ports.others) ports.tell(peer, { type: 'hello_ok', in_reply_to: 0 });
      });
      const { passed } = await findCounterexamples(
        { challenge, hostsOn: observed(node) },
        { levels: ['required'] },
      );
      return passed.map(({ text }) => text);
    };
    expect(await plansWith(sleeps(2000))).toEqual(await plansWith(async () => {}));
  },
);

test('the trace of a slow counter has the answers of the confirming run, and the timer that the first run saw', async () => {
  const node = counter('read', sleeps(2000));
  const testCase = { level: 'required', plan: planOf('add n0') } as const;
  const { trace } = await attempt(testCase, { challenge, hostsOn: observed(node), inRealTime: hosted(node) });
  expect([trace.operations.at(-1)?.value, trace.shortestTimerMs]).toEqual([2, 2000]);
});

test('a late reply after a partition fails a counter even if the reply comes later in the confirming run', async () => {
  const hostsOn = observed(counter('add', sleeps(6000)));
  const inRealTime = observed(counter('add', sleeps(7800)));
  const { counterexamples } = await searchPlan(planOf('partition n0, add n0'), {
    challenge,
    hostsOn,
    inRealTime,
  });
  expect(counterexamples.map(({ level, cause }) => [level, cause?.id])).toEqual([
    ['required', 'answers-late'],
  ]);
});

test('the status line does not claim that a slow counter has had its 5 s', async () => {
  const statuses: string[] = [];
  const hostsOn = observed(counter('read', sleeps(2000)));
  await searchPlan(planOf('add n0'), { challenge, hostsOn, onStatus: (text) => void statuses.push(text) });
  expect(statuses).toEqual(['checking whether n0 answers read requests in time']);
});

test('a slow counter that answers init twice gets a warning about the protocol, but none about a timeout', async () => {
  const hostsOn = observed((ports) => {
    ports.tell(ports.node.replace('n', 'c'), { type: 'init_ok', in_reply_to: 1 });
    return counter('read', sleeps(2000))(ports);
  });
  const { counterexamples } = await searchPlan(planOf('add n0'), { challenge, hostsOn });
  expect(counterexamples.map(({ level }) => level)).toEqual(['protocol']);
});

test('a node that sets no timer and never answers fails after a confirming run of less than 3 s', async () => {
  const hostsOn = observed(() => () => undefined);
  const clocks: Clock[] = [];
  const inRealTime: HostsOn = (clock) => {
    clocks.push(clock);
    return hostsOn(clock);
  };
  const testCase = { level: 'required', plan: planOf('add n0') } as const;
  const { kind } = await attempt(testCase, { challenge, hostsOn, inRealTime });
  expect([kind, clocks.map((clock) => clock.nowMs() < 3000)]).toEqual(['failed', [true]]);
});

test.each([
  [9900, 'passed'],
  [10_500, 'failed'],
])(
  'a counter gets 10 s to settle, so if it takes %i ms to store an acknowledged add, it has %s',
  async (ms, kind) => {
    const late: Node = (ports) => {
      const handle = counter('add', sleeps(ms))(ports);
      return (body, src) => {
        const reply = handle(body, src);
        return body['type'] === 'add' ? { type: 'add_ok' } : reply;
      };
    };
    const testCase = { level: 'required', plan: planOf('add n0') } as const;
    expect((await attempt(testCase, { challenge, hostsOn: observed(late) })).kind).toBe(kind);
  },
);
