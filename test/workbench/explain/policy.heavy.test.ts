/** Tests the rule that decides whether a failed run fails the program, and the facts that the rule is based on. */
import { describe, expect, test, vi } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import type { Level } from '../../../src/workbench/challenges/challenge.ts';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import {
  type Counterexample,
  counterexampleIn,
  levelOfProblem,
} from '../../../src/workbench/explain/counterexample.ts';
import {
  canRecheckInPlace,
  factsOf,
  type History,
  nextStep,
  type RunFacts,
  type Step,
} from '../../../src/workbench/explain/policy.ts';
import { findCounterexamples, searchPlan } from '../../../src/workbench/explain/search.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { type Plan, planFrom } from '../../../src/workbench/run/plan.ts';
import { type PlanTrace, runPlan } from '../../../src/workbench/run/planned-run.ts';
import { broadcast, hosted, ids, lighter, type Node, transactions } from '../challenges/nodes.ts';

type Flag = 'wasDeterministic' | 'mayHaveTimedOut' | 'mayLackRetry' | 'isWarning' | 'isLastRun';

test.each<[RunFacts['run'], RunFacts['problem'], Flag[], Step]>([
  ['first in lockstep', 'none', ['wasDeterministic'], 'pass'],
  ['real time', 'none', [], 'pass'],
  ['real time', 'none', ['wasDeterministic'], 'no verdict'],
  ['confirm', 'none', [], 'pass'],
  ['confirm', 'none', ['wasDeterministic'], 'no verdict'],
  ['full settle', 'none', ['wasDeterministic'], 'pass'],

  ['first in lockstep', 'proven', [], 'fail'],
  ['first in real time', 'proven', ['mayHaveTimedOut'], 'fail'],

  ['first in lockstep', 'timeout', [], 'confirm'],
  ['first in real time', 'timeout', [], 'confirm'],
  ['real time', 'timeout', [], 'confirm'],
  ['full settle', 'timeout', ['isLastRun'], 'confirm'],
  ['confirm', 'timeout', [], 'fail'],

  ['first in lockstep', 'unsettled', [], 'real time'],
  ['first in real time', 'unsettled', [], 'full settle'],
  ['real time', 'unsettled', [], 'full settle'],
  ['confirm', 'unsettled', [], 'full settle'],

  ['real time', 'slow answer', [], 'confirm'],
  ['confirm', 'slow answer', [], 'confirm'],
  ['confirm', 'slow answer', ['isLastRun'], 'no verdict'],
  ['real time', 'slow answer', ['isWarning'], 'pass'],

  ['first in lockstep', 'other', [], 'real time'],
  ['first in real time', 'other', ['mayHaveTimedOut'], 'confirm'],
  ['real time', 'other', [], 'fail'],
  ['real time', 'other', ['mayHaveTimedOut'], 'confirm'],
  ['full settle', 'other', ['mayHaveTimedOut'], 'fail'],
  ['confirm', 'other', ['mayHaveTimedOut'], 'fail'],

  ['first in lockstep', 'unsettled', ['mayLackRetry'], 'real time'],
  ['first in lockstep', 'proven', ['mayLackRetry'], 'set aside'],
  ['real time', 'other', ['mayLackRetry'], 'set aside'],
  ['full settle', 'other', ['mayLackRetry'], 'set aside'],
])(
  'after a run of the kind "%s" with the problem "%s" and the flags %j, the next step is "%s"',
  (run, problem, flags, step) => {
    expect(
      nextStep({
        run,
        problem,
        wasDeterministic: flags.includes('wasDeterministic'),
        mayHaveTimedOut: flags.includes('mayHaveTimedOut'),
        mayLackRetry: flags.includes('mayLackRetry'),
        isDecisive: !flags.includes('isWarning'),
        isLastRun: flags.includes('isLastRun'),
      }),
    ).toBe(step);
  },
);

function planOf(text: string, stage: string): Plan {
  const plan = planFrom(text, lighter(stage));
  if (plan === undefined) throw new Error(`${text} is not a plan`);
  return plan;
}

/** Runs a plan in memory and returns its problem. `changes` sets the facts that only real processes have. */
async function problemIn(
  [stage, text, node, level = 'required']: readonly [string, string, Node, Level?],
  changes: Partial<PlanTrace> = {},
) {
  const cluster = lighter(stage);
  const options = { cluster, hostsOn: hosted(node), settleMs: 1000, storeModel: 'stalest' } as const;
  const found = counterexampleIn(
    { ...(await runPlan(planOf(text, stage), options)), ...changes },
    cluster,
    level,
  );
  if (found === undefined) throw new Error(`${text} passes`);
  return found;
}

