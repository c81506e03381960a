/**
 * Implements the fault `pause-store`: the key-value store stalls repeatedly, as it would during failovers.
 *
 * Replies are late, but none is lost. This catches a node that treats a timeout as a failure and adds again, which
 * counts twice.
 */
import type { FaultKind, NodesTargets } from './fault.ts';

/** The longest pause, and the longest time between two pauses. */
const MOMENT_MS = 2000;

export const pauseStore: FaultKind<NodesTargets> = {
  help: 'the key-value store stops for up to 2 s, then answers what has waited',
  begin: ({ random, clock, nodeIds, store }) => {
    const resume = (): void => nodeIds.forEach((nodeId) => store.resume(nodeId));
    const pause = (): void => {
      for (const nodeId of nodeIds) store.pause(nodeId);
      clock.after(random.next() * MOMENT_MS, () => {
        resume();
        clock.after(random.next() * MOMENT_MS, pause);
      });
    };
    pause();
    return { description: `the store keeps ${nodeIds.join(' ')} waiting, again and again`, end: resume };
  },
};
