/** Tests how much the check of a data directory reads, and what the shorter check before a rotation still notices. */
import { describe, expect, test, vi } from 'vitest';
import { firstIdentity } from '../../../../src/common/crdt/replica-id.ts';
import type { LogRecord } from '../../../../src/server/store/disk/record.ts';
import { segmentName } from '../../../../src/server/store/disk/segment.ts';
import { emptyLog, WriteAheadLog } from '../../../../src/server/store/disk/write-ahead-log.ts';
import { DiskError, MemoryFiles } from '../../../support/store/memory-files.ts';

/** Makes each segment longer than one read, so that the bytes that a check reads do not depend on where the file ends. */
const FILLER: LogRecord = { totals: new Map([['k'.repeat(1000), new Map([['node-2', 1]])]]) };

const keys = new Set(Array.from({ length: 4200 }, (_, index) => `${index}`.padEnd(250, 'k')));

/** Each of these records adds a megabyte to the heads of all later segments. */
const LONG_HEADS: [string, LogRecord][] = [
  ['many keys', { identity: { ...firstIdentity('node-1', 7), earlier: new Map([['node-1', keys]]) } }],
  [
    'a large snapshot',
    { snapshot: { logFrom: 1, slices: Array.from({ length: 60_000 }, () => [65_536, 2 ** 31]) } },
  ],
];

async function logWith(segments: number, first = FILLER) {
  const files = new MemoryFiles();
  const log = new WriteAheadLog(files, emptyLog(firstIdentity('node-1')), Infinity);
  await log.renew();
  await log.append(first);
  while (log.newest < segments) {
    await log.rotate();
    await log.append(FILLER);
  }
  return { files, log };
}

async function workOf(
  step: 'rotate' | 'checkDirectory',
  { files, log }: Awaited<ReturnType<typeof logWith>>,
) {
  const [list, read] = [vi.spyOn(files, 'list'), vi.spyOn(files, 'read')];
  const pieces = files.pieces.bind(files);
  const work = { reads: 0, bytesRead: 0 };
  files.pieces = async function* (name) {
    for await (const piece of pieces(name)) {
      work.reads++;
      work.bytesRead += piece.length;
      yield piece;
    }
  };
  files.operations.length = 0;
  await log[step]();
  expect(read).not.toHaveBeenCalled();
  return { ...work, listings: list.mock.calls.length, changes: files.operations.length };
}

describe('in a healthy directory', () => {
  test('a rotation does the same work with 2 segments as with 30', async () => {
    expect(await workOf('rotate', await logWith(30))).toEqual(await workOf('rotate', await logWith(2)));
  });

  describe.each([
    ['a rotation', 'rotate', 1],
    ['a full check', 'checkDirectory', 3],
  ] as const)('%s', (_, step, reads) => {
    test.each(LONG_HEADS)(
      'reads as much for a head of a megabyte that lists %s as for a short head',
      async (_what, record) => {
        const long = await logWith(3, record);
        expect(long.files.bytes(segmentName(3)).indexOf('\n')).toBeGreaterThan(2 ** 20);
        const work = await workOf(step, long);
        expect(work).toEqual(await workOf(step, await logWith(3)));
        expect(work.reads).toBe(reads);
      },
    );
  });
});

describe('a rotation refuses, and changes no file, if a segment of another log has been copied in', () => {
  async function mixed(number: number, first?: LogRecord) {
    const [own, other] = [await logWith(2, first), await logWith(3, first)];
    own.files.put(segmentName(number), other.files.bytes(segmentName(number)));
    return own;
  }

  async function outcomeOf({ files, log }: Awaited<ReturnType<typeof logWith>>) {
    files.operations.length = 0;
    return [await log.rotate().catch((error: unknown) => error), files.operations];
  }
  const refused = [
    expect.objectContaining({
      kind: 'replaced',
      evidence: expect.stringContaining('belongs to another log'),
    }),
    [],
  ];

  test('under the next number, while our newest segment is still in place', async () => {
    expect(await outcomeOf(await mixed(3))).toEqual(refused);
  });

  test('under the next number, and the first attempt to list the directory fails', async () => {
    const own = await mixed(3);
    vi.spyOn(own.files, 'list').mockRejectedValueOnce(new DiskError('EMFILE'));
    expect(await outcomeOf(own)).toEqual(refused);
  });

  test.each(LONG_HEADS)('over our newest segment, and both heads list %s', async (_, record) => {
    expect(await outcomeOf(await mixed(2, record))).toEqual(refused);
  });

  test.each(['gone', 'empty'])('under an earlier number, and our newest segment is %s', async (state) => {
    const own = await mixed(1);
    if (state === 'gone') own.files.delete(segmentName(2));
    else own.files.put(segmentName(2), Buffer.alloc(0));
    expect(await outcomeOf(own)).toEqual(refused);
  });
});

test('a directory stays replaced if the other log becomes unreadable after its beginning has been read', async () => {
  const { files, log } = await logWith(1);
  files.put(segmentName(1), (await logWith(1)).files.bytes(segmentName(1)));
  await expect(log.checkDirectory()).rejects.toThrow('replaced');
  files.pieces = async function* (name) {
    yield files.bytes(name).subarray(0, 40);
    throw new DiskError('EIO');
  };
  expect(await log.prepareLastSnapshot()).toMatchObject({ kind: 'replaced' });
});

test('a segment is still recognized as ours if the first read returns only a few bytes', async () => {
  const { files, log } = await logWith(2);
  files.pieces = async function* (name) {
    yield files.bytes(name).subarray(0, 40);
    yield files.bytes(name).subarray(40);
  };
  await log.rotate();
  await log.checkDirectory();
  expect([log.newest, log.failure]).toEqual([3, undefined]);
});
