/**
 * Plausible but incorrect designs for a cluster of peers, which the simulation must detect. Each one is the real server
 * with one behavior changed.
 */
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from '../../src/server/cluster/messages.ts';
import { DiskReplica } from '../../src/server/cluster/disk-replica.ts';
import type { Transport } from '../../src/server/cluster/peer-rpc.ts';
import type { Replica } from '../../src/server/cluster/replica.ts';
import {
  type CounterState,
  differenceUpTo,
  LOWER_BOUND,
  type Totals,
  zero,
} from '../../src/common/crdt/counter-state.ts';
import { type GCounter, value as valueOf } from '../../src/common/crdt/g-counter.ts';
import { replicaIdOf } from '../../src/common/crdt/replica-id.ts';
import type { Files } from '../../src/common/runtime/files.ts';
import { silent } from '../../src/common/runtime/log.ts';
import type { Counter, Counters } from '../../src/server/store/counters.ts';
import type { DiskStore, OtherMembers } from '../../src/server/store/disk/disk-store.ts';
import { encodeFrame, scanFrames } from '../../src/server/store/disk/frame.ts';
import { decodeRecord, encodeRecord, type LogRecord } from '../../src/server/store/disk/record.ts';
import { segmentNumber } from '../../src/server/store/disk/segment.ts';
import {
  type CreatePeer,
  openPeer,
  openStore,
  shippedPeer,
  simulatedKeyring,
} from '../../src/server/simulation/peers/peer.ts';

/** Creates a server whose store is modified before the cluster uses it. */
const withStore =
  (change: (store: DiskStore) => void): CreatePeer =>
  async (ports) => {
    const store = await openStore(ports);
    change(store);
    return openPeer(ports, store, new DiskReplica(store, silent));
  };

type Merge = Replica['merge'];

/** Creates a server that merges the totals from its peers in a different way. */
const merging =
  (mergeIn: (store: DiskStore, merge: Merge) => Merge): CreatePeer =>
  async (ports) => {
    const store = await openStore(ports);
    const replica = new DiskReplica(store, silent);
    replica.merge = mergeIn(store, replica.merge.bind(replica));
    return openPeer(ports, store, replica);
  };

const mapped = (totals: Totals, change: (key: string, parts: GCounter) => GCounter): Totals =>
  new Map([...totals].map(([key, parts]) => [key, change(key, parts)]));

/**
 * Keeps one number per counter, and adopts any larger number from a peer. If two servers count from 0 to 1 at the same
 * time, both end at 1.
 */
const scalarMaximum = merging(
  (_, merge) => (totals) =>
    merge(mapped(totals, (__, parts) => new Map([[LOWER_BOUND, Math.max(0, ...parts.values())]]))),
);

/** Adds the totals that it receives to the totals that it has, instead of taking the maximum. */
const addingIncrements = merging((store, merge) => {
  let last: Promise<unknown> = Promise.resolve();
  const sum = (key: string, shown: GCounter): GCounter => {
    const others = store.counters.get(key)?.others;
    return new Map([...shown].map(([name, increment]) => [name, (others?.get(name) ?? 0) + increment]));
  };
  return (totals) => {
    // Merge one message at a time, so that two merges do not start from the same earlier total.
    const done = last.then(() => merge(mapped(totals, sum)));
    last = done;
    return done;
  };
});

/**
 * Sends the increase since the last acknowledged update instead of the total, and resends it until it is acknowledged.
 * It never runs anti-entropy.
 */
function incrementsOver(transport: Transport): Transport {
  const answered = new Map<string, number>();
  return {
    async send(address, signed, timeoutMs) {
      const request = decodeRequest(simulatedKeyring.verify('request', '', signed) ?? '');
      const { from, to, seq, body } = request;
      if (body.type === 'compare') throw new Error('it does not compare');
      if (body.type !== 'update') return transport.send(address, signed, timeoutMs);
      const sent: (readonly [place: string, total: number])[] = [];
      const totals = mapped(body.totals, (key, parts) => {
        const differences = [...parts].map(([name, total]) => {
          const place = `${address} ${key} ${name}`;
          sent.push([place, total]);
          return [name, total - (answered.get(place) ?? 0)] as const;
        });
        return new Map(differences);
      });
      const changed = encodeRequest({ ...request, body: { type: 'update', totals } });
      const answer = await transport.send(address, simulatedKeyring.sign('request', '', changed), timeoutMs);
      const text = simulatedKeyring.verify('reply', `${from.bootId} ${to} ${seq}`, answer) ?? '';
      if (decodeResponse(text).body.type === 'done')
        for (const [place, total] of sent) answered.set(place, total);
      return answer;
    },
  };
}

const incrementsResent: CreatePeer = (ports) =>
  addingIncrements({ ...ports, transport: incrementsOver(ports.transport) });

