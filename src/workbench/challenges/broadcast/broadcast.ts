/** Defines challenge 3, broadcast: every value that a client sends to one node must reach all nodes. */
import { type Challenge, challenge } from '../challenge.ts';
import { lostValues } from './checker.ts';
import { reviewBroadcast } from './efficiency.ts';
import { neighboursIn } from './topology.ts';

const base = {
  requests: {
    // Plans use values from 1001 up, which are easy to tell apart from the small ids and counters in messages.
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
// The course uses five nodes. With fewer, a program that forwards values forever might have no cycle in which to do so.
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

/** Catches the most common mistake in 3c, which is to send each value only once. */
const LOST_MESSAGE = 'partition n0, broadcast n1 + wait n1';

/** The stages of the broadcast challenge. From 3c on, they include network partitions. */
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
    needsTimer: LOST_MESSAGE,
    // Some programs retry the values that they got from a client, but not the values that they forward. The second plan
    // catches this, because n2 is two hops away from n0.
    plans: {
      required: [LOST_MESSAGE, 'partition n2, broadcast n0', 'broadcast n0 + broadcast n0'],
    },
  }),
  // The course uses the same command for 3d and 3e, so a run with that command counts as 3d.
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
