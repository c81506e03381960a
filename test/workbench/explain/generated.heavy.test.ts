/** Generated plans find bugs that no written plan shows. A failing run is shrunk, or else shown as an excerpt. */
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { neighboursIn } from '../../../src/workbench/challenges/broadcast/topology.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { asJson, failureLines, inShort, render } from '../../../src/workbench/commands/explain-output.ts';
import { explain, type Explained } from '../../../src/workbench/explain/explain.ts';
import { findCounterexamples, searchPlan } from '../../../src/workbench/explain/search.ts';
import { smallestRun } from '../../../src/workbench/explain/smallest-run.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { NeverIdle } from '../../../src/workbench/hosts/lockstep.ts';
import { planFrom, requestsIn } from '../../../src/workbench/run/plan.ts';
import { runPlan } from '../../../src/workbench/run/planned-run.ts';
import { deliveriesIn } from '../../../src/workbench/run/trace.ts';
import { broadcast, hosted, ids, lighter, log, type Node, transactions } from '../challenges/nodes.ts';

const stage = (name: string) => challengeNamed(name) ?? lighter(name);
const planOf = (text: string, name: string) => planFrom(text, stage(name)) ?? { text: '', steps: [] };

async function firstOf(name: string, node: Node) {
  const [found] = (await findCounterexamples({ challenge: stage(name), hostsOn: hosted(node) }))
    .counterexamples;
  if (found === undefined) throw new Error('it passes');
  return found;
}

/** An in-memory log that forgets commits. It sorts its offsets as strings if `isText` is true. */
const ownLog =
  (isText: boolean): Node =>
  () => {
    const logs = new Map<unknown, unknown[]>();
    const entriesOf = ([key, from]: [string, unknown]) => {
      const entries = [...(logs.get(key) ?? []).entries()].slice(Number(from));
      return [key, isText ? entries.toSorted(([a], [b]) => (String(a) < String(b) ? -1 : 1)) : entries];
    };
    return ({ type, key, msg, offsets }) => {
      if (type === 'send')
        return {
          type: 'send_ok',
          offset: Number(logs.set(key, [...(logs.get(key) ?? []), msg]).get(key)?.length) - 1,
        };
      if (type === 'poll')
        return { type: 'poll_ok', msgs: Object.fromEntries(Object.entries(Object(offsets)).map(entriesOf)) };
      return { type: `${String(type)}_ok`, ...(type !== 'commit_offsets' && { offsets: {} }) };
    };
  };

test('a bug that first shows at the eleventh message is shrunk to a plan with eleven sends', async () => {
  expect(await firstOf('5a', ownLog(true))).toMatchObject({
    level: 'required',
    cause: { id: 'sorted-as-text' },
    trace: { plan: { text: 'send k1 n0 *11' } },
  });
});

test('a race is shrunk to a plan with a delay and four requests, which fails again when it is run alone', async () => {
  const node = log({ endsAtGap: false });
  const { plan } = (await firstOf('5b', node)).trace;
  expect([plan.text, requestsIn(plan)]).toEqual([expect.stringMatching(/^delay \d+ by \d+, /), 4]);
  expect(await searchPlan(plan, { challenge: stage('5b'), hostsOn: hosted(node) })).toMatchObject({
    counterexamples: [{ level: 'required', cause: { id: 'skips-gap' } }],
  });
});

/** Retries each message to another node for five seconds, and then gives up. */
const givesUp: Node = (ports) =>
  broadcast({ isStubborn: false })({
    ...ports,
    async ask(dest, body) {
      for (let tries = 0; tries < 25; tries++) if (await ports.ask(dest, body)) break;
      return {};
    },
  });

test('a node that stops retrying before a partition of Maelstrom would heal fails, in a plan with one broadcast', async () => {
  const { level, cause, trace } = await firstOf('3c', givesUp);
  expect([level, cause?.id, trace.plan.text]).toEqual([
    'required',
    'gives-up',
    expect.stringMatching(/^partition n0, broadcast( 0)? n\d, pause \d+$/),
  ]);
});

