/**
 * Defines challenge 2, unique ids: every request must get an id that no other request gets, even during a partition.
 */
import { because, type Finding } from '../causes/causes.ts';
import { ExactNumber, toJson } from '../hosts/node-lines.ts';
import type { Event, Operation } from '../run/trace.ts';
import { counted, shownInFull } from '../run/words.ts';
import { challenge, succeeded, type Violation } from './challenge.ts';
import { weakIds } from './weak-ids.ts';

export const uniqueIds = challenge({
  name: '2',
  title: 'unique ids',
  nodes: 3,
  workloads: ['unique-ids'],
  course: { rate: 1000, seconds: 30, hasPartitions: true, checkerFlags: '--availability total' },
  keepsClients: true,
  requests: {
    generate: { fields: () => ({}), returns: { name: 'id', valueOf: (json) => json, text: 'present' } },
  },
  isAvailable: true,
  first: [
    'generate n0',
    'generate n0, generate n0',
    'generate n0 + generate n1',
    'partition n0, generate n0 + generate n1',
  ],
  plans: {
    required: ['generate n0 + generate n0'],
    faults: ['generate n0, kill n0, generate n0'],
  },
  strict: { name: 'strict check', warning: 'Maelstrom may or may not fail the program for this' },
  *check({ operations, events }, level) {
    const known = new Map<string, Operation>();
    for (const operation of succeeded(operations, 'generate')) {
      const id = toJson(operation.value);
      const twin = known.get(id);
      if (twin === undefined) known.set(id, operation);
      else yield duplicate(operation, twin, events);
    }
    if (level === 'strict') yield* weakIds(succeeded(operations, 'generate'));
  },
  review: ({ trace }) => ({
    claim: `${counted(succeeded(trace.operations, 'generate').length, 'id')}, all different`,
  }),
});

/**
 * Whether an id is a number above 2^53 that looks as if it has passed through a float64. A larger integer that a float64
 * cannot represent has kept all of its digits.
 */
function mayBeRounded(id: unknown): boolean {
  if (typeof id !== 'number' && !(id instanceof ExactNumber)) return false;
  const [number, text] = [Number(id), toJson(id)];
  if (Math.abs(number) <= Number.MAX_SAFE_INTEGER || !Number.isFinite(number)) return false;
  return !/^-?\d+$/.test(text) || text === String(number) || BigInt(text) === BigInt(number);
}

/** Returns the violation for `operation`, which got the same id as the earlier operation `twin`. */
function duplicate(operation: Operation, twin: Operation, events: readonly Event[]): Violation {
  const { node, value } = operation;
  const isSameNode = node === twin.node;
  const id = shownInFull(toJson(value));
  const whyFromReplies = (): Finding => {
    if (mayBeRounded(value))
      return because(
        'rounds-id',
        `${id} is above 2^53, where a float64 rounds neighbouring integers to the same value.`,
      );
    if (!isSameNode)
      return because('shared-ids', `The id does not reliably distinguish ${twin.node} from ${node}.`);
    const wasRestarted = events
      .slice(twin.completed.index, operation.invoked.index)
      .some((event) => event.kind === 'step' && event.step.f === 'kill' && event.step.node === node);
    return wasRestarted
      ? because('begins-anew', `After it was restarted, ${node} generated an id that it had already used.`)
      : because('repeats-id', `${node} generated the same id for two requests.`);
  };
  const problem = isSameNode
    ? `${node} returned ${id} twice`
    : `${twin.node} and ${node} both returned ${id}`;
  return { operation, others: [twin], anomaly: 'duplicated', problem, whyFromReplies, isContradiction: true };
}
