/** Without /proc, as on a Mac, `explain` plays all runs in real time, and gives the same verdicts. */
import { resolve } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { WorkbenchDirectory } from '../../support/process/workbench-process.ts';

vi.stubEnv('WORKBENCH_NO_PROC', '1');
const directory = new WorkbenchDirectory();
afterAll(() => directory.remove());

test.each([
  ['bin/g-counter', { verdict: 'right', failures: [] }],
  ['docs/swap-first.mjs', { verdict: 'wrong', failures: [{ diagnosis: { id: 'stale-read' } }] }],
])('%s keeps its verdict', async (program, expected) => {
  const { stdout } = await directory.run(['explain', '--json', resolve(program)]);
  expect(parseJson(stdout)).toMatchObject([expected]);
});
