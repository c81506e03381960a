/** Clients and their process numbers are replaced after the same failures as in Maelstrom. */
import assert from 'node:assert';
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { runPlan } from '../../../src/workbench/run/planned-run.ts';
import { foundIn } from '../challenges/first-counterexample.ts';
import { broadcast, echo, hosted, ids, log, type Node, transactions, wholeRun } from '../challenges/nodes.ts';

const counter: Node = () => (body) =>
  body['type'] === 'add' ? { type: 'add_ok' } : { type: 'read_ok', value: 0 };

const NODES = {
  1: echo(({ echo: text }) => text),
  2: ids(({ node }, count) => `${node} ${count}`),
  '3a': broadcast(),
  4: counter,
  '5a': log({ store: '' }),
  '6a': transactions(),
};
type Stage = `${keyof typeof NODES}`;

const FAILURES: Record<string, Body | undefined> = {
  'a definite error': { type: 'error', code: 11 },
  'an indefinite error': { type: 'error', code: 13 },
  'a timeout': undefined,
  'a malformed reply': { type: 'nonsense' },
};

/** The log's generator crashes a client now and then. With the seed of these runs, it leaves a long gap from here on. */
const CALM_MS = 6000;

/**
 * Makes a node fail its first request of a type from `fromMs` on. `senders` gets the client of that request and of each
 * later one.
 */
const failingOnce =
  (stage: Stage, type: string, failure: string, senders: string[], fromMs = 0): Node =>
  (ports) => {
    const handle = NODES[stage](ports);
    return (body, src) => {
      const isDue = body['type'] === type && ports.clock.nowMs() >= fromMs;
      if (senders.length === 0 && !isDue) return handle(body, src);
      return senders.push(src) === 1 ? FAILURES[failure] : handle(body, src);
    };
  };

/** Makes n0 answer its first request of a type from `fromMs` on after 6 s. */
const lateOnce =
  (stage: Stage, type: string, fromMs = 0): Node =>
  (ports) => {
    const handle = NODES[stage](ports);
    let count = 0;
    return async (body: Body, src) => {
      const isDue = ports.node === 'n0' && body['type'] === type && ports.clock.nowMs() >= fromMs;
      if (isDue && ++count === 1) await pause(ports.clock, 6000);
      return handle(body, src);
    };
  };

function planned(stage: string, text: string, node: Node) {
  const cluster = challengeNamed(stage);
  const plan = cluster && planFrom(text, cluster);
  assert(cluster && plan, 'there is such a plan');
  return runPlan(plan, { cluster, hostsOn: hosted(node), settleMs: 1000, storeModel: 'latest' });
}

const ONE_CLIENT = { 'node-count': '1', concurrency: '1', rate: '100', 'time-limit': '16' };

// The columns are the failures in the order of `FAILURES`. Each cell has the outcome, and what is replaced.
// prettier-ignore
describe.each<[stage: Stage, type: string, ...cells: string[]]>([
  ['1', 'echo', 'fail', 'info process client', 'info process client', 'info process client'],
  ['2', 'generate', 'fail', 'info process', 'info process', 'info process'],
  ['3a', 'broadcast', 'fail', 'info process client', 'info process client', 'info process client'],
  ['3a', 'read', 'fail', 'fail', 'fail', 'info process client'],
  ['4', 'add', 'fail process client', 'info process client', 'info process client', 'info process client'],
  ['4', 'read', 'fail process client', 'fail process client', 'fail process client', 'fail process client'],
  ['5a', 'send', 'fail', 'info process client', 'info process client', 'info process client'],
  ['5a', 'poll', 'fail', 'info process client', 'info process client', 'info process client'],
  ['5a', 'commit_offsets', 'fail', 'info process client', 'info process client', 'info process client'],
  ['5a', 'list_committed_offsets', 'fail', 'fail', 'fail', 'info process client'],
  ['6a', 'txn', 'fail', 'info process', 'info process', 'info process'],
])('a generated run of challenge %s, in which one %s request fails,', (stage, type, ...cells) => {
  test.each(Object.keys(FAILURES).map((failure, at) => [failure, cells[at]] as const))(
    'records the outcome of %s, and replaces only what Jepsen replaces: %s',
    async (failure, expected) => {
      const senders: string[] = [];
      const { trace } = await wholeRun(stage, failingOnce(stage, type, failure, senders, CALM_MS), ONE_CLIENT);
      const at = trace.operations.findIndex(({ outcome }) => outcome !== 'ok');
      const [failed, next] = trace.operations.slice(at);
      assert(failed && next && senders.length > 1, 'another request follows the failed one');
      const replaced = [next.process === failed.process ? [] : 'process', senders[0] === senders[1] ? [] : 'client'];
      expect([failed.outcome, ...replaced].flat().join(' ')).toBe(expected);
    },
  );
});

describe.each<[stage: Stage, type: string, step: string, isSilenced: boolean]>([
  ['3a', 'read', 'read n0', false],
  ['5a', 'list_committed_offsets', 'list n0', false],
  ['2', 'generate', 'generate n0', false],
  ['3a', 'broadcast', 'broadcast n0', true],
  ['4', 'read', 'read n0', true],
  ['5a', 'poll', 'poll n0', true],
])('in challenge %s, one %s request is answered after 6 s:', (stage, type, step, isSilenced) => {
  const claim = isSilenced ? 'ignores the further output of the node' : 'goes on with the node';

  test(`a generated run ${claim}`, async () => {
    const { trace } = await wholeRun(stage, lateOnce(stage, type, CALM_MS), ONE_CLIENT);
    expect(trace.protocolProblems.some(({ silenced }) => silenced)).toBe(isSilenced);
    expect(trace.operations.at(-1)?.outcome === 'ok').toBe(!isSilenced);
  });

  // Without a fault, a plan would end at the timeout.
  test(`a plan ${claim}`, async () => {
    const trace = await planned(stage, `partition n0, ${step}, pause 2000, ${step}`, lateOnce(stage, type));
    expect(trace.protocolProblems).toMatchObject([{ kind: 'late', silenced: isSilenced }]);
    expect(trace.operations[1]?.outcome === 'ok').toBe(!isSilenced);
  });
});

test.each<[failure: string, processes: number]>([
  ['a definite error', 1],
  ['an indefinite error', 2],
  ['a malformed reply', 2],
])(
  'a plan with two sends, of which the first gets %s, has %i process numbers',
  async (failure, processes) => {
    const { operations } = await planned('5a', 'send n0, send n0', failingOnce('5a', 'send', failure, []));
    expect(new Set(operations.map(({ process }) => process)).size).toBe(processes);
  },
);

test.each<[stage: Stage, type: string, plan: string]>([
  ['2', 'generate', 'generate n0'],
  ['3a', 'read', 'read n0'],
  ['5a', 'list_committed_offsets', 'list n0'],
  ['6a', 'txn', 'txn w1 n0'],
])(
  'in challenge %s, explain names a late reply to %s as the cause, although its client stays',
  async (stage, type, plan) => {
    expect((await foundIn(stage, plan, lateOnce(stage, type))).cause?.id).toBe('answers-late');
  },
);
