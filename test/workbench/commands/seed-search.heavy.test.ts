/** Tests the search over seeds, with fake worker threads that fail at the seeds that each test chooses. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import { type SeedSearch, simulateSeeds } from '../../../src/workbench/commands/seed-search.ts';
import { eventually } from '../../support/eventually.ts';
import { TestScreen } from '../../support/process/screen.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

const program = join(temporaryDirectory(), 'thread.cjs');
beforeAll(() => {
  writeFileSync(
    program,
    `const { parentPort, workerData: { wrong, broken, endless } } = require('node:worker_threads');
     parentPort.on('message', (seed) => {
       if (seed === broken) throw new Error('out of order');
       while (seed >= endless);
       parentPort.postMessage({ seed, valid: !wrong.includes(seed), operations: 10 });
     });`,
  );
});

/** Returns a clock that advances by a millisecond each time it is read. */
function tickingClock(): Clock {
  let nowMs = 0;
  return { nowMs: () => nowMs++, after: () => ({ cancel: () => {} }) };
}

interface Threads {
  readonly wrong?: readonly number[];
  readonly broken?: number;
  readonly endless?: number;
}

/** Returns a search that writes both its progress and its log to `screen`. */
function searchOn(
  screen: TestScreen,
  { wrong = [], ...others }: Threads,
  of: Partial<SeedSearch> = {},
): SeedSearch {
  return {
    program,
    task: { wrong, ...others },
    first: 1,
    count: 20,
    keepGoing: false,
    clock: tickingClock(),
    log: (text) => screen.write(`${text}\n`),
    progress: screen,
    stop: new AbortController().signal,
    ...of,
  };
}

test('the progress line is erased when the search ends, and a summary remains', async () => {
  const screen = new TestScreen(80);
  expect(await simulateSeeds(searchOn(screen, {}))).toEqual([]);
  expect(screen.text).toContain('\r\x1b[K7 of 20 seeds, 70 operations');
  expect(screen.rows).toEqual([
    expect.stringMatching(/^simulating 20 seeds from 1, on \d+ threads$/),
    expect.stringMatching(/^20 of 20 seeds, 200 operations, [\d.]+ seeds\/s, 0 failed$/),
    '',
  ]);
});

test('the progress line is truncated to fit a narrow terminal', async () => {
  const screen = new TestScreen(30);
  await simulateSeeds(searchOn(screen, {}, { log: () => {} }));
  expect(screen.text).toContain('7 of 20 seeds, 70 operatio…');
  expect(screen.rows).toEqual(['']);
});

test('with keepGoing, each failing seed is printed on its own row, apart from the progress line', async () => {
  const screen = new TestScreen(80);
  const failures = await simulateSeeds(searchOn(screen, { wrong: [3, 5] }, { keepGoing: true }));
  expect(new Set(failures)).toEqual(new Set([3, 5]));
  expect(screen.rows.slice(1, 3).toSorted()).toEqual(['seed 3 fails', 'seed 5 fails']);
});

test('without keepGoing, the search ends at the first failing seed', async () => {
  const screen = new TestScreen();
  const failures = await simulateSeeds(searchOn(screen, { wrong: [3] }, { count: 1_000_000 }));
  expect(failures).toEqual([3]);
});

test('an exception in a worker thread rejects the search, and the progress line is erased', async () => {
  const screen = new TestScreen(80);
  await expect(simulateSeeds(searchOn(screen, { broken: 7 }, { log: () => {} }))).rejects.toThrow(
    'out of order',
  );
  expect(screen.rows).toEqual(['']);
});

test('an abort ends the worker threads in the middle of a seed, and returns the failures so far', async () => {
  const screen = new TestScreen(80);
  const stop = new AbortController();
  const of = { stop: stop.signal, log: () => {} };
  const search = simulateSeeds(searchOn(screen, { wrong: [2], endless: 6 }, { ...of, keepGoing: true }));
  await eventually(() => expect(screen.text).toContain('5 of 20 seeds'));
  stop.abort();
  expect(await search).toEqual([2]);
  expect(screen.rows).toEqual(['']);
});
