/** Defines challenge 4, the grow-only counter. */
import type { Random } from '../../../common/runtime/random.ts';
import { below } from '../../../common/sim/random.ts';
import { isBetweenNodes } from '../../hosts/addresses.ts';
import { wholeNumber } from '../../run/client.ts';
import { isSlow, type RunOptions } from '../../run/options.ts';
import type { Fields, Operation } from '../../run/trace.ts';
import { counted } from '../../run/words.ts';
import type { Script, Session } from '../../run/workload.ts';
import { challenge, type Review, succeeded, type WholeRun } from '../challenge.ts';
import { whyWrong } from './causes.ts';
import { checkEveryRead, deltaOf, sumOf } from './every-read.ts';
import { comparedWithBest } from './far-from-best.ts';
import { checkFinalReads } from './final-reads.ts';
import { negativeAddWarnings } from './negative-adds.ts';
import { sharedKeys } from './shared-key.ts';

/**
 * How many different powers of two the adds of a plan use. With more, stories would mistake large sums for random ids.
 */
const BITS = 18;

export const counter = challenge({
  name: '4',
  title: 'a grow-only counter',
  wrong: 'counts wrong',
  page: 'docs/diagnoses.md',
  strict: { name: 'every read', warning: 'A read can miss an acknowledged add', isEveryRead: true },
  nodes: 3,
  workloads: ['g-counter', 'pn-counter'],
  course: { rate: 100, seconds: 20, hasPartitions: true },
  requests: {
    add: {
      /**
       * Unless the plan gives an amount, the first `BITS` adds use distinct powers of two, so a wrong sum shows exactly
       * which of them were lost.
       */
      fields([amount, ...more], nth) {
        if (amount === undefined) return { delta: 2 ** ((nth % BITS) + 1) };
        return more.length === 0 && /^\d{1,4}$/.test(amount) ? { delta: Number(amount) } : undefined;
      },
      words: ({ delta }) => (delta === 0 ? ['0'] : []),
      crashesOnFailure: true,
    },
    read: {
      fields: (words) => (words.length === 0 ? {} : undefined),
      returns: wholeNumber('value'),
      isRead: true,
      crashesOnFailure: true,
    },
  },
  generator,
  /**
   * The leader, if a program has one, is usually n0, so an add at n1 takes a different code path. The plan with two
   * clients at one node comes last, because Maelstrom only does that with `--concurrency`.
   */
  first: ['add n0', 'add n1', 'add n0, add n1', 'add n0 + add n1', 'add n0 + add n0'],
  afterStart: 'rest, add n0, add n1, add n2, add n0',
  // A node that has passed on an error from seq-kv sees the latest state, so only a later add can make it stale again.
  afterErrors: ['add n0, add n1, add n2, add n0'],
  plans: {
    required: [
      // A message that n0 sent before the add is delayed until after the add.
      'delay-told, wait n0, add n0',
      // The reads in the next two plans let a node cache a total, or get past "key does not exist", before an add.
      'read n1, add n0',
      'read n1, add n0, read n2, add n0, add n1, add n0, add n2, add n0 + add n1 + add n2',
      // With equal amounts, the store holds the value that one node wanted to write, although the other node wrote it.
      'add 2 n0 + add 2 n1',
      // The partition lasts until n0 has sent a message about its add, which it may do from a timer.
      'partition n0, add n0 + wait n0',
    ],
    strict: [
      'add n0, read n0',
      'add n0, read n1',
      'read n1, add n0, read n1, add n1, read n0, add n0 + read n1, read n2',
      'partition n0, add n0, read n1',
    ],
    faults: ['add n0, kill n0', 'add n0, kill n0, add n0', 'isolate-store n0, add n0'],
  },
  variations: {
    required: [
      { f: 'lose', plan: 'add n1', isHit: isBetweenNodes },
      // With `--latency-dist`, a message or write with a new total can overtake one with an older total. A cas is not
      // delayed, because the store would reject it if it arrived out of order.
      {
        f: 'delay',
        plan: 'add n0 + add n0',
        isHit: (message) => isBetweenNodes(message) || message.body['type'] === 'write',
      },
    ],
    // Maelstrom's partitions never lose the reply of a store, so this fault can only produce a warning.
    faults: [
      {
        f: 'lose',
        plan: 'add n1',
        isHit: ({ body }) => ['cas_ok', 'write_ok'].includes(String(body['type'])),
      },
    ],
  },
  *check(trace, level) {
    const { operations } = trace;
    const reads =
      level === 'strict'
        ? checkEveryRead(operations).flatMap(({ kind, operation }) =>
            kind === 'unanswered' ? [] : [operation],
          )
        : checkFinalReads(operations).wrong;
    const sum = operations.reduce((all, add) => all + deltaOf(add), 0);
    for (const read of reads) {
      const added = succeeded(operations, 'add')
        .filter(({ completed }) => completed.index < read.invoked.index)
        .reduce((all, add) => all + deltaOf(add), 0);
      yield {
        operation: read,
        anomaly: 'wrong-sum',
        problem: `${read.node} returned ${Number(read.value)}, but ${added} had been added`,
        why: () => whyWrong(trace, read, sum),
        isPermanent: Number(read.value) > sum,
      };
    }
  },
  review,
  wasteIn: async (run, simulate) => [...sharedKeys(run.trace), ...(await comparedWithBest(run, simulate))],
});