const silent: Node = () => () => undefined;
const refusing: Node = () => () => ({ type: 'error', code: 11 });
const crashing: Node = () => () => Promise.reject(new Error('concurrent map writes'));
const spinning: Node =
  ({ ask }) =>
  async () => {
    for (;;) await ask('lin-kv', { type: 'read', key: 'lock' });
  };

/** A counter whose reads return `value`. They first ask `store` and wait for `delayMs`, if those are given. */
const returning =
  (value: number, store?: string, delayMs = 0): Node =>
  ({ ask, clock }) =>
  async ({ type, delta }) => {
    if (store !== undefined)
      await ask(store, {
        type: type === 'add' ? 'write' : 'read',
        key: 'k',
        ...(type === 'add' && { value: delta }),
      });
    if (type === 'add') return { type: 'add_ok' };
    await pause(clock, delayMs);
    return { type: 'read_ok', value };
  };

const forgets = ['4', 'add n0', returning(0)] as const;
const slowRead = ['4', 'add n0', returning(0, 'lin-kv', 30)] as const;
const NO_TIMERS = { hasTimers: false };
const EARLY = { timeoutFiredEarly: true };
const flooding = ['3b', 'broadcast n0', broadcast()] as const;

const tooHigh = ['4', 'add n0', returning(9)] as const;
const slowTooHigh = ['4', 'add n0', returning(9, 'lin-kv', 30)] as const;
const CONFIRMED = { reruns: ['real time', 'confirm'] } as const;
const RERUN = { reruns: ['real time'] } as const;
const AFTER_FULL_SETTLE = { reruns: ['full settle'] } as const;
const protocolProblem = (kind: 'line' | 'early' | 'late'): Partial<PlanTrace> => ({
  protocolProblems: [{ node: 'n0', timeMs: 0, kind, text: '', silenced: true }],
});

/** A counter that sends these requests one after another for each add, and whose reads return `value`. */
const adding =
  (value: number, ...requests: readonly (readonly [dest: string, body: Body])[]): Node =>
  ({ ask }) =>
  async ({ type }, src) => {
    if (type === 'add' && src.startsWith('c')) for (const [dest, body] of requests) await ask(dest, body);
    return { type: `${String(type)}_ok`, ...(type === 'read' && { value }) };
  };
const write = (value: number) => ['lin-kv', { type: 'write', key: 'k', value }] as const;
const READ = ['lin-kv', { type: 'read', key: 'k' }] as const;

/** Makes a node ask a store twice for every request, as if its timeout had fired before the first reply. */
const impatient =
  (node: Node): Node =>
  (ports) => {
    const handle = node(ports);
    return async (body, src) => {
      await Promise.all([1, 2].map(() => ports.ask('lin-kv', { type: 'read', key: 'other' })));
      return handle(body, src);
    };
  };

/** Makes a node ask a store and wait for 30 ms before every request. */
const slowly =
  (node: Node): Node =>
  (ports) => {
    const handle = node(ports);
    return async (body, src) => {
      await ports.ask(...READ);
      await pause(ports.clock, 30);
      return handle(body, src);
    };
  };

/** n0 stores its add, and n1 then reads a state in which the key does not exist. */
const readingStale: Node = (ports) => returning(ports.node === 'n0' ? 2 : 0, 'seq-kv')(ports);
const staleRead = ['4', 'add n0', readingStale] as const;
const swappingInReads: Node = (ports) => async (body, src) => {
  if (body['type'] === 'read') await ports.ask('lin-kv', { type: 'cas', key: 'k', from: 0, to: 0 });
  return returning(0)(ports)(body, src);
};
const EXIT = { kind: 'exit', node: 'n0', text: '', status: 1, stderr: [] } as const;
const sameId = ids(() => 7);
const twoIds = (node: Node) => ['2', 'generate n0, generate n0', node] as const;
const noHandler: Node = () => () => Promise.reject(new Error('No handler for add'));
const lowering: Node = (ports) => adding(0, write(ports.node === 'n0' ? 4 : 2))(ports);
const circling: Node = ({ node, tell, clock }) => {
  let value = 0;
  return ({ type, delta }, src) => {
    if (type === 'read') return { type: 'read_ok', value };
    value += Number(delta);
    clock.after(20, () => tell(node === 'n0' ? 'n1' : 'n0', { type, delta }));
    return src.startsWith('c') ? { type: 'add_ok' } : undefined;
  };
};

