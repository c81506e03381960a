/** A program that starts slowly gets fewer plans. A busy machine, or a cluster with many nodes, must not make it seem so. */
import { expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { nodeNames } from '../../../src/common/sim/network.ts';
import { canSeeThreads } from '../../../src/workbench/hosts/linux-idle.ts';
import { programHosts } from '../../../src/workbench/hosts/program-hosts.ts';

/** Starts so many copies of a Python program at once. Returns how long it took until the first spoke, and what counts of that. */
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
        const host = startHost(node, { onMessage, onGarbage: reject, onIgnored: reject, onEnd: reject });
        onTestFinished(() => host.kill());
      }),
  );
  return { firstMs: Math.min(...(await Promise.all(spoken))), startMs: hosts.startMs() };
}

test('the time that a program sleeps counts as its start', async () => {
  expect((await started(1, 'time.sleep(0.3)')).startMs).toBeGreaterThan(300);
});

test.runIf(canSeeThreads)('the time that it waits for a core does not', async () => {
  const workOnOneCore = `os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})\nwhile time.process_time() < 0.2: pass`;
  const { firstMs, startMs } = await started(8, workOnOneCore);
  expect(startMs).toBeLessThan(0.75 * firstMs);
});
