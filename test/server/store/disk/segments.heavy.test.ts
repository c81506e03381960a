/**
 * Tests that the log is split into small segments, that deleting old segments never makes a retry count twice, and that
 * recovery refuses segments that do not belong together.
 */
import { beforeAll, describe, expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { below, streams } from '../../../../src/common/sim/random.ts';
import type { Increment } from '../../../../src/server/store/store.ts';
import { copyOf } from './directory-7c94479.ts';
import { look } from '../../../support/store/data-directory.ts';
import { SimDiskStore, type SimDiskStoreOptions, WINDOW_MS } from '../../../support/store/sim-disk-store.ts';
import { type Choose, DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';

const [FIRST, SECOND, THIRD] = ['counters-000001.log', 'counters-000002.log', 'counters-000003.log'];
/** With this setting, a segment is full at 2,000 bytes. */
const minLogBytes = 1000;

/** Returns a directory whose log has many segments, because every attempt to write a snapshot fails. */
async function manySegments(increments = 60, files = new MemoryFiles(), id = 'id'): Promise<MemoryFiles> {
  files.before = async (operation) => {
    if (operation.startsWith('create counters.json.tmp')) throw new Error('ENOSPC');
  };
  const sim = await SimDiskStore.begin(files, { minLogBytes });
  for (let at = 0; at < increments; at++) await sim.run(sim.add('likes', 1, `${id}-${at}`));
  sim.end();
  files.before = () => Promise.resolve();
  return files;
}

test('the log is split into small segments even while no snapshot can be written, and recovery reads them all', async () => {
  const files = await manySegments();
  const segments = files.names().filter((name) => name.endsWith('.log'));
  expect(segments.length).toBeGreaterThan(2);
  for (const name of segments) expect(files.bytes(name).length).toBeLessThan(2500);
  const sim = await SimDiskStore.begin(files.crash(nothing), { minLogBytes });
  expect(sim.value('likes')).toBe(60);
  expect(await sim.run(sim.add('likes', 1, 'id-0'))).toBe(1);
});

test('recovery reads the segments in their order, however the directory lists them', async () => {
  const files = await manySegments();
  files.list = () => Promise.resolve(files.names().toReversed());
  expect((await SimDiskStore.begin(files, { minLogBytes })).value('likes')).toBe(60);
});

test('recovery does not take a directory for a new one if only an empty later segment is left in it', async () => {
  const files = new MemoryFiles();
  files.put(SECOND, Buffer.alloc(0));
  expect(await look(files)).toMatchObject({ message: expect.stringContaining(`${SECOND} is corrupt`) });
});

test('a truncation keeps the idempotency records that have not expired, even if they need several log records', async () => {
  const limits = { maxIdempotencyRecords: 2000 };
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
  await sim.run(sim.add('likes', 1, 'expired'));
  await sim.pass(WINDOW_MS - 100);
  const ids = Array.from({ length: 1000 }, (_, at) => `${at}`.padEnd(200, 'x'));
  await sim.run(Promise.all(ids.map((id) => sim.add('likes', 1, id))));
  await sim.pass(200);
  await sim.run(sim.store.close());
  expect(sim.files.names()).not.toContain(FIRST);
  const next = await SimDiskStore.begin(sim.files.crash(nothing), { limits });
  await next.run(Promise.all(ids.map((id) => next.add('likes', 1, id))));
  expect(next.value('likes')).toBe(1001);
});

test('a truncation keeps all visitors, even if they need several log records', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  const visits = Array.from({ length: 9000 }, (_, at) => ({ key: 'likes', amount: 1, once: `${at}` }));
  await sim.run(sim.addAll(visits));
  await sim.run(sim.store.close());
  expect(sim.files.names()).not.toContain(FIRST);
  const next = await SimDiskStore.begin(sim.files.crash(nothing));
  await next.run(next.addAll([...visits, { key: 'likes', amount: 1, once: 'new' }]));
  expect(next.value('likes')).toBe(9001);
});

test('the size of the log stays proportional to its unexpired idempotency records under a steady stream of batches', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes, limits: { windowMs: 5000 } });
  const batch = Array.from({ length: 400 }, () => ({ key: 'h', amount: 1 }));
  await sim.run(sim.add('h', 2 ** 40));
  let most = 0;
  for (let at = 0; at < 300; at++) {
    await sim.run(sim.addAll(batch, `batch-${at}`));
    await sim.pass(100);
    most = Math.max(most, sim.store.statistics.logBytes);
  }
  // About 50 records are unexpired at a time. Each takes about 100 bytes plus the test's long fingerprint, because only
  // one value of each batch is kept.
  const live = 51 * (100 + JSON.stringify(batch).length);
  expect(most).toBeLessThan(4 * live);
});