test('a bug that only a long run finds is shown as an excerpt with the two requests that contradict each other', async () => {
  const found = await firstOf(
    '2',
    ids(({ node }, count) => `${node} ${count % 1000}`),
  );
  const { story, command } = smallestRun(found, ['./node']);
  expect(found).toMatchObject({ level: 'required', cause: { id: 'repeats-id' } });
  expect(story.filter((line) => line.includes('returned'))).toHaveLength(2);
  expect(story.at(-1)).toMatch(/^\(this happened (once|\d+ times) in [\d\s]+ requests/);
  expect(command).toMatch(/--plan '.*(load|burst) \d+/);
});

test("nodes that send each other no messages get the course's full number of requests, even if they answer slowly", async () => {
  // Three clients get 150 replies a second, and the ids repeat after 900 requests.
  const slow = ids(async ({ node, clock }, count) => {
    await new Promise<void>((resolve) => void clock.after(18, resolve));
    return `${node} ${count % 300}`;
  });
  const challenge = { ...stage('2'), course: { rate: 100, seconds: 12 } };
  const { counterexamples } = await searchPlan(planOf('burst 1200', '2'), {
    challenge,
    hostsOn: hosted(slow),
  });
  expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'repeats-id' } }]);
});

test('explain calls a plan inconclusive instead of failed if a node answers a final read wrongly, but so late that it may have given up waiting for the store', async () => {
  const impatient: Node =
    ({ ask, clock }) =>
    async ({ type }) => {
      if (type === 'add') return { type: 'add_ok' };
      void ask('lin-kv', { type: 'read', key: 'total' });
      await new Promise<void>((resolve) => void clock.after(30, resolve));
      return { type: 'read_ok', value: 0 };
    };
  expect(
    await searchPlan(planOf('load 500', '4'), { challenge: stage('4'), hostsOn: hosted(impatient) }),
  ).toMatchObject({
    counterexamples: [],
    passed: [],
    inconclusive: [{ level: 'required' }],
  });
});

test('a crash that needs more than 100 concurrent requests is only a warning', async () => {
  const fragile: Node = (ports) => {
    let open = 0;
    const handle = transactions({ tells: 'never' })(ports);
    return async (body, src) => {
      if (++open > 100) throw new Error('too many requests');
      await new Promise<void>((resolve) => void ports.clock.after(1, resolve));
      open--;
      return handle(body, src);
    };
  };
  const { counterexamples } = await findCounterexamples({
    challenge: lighter('6a'),
    hostsOn: hosted(fragile),
  });
  expect(counterexamples).toMatchObject([{ level: 'clients', kind: 'stopped' }]);
});

test('under load, some messages are delayed, but messages between the same two servers stay in order', async () => {
  const options = {
    cluster: stage('5b'),
    hostsOn: hosted(log()),
    settleMs: undefined,
    storeModel: 'latest',
  } as const;
  const deliveries = deliveriesIn((await runPlan(planOf('load 2000', '5b'), options)).events);
  const order = deliveries
    .filter(({ message }) => message.src === 'n0' && message.dest === 'lin-kv')
    .map(({ id }) => id);
  expect(order).toEqual(order.toSorted((a, b) => a - b));
  expect(deliveries.some(({ sentMs, receivedMs = 0 }) => receivedMs - sentMs > 10)).toBe(true);
});

test.each([
  'load 100, load 100',
  'load 100, send k1 n0',
  'load 100 by 2',
  'pause 10000',
  'lose 1 by 2',
  'constructor n0',
])('%j is rejected as an invalid plan', (text) => {
  expect(planFrom(text, stage('5b'))).toBeUndefined();
});

