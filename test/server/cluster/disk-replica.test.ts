import { expect, test } from 'vitest';
import { silent } from '../../../src/common/runtime/log.ts';
import { DiskReplica } from '../../../src/server/cluster/disk-replica.ts';
import { DiskError, MemoryFiles } from '../../support/store/memory-files.ts';
import { SimDiskStore } from '../../support/store/sim-disk-store.ts';

test('after the disk has failed during a snapshot, a merge from a peer rejects even if it has no totals to store', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes'));
  // The next record in the log belongs to a snapshot.
  sim.files.fail('append counters-', new DiskError('EIO'));
  while (sim.failures.length === 0) await sim.pass(10);
  await expect(sim.run(new DiskReplica(sim.store, silent).merge(new Map()))).rejects.toThrow('has failed');
});
