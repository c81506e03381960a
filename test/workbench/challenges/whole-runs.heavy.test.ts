/** The course's commands pass correct nodes, and report the anomalies of incorrect nodes under Maelstrom's names. */
import { expect, test } from 'vitest';
import { formatResults } from '../../../src/workbench/commands/run-output.ts';
import { report } from '../../../src/workbench/report/report.ts';
import { diagramWindow } from '../../../src/workbench/report/view.ts';
import { deliveriesIn } from '../../../src/workbench/run/trace.ts';
import { broadcast, echo, ids, log, type Node, refusing, transactions, wholeRun } from './nodes.ts';

const SHORT = { 'time-limit': '2', rate: '200' };
const texts = echo(({ echo: text }) => text);

test.each<[stage: string, node: Node, claim: RegExp]>([
  ['1', texts, /^\d+ requests, each with its echo$/],
  ['2', ids(({ node }, count) => `${node} ${count}`), /^\d+ ids, all different$/],
  ['3a', broadcast(), /^\d+ values, and none was lost$/],
  ['3c', broadcast(), /^\d+ values, and none was lost$/],
  ['5a', log({ store: '' }), /^\d+ messages, each polled at its offset$/],
  ['5b', log(), /^\d+ messages, each polled at its offset$/],
  ['6b', transactions(), /^\d+ transactions, read-uncommitted$/],
  ['6c', transactions(), /^\d+ transactions, read-committed$/],
])(
  "a correct node passes both Maelstrom's check and the strict check of challenge %s",
  async (stage, node, claim) => {
    const { results } = await wholeRun(stage, node, SHORT);
    const valid = { valid: true, problems: [], remarks: [] };
    expect(results.verdicts).toMatchObject({ maelstrom: valid, strict: valid });
    expect(results.claim).toMatch(claim);
    expect(results.stats.all.count).toBeGreaterThan(300);
  },
);

test.each<[stage: string, anomaly: string, node: Node, flags?: Record<string, string>]>([
  ['1', 'wrong-echo', echo(() => 'hello')],
  ['1', 'no-echo', echo(({ echo: text }) => (text === 'Please echo 7' ? undefined : text))],
  ['2', 'duplicated', ids((_, count) => count)],
  ['3c', 'lost', broadcast({ isStubborn: false }), { 'nemesis-interval': '1' }],
  ['5b', 'inconsistent-offsets', log({ store: '' })],
  ['5b', 'inconsistent-offsets', log({ isSwapped: false }), { latency: '2' }],
  ['6c', 'G1b', transactions({ isIsolated: false })],
])(
  'a run of challenge %s with a buggy node fails with the anomaly %s',
  async (stage, anomaly, node, flags = {}) => {
    const { results, problems } = await wholeRun(stage, node, { ...SHORT, ...flags });
    expect(results.valid).toBe(false);
    expect(Object.keys(results.anomalies ?? {})).toContain(anomaly);
    expect(problems.some(({ text }) => text.startsWith(`${anomaly} at `))).toBe(true);
  },
);

test('a lost commit, which Maelstrom overlooks, fails only the strict check', async () => {
  const { verdicts } = (await wholeRun('5b', log({ remembers: false }), { 'time-limit': '2' })).results;
  expect([verdicts.maelstrom.valid, verdicts.strict.valid]).toEqual([true, false]);
  expect(verdicts.strict.problems[0]).toMatch(/^lost-commit at /);
});

test('a kind of request that never succeeds fails the run', async () => {
  const { verdicts } = (
    await wholeRun('5a', refusing('commit_offsets', { type: 'error', code: 10 }), { 'time-limit': '1' })
  ).results;
  expect(verdicts.maelstrom.problems).toContainEqual(expect.stringMatching(/^none of \d+ commit operations/));
});

test('transactions whose replies omit the writes fail with empty-transaction-graph, as in Maelstrom', async () => {
  const node = transactions({ answers: (txn) => txn.filter((part) => Object(part)[0] === 'r') });
  const { verdicts } = (await wholeRun('6a', node, SHORT)).results;
  expect(verdicts.maelstrom.problems).toContainEqual(expect.stringMatching(/^empty-transaction-graph/));
});

test('transactions whose reads all return 0 pass 6a, as in Elle, because a read and a later write give the graph an edge', async () => {
  const zeroed = (part: unknown): unknown => (Object(part)[0] === 'r' ? ['r', Object(part)[1], 0] : part);
  const node = transactions({ answers: (txn) => txn.map(zeroed) });
  expect((await wholeRun('6a', node, SHORT)).results.valid).toBe(true);
});

test('a broadcast run without any values has the verdict "unknown"', async () => {
  expect((await wholeRun('3b', broadcast(), { rate: '0' })).results.valid).toBe('unknown');
});

