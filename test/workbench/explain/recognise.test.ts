/** `recognise` detects each challenge that a program implements, however the program treats unknown requests. */
import { describe, expect, test, vi } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { recognise } from '../../../src/workbench/explain/recognise.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { hosted, type Node } from '../challenges/nodes.ts';

/** The fields of the reply to each type of request. A handler returns `undefined` to leave a request unanswered. */
type Handlers = Readonly<Record<string, (body: Body, kept: unknown[]) => Body | undefined>>;

const otherwise: Readonly<Record<string, (body: Body) => Body | undefined>> = {
  'is silent': () => undefined,
  'sends error 10': () => ({ type: 'error', code: 10 }),
  'sends error 13': () => ({ type: 'error', code: 13, text: { toString: 1 } }),
  acknowledges: ({ type }) => ({ type: `${String(type)}_ok` }),
  ends: () => {
    throw new Error('No handler');
  },
};

const echo: Handlers = { echo: (body) => ({ echo: body['echo'] }) };
const counter: Handlers = { add: () => ({}), read: () => ({ value: 0 }) };

const programs: readonly (readonly [what: string, handlers: Handlers, expected: string])[] = [
  ['an echo', echo, '1'],
  ['a counter that also handles broadcast messages', { ...counter, broadcast: () => ({}) }, '4'],
  ['a log with malformed polls', { send: () => ({ offset: 0 }), poll: () => ({ msgs: [7] }) }, '5a'],
  ['a broadcast with a misnamed field', { broadcast: () => ({}), read: () => ({ message: [] }) }, '3a'],
  [
    'one program for three challenges, whose broadcast hangs',
    { ...echo, generate: () => ({ id: 1 }), broadcast: () => undefined, read: () => ({ messages: [] }) },
    '3a 2 1',
  ],
  [
    'a set',
    { add: ({ element }, kept) => (kept.push(element), {}), read: (_, kept) => ({ value: kept }) },
    'g-set',
  ],
  [
    'a register',
    {
      write: ({ value }, kept) => (kept.push(value), {}),
      read: ({ key }, kept) => (key === undefined ? {} : { value: kept[0] }),
    },
    'lin-kv',
  ],
  [
    'a store of lists with transactions',
    {
      txn({ txn }, kept) {
        const [[f, key, value]] = Object(txn);
        if (f === 'append') kept.push(value);
        return { txn: [[f, key, f === 'r' ? kept : value]] };
      },
    },
    'txn-list-append',
  ],
];

/** Resolves with the first stage of each challenge to judge, and with the requests of each skipped challenge. */
async function recognised(handlers: Handlers, unknown: (body: Body) => Body | undefined) {
  const node: Node = () => {
    const kept: unknown[] = [];
    return (body) => {
      const handle = handlers[String(body['type'])];
      if (handle === undefined) return unknown(body);
      const fields = handle(body, kept);
      return fields && { ...fields, type: `${String(body['type'])}_ok` };
    };
  };
  const known = await recognise({ hostsOn: hosted(node) }, new AbortController().signal);
  return {
    judged:
      known.kind === 'other' ? known.workload : known.challenges.map(([first]) => first?.name).join(' '),
    skipped: (known.skipped ?? []).map(({ name, requests }) => `${name}: ${requests.join(' ')}`),
  };
}

describe.each(Object.entries(otherwise))(
  'if a program %s when it receives an unknown request',
  (_, unknown) => {
    test.each(programs)('the workload of %s is recognised', async (__, handlers, expected) => {
      expect(await recognised(handlers, unknown)).toEqual({ judged: expected, skipped: [] });
    });
  },
);

function exits(): never {
  throw new Error('unexpected message');
}
const exitsAtLog: Handlers = { send: exits, poll: exits };

describe.each(Object.entries(otherwise))('if a program %s at an unknown request,', (_, unknown) => {
  test('a challenge is skipped if the program exits at all its requests, and has results for another', async () => {
    expect(await recognised({ ...counter, ...exitsAtLog }, unknown)).toEqual({
      judged: '4',
      skipped: ['5: send poll'],
    });
  });
});

test("a program's only challenge is judged although the program exits at all its requests", async () => {
  // `hosted` acknowledges topology, so the program would look like a broadcast if it did not acknowledge other types too.
  const result = await recognised(exitsAtLog, ({ type }) => ({ type: `${String(type)}_ok` }));
  expect(result).toEqual({ judged: '5a', skipped: [] });
});

describe('for a program that has results for one challenge,', () => {
  const notSupported = () => ({ type: 'error', code: 10 });

  test.each<[string, Handlers, string]>([
    ['answers the first request', { send: () => ({}), poll: exits }, '1 5a'],
    ['answers the last request', { send: exits, poll: () => ({}) }, '1 5a'],
    ['hangs at the first request', { send: () => undefined, poll: exits }, '1 5a'],
    ['hangs at the last request', { send: exits, poll: () => undefined }, '1 5a'],
    ['only answers topology', { broadcast: exits, read: exits }, '3a 1'],
  ])(
    'another challenge is judged if the program %s, and exits at the others',
    async (_, handlers, judged) => {
      expect(await recognised({ ...echo, ...handlers }, notSupported)).toEqual({
        judged,
        skipped: [],
      });
    },
  );

  test('several other challenges can be skipped', async () => {
    expect(await recognised({ ...echo, ...exitsAtLog, add: exits, read: exits }, notSupported)).toEqual({
      judged: '1',
      skipped: ['4: read add', '5: send poll'],
    });
  });

  test('no challenge is reported as skipped if the program exits at every unknown request', async () => {
    expect(await recognised(counter, exits)).toEqual({ judged: '4', skipped: [] });
  });
});

test('a program that answers every request with a copy of its body is recognised only as an echo server', async () => {
  const node: Node = () => (body) => ({ ...body, type: `${String(body['type'])}_ok` });
  expect(await recognise({ hostsOn: hosted(node) }, new AbortController().signal)).toMatchObject({
    challenges: [[{ name: '1' }]],
  });
});

test.each([
  ['is silent', 1],
  ['sends error 10', 1],
  ['ends', 8],
])(
  'a counter that %s when it receives an unknown request is recognised with %d process starts',
  async (way, starts) => {
    const node: Node = () => (body) => {
      const fields = counter[String(body['type'])]?.(body, []);
      return fields === undefined
        ? otherwise[way]?.(body)
        : { ...fields, type: `${String(body['type'])}_ok` };
    };
    const hostsOn = vi.fn<HostsOn>(hosted(node));
    await recognise({ hostsOn }, new AbortController().signal);
    expect(hostsOn.mock.calls.length).toBe(starts);
  },
);

test('a probe request that blocks a node does not hide the challenges that are probed after it', async () => {
  const node: Node = () => (body) =>
    body['type'] === 'echo' ? { type: 'echo_ok', echo: body['echo'] } : undefined;
  const hostsOn: HostsOn = (clock) => ({
    hasTimers: false,
    startHost(id, events) {
      const host = hosted(node)(clock).startHost(id, events);
      let isBlocked = false;
      return {
        ...host,
        deliver(message) {
          isBlocked ||= message.body['type'] === 'generate';
          if (!isBlocked) host.deliver(message);
        },
      };
    },
  });
  const known = await recognise({ hostsOn }, new AbortController().signal);
  expect(known.kind === 'course' && known.challenges.map(([first]) => first?.name)).toEqual(['1']);
});