const historyOf = (first: Counterexample, changes: Partial<History> = {}): History => ({
  first,
  latest: first,
  reruns: [],
  isDecisive: true,
  isShrinking: false,
  wasEndless: false,
  ...changes,
});

test.each([
  ['a low final read', true, forgets, {}],
  ['a low final read in a flood', false, forgets, { isFlooded: true }],
  ['a low final read after a load', false, forgets, { plan: planOf('load 1000', '4') }],
  ['a sum that is too high', false, tooHigh, {}],
  ['a crash', false, ['4', 'add n0', crashing], {}],
] as const)('whether a dropped retry can excuse %s is %s', async (_, isExcused, run, changes) => {
  const found = await problemIn(run, { hasDroppedRetry: true, ...changes });
  expect(factsOf(historyOf(found)).mayLackRetry).toBe(isExcused);
});

describe('the first run of a plan', () => {
  test.each([
    ['first in lockstep', false],
    ['first in real time', true],
  ])('the first run of a plan is of the kind "%s" when isRealTime is %s', async (run, isRealTime) => {
    expect(factsOf(historyOf(await problemIn(forgets, { isRealTime }))).run).toBe(run);
  });

  test.each<[string, boolean, Partial<PlanTrace>, Partial<History>?]>([
    ['no timers', true, {}],
    ['a timer that is still pending', false, { hasTimers: true }],
    ['a timer that has fired', false, { shortestTimerMs: 100 }],
    ['a timeout that fired early', false, EARLY],
    ['endless messages', false, { isEndless: true }],
    ['endless messages in an earlier plan', false, {}, { wasEndless: true }],
    ['nodes in real time', false, { isRealTime: true }],
    ['a load', false, { plan: planOf('load 500', '4') }],
  ])(
    'the first run of a plan with %s has wasDeterministic = %s',
    async (_, isDeterministic, changes, history) => {
      const first = await problemIn(forgets, { ...NO_TIMERS, ...changes });
      expect(factsOf(historyOf(first, history)).wasDeterministic).toBe(isDeterministic);
    },
  );

  test.each([
    ['add n0', false],
    ['load 500', true],
  ])(
    'the first run of a plan is followed by at most one rerun only if the plan is long (plan "%s": %s)',
    async (text, isLastRun) => {
      const first = await problemIn(['4', text, returning(0)]);
      expect(factsOf(historyOf(first, { reruns: ['confirm'] })).isLastRun).toBe(isLastRun);
    },
  );

  test.each<[string, boolean, Parameters<typeof problemIn>[0], Partial<PlanTrace>, boolean]>([
    ['a low read', false, forgets, {}, false],
    ['a low read while shrinking', true, forgets, {}, true],
    ['a stale read', true, staleRead, {}, false],
    ['a stale read without timers', false, staleRead, NO_TIMERS, false],
  ])(
    'the first run of a plan that ends in %s has canRecheckInPlace = %s, which says whether asking the node again can replace a rerun',
    async (_, isEnough, run, changes, isShrinking) => {
      expect(canRecheckInPlace(await problemIn(run, changes), isShrinking)).toBe(isEnough);
    },
  );
});