const explained = async (hostsOn: HostsOn, stages: readonly string[], inRealTime = hostsOn) => {
  const task = {
    hostsOn,
    inRealTime,
    check: 'maelstrom',
    plan: undefined,
    stop: new AbortController().signal,
  } as const;
  const [result] = await explain(['./node'], { ...task, stages: stages.map(stage) });
  if (result === undefined) throw new Error('no result');
  return { ...result, name: './node' };
};

/** Forwards every value to `fanOut` neighbours, even if it knows the value already. */
const passesOn =
  (fanOut: number): Node =>
  ({ node, others, tell }) => {
    const values = new Set<unknown>();
    const next = [...others.filter((other) => other > node), ...others].slice(0, fanOut);
    return ({ type, message }) => {
      if (type === 'read') return { type: 'read_ok', messages: [...values] };
      values.add(message);
      for (const other of next) tell(other, { type: 'again', message });
      return type === 'broadcast' ? { type: 'broadcast_ok' } : undefined;
    };
  };

test('a node that forwards every value to two neighbours, even known values, fails 3b with the cause never-stops', async () => {
  expect(await explained(hosted(passesOn(2)), ['3a', '3b'])).toMatchObject({
    solved: { name: '3a' },
    verdict: 'broken',
    counterexamples: [{ level: 'required', cause: { id: 'never-stops' } }],
  });
});

test('endless forwarding is diagnosed as never-stops, not as giving up, even if the network drops the excess messages', async () => {
  const context = { challenge: stage('3c'), hostsOn: hosted(passesOn(4)) };
  const { counterexamples } = await searchPlan(planOf('partition n0, broadcast n1', '3c'), context);
  expect(counterexamples).toMatchObject([{ cause: { id: 'never-stops' } }]);
});

describe('nodes that stop answering reads under load', () => {
  /**
   * Returns the causes for nodes whose first broadcast starts a message that circulates forever. Nodes in memory never
   * fall behind, so they imitate a backlog by ignoring the reads in the second half of a load.
   */
  async function causesIf(circulates: (message: unknown) => Body): Promise<unknown[]> {
    const node: Node = (ports) => {
      const handle = broadcast()(ports);
      const next = ports.others.find((other) => other > ports.node) ?? 'n0';
      const values = new Set<unknown>();
      let hasBegun = false;
      return (body, src) => {
        const { type, message } = body;
        values.add(message);
        if (type === 'read' && ports.clock.nowMs() > 4000 && values.size > 3) return undefined;
        if (body['circulates'] === true) {
          ports.tell(next, body);
          return undefined;
        }
        if (type === 'broadcast' && src.startsWith('c') && !hasBegun) {
          hasBegun = true;
          ports.tell(next, { ...circulates(message), circulates: true });
        }
        return handle(body, src);
      };
    };
    const hostsOn: HostsOn = (clock) => ({ ...hosted(node)(clock), hasTimers: false });
    const { counterexamples } = await findCounterexamples({ challenge: stage('3b'), hostsOn });
    return counterexamples.map(({ level, cause }) => [level, cause?.id]);
  }

  test('are diagnosed as never-stops if a small run has shown that they forward a value forever', async () => {
    expect(await causesIf((message) => ({ type: 'broadcast', message }))).toEqual([
      ['required', 'never-stops'],
    ]);
  });

  test('get no cause if the only endless message is a token, which does not multiply with the load', async () => {
    expect(await causesIf(() => ({ type: 'token' }))).toEqual([['required', undefined]]);
  });
});

test('if stage 5a passes with a warning and 5b fails, the output still includes the warning of 5a', async () => {
  const stages = ['5a', '5b'].map(lighter);
  const hostsOn = hosted(ownLog(false));
  const [result] = await explain(['./node'], {
    hostsOn,
    stages,
    check: 'maelstrom',
    plan: undefined,
    stop: new AbortController().signal,
  });
  const named = result && { ...result, name: './node' };
  expect(named && asJson(named).failures).toMatchObject([
    { challenge: '5b', demand: 'sum', diagnosis: { id: 'own-logs' } },
    { challenge: '5a', demand: 'reads', diagnosis: { id: 'forgets-commit' } },
  ]);
  expect(named && render(named, false).join('\n')).toMatch(
    / had acknowledged the commit\. \(forgets-commit\)\n.* explain --bin \.\/node --plan '.*list n0'\n/,
  );
});

