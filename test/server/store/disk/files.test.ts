/**
 * Tests the file operations that the disk store relies on, on both the real file system and the in-memory simulation.
 * Also tests what a simulated crash can leave behind.
 */
import { execFileSync } from 'node:child_process';
import { mkdir, rmdir, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import type { Files } from '../../../../src/common/runtime/files.ts';
import { openDirectory, usableBytes } from '../../../../src/server/store/disk/system-files.ts';
import {
  type Choose,
  DiskError,
  MemoryFiles,
  everything,
  nothing,
} from '../../../support/store/memory-files.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';

const temporary = temporaryDirectory();
let directories = 0;

const kinds: Record<string, () => Promise<Files>> = {
  'files on the real file system': () => openDirectory(join(temporary, `deep/${++directories}`)),
  'simulated files in memory': () => Promise.resolve(new MemoryFiles()),
};

async function append(files: Files, name: string, text: string): Promise<string> {
  const file = await files.open(name);
  await file.append(Buffer.from(text));
  await file.sync();
  await file.close();
  return file.fingerprint;
}

const textOf = async (files: Files, name: string): Promise<string> => (await files.read(name)).toString();

describe.each(Object.entries(kinds))('%s', (_, create) => {
  test('do not exist in a new directory, so reading, removing or renaming one fails with ENOENT', async () => {
    const files = await create();
    expect(await files.list()).toEqual([]);
    await expect(files.read('a')).rejects.toThrow('ENOENT');
    await expect(files.remove('a')).rejects.toThrow('ENOENT');
    await expect(files.rename('a', 'b')).rejects.toThrow('ENOENT');
    await files.syncDirectory();
  });

  test('are created when they are first opened, and appended to when they are opened again', async () => {
    const files = await create();
    await append(files, 'a', '');
    expect(await textOf(files, 'a')).toBe('');
    await append(files, 'a', 'one');
    await append(files, 'a', 'two');
    expect(await textOf(files, 'a')).toBe('onetwo');
    expect(await files.list()).toEqual(['a']);
  });

  test('replace the target when they are renamed, and can be removed', async () => {
    const files = await create();
    await append(files, 'a', 'old');
    await append(files, 'b', 'new');
    await files.rename('b', 'a');
    expect(await files.list()).toEqual(['a']);
    expect(await textOf(files, 'a')).toBe('new');
    await files.remove('a');
    expect(await files.list()).toEqual([]);
  });

  test('have a length while they are open, and none after they have been removed', async () => {
    const files = await create();
    const file = await files.open('a');
    await file.appendSynced(Buffer.from('one'));
    expect(files.sizeOf('a')).toBe(3);
    await files.remove('a');
    expect(files.sizeOf('a')).toBeUndefined();
    await file.close();
  });

  test('keep their fingerprint when they are reopened, and a copy has a different fingerprint', async () => {
    const files = await create();
    const fingerprint = await append(files, 'a', 'one');
    expect(await append(files, 'a', 'two')).toBe(fingerprint);
    expect(await append(files, 'b', 'onetwo')).not.toBe(fingerprint);
  });
});

// Logs of earlier releases contain this text, and a file system may give a copy the inode number of a deleted original.
test('the fingerprint of a real file consists of its inode number and the time of its creation', async () => {
  const fingerprint = await append(await openDirectory(join(temporary, 'fingerprint')), 'a', '');
  const { ino, birthtimeNs } = await stat(join(temporary, 'fingerprint/a'), { bigint: true });
  expect(fingerprint).toBe(`${ino}-${birthtimeNs}`);
});

test('a large file is read in several pieces that together equal its content, both on disk and in memory', async () => {
  const bytes = Buffer.from(Array.from({ length: 3_000_000 }, (_, at) => at % 251));
  for (const files of [await openDirectory(join(temporary, 'pieces')), new MemoryFiles()]) {
    const file = await files.open('a');
    await file.append(bytes);
    await file.close();
    const pieces: Buffer[] = [];
    for await (const piece of files.pieces('a')) pieces.push(piece);
    expect(pieces.length).toBeGreaterThan(2);
    expect(Buffer.concat(pieces).equals(bytes)).toBe(true);
    await expect(files.pieces('b')[Symbol.asyncIterator]().next()).rejects.toThrow('ENOENT');
  }
});

describe('reading, opening or removing a path fails with "is not a file", without blocking,', () => {
  test.each([
    ['if the path is a folder', (path: string) => mkdir(path)],
    ['if the path is a named pipe', (path: string) => Promise.resolve(execFileSync('mkfifo', [path]))],
    ['if the path is a link to a device', (path: string) => symlink('/dev/null', path)],
    ['if the path is a link to a folder', (path: string) => symlink(tmpdir(), path)],
  ])('%s', async (what, make) => {
    const files = await openDirectory(join(temporary, what));
    await make(join(temporary, what, 'a'));
    const refusal = `${join(temporary, what, 'a')} is not a file`;
    await expect(files.read('a')).rejects.toThrow(refusal);
    await expect(files.pieces('a')[Symbol.asyncIterator]().next()).rejects.toThrow(refusal);
    await expect(files.open('a')).rejects.toThrow(refusal);
    await expect(files.remove('a')).rejects.toThrow(refusal);
    expect(await files.list()).toEqual(['a']);
  });
});

describe.runIf(process.platform === 'linux')('opening a data directory that cannot be created', () => {
  test.each([
    ['/proc/g-counter', 'ENOENT'],
    ['/proc/g-counter/deep/er', 'ENOENT'],
    ['/proc/self/fd/g-counter', 'ENOENT'],
    ['/dev/null/g-counter', 'ENOTDIR'],
    ['/dev/null', 'EEXIST'],
  ])('rejects for %s with %s', async (path, code) => {
    await expect(openDirectory(path)).rejects.toThrow(code);
  });

  test('rejects with ENOENT if its parent is a dangling symbolic link', async () => {
    await symlink(join(temporary, 'nowhere/nothing'), join(temporary, 'dangling'));
    await expect(openDirectory(join(temporary, 'dangling/below'))).rejects.toThrow('ENOENT');
  });
});

/** Returns every state that a crash can leave, by trying all combinations of choices. */
function outcomes(files: MemoryFiles): Set<string> {
  const found = new Set<string>();
  const explore = (choices: readonly number[]): void => {
    const rest = [...choices];
    let open = 0;
    const choose: Choose = (bound) => {
      const choice = rest.shift();
      if (choice === undefined && open === 0) open = bound;
      return choice ?? 0;
    };
    found.add(JSON.stringify(files.crash(choose).contents()));
    for (let choice = 0; choice < open; choice++) explore([...choices, choice]);
  };
  explore([]);
  return found;
}

const setOf = (...contents: Record<string, string>[]): Set<string> =>
  new Set(contents.map((content) => JSON.stringify(content)));

describe('a simulated crash', () => {
  test('preserves file contents and names that have been synced', async () => {
    const files = new MemoryFiles();
    await append(files, 'a', 'one');
    await files.syncDirectory();
    expect(outcomes(files)).toEqual(setOf({ a: 'one' }));
  });

  test('may lose a new file if its directory was not synced', async () => {
    const files = new MemoryFiles();
    await append(files, 'a', 'one');
    expect(outcomes(files)).toEqual(setOf({}, { a: 'one' }));
  });

  test('may truncate unsynced content at any byte, or replace its end with zeros', async () => {
    const files = new MemoryFiles();
    await append(files, 'a', '1');
    await files.syncDirectory();
    const file = await files.open('a');
    await file.append(Buffer.from('23'));
    expect(outcomes(files)).toEqual(
      setOf({ a: '1' }, { a: '1\0\0' }, { a: '12' }, { a: '12\0' }, { a: '123' }),
    );
  });

  test('may undo an unsynced rename or removal, but never only half of a rename', async () => {
    const files = new MemoryFiles();
    await append(files, 'a', 'old');
    await append(files, 'b', 'new');
    await files.syncDirectory();
    await files.rename('b', 'a');
    expect(outcomes(files)).toEqual(setOf({ a: 'old', b: 'new' }, { a: 'new' }));
    await files.remove('a');
    expect(outcomes(files)).toEqual(setOf({ a: 'old', b: 'new' }, { a: 'new' }, { b: 'new' }, {}));
  });

  test('of only the process loses no data, but a later power loss can still lose what was not synced', async () => {
    const files = new MemoryFiles();
    await append(files, 'a', '1');
    const next = files.clone();
    expect(next.contents()).toEqual({ a: '1' });
    expect(outcomes(next)).toEqual(outcomes(files));
    expect(next.crash(everything).contents()).toEqual({ a: '1' });
    expect(next.crash(nothing).contents()).toEqual({});
  });
});

test('a real file has no length if a file has replaced its directory, and another error is not taken for its absence', async () => {
  const path = join(temporary, 'replaced');
  const files = await openDirectory(path);
  expect(() => files.sizeOf('a'.repeat(300))).toThrow('ENAMETOOLONG');
  await rmdir(path);
  await writeFile(path, '');
  expect(files.sizeOf('a')).toBeUndefined();
});

test('a simulated full disk can write part of an append before it fails', async () => {
  const files = new MemoryFiles();
  files.fail('append', new DiskError('ENOSPC', 2), 2);
  await append(files, 'a', 'one');
  await expect(append(files, 'a', 'two')).rejects.toThrow('ENOSPC');
  expect(files.contents()).toEqual({ a: 'onetw' });
});

test('a simulated disk of a fixed size only takes what another program leaves free, also after a crash', async () => {
  const files = new MemoryFiles();
  Object.assign(files.space, { totalBytes: 10, otherBytes: 5 });
  await append(files, 'a', 'one');
  expect([files.freeBytes(), files.crash(everything).freeBytes()]).toEqual([2, 2]);
  await expect(append(files, 'a', 'two')).rejects.toThrow('ENOSPC');
  expect([files.contents(), files.freeBytes()]).toEqual([{ a: 'onetw' }, 0]);
  await files.remove('a');
  expect(files.freeBytes()).toBe(5);
});

test('a real directory reports its free space in bytes, and throws once it is gone', async () => {
  const path = join(temporary, 'space');
  const files = await openDirectory(path);
  const report = execFileSync('df', ['-Pk', path], { encoding: 'utf8' });
  const [, size, available] = /(\d+) +\d+ +(\d+) +\d+%/.exec(report) ?? [];
  // Other programs write to the same disk in the meantime, and root can have more room than df shows.
  expect(files.freeBytes() / 1024).toSatisfy((free) => free > Number(available) / 2 && free <= Number(size));
  await rmdir(path);
  expect(() => files.freeBytes()).toThrow('ENOENT');
});

test('reserved blocks only count as free space for root on ext4', () => {
  const ext4 = { type: 0xef53, bsize: 1000, bfree: 50, bavail: 20 };
  const btrfs = { ...ext4, type: 0x9123683e };
  expect([usableBytes(ext4, 0), usableBytes(ext4, 1000), usableBytes(btrfs, 0)]).toEqual([
    50_000, 20_000, 20_000,
  ]);
});
