/** Tests, in virtual time, that a read at any server includes every increment that was acknowledged before it began. */
import { describe, expect, test } from 'vitest';
import { EtcdSite, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { orCode } from '../store-client.ts';

const reads: Readonly<Record<string, (server: SiteServer) => Promise<unknown>>> = {
  read: ({ store }) => store.read('likes').then(({ value }) => value),
  list: ({ store }) => store.list('', undefined, 1).then(([first]) => first?.value),
  largest: ({ store }) => store.largest('', 1).then(([first]) => first?.value),
  raiseTo: ({ store }) => store.raiseTo('likes', 0),
};

describe.each(Object.entries(reads))('%s includes an increment at another server', (_, read) => {
  test('that was acknowledged a moment ago', async () => {
    const site = new EtcdSite();
    const [writer, reader] = [await site.open(), await site.open()];
    await writer.client.add('likes');
    expect(await site.clock.run(read(reader))).toBe(1);
  });

  test('that came after a transaction whose response is still on its way', async () => {
    const site = new EtcdSite();
    const [writer, reader] = [await site.open(), await site.open()];
    reader.fate = () => 'slow answer';
    void read(reader);
    await site.pass(10);
    await writer.client.add('likes');
    expect(await site.clock.run(Promise.all([read(reader), read(reader)]))).toEqual([1, 1]);
  });
});

test('a read stays fresh if an earlier read times out while it waits', async () => {
  const site = new EtcdSite();
  const [writer, reader] = [await site.open(), await site.open({ requestTimeoutMs: 400 })];
  reader.fate = () => {
    reader.fate = () => 'whole';
    return 'slow answer';
  };
  const early = orCode(reader.store.read('likes'));
  await site.pass(300);
  await writer.client.add('likes');
  expect([await reader.client.value('likes'), await early]).toEqual([1, 'unavailable']);
});

describe('a server that has missed many entries in several lanes', () => {
  /** Cuts a server off while two others take turns to count to 100. Each increment's value shows its place in the log. */
  async function lagging() {
    const site = new EtcdSite();
    const [first, second, late] = [await site.open(), await site.open(), await site.open()];
    const countTo = async (last: number): Promise<void> => {
      for (let value = 0; value !== last;)
        value = Number(
          await (value % 3 === 0 ? second : first).client.add('likes', 1, `key-${site.model.revision}`),
        );
    };
    await countTo(10);
    await late.client.value('likes');
    return { site, late, countTo };
  }

  test.each([
    ['lost', 'no request'],
    ['slow', 'slow answer'],
  ] as const)('reads all of them after its transactions were %s', async (_, fate) => {
    const { site, late, countTo } = await lagging();
    late.fate = () => fate;
    await site.pass(110);
    await countTo(100);
    const read = late.store.read('likes');
    await site.pass(50);
    late.fate = () => 'whole';
    expect((await site.clock.run(read)).value).toBe(100);
    expect(late.said.filter((line) => line.startsWith('stopped'))).toEqual([]);
  });

  test('applies them before its own increment, which counts once', async () => {
    const { site, late, countTo } = await lagging();
    await late.client.add('likes');
    late.fate = () => 'slow answer';
    await site.pass(110);
    await countTo(100);
    late.fate = () => 'whole';
    expect([await late.client.add('likes'), await late.client.value('likes')]).toEqual([101, 101]);
  });
});

test('a server whose last entry is in a lane that has become idle notices that later entries have been deleted', async () => {
  const site = new EtcdSite();
  const [busy, late] = [await site.open({ minLogBytes: 1 }), await site.open()];
  await busy.client.add('likes');
  await late.client.value('likes');
  await late.client.add('likes');
  late.fate = () => 'no request';
  for (let n = 0; n < 50; n++) await busy.client.add('likes');
  late.fate = () => 'whole';
  expect(await late.client.value('likes')).toBe(52);
  expect(late.said.filter((line) => line.includes('gone back'))).toEqual([]);
});

test('a new server reads all of a lane that has more than a thousand entries', async () => {
  const site = new EtcdSite();
  const { client } = await site.open();
  for (let n = 0; n < 1100; n++) await client.add('likes');
  expect(await (await site.open()).client.value('likes')).toBe(1100);
});
