/** Tests the rule for when a server takes a new replica id, with one row for each case. */
import { expect, test } from 'vitest';
import { LOWER_BOUND, zero } from '../../../src/common/crdt/counter-state.ts';
import { firstIdentity, randomSuffix, replicaIdOf } from '../../../src/common/crdt/replica-id.ts';
import { type Decision, decideReplicaId, type Occasion } from '../../../src/server/store/new-replica-id.ts';

const plain = firstIdentity('a');
const random = firstIdentity('a', randomSuffix(0.5));
const ownId = replicaIdOf('a', random.suffix);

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
}

/** The start of a server that knows the peers b and c, unless the row says otherwise. */
function serving(start: Start): Occasion {
  const { known = ['b', 'c'], confirmed = [], unidentified = [], isInherited = true } = start;
  return {
    kind: 'serve',
    isInherited,
    peers: { known, confirmed: new Set(confirmed), unidentified },
  };
}

const rows: readonly (readonly [Decision, string, Occasion])[] = [
  [
    'keep',
    'the data directory is the original and not a copy',
    { kind: 'open', writtenTo: '7 100', foundIn: '7 100' },
  ],
  [
    'renew',
    'the directory is a copy or a restored backup',
    { kind: 'open', writtenTo: '7 100', foundIn: '8 200' },
  ],

  [
    'renew',
    'a server that counts under its plain node id joins a cluster or etcd',
    { kind: 'share', identity: plain },
  ],
  [
    'renew',
    'a server with a numbered replica id from an old release joins a cluster or etcd',
    { kind: 'share', identity: firstIdentity('a', 2) },
  ],
  [
    'keep',
    'a server that already has a random replica id joins a cluster or etcd',
    { kind: 'share', identity: random },
  ],

  ['renew', "a merge brings a larger total for the server's own random replica id", merging(ownId, 11)],
  [
    'renew',
    'a merge brings a larger total for the plain node id under which the server counts',
    merging('a', 11, plain),
  ],
  ['keep', "a merge brings an equal total for the server's own replica id", merging(ownId, 10)],
  ['keep', "a merge brings a smaller total for the server's own replica id", merging(ownId, 9)],
  ['keep', 'a merge brings a larger total for a different replica id of the same node', merging('a', 11)],
  ['keep', 'a merge brings a larger lower bound', merging(LOWER_BOUND, 11)],

  ['keep', 'every known peer has confirmed the id after a restart', serving({ confirmed: ['b', 'c'] })],
  ['renew', 'no peer has confirmed the id after a restart', serving({})],
  ['renew', 'only one of two peers has confirmed the id after a restart', serving({ confirmed: ['c'] })],
  [
    'renew',
    'a new peer has confirmed the id, but one of the earlier peers has not',
    serving({ known: ['b', 'c', 'd'], confirmed: ['c', 'd'] }),
  ],
  [
    'renew',
    'all known peers have confirmed the id, but no server has ever answered at a configured address',
    serving({ confirmed: ['b', 'c'], unidentified: ['d:8080'] }),
  ],
  ['keep', 'the server has never had a peer', serving({ known: [] })],
  [
    'keep',
    'no peer has confirmed the id, but the id was chosen since the last start',
    serving({ isInherited: false }),
  ],
];

test.each(rows)('the decision about the replica id is "%s" if %s', (decision, _, occasion) => {
  expect(decideReplicaId(occasion)).toBe(decision);
});
