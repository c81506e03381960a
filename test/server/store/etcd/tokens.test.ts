/** On etcd, a retry with another token counts once. */
import { expect, test } from 'vitest';
import { EtcdSite, type SiteServer } from '../../../support/etcd/etcd-site.ts';

const add = async ({ client, store }: SiteServer, owner: string): Promise<unknown> => {
  const idempotency = { id: `${owner}\torder-17`, fingerprint: 'same', isRival: () => false };
  return (await client.run(store.increment([{ key: 'a', amount: 1 }], idempotency))).values;
};

test('a retry with another token counts once, also at a server that has not read the first attempt yet', async () => {
  const site = new EtcdSite();
  const [one, other] = [await site.open(), await site.open()];
  expect([await add(one, 'old'), await add(other, 'new')]).toEqual([[1], [1]]);
});

test('a retry gets its answer while etcd is away, if the server knows it', async () => {
  const server = await new EtcdSite().open();
  await add(server, 'old');
  server.fate = () => 'no request';
  expect(await add(server, 'new')).toEqual([1]);
});
