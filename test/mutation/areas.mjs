/**
 * Lists the code that protects counts, and the tests that are run against its mutants.
 *
 * A mutant that survives costs one run of every test that reaches it, so each area names only the quicker tests of its
 * code. They run in the order given, and the first failure ends the run.
 */

/**
 * @typedef {object} Area
 * @property {readonly string[]} sources Files, or folders with a trailing slash.
 * @property {readonly string[]} tests Files, or folders with a trailing slash.
 * @property {boolean} [startsPrograms] Whether the tests start the built programs, which then have to be rebuilt.
 */

/**
 * A file belongs to the first area that lists it.
 * @type {readonly Area[]}
 */
export const areas = [
  {
    sources: ['src/node/main.ts', 'src/node/message-loop.ts'],
    tests: ['message-loop', 'init', 'requests', 'process', 'store', 'replay', 'replay-warnings'].map(
      (name) => `test/node/${name}.test.ts`,
    ),
    startsPrograms: true,
  },
  {
    sources: [
      'src/node/combined/',
      ...['counter', 'memory-store', 'requests', 'retry', 'rpc', 'seq-kv-client'].map(
        (name) => `src/node/${name}.ts`,
      ),
    ],
    tests: [
      'test/node/combined/',
      ...['retry', 'rpc', 'counter', 'message-loop', 'key-value-store'].map(
        (name) => `test/node/${name}.test.ts`,
      ),
    ],
  },
  {
    sources: ['src/common/crdt/'],
    tests: ['test/common/crdt/', 'test/server/store/disk/identity.test.ts'],
  },
  {
    sources: ['state-machine', 'retries', 'new-replica-id', 'disk/group-commit', 'disk/recovery'].map(
      (name) => `src/server/store/${name}.ts`,
    ),
    tests: [
      'new-replica-id',
      'conformance',
      'retries',
      'disk/identity',
      'disk/node-ids',
      'disk/group-commit',
      'disk/idempotency',
      'disk/log-clock',
      'disk/once',
      'disk/restart',
      'disk/version-before',
      'disk/recovery',
      'disk/snapshot',
      'disk/disk-store.heavy',
      'visitor-limit',
    ].map((name) => `test/server/store/${name}.test.ts`),
  },
  {
    sources: ['visitors', 'visit-entry', 'visit-table'].map((name) => `src/server/store/${name}.ts`),
    tests: ['visitors', 'visitor-limit', 'disk/once', 'disk/log-clock'].map(
      (name) => `test/server/store/${name}.test.ts`,
    ),
  },
  {
    sources: [
      'write-ahead-log',
      'segment',
      'directory-check',
      'rescue',
      'disk-store',
      'own-identity',
      'damage',
      'snapshotter',
      'truncation',
      'snapshot',
      'replay',
      'frame',
      'piece-reader',
      'record',
      'backup',
      'lock',
    ].map((name) => `src/server/store/disk/${name}.ts`),
    tests: [
      'disk/write-ahead-log.heavy',
      '../cluster/lower-bounds.heavy',
      'conformance',
      'retries',
      ...[
        'directory-check',
        'rescue',
        'lost-log',
        'plain-totals',
        'frame',
        'record',
        'lock',
        'lock.slow',
        'identity',
        'group-commit',
        'idempotency',
        'log-clock',
        'once',
        'restart',
        'version-before',
        'recovery',
        'snapshot',
        'snapshotter',
        'disk-store.heavy',
        'corruption.heavy',
        'backup-stream.heavy',
        'backup.heavy',
        'segments.heavy',
        'truncation.heavy',
        'full-disk.heavy',
        'damage.heavy',
        'failure.heavy',
        'missing-directory.heavy',
        'replaced-directory.heavy',
        'crash',
      ].map((name) => `disk/${name}`),
    ].map((name) => `test/server/store/${name}.test.ts`),
  },
  {
    sources: ['src/server/store/disk/system-files.ts'],
    tests: ['files', 'synced.slow'].map((name) => `test/server/store/disk/${name}.test.ts`),
    startsPrograms: true,
  },
  {
    sources: ['src/server/store/pauses.ts'],
    tests: ['pauses', 'etcd/paused', 'disk/log-clock'].map((name) => `test/server/store/${name}.test.ts`),
  },
  {
    sources: ['src/server/store/idempotency.ts'],
    tests: [
      'idempotency',
      'conformance',
      'retries',
      'disk/idempotency',
      'disk/log-clock',
      'disk/once',
      'disk/record',
      'disk/restart',
      'disk/version-before',
      'etcd/log-state.heavy',
      'disk/backup-stream.heavy',
      'disk/segments.heavy',
      'disk/failure.heavy',
      'disk/crash',
    ].map((name) => `test/server/store/${name}.test.ts`),
  },
  {
    sources: [
      'appender',
      'shared-log',
      'reads',
      'old-layout',
      'follower',
      'merges',
      'snapshots',
      'log-state',
      'entry',
      'format-1-visitors',
      'etcd-store',
      'preparation',
      'upgrade',
      'endpoints',
      'store-location',
      'errors',
    ].map((name) => `src/server/store/etcd/${name}.ts`),
    tests: [
      ...[
        'appender',
        'outcomes.heavy',
        'reads.heavy',
        'refusals',
        'paused',
        'stale-refusals',
        'restore',
        'no-space',
        'errors.slow',
        'shared-log.heavy',
        'store-location.heavy',
        'log-state.heavy',
        'upgrade.heavy',
        'switch',
        'format-1-visitors',
      ].map((name) => `test/server/store/etcd/${name}.test.ts`),
      'test/server/store/retries.test.ts',
    ],
  },
  {
    sources: [
      'sender',
      'dispatcher',
      'queue',
      'linked-list',
      'health-checks',
      'batch',
      'endpoint',
      'verdict',
    ].map((name) => `src/client/${name}.ts`),
    tests: [
      'sender',
      'split',
      'pool',
      'first-server',
      'own-calls',
      'queue',
      'waiting-counters',
      'sender.heavy',
      'late-retries.heavy',
    ].map((name) => `test/client/${name}.test.ts`),
  },
  {
    sources: [
      'src/server/life.ts',
      ...['anti-entropy', 'disk-replica', 'replication', 'slices'].map(
        (name) => `src/server/cluster/${name}.ts`,
      ),
    ],
    tests: [
      'cluster/replication',
      'cluster/disk-replica',
      'cluster/incomplete.heavy',
      'cluster/hand-over.heavy',
      'life.heavy',
      'cluster/anti-entropy.heavy',
      'cluster/cluster',
    ].map((name) => `test/server/${name}.test.ts`),
  },
  {
    sources: ['src/server/cluster/lower-bounds.ts'],
    tests: ['test/server/cluster/lower-bounds.heavy.test.ts'],
  },
  {
    sources: ['src/server/store/disk/plain-totals.ts'],
    tests: ['test/server/store/disk/plain-totals.test.ts'],
  },
  {
    sources: ['src/server/cluster/merkle-index.ts'],
    tests: ['merkle-index.heavy', 'replication'].map((name) => `test/server/cluster/${name}.test.ts`),
  },
  {
    sources: ['cluster', 'membership', 'replica'].map((name) => `src/server/cluster/${name}.ts`),
    tests: [
      'cluster/incomplete.heavy',
      'cluster/hand-over.heavy',
      'life.heavy',
      'cluster/displaced.heavy',
      'cluster/moved.heavy',
      'cluster/cluster',
    ].map((name) => `test/server/${name}.test.ts`),
  },
];

/** Matches the names of tests that take seconds each, because they use large amounts of data or repeat a scenario. */
export const LONG_TESTS =
  /small Merkle leaves|6,000 counters|2,000 counters that both|for a while during the start|however many replica ids|too large for one log record|does not respond, and succeed once|gets no reply fails with the indefinite|30000 reads|every subcommand|after any bit in|final snapshot of 100,000|fewer than half of the increments|9,001 counters|stays proportional|100,000 queued increments|each run ends with: a |\(seed [23]\)/;

/**
 * Whether `path` is the file `entry`, or is in the folder `entry`.
 * @param {string} path
 * @param {string} entry
 */
export const matches = (path, entry) => (entry.endsWith('/') ? path.startsWith(entry) : path === entry);