test('a plan that fails stage 3c is not run again for stage 3b, which has the same plan', async () => {
  const played = new Set<string>();
  const results = await explain(['./node'], {
    hostsOn: hosted(broadcast({ tells: () => [] })),
    stages: ['3a', '3b', '3c'].map(lighter),
    check: 'maelstrom',
    plan: undefined,
    stop: new AbortController().signal,
    onStatus: (text) => played.add(text.split(':')[0] ?? ''),
  });
  expect(results).toMatchObject([
    {
      solved: { name: '3a' },
      challenge: { name: '3b' },
      counterexamples: [{ challenge: { name: '3b' }, cause: { id: 'tells-nobody' } }],
    },
  ]);
  expect([...played]).toEqual(['challenge 3c', 'challenge 3a']);
});

test('a single node that sends no messages gets the short load, also where runs wait in real time', async () => {
  const waiting: HostsOn = (clock, options) => {
    options?.onWait?.(true);
    return hosted(broadcast())(clock);
  };
  const { passed } = await findCounterexamples({ challenge: lighter('3a'), hostsOn: waiting });
  expect(passed.map(({ text }) => text)).toContain('load 2000');
});

test('a program that is never idle is judged in real time, and its pass of 3c suggests trying 3d', async () => {
  const stepped: HostsOn = (clock) => ({
    ...hosted(broadcast())(clock),
    takeTurn: once(() => Promise.reject(new NeverIdle())),
  });
  const result = await explained(stepped, ['3c'], hosted(broadcast()));
  expect(result.verdict).toBe('right');
  expect(render(result, false).at(-1)).toMatch(/explain --challenge 3d --bin \.\/node$/);
});

function once(first: () => Promise<boolean>): () => Promise<boolean> {
  let turns = 0;
  return () => (turns++ === 0 ? first() : Promise.resolve(false));
}

test('a message to a node that exists only in 3d and 3e makes the output suggest --challenge 3d', async () => {
  const result = await explained(hosted(broadcast({ tells: () => ['n12'] })), ['3a']);
  expect(render(result, false).slice(-2)).toEqual([
    expect.stringMatching(/^That node exists only in 3d and 3e/),
    expect.stringContaining('--challenge 3d'),
  ]);
});

/** Sends values in batches through the hub n0, and resends them until they are acknowledged. */
const batches =
  (everyMs: number): Node =>
  ({ node, others, ask, clock }) => {
    const values = new Set<unknown>();
    const owed = new Map((node === 'n0' ? others : ['n0']).map((other) => [other, new Set<unknown>()]));
    const flush = (): void => {
      for (const [other, open] of owed) {
        const batch = [...open];
        if (batch.length > 0) void ask(other, { type: 'batch', batch });
      }
      clock.after(everyMs, flush);
    };
    flush();
    return ({ type, message, batch = [message] }, src) => {
      if (type === 'read') return { type: 'read_ok', messages: [...values] };
      for (const value of Object(batch)) {
        if (type === 'got') owed.get(src)?.delete(value);
        if (values.size === values.add(value).size) continue;
        for (const [other, open] of owed) if (other !== src) open.add(value);
      }
      if (type === 'batch') void ask(src, { type: 'got', batch });
      return type === 'broadcast' ? { type: 'broadcast_ok' } : undefined;
    };
  };

