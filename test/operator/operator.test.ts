/** An operator's steps lose no increment and count none twice; test/operator/main.ts plays longer ones. */
import { describe, expect, test } from 'vitest';
import { decodeRequest } from '../../src/server/cluster/messages.ts';
import { RpcError, type Transport } from '../../src/server/cluster/peer-rpc.ts';
import { type CreatePeer, shippedPeer, simulatedKeyring } from '../../src/server/simulation/peers/peer.ts';
import { play } from './play.ts';
import { sequences, stepsFrom } from './steps.ts';

test('every step and every two steps in a row keep each increment exactly once', async () => {
  for (const steps of [...sequences(1), ...sequences(2)]) {
    expect(await play(steps)).toMatchObject({ problem: undefined });
  }
});

/** Steps of the manual, as it tells operators to take them. */
describe('the manual', () => {
  test.each([
    ['moving a server', 'move a'],
    ['moving a server without a stop', 'wipe c, remove a, stop a'],
    ['upgrading one server after the other', 'stop a, start a, stop b, start b, stop c, start c'],
    ['replacing a lost disk', 'kill a, wipe a'],
    ['restoring a backup', 'kill a, restore a'],
    ['rolling a volume back', 'stop a, rollback a'],
    ['rolling a volume back while addresses change hands', 'swap a, rollback-reuse b, rollback-swap c'],
    ['stopping a server that has not noticed a swap of its peers', 'swap a, hang b, stop-cut-off c'],
    ['removing a server that has just swapped its address', 'move a, swap b, remove c'],
    ['bringing a removed server back', 'remove a, stop a, start a, register a'],
  ])('keeps each increment exactly once while %s', async (_, steps) => {
    expect(await play(stepsFrom(steps))).toMatchObject({ problem: undefined });
  });
});

/** The shipped server with one thing done at another time, and steps that show it. */
const bugs: Readonly<Record<string, readonly [steps: string, createPeer: CreatePeer]>> = {
  'serves before it has compared its counters': [
    'wipe a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      return Object.defineProperty(peer, 'state', { value: 'serving' });
    },
  ],
  'leaves before its requests have ended': [
    'stop a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      const { cluster, store } = peer;
      peer.stop = async (endRequests) => {
        cluster.stop();
        await endRequests();
        await store.close();
      };
      return peer;
    },
  ],
  'closes its store before it hands over': [
    'stop-cut-off a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      const { cluster, store } = peer;
      peer.stop = async (endRequests) => {
        await endRequests();
        await store.close();
        cluster.stop();
      };
      return peer;
    },
  ],
  'goes on counting when it has been removed': [
    'remove a, wipe a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      Object.defineProperty(peer.store, 'refusal', { get: () => undefined, set: () => {} });
      return peer;
    },
  ],
  'keeps its replica id when no peer answers': [
    'rollback a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      peer.store.renewReplicaId = () => Promise.resolve();
      return peer;
    },
  ],
  'gives up at once on peers that seem dead': [
    'stop-cut-off a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      const handOver = peer.cluster.handOver.bind(peer.cluster);
      peer.cluster.handOver = () => handOver(ports.clock.nowMs() + 1000);
      return peer;
    },
  ],
  'is removed before it has handed over': ['remove a', removedAtOnce()],
};

/** From its removal on, a server exchanges no counters with others. */
function removedAtOnce(): CreatePeer {
  const removed = new Set<string>();
  return async (ports) => {
    const { transport } = ports;
    const send: Transport['send'] = (address, signed, timeoutMs) => {
      const { body } = decodeRequest(simulatedKeyring.verify('request', '', signed) ?? '');
      const isLate = removed.has(address) || removed.has(ports.at);
      if (isLate && ['update', 'compare', 'exchange', 'list'].includes(body.type)) {
        return Promise.reject(new RpcError('it has been removed'));
      }
      return transport.send(address, signed, timeoutMs);
    };
    const peer = await shippedPeer({ ...ports, transport: { send } });
    const remove = peer.cluster.remove.bind(peer.cluster);
    peer.cluster.remove = (address) => {
      removed.add(address);
      return remove(address);
    };
    return peer;
  };
}

test.each(Object.entries(bugs))('a server that %s is found', async (_, [steps, createPeer]) => {
  expect((await play(stepsFrom(steps), createPeer)).problem).toBeDefined();
});
