/** Tests the order of the operations on the write-ahead log, and what the log does after one of them has failed. */
import { describe, expect, test } from 'vitest';
import { firstIdentity } from '../../../../src/common/crdt/replica-id.ts';
import { afterThisTurn } from '../../../../src/common/runtime/system.ts';
import type { LogRecord } from '../../../../src/server/store/disk/record.ts';
import { emptyLog, WriteAheadLog } from '../../../../src/server/store/disk/write-ahead-log.ts';
import { read } from '../../../support/store/data-directory.ts';
import { DiskError, everything, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';

const LOG = 'counters-000001.log';

const recordOf = (key: string): LogRecord => ({ totals: new Map([[key, new Map([['node-2', 1]])]]) });
const keysIn = async (files: MemoryFiles): Promise<string[]> => Object.keys((await read(files)).counters);
const turn = (): Promise<void> => new Promise(afterThisTurn);

/** Opens a log that has a record of the counter `a`. */
async function begin(segmentBytes = 10_000) {
  const files = new MemoryFiles();
  const log = new WriteAheadLog(files, emptyLog(firstIdentity('node-1')), segmentBytes);
  await log.renew();
  await log.append(recordOf('a'));
  return { files, log };
}

test('a record that is appended while a new segment is being started survives a power loss', async () => {
  const { files, log } = await begin();
  const release = files.hold('rename');
  const both = Promise.all([log.rotate(), log.append(recordOf('b'))]);
  await turn();
  release();
  await both;
  expect(await keysIn(files.crash(nothing))).toEqual(['a', 'b']);
});

test('a record whose sync is still running when a repair begins survives a power loss', async () => {
  const { files, log } = await begin();
  const release = files.hold(`sync ${LOG}`);
  const both = Promise.all([log.append(recordOf('b')), log.renew()]);
  await turn();
  release();
  await both;
  expect(await keysIn(files.crash(nothing))).toEqual(['a', 'b']);
});

test('a full segment takes no further record if the record that links it to the next is written only in part', async () => {
  const { files, log } = await begin(200);
  await log.append(recordOf('b'.repeat(200)));
  files.fail(`append counters-00000${log.newest}.log`, new DiskError('EIO', 10));
  await expect(log.append(recordOf('c'))).rejects.toThrow('EIO');
  expect(await keysIn(files.crash(everything))).toHaveLength(2);
});

describe('a repair after a failed write', () => {
  async function failed() {
    const { files, log } = await begin();
    files.fail(`sync ${LOG}`, new DiskError('EIO'));
    await expect(log.append(recordOf('lost'))).rejects.toThrow('EIO');
    return { files, log };
  }

  test.each<[what: string, damage: (bytes: Buffer) => Buffer, reason: string, refusal: string]>([
    [
      'has changed',
      (bytes) => Buffer.from(bytes.toString().replace('"a"', '"b"')),
      'does not match what was written to it',
      'EIO',
    ],
    [
      'is missing',
      (bytes) => bytes.subarray(0, bytes.indexOf('\n') + 1),
      'has been deleted, moved or truncated',
      'log file is missing',
    ],
  ])('is refused if an acknowledged record %s in the old file', async (_, damage, reason, refusal) => {
    const { files, log } = await failed();
    files.put(LOG, damage(files.bytes(LOG)));
    await expect(log.renew()).rejects.toMatchObject({ kind: 'missing', evidence: `${LOG} ${reason}` });
    files.operations.length = 0;
    await expect(log.append(recordOf('c'))).rejects.toThrow(refusal);
    expect(files.operations).toEqual([]);
  });

  test('does not take its own shorter copy for a truncated log, if the rename has taken effect although it failed', async () => {
    const { files, log } = await failed();
    const [open, rename] = [files.open.bind(files), files.rename.bind(files)];
    // A fingerprint contains an inode number, which can have fewer digits than that of the old file.
    files.open = async (name) => ({ ...(await open(name)), fingerprint: '1' });
    files.rename = async (from, to) => {
      await rename(from, to);
      throw new DiskError('EIO');
    };
    await expect(log.renew()).rejects.toThrow('EIO');
    files.rename = rename;
    await log.renew();
    await log.append(recordOf('b'));
    expect(await keysIn(files.crash(nothing))).toEqual(['a', 'b']);
  });

  test('succeeds at the third attempt if the first cannot rename its file, and the second cannot create one', async () => {
    const { files, log } = await failed();
    for (const operation of ['rename', 'create']) {
      files.fail(operation, new DiskError('EIO'));
      await expect(log.renew()).rejects.toThrow('EIO');
    }
    await log.renew();
    await log.append(recordOf('b'));
    expect(await keysIn(files.crash(nothing))).toEqual(['a', 'b']);
  });
});

test.each([20, 40])(
  'startup fails if a background sync fails while a log of %i MiB is being rewritten',
  async (size) => {
    const files = new MemoryFiles();
    const mebibyte = Buffer.alloc(2 ** 20, 'x');
    files.pieces = async function* () {
      for (let piece = 0; piece < size; piece++) yield mebibyte;
    };
    files.fail('sync counters.log.tmp', new DiskError('EIO'));
    const log = emptyLog(firstIdentity('a'));
    const newest = { ...log.newest, headBytes: 1, content: { bytes: size * mebibyte.length, crc32: 0 } };
    await expect(new WriteAheadLog(files, { ...log, newest }, 1).renew()).rejects.toThrow('EIO');
  },
);