describe('classifying the problem of a run', () => {
  test.each<
    [string, RunFacts['problem'], Parameters<typeof problemIn>[0], Partial<PlanTrace>, Partial<History>?]
  >([
    ['a low final read, with timers', 'unsettled', forgets, {}],
    ['a low final read, without timers', 'other', forgets, NO_TIMERS],
    [
      'a low final read that is unchanged when the node is asked again',
      'proven',
      forgets,
      { hasLasted: true },
    ],
    ['a low final read after 10 s', 'other', forgets, {}, { reruns: ['full settle'] }],
    ['a low final read while shrinking', 'proven', forgets, NO_TIMERS, { isShrinking: true }],
    [
      'a low final read while shrinking, after a timeout that fired early',
      'other',
      forgets,
      { ...NO_TIMERS, ...EARLY },
      { isShrinking: true },
    ],
    ['a sum that is too high', 'proven', ['4', 'add n0', returning(9)], {}],
    [
      'a sum that is too high, with endless messages',
      'proven',
      ['4', 'add n0', returning(9)],
      { isEndless: true },
    ],
    ['a node that is killed before it sends anything', 'proven', ['4', 'add n0, kill n0', returning(0)], {}],
    ['a write to lww-kv', 'proven', ['4', 'add n0', returning(0, 'lww-kv')], NO_TIMERS],
    ['a flood, without timers', 'proven', flooding, { ...NO_TIMERS, isFlooded: true }],
    ['a flood, with timers', 'other', flooding, { isFlooded: true }],
    ['an error, without timers', 'proven', ['2', 'generate n0', refusing], NO_TIMERS],
    ['an error, with timers', 'other', ['2', 'generate n0', refusing], {}],
    [
      'an error after a timer has fired',
      'other',
      ['2', 'generate n0', refusing],
      { ...NO_TIMERS, shortestTimerMs: 100 },
    ],
    ['a crash', 'other', ['4', 'add n0', crashing], {}],
    ['a crash in a long run', 'proven', ['4', 'load 500', crashing], {}],
    ['no answer', 'timeout', ['4', 'add n0', silent], NO_TIMERS],
    ['no answer from a node that spins without timers', 'proven', ['4', 'add n0', spinning], NO_TIMERS],
    ['no answer in a long run', 'timeout', ['2', 'load 500', silent], {}],
    [
      'no answer to init in a long run',
      'timeout',
      ['3b', 'load 500', broadcast()],
      { stopped: { kind: 'refusal', node: 'n0', reply: undefined, text: '' } },
    ],
    [
      'a wrong read after a late reply',
      'timeout',
      ['4', 'load 500', returning(0)],
      { protocolProblems: [{ node: 'n0', timeMs: 0, kind: 'late', text: '', silenced: true }] },
    ],
    ['a slow wrong read in a long run', 'slow answer', ['4', 'load 500', slowRead[2]], {}],
    ['a slow wrong read in a rerun', 'slow answer', slowRead, EARLY, { reruns: ['full settle'] }],
    [
      'a slow wrong read in a rerun, if the timers of the node are much longer',
      'other',
      slowRead,
      { ...EARLY, shortestTimerMs: 1000 },
      { reruns: ['full settle'] },
    ],
    [
      'a slow wrong read in a rerun, if lockstep gave the same answer',
      'other',
      slowRead,
      {},
      { reruns: ['full settle'] },
    ],
    [
      'a slow wrong read during a partition',
      'other',
      ['4', 'partition n0, add n0, read n1', slowRead[2], 'strict'],
      EARLY,
      { reruns: ['real time'] },
    ],
    ['a low final read while shrinking, with timers', 'unsettled', forgets, {}, { isShrinking: true }],
    [
      'a low final read in a rerun while shrinking',
      'other',
      forgets,
      NO_TIMERS,
      { ...RERUN, isShrinking: true },
    ],
    ['a low final read with endless messages', 'unsettled', forgets, { isEndless: true }],
    ['a sum that is too high in a rerun', 'other', tooHigh, {}, RERUN],
    [
      'a sum that is too high after a node gave up waiting',
      'other',
      ['4', 'add n0', impatient(returning(9))],
      {},
    ],
    [
      'a sum that is too high with endless messages, after a node gave up waiting',
      'proven',
      ['4', 'add n0', impatient(returning(9))],
      { isEndless: true },
    ],
    [
      'a sum that is far too high, after a node gave up waiting',
      'other',
      ['4', 'add n0', impatient(circling)],
      EARLY,
    ],
    ['a slow sum that is too high in a rerun', 'slow answer', slowTooHigh, EARLY, RERUN],
    ['a slow sum that is too high in a confirming run', 'other', slowTooHigh, EARLY, CONFIRMED],
    [
      'a slow sum that is too low in a confirming run',
      'slow answer',
      slowRead,
      { ...NO_TIMERS, ...EARLY },
      CONFIRMED,
    ],
    ['a duplicate id in real time', 'proven', twoIds(sameId), EARLY],
    ['a duplicate id after a retry that the machine did not cause', 'proven', twoIds(impatient(sameId)), {}],
    ['a duplicate id after a timeout that fired early', 'other', twoIds(impatient(sameId)), EARLY],
    ['a duplicate id in the final requests', 'proven', ['2', 'generate n0', impatient(sameId)], {}],
    ['a slow duplicate id in a rerun', 'other', twoIds(slowly(sameId)), EARLY, RERUN],
    ['a low read in the middle of a plan', 'proven', ['4', 'add n0, read n1', returning(0), 'strict'], {}],
    ['a stale read, without timers', 'proven', staleRead, NO_TIMERS],
    ['a stale read, with timers', 'unsettled', staleRead, {}],
    [
      'a write over an unread value',
      'proven',
      ['4', 'add n0', adding(0, READ, write(9), write(8))],
      NO_TIMERS,
    ],
    ['a write over the higher total of another node', 'proven', ['4', 'add n0, add n1', lowering], NO_TIMERS],
    [
      'an add that is acknowledged after a rejected cas',
      'proven',
      ['4', 'add n0', adding(0, ['lin-kv', { type: 'cas', key: 'k', from: 0, to: 2 }])],
      NO_TIMERS,
    ],
    ['a crash for lack of a handler', 'proven', ['4', 'add n0', noHandler], {}],
    [
      'a crash for lack of a handler, after a node gave up waiting',
      'other',
      ['4', 'add n0', impatient(noHandler)],
      {},
    ],
    ['a line that is not a message', 'proven', ['4', 'add n0', crashing], protocolProblem('line')],
    ['a message before init', 'other', ['4', 'add n0', crashing], protocolProblem('early')],
    [
      'no answer from a node that also broke the protocol',
      'timeout',
      ['4', 'add n0', silent],
      protocolProblem('line'),
    ],
    ['no answer from a node that spins with timers', 'timeout', ['4', 'add n0', spinning], {}],
    [
      'an error in reply to init',
      'other',
      forgets,
      { stopped: { kind: 'refusal', node: 'n0', reply: { type: 'error' }, text: '' } },
    ],
    [
      'a wrong read after a late reply during a partition',
      'proven',
      ['4', 'load 500 + partition n0', returning(0)],
      protocolProblem('late'),
    ],
    [
      'a wrong read under load, with a stray line',
      'proven',
      ['4', 'load 500', returning(0)],
      protocolProblem('line'),
    ],
    ['a slow wrong read in a first run', 'other', slowRead, { ...NO_TIMERS, ...EARLY }],
    [
      'a slow wrong read after a node gave up waiting in the first run',
      'slow answer',
      ['4', 'add n0', impatient(slowRead[2])],
      {},
      AFTER_FULL_SETTLE,
    ],
    [
      'a slow wrong read from memory',
      'other',
      ['4', 'add n0', returning(0, undefined, 30)],
      EARLY,
      AFTER_FULL_SETTLE,
    ],
    [
      'a prompt wrong read of a node with a timer of 1 ms',
      'other',
      ['4', 'add n0', returning(0, 'lin-kv')],
      { ...EARLY, shortestTimerMs: 1 },
      AFTER_FULL_SETTLE,
    ],
    [
      'a slow wrong read in the middle of a plan',
      'slow answer',
      ['4', 'add n0, read n1', slowRead[2], 'strict'],
      EARLY,
      RERUN,
    ],
    ['a slow wrong read in the middle of a load', 'proven', ['4', 'load 2000', slowRead[2], 'strict'], {}],
    [
      'a slow wrong read after a partition',
      'slow answer',
      ['4', 'partition n0, add n0', slowRead[2]],
      EARLY,
      AFTER_FULL_SETTLE,
    ],
    [
      'a write to lww-kv that no read follows',
      'proven',
      ['4', 'add n0', adding(0, ['lww-kv', write(2)[1]])],
      NO_TIMERS,
    ],
    [
      'a low read that ignores a rejected cas of its own',
      'other',
      ['4', 'add n0', swappingInReads],
      NO_TIMERS,
    ],
    [
      'a crash after many calls that change nothing',
      'other',
      ['4', 'add n0', spinning],
      { ...NO_TIMERS, stopped: EXIT },
    ],
    [
      'no answer to init from a node that broke the protocol',
      'proven',
      forgets,
      { ...protocolProblem('line'), stopped: { kind: 'refusal', node: 'n0', reply: undefined, text: '' } },
    ],
    [
      'an error from a node that broke the protocol',
      'proven',
      ['2', 'generate n0', refusing],
      protocolProblem('line'),
    ],
    ['a rerun that passes', 'none', forgets, {}, { ...RERUN, latest: undefined }],
  ])('%s is classified as "%s"', async (_, problem, run, changes, history) => {
    expect(factsOf(historyOf(await problemIn(run, changes), history)).problem).toBe(problem);
  });

  test('a slow wrong read in a rerun is classified as "slow answer" if the first run returned a different value', async () => {
    const history = historyOf(await problemIn(tooHigh), {
      ...AFTER_FULL_SETTLE,
      latest: await problemIn(slowRead),
    });
    expect(factsOf(history).problem).toBe('slow answer');
  });

  test.each<[string, Level, Level, Parameters<typeof problemIn>[0], Partial<PlanTrace>?]>([
    ['a wrong sum with two clients', 'clients', 'clients', ['4', 'add n0 + add n0', returning(0), 'clients']],
    [
      'a wrong sum in lww-kv with two clients',
      'clients',
      'required',
      ['4', 'add n0 + add n0', returning(0, 'lww-kv'), 'clients'],
    ],
    ['a crash in a strict plan', 'strict', 'required', ['4', 'add n0', crashing, 'strict']],
    [
      'a data race, if the course has two clients',
      'clients',
      'required',
      ['6a', 'burst 9 by 9', crashing, 'clients'],
    ],
    [
      'a data race, if the course has one client',
      'clients',
      'clients',
      ['4', 'burst 9 by 9', crashing, 'clients'],
    ],
    ['a wrong final read after a burst', 'required', 'clients', ['4', 'burst 20', returning(0)]],
  ])('%s, found by a plan of the level "%s", counts at the level "%s"', async (_, planned, counted, run) => {
    expect(levelOfProblem(await problemIn(run), planned)).toBe(counted);
  });
});

