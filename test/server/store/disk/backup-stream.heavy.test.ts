/** Tests taking a backup of a store that keeps counting, and restoring it. */
import { crc32, gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { restoreBackup, RestoreError } from '../../../../src/server/store/disk/backup.ts';
import { encodeFrame } from '../../../../src/server/store/disk/frame.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore, WINDOW_MS } from '../../../support/store/sim-disk-store.ts';

async function* inPieces(bytes: Buffer, length = 1000): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes.length; at += length) yield bytes.subarray(at, at + length);
}

/** Restores a backup, cuts the power, and opens the store. */
async function restored(bytes: Buffer): Promise<SimDiskStore> {
  const files = new MemoryFiles();
  await restoreBackup(inPieces(bytes), files);
  return SimDiskStore.begin(files.crash(nothing), { clock: new VirtualClock() });
}

async function whole(sim: SimDiskStore): Promise<Buffer> {
  const pieces: Buffer[] = [];
  const copy = async (): Promise<void> => {
    for await (const piece of sim.store.backup()) pieces.push(piece);
  };
  await sim.run(copy());
  return Buffer.concat(pieces);
}

/** Returns the totals, the lower bound and the value of every counter, by its key. */
function stateOf(sim: SimDiskStore): Record<string, unknown> {
  const counters = [...sim.store.counters.list('')];
  return Object.fromEntries(
    counters.map(({ key, lowerBound }) => [key, [sim.nodes(key), lowerBound, sim.value(key)]]),
  );
}

/** Opens a store with many counters that have long keys, so that its backup comes in many pieces. */
async function filled(counters = 3000): Promise<SimDiskStore> {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxCounters: 100_000 } });
  const increments = Array.from({ length: counters }, (_, n) => ({
    key: `key-${n}-${'x'.repeat(60)}`,
    amount: n + 1,
  }));
  await sim.run(sim.addAll(increments));
  return sim;
}

const change = fc.record({
  key: fc.oneof(
    fc.integer({ min: 0, max: 2999 }).map((n) => `key-${n}-${'x'.repeat(60)}`),
    fc.string({ minLength: 1, maxLength: 5 }).filter((key) => /^[\w-]+$/.test(key)),
  ),
  amount: fc.integer({ min: 1, max: 1000 }),
  kind: fc.constantFrom('add', 'add', 'merge', 'raise'),
});

describe('a backup', () => {
  test('a backup restores the state from the moment when it began, whatever changes while it is being read', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.array(change, { maxLength: 8 }), { minLength: 3, maxLength: 6 }),
        async (rounds) => {
          const sim = await filled();
          const copying = sim.store.backup();
          const pieces: Buffer[] = [];
          const before = stateOf(sim);
          const next = async (): Promise<boolean> => {
            const { value, done } = await sim.run(copying.next());
            if (done !== true) pieces.push(value);
            return done !== true;
          };
          await next();
          for (const changes of rounds) {
            for (const { kind, key, amount } of changes) {
              if (kind === 'add')
                await sim.run(
                  sim.addAll([
                    { key, amount },
                    { key: 'a', amount },
                    { key: 'z', amount },
                  ]),
                );
              if (kind === 'merge') await sim.run(sim.merge(key, { other: amount }));
              if (kind === 'raise') await sim.run(sim.store.raiseTo(key, amount * 1000));
            }
            await next();
          }
          while (await next());
          const copy = await restored(Buffer.concat(pieces));
          expect(stateOf(copy)).toEqual(before);
        },
      ),
      { numRuns: 20 },
    );
  });

  test('a backup is restored under a new replica id, so that merging adds up the later increments of the copy and the original', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 5));
    const copy = await restored(await whole(sim));
    await copy.run(copy.add('likes', 2));
    await sim.run(sim.add('likes', 1));
    expect(copy.replicaId).toMatch(/^node-1~/);
    expect(copy.nodes('likes')).toEqual({ 'node-1': 5, [copy.replicaId]: 2 });
    await sim.run(sim.merge('likes', copy.nodes('likes')));
    expect(sim.value('likes')).toBe(8);
  });

  test('a backup has the idempotency records from before it began, but not those of later increments', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    expect(await sim.run(sim.add('likes', 5, 'before'))).toBe(5);
    const copying = sim.store.backup();
    const first = await sim.run(copying.next());
    await sim.run(sim.add('likes', 7, 'after'));
    const pieces = [first.value ?? Buffer.alloc(0)];
    for (
      let { value, done } = await sim.run(copying.next());
      done !== true;
      { value, done } = await sim.run(copying.next())
    ) {
      if (value !== undefined) pieces.push(value);
    }
    const copy = await restored(Buffer.concat(pieces));
    expect(await copy.run(copy.add('likes', 5, 'before'))).toBe(5);
    expect(await copy.run(copy.add('likes', 7, 'after'))).toBe(12);
    expect(await copy.run(copy.add('likes', 7, 'after'))).toBe(12);
  });

  test('a backup that is abandoned after its first piece does not keep running, and does not disturb later increments or backups', async () => {
    const sim = await filled();
    const copying = sim.store.backup();
    await sim.run(copying.next());
    await copying.return();
    expect((await copying.next()).done).toBe(true);
    await sim.run(sim.add('likes'));
    expect(stateOf(await restored(await whole(sim)))).toEqual(stateOf(sim));
  });

  test('a backup of an empty store restores an empty store with the same node id', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { nodeId: 'only' });
    const copy = await restored(await whole(sim));
    expect([copy.store.nodeId, stateOf(copy)]).toEqual(['only', {}]);
  });
});

