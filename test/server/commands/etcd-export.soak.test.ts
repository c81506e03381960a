/** Tests `g-counter-server export` on a real etcd. */
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { Gateway } from '../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { listFrom, objectFrom, textFrom } from '../../support/json.ts';
import { run, temporaryDirectory } from '../../support/process/program.ts';
import { jsonOf, startServer } from '../../support/process/server-process.ts';

const SERVER = 'bin/g-counter-server';

describe(`export from etcd${etcdSuffix}`, { skip: !hasEtcd }, () => {
  let etcd: EtcdCluster;
  beforeAll(async () => void (etcd = await EtcdCluster.start(1)));

  const exporting = (prefix: string): readonly string[] => [
    'export',
    '--store',
    `etcd://${etcd.endpoint}/${prefix}`,
  ];

  test('prints the counters and totals of an imported data directory, in the order in which GET /counters lists them', async () => {
    const dataDir = join(temporaryDirectory(), 'data');
    const disk = await startServer({
      isBare: true,
      dataDir,
      args: ['--port', '0', '--data-dir', dataDir, '--node-id', 'node-1'],
    });
    for (const key of ['b', 'a', 'ß', '\u{1f600}', '\uffee', '"', '__proto__', '10']) {
      await disk.increment(key, 3);
      await disk.merge(key, new Map([['node-2', 4]]));
    }
    await disk.kill('SIGTERM');
    const snapshot = disk.snapshot();
    const args = ['--store', `etcd://${etcd.endpoint}/listed`];
    expect((await run(SERVER, ['import', '--from', dataDir, ...args])).status).toBe(0);
    const { status, stdout, stderr } = await run(SERVER, exporting('listed'));
    expect([status, stderr]).toEqual([0, '']);
    const lines = stdout.replace(/node-1~\w+/g, 'node-1').replaceAll('node-2~1', 'node-2');
    expect(
      Object.entries(objectFrom(parseJson(lines)))
        .map(([key]) => key)
        .toSorted(),
    ).toEqual([...snapshot.keys()].toSorted());
    const keysInOrder = lines
      .split('\n')
      .slice(1, -2)
      .map((line) =>
        textFrom(parseJson(/^ {2}("(?:\\.|[^"])*"): \{"node-1": 3, "node-2": 4\},?$/.exec(line)?.[1] ?? '')),
      );
    const server = await startServer({ isBare: true, args: ['--port', '0', ...args] });
    const listed = listFrom(objectFrom(jsonOf(await server.get('/counters')))['counters']);
    expect(keysInOrder).toEqual(listed.map((counter) => textFrom(objectFrom(counter)['key'])));
  });

  test('prints an empty JSON object if there are no counters', async () => {
    expect((await run(SERVER, exporting('nothing'))).stdout).toBe('{\n}\n');
  });

  test('exits with status 1 and an error, and prints no JSON, if the log has an entry that cannot be decoded', async () => {
    const gateway = new Gateway({});
    const success = [{ put: 'odd/log/00/0000000000000000', value: 'odd' }];
    await gateway.txn(etcd.endpoint, { compare: [], success, failure: [] }, 10_000);
    gateway.close();
    const { status, stdout, stderr } = await run(SERVER, exporting('odd'));
    expect([status, stdout]).toEqual([1, '']);
    expect(stderr).toMatch(
      /^g-counter-server: odd\/log.* cannot be read: .*; the output is incomplete and not valid JSON\n$/,
    );
  });
});

test('export without --store or --url exits with status 2 and a one-line error', async () => {
  const { status, stderr } = await run(SERVER, ['export']);
  expect([status, stderr]).toEqual([
    2,
    'g-counter-server: export takes --store etcd://HOST:PORT,.../PREFIX or --url http://HOST:PORT; see --help\n',
  ]);
});
