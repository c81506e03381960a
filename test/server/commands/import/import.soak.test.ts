/** Tests how `g-counter-server import` moves real data directories into a real etcd. */
import { cpSync, linkSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeAll, describe, expect, test } from 'vitest';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { until } from '../../../support/eventually.ts';
import {
  EARLIER_RELEASES,
  hasLastRelease,
  lastReleaseSuffix,
  serverOf,
} from '../../../support/process/last-release.ts';
import { counterFrom, listFrom, numberFrom, objectFrom, totalsFrom } from '../../../support/json.ts';
import { type Exit, Program, run, temporaryDirectory } from '../../../support/process/program.ts';
import { type Fate, Proxy, portOf } from '../../../support/http/proxy.ts';
import { addressOf, CLUSTER, network, together } from '../../../support/process/servers.ts';
import { type ServerProcess, jsonOf, startServer } from '../../../support/process/server-process.ts';
import { isListedRefusal } from './refusals.ts';

const SERVER = 'bin/g-counter-server';

const onDisk = (dataDir?: string): Promise<ServerProcess> => {
  const directory = dataDir ?? join(temporaryDirectory(), 'data');
  return startServer({
    isBare: true,
    dataDir: directory,
    args: ['--port', '0', '--data-dir', directory, '--node-id', 'node-1'],
  });
};

/** Runs a server on `directory` together with a peer, increments `keys` by `amount`, and stops both servers. */
async function withPeer(directory: string, keys: readonly string[] = [], amount = 1): Promise<string> {
  const start = await network();
  const peer = await start('node-2');
  const server = await startServer({ dataDir: directory, args: [...CLUSTER, '--peers', addressOf(peer)] });
  await together([server, peer]);
  await addTo(keys, amount)(server);
  await server.kill('SIGTERM');
  // A clean stop would wait for the server that is gone.
  await peer.kill('SIGKILL');
  return directory;
}

function copyOf(directory: string): Promise<string> {
  const copy = join(temporaryDirectory(), 'copy');
  cpSync(directory, copy, { recursive: true });
  return Promise.resolve(copy);
}

/** Resolves with a new directory that is restored from a backup of `directory`. */
async function restoredFrom(directory: string): Promise<string> {
  const server = await onDisk(directory);
  const restored = join(temporaryDirectory(), 'restored');
  const backup = `curl -sf http://127.0.0.1:${server.port}/backup | ${SERVER} restore ${restored}`;
  expect((await run('sh', ['-c', backup])).status).toBe(0);
  await server.kill('SIGKILL');
  return restored;
}

/** Returns a copy that a server takes for the original, because its files keep their inodes as in a volume's snapshot. */
function snapshotOf(directory: string): Promise<string> {
  const snapshot = temporaryDirectory();
  for (const name of dataFilesIn(directory)) linkSync(join(directory, name), join(snapshot, name));
  return Promise.resolve(snapshot);
}

const dataFilesIn = (directory: string): string[] =>
  readdirSync(directory).filter((name) => name.startsWith('counters'));

const contentsOf = (directory: string): string[][] =>
  dataFilesIn(directory).map((name) => [name, readFileSync(join(directory, name), 'latin1')]);

/** Merges two directories as "Copies of a directory" in docs/etcd.md does, and resolves with the merged directory. */
async function mergedCopy(imported: string, refused: string): Promise<string> {
  const serveCopy = (directory: string): Promise<ServerProcess> => {
    const copy = temporaryDirectory();
    for (const name of dataFilesIn(directory)) cpSync(join(directory, name), join(copy, name));
    return onDisk(copy);
  };
  const [merged, other] = [await serveCopy(imported), await serveCopy(refused)];
  const file = join(temporaryDirectory(), 'export.json');
  writeFileSync(file, (await run(SERVER, ['export', '--url', `http://${addressOf(other)}`])).stdout);
  const merge = await run(SERVER, ['merge', '--from', file, '--url', `http://${addressOf(merged)}`]);
  expect(merge.status).toBe(0);
  await Promise.all([merged.kill('SIGTERM'), other.kill('SIGTERM')]);
  return merged.dataDir;
}