describe('recovery reports that log segments do not belong together, and changes no file,', () => {
  let files = new MemoryFiles();
  let other = new MemoryFiles();

  beforeAll(async () => {
    files = await manySegments();
    other = await manySegments();
  });

  /** Returns the error message of recovery, and checks that recovery has changed no file. */
  const messageOf = async (broken: MemoryFiles): Promise<string> => {
    const before = broken.contents();
    const found = await look(broken);
    expect(broken.contents()).toEqual(before);
    return found instanceof Error ? found.message : 'it opens';
  };

  test.each([
    ['the oldest segment', FIRST],
    ['a segment in the middle', SECOND],
  ])('if %s comes from another data directory', async (_, name) => {
    const broken = files.clone();
    broken.put(name, other.bytes(name));
    expect(await messageOf(broken)).toMatch(
      new RegExp(
        `^${FIRST} and ${SECOND} do not belong together: .* from another data directory.* Put the original file back`,
      ),
    );
  });

  test('if the newest segment comes from another data directory', async () => {
    const newest = files.names().at(-1) ?? '';
    const broken = files.clone();
    broken.put(newest, other.bytes(newest));
    expect(await messageOf(broken)).toContain('do not belong together');
  });

  test('if the newest segment is replaced by an empty one from another data directory', async () => {
    const newest = files.names().at(-1) ?? '';
    const [broken, bytes] = [files.clone(), other.bytes(newest)];
    broken.put(newest, bytes.subarray(0, bytes.indexOf('\n') + 1));
    expect(await messageOf(broken)).toContain('do not belong together');
  });

  test('if a segment comes from a diverged copy of the same directory', async () => {
    // Two servers continue from separate copies of one directory.
    const one = await manySegments(40, files.copy(), 'one');
    const two = await manySegments(60, files.copy(), 'two');
    const name = one.names().at(-2) ?? '';
    const broken = one.clone();
    broken.put(name, two.bytes(name));
    expect(await messageOf(broken)).toMatch('from an older or newer copy of this directory');
  });

  test('if a record has been removed from the middle of a segment', async () => {
    const broken = files.clone();
    const lines = broken.bytes(SECOND).toString().split('\n');
    broken.put(SECOND, Buffer.from(lines.toSpliced(5, 1).join('\n')));
    expect(await messageOf(broken)).toContain(`${SECOND} and ${THIRD} do not belong together`);
  });

  test('if a segment is replaced by one that an earlier version wrote in another directory', async () => {
    const broken = files.clone();
    broken.put(FIRST, copyOf('lone').bytes(FIRST));
    expect(await messageOf(broken)).toContain(`${FIRST} and ${SECOND} do not belong together`);
  });

  test('if a segment in a directory of an earlier version is replaced by one in the current format', async () => {
    const broken = copyOf('lone');
    broken.put(FIRST, files.bytes(FIRST));
    expect(await messageOf(broken)).toContain(`${FIRST} and ${SECOND} do not belong together`);
  });
});

test('a directory that was copied and used four times in a row opens with all its increments', async () => {
  let files = await manySegments(20);
  for (let copy = 1; copy <= 4; copy++) files = await manySegments(20, files.copy(), `copy-${copy}`);
  const sim = await SimDiskStore.begin(files, { minLogBytes });
  expect(sim.value('likes')).toBe(100);
});