/**
 * Reports the results of the final-read check and the every-read check for a run of `test`. The violations from `check`
 * are not suitable for that, because they assume positive adds that are distinct powers of two.
 */
function review({ trace, options }: WholeRun): Review {
  const operations = trace.operations.filter(({ extra }) => !extra);
  const { problems, acceptable, reads } = checkFinalReads(operations);
  const refused = negativeAddWarnings(operations);
  const place = ({ node }: Operation): number => options.nodeIds.indexOf(node);
  const finalReads = reads
    .toSorted((a, b) => place(a) - place(b))
    .map((read) => ({ node: read.node, value: sumOf(read) ?? null }));
  const answered = succeeded(operations, 'read').length;
  return {
    claim: `${counted(reads.length, 'final read')}, each an acceptable sum`,
    strictClaim: `${counted(answered, 'read')}, each with all adds acknowledged before it`,
    problems: {
      maelstrom: problems,
      strict: checkEveryRead(trace.operations, options.workload === 'g-counter', isSlow(options)),
    },
    remarks: {
      maelstrom: [...(reads.length === 0 ? ['there was no final read'] : []), ...refused],
      strict: [...(answered === 0 ? ['no read was answered'] : []), ...refused],
    },
    sums: { acceptable, finalReads },
  };
}

/** How many times a client tries each of the strict check's closing requests when the network is slow. */
const MAX_TRIES = 10;

/**
 * Generates Maelstrom's counter workload: reads and adds are equally likely, and deltas range from -5 to 4. For
 * g-counter, negative adds are skipped, which leaves two reads for each add, and a fifth of the adds have a delta of 0.
 * For the strict check, every client adds and reads once more at the very end.
 */
function generator(options: RunOptions, random: Random): Script {
  const isWell = (session: Session): boolean => session.isWell;
  /**
   * Sends a request from each session. On a slow network, sessions whose request fails retry up to `MAX_TRIES` times.
   */
  const askWithRetries = async (sessions: readonly Session[], f: string, fields: Fields): Promise<void> => {
    let left = sessions;
    for (let tries = isSlow(options) ? MAX_TRIES : 1; tries > 0; tries--) {
      await Promise.all(left.map(({ ask }) => ask(f, fields, { final: tries === 1, extra: true })));
      left = left.filter((session) => !session.isWell);
    }
  };
  return {
    next({ ask }) {
      for (;;) {
        if (random.next() < 0.5) return ask('read', {});
        const delta = below(random, 10) - 5;
        if (delta >= 0 || options.workload === 'pn-counter') return ask('add', { delta });
      }
    },
    final: ({ ask }) => ask('read', {}, { final: true }),
    async extra(sessions) {
      // Skip clients whose last request failed, because that failure is already reported. On a slow network, they try
      // again.
      const asking = isSlow(options) ? sessions : sessions.filter(isWell);
      await askWithRetries(asking, 'add', { delta: 1 });
      await askWithRetries(asking.filter(isWell), 'read', {});
    },
  };
}
