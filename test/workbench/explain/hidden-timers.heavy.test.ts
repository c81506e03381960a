/** Tests how `explain` judges programs with several timers, of which lockstep only sees the fastest. */
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { type Clock, pause } from '../../../src/common/runtime/clock.ts';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import type { Context } from '../../../src/workbench/explain/context.ts';
import { findCounterexamples, searchPlan } from '../../../src/workbench/explain/search.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { NeverIdle } from '../../../src/workbench/hosts/lockstep.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { runPlan } from '../../../src/workbench/run/planned-run.ts';
import { hosted, lighter, type Node, type Ports } from '../challenges/nodes.ts';

const challenge = lighter('4');
const oneAdd = planFrom('add n0', challenge) ?? expect.unreachable();

/** Hosts a node, and reports the interval that lockstep would see. 0 means that no timer is periodic. */
const showing =
  (intervalMs: number, node: Node): HostsOn =>
  (clock) => ({ ...hosted(node)(clock), intervalMs, pendingMs: intervalMs });

async function every(clock: Clock, ms: number, task: () => unknown, times = Infinity): Promise<void> {
  for (let done = 0; done < times; done++) {
    await pause(clock, ms);
    await task();
  }
}

async function othersInStore({ others, ask }: Ports): Promise<number> {
  const replies = await Promise.all(others.map((key) => ask('seq-kv', { type: 'read', key })));
  return replies.reduce((sum, reply) => sum + Number(reply?.['value'] ?? 0), 0);
}

const barrier = ({ node, clock, ask }: Ports): Promise<unknown> =>
  ask('seq-kv', { type: 'write', key: `barrier-${node}`, value: clock.nowMs() });

/** A counter that saves each add at once. `start` sets its timers, and returns how it finds the others' totals. */
const counter =
  (start: (ports: Ports, own: () => number) => (heard: number) => number | Promise<number>): Node =>
  (ports) => {
    let own = 0;
    const heard = new Map<string, number>();
    const others = start(ports, () => own);
    return async ({ type, delta, total }, src) => {
      if (type === 'total') return void heard.set(src, Number(total));
      if (type === 'read')
        return {
          type: 'read_ok',
          value: own + (await others([...heard.values()].reduce((a, b) => a + b, 0))),
        };
      own += Number(delta);
      await ports.ask('seq-kv', { type: 'write', key: ports.node, value: own });
      return { type: 'add_ok' };
    };
  };

/** Answers from memory. Its first poll is stale, and the later ones are fresh. */
const polls = (everyMs: number, times = Infinity): Node =>
  counter((ports) => {
    let seen = 0;
    const poll = async (): Promise<void> => void (seen = await othersInStore(ports));
    void every(ports.clock, 50, poll, 1);
    void every(ports.clock, everyMs, () => barrier(ports).then(poll), times - 1);
    return () => seen;
  });

/** Reads the store for each request, which only a periodic barrier makes fresh. */
const hasSlowBarrier = (everyMs: number): Node =>
  counter((ports) => {
    void every(ports.clock, everyMs, () => barrier(ports));
    return () => othersInStore(ports);
  });

/** Reads the store for each request, and makes up for stale values by gossip. */
const gossips = (everyMs: number): Node =>
  counter((ports, own) => {
    const { clock, others, tell } = ports;
    void every(clock, everyMs, () => others.forEach((other) => tell(other, { type: 'total', total: own() })));
    return async (heard) => Math.max(heard, await othersInStore(ports));
  });

/** Answers from memory. One timer saves its total, with a write or with a read and a cas, and another one polls. */
const savesAndPolls =
  (saveMs: number, pollMs: number, type: 'write' | 'cas'): Node =>
  (ports) => {
    const { node: key, clock, ask } = ports;
    let [own, seen] = [0, 0];
    void every(clock, saveMs, async () => {
      if (type === 'write') return ask('seq-kv', { type, key, value: own });
      const from = (await ask('seq-kv', { type: 'read', key }))?.['value'] ?? 0;
      return ask('seq-kv', { type, key, from, to: own, create_if_not_exists: true });
    });
    void every(clock, pollMs, async () => (seen = await othersInStore(ports)));
    return ({ type: request, delta }) => {
      own += Number(delta ?? 0);
      return request === 'read' ? { type: 'read_ok', value: own + seen } : { type: 'add_ok' };
    };
  };

/** Saves and polls quickly, but writes its own total into the keys of the others, which overwrite each other. */
const overwrites: Node = ({ node, others, clock, ask }) => {
  let own = 0;
  const save = (): Promise<unknown> =>
    Promise.all(others.map((key) => ask('seq-kv', { type: 'write', key, value: own })));
  void every(clock, 200, () => save().then(() => ask('seq-kv', { type: 'read', key: node })));
  return async ({ type, delta }) => {
    if (type === 'read') return { type: 'read_ok', value: own };
    own += Number(delta);
    await save();
    return { type: 'add_ok' };
  };
};

