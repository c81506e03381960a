/** Without /proc, as on macOS, `explain` runs all plans in real time, and gives the same verdicts. */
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
])('without /proc, explain still gives %s the expected verdict', async (program, expected) => {
  const { stdout } = await directory.run(['explain', '--json', resolve(program)]);
  expect(parseJson(stdout)).toMatchObject([expected]);
});
