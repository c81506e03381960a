/** Tests the causes that all challenges share, and how a story and its diagram show them. */
import { describe, expect, test } from 'vitest';
import { COLUMNS } from '../../../src/common/runtime/fold.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { exitReason } from '../../../src/workbench/causes/stderr.ts';
import { diagramOf, smallestRun } from '../../../src/workbench/explain/smallest-run.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { lastReason, stderrAtExit } from '../../../src/workbench/hosts/stderr-reason.ts';
import { smallestPicture } from '../../../src/workbench/report/messages.ts';
import { standalone } from '../../../src/workbench/report/svg.ts';
import { traceOf } from '../challenges/histories.ts';
import { broadcast, countsEachCopy, hosted, log, type Node, type Ports } from '../challenges/nodes.ts';
import { foundIn, foundOn } from '../challenges/first-counterexample.ts';

const erring =
  (node: Node, error: string): HostsOn =>
  (...args) => {
    const hosting = hosted(node)(...args);
    return {
      ...hosting,
      startHost: (id, events) => ({ ...hosting.startHost(id, events), lastError: () => error }),
    };
  };

test('if a node never forwards a broadcast value and has an error on stderr, that error is reported as the cause', async () => {
  const { cause } = await foundOn(
    '3b',
    'broadcast n0',
    erring(broadcast({ tells: () => [] }), 'KeyError: 1'),
  );
  expect(cause).toMatchObject({
    id: 'error-on-stderr',
    evidence:
      'n0 acknowledged value 1001, but did not send it to any other node. n0 wrote to stderr: “KeyError: 1”.',
    remedy: expect.not.stringContaining('use a timer'),
  });
});

test('if there is another cause, an error on stderr is quoted in its evidence, without colour codes', async () => {
  const hostsOn = erring(broadcast({ isStubborn: false }), 'TimeoutError: \u001B[31mlate\u001B[0m');
  expect((await foundOn('3c', 'partition n0, broadcast n0', hostsOn)).cause).toMatchObject({
    id: 'told-once',
    evidence: expect.stringMatching(/wrote to stderr: “TimeoutError: late”\.$/),
  });
});

test.each([
  ['json.decoder.JSONDecodeError: Expecting value: line 1 column 1 (char 0)', true],
  ['Exception in thread "gossip" java.lang.NullPointerException', true],
  ['java.util.ConcurrentModificationException', true],
  ["thread '<unnamed>' panicked at src/main.rs:31:9:", true],
  ["node.rb:12:in `block in gossip': undefined method `each' for nil (NoMethodError)", true],
  ['PHP Fatal error:  Uncaught TypeError: count()', true],
  ['received {"type":"error","code":20}', false],
  ['n0: no errors so far', false],
])('whether the stderr line "%s" is recognised as an error: %s', (line, isError) => {
  expect(lastReason([line, '    at somewhere'])).toBe(isError ? line : undefined);
});

test('a log line that begins with "error:" is not recognised as an error if no stack trace follows it', () => {
  expect(lastReason(['error: timeout', 'retrying'])).toBeUndefined();
});

test.each([
  ['Deno', 'error: Uncaught Error: no key', '$\n  f()\n  ^\n    at f (file:///a.ts:1:1)\nStack backtrace:'],
  ['Deno, without a stack', 'error: Uncaught (in promise) "no key"', '$\n\nStack backtrace:\n  0: <unknown>'],
  ['Bun', 'error: no key', '1 | f()\n    ^\n$\n      at f (/a.ts:1:1)\n\nBun v1.2.0 (Linux x64)'],
  [
    'bun run',
    'error: no such module',
    '$\n\nBun v1.2.0 (Linux x64)\nerror: script "start" exited with code 1',
  ],
  ['go run', '12:00:00 no key', '$\nexit status 1'],
  ['npm start', 'no key', '$\nnpm error Lifecycle script `start` failed with error:\nnpm error code 1'],
])('the reason for an exit is found in the stderr of %s', (_, reason, text) => {
  const stderr = text.replace('$', reason).split('\n');
  const stopped = { kind: 'exit', node: 'n0', text: '', status: 1, ...stderrAtExit(stderr) } as const;
  expect(exitReason({ ...traceOf([]), stopped })).toBe(`“${reason}”`);
});

