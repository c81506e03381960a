/** Tests how replies are matched to requests, in virtual time. */
import { expect, test } from 'vitest';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { Rpc } from '../../src/node/rpc.ts';

function setUp() {
  const clock = new VirtualClock();
  const ids: number[] = [];
  const rpc = new Rpc((_, body) => void ids.push(Number(body.msg_id)), 7, clock, 1000);
  const reply = (id: number | undefined, value: unknown, src = 'seq-kv'): void =>
    rpc.receive(id ?? NaN, { src, body: { value } });
  return { clock, rpc, ids, reply, call: () => rpc.call('seq-kv', { type: 'read' }) };
}

test('each call gets the reply with its own message id, and the ids count up', async () => {
  const { ids, reply, call } = setUp();
  const calls = [call(), call()];
  reply(ids[1], 'second');
  reply(ids[0], 'first');
  expect([ids, await Promise.all(calls)]).toEqual([
    [7, 8],
    [{ value: 'first' }, { value: 'second' }],
  ]);
});

test('a reply from another sender is ignored', async () => {
  const { ids, reply, call } = setUp();
  const called = call();
  reply(ids[0], 'wrong', 'n2');
  reply(ids[0], 'right');
  expect(await called).toEqual({ value: 'right' });
});

test('a call fails after its timeout, and a later reply is ignored', async () => {
  const { clock, rpc, ids, reply, call } = setUp();
  await expect(clock.run(call())).rejects.toThrow('within 1000 ms');
  reply(ids[0], 'late');
  expect([clock.nowMs(), rpc.hasReply]).toEqual([1000, false]);
});

test('a node counts as unanswered from its first call until its first reply', () => {
  const { rpc, ids, reply, call } = setUp();
  const states = [rpc.isUnanswered];
  void call();
  states.push(rpc.isUnanswered);
  reply(ids[0], 1);
  expect([...states, rpc.isUnanswered]).toEqual([false, true, false]);
});
