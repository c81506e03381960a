/** Challenge 3: every value that a client gives to one node reaches all. */
import { type Challenge, challenge } from '../challenge.ts';
import { lostValues } from './checker.ts';
import { reviewBroadcast } from './efficiency.ts';
import { neighboursIn } from './topology.ts';

const base = {
  requests: {
    // Other numbers in messages are small.
    broadcast: {
      fields([value, ...more], nth) {
        if (value === undefined) return { message: 1001 + nth };
        return more.length === 0 && /^\d{1,9}$/.test(value) ? { message: Number(value) } : undefined;
      },
      words: ({ message }) => (message === 0 ? ['0'] : []),
    },
    read: {
      fields: () => ({}),
      // Go writes an empty list as null, and Maelstrom accepts that.
      returns: {
        name: 'messages',
        valueOf: (json) => (json === null ? [] : Array.isArray(json) ? json : undefined),
        text: 'a list',
      },
      isRead: true,
    },
  },
  setUp: (nodeIds, { topology = 'grid' }) => ({
    type: 'topology',
    topology: neighboursIn(topology, nodeIds),
  }),
  workloads: ['broadcast'],
  defaults: { topology: 'grid' },
  generator(_, random) {
    let values = 0;
    return {
      next: ({ ask }) => (random.next() < 0.5 ? ask('broadcast', { message: values++ }) : ask('read', {})),
      final: ({ ask }) => ask('read', {}, { final: true }),
    };
  },
  check: lostValues,
  review: reviewBroadcast,
} satisfies Partial<Challenge>;

const alone = ['broadcast n0', 'broadcast 0 n0', 'broadcast n0, broadcast n0', 'broadcast n0 + broadcast n0'];
// As in the course. With fewer nodes, Maelstrom's grid has no circle in which messages could run for ever.
const among = {
  ...base,
  nodes: 5,
  first: ['broadcast n0', 'broadcast 0 n1', 'broadcast n0 + broadcast n1'],
};
const measured = {
  ...base,
  nodes: 25,
  course: { rate: 100, seconds: 20, latencyMs: 100, hasPartitions: true },
  hasLimits: true,
  first: ['broadcast n0'],
};

/** From 3c on, nodes lose each other now and then. */
export const broadcast: readonly Challenge[] = [
  challenge({ ...base, name: '3a', title: 'broadcast to one node', first: alone }),
  challenge({
    ...among,
    name: '3b',
    title: 'broadcast among five nodes',
    isAskedBy: ({ nodeIds }) => nodeIds.length > 1,
    plans: { required: ['broadcast n0 + broadcast n0'] },
  }),
  challenge({
    ...among,
    name: '3c',
    title: 'broadcast with partitions',
    course: { rate: 10, seconds: 20, hasPartitions: true },
    isAskedBy: ({ nodeIds, faults }) => nodeIds.length > 1 && faults.size > 0,
    // Some tell again what a client gave them, but not what they pass on: n2 is two steps away.
    plans: {
      required: [
        'partition n0, broadcast n1 + wait n1',
        'partition n2, broadcast n0',
        'broadcast n0 + broadcast n0',
      ],
    },
  }),
  // The course has one command for both, which stands for the first.
  challenge({
    ...measured,
    name: '3d',
    title: 'a quick broadcast among 25 nodes',
    isAskedBy: ({ nodeIds }) => nodeIds.length === measured.nodes,
  }),
  challenge({
    ...measured,
    name: '3e',
    title: 'a broadcast with few messages among 25 nodes',
    isAskedBy: () => false,
  }),
];
