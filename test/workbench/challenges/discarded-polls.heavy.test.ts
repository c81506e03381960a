/** A poll and its commit are one operation in Maelstrom, so a refused commit discards the poll. */
import assert from 'node:assert';
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { anomaliesInLog } from '../../../src/workbench/challenges/log/checker.ts';
import { findCounterexamples } from '../../../src/workbench/explain/search.ts';
import type { Operation } from '../../../src/workbench/run/trace.ts';
import { foundIn } from './first-counterexample.ts';
import { causeOf, FINAL, poll, send, type Step, traceOf } from './histories.ts';
import { hosted, lighter, log, type Node, wholeRun } from './nodes.ts';

const CONFLICT = { type: 'error', code: 30 };
const CRASH = { type: 'error', code: 13 };
const REFUSED = { outcome: 'fail', failure: { kind: 'error', reply: CONFLICT } } as const;
const UNKNOWN = { outcome: 'info', failure: { kind: 'error', reply: CRASH } } as const;

/** A poll that returns the message at one offset, and its commit. */
const consume = (at: number, commit: Partial<Operation> = {}, both: Partial<Operation> = {}): Step[] => [
  poll(at, [[at, 100 + at]], { process: 0, ...both }),
  ['commit', { offsets: { 1: at } }, undefined, { process: 0, ...both, ...commit }],
];
const assign = (keys: readonly string[], more = {}): Step[] => [
  ['list', { keys }, {}, { process: 0, ...more }],
];
const emptyPoll = (from: number, msgs: object): Step[] => [
  ['poll', { offsets: { 1: from } }, msgs, { process: 0 }],
];
const sent = (count: number): Step[] => Array.from({ length: count }, (_, at) => send(100 + at, at));
const OTHER = { process: 1 };

// prettier-ignore
test.each<[what: string, steps: readonly Step[][], found: readonly string[]]>([
  ['a refused commit between two polls of a key', [consume(0), consume(1, REFUSED), consume(2)], ['poll-skip']],
  ['two refused commits in a row', [consume(0), consume(1, REFUSED), consume(2, REFUSED), consume(3), consume(4)], ['poll-skip']],
  ['two refused commits apart', [consume(0), consume(1, REFUSED), consume(2), consume(3, REFUSED), consume(4)], ['poll-skip', 'poll-skip']],
  ['a refused commit of the first poll of a key', [consume(0, REFUSED), consume(1)], []],
  ['a refused commit of the last poll of a key', [consume(0), consume(1, REFUSED)], []],
  ['a refused commit, after which another process polls', [consume(0), consume(1, REFUSED), consume(2, {}, OTHER)], []],
  ['a refused commit, and a poll of another process in between', [consume(0), consume(1, REFUSED), consume(1, {}, OTHER), consume(2)], ['poll-skip']],
  ['a refused commit, and an assignment that keeps the key', [consume(0), consume(1, REFUSED), assign(['1', '2']), consume(2)], ['poll-skip']],
  ['a refused commit, and an assignment that drops the key', [consume(0), consume(1, REFUSED), assign(['2']), consume(2)], []],
  ['a refused commit, and an assignment that fails', [consume(0), consume(1, REFUSED), assign(['2'], REFUSED), consume(2)], ['poll-skip']],
  ['a refused commit, and a reply that leaves out the key', [consume(0), consume(1, REFUSED), emptyPoll(2, {}), consume(2)], ['poll-skip']],
  ['a refused commit, and then an empty list for the key', [consume(0), consume(1, REFUSED), emptyPoll(2, { 1: [] }), consume(2)], []],
  ['a refused commit after null for the key', [consume(0), emptyPoll(1, { 1: null }), consume(1, REFUSED), consume(2)], []],
  ['a refused commit, and a poll from the beginning', [consume(0), consume(1, REFUSED), consume(0)], []],
  ['a commit with an unknown outcome', [consume(0), consume(1, UNKNOWN), consume(2, {}, OTHER)], []],
  ['a refused commit, and then one with an unknown outcome', [consume(0), consume(1, REFUSED), consume(2, UNKNOWN)], []],
  ['a refused commit, and a poll whose commit is still in progress', [consume(0), consume(1, REFUSED), consume(2).slice(0, 1)], []],
  ['a newest message that only a discarded poll returns', [sent(2), consume(0), consume(1, REFUSED, FINAL)], ['unseen']],
  ['an older message that only a discarded poll returns', [sent(2), consume(0, REFUSED, FINAL), consume(1, {}, FINAL)], ['lost-write']],
  ['a discarded message that another client polls', [sent(1), consume(0, REFUSED, FINAL), consume(0, {}, { ...FINAL, ...OTHER })], []],
  ['a discarded message before the final polls have begun', [sent(1), consume(0, REFUSED)], []],
])('for %s, the checker reports the same anomalies as Jepsen', (_, steps, found) => {
  const violations = [...anomaliesInLog(traceOf(steps.flat()))];
  expect(violations.map((each) => [each.anomaly, causeOf(each)?.id])).toEqual(found.map((anomaly) => [anomaly, 'refuses-commit']));
});

