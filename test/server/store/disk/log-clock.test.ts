/** Tests the log's clock, by which idempotency records and visitors age. It only runs while the store can answer. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { HOUR_MS } from '../../../../src/common/runtime/clock.ts';
import { below, pick, streams } from '../../../../src/common/sim/random.ts';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { encodeFrame } from '../../../../src/server/store/disk/frame.ts';
import { encodeRecord, type LogRecord } from '../../../../src/server/store/disk/record.ts';
import { replayLog } from '../../../../src/server/store/disk/replay.ts';
import { packIntegers } from '../../../../src/server/store/packed-integers.ts';
import { hourOf, visitorHash } from '../../../../src/server/store/visit-entry.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore, type SimDiskStoreOptions, WINDOW_MS } from '../../../support/store/sim-disk-store.ts';

const DAY_MS = 24 * HOUR_MS;
const YEAR_MS = 365 * DAY_MS;

/** Both kinds of request use a counter of their own, so the result says how often the request has counted. */
const sendKey = (sim: SimDiskStore, name: string): Promise<unknown> => sim.run(sim.add(name, 1, name));
async function sendVisitor(sim: SimDiskStore, name: string): Promise<unknown> {
  const values = await sim.run(sim.addAll([{ key: name, amount: 1, once: name }]));
  return typeof values === 'string' ? values : values[0];
}

/** Makes all appends to `files` fail for a while. */
function fill(files: MemoryFiles, { clock }: SimDiskStore, durationMs: number): MemoryFiles {
  const untilMs = clock.nowMs() + durationMs;
  files.before = async (operation) => {
    if (operation.startsWith('append') && clock.nowMs() < untilMs) throw new DiskError('ENOSPC');
  };
  return files;
}

async function stopped(sim: SimDiskStore): Promise<MemoryFiles> {
  await sim.run(sim.store.close());
  sim.end();
  return sim.files.clone();
}

function crashed(sim: SimDiskStore): MemoryFiles {
  sim.end();
  return sim.files.crash(nothing);
}

/** Keeps the server from answering for `ms`, and resolves with the store that answers afterwards. */
type Outage = (sim: SimDiskStore, ms: number, options: SimDiskStoreOptions) => Promise<SimDiskStore>;

const outages: Readonly<Record<string, Outage>> = {
  async 'the process is paused'(sim, ms) {
    await sim.pause(ms);
    return sim;
  },
  async 'the server is stopped'(sim, ms, options) {
    const files = await stopped(sim);
    await sim.pass(ms);
    return SimDiskStore.begin(files, options);
  },
  async 'a start waits for room on the disk'(sim, ms, options) {
    return SimDiskStore.begin(fill(await stopped(sim), sim, ms), options);
  },
  async 'a start waits for a disk that hangs'(sim, ms, options) {
    const files = await stopped(sim);
    sim.clock.after(ms, files.hold('sync'));
    return SimDiskStore.begin(files, options);
  },
  async 'a backup waits to be restored'(sim, ms, options) {
    const files = new MemoryFiles();
    await sim.run(restoreBackup(sim.store.backup(), files));
    sim.end();
    await sim.pass(ms);
    return SimDiskStore.begin(files, options);
  },
};

test.each(Object.entries(outages))(
  'a key is remembered for exactly one window, not counting the time in which %s',
  async (_, outage) => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { watchesForPauses: true });
    await sendKey(sim, 'a');
    await sim.pass(WINDOW_MS - 1000);
    await sendKey(sim, 'a');
    const next = await outage(sim, 2 * WINDOW_MS, { clock: sim.clock });
    expect(await sendKey(next, 'new')).toBe(1);
    await next.pass(999);
    expect(await sendKey(next, 'a')).toBe(1);
    await next.pass(1);
    expect(await sendKey(next, 'a')).toBe(2);
  },
);

test.each([
  ['eleven minutes ahead', 11 * 60_000],
  ['a year ahead', YEAR_MS],
  ['a second back', -1000],
  ['a year back', -YEAR_MS],
  ['to 1970', -Infinity],
])(
  'a key is remembered for exactly one window if the system clock is set %s while the server runs',
  async (_, byMs) => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { watchesForPauses: true });
    await sendKey(sim, 'a');
    onTestFinished(() => void vi.useRealTimers());
    vi.setSystemTime(Math.max(0, Date.now() + byMs));
    await sim.pass(WINDOW_MS - 1);
    expect(await sendKey(sim, 'a')).toBe(1);
    await sim.pass(1);
    expect(await sendKey(sim, 'a')).toBe(2);
  },
);

