/** `recognise` detects each challenge that a program implements, however the program treats unknown requests. */
import { describe, expect, test, vi } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { skippedInShort } from '../../../src/workbench/commands/explain-skipped.ts';
import { recognise } from '../../../src/workbench/explain/recognise.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { hosted, type Node, type Ports } from '../challenges/nodes.ts';

/** The fields of the reply to each type of request. A handler returns `undefined` to leave a request unanswered. */
type Handlers = Readonly<Record<string, (body: Body, kept: unknown[]) => Body | undefined>>;
/** A handler that can also send messages and set timers. */
type Sender = (body: Body, kept: unknown[], ports: Ports) => Body | undefined;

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

/**
 * Resolves with the first stage of each challenge to judge, the skipped challenges, and the note about them if there is
 * one. The program answers `topology` unless it has a handler for that, and runs the handler `init` when it starts.
 */
async function recognised(
  handlers: Readonly<Record<string, Sender>>,
  unknown: (body: Body) => Body | undefined,
) {
  const node: Node = (ports) => {
    const kept: unknown[] = [];
    handlers['init']?.({}, kept, ports);
    return (body) => {
      const handle = handlers[String(body['type'])];
      if (handle === undefined) return unknown(body);
      const fields = handle(body, kept, ports);
      return fields && { type: `${String(body['type'])}_ok`, ...fields };
    };
  };
  const hostsOn = hosted(node, { passesTopology: 'topology' in handlers });
  const known = await recognise({ hostsOn }, new AbortController().signal);
  return {
    judged:
      known.kind === 'other' ? known.workload : known.challenges.map(([first]) => first?.name).join(' '),
    skipped: (known.skipped ?? []).map(({ name }) => name),
    note: skippedInShort(known)[0],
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
function exitsWithNoHandler(): never {
  throw new Error('No handler');
}
const ignores = () => undefined;
const declines = () => ({ type: 'error', code: 10 });
const cannotDecode = () => ({ type: 'error', code: 12 });
const acknowledges = ({ type }: Body) => ({ type: `${String(type)}_ok` });
const exitsAtLog: Handlers = { send: exits, poll: exits };

describe.each(Object.entries(otherwise))('if a program %s at an unknown request,', (way, unknown) => {
  // With error 10 or "No handler", the program shows that it does have handlers for the requests at which it exits.
  const expected =
    way === 'sends error 10' || way === 'ends'
      ? { judged: '4 5a', skipped: [] }
      : {
          judged: '4',
          skipped: ['5'],
          note: expect.stringMatching(/^exited at the requests send and poll, /),
        };

  test(`a counter that exits at all requests of challenge 5 is judged on ${expected.judged}`, async () => {
    expect(await recognised({ ...counter, ...exitsAtLog }, unknown)).toEqual(expected);
  });
});

describe('for a program that has results for one challenge,', () => {
  test.each<[string, Handlers, string]>([
    ['answers the first request', { send: () => ({}), poll: exits }, '1 5a'],
    ['answers the last request', { send: exits, poll: () => ({}) }, '1 5a'],
    ['hangs at the first request', { send: () => undefined, poll: exits }, '1 5a'],
    ['hangs at the last request', { send: exits, poll: () => undefined }, '1 5a'],
    ['only answers topology', { broadcast: exits, read: exits }, '3a 1'],
  ])(
    'another challenge is judged if the program %s, exits at the others, and declines unknown requests',
    async (_, handlers, judged) => {
      expect(await recognised({ ...echo, ...handlers }, declines)).toEqual({ judged, skipped: [] });
    },
  );

  test('several other challenges can be skipped', async () => {
    expect(await recognised({ ...echo, ...exitsAtLog, add: exits, read: exits }, ignores)).toEqual({
      judged: '1',
      skipped: ['4', '5'],
      note: expect.stringMatching(/^exited at the requests read, add, send and poll, /),
    });
  });
});

test("a program's only challenge is judged although the program exits at all its requests", async () => {
  // `hosted` acknowledges topology, so the program would look like a broadcast if it did not acknowledge other types too.
  const result = await recognised(exitsAtLog, ({ type }) => ({ type: `${String(type)}_ok` }));
  expect(result).toEqual({ judged: '5a', skipped: [] });
});

describe('if a program has results for one challenge, another challenge', () => {
  const [judged, skipped] = [
    { judged: '1 5a', skipped: [] },
    { judged: '1', skipped: ['5'] },
  ];
  const reactions = { exits, ignores, declines };
  const others = { exits, ignores, cannotDecode, acknowledges };
  const pairs = Object.entries(reactions).flatMap(([name, reaction]) =>
    Object.entries(others)
      .filter(([, unknown]) => unknown !== reaction)
      .map(([unknownName, unknown]) => ({ name, unknownName, reaction, unknown })),
  );

  test.each(pairs)(
    'is skipped if the program only $name at its requests, and $unknownName at an unknown one',
    async ({ reaction, unknown }) => {
      expect(await recognised({ ...echo, send: reaction, poll: reaction }, unknown)).toMatchObject(skipped);
    },
  );

  test.each([exits, ignores, declines])(
    'gets no note if the program treats its requests like an unknown one (%o)',
    async (unknown) => {
      expect(await recognised(counter, unknown)).toEqual({ judged: '4', skipped: [] });
    },
  );

  describe('is judged if the program answers one of its requests', () => {
    test.each<[string, Handlers]>([
      ['the first', { send: () => ({}), poll: exits }],
      ['the last', { send: exits, poll: () => ({}) }],
      ['with an error other than 10', { send: () => ({ type: 'error', code: 13 }), poll: declines }],
    ])('%s', async (_, handlers) => {
      expect(await recognised({ ...echo, ...handlers }, ignores)).toEqual(judged);
    });

    test('but not if it only answers topology', async () => {
      expect(await recognised({ ...echo, broadcast: exits, read: exits }, ignores)).toMatchObject({
        judged: '1',
        skipped: ['3'],
      });
    });
  });

  describe('is judged if the program sends a message after one of its requests', () => {
    const sendsTo =
      (dest: string, then: () => Body | undefined): Sender =>
      (_, __, { tell }) => {
        tell(dest, { type: 'read', key: 1 });
        return then();
      };

    test.each<[string, Sender, typeof declines | typeof ignores]>([
      ['to a store, and exits at once', sendsTo('lin-kv', exits), ignores],
      ['to a store, and stays silent', sendsTo('lin-kv', ignores), cannotDecode],
      ['to a store, and then answers with error 10', sendsTo('lin-kv', declines), ignores],
      ['to its own node', sendsTo('n0', exits), ignores],
      ['to a node that the run does not have', sendsTo('n1', ignores), cannotDecode],
    ])('%s', async (_, send, unknown) => {
      const poll = unknown === ignores ? declines : ignores;
      expect(await recognised({ ...echo, send, poll }, unknown)).toEqual(judged);
    });

    test.each<[string, Record<string, Sender>]>([
      ['a request of another challenge', { echo: sendsTo('lin-kv', () => ({ echo: 1 })) }],
      [
        'init',
        {
          init(_, __, { ask }) {
            void ask('lin-kv', { type: 'read', key: 1 }).then(() =>
              ask('lin-kv', { type: 'write', key: 1, value: 0 }),
            );
            return undefined;
          },
        },
      ],
    ])('but not if %s has caused the message', async (_, handlers) => {
      const program = { ...echo, send: ignores, poll: ignores, ...handlers };
      expect(await recognised(program, cannotDecode)).toMatchObject(skipped);
    });

    test.each([exits, declines])(
      'but not if a timer sends it before or after the reaction (%o)',
      async (reaction) => {
        const init: Sender = (_, __, { clock, tell }) => {
          const poll = (): void => {
            tell('lin-kv', { type: 'read', key: 1 });
            clock.after(5, poll);
          };
          poll();
          return undefined;
        };
        expect(await recognised({ ...echo, init, send: reaction, poll: reaction }, ignores)).toMatchObject(
          skipped,
        );
      },
    );
  });

  describe.each([declines, exitsWithNoHandler])(
    'is judged if the program says that it has no handler for an unknown request (%o)',
    (unknown) => {
      test.each([exits, ignores])('and does not say so for its requests (%o)', async (reaction) => {
        expect(await recognised({ ...echo, send: reaction, poll: reaction }, unknown)).toEqual(judged);
      });

      test('but is skipped if the program answers unknown requests with error 10 and exits with "no handler" at the requests of the challenge, or the reverse', async () => {
        const reaction = unknown === declines ? exitsWithNoHandler : declines;
        expect(await recognised({ ...echo, send: reaction, poll: reaction }, unknown)).toMatchObject(skipped);
      });
    },
  );

  test('is skipped if the program only logs "no handler" at an unknown request, and exits at a later one', async () => {
    const node: Node = () => {
      let stderr = '';
      return ({ type, echo: text }) => {
        if (type === 'echo') return { type: 'echo_ok', echo: text };
        if (type === 'send' || type === 'poll') throw new Error(`${stderr}unexpected message`);
        stderr += 'no handler\n';
        return undefined;
      };
    };
    const known = await recognise({ hostsOn: hosted(node) }, new AbortController().signal);
    expect(known).toMatchObject({ challenges: [[{ name: '1' }]], skipped: [{ name: '5' }] });
  });
});

describe('a program that does not answer topology', () => {
  const broadcast: Handlers = { broadcast: () => ({}), read: () => ({ messages: [] }) };

  test.each([
    ['exits there, and declines unknown requests', exits, declines],
    ['stays silent there, and declines unknown requests', ignores, declines],
    ['stays silent there, and exits with "no handler" at unknown requests', ignores, exitsWithNoHandler],
    ['ignores it like an unknown request, but answers the other requests', ignores, ignores],
  ])('is judged as a broadcast beside its echo if it %s', async (_, topology, unknown) => {
    expect(await recognised({ ...echo, ...broadcast, topology }, unknown)).toEqual({
      judged: '3a 1',
      skipped: [],
    });
  });

  test.each([
    ['exited at the request topology', exits, ignores],
    ['stayed silent at the request topology', ignores, exits],
  ])('gets the note that it %s, if it shows no code', async (words, topology, unknown) => {
    expect(await recognised({ ...echo, ...broadcast, topology }, unknown)).toEqual({
      judged: '1',
      skipped: ['3'],
      note: expect.stringContaining(`${words}, so challenge 3 is not judged`),
    });
  });

  test.each([exits, ignores])('only gets a note if its read belongs to a counter (%o)', async (topology) => {
    expect(await recognised({ ...counter, topology }, declines)).toMatchObject({
      judged: '4',
      skipped: ['3'],
    });
  });
});

test('the reply to read does not count as a reply to broadcast', async () => {
  const misnamed: Handlers = { ...echo, add: () => ({}), read: () => ({ count: 0 }) };
  expect(await recognised(misnamed, declines)).toEqual({ judged: '4 1', skipped: [] });
});

describe('the note about skipped challenges', () => {
  const exitsWith = (text: (body: Body) => string) => (body: Body) => {
    throw new Error(text(body));
  };

  test('says in one sentence what the program did at the requests of three challenges', async () => {
    const handlers = {
      ...echo,
      topology: exits,
      read: ignores,
      add: ignores,
      send: declines,
      poll: declines,
    };
    expect((await recognised(handlers, cannotDecode)).note).toBe(
      'exited at the request topology, stayed silent at the requests read and add, and answered the requests send ' +
        'and poll with error 10, so challenges 3, 4 and 5 are not judged unless you add --challenge 3, --challenge 4 or ' +
        '--challenge 5; stderr at topology: “Error: unexpected message”',
    );
  });

  test('quotes a real crash beside one of the reasons that only differ in their request', async () => {
    const unexpected = exitsWith((body) => `unexpected ${String(body['type'])} ${JSON.stringify(body)}`);
    const handlers = {
      ...echo,
      read: unexpected,
      add: exitsWith(() => 'no key'),
      send: unexpected,
      poll: unexpected,
    };
    const { note = '' } = await recognised(handlers, ignores);
    expect(note.split('; ').slice(1)).toEqual([
      expect.stringMatching(/^stderr at read: “Error: unexpected read /),
      'stderr at add: “Error: no key”',
    ]);
  });

  test.each([
    [2, 'JSON logs', '{"level":"fatal","msg":"nil map"}', '{"level":"fatal","msg":"out of range"}'],
    [2, 'panics in different lines', 'panicked at main.rs:7:41', 'panicked at main.rs:8:65'],
    [2, 'different errors of two handlers', 'read failed: nil map', 'add failed: out of range'],
    [
      2,
      'JSON logs that include the request',
      '{"in":{"msg_id":1},"err":"nil"}',
      '{"in":{"msg_id":1},"err":"range"}',
    ],
    [
      1,
      'requests that Python prints',
      "got {'body': {'msg_id': 1}}",
      "got {'body': {'delta': {}, 'msg_id': 1}}",
    ],
    [
      1,
      'errors of serde_json',
      'unknown variant `read` at line 1 column 52',
      'unknown variant `add` at line 1 column 61',
    ],
    [1, 'the same error', 'Cannot read properties of null', 'Cannot read properties of null'],
    [
      1,
      'panics in the same line',
      'thread (71) panicked: got Read',
      'thread (72) panicked: got Add { delta: 1 }',
    ],
  ])('has %d quotes for %s', async (count, _, atRead, atAdd) => {
    const handlers = { ...echo, read: exitsWith(() => atRead), add: exitsWith(() => atAdd) };
    expect((await recognised(handlers, ignores)).note?.match(/stderr at/g)).toHaveLength(count);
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
