import { beforeAll, describe, expect, test } from 'vitest';
import { encodeFrame } from '../../../../src/server/store/disk/frame.ts';
import {
  type DirectoryContent,
  fullDirectory,
  lastRecordBytes,
  look,
  NEWEST,
  OLDER,
  read,
  SNAPSHOT,
} from '../../../support/store/data-directory.ts';
import { MemoryFiles } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

let full = new MemoryFiles();
let before: DirectoryContent | undefined;
let after: DirectoryContent | undefined;

beforeAll(async () => {
  ({ files: full, before, after } = await fullDirectory());
});

/** Returns the full directory with its newest segment truncated to `length` bytes, followed by `zeros` zero bytes. */
function cut(length: number, zeros = 0): MemoryFiles {
  const files = full.clone();
  files.put(NEWEST, Buffer.concat([files.bytes(NEWEST).subarray(0, length), Buffer.alloc(zeros)]));
  return files;
}

test('recovery finds the stored totals of every counter, the idempotency records and the replica ids', () => {
  expect(full.names()).toEqual([OLDER, NEWEST, SNAPSHOT]);
  const { suffix: present = '' } = after ?? {};
  expect(after).toEqual({
    counters: {
      likes: { 'node-1': 100, [present]: 10, 'node-2': 7 },
      views: { 'node-1': 2 },
      ß: { 'node-1': 1 },
    },
    idempotencyRecords: [
      'once [{"key":"views","amount":2}] 2',
      expect.stringMatching(/^twice .* 16 1$/),
      expect.stringMatching(/^last .* 117$/),
    ],
    suffix: expect.stringMatching(/^node-1~[a-z][0-9a-z]{5}$/),
    outgrown: { 'node-1': ['likes'] },
  });
});

test('recovering an intact directory gives no warnings', async () => {
  expect(await look(full)).toEqual({ content: after, warnings: [] });
});

test('recovery drops a last record that is truncated at any byte or ends in zeros, and warns about it', async () => {
  const length = full.bytes(NEWEST).length;
  const start = length - lastRecordBytes(full, NEWEST);
  for (let at = start + 1; at < length; at++) {
    for (const zeros of [0, length - at, length - at + 4096]) {
      const files = cut(at, zeros);
      const warning = `${NEWEST}: cut off at byte ${start} of ${at + zeros}; what followed is an append that a crash interrupted before it was acknowledged`;
      expect(await look(files)).toEqual({ content: before, warnings: [warning] });
    }
  }
  expect(await look(cut(start))).toEqual({ content: before, warnings: [] });
});

test('a record with a zeroed disk sector is dropped if it is the last record, and is reported as corruption otherwise', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 3));
  const start = sim.files.bytes(OLDER).length;
  await sim.run(sim.addAll(Array.from({ length: 300 }, (_, at) => ({ key: `key-${at}`, amount: 1 }))));
  const last = sim.files.clone();
  const end = last.bytes(OLDER).length;
  await sim.run(sim.add('likes', 1));
  for (let from = start, to = 0; from < end; from = to) {
    to = Math.min(end, 512 * (Math.floor(from / 512) + 1));
    const [torn, damaged] = [last, sim.files].map((files) => {
      const copy = files.clone();
      copy.put(OLDER, Buffer.from(files.bytes(OLDER)).fill(0, from, to));
      return copy;
    });
    expect(await look(torn ?? last)).toMatchObject({ content: { counters: { likes: { 'node-1': 3 } } } });
    expect(await look(damaged ?? last)).toMatchObject({
      message: expect.stringContaining(`is corrupt at byte ${start}`),
    });
  }
});

test('zero bytes after the last record are ignored with a warning', async () => {
  const files = cut(full.bytes(NEWEST).length, 100);
  expect(await look(files)).toMatchObject({ content: after, warnings: [expect.stringContaining('cut off')] });
});

test('after recovery has dropped a truncated record, new increments are stored and can be recovered', async () => {
  const sim = await SimDiskStore.begin(cut(full.bytes(NEWEST).length - 1));
  expect(await sim.run(sim.add('likes', 10))).toBe(126);
  expect(await read(sim.files.clone())).toMatchObject({ counters: { likes: { [after?.suffix ?? '']: 19 } } });
});

test('a truncated record at the end of an older segment is reported as corruption', async () => {
  const files = full.clone();
  const bytes = files.bytes(OLDER);
  files.put(OLDER, bytes.subarray(0, -1));
  const start = bytes.length - lastRecordBytes(full, OLDER);
  expect(await look(files)).toMatchObject({
    message: expect.stringMatching(`^${OLDER} is corrupt at byte ${start}: its last record is incomplete`),
  });
});

