import { expect, test } from 'vitest';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { type Etcd, EtcdError, type Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { checkEtcd, type Finding } from '../../../../src/server/store/etcd/startup-checks.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import { Keyspace } from '../../../../src/server/store/etcd/keys.ts';
import { EtcdSite } from '../../../support/etcd/etcd-site.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

const model = new EtcdModel({ nowMs: () => 0 });

const OPTIONS = { endpoints: ['a', 'b'], timeoutMs: 1000, clock: new VirtualClock() };

const check = (etcd: Partial<Etcd>): Promise<Finding[]> =>
  checkEtcd(
    { ...OPTIONS, etcd: { ...modelEtcd(model), ...etcd }, prefix: 'counters/' },
    async () => undefined,
  );

test('the startup checks find no problem with a healthy etcd, and write nothing to it', async () => {
  const { revision } = model;
  expect(await check({})).toEqual([]);
  expect(model.revision).toBe(revision);
});

test("it is fatal if etcd denies writes below the store's prefix, even though status requests succeed", async () => {
  const asked: Txn[] = [];
  const txn = async (_: string, each: Txn): Promise<never> => {
    asked.push(each);
    throw new EtcdError('unauthenticated', 'permission denied');
  };
  expect(await check({ txn })).toEqual([
    { is: 'fatal', message: 'etcd at a denies access: permission denied' },
  ]);
  expect(asked).toMatchObject([{ success: [{ put: 'counters/slot/' }] }]);
});

test('a timeout during the startup checks is not reported as a problem', async () => {
  const txn = (): Promise<never> => Promise.reject(new EtcdError('timeout', 'no answer'));
  expect(await check({ txn })).toEqual([]);
});

test.each([
  [{ maxRequestBytes: 128 * 1024 }, ['--max-request-bytes']],
  [{ maxTxnOps: 32 }, ['--max-txn-ops']],
  [{ maxRequestBytes: 2 ** 20, maxTxnOps: 128 }, []],
])(
  'the startup checks warn with the name of the etcd flag only if a limit is too low: %j',
  async (limits, flags) => {
    expect(await check(modelEtcd(new EtcdModel({ nowMs: () => 0, ...limits })))).toEqual(
      flags.map((flag) => ({ is: 'warning', message: expect.stringContaining(flag) })),
    );
  },
);

test.each([
  ['likes/created/', ['likes/'], 'fatal'],
  ['app/likes/seq/a/', ['app/likes/'], 'fatal'],
  ['likes/', ['likes/created/'], 'fatal'],
  ['likes/', ['likes/seq/a/'], 'fatal'],
  ['likes/slot/', ['likes/', 'likes/slot/'], 'warning'],
  ['likes/test/', ['likes/'], undefined],
  ['likes/', ['likes/test/'], undefined],
  ['app/live/', [], undefined],
])(
  'the check for overlapping prefixes, given the prefix %s and existing stores at %j, finds a problem of severity %s',
  async (prefix, stores, is) => {
    const site = new EtcdSite();
    for (const store of stores) site.put({ [new Keyspace(store).entry(0, 0)]: '' });
    const findings = await checkEtcd(
      { ...OPTIONS, etcd: modelEtcd(site.model), prefix },
      async () => undefined,
    );
    expect(findings[0]?.is).toBe(is);
  },
);
