/** Tests the services other than seq-kv and lin-kv. */
import { expect, test } from 'vitest';
import { services } from '../../../src/workbench/run/services.ts';
import { streams } from '../../../src/common/sim/random.ts';

const service = (name: string, seed = 1) => {
  const found = services(streams(seed), 'random')[name];
  if (found === undefined) throw new Error(`there is no ${name}`);
  return found;
};

test('the workbench provides the same four services as Maelstrom', () => {
  expect(Object.keys(services(streams(1), 'random')).toSorted()).toEqual([
    'lin-kv',
    'lin-tso',
    'lww-kv',
    'seq-kv',
  ]);
});

test('lin-tso returns consecutive integers from 0, and ignores other requests', () => {
  const oracle = service('lin-tso');
  expect([1, 2, 3].map(() => oracle.handle('n0', { type: 'ts' }))).toEqual(
    [0, 1, 2].map((ts) => ({ type: 'ts_ok', ts })),
  );
  expect(oracle.handle('n0', { type: 'read', key: 'x' })).toBeUndefined();
});

test('a read from lww-kv may miss a recent write, but eventually sees it', () => {
  const found: unknown[] = [];
  for (let seed = 1; seed <= 100; seed++) {
    const kv = service('lww-kv', seed);
    expect(kv.handle('n0', { type: 'write', key: 'x', value: 1 })).toEqual({ type: 'write_ok' });
    found.push(kv.handle('n0', { type: 'read', key: 'x' })?.['value']);
    for (let i = 0; i < 50; i++) kv.handle('n0', { type: 'read', key: 'y' });
    expect(kv.handle('n0', { type: 'read', key: 'x' })).toEqual({ type: 'read_ok', value: 1 });
  }
  // A read sees the write if the replicas have merged, or if one replica serves both: 1/4 + 3/4 · 1/2.
  const share = found.filter((value) => value === 1).length / found.length;
  expect(share).toBeGreaterThan(0.5);
  expect(share).toBeLessThan(0.75);
});

test('once the replicas of lww-kv have converged, every read returns the latest of a series of writes', () => {
  for (let seed = 1; seed <= 100; seed++) {
    const kv = service('lww-kv', seed);
    const read = () => kv.handle('n0', { type: 'read', key: 'x' })?.['value'];
    for (const value of [1, 2, 3]) {
      kv.handle('n0', { type: 'write', key: 'x', value });
      // Other requests give the replicas time to merge.
      for (let i = 0; i < 50; i++) kv.handle('n0', { type: 'read', key: 'y' });
      expect([read(), read(), read(), read()]).toEqual([value, value, value, value]);
    }
  }
});

test('a cas on lww-kv compares with the stored value, and ignores create_if_not_exists', () => {
  const kv = service('lww-kv');
  const cas = (from: unknown, to: unknown) =>
    kv.handle('n0', { type: 'cas', key: 'x', from, to, create_if_not_exists: true });
  expect(cas(0, 1)).toMatchObject({ type: 'error', code: 20 });
  for (let i = 0; i < 10; i++) kv.handle('n0', { type: 'write', key: 'x', value: i });
  for (let i = 0; i < 50; i++) kv.handle('n0', { type: 'read', key: 'y' });
  expect(cas(4, 5)).toMatchObject({ type: 'error', code: 22 });
  expect(cas(9, 10)).toEqual({ type: 'cas_ok' });
});
