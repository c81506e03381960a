/**
 * Checks that an operator's steps lose no increment and count none twice. test/server/system/operator/main.ts runs longer sequences.
 */
import { describe, expect, test } from 'vitest';
import { decodeRequest } from '../../../../src/server/cluster/messages.ts';
import { RpcError, type Transport } from '../../../../src/server/cluster/peer-rpc.ts';
import {
  type CreatePeer,
  shippedPeer,
  simulatedKeyring,
} from '../../../../src/server/simulation/peers/peer.ts';
import { scaledSample } from '../../../support/suite.ts';
import { play } from './play.ts';
import { sequences, stepsFrom } from './steps.ts';

test('no increment is lost or counted twice in sequences of one or two operator steps, such as stop, wipe or remove', async () => {
  for (const steps of [...sequences(1), ...scaledSample([...sequences(2)])]) {
    expect(await play(steps)).toMatchObject({ problem: undefined });
  }
});

/** Each sequence follows the instructions that the manual gives to operators. */
describe('a simulated cluster whose operator follows the manual', () => {
  test.each([
    ['moving a server', 'move a'],
    ['moving a server without a stop', 'wipe c, remove a, stop a'],
    ['upgrading one server after the other', 'stop a, start a, stop b, start b, stop c, start c'],
    ['replacing a lost disk', 'kill a, wipe a'],
    ['restoring a backup', 'kill a, restore a'],
    ['rolling a volume back to a snapshot', 'stop a, rollback a'],
    [
      'rolling volumes back while servers take over the addresses of others',
      'swap a, rollback-reuse b, rollback-swap c',
    ],
    [
      'stopping a server that has not noticed that its peers have swapped addresses',
      'swap a, hang b, stop-cut-off c',
    ],
    ['removing a server that has just swapped addresses with another', 'move a, swap b, remove c'],
    ['bringing a removed server back', 'remove a, stop a, start a, register a'],
  ])('counts each increment exactly once while %s', async (_, steps) => {
    expect(await play(stepsFrom(steps))).toMatchObject({ problem: undefined });
  });
});

/** Planted bugs. Each changes one thing in the real server, and comes with the steps that reveal the bug. */
const bugs: Readonly<Record<string, readonly [steps: string, createPeer: CreatePeer]>> = {
  'serves before it has compared its counters with its peers': [
    'wipe a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      return Object.defineProperty(peer, 'state', { value: 'serving' });
    },
  ],
  'leaves the cluster before its requests have ended': [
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
  'closes its store without handing its counts over to its peers': [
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
  'keeps accepting increments after it has been removed': [
    'remove a, wipe a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      Object.defineProperty(peer.store, 'refusal', { get: () => undefined, set: () => {} });
      return peer;
    },
  ],
  'keeps its replica id after a rollback although no peer answers': [
    'rollback a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      peer.store.renewReplicaId = () => Promise.resolve();
      return peer;
    },
  ],
  'gives up its handover after one second if its peers seem to be down': [
    'stop-cut-off a',
    async (ports) => {
      const peer = await shippedPeer(ports);
      const handOver = peer.cluster.handOver.bind(peer.cluster);
      peer.cluster.handOver = () => handOver(ports.clock.nowMs() + 1000);
      return peer;
    },
  ],
  'is cut off by its removal before it has handed over its counts': ['remove a', removedAtOnce()],
};

/** Creates servers that exchange no counters with a server from the moment at which its removal begins. */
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

test.each(Object.entries(bugs))(
  'the simulation of operator steps detects a planted bug: a server that %s',
  async (_, [steps, createPeer]) => {
    expect((await play(stepsFrom(steps), createPeer)).problem).toBeDefined();
  },
);
