/** `explain` gives a real process 5 s for a request, whether or not /proc shows the timer of that process. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, describe, expect, test, vi } from 'vitest';
import { WorkbenchDirectory } from '../../support/process/workbench-process.ts';

const directory = new WorkbenchDirectory();
afterAll(() => directory.remove());
afterEach(() => void vi.unstubAllEnvs());

/** Writes an echo that only delays its second request, so that it has no timer before the final request. */
function slowEcho(delayMs: number): string {
  const path = join(directory.path, `echo-${delayMs}.cjs`);
  const source = `#!/usr/bin/env node
let requests = 0;
require('node:readline').createInterface({ input: process.stdin }).on('line', (line) => {
  const { src, dest, body: { type, echo, msg_id } } = JSON.parse(line);
  const reply = JSON.stringify({ src: dest, dest: src, body: { type: type + '_ok', echo, in_reply_to: msg_id } });
  if (type === 'echo' && ++requests === 2) setTimeout(() => console.log(reply), ${delayMs});
  else console.log(reply);
});`;
  writeFileSync(path, source, { mode: 0o755 });
  return path;
}

describe.each(['0', '1'])('with WORKBENCH_NO_PROC=%s', (noProc) => {
  test.each([
    [2000, 0],
    [7000, 3],
  ])('a program that answers after %i ms gets the status %i', async (delayMs, expected) => {
    vi.stubEnv('WORKBENCH_NO_PROC', noProc);
    const args = ['explain', '--challenge', '1', '--plan', 'echo n0', slowEcho(delayMs)];
    const { status, stdout } = await directory.run(args);
    expect([status, stdout.includes('within 5 s')]).toEqual([expected, expected !== 0]);
  });
});
