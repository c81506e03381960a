/** Tests what a run of real processes leaves on the terminal, and how the run stops. */
import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { type ProcessRunOptions, runProcesses } from '../../../src/workbench/commands/process-run.ts';
import { TestScreen } from '../../support/process/screen.ts';
import { standard } from '../../support/workbench/run-options.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

const bin = resolve('bin/g-counter');
const home = process.cwd();
const directory = temporaryDirectory();
beforeAll(() => process.chdir(directory));
afterAll(() => process.chdir(home));

const runOn = (screen: TestScreen, stop: AbortController, of: Partial<ProcessRunOptions> = {}) =>
  runProcesses({
    environment: process.env,
    bin,
    nodeArguments: [],
    options: {
      ...standard,
      nodeIds: ['n0'],
      concurrency: 1,
      timeLimitMs: 1000,
      recoveryTimeMs: 0,
      faults: new Set(),
    },
    check: 'strict',
    screen,
    stop: stop.signal,
    ...of,
  });

const ERASE = '\r\x1b[K';

test('the progress line is erased when a run ends', async () => {
  const screen = new TestScreen(80);
  const { results } = await runOn(screen, new AbortController());
  expect(results.valid).toBe(true);
  expect(screen.text).toMatch(/working {2}\d+ operations/);
  expect(screen.rows).toEqual(['']);
});

test('logged messages never share a row with the progress line', async () => {
  const screen = new TestScreen(1000);
  await runOn(screen, new AbortController(), { logSend: true, logReceive: true });
  const odd = screen.rows.filter((row) => !/^(?:send|recv) \{.*\}$/.test(row));
  expect(odd).toEqual(['']);
});

test('the progress line and the echoed ^C are erased when a run is interrupted', async () => {
  const screen = new TestScreen(60);
  const stop = new AbortController();
  screen.onText = (text) => {
    if (!text.includes('working') || stop.signal.aborted) return;
    screen.write('^C');
    stop.abort();
  };
  const { results } = await runOn(screen, stop);
  expect(results.valid).toBe('unknown');
  expect(screen.rows).toEqual(['']);
});

test('a run that is aborted before it starts performs no operations, and has the verdict "unknown"', async () => {
  const stop = new AbortController();
  stop.abort();
  const { results } = await runOn(new TestScreen(80), stop);
  expect(results).toMatchObject({ valid: 'unknown', stats: { all: { count: 0 } } });
});

test('an abort while the results are being written affects neither the verdict nor the files', async () => {
  const screen = new TestScreen(80);
  const stop = new AbortController();
  screen.onText = (text) => {
    if (text === ERASE) stop.abort();
  };
  const { results, directory: recorded, failure } = await runOn(screen, stop);
  expect(stop.signal.aborted).toBe(true);
  expect([results.valid, failure]).toEqual([true, undefined]);
  expect(parseJson(readFileSync(join(recorded, 'results.json'), 'utf8'))).toMatchObject({ valid: true });
  expect(existsSync(join(recorded, 'report.html'))).toBe(true);
});
