/** Opens the stores that earlier releases have written to etcd. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import type { Operation } from '../../../../src/server/store/etcd/etcd.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { numberFrom, objectFrom, textFrom } from '../../../support/json.ts';
import { run } from '../../../support/process/program.ts';
import { copyOf, countersOf, expectedCounters, expectWhole, FIXTURES, serve } from './fixtures.ts';

/**
 * Starts a new etcd with the keys of a fixture, and resolves with the flags that name its store. Each key gets its
 * original revision, because the revisions are the order of the log, and snapshots and migrations refer to them.
 */
async function storeOf(fixture: string): Promise<string[]> {
  const lines = readFileSync(join(FIXTURES, fixture, 'etcd.jsonl'), 'utf8')
    .trimEnd()
    .split('\n');
  const puts = new Map<number, Operation[]>();
  for (const line of lines) {
    const { revision, key, value } = objectFrom(parseJson(line));
    const put = { put: textFrom(key), value: textFrom(value) };
    puts.set(numberFrom(revision), [...(puts.get(numberFrom(revision)) ?? []), put]);
  }
  const { endpoint } = await EtcdCluster.start(1);
  const gateway = new Gateway({});
  // A new etcd is at revision 1, and each transaction that writes adds 1.
  for (let revision = 2; revision <= Math.max(...puts.keys()); revision++) {
    const success = puts.get(revision) ?? [{ put: 'filler', value: '' }];
    expect(await gateway.txn(endpoint, { compare: [], success, failure: [] }, 60_000)).toMatchObject({
      revision,
    });
  }
  gateway.close();
  return ['--store', `etcd://${endpoint}/fixture`];
}

describe.skipIf(!hasEtcd)(`on etcd${etcdSuffix}`, () => {
  test.each([
    'etcd-ee53c80',
    'etcd-0.2.0-migrated',
    'etcd-0.2.0',
    'etcd-1.1.25',
    'etcd-3.0.0',
    'etcd-4.1.0',
    'etcd-4.1.0-snapshot',
    'etcd-5.0.0',
  ])('the store %s opens with all its totals, and no retry counts again', async (fixture) =>
    expectWhole(fixture, await storeOf(fixture)),
  );

  test.each(['etcd-0.2.0', 'etcd-1.1.25', 'etcd-3.0.0'])(
    'a data directory that was imported into the store %s does not count again if it is imported again',
    async (fixture) => {
      const store = await storeOf(fixture);
      const server = await serve(store);
      const args = ['import', '--from', copyOf(`${fixture}/imported`), ...store];
      expect(await run('bin/g-counter-server', args)).toMatchObject({ status: 0 });
      expect(await countersOf(server)).toEqual(expectedCounters(fixture));
    },
  );

  test('import refuses an earlier copy of the directory that was imported into the store etcd-3.0.0', async () => {
    const store = await storeOf('etcd-3.0.0');
    const server = await serve(store);
    const args = ['import', '--from', copyOf('etcd-3.0.0/earlier-copy'), ...store];
    expect(await run('bin/g-counter-server', args)).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('another copy of this directory has been imported'),
    });
    expect(await countersOf(server)).toEqual(expectedCounters('etcd-3.0.0'));
  });

  test.each(['etcd-ee53c80', 'etcd-4.1.0', 'etcd-4.1.0-snapshot'])(
    'export prints all totals of the store %s, on which no server of this version has started',
    async (fixture) => {
      const { stdout } = await run('bin/g-counter-server', ['export', ...(await storeOf(fixture))]);
      const totals = expectedCounters(fixture).map(({ key, nodes }) => [key, Object.fromEntries(nodes)]);
      expect(parseJson(stdout)).toEqual(Object.fromEntries(totals));
    },
  );
});
