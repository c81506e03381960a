/**
 * Plausible but incorrect designs for a server on etcd, which the simulation must detect. Each one is the real engine
 * with a wrapper around etcd or the store that changes one behavior.
 */
import { pause } from '../../src/common/runtime/clock.ts';
import { type CreateFrontEnd, PREFIX, shippedFrontEnd } from '../../src/server/simulation/etcd/host.ts';
import { ApiError } from '../../src/server/store/api-error.ts';
import type { Compare, Etcd, Txn, TxnResult } from '../../src/server/store/etcd/etcd.ts';
import type { Store } from '../../src/server/store/store.ts';

const LOG = `${PREFIX}log/`;

type Change = (txn: Txn, ask: (txn: Txn) => Promise<TxnResult>) => Promise<TxnResult>;

/** Wraps an etcd so that every transaction passes through `change`. */
const asking = (etcd: Etcd, change: Change): Etcd => ({
  txn: (endpoint, txn, timeoutMs) => change(txn, (changed) => etcd.txn(endpoint, changed, timeoutMs)),
  grantLease: (...request) => etcd.grantLease(...request),
  keepLeaseAlive: (...request) => etcd.keepLeaseAlive(...request),
  revokeLease: (...request) => etcd.revokeLease(...request),
  logIn: (...request) => etcd.logIn(...request),
  hasToken: (endpoint) => etcd.hasToken(endpoint),
  closeIdleConnections: () => etcd.closeIdleConnections(),
  status: (...request) => etcd.status(...request),
});

const withTxns =
  (change: Change): CreateFrontEnd =>
  (ports) =>
    shippedFrontEnd({ ...ports, etcd: asking(ports.etcd, change) });

const without = (isDropped: (compare: Compare) => boolean): CreateFrontEnd =>
  withTxns((txn, ask) => ask({ ...txn, compare: txn.compare.filter((each) => !isDropped(each)) }));

/** Creates a server whose `increment` method is replaced. */
const withIncrement =
  (change: (increment: Store['increment'], store: Store) => Store['increment']): CreateFrontEnd =>
  async (ports) => {
    const store = await shippedFrontEnd(ports);
    store.increment = change(store.increment.bind(store), store);
    return store;
  };

/**
 * Does not check that an entry's key is free, so it overwrites another entry or moves its own to the end of the log.
 */
const placeNotCompared = without((compare) => 'isAbsent' in compare && compare.key.startsWith(LOG));

/** Does not check that its last entry still exists, so it mistakes deleted entries for the end of the log. */
const cutNotNoticed = without((compare) => !('isAbsent' in compare) && compare.key.startsWith(LOG));

/** Recognizes its last entry by key and revision alone: after a restore, another entry can have both. */
const restoreNotNoticed = without((compare) => 'startsWith' in compare);

/** Reads every lane, but misses the last entry of each that has several. */
const shortPages = withTxns(async (txn, ask) => {
  const result = await ask(txn);
  const results = result.results.map((each) =>
    each.found[1]?.key.startsWith(LOG) === true ? { ...each, found: each.found.slice(0, -1) } : each,
  );
  return { ...result, results };
});

/** Deletes each snapshot in the transaction that makes it the latest. */
const cutsTooMuch = withTxns((txn, ask) => {
  const success = txn.success.map((operation) =>
    'delete' in operation && operation.delete === `${PREFIX}snapshot/`
      ? { ...operation, rangeEnd: `${PREFIX}snapshot0` }
      : operation,
  );
  return ask({ ...txn, success });
});

/** Logs in once, and never again. */
const oneLogin: CreateFrontEnd = (ports) =>
  shippedFrontEnd({
    ...ports,
    etcd: { ...asking(ports.etcd, (txn, ask) => ask(txn)), logIn: async () => {} },
  });

/** Keeps using its token even if requests with that token get no response. */
const keepsToken: CreateFrontEnd = (ports) =>
  shippedFrontEnd({
    ...ports,
    etcd: { ...asking(ports.etcd, (txn, ask) => ask(txn)), hasToken: () => false },
  });

/** Uses any etcd that answers, even one that does not contain its store. */
const trustsStray = withTxns(async (txn, ask) => {
  const result = await ask(txn);
  const marker = { found: [{ key: '', value: '', modRevision: 1, lease: undefined }], more: false };
  const [first] = txn.success;
  const hasMarkers = first !== undefined && 'range' in first && first.limit === 1;
  const results =
    hasMarkers && result.clusterId === 'stray' ? result.results.with(0, marker) : result.results;
  return { ...result, clusterId: '1', results };
});

/**
 * Reads possibly stale data from any member. The delay lets virtual time pass while the engine polls a stale member.
 */
const serializableReads: CreateFrontEnd = (ports) => {
  const etcd = asking(ports.serializable, (txn, ask) => pause(ports.clock, 1).then(() => ask(txn)));
  return shippedFrontEnd({ ...ports, etcd });
};

/** Reports an unknown outcome as a definite failure. */
const unknownIsRefused = withIncrement(
  (increment) => (increments, idempotency) =>
    increment(increments, idempotency).catch((error: unknown) => {
      const isUnknown = error instanceof ApiError && error.code === 'unknown_outcome';
      throw isUnknown ? new ApiError('unavailable', 'this does not count') : error;
    }),
);

/** Repeats a slow request, and relies on an idempotency record that may have expired. */
const repeatsLate: CreateFrontEnd = (ports) =>
  withIncrement((increment) => async (increments, idempotency) => {
    const startMs = ports.clock.nowMs();
    const counted = await increment(increments, idempotency);
    if (idempotency === undefined || ports.clock.nowMs() - startMs < 2000) return counted;
    return increment(increments, idempotency).catch(() => counted);
  })(ports);

/** Keeps separate idempotency keys for each server, so a retry at another server counts again. */
const keysOfItsOwn = withIncrement(
  (increment, store) => (increments, idempotency) =>
    increment(increments, idempotency && { ...idempotency, id: `${store.nodeId} ${idempotency.id}` }),
);

/** Responds with the current values of the counters, even to a retry. */
const answersAnew = withIncrement((increment, store) => async (increments, idempotency) => {
  const counted = await increment(increments, idempotency);
  const counters = await Promise.all(increments.map(({ key }) => store.read(key)));
  return { ...counted, values: counters.map(({ value }) => value) };
});

export const etcdMutants: Readonly<Record<string, CreateFrontEnd>> = {
  'place-not-compared': placeNotCompared,
  'cut-not-noticed': cutNotNoticed,
  'restore-not-noticed': restoreNotNoticed,
  'short-pages': shortPages,
  'cuts-too-much': cutsTooMuch,
  'one-login': oneLogin,
  'keeps-token': keepsToken,
  'trusts-stray': trustsStray,
  'serializable-reads': serializableReads,
  'unknown-is-refused': unknownIsRefused,
  'repeats-late': repeatsLate,
  'keys-of-its-own': keysOfItsOwn,
  'retry-answered-anew': answersAnew,
};
