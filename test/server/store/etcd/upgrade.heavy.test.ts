/**
 * Tests, in virtual time, the upgrade that copies data from the old layout (one etcd key for each total) into the log.
 * system/stored/etcd.slow.test.ts migrates a store that an old server has written.
 */
import { expect, test } from 'vitest';
import { packIntegers } from '../../../../src/server/store/packed-integers.ts';
import { appends, EtcdSite, LIMITS } from '../../../support/etcd/etcd-site.ts';

const record = (fingerprint: string, value: number): string =>
  JSON.stringify({ f: fingerprint, s: 'node-2', o: '', v: packIntegers([value]) });

function siteWith(values: Readonly<Record<string, string>>): EtcdSite {
  const site = new EtcdSite();
  site.put({ 'seq/node-1': 'claim:7', 'seq/node-2': 'claim:9', ...values });
  return site;
}

test('the upgrade from the old layout keeps all totals under their replica ids, even beyond the limits, and keeps idempotency records', async () => {
  const site = siteWith({
    'c/a\0': '',
    'c/a\0node-1': '3',
    'c/a\0node-2': '4',
    'c/🧮/b\0node-1': '1',
    'idem/a/b': record('[["a",4]]', 7),
  });
  const { client, store } = await site.open({ limits: { ...LIMITS, maxCounters: 1, maxNodes: 1 } });
  expect(await client.read('a')).toEqual([7, { 'node-1': 3, 'node-2': 4 }, 0]);
  expect([await client.add('🧮/b'), await client.add('a')]).toEqual([2, 8]);
  const retry = store.increment([{ key: 'a', amount: 4 }], { id: 'a/b', fingerprint: '[["a",4]]' });
  expect(await client.run(retry)).toMatchObject({ nodeId: 'node-2', values: [7] });
});

test('an idempotency record from the old layout answers a retry that is sent with a restricted token', async () => {
  const { client, store } = await siteWith({ 'c/a\0node-2': '7', 'idem/old': record('same', 7) }).open();
  const validOwners = { owners: new Set(['token']), lastRemovalMs: -Infinity };
  const add = async (id: string): Promise<unknown> =>
    (await client.run(store.increment([{ key: 'a', amount: 1 }], { id, fingerprint: 'same', validOwners })))
      .values;
  expect([await add('token\told'), await add('token\tnew')]).toEqual([[7], [8]]);
});

test('an upgrade that is interrupted after any log entry is completed by the next server, and counts nothing twice', async () => {
  const keys = Array.from({ length: 1500 }, (_, n) => `${'x'.repeat(200)}-${n}`);
  for (let entries = 1; entries <= 5; entries++) {
    const site = siteWith({
      ...Object.fromEntries(keys.map((key) => [`c/${key}\0node-1`, '2'])),
      'idem/key': record('[["a",1]]', 1),
    });
    let left = entries;
    const interrupted = site.open({ minLogBytes: 200_000 }, (txn) => {
      if (left === 0) return 'no request';
      return !appends(txn) || --left > 0 ? 'whole' : 'no answer';
    });
    await site.pass(1000);
    expect(left).toBe(0);
    const { client } = await site.open();
    // The first server reconnects, and repeats the rest of the upgrade.
    left = Infinity;
    await interrupted;
    const all = await client.largest('', 2000);
    expect([
      all.length,
      all.every(([, value]) => value === 2),
      await client.add('a', 1, 'key'),
      await client.value('a'),
    ]).toEqual([1500, true, 1, 0]);
  }
});

test('reads and increments are refused while a server with the old layout holds a slot, and its counts are included afterward', async () => {
  const site = siteWith({ 'live/node-1': 'claim old:8080', 'c/a\0node-1': '1' });
  const { client, store } = await site.open();
  expect(await client.add('a', 100)).toBe('unavailable');
  site.put({ 'seq/node-1': 'claim:8', 'c/a\0node-1': '11' });
  await site.pass(500);
  const message = expect.stringContaining('hold slots (node-1),');
  await expect(client.value('a')).rejects.toMatchObject({ code: 'unavailable', message });
  expect((await client.run(store.health())).fault).toEqual({ code: 'no-slot', message });
  site.put({ 'live/node-1': undefined });
  await site.pass(500);
  expect(await client.add('a', 1000)).toBe(1011);
});

test.each(['x', '', '-1', '1.5', '1e3', '9007199254740991', '9007199254740992'])(
  'the upgrade skips the invalid or overflowing total %j with a warning, and copies the other totals',
  async (value) => {
    const { client, said } = await siteWith({
      'c/a\0node-1': '3',
      'c/a\0node-2': value,
      'c/b\0node-1': '1',
      'idem/odd': '{}',
    }).open();
    expect([await client.value('a'), await client.value('b')]).toEqual([3, 1]);
    expect(said.filter((line) => line.endsWith('the upgrade skips it, and leaves it in etcd'))).toEqual([
      expect.stringContaining('"a"'),
      expect.stringContaining('idem/odd'),
    ]);
  },
);

test('the upgrade copies more totals than it reads at once', async () => {
  const totals = Array.from({ length: 20_001 }, (_, n) => [`c/${n}\0node-1`, '1']);
  const { store, client } = await siteWith(Object.fromEntries(totals)).open();
  expect((await client.run(store.health())).counters).toBe(20_001);
});

test('a running server that finds uncopied totals in the old layout copies them once, and then counts again', async () => {
  const site = new EtcdSite();
  const server = await site.open();
  site.put({ 'c/a\0node-1': '10', 'seq/node-1': 'claim:1' });
  // A server only reads the keys of the old layout after something unexpected, such as a lost request.
  let losses = 1;
  server.fate = () => (losses-- > 0 ? 'no request' : 'whole');
  await site.pass(5000);
  expect(await server.client.add('a')).toBe(11);
  expect(server.said.filter((line) => line.startsWith('upgrade complete'))).toHaveLength(1);
});

test('a repeated upgrade does not replace the record of a newer request with the same idempotency key', async () => {
  const site = new EtcdSite();
  const { client } = await site.open();
  await client.add('a', 5, 'key');
  site.put({ 'seq/node-1': 'claim:1', 'idem/key': record('another request', 1) });
  const next = await site.open();
  expect(next.said).toContain('upgrade complete: copied 0 totals and 1 idempotency keys');
  expect(await next.client.add('a', 5, 'key')).toBe(5);
});

test('a server that starts from a snapshot does not repeat the upgrade', async () => {
  const site = siteWith({ 'c/a\0node-1': '3' });
  const first = await site.open({ minLogBytes: 1 });
  for (let n = 0; n < 10; n++) await first.client.add('a');
  const { client, said } = await site.open();
  expect([await client.value('a'), said.filter((line) => line.startsWith('upgrad'))]).toEqual([13, []]);
});