describe('restoring a backup', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 5, 'once'));
  await sim.run(sim.merge('likes', { other: 7 }));
  const backup = await whole(sim);
  const attempt = (bytes: Buffer): Promise<unknown> => restoreBackup(inPieces(bytes), new MemoryFiles());

  test('restore accepts an undamaged backup, and returns its node id and number of counters', async () => {
    await expect(attempt(backup)).resolves.toEqual({ nodeId: 'node-1', counters: 1 });
  });

  test('restore refuses a backup that is truncated at any byte', async () => {
    for (let length = 0; length < backup.length; length++) {
      await expect(attempt(backup.subarray(0, length))).rejects.toThrow(RestoreError);
    }
  });

  test('restore refuses a backup in which any one bit is flipped', async () => {
    for (let bit = 0; bit < backup.length * 8; bit++) {
      const changed = Buffer.from(backup);
      const at = Math.floor(bit / 8);
      changed.writeUInt8(changed.readUInt8(at) ^ (1 << (bit % 8)), at);
      await expect(attempt(changed)).rejects.toThrow(RestoreError);
    }
  });

  const lines = backup.toString().split('\n').slice(0, -1);
  test.each([
    ['two concatenated backups', Buffer.concat([backup, backup])],
    ['a backup followed by zero bytes', Buffer.concat([backup, Buffer.alloc(64)])],
    ['a backup with a missing line', Buffer.from(`${lines.toSpliced(1, 1).join('\n')}\n`)],
    ['a backup with a duplicated line', Buffer.from(`${lines.toSpliced(1, 0, lines[1] ?? '').join('\n')}\n`)],
    [
      'a backup with two lines swapped',
      Buffer.from(`${[lines[0], lines[2], lines[1], ...lines.slice(3)].join('\n')}\n`),
    ],
    ['empty input', Buffer.alloc(0)],
    ['a JSON file of totals', Buffer.from('{"likes":{"node-1":5}}\n')],
  ])('restore refuses %s', async (_name, bytes) => {
    await expect(attempt(bytes)).rejects.toThrow(RestoreError);
  });

  test('restore refuses a segment of the write-ahead log as not being a backup', async () => {
    const segment = sim.files.bytes('counters-000001.log');
    await expect(attempt(segment)).rejects.toThrow('this is not a backup');
  });

  /** Returns the start of a backup whose first record claims to have `length` bytes. */
  function claiming(length: number): Buffer {
    const numbers = `${length.toString(16).padStart(8, '0')} 00000000 `;
    return Buffer.from(`${numbers}${crc32(numbers).toString(16).padStart(8, '0')} {"segment":`);
  }

  test.each([
    ['zero bytes', Buffer.alloc(0), '\0', 'zero bytes'],
    ['one line of text', Buffer.alloc(0), 'x', 'not a backup'],
    ['a truncated backup followed by text', backup.subarray(0, 60), 'x', 'does not match its checksum'],
    ['a whole record followed by text', Buffer.from(`${lines[0]}\n`), 'x', 'no valid header'],
    ['a whole backup followed by text', backup, 'x', 'extra data'],
    [
      'a record of the largest size that is filled with zero bytes',
      claiming(1536 * 2 ** 20),
      '\0',
      'zero bytes',
    ],
    ['a record that is too large', claiming(1536 * 2 ** 20 + 1), 'x', 'the limit of 1536 MiB'],
  ])('restore refuses %s without reading the rest of the input', async (_, start, filler, message) => {
    async function* input(): AsyncGenerator<Buffer> {
      yield start;
      yield Buffer.alloc(1000, filler);
      throw new Error('restore has read too much');
    }
    await expect(restoreBackup(input(), new MemoryFiles())).rejects.toThrow(message);
  });

  test('restore refuses a backup in a newer format, and says to use a newer version', async () => {
    const head = encodeFrame('{"segment":{"format":4,"number":1,"file":"a backup","snapshots":[]}}');
    await expect(attempt(head)).rejects.toThrow(
      new RestoreError(
        'the backup cannot be read: it has format 4, but this version only reads formats up to 3: use a newer version of g-counter',
      ),
    );
  });
});