/** Hosts a correct node, but ignores init whenever another run is in progress, like a machine that is overloaded. */
function overloaded(node: Node) {
  const running = new Set<object>();
  const counts = { starved: 0 };
  const hostsOn: HostsOn = (clock) => {
    const hosting = hosted(node)(clock);
    return {
      ...hosting,
      timeoutFiredEarly: true,
      startHost(name, events) {
        const host = hosting.startHost(name, events);
        running.add(hosting);
        const isStarved = running.size > 1;
        if (isStarved) counts.starved++;
        return {
          ...host,
          deliver: (message) => (isStarved ? undefined : host.deliver(message)),
          kill() {
            running.delete(hosting);
            return host.kill();
          },
        };
      },
    };
  };
  return { hostsOn, counts };
}

test('a program that only times out while other runs are in progress passes every plan', async () => {
  const challenge = lighter('3c');
  const { hostsOn, counts } = overloaded(broadcast());
  const { counterexamples, inconclusive, passed } = await findCounterexamples(
    { challenge, hostsOn },
    { levels: ['required'] },
  );
  const idle = await findCounterexamples(
    { challenge, hostsOn: hosted(broadcast()) },
    { levels: ['required'] },
  );
  expect(counts.starved).toBeGreaterThan(0);
  expect([counterexamples, inconclusive]).toEqual([[], []]);
  expect(passed.map(({ text }) => text)).toEqual(idle.passed.map(({ text }) => text));
});