test('a server that is repeatedly killed while its stop truncates the log makes progress, keeps the log bounded and loses no idempotency record', async () => {
  const limits = { maxIdempotencyRecords: 20_000 };
  const first = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes, limits });
  first.files.before = async (operation) => {
    if (operation.startsWith('create counters.json.tmp')) throw new DiskError('ENOSPC');
  };
  for (let chunk = 0; chunk < 20; chunk++) {
    const ids = Array.from({ length: 1000 }, (_, at) => `id-${1000 * chunk + at}`);
    await first.run(Promise.all(ids.map((id) => first.add('likes', 1, id))));
  }
  const bytes = first.store.statistics.logBytes;
  let { files } = first;
  first.end();
  const oldSegments = files
    .names()
    .filter((name) => name.endsWith('.log'))
    .slice(0, -1);
  const oldSegmentsLeft: number[] = [];
  for (let kill = 0; kill < 8; kill++) {
    const sim = await SimDiskStore.begin(files.clone(), { minLogBytes, limits });
    sim.files.before = () => new Promise<void>((resolve) => sim.clock.after(10, resolve));
    void sim.store.close();
    // This is enough time to write the snapshot, but to delete only a few of the twenty segments.
    await sim.pass(600);
    expect(sim.store.statistics.logBytes).toBeLessThan(3 * bytes);
    sim.end();
    files = sim.files;
    oldSegmentsLeft.push(oldSegments.filter((name) => files.names().includes(name)).length);
  }
  // One run is too short to finish the truncation, but all runs together finish it.
  expect(oldSegmentsLeft[0]).toBeGreaterThan(0);
  expect(oldSegmentsLeft.at(-1)).toBe(0);
  const last = await SimDiskStore.begin(files.crash(nothing), { minLogBytes, limits });
  expect(last.store.statistics.idempotencyRecords).toBe(20_000);
  expect(await last.run(last.add('likes', 1, 'id-0'))).toBe(1);
});

