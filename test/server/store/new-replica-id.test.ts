/** When a server takes a new replica id: a row for each case of the rule. */
import { expect, test } from 'vitest';
import { LOWER_BOUND, zero } from '../../../src/common/crdt/counter-state.ts';
import {
  firstIdentity,
  type Identity,
  randomSuffix,
  replicaIdOf,
} from '../../../src/common/crdt/replica-id.ts';
import {
  type Decision,
  decideReplicaId,
  MAX_EARLIER_IDS,
  type Occasion,
} from '../../../src/server/store/new-replica-id.ts';

const plain = firstIdentity('a');
const random = firstIdentity('a', randomSuffix(0.5));
const ownId = replicaIdOf('a', random.suffix);

const withEarlierIds = (count: number): Identity => ({
  ...random,
  earlier: new Map(
    Array.from({ length: count }, (_, n) => [replicaIdOf('a', randomSuffix(n / 1000)), new Set()]),
  ),
});

/** A merge into a counter whose own total is 10. */
const merging = (name: string, total: number, identity = random): Occasion => ({
  kind: 'merge',
  identity,
  state: { ...zero, suffix: identity.suffix, own: 10, value: 10 },
  parts: new Map([[name, total]]),
});

interface Start {
  readonly known?: readonly string[];
  readonly confirmed?: readonly string[];
  readonly unidentified?: readonly string[];
  readonly isInherited?: boolean;
  readonly identity?: Identity;
}

/** The start of a server that knows the peers b and c, unless the row says otherwise. */
function serving(start: Start): Occasion {
  const {
    known = ['b', 'c'],
    confirmed = [],
    unidentified = [],
    isInherited = true,
    identity = random,
  } = start;
  return {
    kind: 'serve',
    identity,
    isInherited,
    peers: { known, confirmed: new Set(confirmed), unidentified },
  };
}

const rows: readonly (readonly [Decision, string, Occasion])[] = [
  ['keep', 'the directory is the original', { kind: 'open', writtenTo: '7 100', foundIn: '7 100' }],
  [
    'renew',
    'the directory is a copy or a restored backup',
    { kind: 'open', writtenTo: '7 100', foundIn: '8 200' },
  ],

  ['renew', 'a plain id enters a cluster or etcd', { kind: 'share', identity: plain }],
  [
    'renew',
    'a numbered id of an old version enters a cluster or etcd',
    { kind: 'share', identity: firstIdentity('a', 2) },
  ],
  ['keep', 'a random id enters a cluster or etcd', { kind: 'share', identity: random }],

  ['renew', 'a merge has a larger total for the random id', merging(ownId, 11)],
  ['renew', 'a merge has a larger total for the plain id', merging('a', 11, plain)],
  ['keep', 'a merge has the same total for the id', merging(ownId, 10)],
  ['keep', 'a merge has a smaller total for the id', merging(ownId, 9)],
  ['keep', 'a merge has a larger total for another id of the same node', merging('a', 11)],
  ['keep', 'a merge has a larger lower bound', merging(LOWER_BOUND, 11)],
  [
    'renew',
    'a merge has a larger total, even after many ids',
    merging(ownId, 11, withEarlierIds(MAX_EARLIER_IDS)),
  ],

  ['keep', 'every known peer has confirmed the id', serving({ confirmed: ['b', 'c'] })],
  ['renew', 'no peer has confirmed the id', serving({})],
  ['renew', 'one of two peers has confirmed the id', serving({ confirmed: ['c'] })],
  [
    'renew',
    'a new server has confirmed the id in place of a peer',
    serving({ known: ['b', 'c', 'd'], confirmed: ['c', 'd'] }),
  ],
  [
    'renew',
    'nobody has ever answered at a configured address',
    serving({ confirmed: ['b', 'c'], unidentified: ['d:8080'] }),
  ],
  ['keep', 'the server has never had a peer', serving({ known: [] })],
  ['keep', 'peers are silent, but this run has chosen the id', serving({ isInherited: false })],
  [
    'renew',
    'peers are silent, and one more id is allowed',
    serving({ identity: withEarlierIds(MAX_EARLIER_IDS - 1) }),
  ],
  [
    'keep-at-limit',
    'peers are silent, but the disk has had too many ids',
    serving({ identity: withEarlierIds(MAX_EARLIER_IDS) }),
  ],
  [
    'keep',
    'every peer has confirmed the id of a disk that has had many',
    serving({ confirmed: ['b', 'c'], identity: withEarlierIds(MAX_EARLIER_IDS) }),
  ],
];

test.each(rows)('the decision is %s if %s', (decision, _, occasion) => {
  expect(decideReplicaId(occasion)).toBe(decision);
});
