/** Tests how the real binary treats lines at and beyond its limits. */
import { expect, test } from 'vitest';
import { MAX_DEPTH } from '../../src/common/runtime/json.ts';
import { MAX_LINE_CHARS } from '../../src/common/runtime/lines.ts';
import {
  addOk,
  init,
  initOk,
  read,
  readOk,
  replyTo,
  startNode,
  toNode,
} from '../support/process/node-process.ts';

/** Returns an add of 5 with the JSON text `extra` in a field that the node ignores. */
const addWith = (extra: string): string =>
  `{"src":"c1","dest":"n1","body":{"type":"add","msg_id":2,"delta":5,"extra":${extra}}}`;
const addOfLength = (length: number): string => addWith(`"${'x'.repeat(length - addWith('""').length)}"`);
const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
/** The message and its body are the first two levels. */
const addOfDepth = (depth: number): string => addWith(nested(depth - 2));

/** Sends `line` between an init and a read. */
async function replay(line: string, lineEnd = '\n') {
  const node = startNode('--store', 'memory');
  node.send([JSON.stringify(init()), line, JSON.stringify(read(3)), ''].join(lineEnd));
  const { status, stderr } = await node.end();
  return { status, replies: node.unread, stderr };
}

const COUNTED = { status: 0, replies: [initOk, addOk(2), readOk(3, 5)], stderr: '' };
const TOO_LONG = 'longer than the limit of 10000000 characters';
const TOO_DEEP = 'nested deeper than the limit of 1000 levels';

test.each([
  ['has the greatest length', () => addOfLength(MAX_LINE_CHARS)],
  ['has the greatest depth', () => addOfDepth(MAX_DEPTH)],
  ['has many lists side by side', () => addWith(`[${'[],'.repeat(5000)}[]]`)],
  ['has many brackets in a string', () => addWith(`"\\"${'['.repeat(5000)}"`)],
])('the node counts an add whose line %s', async (_, line) => {
  expect(await replay(line())).toEqual(COUNTED);
});

test.each([
  ['is one character too long', () => addOfLength(MAX_LINE_CHARS + 1), TOO_LONG],
  ['is far too long', () => addOfLength(2 * MAX_LINE_CHARS), TOO_LONG],
  ['begins with too many spaces', () => ' '.repeat(2 * MAX_LINE_CHARS), TOO_LONG],
  ['is one level too deep', () => addOfDepth(MAX_DEPTH + 1), TOO_DEEP],
  ['only opens brackets', () => '['.repeat(100_000), TOO_DEEP],
])('the node skips a line that %s, names the limit, and goes on', async (_, line, limit) => {
  expect(await replay(line())).toEqual({
    status: 0,
    replies: [initOk, readOk(3, 0)],
    stderr: `g-counter: ignored line 2: it is ${limit}\n`,
  });
});

test('the limit for a line does not apply to a whole file whose lines end with a carriage return', async () => {
  const comments = `#${'x'.repeat(999)}\r`.repeat(MAX_LINE_CHARS / 900);
  expect(await replay(comments + addWith('0'), '\r')).toEqual(COUNTED);
});

const LONG = 'x'.repeat(10_000);

test.each([
  ['delta', { type: 'add', delta: LONG, msg_id: 2 }],
  ['type', { type: LONG, msg_id: 2 }],
])('an error reply quotes only the beginning of a long %s', async (_, body) => {
  const { replies } = await replay(JSON.stringify(toNode(body)));
  expect(replies[1]).toMatch(/[^x]x{99,100}…/);
});

test("the log quotes only the beginning of a store's unexpected reply", async () => {
  const node = startNode('--verbose');
  node.send(init(), read(2));
  await node.next();
  node.send(replyTo(await node.next(), { type: LONG }));
  await node.next();
  expect((await node.end()).stderr).toMatch(/replied to write with \{"type":"x{1,100}…/);
});
