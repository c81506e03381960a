/** Defines challenge 6, totally available transactions: every transaction must succeed, even during a partition. */
import { below } from '../../../common/sim/random.ts';
import { counted, listed, shown } from '../../run/words.ts';
import { type Challenge, challenge, succeeded } from '../challenge.ts';
import { type Access, accesses, keyDefaults } from '../keys.ts';
import { checkerOf, hasDependencies } from './checker.ts';
import type { Part } from './parts.ts';

/**
 * Parses the words of a plan, such as `w1 r2`, into the operations of the `nth` transaction. Each write gets a unique
 * value. Returns undefined if a word is invalid.
 */
function partsFrom(words: readonly string[], nth: number): readonly Part[] | undefined {
  const parts = words.flatMap((word, at): Part[] => {
    const [, f, key] = /^([rw])(\d{1,4})$/.exec(word) ?? [];
    return f === undefined ? [] : [[f, Number(key), f === 'r' ? null : 10 * (nth + 1) + at]];
  });
  return parts.length === words.length ? parts : undefined;
}

const isPart = (json: unknown): boolean =>
  Array.isArray(json) && json.length === 3 && (json[0] === 'r' || json[0] === 'w');

const MODELS = ['read-uncommitted', 'read-committed'];

const base = {
  requests: {
    txn: {
      fields(words, nth) {
        const txn = partsFrom(words.length === 0 ? ['r1', 'r2', 'r3'] : words, nth);
        return txn && { txn };
      },
      words: ({ txn }) => (Array.isArray(txn) ? txn.map(([f, key]) => `${f}${key}`) : []),
      returns: {
        name: 'txn',
        valueOf: (json) => (Array.isArray(json) && json.every(isPart) ? json : undefined),
        text: 'a list of [“r” or “w”, key, value]',
      },
    },
  },
  workloads: ['txn-rw-register'],
  defaults: { ...keyDefaults, maxTxnLength: 4, consistencyModels: ['strict-serializable'] },
  refusal({ consistencyModels = [] }) {
    const model = consistencyModels.find((each) => !MODELS.includes(each));
    return (
      model && `the workbench cannot check ${shown(model)}: use --consistency-models ${listed(MODELS, 'or')}`
    );
  },
  generator(options, random) {
    const nextAccess = accesses(options, random);
    const nextTxn = (): Access[] =>
      Array.from({ length: 1 + below(random, options.maxTxnLength ?? 1) }, nextAccess);
    return { next: ({ ask }) => ask('txn', { txn: nextTxn() }) };
  },
  dense: { keyCount: 3 },
  keepsClients: true,
  review: ({ trace, options }) => ({
    claim: `${counted(succeeded(trace.operations, 'txn').length, 'transaction')}, ${listed(options.consistencyModels ?? [])}`,
    unmet: {
      maelstrom: hasDependencies(trace)
        ? []
        : ['empty-transaction-graph: according to the replies, no read depends on any write'],
    },
  }),
  isAvailable: true,
  afterStart: 'rest, txn w1 n0',
} satisfies Partial<Challenge>;

const alone = ['txn w1 n0', 'txn r1 w1 r2 n0', 'txn w1 n0, txn r1 w1 n0', 'txn w1 r2 n0 + txn w2 r1 n0'];
const among = {
  ...base,
  nodes: 2,
  first: alone,
  plans: {
    required: ['partition n0, txn r1 w1 n0 + txn r1 w1 n1'],
    strict: [
      'txn w1 n0',
      'txn w1 n0, txn w1 n1',
      'txn w1 n0 + txn w1 n1',
      'partition n0, txn w1 n0, txn w1 n1',
    ],
  },
} as const;

const courseWith = (model: string, hasPartitions: boolean): Challenge['course'] => ({
  rate: 1000,
  seconds: 20,
  clients: 2,
  hasPartitions,
  checkerFlags: `--availability total --consistency-models ${model}`,
});

export const transactions: readonly Challenge[] = [
  challenge({
    ...base,
    name: '6a',
    course: courseWith('read-uncommitted', false),
    title: 'transactions at one node',
    first: alone,
    plans: { strict: ['txn w1 n0, txn r1 n0', 'txn w1 r2 n0'] },
    check: checkerOf(false),
  }),
  challenge({
    ...among,
    name: '6b',
    course: courseWith('read-uncommitted', true),
    isAskedBy: ({ nodeIds }) => nodeIds.length > 1,
    title: 'transactions with read uncommitted',
    check: checkerOf(false),
  }),
  challenge({
    ...among,
    name: '6c',
    course: courseWith('read-committed', true),
    isAskedBy: ({ consistencyModels = [] }) => consistencyModels.includes('read-committed'),
    title: 'transactions with read committed',
    check: checkerOf(true),
  }),
];
