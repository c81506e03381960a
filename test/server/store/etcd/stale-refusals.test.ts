/** Tests that an authentication error from etcd does not fail a request that arrives after the cause is fixed. */
import { afterEach, expect, test } from 'vitest';
import { EtcdError } from '../../../../src/server/store/etcd/errors.ts';
import type { Etcd, Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { appends } from '../../../support/etcd/etcd-site.ts';
import { openEtcdStore } from '../../../support/etcd/etcd-store.ts';
import { modelUnderTest } from '../../../support/etcd/etcd-under-test.ts';
import { Proxy } from '../../../support/http/proxy.ts';
import { atEnd, endAll } from '../../../support/process/program.ts';

afterEach(endAll);

/** Opens a store whose transactions fail with an authentication error whenever `rule.isRefused` returns true. */
async function refusedStore() {
  const { etcd, endpoint } = modelUnderTest();
  const rule: { isRefused: (txn: Txn) => boolean } = { isRefused: () => false };
  const guarded: Etcd = {
    ...etcd,
    txn: (to, txn, timeoutMs) =>
      rule.isRefused(txn)
        ? Promise.reject(new EtcdError('unauthenticated', 'authentication failed'))
        : etcd.txn(to, txn, timeoutMs),
  };
  const store = await openEtcdStore({ etcd: guarded, endpoints: [endpoint] });
  const add = async () => (await store.increment([{ key: 'likes', amount: 1 }])).values;
  await add();
  return { rule, add };
}

test('an increment succeeds once etcd accepts the login again, although the previous increment failed authentication', async () => {
  const { rule, add } = await refusedStore();
  // Refuse the append and every later transaction, so that the log cannot be read either.
  let hasBegun = false;
  rule.isRefused = (txn) => (hasBegun ||= appends(txn));
  await expect(add()).rejects.toThrow('authentication failed');
  rule.isRefused = () => false;
  expect(await add()).toEqual([2]);
});

test('an increment does not fail with the authentication error of a transaction that began before the increment arrived', async () => {
  const { rule, add } = await refusedStore();
  const added = new Promise((resolve) => {
    // A server only reports an authentication error when it occurs twice in a row.
    let refusals = 0;
    rule.isRefused = () => {
      if (++refusals === 1) return true;
      rule.isRefused = () => false;
      resolve(add());
      return true;
    };
  });
  expect(await added).toEqual([2]);
});

test('a rejected login is retried only if the password has changed since the login began', async () => {
  const passwords: string[] = [];
  const { address } = await Proxy.open(undefined, ({ body }) => {
    passwords.push(/"password":"(\w+)"/.exec(body)?.[1] ?? '');
    return passwords.at(-1) === 'right'
      ? [200, '{"token":"t"}']
      : [400, '{"code":3,"message":"etcdserver: authentication failed"}'];
  });
  let password = 'wrong';
  const latest = () => ({ user: { name: 'app', password } });
  const gateway = new Gateway(latest(), latest);
  atEnd(() => gateway.close());
  await expect(gateway.logIn(address, 60_000)).rejects.toThrow('authentication failed');
  const first = gateway.logIn(address, 60_000);
  password = 'right';
  await first;
  expect(passwords).toEqual(['wrong', 'wrong', 'right']);
});
