/** Challenge 2: all ids that nodes generate differ, and each request gets one, also in a partition. */
import { because, type Found } from '../causes/causes.ts';
import { toJson } from '../hosts/node-lines.ts';
import type { Event, Operation } from '../run/trace.ts';
import { counted, shown } from '../run/words.ts';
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
    generate: { fields: () => ({}), returns: { name: 'id', valueOf: (json) => json, text: 'there' } },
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
  strict: { name: 'strict check', warning: 'Maelstrom may overlook this, or fail on it' },
  *check({ operations, events }, level) {
    const known = new Map<string, Operation>();
    const wasKilled = events.some(isKill);
    for (const operation of succeeded(operations, 'generate')) {
      const id = toJson(operation.value);
      const twin = known.get(id);
      if (twin === undefined) known.set(id, operation);
      else yield wrong(operation, twin, wasKilled);
    }
    if (level === 'strict') yield* weakIds(succeeded(operations, 'generate'));
  },
  review: ({ trace }) => ({
    claim: `${counted(succeeded(trace.operations, 'generate').length, 'id')}, all different`,
  }),
});

const isKill = (event: Event): boolean => event.kind === 'step' && event.step.f === 'kill';

function wrong(operation: Operation, twin: Operation, wasKilled: boolean): Violation {
  const { node, value } = operation;
  const isOwn = node === twin.node;
  const id = shown(toJson(value));
  const isRounded = typeof value !== 'string' && Math.abs(Number(value)) > Number.MAX_SAFE_INTEGER;
  const why = (): Found => {
    if (isRounded) return because('rounds-id', `${id} does not fit a float64.`);
    if (!isOwn) return because('shared-ids', `Nothing in the id tells ${twin.node} from ${node}.`);
    return wasKilled
      ? because('begins-anew', `${node} was started again, and made the same ids from the beginning.`)
      : because('repeats-id', `${node} made the same id for two requests.`);
  };
  const problem = isOwn ? `${node} returned ${id} twice` : `${twin.node} and ${node} both returned ${id}`;
  return { operation, others: [twin], anomaly: 'duplicated', problem, why, isContradiction: true };
}