describe('a plan that loses a message by its number', () => {
  /** A counter that always reads 0, and whose first message goes to `dest`. */
  const sendingTo = (dest: string): HostsOn => hosted(adding(0, [dest, READ[1]]));

  test.each([
    ['required', 'another node', 'n0'],
    ['faults', 'the node itself', 'n1'],
    ['faults', 'a store', 'lin-kv'],
  ])('fails at the level "%s" if that message goes to %s in the second run', async (level, _, dest) => {
    const context = { challenge: lighter('4'), hostsOn: sendingTo('n0'), inRealTime: sendingTo(dest) };
    const plan = planOf('lose 1, add n1', '4');
    expect(await attempt({ level: 'required', plan }, context)).toMatchObject({ counterexample: { level } });
    expect((await searchPlan(plan, context)).counterexamples).toMatchObject([{ level }]);
  });
});

test('a program whose replies take 1.6 s passes and times out in only one plan, because later plans wait the full 5 s', async () => {
  const slow: Node = (ports) => {
    const handle = broadcast()(ports);
    return async (body, src) => {
      if (body['type'] === 'broadcast' && src.startsWith('c')) await pause(ports.clock, 1600);
      return handle(body, src);
    };
  };
  const inRealTime = vi.fn<HostsOn>(hosted(slow));
  const { counterexamples, attempts } = await findCounterexamples(
    { challenge: lighter('3b'), hostsOn: hosted(slow), inRealTime },
    { levels: ['required'], isSmallOnly: true },
  );
  const reruns = inRealTime.mock.calls.length;
  expect([counterexamples.map(({ problem }) => problem), attempts.size > 1, reruns]).toEqual([[], true, 1]);
});

