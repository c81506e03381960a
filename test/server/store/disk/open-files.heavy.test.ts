/** Tests that the store closes its files whatever fails. From Node 25 on, a leaked file handle ends the process. */
import { expect, test } from 'vitest';
import type { AppendFile } from '../../../../src/common/runtime/files.ts';
import { DiskError, MemoryFiles } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

class CountedFiles extends MemoryFiles {
  readonly opened = new Set<AppendFile>();

  override async open(name: string): Promise<AppendFile> {
    const file = await super.open(name);
    const counted: AppendFile = {
      ...file,
      close: async () => {
        this.opened.delete(counted);
        await file.close();
      },
    };
    this.opened.add(counted);
    return counted;
  }
}

const OPERATIONS = 60;

test.each(['ENOSPC', 'EIO'])(
  'a closed store leaves no file open, whichever file operation fails with %s',
  async (code) => {
    for (let nth = 1; nth <= OPERATIONS; nth++) {
      const files = new CountedFiles();
      const sim = await SimDiskStore.begin(files, { minLogBytes: 100 });
      // The disk is full once, and one more operation fails: during the repair of the log, a rotation or a snapshot.
      files.fail('append counters-', new DiskError('ENOSPC'));
      files.fail('', new DiskError(code), nth);
      for (let count = 0; count < 5; count++) {
        await sim.run(sim.add('likes', 1, `id ${count}`));
        await sim.pass(3000);
      }
      expect(files.opened.size, `while it runs, after operation ${nth}`).toBeLessThanOrEqual(1);
      await sim.run(sim.store.close());
      expect(files.opened.size, `after operation ${nth}`).toBe(0);
    }
  },
);

test('a store that fails to start leaves no file open, both in an original directory and in a copy', async () => {
  const original = new MemoryFiles();
  const sim = await SimDiskStore.begin(original, { minLogBytes: 100 });
  for (let count = 0; count < 5; count++) await sim.run(sim.add('likes', 1, `id ${count}`));
  for (const isCopy of [false, true]) {
    for (let nth = 1; nth <= OPERATIONS; nth++) {
      const files = new CountedFiles(isCopy ? original.copy().directory : original.clone().directory);
      files.fail('', new DiskError('EIO'), nth);
      const started = await SimDiskStore.begin(files, { minLogBytes: 100 }).catch(() => undefined);
      await started?.run(started.store.close());
      expect(files.opened.size, `after operation ${nth}`).toBe(0);
    }
  }
});