describe('a log segment whose head record is incomplete', () => {
  test('is treated as an empty directory if it is the only file', async () => {
    const fresh = new MemoryFiles();
    await SimDiskStore.begin(fresh);
    const head = fresh.bytes(OLDER);
    for (let at = 0; at < head.length; at++) {
      const files = new MemoryFiles();
      files.put(OLDER, head.subarray(0, at));
      expect(await look(files)).toMatchObject({ content: { counters: {}, suffix: 'node-1' } });
      expect(await look(files)).toMatchObject({ content: { counters: {} }, warnings: [] });
    }
  });

  test('is ignored if it follows complete segments', async () => {
    const head = full.bytes(NEWEST).subarray(0, 40);
    for (let at = 0; at < head.length; at++) {
      const files = full.clone();
      files.put('counters-000003.log', head.subarray(0, at));
      expect(await look(files)).toEqual({ content: after, warnings: [] });
    }
  });

  test('is reported as corruption if it is the only segment but a snapshot exists', async () => {
    const files = new MemoryFiles();
    files.put(SNAPSHOT, full.bytes(SNAPSHOT));
    files.put(OLDER, full.bytes(OLDER).subarray(0, 20));
    const contents = files.contents();
    expect(await look(files)).toMatchObject({
      message: expect.stringContaining(`${OLDER} is corrupt at byte 0`),
    });
    expect(files.contents()).toEqual(contents);
  });
});

test('the temporary file of an unfinished snapshot is deleted at startup', async () => {
  const files = full.clone();
  files.put('counters.json.tmp', Buffer.from('{\n  "likes": {"node-1": 1'));
  await SimDiskStore.begin(files);
  expect(files.names()).toEqual(full.names());
});

test('unrelated files in the data directory are ignored and left unchanged, even if their names resemble those of the store', async () => {
  const files = full.clone();
  const names = [
    'lost+found',
    'counters-1.log',
    'counters-000000.log',
    'counters-0000009.log',
    'counters.json.bak',
  ];
  for (const name of names) files.put(name, Buffer.from('x'));
  const contents = files.contents();
  expect(await look(files)).toEqual({ content: after, warnings: [] });
  expect(files.contents()).toEqual(contents);
  // Recovery only reads. Files are deleted when the store opens, and when it truncates the log as it closes.
  const sim = await SimDiskStore.begin(files);
  await sim.run(sim.add('likes'));
  await sim.run(sim.store.close());
  expect(files.names()).not.toContain(OLDER);
  expect(files.contents()).toMatchObject(Object.fromEntries(names.map((name) => [name, 'x'])));
});

test('a directory in a newer format is refused with a message that says so, and is left unchanged', async () => {
  const files = new MemoryFiles();
  files.put(OLDER, encodeFrame('{"segment":{"format":4,"number":1,"file":"f","snapshots":[]}}'));
  const contents = files.contents();
  expect(await look(files)).toEqual(
    new Error(
      `${OLDER} cannot be read: it has format 4, but this version only reads formats up to 3: use a newer version of g-counter`,
    ),
  );
  expect(files.contents()).toEqual(contents);
});

describe('the node id', () => {
  test('defaults to node-1, and later starts keep the id from the first start', async () => {
    expect(await look(new MemoryFiles())).toMatchObject({ content: { suffix: 'node-1' } });
    const files = new MemoryFiles();
    await SimDiskStore.begin(files, { nodeId: 'n7' });
    expect(await look(files)).toMatchObject({ content: { suffix: 'n7' } });
    expect(await look(files, 'n7')).toMatchObject({ content: { suffix: 'n7' } });
  });

  test('must match the directory: recovery with another id fails and changes no file', async () => {
    const files = cut(full.bytes(NEWEST).length - 1);
    files.put('counters.json.tmp', Buffer.from('{'));
    const contents = files.contents();
    expect(await look(files, 'node-2')).toMatchObject({
      message: expect.stringContaining("belongs to node 'node-1', not 'node-2'"),
    });
    expect(files.contents()).toEqual(contents);
  });
});

describe('a directory that was copied', () => {
  /** The random replica id that `look` always generates. */
  const drawn = 'node-1~a00000';

  test('gets a random replica id with a warning at its first start, and keeps that id at the next', async () => {
    const copy = full.copy();
    const found = await look(copy);
    expect(found).toMatchObject({
      content: { counters: after?.counters, suffix: drawn, outgrown: {} },
      warnings: [expect.stringContaining(`continuing as ${drawn}`)],
    });
    const { replicaId: suffix } = await SimDiskStore.begin(copy);
    expect(await look(copy)).toMatchObject({ content: { suffix }, warnings: [] });
  });

  test('counts under its new replica id, and leaves the totals of the original unchanged', async () => {
    const sim = await SimDiskStore.begin(full.copy());
    await sim.run(sim.add('likes', 1));
    expect(sim.nodes('likes')).toEqual({ ...after?.counters['likes'], [sim.replicaId]: 1 });
  });

  test('answers a retry with the response that the original gave', async () => {
    const sim = await SimDiskStore.begin(full.copy());
    expect(await sim.run(sim.add('likes', 1, 'last'))).toBe(117);
    expect(sim.nodes('likes')).toEqual(after?.counters['likes']);
  });

  test('is recognized as a copy even if its last record is truncated', async () => {
    const copy = cut(full.bytes(NEWEST).length - 1).copy();
    expect(await look(copy)).toMatchObject({
      content: { counters: before?.counters, suffix: drawn },
    });
  });
});
