/** A broadcast among 25 nodes gets a breakdown of its messages and its latency, and advice that improves them. */
import { expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { nodeNames } from '../../../src/common/sim/network.ts';
import { because, causesFrom } from '../../../src/workbench/causes/causes.ts';
import { standingOf } from '../../../src/workbench/challenges/broadcast/advice.ts';
import { neighboursIn } from '../../../src/workbench/challenges/broadcast/topology.ts';
import { type CheckedRun, checkRun, paceNotes } from '../../../src/workbench/challenges/results.ts';
import { render } from '../../../src/workbench/commands/explain-output.ts';
import { formatResults } from '../../../src/workbench/commands/run-output.ts';
import { NOTHING } from '../../../src/workbench/explain/search.ts';
import { causesHtml } from '../../../src/workbench/report/summary.ts';
import { lighter, type Node, wholeRun } from './nodes.ts';

interface Design {
  readonly shape?: 'hub' | 'grid' | 'total';
  /** The interval between batches. If it is undefined, each value is sent immediately. */
  readonly batchMs?: number;
  readonly retryMs?: number;
  readonly sendsBack?: boolean;
  /** Whether each batch contains all values, including those that are already acknowledged. */
  readonly sendsAll?: boolean;
  readonly pack?: (values: readonly number[], nth: number) => Body;
  readonly unpack?: (body: Body) => readonly number[];
}

const ALL = nodeNames(25);

/** Resends values until they are acknowledged. An acknowledgement is a message without `in_reply_to`. */
const gossip =
  (design: Design): Node =>
  ({ node, clock, tell }) => {
    const { shape = 'hub', batchMs, retryMs = 1000, sendsBack, sendsAll } = design;
    const { pack = (values): Body => ({ values }), unpack = (body): number[] => Object(body['values']) } =
      design;
    const hub = node === 'n0' ? ALL.slice(1) : ['n0'];
    const neighbours = shape === 'hub' ? hub : (neighboursIn(shape, ALL)[node] ?? []);
    const known = new Set<number>();
    const owed = new Map(neighbours.map((other) => [other, new Set<number>()]));
    let sent = 0;
    const insist = (other: string, value: number): void => {
      if (!owed.get(other)?.has(value)) return;
      tell(other, { type: 'values', ...pack([value], sent++) });
      clock.after(retryMs, () => insist(other, value));
    };
    const flush = (): void => {
      for (const [other, values] of owed)
        if (sendsAll || values.size > 0)
          tell(other, { type: 'values', ...pack([...(sendsAll ? known : values)], sent++) });
      clock.after(batchMs ?? 0, flush);
    };
    if (batchMs !== undefined) clock.after(batchMs, flush);
    return (body, src) => {
      const { type, message } = body;
      if (type === 'read') return { type: 'read_ok', messages: [...known] };
      for (const value of type === 'broadcast' ? [Number(message)] : unpack(body)) {
        if (type === 'got') owed.get(src)?.delete(value);
        if (known.size === known.add(value).size) continue;
        for (const other of neighbours.filter((each) => sendsBack || each !== src)) {
          owed.get(other)?.add(value);
          if (batchMs === undefined) insist(other, value);
        }
      }
      if (type === 'values') tell(src, { ...body, type: 'got' });
      return type === 'broadcast' ? { type: 'broadcast_ok' } : undefined;
    };
  };

const runOf = (design: Design, flags = {}): Promise<CheckedRun> =>
  wholeRun('3d', gossip(design), { 'time-limit': '2', 'recovery-time': '2', ...flags });
const adviceIn = ({ results }: CheckedRun): string[] => results.diagnoses.map(({ id }) => id);

test('a hub of 25 nodes is measured at 24 new messages and 24 replies per value, with a slowest path of two hops', async () => {
  const { results, spread } = await runOf({});
  const each = 24 * (results.stats['broadcast']?.count ?? 0);
  expect(results.figures).toMatchObject({
    meets: { '3d': true, '3e': false },
    messages: { new: each, reply: each, known: 0, repeat: 0, empty: 0, lost: 0 },
  });
  expect(spread?.hops).toHaveLength(24);
  expect(spread?.path.map(({ from }) => from)).toEqual([spread?.origin, 'n0']);
  for (const { sentMs, receivedMs } of spread?.path ?? []) expect(receivedMs - sentMs).toBeCloseTo(100, -1);
});

test.each<[id: string, before: Design, after: Design, figure: 'messages' | 'latency']>([
  ['too-many-hops', { shape: 'grid' }, {}, 'latency'],
  ['waits-at-nodes', { batchMs: 700 }, { batchMs: 100 }, 'latency'],
  ['early-retries', { retryMs: 80 }, {}, 'messages'],
  ['sends-back', { sendsBack: true }, {}, 'messages'],
  ['sends-no-news', { batchMs: 30, sendsAll: true }, { batchMs: 30 }, 'messages'],
  ['single-values', {}, { batchMs: 100 }, 'messages'],
])(
  '%s is the first advice for a design with that flaw, and following it improves the figure by over 30 percent',
  async (id, before, after, figure) => {
    const figureOf = ({ results }: CheckedRun): number =>
      figure === 'messages'
        ? results.messages.serversPerOperation
        : Object(results.figures?.['stableLatencyMs']).max;
    const [first, second] = [await runOf(before), await runOf(after)];
    expect(adviceIn(first)[0]).toBe(id);
    expect(adviceIn(second)).not.toContain(id);
    expect(figureOf(second)).toBeLessThan(0.7 * figureOf(first));
  },
);

test('a node that floods every link gets too-many-links as its first advice', async () => {
  expect(adviceIn(await runOf({ shape: 'total', batchMs: 200 }, { 'time-limit': '1' }))[0]).toBe(
    'too-many-links',
  );
});

test('a node that meets all limits gets no advice', async () => {
  const run = await runOf({ batchMs: 100 });
  expect([run.results.figures?.['meets'], adviceIn(run)]).toEqual([{ '3d': true, '3e': true }, []]);
});

test('a run with partitions is not held to the efficiency limits, and gets no advice', async () => {
  const run = await runOf({}, { nemesis: 'partition' });
  expect([run.results.figures?.['meets'], adviceIn(run)]).toEqual([{}, []]);
});

test.each<[how: string, design: Design]>([
  ['next to a sequence number', { pack: (values, nth) => ({ values, seq: nth, round: 0 }) }],
  [
    'as strings',
    {
      pack: (values) => ({ values: values.map(String) }),
      unpack: (body) => Object(body['values']).map(Number),
    },
  ],
  [
    'as the keys of an object',
    {
      pack: (values) => ({ set: Object.fromEntries(values.map((value) => [value, true])) }),
      unpack: (body) => Object.keys(Object(body['set'])).map(Number),
    },
  ],
])('the figures are the same if messages carry the values %s', async (_, design) => {
  const [plain, packed] = [await runOf({ sendsBack: true }), await runOf({ ...design, sendsBack: true })];
  expect(packed.results.figures).toEqual(plain.results.figures);
});

test('if the values cannot be recognised in the messages, a run gets figures and general advice, but no paths', async () => {
  const run = await runOf({
    pack: (values) => ({ packed: `v${values.join('v')}` }),
    unpack: (body) => String(body['packed']).split('v').slice(1).map(Number),
  });
  expect([run.tables.length, run.spread, adviceIn(run)]).toEqual([1, undefined, ['misses-limit']]);
  expect(run.tables[0]?.notes).toContainEqual(expect.stringContaining('could not be found in the messages'));
});

test('if the machine cannot keep up, a note says so, and missed latency limits do not fail the program', async () => {
  const { trace, results: idle } = await runOf({ batchMs: 700 });
  const described = {
    options: { ...idle.options, faults: new Set([]) },
    program: [],
    check: 'strict',
    stage: '3d',
  } as const;
  const onMachine = (lagMs: number): CheckedRun =>
    checkRun(trace, { messageCounts: idle.messages, lagMs }, described);
  expect([onMachine(0).results.valid, paceNotes(onMachine(0).results)]).toEqual([false, []]);
  const busy = onMachine(40);
  expect([busy.results.valid, adviceIn(busy)]).toEqual([true, []]);
  expect(paceNotes(busy.results)).toEqual([expect.stringMatching(/^This machine could not keep up/)]);
  expect(busy.tables[0]?.rows[1]?.[2]).toBe('< 400 ms unsure');
});

test('a request rate that is not reached is blamed on the machine only if its cores were busy', async () => {
  const { trace, results } = await runOf({});
  const described = {
    options: { ...results.options, rate: 200, faults: new Set([]) },
    program: [],
    check: 'strict',
  } as const;
  const notesAt = (busyShare: number): string[] =>
    paceNotes(checkRun(trace, { messageCounts: results.messages, lagMs: 0, busyShare }, described).results);
  expect(notesAt(0.3)).toEqual([
    expect.stringMatching(/^Clients reached only \d+ of 200 operations\/s, because each client waits/),
  ]);
  expect(notesAt(1)).toEqual([expect.stringMatching(/^This machine could not keep up: clients reached/)]);
});

test.each([
  ['medianMs', 350, 'met'],
  ['medianMs', 382, 'close'],
  ['medianMs', 412, 'close'],
  ['medianMs', 441, 'MISSED'],
  ['messagesPerOperation', 31, 'MISSED'],
] as const)('a %s of %d is rated as %s against the limits of challenge 3d', (key, value, standing) => {
  const limits = { messagesPerOperation: 30, medianMs: 400, maxMs: 600 };
  expect(standingOf(key, { speed: { ...limits, [key]: value }, limits, isOverloaded: false })).toBe(standing);
});

test('a broadcast that is so slow that values are missing at the end fails, with the advice waits-at-nodes', async () => {
  const slow: Node = ({ node, clock, tell }) => {
    const known = new Set<unknown>();
    let queue = Promise.resolve();
    return ({ type, message }) => {
      if (type === 'read') return { type: 'read_ok', messages: [...known] };
      if (known.size < known.add(message).size)
        for (const other of neighboursIn('grid', ALL)[node] ?? [])
          queue = queue.then(() => pause(clock, 50)).then(() => tell(other, { type: 'value', message }));
      return type === 'broadcast' ? { type: 'broadcast_ok' } : undefined;
    };
  };
  const run = await wholeRun('3d', slow, { 'time-limit': '6', 'recovery-time': '4' });
  expect([run.results.valid, adviceIn(run)]).toEqual([false, expect.arrayContaining(['waits-at-nodes'])]);
});

test('a latency close to its limit passes, with a remark that it is close', async () => {
  const { trace, results } = await runOf({ batchMs: 310 });
  const options = { ...results.options, faults: new Set([]) };
  const described = { options, program: [], check: 'strict', stage: '3d' } as const;
  const { verdicts, diagnoses } = checkRun(
    trace,
    { messageCounts: results.messages, lagMs: 0 },
    described,
  ).results;
  expect([verdicts.strict.valid, diagnoses]).toEqual([true, []]);
  expect(verdicts.strict.remarks).toContainEqual(
    expect.stringMatching(/stable latency: .* too close to decide/),
  );
});

test('a run that loses values and misses a limit gets the advice on the loss first, in every output', async () => {
  const run = await runOf({
    batchMs: 600,
    pack: (values) => ({ values: values.filter((value) => value !== 7) }),
  });
  const { results } = run;
  expect([results.anomalies, adviceIn(run)]).toEqual([{ lost: 24 }, ['waits-at-nodes']]);
  const reach = { command: 'workbench', pageOf: () => undefined };
  const challenge = lighter('3d');
  const explained = {
    ...NOTHING,
    name: 'node',
    program: [],
    challenge,
    verdict: 'wrong',
    measured: run,
  } as const;
  const outputs = [formatResults(run, reach), render(explained, false).join('\n'), causesHtml(run)];
  for (const output of outputs)
    expect(output).toMatch(/Every acknowledged value must reach[^]*waits-at-nodes/);

  const small = {
    plan: '',
    problem: 'a value is lost',
    story: [],
    diagnosis: undefined,
    command: '',
    diagram: [],
  };
  expect(formatResults({ ...run, results: { ...results, smallest: small } }, reach)).toMatch(
    /The smallest run[^]*waits-at-nodes/,
  );
  expect(formatResults(await runOf({ batchMs: 600 }), reach)).not.toContain('lost values');

  // A cause that can explain the loss takes the place of the general advice.
  for (const id of ['line-not-a-message', 'error-on-stderr'] as const) {
    const diagnoses = [...causesFrom([because(id, '')], challenge.page), ...results.diagnoses];
    expect(formatResults({ ...run, results: { ...results, diagnoses } }, reach)).not.toContain('lost values');
  }
});
