/** Tests the warnings that the real binary prints on stderr about a file that is piped into it. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import {
  add,
  addOk,
  init,
  initOk,
  read,
  readOk,
  startNode,
  toNode,
} from '../support/process/node-process.ts';

const messages = [init(), add(2, 5), read(3)];
const lines = messages.map((message) => JSON.stringify(message));
const [initLine = '', addLine = '', readLine = ''] = lines;
const plain = `${lines.join('\n')}\n`;

const ADVICE = /JSON.*; write one JSON message per line, in UTF-8$/;

async function replay(input: string | Buffer, args = ['--store', 'memory']) {
  const node = startNode(...args);
  node.child.stdin?.write(input);
  const { status, stderr } = await node.end();
  expect(status).toBe(0);
  return { replies: node.unread, warnings: stderr.split('\n').slice(0, -1) };
}

test.each([
  ['a byte order mark', `\ufeff${plain}`],
  ['CRLF', plain.replaceAll('\n', '\r\n')],
  ['no newline at its end', plain.trimEnd()],
  ['comments and blank lines', `# a comment\n\n${lines.join('\n  \n  # another\n')}\n`],
])('a file with %s is replayed without a warning', async (_, input) => {
  expect(await replay(input)).toEqual({ replies: [initOk, addOk(2), readOk(3, 5)], warnings: [] });
});

describe('a line that is not a message', () => {
  test.each([
    ['a missing comma', addLine.replace(',', ' '), ADVICE],
    ['a missing brace', addLine.slice(0, -1), ADVICE],
    ['two messages', addLine + addLine, ADVICE],
    ['a timestamp before it', `2026-01-02 03:04:05 Received ${addLine}`, ADVICE],
    ['only a body', '{"type":"add","delta":5}', /needs the strings "src" and "dest"/],
    ['a list of messages', `[${addLine}]`, /needs the strings "src" and "dest"/],
    ['terminal escapes', '\u001b[31mred', /^\P{Cc}*$/u],
  ])(
    'a line that is not a message is skipped, with a warning that gives its line number and the cause: %s',
    async (_, line, cause) => {
      const { replies, warnings } = await replay(`${initLine}\r\n\r\n${line}\r\n${readLine}`);
      expect(replies).toEqual([initOk, readOk(3, 0)]);
      expect(warnings).toEqual([expect.stringMatching(/^g-counter: ignored line 3: /)]);
      expect(warnings[0]).toMatch(cause);
    },
  );

  test('a line that is not a message gets its own warning only the first five times, and a final warning gives the total', async () => {
    const { replies, warnings } = await replay(`${'oops\n'.repeat(20_000)}${plain}`);
    expect(replies).toEqual([initOk, addOk(2), readOk(3, 5)]);
    expect(warnings).toHaveLength(6);
    expect(warnings.at(-1)).toContain('ignored 20000 lines in total');
  });

  test('a line that is not a message does not crash the node if stderr is closed', async () => {
    const node = startNode('--store', 'memory');
    node.child.stderr?.destroy();
    node.send('oops\n', ...messages);
    expect((await node.end()).status).toBe(0);
    expect(node.unread).toEqual([initOk, addOk(2), readOk(3, 5)]);
  });
});

test('requests whose msg_id is a string get no reply, and cause a single warning', async () => {
  expect(await replay(plain.replaceAll(/"msg_id":(\d)/g, '"msg_id":"$1"'))).toEqual({
    replies: [],
    warnings: [expect.stringContaining('line 1: msg_id must be an integer')],
  });
});

test('the warning about a msg_id that is too large names the limit', async () => {
  const { warnings } = await replay(plain.replace(/"msg_id":\d/, '"msg_id":1799400000123456789'));
  expect(warnings).toContainEqual(expect.stringMatching(/line 1: msg_id .* at most 2\^53 - 1/));
});

describe('a request without a msg_id', () => {
  test.each([
    [
      'a read',
      [init(), toNode({ type: 'read' }), toNode({ type: 'read' })],
      'line 2: this read has no msg_id',
    ],
    ['a read whose id is null', [init(), toNode({ type: 'read', msg_id: null })], 'line 2: this read has no'],
    ['an init', [toNode({ ...init().body, msg_id: undefined })], 'line 1: this init has no msg_id'],
  ])(
    'a request without a msg_id gets one warning if it is %s, because only the reply would show its result',
    async (_, sent, warning) => {
      const { warnings } = await replay(sent.map((message) => JSON.stringify(message)).join('\n'));
      expect(warnings).toEqual([expect.stringContaining(warning)]);
    },
  );

  test('a request without a msg_id gets no warning if it is an add, because a later read shows its result', async () => {
    const silentAdd = JSON.stringify(toNode({ type: 'add', delta: 5 }));
    expect(await replay(`${initLine}\n${silentAdd}\n${readLine}\n`)).toEqual({
      replies: [initOk, readOk(3, 5)],
      warnings: [],
    });
  });
});

describe('a request with an in_reply_to', () => {
  const withReplyId = (id: unknown, from: number): string =>
    messages
      .map((message, index) =>
        JSON.stringify(index < from ? message : { ...message, body: { ...message.body, in_reply_to: id } }),
      )
      .join('\n');

  test.each([
    ['init', 0, 0, []],
    ['add', 0, 1, [initOk]],
    ['read', 7, 2, [initOk, addOk(2)]],
  ])(
    'a request with an in_reply_to is ignored, and only the first one gets a warning: %s with the id %i',
    async (type, id, from, replies) => {
      expect(await replay(withReplyId(id, from))).toEqual({
        replies,
        warnings: [
          expect.stringMatching(`line ${from + 1}: this ${type} has an in_reply_to.*remove that field`),
        ],
      });
    },
  );

  test.each([null, '0'])(
    'a request with an in_reply_to is answered without a warning if that field is %j',
    async (id) => {
      expect(await replay(withReplyId(id, 0))).toEqual({
        replies: [initOk, addOk(2), readOk(3, 5)],
        warnings: [],
      });
    },
  );
});

test.each([
  ['pretty-printed messages', JSON.stringify(init(), undefined, 2)],
  ['UTF-16', Buffer.from(`\ufeff${plain}`, 'utf16le')],
])('a file with %s gets no replies, and a warning that says what to write instead', async (_, input) => {
  const { replies, warnings } = await replay(input);
  expect(replies).toEqual([]);
  expect(warnings[0]).toMatch(ADVICE);
});

describe('input that contains messages from the node itself', () => {
  test.each([
    ['restart.jsonl', ['--store', 'memory'], 'replay FILE'],
    ['restart.jsonl', [], 'replay FILE'],
    ['combined.jsonl', ['--store', 'memory'], 'replay FILE -- --counter combined'],
  ])(
    "input that contains the node's own messages gets one warning: %s with the arguments %j needs %s",
    async (file, args, command) => {
      const { warnings } = await replay(readFileSync(`test/fixtures/${file}`), args);
      expect(warnings).toEqual([expect.stringMatching(`line \\d+: .* g-counter-workbench ${command}$`)]);
    },
  );

  test("input that contains the node's own messages gets no warning if those are only replies, which the node ignores", async () => {
    expect((await replay(readFileSync('test/fixtures/challenge.jsonl'))).warnings).toEqual([]);
  });

  test("input that contains the node's own messages gets no warning for a request that the node has addressed to itself", async () => {
    const toItself = JSON.stringify({ ...read(2), src: 'n1', dest: 'n1' });
    expect((await replay(`${initLine}\n${toItself}\n`)).warnings).toEqual([]);
  });
});

test('an add without a delta gets an error that says so', async () => {
  const { replies } = await replay(`${initLine}\n${JSON.stringify(toNode({ type: 'add', msg_id: 2 }))}\n`);
  expect(replies[1]).toContain('"code":12,"text":"an add needs a delta"');
});

describe('at the end of stdin', () => {
  test.each([
    [[], 'seq-kv'],
    [['--store', 'lin-kv'], 'lin-kv'],
    [['--counter', 'combined'], 'seq-kv'],
  ])(
    'with the arguments %j, one warning says that %s never answered, and suggests --store memory or the replay command',
    async (args, store) => {
      expect((await replay(plain, args)).warnings).toEqual([
        expect.stringMatching(`${store} never answered.*--store memory.*g-counter-workbench replay`),
      ]);
    },
  );

  test('the warning that seq-kv never answered also appears if the input has recorded replies, whose ids belong to another process', async () => {
    const { warnings } = await replay(readFileSync('test/fixtures/maelstrom-run.jsonl'), []);
    expect(warnings).toEqual([expect.stringContaining('seq-kv never answered')]);
  });

  test('there is no warning about the store if the node never sent it a request', async () => {
    expect(await replay(`${initLine}\n`, [])).toEqual({ replies: [initOk], warnings: [] });
  });
});