/** Resolves with the values of the counters in `directory`. Reads a copy, so that the directory does not change. */
async function valuesIn(directory: string): Promise<Record<string, number>> {
  const server = await onDisk(await copyOf(directory));
  const { counters } = objectFrom(jsonOf(await server.get('/counters')));
  // A clean stop would wait for peers that are gone.
  await server.kill('SIGKILL');
  return Object.fromEntries(
    listFrom(counters)
      .map(counterFrom)
      .map(({ key, value }) => [key, value]),
  );
}

/** Runs `count` against a server, stops the server, and resolves with its data directory. */
async function directoryOf(
  count: (server: ServerProcess) => Promise<unknown>,
  dataDir?: string,
): Promise<string> {
  const server = await onDisk(dataDir);
  await count(server);
  await server.kill('SIGTERM');
  return server.dataDir;
}

const addTo =
  (keys: readonly string[], amount: number) =>
  (server: ServerProcess): Promise<unknown> =>
    server.post('/counters/incr', { increments: keys.map((key) => ({ key, amount })) });

describe(`importing a data directory into etcd${etcdSuffix}`, { skip: !hasEtcd }, () => {
  let etcd: EtcdCluster;
  let store: string;
  let stores = 0;
  beforeAll(async () => void (etcd = await EtcdCluster.start(1)));
  afterEach(() => void stores++);

  const storeAt = (endpoint: string): string => (store = `etcd://${endpoint}/import-${stores}`);
  /** Routes the next import through a proxy. `fate` decides what happens to each transaction, numbered from 1. */
  async function proxyTo(fate: (transaction: number) => Fate): Promise<void> {
    let transactions = 0;
    const proxy = await Proxy.open(portOf(etcd.endpoint), ({ path }) =>
      path === '/v3/kv/txn' ? fate(++transactions) : 'whole',
    );
    storeAt(proxy.address);
  }

  const startImport = (from: string): Program =>
    new Program(SERVER, ['import', '--from', from, '--store', store]);
  const importFrom = (from: string): Promise<Exit> => startImport(from).exit;
  const onEtcd = (): Promise<ServerProcess> =>
    startServer({ isBare: true, args: ['--port', '0', '--store', storeAt(etcd.endpoint)] });

  /** Resolves with the totals of all counters in etcd. */
  async function exported(): Promise<Map<string, Map<string, number>>> {
    const { status, stdout } = await run(SERVER, ['export', '--store', storeAt(etcd.endpoint)]);
    expect(status).toBe(0);
    const counters = Object.entries(objectFrom(parseJson(stdout)));
    return new Map(counters.map(([key, nodes]) => [key, new Map(totalsFrom(nodes))]));
  }

  /** Resolves with the values of all counters in etcd. */
  const values = async (): Promise<Record<string, number>> =>
    Object.fromEntries(
      [...(await exported())].map(([key, nodes]) => [key, [...nodes.values()].reduce((a, b) => a + b, 0)]),
    );

  const countersOn = async (server: ServerProcess): Promise<number> =>
    numberFrom(objectFrom(jsonOf(await server.get('/health')))['counters']);

  test('importing a data directory into etcd adds its counts to those of a running server, adds nothing when it is repeated, and adds only the new counts after the directory was used again', async () => {
    const front = await onEtcd();
    await addTo(['a', 'z'], 100)(front);
    const directory = await directoryOf(async (server) => {
      await addTo(['a', 'b', 'ß', '😀'], 5)(server);
      await server.merge('a', new Map([['node-1', 7]]));
      await server.merge('b', new Map([['node-2', 3]]));
      jsonOf(await server.post('/counter/merge/b', { nodes: {}, floor: 20 }));
    });
    const first = await importFrom(directory);
    expect([first.status, first.stderr]).toEqual([0, '']);
    expect(first.stdout).toMatch(
      /: 4 counters are in etcd, 1 were there already; this directory counts there as node-1~[a-z][0-9a-z]{5}\n$/,
    );
    const imported = { a: 112, b: 20, z: 100, ß: 5, '😀': 5 };
    expect(await values()).toEqual(imported);
    const again = await importFrom(directory);
    expect(again.stdout).toContain(': 4 counters are in etcd, 4 were there already;');
    expect(await values()).toEqual(imported);
    await addTo(['a', 'c'], 1)(front);
    await directoryOf(addTo(['b', 'c', 'd'], 2), directory);
    expect((await importFrom(directory)).stdout).toContain(': 6 counters are in etcd, 5 were');
    expect(await values()).toEqual({ ...imported, a: 113, b: 22, c: 3, d: 2 });
    expect(await countersOn(front)).toBe(7);
  });

  test('importing a data directory into etcd adds up several directories that have the same node id, and a running server with that node id keeps counting', async () => {
    const front = await onEtcd();
    await front.increment('likes', 1);
    const directories = [
      await directoryOf(addTo(['likes'], 10)),
      await directoryOf(addTo(['likes'], 100)),
      await directoryOf((server) => server.merge('likes', new Map([['node-1', 1000]]))),
    ];
    for (const directory of [...directories, ...directories]) {
      expect((await importFrom(directory)).status).toBe(0);
    }
    expect(await values()).toEqual({ likes: 1111 });
    expect(await front.increment('likes', 1)).toBe(1112);
  });

  test('importing a data directory into etcd adds up what a directory and a copy of it have each counted after copying, and counts their common part once', async () => {
    storeAt(etcd.endpoint);
    const original = await directoryOf(addTo(['x'], 1));
    await importFrom(original);
    const copy = join(temporaryDirectory(), 'copy');
    cpSync(original, copy, { recursive: true });
    await directoryOf(addTo(['later'], 2), original);
    await directoryOf(addTo(['later'], 3), copy);
    for (const directory of [original, copy]) expect((await importFrom(directory)).status).toBe(0);
    expect(await values()).toEqual({ x: 1, later: 5 });
  });

  /** The things that can happen to a directory between two imports. Each resolves with the directory to import next. */
  const BETWEEN: Readonly<Record<string, (directory: string) => Promise<string>>> = {
    'has joined a cluster': (directory) => withPeer(directory),
    'has joined a cluster and counted more': (directory) => withPeer(directory, ['x', 'later'], 2),
    'has changed its replica id': (directory) =>
      directoryOf(async (server) => {
        await addTo(['x'], 1)(server);
        const { nodes } = await server.read('x');
        await server.merge('x', new Map([...nodes].map(([name, total]) => [name, total + 1])));
      }, directory),
    'was copied': copyOf,
    'was copied and has counted more': async (directory) =>
      directoryOf(addTo(['x'], 3), await copyOf(directory)),
    'was lost and restored from a backup': async (directory) =>
      directoryOf(addTo(['x'], 3), await restoredFrom(directory)),
    'was copied and has joined a cluster': async (directory) => withPeer(await copyOf(directory), ['later']),
  };

  test.each(Object.keys(BETWEEN))(
    'importing a data directory into etcd counts nothing twice if the directory %s since its first import',
    async (what) => {
      storeAt(etcd.endpoint);
      const directory = await directoryOf(addTo(['x', 'y'], 100));
      expect((await importFrom(directory)).status).toBe(0);
      const after = (await BETWEEN[what]?.(directory)) ?? '';
      const expected = await valuesIn(after);
      for (let times = 0; times < 2; times++) expect((await importFrom(after)).status).toBe(0);
      expect(await values()).toEqual(expected);
    },
  );

  test.each([true, false])(
    'importing a data directory into etcd counts nothing twice if etcd has only the totals of the first import (the directory had no peers then: %s)',
    async (wasAlone) => {
      storeAt(etcd.endpoint);
      const directory = await directoryOf(addTo(['x', 'y'], 100));
      if (!wasAlone) await withPeer(directory, ['x']);
      const [, name = ''] = /counts there as (.*)\n/.exec((await importFrom(directory)).stdout) ?? [];
      // An export does not say whether the directory had peers at its first import, so delete that record.
      const gateway = new Gateway(etcd.gateway);
      const forget = { delete: `import-${stores}/imported/${name}` };
      await gateway.txn(etcd.endpoint, { compare: [], success: [forget], failure: [] }, 1000);
      gateway.close();
      const copy = await copyOf(directory);
      await withPeer(directory, ['x'], 1000);
      const expected = await valuesIn(directory);
      for (const each of [directory, copy]) expect((await importFrom(each)).status).toBe(0);
      expect(await values()).toEqual(expected);
    },
  );

  test('importing a data directory into etcd makes the servers on etcd switch to a new replica id if the directory has a larger total under their current one', async () => {
    const front = await onEtcd();
    await front.increment('likes', 3);
    const [own = ''] = (await front.read('likes')).nodes.keys();
    const directory = await directoryOf((server) => server.merge('likes', new Map([[own, 10]])));
    expect((await importFrom(directory)).status).toBe(0);
    expect(await front.increment('likes', 1)).toBe(11);
    expect((await front.read('likes')).nodes.get(own)).toBe(10);
  });

  /** Returns the two directories to import, in that order, from a directory that has counted 100. */
  type Pair = (original: string) => Promise<readonly [imported: string, refused: string]>;

  const add = (amount: number, directory: string): Promise<string> =>
    directoryOf(addTo(['x'], amount), directory);

  const PAIRS: readonly (readonly [what: string, pair: Pair, alone: number, merged: number])[] = [
    [
      'a later copy after an earlier one',
      async (original) => [await copyOf(original), await copyOf(await add(5, original))],
      105,
      105,
    ],
    [
      'the original after a copy that has counted',
      async (original) => [await add(3, await copyOf(original)), await add(5, original)],
      105,
      108,
    ],
    [
      'a copy that has counted after the original',
      async (original) => {
        const copy = await add(3, await copyOf(original));
        return [await add(5, original), copy];
      },
      103,
      108,
    ],
    [
      'the original after a restored backup',
      async (original) => [await restoredFrom(original), await add(5, original)],
      105,
      105,
    ],
    [
      'a restored backup after the original',
      async (original) => {
        const restored = await restoredFrom(original);
        return [await add(5, original), restored];
      },
      100,
      105,
    ],
    [
      'the original after a snapshot of its volume',
      async (original) => [await snapshotOf(original), await add(5, original)],
      105,
      105,
    ],
    [
      'a member of a cluster after a copy from before it joined',
      async (original) => [await copyOf(original), await withPeer(original, ['x'], 5)],
      105,
      105,
    ],
    [
      'a copy from before a member joined its cluster after that member',
      async (original) => {
        const copy = await add(3, await copyOf(original));
        return [await withPeer(original, ['x'], 5), copy];
      },
      103,
      108,
    ],
  ];

  test.each(PAIRS)(
    'import refuses %s without changing anything, and both a new prefix and a merge then give exact counts',
    async (_, pair, alone, merged) => {
      storeAt(etcd.endpoint);
      const [imported, refused] = await pair(await directoryOf(addTo(['x'], 100)));
      const [, name = '?'] = /counts there as (.*)\n/.exec((await importFrom(imported)).stdout) ?? [];
      const before = [await exported(), contentsOf(refused)];
      const { status, stderr } = await importFrom(refused);
      expect([status, isListedRefusal(stderr)]).toEqual([1, true]);
      expect(stderr).toContain(`${refused}: another copy of this directory has been imported as ${name},`);
      expect(stderr).not.toContain('safe to repeat');
      expect([await exported(), contentsOf(refused)]).toEqual(before);

      expect((await importFrom(await mergedCopy(imported, refused))).status).toBe(0);
      expect(await values()).toEqual({ x: merged });

      stores++;
      storeAt(etcd.endpoint);
      expect((await importFrom(refused)).status).toBe(0);
      expect(await values()).toEqual({ x: alone });
    },
  );

  /** Starts an import whose transaction that records its source gets `fate`. Resolves once that transaction is sent. */
  async function importUpToClaim(from: string, fate: () => Fate): Promise<Program> {
    let isSent = false;
    const proxy = await Proxy.open(portOf(etcd.endpoint), ({ body }) => {
      const keys = [...body.matchAll(/"key":"(.*?)"/g)].map(([, key = '']) => atob(key));
      if (!/"request_?put"/i.test(body) || !keys.some((key) => key.includes('/imported/source/')))
        return 'whole';
      isSent = true;
      return fate();
    });
    storeAt(proxy.address);
    const program = startImport(from);
    storeAt(etcd.endpoint);
    await until(() => isSent);
    return program;
  }

  test('if two copies are imported at the same time, the one that records its source later is refused and writes no totals', async () => {
    const original = await directoryOf(addTo(['x'], 100));
    const copy = await copyOf(original);
    let fate: Fate = 'no request';
    const later = await importUpToClaim(copy, () => fate);
    expect((await importFrom(original)).status).toBe(0);
    fate = 'whole';
    expect(await later.exit).toMatchObject({ status: 1, stderr: expect.stringContaining('another copy') });
    expect(await values()).toEqual({ x: 100 });
  });

  test('an import that is killed after it has recorded its source can be repeated, and keeps another copy out meanwhile', async () => {
    const original = await directoryOf(addTo(['x'], 100));
    const copy = await copyOf(original);
    let attempts = 0;
    const killed = await importUpToClaim(copy, () => (attempts++ === 0 ? 'no answer' : 'no request'));
    await until(() => attempts > 1);
    killed.signal('SIGKILL');
    await killed.exit;
    expect((await importFrom(original)).status).toBe(1);
    expect((await importFrom(copy)).status).toBe(0);
    expect(await values()).toEqual({ x: 100 });
  });

  test(
    `import changes nothing while the log has the format of 4.1.0, and succeeds after the upgrade${lastReleaseSuffix}`,
    { skip: !hasEtcd || !hasLastRelease },
    async () => {
      const args = ['--port', '0', '--store', storeAt(etcd.endpoint)];
      const directory = await directoryOf(addTo(['x'], 100));
      const filesOf = (): string[] =>
        readdirSync(directory).map((name) => readFileSync(join(directory, name), 'utf8'));
      const files = filesOf();
      const earlier = await startServer({ isBare: true, args, ...serverOf('4.1.0') });
      expect(await importFrom(directory)).toMatchObject({
        status: 1,
        stderr: expect.stringContaining('upgrade its servers first'),
      });
      expect(filesOf()).toEqual(files);
      expect(await earlier.increment('x', 1)).toBe(1);
      await earlier.kill('SIGTERM');
      const upgraded = await startServer({ isBare: true, args });
      expect((await importFrom(directory)).status).toBe(0);
      expect((await upgraded.read('x')).value).toBe(101);
    },
  );

  test.for(EARLIER_RELEASES)(
    `after the upgrade, repeating an import of release %s adds nothing, and a copy of that directory is still refused${lastReleaseSuffix}`,
    { skip: !hasEtcd || !hasLastRelease },
    async (version) => {
      storeAt(etcd.endpoint);
      const earlier = serverOf(version);
      const original = join(temporaryDirectory(), 'data');
      const args = ['--port', '0', '--data-dir', original];
      const server = await startServer({ isBare: true, dataDir: original, args, ...earlier });
      await server.increment('x', 100);
      await server.kill('SIGTERM');
      const copy = await copyOf(original);
      expect((await run(earlier.launcher ?? '', ['import', '--from', copy, '--store', store])).status).toBe(
        0,
      );

      const upgraded = await onEtcd();
      expect(await upgraded.increment('x', 1)).toBe(101);
      expect(await importFrom(original)).toMatchObject({
        status: 1,
        stderr: expect.stringContaining('another copy'),
      });
      expect((await importFrom(copy)).status).toBe(0);
      expect(await values()).toEqual({ x: 101 });
    },
  );

  /** Enough keys to fill several entries of the log. */
  const MANY = Array.from({ length: 2100 }, (_, n) => `key-${n}-${'x'.repeat(150)}`);
  const addMany = async (server: ServerProcess): Promise<void> => {
    for (let at = 0; at < MANY.length; at += 300) await addTo(MANY.slice(at, at + 300), 7)(server);
  };
  const ALL = Object.fromEntries(MANY.map((key) => [key, 7]));

  test('importing a data directory into etcd counts everything once if the import is killed before or after each of its transactions, and then repeated', async () => {
    const directory = await directoryOf(addMany);
    for (let transaction = 2; transaction <= 10; transaction++) {
      storeAt(etcd.endpoint);
      let program: Program | undefined;
      await proxyTo((number) => {
        if (number !== transaction) return 'whole';
        setTimeout(() => program?.signal('SIGKILL'), 5);
        return transaction % 2 === 0 ? 'no answer' : 'no request';
      });
      program = startImport(directory);
      await program.exit;
    }
    storeAt(etcd.endpoint);
    expect((await importFrom(directory)).status).toBe(0);
    expect(await values()).toEqual(ALL);
    expect(await countersOn(await onEtcd())).toBe(MANY.length);
  });

  test('importing a data directory into etcd counts everything once although transactions and responses are lost, and a server increments the same counters meanwhile', async () => {
    const directory = await directoryOf(addMany);
    const front = await onEtcd();
    let transactions = 0;
    await proxyTo((number) => {
      transactions = number;
      return number % 3 === 0 ? 'no answer' : number % 4 === 0 ? 'no request' : 'whole';
    });
    const importing = importFrom(directory);
    const added = new Map<string, number>();
    for (let n = 0; n < 200; n++) {
      const key = MANY[(n * 37) % MANY.length] ?? '';
      await front.increment(key, 1);
      added.set(key, (added.get(key) ?? 0) + 1);
    }
    const { status, stdout } = await importing;
    expect([status, stdout]).toEqual([0, expect.stringContaining(`: ${MANY.length} counters are in etcd,`)]);
    expect(transactions).toBeGreaterThan(6);
    expect(await values()).toEqual(Object.fromEntries(MANY.map((key) => [key, 7 + (added.get(key) ?? 0)])));
    expect(await countersOn(front)).toBe(MANY.length);
  });

  test('importing a data directory into etcd exits with status 1 and a one-line error if a value would exceed 2^53 - 1', async () => {
    const front = await onEtcd();
    await front.increment('huge', Number.MAX_SAFE_INTEGER - 1);
    const directory = await directoryOf(addTo(['huge'], 2));
    const { status, stderr } = await importFrom(directory);
    expect([status, stderr]).toEqual([
      1,
      'g-counter-server: the value of "huge" would pass 2^53 - 1; it is safe to repeat the import, which counts nothing twice\n',
    ]);
  });

  test('importing a data directory into etcd refuses a corrupt directory, and changes neither the directory nor etcd', async () => {
    storeAt(etcd.endpoint);
    const directory = await directoryOf(addTo(['x'], 1));
    const log = readdirSync(directory).find((name) => name.endsWith('.log')) ?? '';
    const text = readFileSync(join(directory, log), 'latin1').replace('"node_id"', '"node_iD"');
    writeFileSync(join(directory, log), text, 'latin1');
    const { status, stderr } = await importFrom(directory);
    expect([status, stderr.trim().split('\n').length]).toEqual([1, 1]);
    expect(stderr).toContain('is corrupt at byte 0');
    expect(readFileSync(join(directory, log), 'latin1')).toBe(text);
    expect(await values()).toEqual({});
  });
});