const readsStale = counter((ports) => () => othersInStore(ports));

describe.each([100, 500, 1500])('with another timer that fires every %d ms', (intervalMs) => {
  describe.each([4000, 9000])('and a timer of %d ms, a counter passes', (slowMs) => {
    test.each([
      ['polls', polls],
      ['writes a barrier', hasSlowBarrier],
      ['gossips', gossips],
    ])('if the slow timer %s', async (_, node) => {
      const hostsOn = showing(intervalMs, node(slowMs));
      expect((await searchPlan(oneAdd, { challenge, hostsOn })).passed).toEqual([oneAdd]);
    });
  });

  test.each([
    ['polls only once', polls(4000, 1)],
    ['never writes a barrier', readsStale],
  ])('a counter that %s fails', async (_, node) => {
    const { counterexamples } = await findCounterexamples({ challenge, hostsOn: showing(intervalMs, node) });
    expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'stale-read' } }]);
  });
});

test.each(['write', 'cas'] as const)(
  'a counter that saves with %s every 2 s and polls every 5 s passes',
  async (type) => {
    const hostsOn = showing(2000, savesAndPolls(2000, 5000, type));
    const { counterexamples, inconclusive } = await findCounterexamples(
      { challenge, hostsOn },
      { levels: ['required'], isSmallOnly: true },
    );
    expect(counterexamples.map(({ level }) => level)).not.toContain('required');
    expect(inconclusive).toEqual([]);
  },
);

test.each([
  ['polls', polls],
  ['writes a barrier', hasSlowBarrier],
  ['gossips', gossips],
])('a counter whose only timer was set by a request passes if that timer %s within 10 s', async (_, node) => {
  const hostsOn = showing(0, node(6000));
  expect((await searchPlan(oneAdd, { challenge, hostsOn })).passed).toEqual([oneAdd]);
});

/** Has one loop, and so no timer while that loop waits for the store. Only its rare barrier makes the reads fresh. */
const loopsAndWaits =
  (sleepMs: number): HostsOn =>
  (clock) => {
    let sleepers = 0;
    const loop = async (ports: Ports): Promise<never> => {
      for (let round = 1; ; round++) {
        sleepers++;
        await pause(clock, sleepMs);
        sleepers--;
        for (let beat = 0; beat < 5; beat++)
          await ports.ask('lin-kv', { type: 'write', key: ports.node, value: beat });
        if (round % 150 === 0) await barrier(ports);
      }
    };
    const node = counter((ports) => {
      void loop(ports);
      return () => othersInStore(ports);
    });
    return {
      // Lockstep sees no interval if a loop sets its timer when a reply arrives.
      ...showing(0, node)(clock),
      shortestTimerMs: sleepMs,
      get hasTimers() {
        return sleepers > 0;
      },
    };
  };

// The sleeps differ by 1 ms, so that some of the loops are waiting for the store whenever the run looks for timers.
describe.each(Array.from({ length: 12 }, (_, index) => 20 + index))(
  'a counter whose only loop sleeps for %d ms and then waits for the store',
  (sleepMs) => {
    const hostsOn = loopsAndWaits(sleepMs);

    test('counts as having timers at the final reads', async () => {
      const trace = await runPlan(oneAdd, {
        cluster: challenge,
        hostsOn,
        settleMs: 1000,
        storeModel: 'stalest',
      });
      expect(trace.hasTimers).toBe(true);
    });

    test('passes', async () => {
      const inRealTime: HostsOn = (clock) => ({ ...hostsOn(clock), hasTimers: true });
      expect((await searchPlan(oneAdd, { challenge, hostsOn, inRealTime })).passed).toEqual([oneAdd]);
    });
  },
);

/** Adds heartbeats through lin-kv to a node: every 500 ms, it writes its own key and reads those of the others. */
const withHeartbeats =
  (node: Node): Node =>
  (ports) => {
    const { clock, others, ask } = ports;
    void every(clock, 500, async () => {
      await ask('lin-kv', { type: 'write', key: ports.node, value: clock.nowMs() });
      await Promise.all(others.map((key) => ask('lin-kv', { type: 'read', key })));
    });
    return node(ports);
  };

test.each([5000, 9000])('a counter with heartbeats passes if it writes a barrier every %d ms', async (ms) => {
  const hostsOn = showing(500, withHeartbeats(hasSlowBarrier(ms)));
  expect((await searchPlan(oneAdd, { challenge, hostsOn })).passed).toEqual([oneAdd]);
});

/** Judges one add. Returns the result, the duration of the first run, and whether the plan ran again in real time. */
async function judged(inLockstep: Node, inRealTime = inLockstep, more: Partial<Context> = {}) {
  const clocks: Clock[] = [];
  let wasRepeated = false;
  const { kind } = await attempt(
    { plan: oneAdd, level: 'required' },
    {
      challenge,
      hostsOn(clock) {
        clocks.push(clock);
        return showing(500, inLockstep)(clock);
      },
      inRealTime(clock) {
        wasRepeated = true;
        return hosted(inRealTime)(clock);
      },
      ...more,
    },
  );
  return { kind, firstRunMs: clocks[0]?.nowMs(), wasRepeated };
}

