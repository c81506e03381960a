import { expect, test } from 'vitest';
import { type Etcd, EtcdError, type Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { checkEtcd, type Finding } from '../../../../src/server/store/etcd/startup-checks.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

const model = new EtcdModel({ nowMs: () => 0 });

const check = (etcd: Partial<Etcd>): Promise<Finding[]> =>
  checkEtcd({ ...modelEtcd(model), ...etcd }, ['a', 'b'], 'counters/', 1000, () =>
    Promise.resolve(undefined),
  );

test('to look at etcd changes nothing', async () => {
  const { revision } = model;
  expect(await check({})).toEqual([]);
  expect(model.revision).toBe(revision);
});

test('a server that may not write below its prefix must not start, although everybody is told a status', async () => {
  const asked: Txn[] = [];
  const txn = async (_: string, each: Txn): Promise<never> => {
    asked.push(each);
    throw new EtcdError('unauthenticated', 'permission denied');
  };
  expect(await check({ txn })).toEqual([{ is: 'fatal', message: 'etcd at a refuses: permission denied' }]);
  expect(asked).toMatchObject([{ success: [{ put: 'counters/slot/' }] }]);
});

test('etcd that does not answer this time is none that refuses', async () => {
  const txn = (): Promise<never> => Promise.reject(new EtcdError('timeout', 'no answer'));
  expect(await check({ txn })).toEqual([]);
});