describe('a truncation of several segments', () => {
  /** A request that a client may repeat, and the response that it got at first. */
  interface Acknowledged {
    readonly increments: readonly Increment[];
    readonly id: string | undefined;
    readonly response: unknown;
  }

  const KEYS = ['likes', 'views', 'visits'];
  const acknowledged: Acknowledged[] = [];
  let start = new MemoryFiles();
  let values: readonly number[] = [];
  let oldSegments: readonly string[] = [];

  const segmentsOf = (files: MemoryFiles): string[] => files.names().filter((name) => name.endsWith('.log'));

  // The old segments have one idempotency record, several, none, and more than fit into one log record of 64 KiB. The
  // first segment begins with a record that expires just before the truncation, and is so long that the log has then
  // outgrown the other records.
  beforeAll(async () => {
    start.before = async (operation) => {
      if (operation.startsWith('create counters.json.tmp')) throw new DiskError('ENOSPC');
    };
    const sim = await SimDiskStore.begin(start, { minLogBytes });
    const send = async (id: string | undefined, ...increments: Increment[]): Promise<void> => {
      const response = await sim.run(sim.addAll(increments, id));
      acknowledged.push({ increments, id, response });
    };
    const like = { key: 'likes', amount: 1 };
    const fillSegment = async (): Promise<void> => {
      const { length } = segmentsOf(start);
      while (segmentsOf(start).length === length) await sim.run(sim.add('views'));
    };
    await sim.run(sim.add('likes', 1, 'expires'.padEnd(200_000, 'x')));
    await sim.pass(WINDOW_MS - 100);
    for (const id of ['first', 'middle', 'last']) await send(id, like);
    await send(undefined, { key: 'visits', amount: 1, once: 'ann' });
    await fillSegment();
    await fillSegment();
    await Promise.all(Array.from({ length: 9 }, (_, at) => send(`${at}`.padEnd(10_000, 'x'), like)));
    await send('batch', like, { key: 'views', amount: 2 }, like);
    await send(undefined, { key: 'visits', amount: 1, once: 'bob' });
    await fillSegment();
    await send('newest', like);
    sim.end();
    start = start.clone();
    values = KEYS.map((key) => sim.value(key));
    oldSegments = segmentsOf(start);
  });

  /** Repeats every request. None may count again, and one with an idempotency key must get its first response. */
  async function expectNoRetryToCount(sim: SimDiskStore, when: string): Promise<void> {
    const retries = acknowledged.map(({ increments, id }) => sim.addAll(increments, id));
    const responses = await sim.run(Promise.all(retries));
    expect(
      KEYS.map((key) => sim.value(key)),
      `after ${when}`,
    ).toEqual(values);
    const hasKey = (_: unknown, index: number): boolean => acknowledged[index]?.id !== undefined;
    expect(responses.filter(hasKey), `after ${when}`).toEqual(
      acknowledged.filter(hasKey).map(({ response }) => response),
    );
  }

  /** Restarts twice: on these files, and after the restarted server has truncated the log itself. */
  async function expectRestartsToBeExact(files: MemoryFiles, when: string): Promise<void> {
    const sim = await SimDiskStore.begin(files, { minLogBytes });
    await expectNoRetryToCount(sim, when);
    await sim.run(sim.add('other'));
    await sim.run(sim.store.close());
    const next = await SimDiskStore.begin(files.crash(nothing));
    await expectNoRetryToCount(next, `${when}, and a second truncation`);
    next.end();
  }

  /** With small segments, the copied records fill new segments. With the default size, they all go into one. */
  describe.each<[string, SimDiskStoreOptions, (sim: SimDiskStore) => Promise<void>]>([
    ['because the log has grown too large', { minLogBytes }, (sim) => sim.pass(3000)],
    ['because the store closes', {}, (sim) => sim.run(sim.store.close())],
  ])('%s', (_, options, finish) => {
    /** Runs the truncation on a disk with random delays. `before` is called just before each file operation. */
    async function truncate(before: (files: MemoryFiles, operation: string) => void): Promise<SimDiskStore> {
      const files = start.clone();
      // A log that is too large is truncated as soon as the store opens, so hold the snapshot until the hook is in place.
      const release = files.hold('create counters.json.tmp');
      const sim = await SimDiskStore.begin(files, options);
      await sim.pass(200);
      const random = streams(1)('delays');
      files.before = async (operation) => {
        await pause(sim.clock, 1 + below(random, 5));
        before(files, operation);
      };
      release();
      // A new key makes the store drop the expired record.
      await sim.run(sim.add('other', 1, 'new'));
      await finish(sim);
      return sim;
    }

    test('lets no retry count twice after a crash at any file operation', async () => {
      const random = streams(1)('crashes');
      const someBlocks: Choose = (bound) => below(random, bound);
      const crashes: [when: string, left: MemoryFiles][] = [];
      const crash = (files: MemoryFiles, when: string): void =>
        void crashes.push(
          [`a kill ${when}`, files.clone()],
          [`a power loss that keeps no unsynced change ${when}`, files.crash(nothing)],
          [`a power loss that keeps some unsynced changes ${when}`, files.crash(someBlocks)],
        );
      const sim = await truncate((files, operation) => crash(files, `before "${operation}"`));
      crash(sim.files, 'at the end');
      expect(oldSegments.length).toBeGreaterThan(4);
      for (const name of oldSegments)
        expect(crashes.map(([when]) => when)).toContain(`a kill before "remove ${name}"`);
      for (const [when, left] of crashes) await expectRestartsToBeExact(left, when);
    });

    test('lets no retry count twice after a restart if any one file operation has failed', async () => {
      let operations = 0;
      await truncate(() => operations++);
      for (let nth = 1; nth <= operations; nth++) {
        let [count, failed] = [0, ''];
        const kills: MemoryFiles[] = [];
        const sim = await truncate((files, operation) => {
          // The failure must not make the store believe that it has copied a record, so kill it after each later deletion.
          if (count >= nth && files.operations.at(-1)?.startsWith('remove counters-'))
            kills.push(files.clone());
          if (++count !== nth) return;
          failed = operation;
          throw new DiskError('EIO');
        });
        // A store that is still open repairs the log in this time, and repeats the truncation.
        await sim.pass(10_000);
        await sim.run(sim.store.close());
        await expectRestartsToBeExact(sim.files.crash(nothing), `a failure of "${failed}"`);
        for (const left of kills) {
          const next = await SimDiskStore.begin(left);
          await expectNoRetryToCount(next, `a failure of "${failed}", and a kill`);
          next.end();
        }
      }
    });
  });
});
