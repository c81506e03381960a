/** Tests what a server concludes about one peer from comparisons, digests and acknowledgments. */
import { describe, expect, test } from 'vitest';
import { LOWER_BOUND } from '../../../src/common/crdt/counter-state.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { MemberTable } from '../../../src/server/cluster/member-table.ts';
import { REMEMBERED, SLICE_COUNTERS } from '../../../src/server/cluster/merkle-index.ts';
import { MerkleTree } from '../../../src/server/cluster/merkle-tree.ts';
import type { RequestBody, ResponseBody } from '../../../src/server/cluster/messages.ts';
import { Replication } from '../../../src/server/cluster/replication.ts';
import { MemoryReplica, Side } from '../../support/cluster/memory-replica.ts';

const REFUSED: ResponseBody = { type: 'refused', why: 'other-boot', message: '' };

function setUp() {
  const clock = new VirtualClock();
  const replica = new MemoryReplica('node-1');
  const other = new Side(new MemoryReplica('node-2'));
  const asked: string[] = [];
  /** A test can replace `intercept`. The peer answers each request for which it returns undefined. */
  const network = {
    intercept: (_body: RequestBody): ResponseBody | undefined => undefined,
    isInstant: false,
  };
  const members = new MemberTable({ clock, maxMembers: 1, onDue: () => {}, onDelete: () => {} });
  const peer = members.add('127.0.0.1:8081', 'configured');
  if (peer === undefined) throw new Error('there is no room for a peer');
  peer.process = { id: 'node-2', bootId: 'first' };
  const replication = new Replication({
    replica,
    clock,
    ask: async ({ process }, body) => {
      asked.push(body.type);
      if (!network.isInstant) await pause(clock, 1);
      return process?.bootId === peer.process?.bootId
        ? (network.intercept(body) ?? other.answer(body))
        : REFUSED;
    },
    onFailure: () => {},
    onCompared: () => {},
  });
  const pass = (ms: number): Promise<void> => clock.run(pause(clock, ms));
  const join = async (): Promise<void> => {
    replication.join(peer, true);
    await pass(100);
    asked.length = 0;
  };
  return { clock, replica, other, peer, replication, network, asked, pass, join };
}

describe('digests', () => {
  test('a server does not report the digest of an empty store before it has built its Merkle index', () => {
    const { replica, replication } = setUp();
    replica.add('likes');
    expect(replication.digest).not.toBe(new MerkleTree().root);
  });

  test('a server that leaves the first comparison to its peer does not start its own while neither has an index', async () => {
    const { peer, replication, asked, pass } = setUp();
    replication.join(peer, false);
    replication.compareWith(peer, replication.digest);
    await pass(100);
    expect(asked).toEqual([]);
  });

  test('an equal digest does not confirm a replica id before a comparison has succeeded', async () => {
    const { peer, replication, network, pass, join } = setUp();
    network.intercept = () => REFUSED;
    await join();
    replication.compareWith(peer, new MerkleTree().root);
    await pass(100);
    expect([...replication.comparedWith]).toEqual([]);
    network.intercept = () => undefined;
    replication.compareWith(peer, new MerkleTree().root);
    await pass(100);
    expect([...replication.comparedWith]).toEqual(['node-2']);
  });

  test('after a complete comparison, an equal digest causes no request, and another digest causes a comparison every 3 s', async () => {
    const { peer, replication, asked, pass, join } = setUp();
    await join();
    for (let seconds = 0; seconds < 10; seconds++) {
      replication.compareWith(peer, replication.digest);
      await pass(1000);
    }
    expect(asked).toEqual([]);
    for (let seconds = 0; seconds < 6; seconds++) {
      replication.compareWith(peer, 'AAAAAAAB');
      await pass(1000);
    }
    expect(asked).toEqual(['compare', 'compare']);
  });
});

describe('a server that is still building its Merkle index', () => {
  const KEYS = Array.from({ length: 2 * SLICE_COUNTERS + 1 }, (_, n) => `key-${n}`);

  test('a server that is still building its Merkle index sends all of its counters in an exchange', async () => {
    const { clock, replica, other, peer, replication, network } = setUp();
    for (const key of KEYS) replica.add(key);
    // The peer has the counters that a partly built index contains, so such an index would look equal to the peer's.
    for (const key of KEYS.toSorted().slice(0, SLICE_COUNTERS))
      other.replica.restore(key, new Map([['node-1', 1]]));
    network.isInstant = true;
    await clock.run(replication.exchange(peer));
    expect(other.replica.counters.size).toBe(KEYS.length);
  });

  test('a server that is still building its Merkle index responds to a comparison only when the index is complete', async () => {
    const { clock, replica, other, peer, replication } = setUp();
    for (const key of KEYS) replica.add(key);
    for (const key of KEYS.toSorted().slice(0, SLICE_COUNTERS))
      other.replica.restore(key, new Map([['node-1', 1]]));
    const digests = other.index.tree.children(0, 0);
    const response = await clock.run(
      replication.handle({ type: 'compare', level: 0, nodes: [0], digests }, peer),
    );
    expect(response).toEqual({ type: 'differ', nodes: expect.arrayContaining([expect.any(Number)]) });
  });
});

