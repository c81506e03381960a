/**
 * Implements the fault `isolate-store`, which cuts nodes off from the key-value store.
 *
 * It hits some or all nodes, and drops their requests, the replies, or both. When a reply is lost, the node cannot know
 * whether its compare-and-swap took effect.
 */
import { below, pick, shuffled } from '../random.ts';
import type { FaultKind } from './fault.ts';

/** Whether `name` is a service, such as `seq-kv`. */
export const isService = (name: string): boolean => /-(kv|tso)$/.test(name);

export const isolateStore: FaultKind = {
  help: 'nodes lose the key-value store, or only its replies',
  begin: ({ random, nodeIds }) => {
    const isolated = new Set(shuffled(random, nodeIds).slice(0, 1 + below(random, nodeIds.length)));
    const lost = pick(random, ['requests and answers', 'requests', 'answers']);
    return {
      description: `${[...isolated].join(' ')} without the store: ${lost} are lost`,
      isBlocked: (src, dest) =>
        (lost !== 'answers' && isolated.has(src) && isService(dest)) ||
        (lost !== 'requests' && isService(src) && isolated.has(dest)),
    };
  },
};
