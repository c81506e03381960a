/** Challenge 4: a grow-only counter. */
import { wholeNumber } from '../../run/client.ts';
import { judge } from '../../run/checker.ts';
import type { Operation as CounterOperation } from '../../run/history.ts';
import { judgeFinalReads } from '../../run/maelstrom-check.ts';
import type { Challenge, Operation } from '../challenge.ts';
import { isBetweenNodes } from '../plan.ts';
import { whyWrong } from './counter-causes.ts';

/** Larger sums would have as many digits as ids. */
const BITS = 18;

export const counter: Challenge = {
  name: '4',
  title: 'a grow-only counter',
  nodes: 3,
  requests: {
    add: {
      /** Each of the first has a bit of the sum to itself, unless its amount is given, so a wrong sum tells which are missing. */
      fields([amount, ...more], nth) {
        if (amount === undefined) return { delta: 2 ** ((nth % BITS) + 1) };
        return more.length === 0 && /^[1-9]\d{0,3}$/.test(amount) ? { delta: Number(amount) } : undefined;
      },
    },
    read: {
      fields: (words) => (words.length === 0 ? {} : undefined),
      returns: wholeNumber('value'),
      isRead: true,
    },
  },
  last: 'read',
  /**
   * In programs with a leader, that is mostly n0, so an add elsewhere takes more messages. Two clients at one node come
   * last, since Maelstrom has them only with `--concurrency`.
   */
  first: ['add n0', 'add n1', 'add n0, add n1', 'add n0 + add n1', 'add n0 + add n0'],
  afterStart: 'rest, add n0, add n1, add n2, add n0',
  plans: {
    sum: [
      // What was told before the add arrives after it.
      'delay-told, wait n0, add n0',
      [
        'read n1, add n0, add n0, add n1, add n0, add n2, add n0 + add n1 + add n2',
        'add n0, add n0',
        'read n1, add n0',
        'add n0, add n1, add n0',
        'add n0, add n1, add n2',
        'add n0 + add n1 + add n2',
      ],
      // Equal amounts: the store then holds what a node wanted to write, though another wrote it.
      'add 2 n0 + add 2 n1',
      // The partition lasts until n0 has told of its add, which a timer may do.
      ['partition n0, add n0 + wait n0, add n1', 'partition n0, add n0', 'partition n0, add n0 + wait n0'],
      // After a partition, another add may tell what was lost.
      'partition n0, add n0 + add n1, heal, add n0',
    ],
    reads: [
      [
        'read n1, add n0, read n0, read n1, add n1, read n0, add n0 + read n1, read n2',
        'add n0, read n0',
        'add n0, read n1',
        'read n1, add n0, read n1',
        'add n0, add n1, read n0',
        'add n0 + read n1, read n2',
      ],
      'partition n0, add n0, read n1',
    ],
    faults: [
      'add n0, kill n0',
      [
        'add n0, kill n0, add n0, isolate-store n0, add n0',
        'isolate-store n0, add n0',
        'add n0, kill n0, add n0',
      ],
    ],
  },
  variations: {
    sum: [
      { f: 'lose', plan: 'add n1', isHit: isBetweenNodes },
      // Latencies vary with `--latency-dist`, and a total can overtake a smaller one. A swap is refused then.
      {
        f: 'delay',
        plan: 'add n0 + add n0',
        isHit: (message) => isBetweenNodes(message) || message.body['type'] === 'write',
      },
    ],
    // A partition can lose messages between nodes, but no answer of a store.
    faults: [
      {
        f: 'lose',
        plan: 'add n1',
        isHit: ({ body }) => ['cas_ok', 'write_ok'].includes(String(body['type'])),
      },
    ],
  },
  judge(played, demand) {
    const { operations } = played;
    const history = operations.map(asCounted);
    const [wrong] =
      demand === 'reads'
        ? judge(history).flatMap(({ operation }) =>
            operation.f === 'read' && operation.value !== undefined ? [operation] : [],
          )
        : judgeFinalReads(history).wrong;
    const read = operations.find(({ invoked }) => invoked === wrong?.invoked);
    if (read === undefined) return undefined;
    const added = operations
      .filter(
        ({ f, outcome, completed }) =>
          f === 'add' && outcome === 'ok' && completed.index < read.invoked.index,
      )
      .reduce((sum, add) => sum + deltaOf(add), 0);
    const sum = operations.reduce((all, add) => all + deltaOf(add), 0);
    return {
      operation: read,
      problem: `${read.node} returned ${Number(read.value)}, but ${added} had been added`,
      cause: whyWrong(played, read, sum),
      isForGood: Number(read.value) > sum,
    };
  },
};

const deltaOf = ({ fields }: Operation): number => Number(fields['delta'] ?? 0);

function asCounted({ f, fields, value, ...about }: Operation): CounterOperation {
  const operation = { ...about, process: about.invoked.index };
  return f === 'add'
    ? { ...operation, f, delta: Number(fields['delta']) }
    : { ...operation, f: 'read', value: value === undefined ? undefined : Number(value) };
}
