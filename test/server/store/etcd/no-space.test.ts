import { expect, test } from 'vitest';
import { openEtcdStore } from '../../../support/etcd/etcd-store.ts';
import { modelUnderTest } from '../../../support/etcd/etcd-under-test.ts';

test('when etcd runs out of space, exactly the acknowledged increments count, and counting resumes once space is freed', async () => {
  const underTest = modelUnderTest({ quotaBytes: 50_000 });
  const store = await openEtcdStore({
    etcd: underTest.etcd,
    endpoints: [underTest.endpoint],
    minLogBytes: 10_000,
  });
  let acknowledged = 0;
  /** Increments the counter. Resolves with the error if the store refuses, and with undefined otherwise. */
  const add = async (amount: number): Promise<unknown> => {
    const error = await store.increment([{ key: 'likes', amount }]).then(
      () => undefined,
      (refusal: unknown) => refusal,
    );
    if (error === undefined) acknowledged += amount;
    return error;
  };
  // etcd applies the first write that exceeds its quota, although it returns an error for that write.
  let first: unknown;
  for (let amount = 1; first === undefined; amount++) first = await add(amount);
  for (const error of [first, await add(1), await add(1)]) expect(error).toMatchObject({ code: 'no_space' });
  expect((await store.read('likes')).value).toBe(acknowledged);

  const { revision } = await underTest.etcd.txn('', { compare: [], success: [], failure: [] }, 0);
  await underTest.compact(revision);
  await underTest.defragment();
  await underTest.disarm();
  for (let amount = 1; amount <= 5; amount++) expect(await add(amount)).toBeUndefined();
  expect((await store.read('likes')).value).toBe(acknowledged);
});
