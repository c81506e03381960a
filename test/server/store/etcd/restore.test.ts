/** Tests, in virtual time, servers whose etcd is restored from a backup. */
import { expect, test } from 'vitest';
import { appends, EtcdSite, LIMITS, type SiteServer } from '../../../support/etcd/etcd-site.ts';

/** Settings that make a server write a snapshot after every entry. */
const SNAPSHOTS = { minLogBytes: 1 };

const restoresSaid = ({ said }: SiteServer): number =>
  said.filter((line) => line.startsWith('etcd has gone back to an earlier state')).length;
const hasStopped = ({ said }: SiteServer): boolean => said.some((line) => line.startsWith('stopped'));

test.each([{}, SNAPSHOTS])(
  'after etcd is restored from a backup, running servers continue from the restored counts and each log it once (settings %j)',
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
  'a disconnected server that loaded its state from %s detects a restore, even if a different entry has the same key and revision',
  async (_, settings) => {
    const site = new EtcdSite();
    const early = await site.open(settings);
    // The serial numbers in the two entries get more than one digit.
    for (let n = 0; n < 10; n++) await early.client.merge('kept', {});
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

test('a disconnected server detects a restore, even if its last applied entry is sent again and gets the same key and revision', async () => {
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
  // Both entries are built from the same state, and get the same keys and revisions before and after the restore.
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

test('a pending increment counts once if a restore removes the lane of the log that it was to be written to', async () => {
  const site = new EtcdSite();
  const [first, second] = [await site.open(), await site.open()];
  const restore = site.model.backUp();
  // The first server keeps lane 0 busy, so the second opens lane 1 and then has to move on to lane 2.
  await first.client.add('gone');
  await second.client.value('gone');
  await second.client.add('gone');
  site.put({ 'log/01/0000000000000001': 'skipped', 'skip/01/0000000000000001': 'yes' });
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

test('a starting server gets the restored state if etcd is restored while the server loads a snapshot', async () => {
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

test.each([2, 3, 4])(
  'no total is lost if etcd is restored just before entry %d of the upgrade from the old layout',
  async (entry) => {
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
  },
);

test.each(['before', 'after'])(
  'a snapshot is discarded if a restore removes its pieces %s the server has checked them',
  async (when) => {
    const site = new EtcdSite();
    const server = await site.open({ minLogBytes: 1500 });
    let restore: (() => void) | undefined;
    server.fate = ({ success }) => {
      const last = success.at(-1) ?? { range: '' };
      // The backup has the first piece of the snapshot, and lacks the second.
      if ('put' in last && last.put.endsWith('/000001')) restore ??= site.model.backUp();
      const isCheck = 'range' in last && last.range.startsWith('snapshot/');
      if (when === 'before' ? isCheck : 'put' in last && last.put === 'head') restore?.();
      return 'whole';
    };
    await server.client.add('likes');
    await site.pass(100);
    expect([site.all('snapshot').length, await (await site.open()).client.value('likes')]).toEqual([1, 1]);
  },
);

test('after a restore, a server writes its own limits again, so that its idempotency window does not shrink', async () => {
  const site = new EtcdSite();
  const earlier = await site.open({ limits: { ...LIMITS, windowMs: 2000 } });
  await site.clock.run(earlier.store.close());
  const restore = site.model.backUp();
  const { client } = await site.open();
  restore();
  await site.pass(1000);
  await client.add('likes', 1, 'key');
  await site.pass(5000);
  expect(await client.add('likes', 1, 'key')).toBe(1);
});