describe('a node that handles 20 messages a second and forwards every write that it receives', () => {
  /** If `answersReads` is false, a read waits forever, as it does behind a long backlog. */
  const forwarding =
    (answersReads: boolean): Node =>
    ({ others, tell, clock }) => {
      let sum = 0;
      let backlog = Promise.resolve();
      return async ({ type, delta, message }, src) => {
        if (type === 'read') return answersReads ? { type: 'read_ok', value: sum } : undefined;
        await (backlog = backlog.then(() => pause(clock, 50)));
        sum += Number(delta);
        for (const other of others) tell(other, { type, delta, message });
        return src.startsWith('c') ? { type: `${String(type)}_ok` } : undefined;
      };
    };

  test.each([
    ['counts too much', '4', 'add n0', true, 'passed-on'],
    ['times out as a counter', '4', 'add n0', false, 'never-stops'],
    ['times out as a broadcast', '3b', 'broadcast n0', false, 'never-stops'],
  ])(
    'is diagnosed as forwarding too much if it %s, even with an unrelated error on its stderr',
    async (_, stage, plan, answersReads, id) => {
      const { cause } = await foundOn(stage, plan, erring(forwarding(answersReads), 'KeyError: msg_id'));
      expect(cause).toMatchObject({ id, remedy: expect.not.stringContaining('Fix that error') });
    },
  );
});

describe('nodes that send their values again and again from a timer are not diagnosed as forwarding forever', () => {
  /** Sends each value to all other nodes every 200 ms, and does not answer client requests of the type `unanswered`. */
  const resending =
    (gossipType: string, unanswered: string): Node =>
    ({ others, tell, clock }) => {
      const values = new Set<unknown>();
      const gossip = (): void => {
        for (const message of values) for (const other of others) tell(other, { type: gossipType, message });
        clock.after(200, gossip);
      };
      gossip();
      return ({ type, message }, src) => {
        if (message !== undefined) values.add(message);
        if (type === unanswered || !src.startsWith('c')) return undefined;
        return type === 'read' ? { type: 'read_ok', messages: [...values] } : { type: 'broadcast_ok' };
      };
    };

  test.each([
    ['gossip', 'broadcast'],
    ['gossip', 'read'],
    ['broadcast', 'broadcast'],
  ])('if they send them as %s, and never answer a %s', async (gossipType, unanswered) => {
    const found = await foundIn('3b', 'broadcast n0', resending(gossipType, unanswered));
    expect(found.operation).toMatchObject({ f: unanswered, failure: { kind: 'timeout' } });
    expect(found.cause?.id).not.toBe('never-stops');
  });

  test('if they send them as broadcast, and reply to a read without in_reply_to', async () => {
    const node: Node = (ports) => {
      const handle = resending('broadcast', 'read')(ports);
      return (body, src) => {
        if (body['type'] === 'read') ports.tell(src, { type: 'read_ok', messages: [] });
        return handle(body, src);
      };
    };
    expect((await foundIn('3b', 'broadcast n0', node)).cause?.id).toBe('reply-without-in-reply-to');
  });
});

test('nodes that resend adds from a timer, and count one copy from each sender, are diagnosed as told-twice', async () => {
  expect((await foundIn('4', 'add n0', countsEachCopy)).cause?.id).toBe('told-twice');
});

test('a node that resends its own adds from a timer, also to itself, is not diagnosed as forwarding them', async () => {
  const resending: Node = ({ node, others, tell, clock }) => {
    let sum = 0;
    const resend = (delta: unknown): void => {
      for (const each of [node, ...others]) tell(each, { type: 'add', delta });
      clock.after(20, () => resend(delta));
    };
    return ({ type, delta }, src) => {
      if (type === 'read') return { type: 'read_ok', value: sum };
      if (src.startsWith('c')) resend(delta);
      else sum += Number(delta);
      return src.startsWith('c') ? { type: 'add_ok' } : undefined;
    };
  };
  expect((await foundIn('4', 'add n0', resending)).cause?.id).not.toBe('passed-on');
});

test('nodes that pass an add back and forth without ever acknowledging it are diagnosed as never-stops', async () => {
  const chained: Node =
    ({ node, ask, clock }) =>
    async ({ type, delta }) => {
      await pause(clock, 1);
      void ask(node === 'n0' ? 'n1' : 'n0', { type, delta });
      return undefined;
    };
  expect((await foundIn('4', 'add n0', chained)).cause?.id).toBe('never-stops');
});

