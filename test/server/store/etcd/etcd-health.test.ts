import { expect, test } from 'vitest';
import { Endpoints } from '../../../../src/server/store/etcd/endpoints.ts';
import { EtcdHealth } from '../../../../src/server/store/etcd/etcd-health.ts';
import { type EtcdErrorCode, EtcdError } from '../../../../src/server/store/etcd/etcd.ts';
import { Keyspace } from '../../../../src/server/store/etcd/keys.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

const clock = new VirtualClock();

/**
 * Returns the health check for an etcd with the members a, b and c. A transaction fails with the code that `errorAt`
 * returns for its endpoint, or succeeds if that is undefined.
 */
async function healthOf(
  errorAt: (endpoint: string) => Promise<EtcdErrorCode | undefined>,
): Promise<EtcdHealth> {
  let isConnected = false;
  const model = modelEtcd(new EtcdModel({ nowMs: () => 0 }));
  const etcd: typeof model = {
    ...model,
    txn: async (endpoint, txn, timeoutMs) => {
      const code = isConnected ? await errorAt(endpoint) : undefined;
      if (code !== undefined) throw new EtcdError(code, `${endpoint}: ${code}`);
      return model.txn(endpoint, txn, timeoutMs);
    },
  };
  const random = streams(1)('endpoints');
  const endpoints = await Endpoints.connect({
    prefix: 'counters/',
    etcd,
    endpoints: ['a', 'b', 'c'],
    timeoutMs: 1000,
    clock,
    random,
    warn: () => {},
  });
  isConnected = true;
  return new EtcdHealth(endpoints, new Keyspace('counters/'), clock);
}

test('the health check reports etcd as unavailable after two seconds, even if trying all members would take longer', async () => {
  const health = await healthOf(
    () => new Promise((resolve) => void clock.after(1900, () => resolve('timeout'))),
  );
  const startMs = clock.nowMs();
  expect(await clock.run(health.fault())).toMatchObject({ code: 'etcd-unavailable' });
  expect(clock.nowMs() - startMs).toBe(2000);
});

test('etcd is reported as healthy if one member accepts transactions, even if the others are unavailable', async () => {
  const health = await healthOf(async (endpoint) => (endpoint === 'b' ? undefined : 'unavailable'));
  expect(await clock.run(health.fault())).toBeUndefined();
});

test.each([
  ['unavailable', 'etcd-unavailable', /^[abc]: unavailable$/],
  ['no_space', 'etcd-full', /NOSPACE.*compact/],
  ['corrupt', 'etcd-unavailable', /CORRUPT.*disarm/],
  ['unauthenticated', 'etcd-unavailable', /unauthenticated/],
] as const)(
  'if all members fail with %s, the health check reports %s with an explanation',
  async (error, code, message) => {
    const health = await healthOf(async () => error);
    expect(await clock.run(health.fault())).toEqual({ code, message: expect.stringMatching(message) });
  },
);