test.each([
  ['polls seq-kv, but overwrites the totals of others', overwrites],
  ['has heartbeats, but only reads seq-kv when a client asks', withHeartbeats(readsStale)],
])('a counter that %s fails after the full 10 s, without a second run', async (_, node) => {
  const result = await judged(node);
  expect(result).toMatchObject({ kind: 'failed', wasRepeated: false });
  expect(result.firstRunMs).toBeGreaterThan(10_000);
});

test.each([
  ['reads stale values, and only has timeouts', readsStale, 0],
  ['polls only once', polls(4000, 1), 200],
])('a counter that %s fails if its timers end', async (_, node, intervalMs) => {
  const hostsOn: HostsOn = (clock) => ({
    ...showing(intervalMs, node)(clock),
    get hasTimers() {
      return clock.nowMs() < 2000;
    },
  });
  const { counterexamples } = await searchPlan(oneAdd, { challenge, hostsOn });
  expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'stale-read' } }]);
});

test('the example for a buggy counter that gossips slowly beside a faster timer also fails when it runs alone', async () => {
  const losesFifthAdd: Node = ({ clock, others, tell }) => {
    let [own, adds] = [0, 0];
    const heard = new Map<string, number>();
    void every(clock, 5000, () => others.forEach((other) => tell(other, { type: 'total', total: own })));
    return ({ type, delta, total }, src) => {
      if (type === 'total') return void heard.set(src, Number(total));
      if (type === 'read')
        return { type: 'read_ok', value: [...heard.values()].reduce((a, b) => a + b, own) };
      if (++adds !== 5) own += Number(delta);
      return { type: 'add_ok' };
    };
  };
  const context = { challenge, hostsOn: showing(200, losesFifthAdd) };
  const [found = expect.unreachable()] = (await findCounterexamples(context)).counterexamples;
  const again = await searchPlan(found.trace.plan, context);
  expect([found, ...again.counterexamples]).toMatchObject([{ level: 'required' }, { level: 'required' }]);
});

/**
 * Answers from memory, and its first poll is stale. Each later poll begins with `request`. With `timesOut`, the node
 * gives up on that request, as it does in lockstep if its timeout fires before the reply is delivered.
 */
const pollsWithTimeout = (request: Body, everyMs: number, { timesOut }: { timesOut: boolean }): Node =>
  counter((ports) => {
    let seen = 0;
    const poll = async (): Promise<void> => void (seen = await othersInStore(ports));
    void every(ports.clock, 50, poll, 1);
    void every(ports.clock, everyMs, async () => {
      await ports.ask('seq-kv', request);
      if (!timesOut) await barrier(ports).then(poll);
    });
    return () => seen;
  });

describe.each([
  { type: 'read', key: 'n0' },
  { type: 'cas', key: 'n0', from: 0, to: 0 },
  { type: 'write', key: 'barrier', value: 1 },
])('a counter whose polls begin with a $type', (request) => {
  const givesUp = (everyMs: number): Node => pollsWithTimeout(request, everyMs, { timesOut: true });

  test.each([1500, 5000, 9000])('every %d ms passes if they only time out in lockstep', async (everyMs) => {
    const inRealTime = pollsWithTimeout(request, everyMs, { timesOut: false });
    expect(await judged(givesUp(everyMs), inRealTime)).toMatchObject({ kind: 'passed' });
  });

  test('fails if it is also wrong in real time, and does not get the 10 s twice', async () => {
    const result = await judged(givesUp(1500));
    expect(result).toMatchObject({ kind: 'failed', wasRepeated: true });
    expect(result.firstRunMs).toBeLessThan(5000);
  });

  test('only gets a short wait and no second run while its failure is being shrunk', async () => {
    const result = await judged(givesUp(1500), undefined, { shrinksFor: 'example' });
    expect(result).toMatchObject({ kind: 'failed', wasRepeated: false });
    expect(result.firstRunMs).toBeLessThan(5000);
  });
});

test('a run stays in lockstep if only the full wait makes the nodes exceed their budget of busy time', async () => {
  const hostsOn: HostsOn = (clock, { budgetMs = Infinity } = {}) => {
    let limitMs = budgetMs;
    return {
      ...showing(200, overwrites)(clock),
      extendBudget: (ms) => void (limitMs += ms),
      async takeTurn() {
        // The nodes are busy for a third of the time.
        if (clock.nowMs() / 3 <= limitMs) return false;
        // Throw only once, so that the run can clean up.
        limitMs = Infinity;
        throw new NeverIdle();
      },
    };
  };
  expect(await judged(overwrites, overwrites, { hostsOn })).toMatchObject({
    kind: 'failed',
    wasRepeated: false,
  });
});