/** In anti-entropy, sends only the totals that it has counted itself, just as when it pushes its changes. */
const bulkLacksOthers: CreatePeer = (ports) => {
  const countedBy = (nodeId: string, totals: Totals): Totals =>
    mapped(totals, (_, parts) => new Map([...parts].filter(([name]) => name.startsWith(`${nodeId}~`))));
  const { transport } = ports;
  const send: Transport['send'] = async (address, signed, timeoutMs) => {
    const request = decodeRequest(simulatedKeyring.verify('request', '', signed) ?? '');
    const { from, to, seq, body } = request;
    if (body.type === 'update') {
      const totals = countedBy(from.id, body.totals);
      const changed = encodeRequest({ ...request, body: { type: 'update', totals } });
      return transport.send(address, simulatedKeyring.sign('request', '', changed), timeoutMs);
    }
    const answer = await transport.send(address, signed, timeoutMs);
    if (body.type !== 'list') return answer;
    const context = `${from.bootId} ${to} ${seq}`;
    const response = decodeResponse(simulatedKeyring.verify('reply', context, answer) ?? '');
    if (response.body.type !== 'page') return answer;
    const page = { ...response.body, totals: countedBy(response.from.id, response.body.totals) };
    return simulatedKeyring.sign('reply', context, encodeResponse({ ...response, body: page }));
  };
  return shippedPeer({ ...ports, transport: { send } });
};

/** Drops the totals of a node when that node is removed from the cluster. */
const removalDropsTotals: CreatePeer = async (ports) => {
  const peer = await shippedPeer(ports);
  const { cluster, store } = peer;
  const remove = cluster.remove.bind(cluster);
  cluster.remove = async (address) => {
    const result = await remove(address);
    if (result.kind === 'removed') forget(store.counters, result.nodeId);
    return result;
  };
  return peer;
};

function forget(counters: Counters, nodeId: string): void {
  for (const counter of counters.list('')) {
    counters.set(
      counter.key,
      without(counter, ([name]) => name.startsWith(`${nodeId}~`)),
    );
  }
}

/** Returns the state of a counter without some of the totals of other replicas. */
function without(
  state: CounterState,
  isLeftOut: (total: readonly [string, number]) => boolean,
): CounterState {
  const { own, suffix, lowerBound } = state;
  const others = new Map([...state.others].filter((total) => !isLeftOut(total)));
  return { own, suffix, others, lowerBound, value: Math.max(own + (valueOf(others) ?? 0), lowerBound) };
}

/** Counts under the same replica id even after its disk has been replaced. */
const reusedName: CreatePeer = async (ports) => {
  const store = await openStore(ports);
  const replica = new DiskReplica(store, silent);
  const merge = replica.merge.bind(replica);
  replica.useRandomReplicaId = () => Promise.resolve();
  replica.merge = (totals) => {
    const { nodeId, suffix } = store.identity;
    const own = replicaIdOf(nodeId, suffix);
    return merge(mapped(totals, (_, parts) => new Map([...parts].filter(([name]) => name !== own))));
  };
  return openPeer(ports, store, replica);
};

/** Leaves the counter `views` out of everything that it compares with its peers. */
const missesKey = withStore(({ counters }) => {
  const observe = counters.observe.bind(counters);
  const list = counters.list.bind(counters);
  counters.list = function* (prefix, after) {
    for (const counter of list(prefix, after))
      if (after === undefined || counter.key !== 'views') yield counter;
  };
  counters.observe = (observer) =>
    observe((counter, before, state) => {
      observer(counter, before, state);
      if (counter.key === 'views') observer(counter, state, before ?? zero);
    });
});

/** Registers every server whose beacon it receives, even a server that has been removed. */
const beaconsUndoRemoval: CreatePeer = async (ports) => {
  const peer = await shippedPeer(ports);
  const { cluster } = peer;
  const hear = cluster.hear.bind(cluster);
  cluster.hear = (datagram, host) => {
    hear(datagram, host);
    void cluster.register(`${host}:1`).catch(() => {});
  };
  return peer;
};

/** Implements a lower bound by incrementing the counter by the difference. */
const lowerBoundAsTotal = withStore((store) => {
  store.raiseTo = async (key, lowerBound) => {
    const lacking = lowerBound - (store.counters.get(key)?.value ?? 0);
    if (lacking > 0) await store.increment([{ key, amount: lacking }]);
    return lowerBound;
  };
});

/** Creates a server whose store is modified after the cluster has been connected to it. */
const withStartedStore =
  (change: (store: DiskStore, members: OtherMembers) => void): CreatePeer =>
  async (ports) => {
    const peer = await shippedPeer(ports);
    change(peer.store, peer.cluster.lowerBounds);
    return peer;
  };