test.each([
  [9900, 'passed'],
  [10_100, 'failed'],
])(
  'a node that waits 30 s to be spawned and then takes %d ms to answer init has %s, as the 10 s limit starts at the spawn',
  async (startMs, kind) => {
    const hostsOn: HostsOn = (clock) => {
      const hosting = hosted(ids(({ node }, count) => `${node} ${count}`))(clock);
      return {
        ...hosting,
        startHost(name, events) {
          const host = hosting.startHost(name, events);
          return {
            ...host,
            spawnedMs: () => (clock.nowMs() < 30_000 ? Infinity : 30_000),
            deliver: (message) =>
              void clock.after(Math.max(0, 30_000 + startMs - clock.nowMs()), () => host.deliver(message)),
          };
        },
      };
    };
    const testCase = { level: 'required', plan: planOf('generate n0', '2') } as const;
    expect((await attempt(testCase, { challenge: lighter('2'), hostsOn })).kind).toBe(kind);
  },
);

test('if the nodes only exchange messages when a plan is rerun in real time, explain reports the failure of that rerun', async () => {
  const timerless =
    (node: Node): HostsOn =>
    (clock) => ({ ...hosted(node)(clock), hasTimers: false });
  const { counterexamples } = await searchPlan(planOf('broadcast n0', '3b'), {
    challenge: lighter('3b'),
    hostsOn: timerless(broadcast({ tells: () => [] })),
    inRealTime: timerless(broadcast({ tells: () => ['n1'] })),
  });
  expect(counterexamples).toMatchObject([{ problem: expect.stringMatching(/^n2 returned/) }]);
});

