/** In each challenge of the course, the correct node passes, and each planted mistake is found with its cause. */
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

/** Makes a log return at most one message of each key in a poll, which the course allows. */
const oneAtATime =
  (node: Node): Node =>
  (ports) => {
    const handle = node(ports);
    return async (body, src) => {
      const answer = await handle(body, src);
      if (answer?.['type'] !== 'poll_ok') return answer;
      const logs = Object.entries<unknown[]>(Object(answer['msgs']));
      return { ...answer, msgs: Object.fromEntries(logs.map(([key, all]) => [key, all.slice(0, 1)])) };
    };
  };

/** The mistakes of each challenge, with the level at which each is found and the id of its cause. */
const mistakes: Readonly<
  Record<string, readonly (readonly [what: string, node: Node, level: string, id: string | undefined])[]>
> = {
  1: [
    ['change the text', echo(({ echo: text }) => `${String(text)}!`), 'required', 'changes-echo'],
    [
      'repeat the text of the previous request',
      echo(({ echo: text }, last) => last ?? text),
      'required',
      'changes-echo',
    ],
    ['contain the whole request', echo((body) => body), 'required', 'changes-echo'],
    ['lack the echo field', echo(() => undefined), 'required', 'reply-does-not-fit'],
    ['have the wrong type', echo(({ echo: text }) => text, 'ok'), 'required', 'reply-does-not-fit'],
  ],
  2: [
    ['come from the same sequence at every node', ids((_, count) => count), 'required', 'shared-ids'],
    ['are timestamps', ids(({ node, clock }) => `${node} ${clock.nowMs()}`), 'required', 'repeats-id'],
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
    ['are always the same long string', ids(() => `${2 ** 60}`), 'required', 'repeats-id'],
    ['are numbers above 2^53', ids((_, count) => 2 ** 60 + count), 'required', 'rounds-id'],
    [
      'come from a counter that a restart resets',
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
    ['are never sent to other nodes', broadcast({ tells: () => [] }), 'required', 'tells-nobody'],
    ['are sent once without a retry', broadcast({ isStubborn: false }), 'required', 'told-once'],
    [
      'are sent to only one other node',
      broadcast({ tells: (others) => others.slice(0, 1) }),
      'required',
      'not-passed-on',
    ],
    ['are forgotten if they are 0', broadcast({ keeps: Boolean }), 'required', 'forgets'],
    [
      'are neither stored nor sent if they are 0',
      broadcast({ keeps: Boolean, tells: (others, value) => (value ? others : []) }),
      'required',
      'forgets',
    ],
    ['are sent once after 3 s', broadcast({ isStubborn: false, delayMs: 3000 }), 'required', 'told-once'],
    ['are returned as strings', broadcast({ returns: String }), 'required', 'changes-value'],
  ],
  5: [
    ['are stored separately by each node', log({ store: '' }), 'required', 'own-logs'],
    ['get their offsets without a cas', log({ isSwapped: false }), 'required', 'lost-update'],
    ['a poll skips while they are being written', log({ endsAtGap: false }), 'required', 'skips-gap'],
    ['are stored in seq-kv and read stale', log({ store: 'seq-kv' }), 'strict', 'stale-read'],
    ['cannot be committed', refusing('commit_offsets', { type: 'error', code: 10 }), 'required', undefined],
    [
      'are stored by a node that crashes on list_committed_offsets',
      refusing('list_committed_offsets'),
      'required',
      'crashes',
    ],
    ['lose their committed offsets', log({ remembers: false }), 'strict', 'forgets-commit'],
    [
      'are polled one at a time, and lose their committed offsets',
      oneAtATime(log({ remembers: false })),
      'strict',
      'forgets-commit',
    ],
    [
      'are polled one at a time, and have their committed offsets at only one node',
      oneAtATime((ports) => {
        const [shared, own] = [log()(ports), log({ store: '' })(ports)];
        return (body, src) => (String(body['type']).includes('commit') ? own : shared)(body, src);
      }),
      'strict',
      'forgets-commit',
    ],
  ],
  6: [
    ['wait for the other node', transactions({ tells: 'first' }), 'required', 'waits-for-others'],
    ['are replicated one write at a time', transactions({ tells: 'parts' }), 'required', 'half-applied'],
    ["see each other's uncommitted writes", transactions({ isIsolated: false }), 'required', 'in-circles'],
    ['are never replicated', transactions({ tells: 'never' }), 'strict', 'tells-nobody'],
    ['are applied in order of arrival', transactions({ isOrdered: false }), 'strict', 'last-arrived'],
    [
      'lack their first operation in the reply',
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

  test('the correct node passes', async () => {
    expect(await judged(right)).toEqual({ found: [], inconclusive: [] });
  });

  test.each(mistakes[name.slice(0, 1)] ?? [])(
    `${title} that %s are reported at the expected level, with the expected cause`,
    async (_, node, level, id) => {
      // A race only shows at the course's full request rate. Such a run is still quick, because it ends at the race.
      const { found } = await judged(node, level === 'required' ? challengeNamed(name) : undefined);
      expect(found[0]).toEqual([level, id]);
    },
  );
});

test('the evidence for a crash quotes the error and the last message that the node received', async () => {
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

test('a log that answers polls from a stale cache passes challenge 5a', async () => {
  const challenge = lighter('5a');
  expect((await findCounterexamples({ challenge, hostsOn: hosted(fromCopy) })).counterexamples).toEqual([]);
});

test.each([
  ['3b', 'broadcast hello n0'],
  ['5b', 'send three n0'],
])('in challenge %s, %j is rejected as an invalid plan', (name, plan) => {
  expect(planFrom(plan, challengeNamed(name) ?? counter)).toBeUndefined();
});
