/**
 * Tests which failures of a request to etcd prove that the request had no effect. After any other failure, a server must
 * not tell its client that an increment was not counted.
 */
import assert from 'node:assert';
import { createServer } from 'node:net';
import { expect, test } from 'vitest';
import { asEtcdError, type EtcdError, isIndefinite } from '../../../../src/server/store/etcd/errors.ts';
import type { Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { type Fate, listen, Proxy } from '../../../support/http/proxy.ts';
import { atEnd } from '../../../support/process/program.ts';

const PUT: Txn = { compare: [], success: [{ put: 'key', value: '' }], failure: [] };

async function errorAt(address: string, timeoutMs = 60_000, txn = PUT): Promise<EtcdError> {
  const gateway = new Gateway({});
  atEnd(() => gateway.close());
  const result = await gateway.txn(address, txn, timeoutMs).catch(asEtcdError);
  assert(result instanceof Error, 'the request fails');
  return result;
}

const errorAfter = async (fate: Fate): Promise<EtcdError> =>
  errorAt((await Proxy.open(undefined, () => fate)).address);

const fault = (code: number, message: string): Fate => [500, JSON.stringify({ code, message })];

test.each<[what: string, fate: Fate]>([
  ['the connection breaks', 'no request'],
  ['etcd times out', fault(14, 'etcdserver: request timed out')],
  ['the leader changes', fault(14, 'etcdserver: leader changed')],
  ['the request is cancelled', fault(1, 'context canceled')],
  ['the deadline passes', fault(4, 'context deadline exceeded')],
  ['etcd is too busy', fault(8, 'etcdserver: too many requests')],
  ['etcd has an internal error', fault(13, 'transport is closing')],
  ['etcd reports an unknown error', fault(2, 'etcdserver: server stopped')],
  ['the member is a learner', fault(9, 'etcdserver: rpc not supported for learner')],
  ['a proxy responds', [502, '<html>Bad Gateway</html>']],
  ['something else than etcd responds', [404, '404 page not found']],
  ['the response is empty', [504, '']],
  ['the response is cut off', [200, '{"header":']],
  ['the response has no header', [200, '{"succeeded":true}']],
])('a transaction may have taken effect if %s', async (_, fate) => {
  expect(isIndefinite(await errorAfter(fate))).toBe(true);
});

test('a transaction may have taken effect if no response comes in time', async () => {
  const silent = await listen(createServer((socket) => void socket.resume()));
  expect(isIndefinite(await errorAt(silent, 50))).toBe(true);
});

test.each<[code: string, fate: Fate]>([
  // A server reads the log after this error, because etcd may have stored the entry.
  ['no_space', fault(8, 'etcdserver: mvcc: database space exceeded')],
  ['corrupt', fault(15, 'etcdserver: corrupt cluster')],
  ['invalid', fault(8, 'grpc: received message larger than max (3000000 vs. 2097152)')],
  ['invalid', fault(3, 'etcdserver: key is not provided')],
  ['unauthenticated', fault(7, 'etcdserver: permission denied')],
  ['expired', fault(16, 'etcdserver: invalid auth token')],
])('a transaction cannot take effect later if etcd rejects it as %s: %j', async (code, fate) => {
  const error = await errorAfter(fate);
  expect([error.code, isIndefinite(error)]).toEqual([code, false]);
});

test('a read is only serializable if the caller asks for that, because such a read can be stale', async () => {
  const bodies: string[] = [];
  const { address } = await Proxy.open(undefined, ({ body }) => {
    bodies.push(body);
    return 'no request';
  });
  for (const range of [{ range: 'head' }, { range: 'head', serializable: true }])
    await errorAt(address, 60_000, { ...PUT, success: [range] });
  expect(bodies.map((body) => body.includes('"serializable":true'))).toEqual([false, true]);
});

test('the error for a wrong password says that a password from a pipe needs a restart', async () => {
  const error = await errorAfter(fault(3, 'etcdserver: authentication failed, invalid user ID or password'));
  expect([error.code, error.message]).toEqual([
    'unauthenticated',
    expect.stringMatching(/pipe.* needs a restart/),
  ]);
});
