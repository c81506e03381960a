/** Challenge 2: all ids that nodes generate differ, and each request gets one, also in a partition. */
import { available } from '../causes/silence.ts';
import { toJson } from '../hosts/node-lines.ts';
import type { Event, Operation } from '../run/trace.ts';
import { counted, shown } from '../run/words.ts';
import { type Challenge, succeeded, type Violation } from './challenge.ts';
import { weakIds } from './weak-ids.ts';

export const uniqueIds: Challenge = {
  name: '2',
  title: 'unique ids',
  nodes: 3,
  workloads: ['unique-ids'],
  course: { rate: 1000, seconds: 30, hasPartitions: true, checkerFlags: '--availability total' },
  generator: () => ({ next: ({ ask }) => ask('generate', {}) }),
  keepsClients: true,
  requests: {
    generate: { fields: () => ({}), returns: { name: 'id', valueOf: (json) => json, text: 'there' } },
  },
  last: 'generate',
  isAvailable: true,
  first: [
    'generate n0',
    'generate n0, generate n0',
    'generate n0 + generate n1',
    'partition n0, generate n0 + generate n1',
  ],
  afterStart: 'rest, generate n0',
  plans: {
    required: ['generate n0 + generate n0'],
    faults: ['generate n0, kill n0, generate n0'],
  },
  overlooked: 'Maelstrom may overlook the following, or fail on it:',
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
  remedies: {
    ...available,
    'rounds-id':
      'Write the id as text. Numbers above 2^53 lose digits in JavaScript, and in Go where a value passes through a ' +
      'map[string]any, as in Reply.',
    'repeats-id':
      'Count the ids of the node in a variable that its handlers change under a lock, and put its name before the count.',
    'few-bits': 'Use a UUID, which has 122 random bits, or the name of the node and a counter.',
    'object-id': 'Join the parts of the id into one text, such as n0-17.',
    'begins-anew': 'Put something into each id that differs at each start, such as the time.',
    'shared-ids':
      'Put the name of the node into each id: two nodes can have the same counter, random seed or timestamp.',
  },
};

const isKill = (event: Event): boolean => event.kind === 'step' && event.step.f === 'kill';

function wrong(operation: Operation, twin: Operation, wasKilled: boolean): Violation {
  const { node, value } = operation;
  const isOwn = node === twin.node;
  const id = shown(toJson(value));
  const isRounded = typeof value !== 'string' && Math.abs(Number(value)) > Number.MAX_SAFE_INTEGER;
  const cause = isRounded
    ? { id: 'rounds-id', evidence: `${id} does not fit a float64.` }
    : isOwn && wasKilled
      ? {
          id: 'begins-anew',
          evidence: `${node} was started again, and made the same ids from the beginning.`,
        }
      : isOwn
        ? { id: 'repeats-id', evidence: `${node} made the same id for two requests.` }
        : { id: 'shared-ids', evidence: `Nothing in the id tells ${twin.node} from ${node}.` };
  const problem = isOwn ? `${node} returned ${id} twice` : `${twin.node} and ${node} both returned ${id}`;
  return {
    operation,
    others: [twin],
    anomaly: 'duplicated',
    problem,
    why: () => cause,
    isContradiction: true,
  };
}
