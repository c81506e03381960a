import { expect, test } from 'vitest';
import { MemberTable } from '../../../src/server/cluster/member-table.ts';
import { MerkleTree } from '../../../src/server/cluster/merkle-tree.ts';
import { Replication } from '../../../src/server/cluster/replication.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { MemoryReplica } from '../../support/cluster/memory-replica.ts';

test('a server whose Merkle index is not built yet starts a comparison with an empty peer, although their root digests are equal', async () => {
  const clock = new VirtualClock();
  const replica = new MemoryReplica('node-1');
  replica.add('likes');
  const asked: string[] = [];
  const replication = new Replication({
    replica,
    clock,
    ask: (_, { type }) => {
      asked.push(type);
      return Promise.reject(new Error('it does not respond'));
    },
    onFailure: () => {},
    onCompared: () => {},
  });
  const members = new MemberTable({ clock, maxMembers: 1, onDue: () => {}, onDelete: () => {} });
  const peer = members.add('127.0.0.1:8081', 'configured');
  if (peer === undefined) throw new Error('there is no room for a peer');
  replication.join(peer, false);
  await clock.run(
    new Promise<void>((resolve) => {
      clock.after(10_000, () => {
        replication.compareWith(peer, new MerkleTree().root);
        clock.after(0, resolve);
      });
    }),
  );
  expect(asked).toEqual(['compare']);
});