test.each<[string, (ports: Ports, other: string, message: unknown) => Promise<unknown>]>([
  ['retry a request that gets no reply', ({ ask }, other, message) => ask(other, { type: 'tell', message })],
  [
    'gossip from a timer',
    ({ tell, clock }, other, message) => {
      tell(other, { type: 'tell', values: [message] });
      return pause(clock, 100);
    },
  ],
])('nodes that hang while they %s are not diagnosed as forwarding forever (never-stops)', async (_, send) => {
  const hanging: Node = (ports) => {
    let isKnown = false;
    const repeat = async (other: string): Promise<void> => {
      for (;;) await send(ports, other, 1001);
    };
    return () => {
      if (!isKnown) for (const other of ports.others) void repeat(other);
      isKnown = true;
      return undefined;
    };
  };
  expect((await foundIn('3b', 'broadcast n0', hanging)).cause?.id).not.toBe('never-stops');
});

test.each([
  ['seq-kv', 'init', 'seq-kv replied, but n0 still did not answer'],
  ['n1', 'init', 'n1 did not reply'],
  ['lin-kv', 'topology', 'n0 received topology, and sent read to lin-kv'],
])(
  'a node that waits for %s instead of answering %s is diagnosed as waits-in-init',
  async (dest, type, words) => {
    const hostsOn: HostsOn = () => ({
      hasTimers: false,
      startHost: (src, { onMessage }) => ({
        deliver({ src: client, body }) {
          if (body['type'] === type) onMessage({ src, dest, body: { type: 'read', key: 'a', msg_id: 1 } });
          else if (body['type'] === 'init')
            onMessage({ src, dest: client, body: { type: 'init_ok', in_reply_to: 1 } });
        },
        async kill() {},
        pause() {},
        resume() {},
      }),
    });
    expect((await foundOn('3b', 'broadcast n0', hostsOn)).cause).toMatchObject({
      id: 'waits-in-init',
      evidence: expect.stringContaining(words),
    });
  },
);

test('the evidence says so if a node forwards a request and does not pass the reply on to its client', async () => {
  const node: Node = (ports) => {
    const handle = log({ store: '' })(ports);
    return (body, src) => {
      if (ports.node === 'n0') return handle(body, src);
      ports.tell('n0', body);
      return undefined;
    };
  };
  expect((await foundIn('5b', 'send k1 n1', node)).cause?.evidence).toBe(
    'n1 received the send request, and sent a send message to n0. n0 replied, but n1 did not answer its client.',
  );
});

/** Sends n1 twenty probes, and then sends the value once, in a long message. */
const talkative: Node = (ports) => {
  const handle = broadcast({ tells: () => [] })(ports);
  return (body, src) => {
    if (body['type'] !== 'broadcast') return handle(body, src);
    for (let probe = 1; probe <= 20; probe++) ports.tell('n1', { type: 'probe', probe });
    ports.tell('n1', { type: '<value>', value: body['message'], note: 'long '.repeat(20) });
    return handle(body, src);
  };
};

test('among many messages, the story shows in full the lost message that the cause refers to, and the diagram marks it', async () => {
  const found = await foundIn('3c', 'partition n1, broadcast n0 + wait n0', talkative);
  const { story } = smallestRun(found, ['node']);
  expect(found.cause?.id).toBe('told-once');
  expect(story.join(' ').replaceAll(/ +/g, ' ')).toContain(
    `n0 sends n1 <value> {"value":1001,"note":"${'long '.repeat(20)}"}: lost on the way`,
  );
  expect(story.filter((line) => line.length + 2 > COLUMNS || line.startsWith('until'))).toEqual([]);
  expect(diagramOf(found).filter((row) => Object(row).isCited)).toMatchObject([
    { src: 'n0', dest: 'n1', isLost: true },
    { src: 'n1', body: { type: 'read_ok', value: [] } },
  ]);
  const svg = standalone(smallestPicture(diagramOf(found)));
  expect(svg).toContain('&lt;value&gt; 1001');
  expect(svg).toContain('n1 is cut off from the other nodes');
  expect(svg).toMatch(/^<svg[^>]* width="400"/);
});