test('unlike in Maelstrom, the messages of a final poll count as seen if the outcome of its commit is unknown', () => {
  expect([...anomaliesInLog(traceOf([...sent(1), ...consume(0, UNKNOWN, FINAL)]))]).toEqual([]);
});

/** A correct log, except that it answers every `nth` commit with `reply`. */
const failingCommits =
  (nth: number, reply: Body | undefined, node = log()): Node =>
  (ports) => {
    const handle = node(ports);
    let commits = 0;
    return (body, src) =>
      body['type'] === 'commit_offsets' && ++commits % nth === 0 ? reply : handle(body, src);
  };

describe('a log that refuses some commits', () => {
  test('fails a whole run with poll-skip, and the run itself names the cause', async () => {
    const { results } = await wholeRun('5b', failingCommits(5, CONFLICT), { 'time-limit': '2' });
    expect(results).toMatchObject({ valid: false, diagnoses: [{ id: 'refuses-commit' }] });
    expect(Object.keys(results.anomalies ?? {})).toEqual(['poll-skip']);
  });

  test('fails explain with that cause', async () => {
    const challenge = challengeNamed('5b');
    assert(challenge);
    const hostsOn = hosted(failingCommits(20, CONFLICT));
    const { counterexamples } = await findCounterexamples({ challenge, hostsOn });
    expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'refuses-commit' } }]);
  });

  test('fails a plan, with the error code and the discarded offset as evidence', async () => {
    const plan = Array.from({ length: 3 }, () => 'send k1 n0, poll n0, commit k1 n0').join(', ');
    expect(await foundIn('5a', plan, failingCommits(2, CONFLICT))).toMatchObject({
      problem: 'a client of n0 skipped offset 1 of key 1: it went from offset 0 to offset 2',
      cause: {
        evidence:
          'n0 answered commit_offsets with a definite error (code 30). A poll and its commit are one operation, so the poll that returned offset 1 of key 1 was discarded.',
      },
    });
  });
});

test.each([
  ['an indefinite error', CRASH],
  ['a malformed reply', { type: 'nonsense' }],
  ['no reply', undefined],
])('a log that answers some commits with %s passes a whole run', async (_, reply) => {
  const { results } = await wholeRun('5b', failingCommits(20, reply), { 'time-limit': '8' });
  expect(results.stats['commit']?.info).toBeGreaterThan(0);
  expect(results.valid).toBe(true);
});

describe('a log whose polls return a message only 400 ms after it was sent', () => {
  const lagging: Node = (ports) => {
    const handle = log()(ports);
    const sentMs = new Map<string, number>();
    return async (body, src) => {
      if (body['type'] === 'commit_offsets' && Object.keys(Object(body['offsets'])).length === 0)
        return undefined;
      if (body['type'] === 'send')
        sentMs.set(`${String(body['key'])} ${String(body['msg'])}`, ports.clock.nowMs());
      const answer = await handle(body, src);
      if (body['type'] !== 'poll') return answer;
      const msgs = Object.entries<number[][]>(Object(answer?.['msgs'])).map(([key, entries]) => [
        key,
        entries.filter(([, msg]) => (sentMs.get(`${key} ${msg}`) ?? 0) + 400 <= ports.clock.nowMs()),
      ]);
      return { ...answer, msgs: Object.fromEntries(msgs) };
    };
  };
  const problemsOf = async (node: Node): Promise<string[]> => {
    const { counterexamples } = await findCounterexamples({
      challenge: lighter('5a'),
      hostsOn: hosted(node),
    });
    return counterexamples.map(({ level, problem }) => `${level}: ${problem}`);
  };

  test('passes explain although it never answers a commit without keys, because no plan sends one', async () => {
    expect(await problemsOf(lagging)).toEqual([]);
  });

  test('fails explain if it answers every commit with an error, although the first plans send no commit', async () => {
    expect(await problemsOf(failingCommits(1, CRASH, lagging))).toEqual([
      'required: no commit succeeds: n0 answers with error 13',
    ]);
  });
});
