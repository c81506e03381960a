/** Sends the counters of `import` and `merge` to a server, and shows the progress on stderr. */
import { stderr } from 'node:process';
import { asError } from '../../common/runtime/error.ts';
import { showProgress } from '../../common/runtime/status-line.ts';
import { systemClock } from '../../common/runtime/system.ts';
import type { CounterParts } from '../http/merge-queue.ts';
import type { RemoteServer } from '../http/remote-server.ts';

/** `count` is the number of `counters`. Rejects with an Error that says how many of them the server has accepted. */
export async function sendCounters(
  command: 'import' | 'merge',
  server: RemoteServer,
  counters: Iterable<CounterParts>,
  count: number,
): Promise<void> {
  let done = 0;
  const state = (): string => `${done} of ${count} counters`;
  const progress = showProgress(
    stderr,
    systemClock,
    () => `${command}: ${state()}${server.waitsFor && `; waiting: ${server.waitsFor}`}`,
  );
  try {
    // Without this check, the refusal of a token or of the URL would be blamed on the first counter.
    await server.checkMerging();
    for await (const merged of server.merge(counters)) done += merged;
  } catch (error) {
    const remedy = `it is safe to repeat the ${command}, which counts nothing twice`;
    throw new Error(`${asError(error).message}, after ${state()}; ${remedy}`, { cause: error });
  } finally {
    progress.end();
  }
}
