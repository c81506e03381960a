import { expect, test } from 'vitest';
import { checkNoRescuedCounts } from '../../../../src/server/store/disk/rescue.ts';
import { MemoryFiles } from '../../../support/store/memory-files.ts';

const [RESTORE, MOVE] = ['rescued-restore.backup', 'rescued-move.backup'];

function check(names: string[]) {
  const files = new MemoryFiles();
  files.list = () => Promise.resolve(names);
  return checkNoRescuedCounts(files, 'data');
}

test.each([
  [[RESTORE, 'rescued-a.backup'], /^a restore .* has not finished/],
  [[MOVE, 'rescued-a.backup'], /^a move .* has not finished/],
  [[RESTORE, MOVE], /^a restore .* has not finished/],
  [['rescued-move1.backup', 'counters.json'], /whose directory was replaced/],
])(
  'a directory with %j is refused with %s, in whichever order its files are listed',
  async (names, message) => {
    await expect(check(names)).rejects.toThrow(message);
    await expect(check(names.toReversed())).rejects.toThrow(message);
  },
);

test('a name that only contains the name of a rescued file does not block a directory', async () => {
  await expect(check(['restore-rescued-a.backup', 'rescued-a.backup.sha256'])).resolves.toBeUndefined();
});
