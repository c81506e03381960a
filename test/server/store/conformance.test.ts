/** The disk engine passes the conformance suite. etcd/ has the runs of the other. */
import { MemoryFiles } from '../../support/store/memory-files.ts';
import { SimDiskStore } from '../../support/store/sim-disk-store.ts';
import { describeStore } from './conformance.ts';

describeStore('the disk engine', async (limits) => {
  const files = new MemoryFiles();
  return Object.assign(await SimDiskStore.begin(files, { limits }), { stored: () => files.contents() });
});