describe('a log whose times an earlier release took from the system clock', () => {
  const LOG = 'counters-000001.log';
  const limits = { onceWindowMs: DAY_MS };
  const inYear = (year: number): number => (year - 1970) * YEAR_MS;
  const totalsOf = (name: string) => new Map([[name, new Map([['node-1', 1]])]]);
  const keyAt = (year: number): LogRecord => {
    const fingerprint = JSON.stringify([{ key: 'a', amount: 1 }]);
    const record = { fingerprint, values: packIntegers([1]), timeMs: inYear(year) };
    return { totals: totalsOf('a'), idempotencyRecords: new Map([['a', record]]) };
  };
  const visitAt = (year: number, name = 'ann'): LogRecord => ({
    totals: totalsOf(name),
    groupedVisitors: `AA${visitorHash(name, name).slice(0, 8)}${hourOf(inYear(year)).toString(36).padStart(4, '0')}`,
  });
  const sendAll = async (sim: SimDiskStore): Promise<unknown[]> => [
    await sendKey(sim, 'a'),
    await sendKey(sim, 'b'),
    await sendVisitor(sim, 'ann'),
    await sendVisitor(sim, 'bob'),
  ];

  async function directoryWith(records: readonly LogRecord[]): Promise<MemoryFiles> {
    const files = crashed(await SimDiskStore.begin(new MemoryFiles()));
    const frames = records.map((record) => encodeFrame(encodeRecord(record)));
    files.put(LOG, Buffer.concat([files.bytes(LOG), ...frames]));
    return files;
  }

  test('gets a record of its step back to 0, so that a later start does not drop copies of its keys as expired', async () => {
    const files = crashed(await SimDiskStore.begin(await directoryWith([keyAt(2165)])));
    const replayed = replayLog(
      files,
      files.names(),
      { windowMs: WINDOW_MS, maxIdempotencyRecords: 1 },
      async () => {},
    );
    expect((await replayed).latestMs).toBe(0);
  });

  test('forgets no visitor early after a truncation and a crash, although one visit lay far ahead of its clock', async () => {
    const options = { limits, minLogBytes: 1000 };
    const files = await directoryWith([visitAt(2027), { timeMs: inYear(2026) }]);
    const sim = await SimDiskStore.begin(files, options);
    const names = Array.from({ length: 100 }, (_, n) => `job ${n}`);
    for (const name of names) await sendVisitor(sim, name);
    await sim.pass(1000);
    expect(files.names()).not.toContain(LOG);
    const restarted = await SimDiskStore.begin(crashed(sim), options);
    for (const name of [...names, 'ann']) expect(await sendVisitor(restarted, name)).toBe(1);
  });

  test('keeps a visitor from before a wrong time, if its clock has stepped back from there', async () => {
    const files = await directoryWith([visitAt(2026), visitAt(2027, 'bob'), { timeMs: inYear(2026) }]);
    expect(await sendVisitor(await SimDiskStore.begin(files, { limits }), 'ann')).toBe(1);
  });

  test('remembers new visitors if its clock passes its limit only while the current release runs', async () => {
    const sim = await SimDiskStore.begin(await directoryWith([{ timeMs: inYear(2120) - 1 }]), { limits });
    await sendVisitor(sim, 'ann');
    await sim.pass(HOUR_MS);
    await sendVisitor(sim, 'bob');
    const next = await SimDiskStore.begin(crashed(sim), { limits });
    for (const name of ['ann', 'bob', 'cat', 'cat']) expect(await sendVisitor(next, name)).toBe(1);
  });

  test.each<[string, LogRecord[]]>([
    ['was right', [visitAt(2026), keyAt(2026)]],
    ['stepped back by a year', [visitAt(2027), keyAt(2027), { timeMs: inYear(2026) }]],
    ['stepped back before a key, without a record of the step', [visitAt(2027), keyAt(2026)]],
    ['stepped back before a visit, without a record of the step', [{ timeMs: inYear(2027) }, visitAt(2026)]],
    ['stepped back to 1970', [visitAt(2026), keyAt(2026), { timeMs: 0 }]],
    ['was too far ahead for the time of a visit', [keyAt(2165)]],
    ['was nearly too far ahead for the time of a visit', [visitAt(2161)]],
  ])('keeps old and new keys and visitors for one window, if that clock %s', async (_, records) => {
    const files = await directoryWith(records);
    const sim = await SimDiskStore.begin(files, { limits });
    expect(await sendAll(sim)).toEqual([1, 1, 1, 1]);
    const restarted = await SimDiskStore.begin(files.crash(nothing), { limits });
    for (const each of [sim, restarted]) {
      await each.pass(WINDOW_MS - 1);
      expect(await sendAll(each)).toEqual([1, 1, 1, 1]);
      await each.pass(1);
      expect(await sendAll(each)).toEqual([2, 2, 1, 1]);
      await each.pass(DAY_MS + HOUR_MS);
      expect(await sendAll(each)).toEqual([3, 3, 2, 2]);
    }
  });
});

