import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Returns the size of the objects and buffers that this process still uses. */
export function liveBytes(): number {
  setFlagsFromString('--expose-gc');
  // The second collection waits until the buffers that the first has found are freed.
  runInNewContext('gc(); gc()');
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
