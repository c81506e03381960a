/** Runs the conformance suite on the disk engine. The tests in etcd/ run it on the etcd engine. */
import { MemoryFiles } from '../../support/store/memory-files.ts';
import { SimDiskStore } from '../../support/store/sim-disk-store.ts';
import { describeStore } from './conformance.ts';

describeStore('the disk engine', async (limits) => {
  const files = new MemoryFiles();
  return Object.assign(await SimDiskStore.begin(files, { limits }), { stored: () => files.contents() });
});