test('only workloads with final operations wait for the cluster to settle', async () => {
  const lastMs = async (stage: string, node: Node): Promise<number> =>
    (await wholeRun(stage, node, SHORT)).trace.operations.at(-1)?.completed.timeMs ?? 0;
  expect(await lastMs('1', texts)).toBeLessThan(2100);
  expect(await lastMs('3a', broadcast())).toBeGreaterThanOrEqual(12_000);
});

test('generated transactions respect --max-txn-length, --key-count and --max-writes-per-key', async () => {
  const flags = { ...SHORT, 'max-txn-length': '2', 'key-count': '1', 'max-writes-per-key': '3' };
  const { operations } = (await wholeRun('6a', transactions(), flags)).trace;
  const txns = operations.map(({ fields }): unknown[][] => Object(fields['txn']));
  expect(new Set(txns.map(({ length }) => length))).toEqual(new Set([1, 2]));
  const writes = txns.flat().filter(([f]) => f === 'w');
  expect(writes.map(([, key, value]) => [key, value])).toEqual(
    writes.map((_, at) => [Math.floor(at / 3), (at % 3) + 1]),
  );
});

test('the results of a log count messages by kind and rejected cas requests, and leave commits out of the total of operations', async () => {
  const { results, tables } = await wholeRun('5c', log(), { 'time-limit': '1', latency: '1' });
  const { stats, figures } = results;
  expect(stats['commit']?.count).toBeGreaterThan(0);
  expect(stats.all.count).toBe(['send', 'poll', 'list'].reduce((sum, f) => sum + (stats[f]?.count ?? 0), 0));
  expect(tables[0]?.rows.map(([kind]) => kind)).toEqual([
    'read at lin-kv',
    'write at lin-kv',
    'cas at lin-kv',
  ]);
  expect(figures?.['refusedSwaps']).toBeGreaterThan(0);
  expect(Number(figures?.['swaps']) - Number(figures?.['refusedSwaps'])).toBe(stats['send']?.ok);
});

test.each([
  ['grid', { n0: ['n3', 'n1'], n2: ['n1'], n4: ['n1', 'n3'] }],
  ['line', { n0: ['n1'], n2: ['n1', 'n3'], n4: ['n3'] }],
  ['tree', { n0: ['n1', 'n2'], n1: ['n0', 'n3', 'n4'], n4: ['n1'] }],
  ['tree3', { n0: ['n1', 'n2', 'n3'], n1: ['n0', 'n4'] }],
  ['total', { n2: ['n0', 'n1', 'n3', 'n4'] }],
])(
  'each node receives a topology message, with the neighbours for --topology %s',
  async (topology, neighbours) => {
    const { events } = (await wholeRun('3b', broadcast(), { topology, 'time-limit': '1' })).trace;
    const offers = deliveriesIn(events).filter(({ message }) => message.body['type'] === 'topology');
    expect(offers.map(({ message }) => message.dest)).toEqual(['n0', 'n1', 'n2', 'n3', 'n4']);
    expect(offers[0]?.message.body['topology']).toMatchObject(neighbours);
  },
);

test.each<[stage: string, node: Node, spread: boolean]>([
  ['1', echo(() => '<script>'), false],
  ['3b', broadcast(), true],
  ['5b', log({ store: '' }), false],
  ['6c', transactions({ isIsolated: false }), false],
])(
  'the report and the terminal output for challenge %s have the expected charts, and no wording that is meant for counters',
  async (stage, node, spread) => {
    const checked = await wholeRun(stage, node, SHORT);
    const { trace, problems } = checked;
    const { operations } = trace;
    const window = diagramWindow(operations, problems);
    const recorded = { deliveries: deliveriesIn(trace.events), faults: [], messageTypes: {} };
    const { html, pictures } = report({ ...checked, ...recorded, title: stage, operations, window });
    const names = ['latency-raw', 'latency-quantiles', 'rate', 'timeline', 'messages'];
    expect([...pictures.keys()]).toEqual(
      [...(spread ? ['spread'] : []), ...names].map((name) => `${name}.svg`),
    );
    const text = formatResults(checked, { command: 'workbench', pageOf: () => undefined });
    expect(html + text).not.toMatch(/every read|final read|\badds?\b|NaN|undefined/);
    expect(html).not.toContain('<script>');
    expect(text.split('\n').filter((line) => line.length > 80)).toEqual([]);
  },
);

test("a log node that answers nothing fails the strict check, and gets a remark in Maelstrom's check", async () => {
  const lone: Node = (ports) => (ports.node === 'n0' ? log()(ports) : () => undefined);
  const { maelstrom, strict } = (await wholeRun('5b', lone, SHORT)).results.verdicts;
  expect([maelstrom.valid, strict.valid]).toEqual([true, false]);
  expect(maelstrom.remarks).toContain('n1 answered nothing after init');
});