describe('a refused import of a data directory', () => {
  const STORE = ['--store', 'etcd://127.0.0.1:1/x'];

  test('import refuses a data directory that a running server is using', async () => {
    const server = await onDisk();
    const { status, stderr } = await run(SERVER, ['import', '--from', server.dataDir, ...STORE]);
    expect([status, stderr]).toEqual([
      1,
      expect.stringMatching(/^g-counter-server: .* is in use by process \d+: stop that process first, .*\n$/),
    ]);
  });

  test('import refuses a directory that has no data files, and creates none there', async () => {
    const empty = temporaryDirectory();
    const { status, stderr } = await run(SERVER, ['import', '--from', empty, ...STORE]);
    expect([status, stderr]).toEqual([
      1,
      `g-counter-server: ${empty} is not a data directory: it has no data files of a server. Check --from\n`,
    ]);
    expect(readdirSync(empty).filter((name) => !name.startsWith('lock-'))).toEqual([]);
  });

  test.each([
    [[], 'import requires --from DIR'],
    [['--from', 'src'], 'import takes --store etcd://'],
    [['--from', 'src', '--store', 'disk'], 'import takes --store etcd://'],
    [['--from', 'none', ...STORE], '--from none cannot be read'],
    [['--from', 'src', ...STORE, 'more'], "Unexpected argument 'more'"],
  ])('import refuses the invalid arguments %j, with status 2 and a one-line error', async (args, why) => {
    const { status, stderr } = await run(SERVER, ['import', ...args]);
    expect([status, stderr]).toEqual([2, expect.stringContaining(`g-counter-server: ${why}`)]);
    expect(stderr.trim().split('\n')).toHaveLength(1);
  });
});