test("stages 3d and 3e enforce the course's latency limits on 25 nodes, and also test a partition", async () => {
  const slow = await explained(hosted(batches(400)), ['3e', '3d']);
  expect([slow.solved?.name, slow.verdict]).toEqual(['3e', 'wrong']);
  expect(inShort(slow)).toMatch(/^solves 3e; 3d: wrong: median stable latency/);
  expect(render(slow, false).join('\n')).toContain('- waits-at-nodes: ');
  expect(await explained(hosted(broadcast({ isStubborn: false })), ['3e'])).toMatchObject({
    verdict: 'wrong',
    counterexamples: [{ cause: { id: 'told-once' } }],
  });
});

/** Sends each value to its neighbours in the grid, but only retries for the neighbour at index `place`. */
const retriesOne =
  (place: number): Node =>
  (ports) => {
    const { node, others, ask, tell } = ports;
    const values = new Set<unknown>();
    const links = neighboursIn('grid', [node, ...others].toSorted())[node] ?? [];
    const insist = async (dest: string, message: unknown) => {
      while (!(await ask(dest, { type: 'broadcast', message })));
    };
    return ({ type, message }, src) => {
      if (type === 'read') return { type: 'read_ok', messages: [...values] };
      const next = values.has(message) ? [] : links.filter((link) => link !== src);
      values.add(message);
      for (const dest of next)
        if (dest === next.at(place)) void insist(dest, message);
        else tell(dest, { type: 'pass', message });
      return type === 'broadcast' ? { type: 'broadcast_ok' } : undefined;
    };
  };

test.each([0, -1])(
  'a node that retries for only one of its neighbours fails, whichever neighbour that is (index %d)',
  async (place) => {
    const { level, cause, trace } = await firstOf('3c', retriesOne(place));
    expect([level, cause?.id, requestsIn(trace.plan)]).toEqual(['required', 'told-once', 1]);
  },
);

test('a partition can cut off several nodes together', async () => {
  const options = { cluster: stage('3c'), settleMs: undefined, storeModel: 'latest' } as const;
  const hostsOn = hosted(broadcast({ isStubborn: false }));
  const { events } = await runPlan(planOf('partition n0 n1, broadcast n0', '3c'), { ...options, hostsOn });
  const reached = deliveriesIn(events).filter(
    ({ message, receivedMs }) => message.src === 'n0' && receivedMs,
  );
  expect(new Set(reached.map(({ message }) => message.dest).filter((dest) => dest.startsWith('n')))).toEqual(
    new Set(['n1']),
  );
});

const assignment = { check: 'maelstrom', plan: undefined, stop: new AbortController().signal } as const;

test('a failure is reported before the stage below is tried, and only once', async () => {
  const happened: string[] = [];
  let told: (Explained & { name: string }) | undefined;
  const [result] = await explain(['./node'], {
    ...assignment,
    hostsOn: hosted(ownLog(false)),
    stages: ['5a', '5b'].map(lighter),
    onStatus: (text) => happened.push(text.split(':')[0] ?? ''),
    onFailed(each) {
      told = { ...each, name: './node' };
      happened.push(
        ...failureLines(told, undefined)
          .filter((line) => line.startsWith('Why'))
          .map(() => 'Why'),
      );
    },
  });
  expect([...new Set(happened)]).toEqual(['challenge 5b', 'Why', 'challenge 5a']);
  expect(result && render({ ...result, name: './node' }, false, told)[0]).toMatch(/^It solves challenge 5a /);
});

test('a failure without a cause gets only one line if the stage below fails for the same reason', async () => {
  let told: (Explained & { name: string }) | undefined;
  const [result] = await explain(['./node'], {
    ...assignment,
    hostsOn: hosted(() => () => ({ type: 'error', code: 10, text: 'not supported' })),
    stages: ['3a', '3b'].map(lighter),
    onFailed: (each) => void (told = { ...each, name: './node' }),
  });
  expect(told?.counterexamples).toMatchObject([{ cause: undefined }]);
  expect(result && render({ ...result, name: './node' }, false, told)).toEqual([
    'It also fails challenge 3a (broadcast to one node), for the same reason.',
  ]);
});

