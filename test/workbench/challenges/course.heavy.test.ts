/** In each challenge of the course, the correct node passes, and each mistake in it is found with its cause. */
import { describe, expect, test } from 'vitest';
import { counter } from '../../../src/workbench/challenges/counter/counter.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { findCounterexamples } from '../../../src/workbench/explain/search.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import {
  broadcast,
  echo,
  fromCopy,
  hosted,
  ids,
  lighter,
  log,
  type Node,
  refusing,
  transactions,
} from './nodes.ts';

/** The mistakes, each with the demand that shows it, the plan, and its cause. */
const mistakes: Readonly<
  Record<string, readonly (readonly [what: string, node: Node, level: string, id: string | undefined])[]>
> = {
  1: [
    ['has another text', echo(({ echo: text }) => `${String(text)}!`), 'required', 'changes-echo'],
    [
      'has the echo of the request before',
      echo(({ echo: text }, last) => last ?? text),
      'required',
      'changes-echo',
    ],
    ['has all of the request', echo((body) => body), 'required', 'changes-echo'],
    ['has no echo', echo(() => undefined), 'required', 'reply-does-not-fit'],
    ['has another type', echo(({ echo: text }) => text, 'ok'), 'required', 'reply-does-not-fit'],
  ],
  2: [
    ['are counted alike', ids((_, count) => count), 'required', 'shared-ids'],
    ['are times', ids(({ node, clock }) => `${node} ${clock.nowMs()}`), 'required', 'repeats-id'],
    [
      'are read and written in two steps',
      ids(async ({ node, ask }) => {
        const answer = await ask('lin-kv', { type: 'read', key: node });
        const next = Number(answer?.['value'] ?? 0) + 1;
        await ask('lin-kv', { type: 'write', key: node, value: next });
        return `${node} ${next}`;
      }),
      'clients',
      'repeats-id',
    ],
    ['are the same long text', ids(() => `${2 ** 60}`), 'required', 'repeats-id'],
    ['are large numbers', ids((_, count) => 2 ** 60 + count), 'required', 'rounds-id'],
    [
      'are counted from the start of the node',
      ids(({ node }, count) => `${node} ${count}`),
      'faults',
      'begins-anew',
    ],
    [
      'come from another node',
      ids(async ({ node, others, ask }, count) => {
        const [first = ''] = [node, ...others].toSorted((a, b) => (a < b ? -1 : 1));
        const isFirst = first === node || (await ask(first, { type: 'generate' })) !== undefined;
        if (!isFirst) await new Promise(() => {});
        return `${node} ${count}`;
      }),
      'required',
      'waits-for-others',
    ],
  ],
  3: [
    ['are told to nobody', broadcast({ tells: () => [] }), 'required', 'tells-nobody'],
    ['are told once', broadcast({ isStubborn: false }), 'required', 'told-once'],
    [
      'are told to one node',
      broadcast({ tells: (others) => others.slice(0, 1) }),
      'required',
      'not-passed-on',
    ],
    ['are forgotten if they are 0', broadcast({ keeps: Boolean }), 'required', 'forgets'],
    [
      'are neither kept nor told if they are 0',
      broadcast({ keeps: Boolean, tells: (others, value) => (value ? others : []) }),
      'required',
      'forgets',
    ],
    ['are told once, after 3 s', broadcast({ isStubborn: false, delayMs: 3000 }), 'required', 'told-once'],
    ['become text', broadcast({ returns: String }), 'required', 'changes-value'],
  ],
  5: [
    ['are kept by each node', log({ store: '' }), 'required', 'own-logs'],
    ['are counted without a swap', log({ isSwapped: false }), 'required', 'lost-update'],
    ['are skipped while they are on their way', log({ endsAtGap: false }), 'required', 'skips-gap'],
    ['are in a store that may be old', log({ store: 'seq-kv' }), 'strict', 'stale-read'],
    ['cannot be committed', refusing('commit_offsets', { type: 'error', code: 10 }), 'required', undefined],
    ['end the node when commits are listed', refusing('list_committed_offsets'), 'required', 'crashes'],
    ['have commits that are forgotten', log({ remembers: false }), 'strict', 'forgets-commit'],
  ],
  6: [
    ['wait for the other node', transactions({ tells: 'first' }), 'required', 'waits-for-others'],
    ['are told in parts', transactions({ tells: 'parts' }), 'required', 'half-applied'],
    ['see each other', transactions({ isIsolated: false }), 'required', 'in-circles'],
    ['are told to nobody', transactions({ tells: 'never' }), 'strict', 'tells-nobody'],
    ['end with whatever came last', transactions({ isOrdered: false }), 'strict', 'last-arrived'],
    [
      'have no writes in their answer',
      transactions({ answers: (txn) => txn.slice(1) }),
      'required',
      'changes-transaction',
    ],
  ],
};

describe.each<[name: string, title: string, right: Node]>([
  ['1', 'echoes', echo(({ echo: text }) => text)],
  ['2', 'ids', ids(({ node, start }, count) => `${node} ${start} ${count}`)],
  ['3c', 'values', broadcast()],
  ['5b', 'messages', log()],
  ['6c', 'transactions', transactions()],
])('challenge %s', (name, title, right) => {
  const judged = async (node: Node, challenge = lighter(name)) => {
    const { counterexamples, inconclusive } = await findCounterexamples({ challenge, hostsOn: hosted(node) });
    return { found: counterexamples.map(({ level, cause }) => [level, cause?.id]), inconclusive };
  };

  test('the right node passes', async () => {
    expect(await judged(right)).toEqual({ found: [], inconclusive: [] });
  });

  test.each(mistakes[name.slice(0, 1)] ?? [])(`${title} that %s are found`, async (_, node, level, id) => {
    // A race needs the course's rate, and its run ends when it shows.
    const { found } = await judged(node, level === 'required' ? challengeNamed(name) : undefined);
    expect(found[0]).toEqual([level, id]);
  });
});

test('a program that ends is told with its error, and with the message that it could not handle', async () => {
  const fails = echo(() => {
    throw new TypeError('no such text');
  });
  const { counterexamples } = await findCounterexamples({
    challenge: challengeNamed('1') ?? counter,
    hostsOn: hosted(fails),
  });
  expect(counterexamples[0]?.cause?.evidence).toBe(
    'The stderr of n0 says “TypeError: no such text”. The last message sent to it was {"echo":"Please echo 1","type":"echo"}, from a client.',
  );
});

test('a log whose polls are answered from a copy passes', async () => {
  const challenge = lighter('5a');
  expect((await findCounterexamples({ challenge, hostsOn: hosted(fromCopy) })).counterexamples).toEqual([]);
});

test.each([
  ['3b', 'broadcast hello n0'],
  ['5b', 'send three n0'],
])('in challenge %s, %j is no plan', (name, plan) => {
  expect(planFrom(plan, challengeNamed(name) ?? counter)).toBeUndefined();
});
