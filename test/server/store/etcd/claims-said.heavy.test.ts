import { expect, test } from 'vitest';
import { EtcdError } from '../../../../src/server/store/etcd/etcd.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { openEtcdStore } from '../../../support/etcd/etcd-store.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

test('a server logs only once that it cannot claim a slot, even if each attempt fails with a different message', async () => {
  const clock = new VirtualClock();
  const model = modelEtcd(new EtcdModel({ nowMs: () => clock.nowMs() }));
  const said: string[] = [];
  const open = openEtcdStore({
    etcd: {
      ...model,
      txn: (endpoint, txn, timeoutMs) =>
        clock.nowMs() < 600_000 && JSON.stringify(txn).includes('holder/')
          ? Promise.reject(new EtcdError('unreachable', `${endpoint}: no connection at ${clock.nowMs()}`))
          : model.txn(endpoint, txn, timeoutMs),
    },
    endpoints: ['a', 'b', 'c'],
    timeoutMs: 1000,
    clock,
    afterThisTurn: (task) => void clock.after(0, task),
    random: streams(1)('endpoints'),
    info: (text) => said.push(text),
    warn: (text) => said.push(text),
  });
  const store = await clock.run(open);
  await clock.run(store.served);
  expect(said).toEqual([
    expect.stringMatching(/^cannot claim a slot .*, trying again: [abc]: no connection at /),
    'holding the slot node-1',
  ]);
  await clock.run(store.close());
});