test('while a timer may still fix an answer, the status line shows the incorrect answer and the reason for waiting', async () => {
  const statuses: string[] = [];
  const hostsOn = hosted(broadcast({ tells: () => [] }));
  await findCounterexamples({
    challenge: lighter('3b'),
    hostsOn: (clock) => ({ ...hostsOn(clock), hasTimers: true }),
    onStatus: (text) => statuses.push(text),
  });
  expect(statuses).toContain('waiting up to 10 s in case a timer fixes this: n1 returned [], without 1001');
});

test('a program that starts slowly gets fewer optional plans, but all required plans, and the output says so', async () => {
  const judged = async (startMs: number, check: 'maelstrom' | 'strict') => {
    const task = { ...assignment, check, hostsOn: hosted(log()), startMs: () => startMs };
    const [result] = await explain(['./node'], { ...task, stages: [lighter('5b')] });
    const required = [...(result?.attempts.keys() ?? [])].filter((key) => key.startsWith('required'));
    return {
      required,
      leftOut: result?.leftOut,
      text: result && render({ ...result, name: '' }, false).join(' '),
    };
  };
  const quick = await judged(50, 'maelstrom');
  expect(quick.leftOut).toBe(0);
  expect(await judged(900, 'maelstrom')).toEqual({
    required: quick.required,
    leftOut: 2,
    text: expect.stringContaining('The program starts slowly, so explain skipped 2 plans'),
  });
  expect((await judged(900, 'strict')).leftOut).toBe(0);
});

test('two different causes at the same level each get a warning, with a plan that reproduces it', async () => {
  const readsFirst = (txn: readonly unknown[]) =>
    txn.toSorted((a, b) => Number(Object(a)[0] === 'w') - Number(Object(b)[0] === 'w'));
  const subject = {
    challenge: lighter('6c'),
    hostsOn: hosted(transactions({ tells: 'never', answers: readsFirst })),
  };
  const { counterexamples } = await findCounterexamples(subject);
  expect(counterexamples.map(({ cause }) => cause?.id)).toEqual(['tells-nobody', 'changes-transaction']);
  for (const { trace, cause } of counterexamples)
    expect((await searchPlan(trace.plan, subject)).counterexamples).toMatchObject([
      { cause: { id: cause?.id } },
    ]);
});

test.each([
  [10, ['errors']],
  [1, []],
])('a log that refuses %d of 11 sends under load gets the warnings %j', async (refused, levels) => {
  const refusing: Node = (ports) => {
    const handle = log()(ports);
    let sends = 0;
    return (body, src) =>
      body['type'] === 'send' && sends++ % 11 >= 11 - refused
        ? { type: 'error', code: 11 }
        : handle(body, src);
  };
  const context = { challenge: lighter('5a'), hostsOn: hosted(refusing) };
  const { counterexamples } = await searchPlan(planOf('load 2000', '5a'), context);
  expect(counterexamples.map(({ level }) => level)).toEqual(levels);
  for (const { problem } of counterexamples) expect(problem).toMatch(/^\d+ of \d+ send requests fail: n0 /);

  // The warning rests on a share of the requests, so it must not fail a program under the strict check.
  const strict = await searchPlan(planOf('load 2000', '5a'), { ...context, check: 'strict' });
  expect(strict.counterexamples).toEqual([]);
});

test('a broadcast node that never retries is diagnosed after only three runs', async () => {
  let runs = 0;
  const hostsOn: HostsOn = (clock) => {
    runs++;
    return { ...hosted(broadcast({ isStubborn: false }))(clock), hasTimers: false };
  };
  const { counterexamples } = await findCounterexamples({ challenge: lighter('3c'), hostsOn });
  expect([counterexamples[0]?.cause?.id, runs]).toEqual(['told-once', 3]);
});