describe('restoring a file that was saved by another tool', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(
    sim.addAll([
      { key: 'likes', amount: 5 },
      { key: 'Zähler\r', amount: 1 },
    ]),
  );
  const backup = await whole(sim);
  const text = backup.toString();
  const crlf = text.replaceAll('\n', '\r\n');
  const inUtf16 = (all: string): Buffer => Buffer.from(`\ufeff${all}`, 'utf16le');

  test.each([
    ['an extra newline at the end (as from curl -w)', Buffer.from(`${text}\n`)],
    ['CRLF line endings (as from docker -t)', Buffer.from(crlf)],
    ['a byte order mark', Buffer.from(`\ufeff${text}`)],
    ["UTF-16 encoding (as from PowerShell's >)", inUtf16(crlf)],
    ['big-endian UTF-16 encoding', inUtf16(text).swap16()],
    ['gzip compression', gzipSync(backup)],
    ['UTF-16 encoding and gzip compression', gzipSync(inUtf16(`${crlf}\r\n`))],
  ])('all counters are restored from a backup with %s', async (_, bytes) => {
    for (const length of [1, 2, 3, 7, 1000]) {
      const files = new MemoryFiles();
      await restoreBackup(inPieces(bytes, length), files);
      expect(stateOf(await SimDiskStore.begin(files))).toEqual(stateOf(sim));
    }
  });

  test.each([
    [
      'a JSON error response from the server',
      '{"error":{"code":"unauthorized","message":"the token is wrong"}}',
      'not a backup: use a file from GET /backup',
    ],
    ['an HTML error page from a proxy', '<html>502</html>', 'not a backup: use a file from GET /backup'],
    ['a CSV file of counts', 'key,value\n/,5\n', 'g-counter-server import'],
    ['a JSON export', '{\n  "/": {"node-1": 5}\n}\n', 'g-counter-server import'],
    ['an empty file', '', 'empty'],
    ['a truncated gzip file', gzipSync(backup).subarray(0, 60), 'cannot be decompressed'],
  ])('restore refuses %s with a message that says what is wrong', async (_, content, message) => {
    const restoring = restoreBackup(inPieces(Buffer.from(content)), new MemoryFiles());
    await expect(restoring).rejects.toThrow(RestoreError);
    await expect(restoring).rejects.toThrow(message);
  });

  test.each([
    ['plain', backup],
    ['gzipped', gzipSync(backup)],
  ])('restore reports a read error in the middle of a %s backup as such', async (_, bytes) => {
    async function* failing(): AsyncGenerator<Buffer> {
      yield bytes.subarray(0, 60);
      throw Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO', syscall: 'read' });
    }
    await expect(restoreBackup(failing(), new MemoryFiles())).rejects.toThrow(
      new RestoreError('the backup cannot be read: EIO: i/o error, read'),
    );
  });
});

test('a backup has no idempotency record of an increment that came after it began, even if the key was used before', async () => {
  const sim = await filled();
  await sim.run(Promise.all([sim.add('likes', 1, 'reused'), sim.add('likes', 1, 'expired')]));
  const copying = sim.store.backup();
  const pieces = [(await sim.run(copying.next())).value ?? Buffer.alloc(0)];
  await sim.pass(WINDOW_MS + 1);
  expect(await sim.run(sim.add('likes', 1, 'reused'))).toBe(3);
  const copy = async (): Promise<void> => {
    for await (const piece of copying) pieces.push(piece);
  };
  await sim.run(copy());
  const next = await restored(Buffer.concat(pieces));
  expect([await next.run(next.add('likes', 1, 'reused')), next.value('likes')]).toEqual([3, 3]);
});

test.each(['append', 'sync counters', 'syncDirectory'])(
  'a restore fails if the operation "%s" fails',
  async (operation) => {
    const files = new MemoryFiles();
    files.fail(operation, new DiskError('EIO'));
    await expect(restoreBackup(inPieces(await whole(await filled(1))), files)).rejects.toThrow('EIO');
  },
);
