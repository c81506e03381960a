/** Tests the client for etcd's JSON gateway, mostly against a real etcd. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { systemClock } from '../../../../src/common/runtime/system.ts';
import { serverOptionsFrom } from '../../../../src/server/commands/server-options.ts';
import { Gateway, type GatewayOptions } from '../../../../src/server/store/etcd/gateway.ts';
import { Logins } from '../../../../src/server/store/etcd/logins.ts';
import { EtcdAccess, securedArguments, securedWay } from '../../../support/etcd/etcd-access.ts';
import { Client, codeOf } from '../../../support/etcd/etcd-client.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { type EtcdUnderTest, maintain, realEtcdUnderTest } from '../../../support/etcd/etcd-under-test.ts';
import { etcdConformance } from './conformance.ts';

test('etcds:// uses TLS even if no CA is configured, so that the password is never sent in plain text', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = Object(server.address());
  const firstByte = new Promise<number | undefined>((resolve) => {
    server.once('connection', (socket) => {
      socket.on('error', () => {});
      socket.once('data', (bytes) => {
        resolve(bytes[0]);
        socket.destroy();
      });
    });
  });
  const { engine } = serverOptionsFrom(['--store', `etcds://127.0.0.1:${port}/x`], {
    ETCD_USER: 'root:secret',
  });
  const gateway = new Gateway('gateway' in engine ? engine.gateway : {});
  const asked = codeOf(gateway.txn(`127.0.0.1:${port}`, { compare: [], success: [], failure: [] }, 5000));
  const TLS_HANDSHAKE = 0x16;
  expect([await firstByte, await asked]).toEqual([TLS_HANDSHAKE, 'unreachable']);
  gateway.close();
  server.close();
});

describe.skipIf(!hasEtcd)(`a real etcd${etcdSuffix}`, () => {
  etcdConformance('the gateway', realEtcdUnderTest);

  test('that requires both client certificates and a login accepts a request after the user has logged in', async () => {
    const etcd = await EtcdCluster.startWith(1, securedArguments, securedWay);
    const gateway = new Gateway({ ...securedWay, user: { name: 'app', password: 'first' } });
    try {
      const [endpoint = ''] = etcd.endpoints;
      await new EtcdAccess(etcd.endpoints).enable();
      const put = { compare: [], success: [{ put: 'counters/a', value: '1' }], failure: [] };
      const logins = new Logins({ etcd: gateway, timeoutMs: 5000, clock: systemClock });
      const asked = logins.send(endpoint, () => gateway.txn(endpoint, put, 5000));
      expect(await codeOf(asked)).toBeUndefined();
    } finally {
      gateway.close();
    }
  });

  describe('with authentication enabled', () => {
    let etcd: EtcdUnderTest;
    const gateways: Gateway[] = [];

    beforeAll(async () => {
      etcd = await realEtcdUnderTest();
      const { endpoint } = etcd;
      for (const name of ['root', 'nobody']) {
        await maintain(endpoint, 'auth/user/add', { name, password: 'secret' });
      }
      await maintain(endpoint, 'auth/role/add', { name: 'root' });
      await maintain(endpoint, 'auth/user/grant', { user: 'root', role: 'root' });
      await maintain(endpoint, 'auth/enable', {});
    });

    afterAll(async () => {
      for (const gateway of gateways) gateway.close();
    });

    const clientOf = (user: GatewayOptions['user']): Client => {
      const gateway = new Gateway({ user });
      gateways.push(gateway);
      return new Client({ ...etcd, etcd: gateway }, 'test/');
    };

    test('lets an authorized user write, read, use leases and get the status', async () => {
      const client = clientOf({ name: 'root', password: 'secret' });
      await client.put('a', '1');
      expect(await client.texts({ range: client.key('a') })).toEqual(['a=1']);
      const { id } = await client.grantLease(60);
      expect((await client.keepLeaseAlive(id)).ttlSeconds).toBe(60);
      expect((await client.status()).version).toMatch(/^3\./);
    });

    test.each([
      ['no credentials', undefined],
      ['a wrong password', { name: 'root', password: 'wrong' }],
      ['an unknown user', { name: 'unknown', password: 'secret' }],
      ['a user without permissions', { name: 'nobody', password: 'secret' }],
    ])('rejects reads and writes with %s as unauthenticated', async (_, user) => {
      const client = clientOf(user);
      expect(await codeOf(client.put('a', '1'))).toBe('unauthenticated');
      expect(await codeOf(client.range({ range: client.key('a') }))).toBe('unauthenticated');
    });
  });
});
