/** Servers whose etcd is restored from a backup, or replaced by another, in virtual time. */
import { expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import { type Etcd, EtcdError } from '../../../../src/server/store/etcd/etcd.ts';
import { appends, EtcdSite, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

/** A snapshot after every entry. */
const SNAPSHOTS = { minLogBytes: 1 };

const restoresSaid = ({ said }: SiteServer): number =>
  said.filter((line) => line.startsWith('etcd has gone back to an earlier state')).length;
const hasStopped = ({ said }: SiteServer): boolean => said.some((line) => line.startsWith('stopped'));

test.each([{}, SNAPSHOTS])(
  'servers go on from an earlier state of etcd, and say so (%j)',
  async (settings) => {
    const site = new EtcdSite();
    const [first, second] = [await site.open(settings), await site.open(settings)];
    await first.client.add('likes', 1);
    await site.pass(100);
    const restore = site.model.backUp();
    await second.client.add('likes', 10);
    await site.pass(200);
    restore();
    expect([await first.client.add('likes', 100), await second.client.add('likes', 1000)]).toEqual([
      101, 1101,
    ]);
    expect([first, second].map(restoresSaid)).toEqual([1, 1]);
  },
);

test.each([
  ['the log', {}],
  ['a snapshot', SNAPSHOTS],
])(
  'a late server with its state from %s tells another entry at the same key and revision',
  async (_, settings) => {
    const site = new EtcdSite();
    const early = await site.open(settings);
    await site.pass(100);
    const restore = site.model.backUp();
    await early.client.add('gone');
    const lost = site.all('log').at(-1);
    await site.pass(100);
    const late = await site.open();
    late.fate = () => 'no request';
    restore();
    await site.pass(1500);
    await early.client.add('kept');
    expect(site.all('log').at(-1)).toMatchObject({ key: lost?.key, modRevision: lost?.modRevision });
    late.fate = () => 'whole';
    expect([await late.client.add('kept'), await late.client.keys('')]).toEqual([2, ['kept']]);
    expect([await early.client.value('kept'), restoresSaid(late), hasStopped(early)]).toEqual([2, 1, false]);
  },
);

test('an entry that is sent again after a restore does not pass for its first attempt', async () => {
  const site = new EtcdSite();
  const [writer, other, late] = [await site.open(), await site.open(), await site.open()];
  await Promise.all([writer.client.add('likes'), other.client.add('likes')]);
  await site.pass(200);
  const restore = site.model.backUp();
  writer.fate = (txn) => {
    if (!appends(txn)) return 'no request';
    writer.fate = () => 'no request';
    return 'no answer';
  };
  // Both entries are made from the same state, and take the same keys and revisions before the restore and after it.
  const gone = other.store.increment([{ key: 'gone', amount: 1 }]);
  const added = writer.store.increment([{ key: 'likes', amount: 1 }]);
  await site.clock.run(gone);
  expect(await late.client.value('likes')).toBe(3);
  late.fate = () => 'no request';
  restore();
  await other.client.add('kept');
  writer.fate = () => 'whole';
  expect((await site.clock.run(added)).values).toEqual([3]);
  late.fate = () => 'whole';
  expect(await late.client.keys('')).toEqual(['kept', 'likes']);
});

test('an increment without an answer counts once, although its lane is gone', async () => {
  const site = new EtcdSite();
  const restore = site.model.backUp();
  const [first, second] = [await site.open(), await site.open()];
  await first.client.add('gone');
  await second.client.value('gone');
  second.fate = (txn) => {
    if (!appends(txn)) return 'whole';
    first.fate = () => 'no request';
    second.fate = () => 'whole';
    restore();
    return 'no request';
  };
  expect(await second.client.add('likes')).toBe(1);
  expect(await (await site.open()).client.keys('')).toEqual(['likes']);
});

test('a restore while a snapshot is loaded stops no server', async () => {
  const site = new EtcdSite();
  const busy = await site.open(SNAPSHOTS);
  await site.pass(100);
  const restore = site.model.backUp();
  await busy.client.add('gone');
  await site.pass(100);
  const restoreGone = site.model.backUp();
  restore();
  await busy.client.add('kept');
  await site.pass(100);
  const restoreKept = site.model.backUp();
  busy.fate = () => 'no request';
  restoreGone();
  const { client } = await site.open({}, ({ success }) => {
    if (success.some((each) => 'range' in each && each.range.startsWith('snapshot/'))) restoreKept();
    return 'whole';
  });
  expect(await client.keys('')).toEqual(['kept']);
});

test.each([2, 3, 4])('a restore before entry %d of a takeover loses no total', async (entry) => {
  const site = new EtcdSite();
  const keys = Array.from({ length: 1200 }, (_, n) => `c/${'x'.repeat(200)}-${n}\0node-1`);
  site.put({ 'seq/node-1': 'claim:7', ...Object.fromEntries(keys.map((key) => [key, '2'])) });
  const restore = site.model.backUp();
  let entries = 0;
  const { client, store } = await site.open({}, (txn) => {
    if (appends(txn) && ++entries === entry) restore();
    return 'whole';
  });
  await site.clock.run(store.served);
  expect(await client.largest('', 2000)).toHaveLength(1200);
});

/** A server with three addresses. Each leads to the model in `at`, or nowhere. */
async function withThreeAddresses() {
  const site = new EtcdSite();
  const other = new EtcdModel({ nowMs: () => site.clock.nowMs() });
  other.clusterId = '2';
  const at: Record<string, EtcdModel | undefined> = { a: site.model, b: site.model, c: site.model };
  const etcd: Etcd = {
    ...modelEtcd(site.model),
    txn: async (endpoint, txn) => {
      await pause(site.clock, 1);
      return at[endpoint]?.txn(txn) ?? Promise.reject(new EtcdError('unreachable', 'no connection'));
    },
  };
  const server = await site.open({ etcd, endpoints: ['a', 'b', 'c'] });
  await server.client.add('likes');
  return { site, other, at, ...server };
}

test.each([
  ['one address for a minute', ['a'], 60_000],
  ['two addresses for a moment', ['a', 'b'], 2000],
])('another cluster at %s is not counted on', async (_, addresses, awayMs) => {
  const { site, other, at, client, store, said } = await withThreeAddresses();
  Object.assign(at, { a: undefined, b: undefined, c: undefined });
  for (const address of addresses) at[address] = other;
  const during = store.increment([{ key: 'likes', amount: 1 }]).then(
    () => 1,
    () => 0,
  );
  await site.pass(awayMs);
  at['c'] = site.model;
  expect(await client.add('likes')).toBe(2 + (await during));
  expect(other.revision).toBe(1);
  expect(said.filter((line) => line.endsWith('and is not used'))).toHaveLength(addresses.length);
});

test('a restore with another cluster id is counted on once most members have it', async () => {
  const { site, at, client } = await withThreeAddresses();
  const restore = site.model.backUp();
  await client.add('likes', 10);
  restore();
  site.model.clusterId = '3';
  at['c'] = undefined;
  expect(await client.value('likes')).toBe(1);
  expect(await client.add('likes')).toBe(2);
});
