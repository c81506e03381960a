/** Implements the faults `kill` and `pause`. */
import { below, shuffled } from '../random.ts';
import type { FaultContext, FaultKind, NodeControl } from './fault.ts';

/**
 * Chooses the nodes that a fault hits. Half of the time it is a single node, and otherwise a random number of nodes.
 */
function victims({ random, nodeIds }: FaultContext): string[] {
  const count = random.next() < 0.5 ? 1 : 1 + below(random, nodeIds.length);
  return shuffled(random, nodeIds).slice(0, count);
}

/** Creates a fault that calls one method of the node control when it begins, and another when it ends. */
const afflict =
  (done: string, begin: keyof NodeControl, undo: keyof NodeControl): FaultKind['begin'] =>
  (context) => {
    const afflicted = victims(context);
    for (const nodeId of afflicted) context.nodes[begin](nodeId);
    return {
      description: `${afflicted.join(' ')} ${done}`,
      end: () => {
        for (const nodeId of afflicted) context.nodes[undo](nodeId);
      },
    };
  };

export const kill: FaultKind = {
  help: 'nodes are killed and restarted',
  begin: afflict('killed', 'kill', 'restart'),
};

export const pause: FaultKind = {
  help: 'nodes are paused and resumed',
  begin: afflict('paused', 'pause', 'resume'),
};
