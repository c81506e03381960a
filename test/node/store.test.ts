/** Tests the real binary's messages to and from `seq-kv`. The tests act as both the clients and the store. */
import { expect, test } from 'vitest';
import { nodeFlags } from '../../src/node/options.ts';
import type { Message } from '../../src/common/message.ts';
import { parseJson } from '../../src/common/runtime/json.ts';
import { LinearizableKv } from '../../src/workbench/run/services.ts';
import {
  add,
  addOk,
  init,
  read,
  readOk,
  replyTo,
  startNode,
  toNode,
} from '../support/process/node-process.ts';

test('adds and reads stay correct if every reply of the store is delivered twice', async () => {
  const node = startNode();
  const store = new LinearizableKv();
  node.send(init('n1', ['n1', 'n2']));
  await node.nextToClient(store);
  for (let id = 2; id < 40; id += 2) {
    node.send(add(id, 1));
    expect(await node.nextToClient(store, 2)).toEqual(parseJson(addOk(id)));
    node.send(read(id + 1));
    expect(await node.nextToClient(store, 2)).toEqual(parseJson(readOk(id + 1, id / 2)));
  }
});

test('the node ignores replies that are repeated, come from the wrong sender, or match no open request', async () => {
  const node = startNode();
  const store = new LinearizableKv();
  node.send(
    init(),
    toNode({ type: 'write_ok', in_reply_to: 0 }),
    toNode({ type: 'read_ok', in_reply_to: 12345, value: 9 }),
  );
  await node.nextToClient(store);
  node.send(read(2));
  const barrier = await node.next();
  node.send({ src: 'n2', dest: 'n1', body: { type: 'write_ok', in_reply_to: barrier.body['msg_id'] } });
  node.send(replyTo(barrier, { type: 'write_ok' }));
  const readOwn = await node.next();
  expect(readOwn.body['type']).toBe('read');
  node.send({ ...replyTo(readOwn, { type: 'read_ok', value: 7 }), src: 'n2' });
  node.send(replyTo(barrier, { type: 'read_ok', value: 9 }), replyTo(readOwn, { type: 'read_ok', value: 3 }));
  expect(await node.next()).toEqual(parseJson(readOk(2, 3)));
  node.send(replyTo(readOwn, { type: 'read_ok', value: 8 }), read(3));
  expect((await node.next()).body['type']).toBe('write');
});

test('the msg_ids that the node sends are integers and never repeat, even across restarts', async () => {
  const ids: unknown[] = [];
  for (let incarnation = 0; incarnation < 3; incarnation++) {
    const node = startNode();
    node.send(init());
    await node.next();
    for (let id = 2; id < 12; id++) {
      node.send(read(id));
      for (;;) {
        const message = await node.next();
        if (message.dest === 'c1') break;
        ids.push(message.body['msg_id']);
        node.send(
          replyTo(message, { type: message.body['type'] === 'read' ? 'read_ok' : 'write_ok', value: 1 }),
        );
      }
    }
  }
  expect(ids.length).toBeGreaterThanOrEqual(60);
  expect(ids.every((id) => Number.isSafeInteger(id))).toBe(true);
  expect(new Set(ids).size).toBe(ids.length);
});

// The next tests wait for a deadline to pass, so they run at the same time.
test.concurrent('requests fail while the store does not respond, and succeed once it responds again', async () => {
  const node = startNode('--rpc-timeout-ms', '100', '--deadline-ms', '2000');
  const store = new LinearizableKv();
  node.send(init());
  await node.next();
  node.send(add(2, 5), read(3));
  const errors = [];
  while (errors.length < 2) {
    const message = await node.next();
    if (message.dest === 'c1') errors.push(message.body['type']);
  }
  expect(errors).toEqual(['error', 'error']);
  node.send(add(4, 1));
  expect((await node.nextToClient(store)).body).toEqual({ type: 'add_ok', in_reply_to: 4 });
});

test.concurrent.each([true, false])(
  'an add whose compare-and-swap gets no reply fails with the indefinite error 0, and counts at most once (the store has applied it: %s)',
  async (happened) => {
    const node = startNode('--deadline-ms', '1500', '--rpc-timeout-ms', '50');
    const store = new LinearizableKv();
    node.send(init(), add(2, 1));
    await node.next();
    await node.nextToClient(store);
    node.send(add(3, 5));
    let reply: Message | undefined;
    while (reply === undefined) {
      const message = await node.next();
      if (message.dest === 'c1') reply = message;
      else if (happened) store.handle('n1', message.body);
    }
    expect(reply.body).toMatchObject({ type: 'error', code: 0, in_reply_to: 3 });
    node.send(add(4, 10));
    expect((await node.nextToClient(store)).body).toEqual({ type: 'add_ok', in_reply_to: 4 });
    node.send(read(5));
    // The unconfirmed add may still take effect, because the node retries its CAS.
    const { value } = (await node.nextToClient(store)).body;
    expect(happened ? [16] : [11, 16]).toContain(value);
  },
);

test('the default deadline of a request is shorter than the 5 s after which a Maelstrom client gives up', () => {
  expect(nodeFlags.deadlineMs.absent).toBeLessThan(5000);
});

test('the node accepts a reply that arrives after it has retried the request, and prints nothing to stderr', async () => {
  const node = startNode('--rpc-timeout-ms', '20');
  node.send(init('n1', ['n1', 'n2']), read(2));
  await node.next();
  const [first, second] = [await node.next(), await node.next()];
  expect([first.body['type'], second.body['type']]).toEqual(['write', 'write']);
  // Until the read has succeeded, only the first attempt at the barrier gets a reply.
  node.send(replyTo(first, { type: 'write_ok' }));
  let message = await node.next();
  while (message.dest !== 'c1') {
    if (message.body['type'] === 'read') node.send(replyTo(message, { type: 'read_ok', value: 4 }));
    message = await node.next();
  }
  expect(message).toEqual(parseJson(readOk(2, 8)));
  node.send(replyTo(second, { type: 'write_ok' }));
  expect((await node.end()).stderr).toBe('');
});

test('adds and reads fail, and leave the key unchanged, if the key of the node holds something other than a total', async () => {
  for (const junk of ['banana', -1, 2 ** 53]) {
    const node = startNode();
    const store = new LinearizableKv();
    store.handle('another client', { type: 'write', key: 'counter-n1', value: junk });
    node.send(init(), add(2, 5));
    await node.next();
    const failure = await node.nextToClient(store);
    expect(failure.body).toMatchObject({ type: 'error', code: 14, in_reply_to: 2 });
    node.send(read(3));
    expect((await node.nextToClient(store)).body).toMatchObject({ type: 'error', in_reply_to: 3 });
    expect(store.handle('another client', { type: 'read', key: 'counter-n1' })?.['value']).toEqual(junk);
  }
});

test('a restarted node continues from the total that it stored before the restart', async () => {
  const store = new LinearizableKv();
  for (let incarnation = 1; incarnation <= 2; incarnation++) {
    const node = startNode();
    node.send(init(), add(2, 5));
    await node.next();
    expect((await node.nextToClient(store)).body['type']).toBe('add_ok');
    node.send(read(3));
    expect((await node.nextToClient(store)).body['value']).toBe(5 * incarnation);
  }
});

test('with --store lin-kv, the node sends its requests to lin-kv', async () => {
  const node = startNode('--store', 'lin-kv');
  node.send(init(), read(2));
  await node.next();
  expect((await node.next()).dest).toBe('lin-kv');
});