describe('in a long run', () => {
  /** Makes n0 wait for `delayMs` before it handles a client's request, if `isSlow` selects the request's number. */
  const delaying =
    (node: Node, delayMs: number, isSlow: (count: number) => boolean): Node =>
    (ports) => {
      const handle = node(ports);
      let count = 0;
      return async (body, src) => {
        if (ports.node === 'n0' && src.startsWith('c') && isSlow(++count)) await pause(ports.clock, delayMs);
        return handle(body, src);
      };
    };
  const levelsIn = async (stage: string, node: Node) => {
    const context = { challenge: lighter(stage), hostsOn: hosted(node) };
    const { counterexamples } = await searchPlan(planOf('load 8000', stage), context);
    return counterexamples.map(({ level }) => level);
  };

  test.each([6000, 60_000])('a single reply that takes %d ms causes only a warning', async (delayMs) => {
    const levels = await levelsIn(
      '3a',
      delaying(broadcast(), delayMs, (count) => count === 5),
    );
    expect(levels).toContain('errors');
    expect(levels).not.toContain('required');
  });

  test('one timeout fails a program if the course demands total availability', async () => {
    const node = ids(({ node: name }, count) => `${name} ${count}`);
    expect(
      await levelsIn(
        '2',
        delaying(node, 6000, (count) => count === 100),
      ),
    ).toEqual(['required']);
  });

  test('a node that permanently stops answering fails', async () => {
    expect(
      await levelsIn(
        '3a',
        delaying(broadcast(), 60_000, (count) => count >= 5),
      ),
    ).toEqual(['required']);
  });

  test('a node that stops answering one kind of request fails, although the load ends before the first timeout', async () => {
    const hanging: Node = (ports) => {
      const handle = broadcast()(ports);
      let count = 0;
      return async (body, src) => {
        if (body['type'] === 'broadcast' && ++count > 5) await pause(ports.clock, 60_000);
        return handle(body, src);
      };
    };
    const context = { challenge: lighter('3a'), hostsOn: hosted(hanging) };
    const { counterexamples } = await searchPlan(planOf('load 2000', '3a'), context);
    expect(counterexamples).toMatchObject([{ level: 'required', kind: 'unanswered' }]);
  });

  test.each([
    ['keeps retrying a cas that has never succeeded fails the program', 5, true],
    ['waits for a lock that an earlier request acquired does not fail the program', 1, false],
  ])('a request that %s', async (_, firstUse, isFailure) => {
    const blocked: Node = (ports) => {
      const handle = broadcast()(ports);
      const set = (value: number) => ports.ask('lin-kv', { type: 'write', key: 'k', value });
      const swap = () => ports.ask('lin-kv', { type: 'cas', key: 'k', from: 0, to: 1 });
      let count = 0;
      return async (body, src) => {
        const number = body['type'] === 'broadcast' ? ++count : 0;
        if (number === firstUse || number === 5) {
          await set(number === 5 ? 1 : 0);
          while ((await swap())?.['type'] !== 'cas_ok') await pause(ports.clock, 5);
        }
        return handle(body, src);
      };
    };
    expect((await levelsIn('3a', blocked)).includes('required')).toBe(isFailure);
  });

  /** Sends each peer heartbeats that say how many were lost. After a long gap, the peer crashes on its next write. */
  const crashingOnBacklog =
    (node: Node): Node =>
    (ports) => {
      const handle = node(ports);
      const beat = async (peer: string): Promise<void> => {
        for (let missed = 0; ; await pause(ports.clock, 100))
          missed = (await ports.ask(peer, { type: 'beat', missed })) === undefined ? missed + 1 : 0;
      };
      let isBroken = false;
      for (const peer of ports.others) void beat(peer);
      return (body, src) => {
        isBroken ||= Number(body['missed']) > 20;
        if (body['type'] === 'beat') return { type: 'beat_ok' };
        // Only a write triggers the crash. Final reads do not, so the test shows that requests follow the partition.
        if (isBroken && src.startsWith('c') && body['type'] !== 'read') throw new Error('backlog too long');
        return handle(body, src);
      };
    };

  test.each([
    ['2', ids(({ node }, count) => `${node} ${count}`)],
    ['3c', broadcast()],
    ['6c', transactions({ tells: 'never' })],
  ])(
    'requests continue after a long partition heals, and so reveal a crash that the backlog causes: challenge %s',
    async (stage, node) => {
      const context = { challenge: lighter(stage), hostsOn: hosted(crashingOnBacklog(node)) };
      const { counterexamples } = await findCounterexamples(context, { levels: ['required'] });
      expect(counterexamples).toMatchObject([{ level: 'required', kind: 'stopped' }]);
    },
  );
});

test.each([
  ['add n0', false],
  ['delay 9, add n0', true],
])(
  'a lost update that a stale seq-kv hides is found by a run in which seq-kv returns the latest state: plan "%s"',
  async (text, hasTimers) => {
    // n1 overwrites the total of n0 with 0. Only n0 reads from the store, and a stale store returns n0's own write.
    const overwriting: Node =
      ({ node, ask }) =>
      async ({ type, delta }) => {
        if (type === 'reset') await ask('seq-kv', { type: 'write', key: 'total', value: 0 });
        if (type === 'add') {
          await ask('seq-kv', { type: 'write', key: 'total', value: delta });
          await ask('n1', { type: 'reset' });
        }
        if (type !== 'read') return { type: `${String(type)}_ok` };
        const stored = node === 'n0' ? await ask('seq-kv', { type: 'read', key: 'total' }) : undefined;
        return { type: 'read_ok', value: stored?.['value'] ?? 2 };
      };
    const hostsOn: HostsOn = (clock) => ({ ...hosted(overwriting)(clock), hasTimers });
    const testCase = { level: 'required', plan: planOf(text, '4') } as const;
    const { kind, trace } = await attempt(testCase, { challenge: lighter('4'), hostsOn });
    expect([kind, trace.storeModel]).toEqual(['failed', 'latest']);
  },
);

test('after a load on the Kafka-style log, a wrong final reply proves a mistake even if it is slow, because polling a long log always is', async () => {
  const first = { ...(await problemIn(['4', 'load 500', slowRead[2]])), challenge: lighter('5b') };
  expect(factsOf(historyOf(first)).problem).toBe('proven');
});

test('in a small plan for the Kafka-style log, a final reply that is both wrong and slow proves no mistake, because a timeout in the program may have caused it', async () => {
  const first = { ...(await problemIn(slowRead, EARLY)), challenge: lighter('5b') };
  expect(factsOf(historyOf(first, AFTER_FULL_SETTLE)).problem).toBe('slow answer');
});