describe('in a random life with pauses, full disks, crashes, stops and restores', () => {
  const limits = { windowMs: 600_000, onceWindowMs: HOUR_MS / 2 };
  /** The time of a visit is kept in hours, so a visitor can be remembered for an hour longer than the window. */
  const kinds = [
    { kind: 'key', send: sendKey, leastMs: limits.windowMs, mostMs: limits.windowMs },
    {
      kind: 'visitor',
      send: sendVisitor,
      leastMs: limits.onceWindowMs,
      mostMs: limits.onceWindowMs + HOUR_MS,
    },
  ];
  /** The store only knows to within one tick of its timer when a pause began. This covers all pauses of a life. */
  const SLACK_MS = 10_000;

  test.each(Array.from({ length: 12 }, (_, at) => at + 1))(
    'no key or visitor is forgotten early, and each is forgotten in the end (seed %i)',
    async (seed) => {
      const random = streams(seed)('life');
      const settings = { limits, minLogBytes: 1000, watchesForPauses: true };
      let sim = await SimDiskStore.begin(new MemoryFiles(), settings);
      const options = { ...settings, clock: sim.clock };
      const requests = kinds.flatMap((each) =>
        [1, 2, 3, 4].map((n) => ({ ...each, name: `${each.kind} ${n}`, count: 0, countedMs: -Infinity })),
      );
      /** All times of this test are running times, without outages. */
      let runningMs = 0;
      let crashedMs = 0;
      const runFor = (ms: number): Promise<void> => {
        runningMs += ms;
        return sim.pass(ms);
      };
      const runWithFullDisk = async (): Promise<void> => {
        fill(sim.files, sim, 5000);
        expect(await sim.run(sim.add('unstored'))).toBe('unknown_outcome');
        await runFor(10_000);
      };
      const check = async (request: (typeof requests)[number]): Promise<void> => {
        const { name, count, countedMs, leastMs, mostMs } = request;
        const mayBeForgotten = runningMs - countedMs >= leastMs;
        // A crash loses the time since the last record in the log, so a window can begin again at a crash.
        const mayBeKnown = count > 0 && runningMs - Math.max(countedMs, crashedMs) < mostMs + SLACK_MS;
        const allowed = [...(mayBeKnown ? [count] : []), ...(mayBeForgotten ? [count + 1] : [])];
        const value = await request.send(sim, name);
        expect(allowed, `${name} at ${runningMs} ms`).toContain(value);
        if (value !== count) Object.assign(request, { count: count + 1, countedMs: runningMs });
      };

      for (let step = 0; step < 40; step++) {
        const choice = random.next();
        if (choice < 0.4) {
          await runFor(below(random, limits.windowMs));
        } else if (choice < 0.5) {
          await runWithFullDisk();
        } else if (choice < 0.6) {
          sim = await SimDiskStore.begin(crashed(sim), options);
          crashedMs = runningMs;
        } else {
          const [name, outage] = pick(random, Object.entries(outages));
          // A start tries a full disk every 2 s, so a long wait for room would make the test slow.
          const longestMs = name.includes('room') ? limits.windowMs : 3 * HOUR_MS;
          sim = await outage(sim, 2000 + below(random, longestMs), options);
        }
        for (const request of requests) if (random.next() < 0.3) await check(request);
      }
      await runFor(limits.onceWindowMs + HOUR_MS + SLACK_MS);
      for (const request of requests) await check(request);
    },
  );
});