/** Stores the lower bound of a request, and raises that bound with each increment, as a single server does. */
const lowerBoundStored = withStartedStore((store) => {
  store.otherMembers = undefined;
});

/** Stores the difference to a request's lower bound without fetching the counter from the other members first. */
const differenceWithoutFetch = withStartedStore((store, members) => {
  store.otherMembers = {
    get exist() {
      return members.exist;
    },
    collect: () => Promise.resolve(undefined),
    refusalOfIncrement: (key) => members.refusalOfIncrement(key),
  };
});

/** Converts a stored lower bound at the next increment, without fetching the counter from the other members first. */
const conversionWithoutFetch = withStartedStore((store) => {
  const increment = store.increment.bind(store);
  store.increment = async (increments, idempotency) => {
    for (const { key } of increments) {
      const state = store.counters.get(key) ?? zero;
      const difference = differenceUpTo(state, state.lowerBound);
      if (difference.size > 0 && store.otherMembers?.exist)
        await store.mergeAll(new Map([[key, difference]]));
    }
    return increment(increments, idempotency);
  };
});

/** Loses its idempotency records in a restart. */
const recoveryForgetsAnswers: CreatePeer = (ports) =>
  shippedPeer({
    ...ports,
    files: rewritten(ports.files, (record) => ({ ...record, idempotencyRecords: new Map() })),
  });

/** Ignores the totals in the last segment of the log when it recovers. */
const recoveryDropsSegment: CreatePeer = (ports) =>
  shippedPeer({
    ...ports,
    files: rewritten(ports.files, ({ totals, ...record }, isLast) =>
      isLast || totals === undefined ? record : { ...record, totals },
    ),
  });

/**
 * Removes the description of the previous segment from a segment's header. That description would not match, because
 * the previous segment is rewritten too.
 */
function withoutOrigin({ segment, ...record }: LogRecord): LogRecord {
  if (segment === undefined) return record;
  const { format, number, file, snapshots } = segment;
  return { ...record, segment: { format, number, file, snapshots } };
}

/** Wraps `files` so that each record of the log passes through `rewrite` when it is read. */
function rewritten(files: Files, rewrite: (record: LogRecord, isLast: boolean) => LogRecord): Files {
  const read = async (name: string): Promise<Buffer> => {
    const bytes = await files.read(name);
    const number = segmentNumber(name);
    if (number === undefined) return bytes;
    const last = Math.max(...(await files.list()).map((each) => segmentNumber(each) ?? 0));
    const frames: Buffer[] = [];
    await scanFrames(files.pieces(name), name, ({ payload }) => {
      const record = withoutOrigin(decodeRecord(payload));
      frames.push(encodeFrame(encodeRecord(rewrite(record, number === last))));
    });
    return Buffer.concat(frames);
  };
  return {
    list: () => files.list(),
    read,
    async *pieces(name, maxBytes) {
      // Only the check of the directory passes `maxBytes`. It would take the rewritten heads for those of another log, and
      // fail the run before the planted bug shows, so it gets an empty file, which proves nothing.
      if (maxBytes === undefined) yield await read(name);
    },
    sizeOf: (name) => files.sizeOf(name),
    freeBytes: () => files.freeBytes(),
    open: (name) => files.open(name),
    rename: (from, to) => files.rename(from, to),
    remove: (name) => files.remove(name),
    syncDirectory: () => files.syncDirectory(),
  };
}

/** Leaves the total of one other replica out of each counter in a snapshot. */
const snapshotForgetsReplica = withStore(({ counters }) => {
  // In a simulated server, only the snapshot lists the counters.
  const list = counters.list.bind(counters);
  counters.list = function* (prefix, after) {
    for (const counter of list(prefix, after)) yield withoutOne(counter);
  };
});

function withoutOne(counter: Counter): Counter {
  const [forgotten] = counter.others.keys();
  const { key, changedAt } = counter;
  return { key, changedAt, ...without(counter, ([name]) => name === forgotten) };
}

export const peersMutants: Readonly<Record<string, CreatePeer>> = {
  'scalar-maximum': scalarMaximum,
  'increments-resent': incrementsResent,
  'bulk-exchange-lacks-others': bulkLacksOthers,
  'removal-drops-totals': removalDropsTotals,
  'wiped-node-reuses-name': reusedName,
  'digests-miss-a-key': missesKey,
  'beacons-undo-removal': beaconsUndoRemoval,
  'lower-bound-as-total': lowerBoundAsTotal,
  'lower-bound-stored': lowerBoundStored,
  'difference-without-fetch': differenceWithoutFetch,
  'conversion-without-fetch': conversionWithoutFetch,
  'recovery-drops-last-segment': recoveryDropsSegment,
  'recovery-forgets-answers': recoveryForgetsAnswers,
  'snapshot-forgets-replica-id': snapshotForgetsReplica,
};
