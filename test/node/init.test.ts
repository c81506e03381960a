/** Tests the `init` message against the real binary. */
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/common/runtime/json.ts';
import { LinearizableKv } from '../../src/workbench/run/services.ts';
import {
  add,
  converse,
  errorCode,
  init,
  initOk,
  read,
  readOk,
  startNode,
  told,
  toNode,
} from '../support/process/node-process.ts';

describe('the init message', () => {
  test('is answered with an init_ok that has no extra fields', async () => {
    expect(await converse(init())).toEqual([initOk]);
  });

  test.each([
    ['\ufeff ', '\n'],
    ['\n\ufeff', '\r\n'],
  ])(
    'is accepted with a byte order mark and whitespace around it: %j before and %j after',
    async (before, after) => {
      expect(await converse(`${before}${JSON.stringify(init())}${after}`)).toEqual([initOk]);
    },
  );

  test('is acknowledged again if it is repeated, and does not reset the counter', async () => {
    const again = toNode({ type: 'init', msg_id: 3, node_id: 'n1', node_ids: ['n1'] });
    const lines = await converse(init(), add(2, 7), again, read(4));
    expect(lines).toHaveLength(4);
    expect(lines).toContain('{"src":"n1","dest":"c1","body":{"type":"init_ok","in_reply_to":3}}');
    expect(lines).toContain(readOk(4, 7));
  });

  test('fails with error 12 (malformed request) if it is repeated with a different node id', async () => {
    const other = toNode({ type: 'init', msg_id: 3, node_id: 'n2', node_ids: ['n1', 'n2'] });
    const lines = await converse(init(), other, read(4));
    expect(errorCode(lines[1])).toBe(12);
    expect(lines[2]).toBe(readOk(4, 0));
  });

  test('fails with error 12 (malformed request) if node_id or node_ids is invalid, and a valid init still works afterwards', async () => {
    const bad = [
      {},
      { node_id: 'n1' },
      { node_ids: ['n1'] },
      { node_id: 7, node_ids: [7] },
      { node_id: 'n1', node_ids: 'n1' },
      { node_id: 'n1', node_ids: ['n2', null] },
      { node_id: 'n1', node_ids: ['n1', null] },
      { node_id: 'n1', node_ids: ['n2'] },
    ];
    const lines = await converse(
      ...bad.map((fields, n) => toNode({ type: 'init', msg_id: n + 10, ...fields })),
      init(),
      read(2),
    );
    expect(lines.slice(0, bad.length).map(told)).toEqual(bad.map((_, n) => [n + 10, 12]));
    expect(lines.slice(bad.length)).toEqual([initOk, readOk(2, 0)]);
  });

  test('must come first: an earlier request fails with error 11 (temporarily unavailable) and has no effect', async () => {
    const lines = await converse(add(5, 1), init(), read(2));
    expect(errorCode(lines[0])).toBe(11);
    expect(parseJson(lines[0] ?? '')).toMatchObject({ src: 'n1', dest: 'c1', body: { in_reply_to: 5 } });
    expect(lines.slice(1)).toEqual([initOk, readOk(2, 0)]);
  });

  test.each(['', '__proto__', `ノード🦀 with "quotes" and \\${'a'.repeat(1000)}`])(
    'accepts any string as the node id, and the node then adds and reads correctly: %j',
    async (nodeId) => {
      const node = startNode();
      const store = new LinearizableKv();
      node.send(init(nodeId, ['other', nodeId]), add(2, 3));
      expect(await node.next()).toEqual({
        src: nodeId,
        dest: 'c1',
        body: { type: 'init_ok', in_reply_to: 1 },
      });
      expect((await node.nextToClient(store)).body).toEqual({ type: 'add_ok', in_reply_to: 2 });
      node.send(read(3));
      expect((await node.nextToClient(store)).body).toEqual({ type: 'read_ok', value: 3, in_reply_to: 3 });
    },
  );
});
