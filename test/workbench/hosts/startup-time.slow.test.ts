/** `explain` limits how many processes start at a time, and measures their startup time without the wait for a core. */
import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { nodeNames } from '../../../src/common/sim/network.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { canSeeThreads } from '../../../src/workbench/hosts/linux-idle.ts';
import { programHosts } from '../../../src/workbench/hosts/program-hosts.ts';
import { until } from '../../support/eventually.ts';
import { WorkbenchDirectory } from '../../support/process/workbench-process.ts';

/**
 * Starts `copies` copies of a Python program at once. Returns the time until the first message from any copy, and the
 * startup time that the hosts have measured.
 */
async function started(copies: number, line: string) {
  const speak = `print('{"src":"n0","dest":"c1","body":{"type":"init_ok"}}', flush=True); input()`;
  const hosts = programHosts(
    ['/usr/bin/env', 'python3', '-c', `import os, time\n${line}\n${speak}`],
    process.env,
  );
  const { startHost } = hosts.inRealTime(systemClock);
  const spoken = nodeNames(copies).map(
    (node) =>
      new Promise<number>((resolve, reject) => {
        const fromMs = systemClock.nowMs();
        const onMessage = (): void => resolve(systemClock.nowMs() - fromMs);
        const host = startHost(node, {
          onMessage,
          onGarbage: reject,
          onOverLimit: reject,
          onIgnored: reject,
          onEnd: reject,
        });
        onTestFinished(() => host.kill());
      }),
  );
  return { firstMs: Math.min(...(await Promise.all(spoken))), startMs: hosts.startMs() };
}

test('time that a program spends sleeping counts towards its startup time', async () => {
  expect((await started(1, 'time.sleep(0.3)')).startMs).toBeGreaterThan(300);
});

test.runIf(canSeeThreads)(
  'time that a program spends waiting for a core does not count towards its startup time',
  async () => {
    const workOnOneCore = `os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})\nwhile time.process_time() < 0.2: pass`;
    const { firstMs, startMs } = await started(8, workOnOneCore);
    expect(startMs).toBeLessThan(0.75 * firstMs);
  },
);

test('no more processes start at a time than there are cores, across runs in lockstep and in real time', async () => {
  const limit = Math.max(2, availableParallelism());
  const directory = new WorkbenchDirectory();
  onTestFinished(() => directory.remove());
  const log = join(directory.path, 'starts');
  const initOk = '{"src":"n0","dest":"c1","body":{"type":"init_ok"}}';
  const script = `printf + >> "$0"; sleep 0.2; printf - >> "$0"; echo '${initOk}'; read -r _`;
  const { hostsOn, inRealTime } = programHosts(['/bin/sh', '-c', script, log], process.env);
  const events = { onMessage() {}, onGarbage() {}, onOverLimit() {}, onIgnored() {}, onEnd() {} };
  for (let run = 0; run < 2 * limit; run++) {
    const { startHost, takeTurn } = (run % 2 === 0 ? hostsOn : inRealTime)(new VirtualClock());
    const host = startHost('n0', events);
    onTestFinished(async () => void (await Promise.all([host.kill(), takeTurn?.()])));
  }
  const marks = await until(() => {
    const text = existsSync(log) ? readFileSync(log, 'utf8') : '';
    return text.length === 4 * limit ? text : undefined;
  });
  let starting = 0;
  const counts = marks.split('').map((mark) => (starting += mark === '+' ? 1 : -1));
  expect(Math.max(...counts)).toBeLessThanOrEqual(limit);
});
