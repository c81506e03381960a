/** Pipes whole fixtures through the real binary with `--store memory`, as a user does. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { streams } from '../../src/common/sim/random.ts';
import {
  add,
  addOk,
  converse,
  init,
  initOk,
  messageFrom,
  read,
  readOk,
  startNode,
  toNode,
} from '../support/process/node-process.ts';
import { run, temporaryDirectory } from '../support/process/program.ts';

const SEED = Number(process.env['FUZZ_SEED'] ?? 1);

/** Returns a random fixture, and the replies of a plain counter that handles one line after the other. */
function randomFixture(workload: string, name: string) {
  const random = streams(SEED)(name);
  const below = (limit: number): number => Math.floor(random.next() * limit);
  const requests = [];
  const replies = [];
  // The longer fixtures span several chunks of input.
  const length = 2 + below(3000);
  const initAt = below(3);
  let value = 0;
  for (let id = 0; id < length + initAt; id++) {
    const delta = below(20) - 5;
    const kinds = [{ type: 'read' }, { type: 'read' }, { type: 'add', delta }, { type: 'add', delta }];
    const body =
      id === initAt
        ? { type: 'init', node_id: 'n1', node_ids: ['n1', 'n2'] }
        : (kinds[below(kinds.length + 1)] ?? { type: 'echo' });
    let reply;
    if (id < initAt) reply = { type: 'error', code: 11 };
    else if (body.type === 'init') reply = { type: 'init_ok' };
    else if (body.type === 'read') reply = { type: 'read_ok', value };
    else if (body.type === 'echo') reply = { type: 'error', code: 10 };
    else if (delta < 0 && workload === 'g-counter') reply = { type: 'error', code: 12 };
    else reply = { type: 'add_ok' };
    if (reply.type === 'add_ok') value += delta;

    const client = `c${below(3)}`;
    const hasId = body.type !== 'add' || below(10) > 0;
    requests.push({ src: client, dest: 'n1', body: { ...body, ...(hasId && { msg_id: id }) } });
    if (hasId) replies.push({ src: 'n1', dest: client, body: { ...reply, in_reply_to: id } });
  }
  return { requests, replies };
}

/** Decodes a reply, and drops the text of an error, which is only meant for people. */
function withoutText(line: string) {
  const message = messageFrom(line);
  return { ...message, body: { ...message.body, text: undefined } };
}

describe('a fixture that is replayed with --store memory', () => {
  test('gets reads that include the adds on earlier lines, and no others', async () => {
    expect(await converse(init(), read(2), add(3, 5), read(4), add(5, 5), read(6))).toEqual([
      initOk,
      readOk(2, 0),
      addOk(3),
      readOk(4, 5),
      addOk(5),
      readOk(6, 10),
    ]);
  });

  test.each([
    ['g-counter', 'per-node'],
    ['g-counter', 'combined'],
    ['pn-counter', 'per-node'],
    ['pn-counter', 'combined'],
  ])(
    'gets the replies of a sequential counter, with --workload %s --counter %s',
    async (workload, counter) => {
      // The shortest deadline shows that the replies do not depend on the speed of the machine.
      const flags = ['--store', 'memory', '--workload', workload, '--counter', counter, '--deadline-ms', '1'];
      for (let round = 0; round < 3; round++) {
        const { requests, replies } = randomFixture(workload, `${workload} ${counter} ${round}`);
        const node = startNode(...flags);
        node.send(...requests);
        expect(await node.end()).toMatchObject({ status: 0, stderr: '' });
        expect(node.unread.map(withoutText), `FUZZ_SEED=${SEED}, round ${round}`).toEqual(replies);
      }
    },
  );
});

test('a node with --store memory answers all queued requests after stdin has ended, even if its combiner is silent', async () => {
  const node = startNode('--store', 'memory', '--counter', 'combined', '--deadline-ms', '1000000');
  node.send(init('n1', ['n0', 'n1']), add(2, 5), read(3), add(4, 1));
  expect((await node.end()).status).toBe(0);
  const replies = node.unread.filter((line) => messageFrom(line).dest === 'c1');
  expect(replies).toEqual([initOk, addOk(2), readOk(3, 5), addOk(4)]);
});

describe('a reader of the output that is slow', () => {
  const reads = (count: number) => Array.from({ length: count }, (_, index) => read(index + 2));

  /** Pipes `input` into the node, and its stdout and stderr into a reader that stalls after the first line. */
  async function readSlowly(input: string, flags = ''): Promise<string[]> {
    const file = join(temporaryDirectory(), 'fixture.jsonl');
    writeFileSync(file, input);
    const script = `bin/g-counter --store memory ${flags} < "$0" 2>&1 | (read -r first; sleep 1; echo "$first"; cat)`;
    const { stdout } = await run('/bin/sh', ['-c', script, file]);
    return stdout.split('\n').slice(0, -1);
  }

  // The replies to 5,000 reads fit into the node's buffer, whereas 30,000 make the node pause its input.
  test.concurrent.each([5000, 30_000])('gets all replies to %d reads', async (count) => {
    const lines = await readSlowly([init(), ...reads(count)].map((each) => JSON.stringify(each)).join('\n'));
    expect(lines).toHaveLength(count + 1);
    expect(lines.at(-1)).toBe(readOk(count + 1, 0));
  });

  test.concurrent('gets all lines that --verbose writes to stderr', async () => {
    const lines = await readSlowly('oops\n'.repeat(5000), '--verbose');
    expect(lines.filter((line) => line.startsWith('dropped a line'))).toHaveLength(5000);
    expect(lines.at(-1)).toContain('ignored 5000 lines in total');
  });

  test('does not keep the node from exiting at a signal', async () => {
    const node = startNode('--store', 'memory');
    node.child.stdout?.pause();
    // An error reply repeats the type of its request, so this reply is larger than the buffer of any pipe.
    node.send(init(), toNode({ type: 'x'.repeat(8_000_000), msg_id: 2 }));
    node.child.stdin?.end();
    await once(node.child.stdin ?? node.child, 'finish');
    const exited = once(node.child, 'exit');
    node.signal('SIGTERM');
    expect(await exited).toEqual([0, null]);
    node.child.stdout?.resume();
  });
});