test('a server that drops an update only acknowledges it after it has sent `dropped`', async () => {
  const { clock, replica, peer, replication, network } = setUp();
  replica.maxCounters = 0;
  const events: string[] = [];
  network.intercept = ({ type }) => (events.push(type), { type: 'done' });
  const totals = new Map([['likes', new Map([['node-2', 1]])]]);
  await clock.run(replication.handle({ type: 'update', totals }, peer).then(({ type }) => events.push(type)));
  expect(events).toEqual(['dropped', 'done']);
});

test('an update leaves out the lower bound, which may include totals that the peer does not have yet', async () => {
  const { replica, other, pass, join } = setUp();
  await join();
  replica.restore('likes', new Map([[LOWER_BOUND, 10]]));
  replica.add('likes');
  await pass(100);
  expect(other.replica.counters.get('likes')).toMatchObject({ value: 1, lowerBound: 0 });
});

test('a comparison fails if another process takes over the address of the peer', async () => {
  const { clock, replica, peer, replication, network } = setUp();
  replica.add('likes');
  network.intercept = () => void (peer.process = { id: 'node-3', bootId: 'second' });
  await expect(clock.run(replication.exchange(peer))).rejects.toThrow('refused');
});

describe('what a server knows about the counts of a peer', () => {
  test('a server assumes that a peer may lack some of its counts from the moment of a change until the peer has acknowledged the update', async () => {
    const { replica, peer, replication, network, pass, join } = setUp();
    replica.add('likes');
    await join();
    expect(replication.mayLack(peer)).toBe(false);
    network.intercept = () => REFUSED;
    replica.add('likes');
    await pass(1000);
    expect(replication.mayLack(peer)).toBe(true);
    network.intercept = () => undefined;
    await pass(1000);
    expect(replication.mayLack(peer)).toBe(false);
  });

  test('a server assumes that a peer may lack some of its counts if the peer has acknowledged an update, but not a change from while that update was in flight', async () => {
    const { replica, peer, replication, network, pass, join } = setUp();
    await join();
    network.intercept = () => {
      network.intercept = () => REFUSED;
      replica.add('views');
      return undefined;
    };
    replica.add('likes');
    await pass(1000);
    expect(replication.mayLack(peer)).toBe(true);
  });

  test('a server assumes that a peer may lack some of its counts if the server has counted during a comparison, and the update has not arrived', async () => {
    const { clock, replica, peer, replication, network, join } = setUp();
    await join();
    network.intercept = () => (replica.add('likes'), { type: 'differ', nodes: [] });
    await clock.run(replication.exchange(peer));
    expect(replication.mayLack(peer)).toBe(true);
  });

  test.each([false, true])(
    'a server assumes that a peer may lack some of its counts if totals of a third server have arrived since the peer stopped being a peer (after a later exchange: %s)',
    async (isExchanged) => {
      const { clock, replica, peer, replication, join } = setUp();
      replica.add('likes');
      await join();
      replication.leave(peer, false);
      if (isExchanged) await clock.run(replication.exchange(peer));
      expect(replication.mayLack(peer)).toBe(false);
      await replica.merge(new Map([['likes', new Map([['node-3', 1]])]]));
      expect(replication.mayLack(peer)).toBe(true);
    },
  );

  test('a server assumes that a peer may lack some of its counts if the peer refuses a counter in a comparison, even if it does not report that', async () => {
    const { replica, other, peer, replication, join } = setUp();
    replica.add('likes');
    other.replica.maxCounters = 0;
    await join();
    expect(replication.mayLack(peer)).toBe(true);
  });

  test('a server assumes that a peer may lack some of its counts until a comparison has succeeded, even if the peer acknowledges every update', async () => {
    const { replica, peer, replication, pass } = setUp();
    replica.add('likes');
    replication.join(peer, false);
    replica.add('views');
    await pass(1000);
    expect(replication.mayLack(peer)).toBe(true);
  });

  test('a server assumes that a peer may lack some of its counts if the peer has fallen so far behind that the updates skip changes, and the comparison in their place fails', async () => {
    const { replica, other, peer, replication, network, pass, join } = setUp();
    await join();
    network.intercept = ({ type }) => (type === 'compare' ? REFUSED : undefined);
    replica.add('skipped');
    for (let n = 0; n < REMEMBERED; n++) replica.add('likes');
    await pass(1000);
    replica.add('likes');
    await pass(1000);
    expect([other.replica.value('skipped'), replication.mayLack(peer)]).toEqual([0, true]);
  });

  test('a server assumes that a peer may lack some of its counts if the peer reports a dropped update after it has moved to a second address', async () => {
    const { clock, replica, peer, replication, pass, join } = setUp();
    replica.add('likes');
    await join();
    replication.leave(peer, false);
    const moved = { ...peer, address: '127.0.0.2:8081' };
    replication.join(moved, true);
    await pass(100);
    expect(replication.mayLack(moved)).toBe(false);
    await clock.run(replication.handle({ type: 'dropped' }, moved));
    expect(replication.mayLack(moved)).toBe(true);
  });

  test('a server assumes that a peer may lack some of its counts if the peer reports a dropped update during a comparison that began earlier', async () => {
    const { clock, replica, peer, replication, network, join } = setUp();
    replica.add('likes');
    await join();
    network.intercept = () => void replication.handle({ type: 'dropped' }, peer);
    await clock.run(replication.exchange(peer));
    expect(replication.mayLack(peer)).toBe(true);
    network.intercept = () => undefined;
    await clock.run(replication.exchange(peer));
    expect(replication.mayLack(peer)).toBe(false);
  });
});
