/** Opens data directories that an earlier version wrote, both as originals and as copies, with all their counts. */
import { describe, expect, test } from 'vitest';
import { nodesOf } from '../../../../src/common/crdt/counter-state.ts';
import { copyOf, expectedOf, type FixtureName, originalOf } from './directory-7c94479.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const names: readonly FixtureName[] = ['lone', 'member'];
const ways = { original: originalOf, copy: copyOf };
const cases = names.flatMap((name) => Object.entries(ways).map(([way, open]) => [name, way, open] as const));

const shown = ({ store }: SimDiskStore): unknown[] =>
  [...store.counters.list('')].map((counter) => ({
    key: counter.key,
    value: counter.value,
    nodes: nodesOf(store.identity, counter),
    lowerBound: counter.lowerBound,
  }));

describe.each(cases)(
  'the data directory "%s" from an earlier version (7c94479), opened as the %s,',
  (name, way, open) => {
    const { counters, retries } = expectedOf(name);
    const sorted = counters.toSorted((a, b) => (a.key < b.key ? -1 : 1));

    test('has every counter with all its totals, and causes a warning only if it is a copy', async () => {
      const sim = await SimDiskStore.begin(open(name));
      expect(shown(sim)).toEqual(sorted);
      const warning = expect.stringContaining('is a copy or was restored from one');
      expect(sim.warnings).toEqual(way === 'copy' ? [warning] : []);
    });

    test('answers every retry with its original response, without counting again', async () => {
      const sim = await SimDiskStore.begin(open(name));
      for (const { increments, idempotency, values } of retries) {
        expect(await sim.run(sim.store.increment(increments, idempotency))).toMatchObject({ values });
      }
      expect(shown(sim)).toEqual(sorted);
    });

    test('keeps all counters and idempotency records after this version has written to it and restarted', async () => {
      const sim = await SimDiskStore.begin(open(name));
      await sim.pass(2000);
      await sim.run(sim.add('one more', 7));
      await sim.run(sim.store.close());
      const next = await SimDiskStore.begin(sim.files);
      expect(next.value('one more')).toBe(7);
      expect(shown(next).filter((counter) => !Object.values(Object(counter)).includes('one more'))).toEqual(
        sorted,
      );
      for (const { increments, idempotency, values } of retries) {
        expect(await next.run(next.store.increment(increments, idempotency))).toMatchObject({ values });
      }
    });

    test(`counts new increments under ${way === 'copy' ? 'a new replica id' : 'its existing replica id'}`, async () => {
      const sim = await SimDiskStore.begin(open(name));
      const before = sim.nodes('likes');
      await sim.run(sim.add('likes', 1000));
      const after = Object.entries(sim.nodes('likes')).filter(([node, total]) => before[node] !== total);
      expect(after).toHaveLength(1);
      expect(before[after[0]?.[0] ?? ''] === undefined).toBe(way === 'copy');
    });
  },
);
