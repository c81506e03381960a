/** Tests `Counters` with many counters. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { incremented, nodesOf, zero } from '../../../src/common/crdt/counter-state.ts';
import { firstIdentity } from '../../../src/common/crdt/replica-id.ts';
import { Counters } from '../../../src/server/store/counters.ts';

describe('100,000 counters that each have two restored totals and one increment', () => {
  const identity = firstIdentity('node-1');
  const COUNTERS = 100_000;
  function filled(): Counters {
    const counters = new Counters();
    for (let n = 0; n < COUNTERS; n++) {
      const key = `key-${n}`;
      counters.restore(
        identity,
        new Map([
          [
            key,
            new Map([
              ['a', n + 1],
              ['b', 2],
            ]),
          ],
        ]),
      );
      counters.set(key, incremented(identity, counters.get(key) ?? zero, 3) ?? zero);
    }
    return counters;
  }

  test('keep all three totals, even after many other counters have changed', () => {
    const counters = filled();
    for (const n of [0, 1, COUNTERS / 2, COUNTERS - 1]) {
      const counter = counters.get(`key-${n}`) ?? zero;
      expect(Object.fromEntries(nodesOf(identity, counter))).toEqual({ a: n + 1, b: 2, 'node-1': 3 });
      expect([counter.own, counter.value]).toEqual([3, n + 6]);
    }
  });

  test('use less than 220 bytes of heap each', () => {
    setFlagsFromString('--expose-gc');
    const heapBytes = (): number => (runInNewContext('gc()'), process.memoryUsage().heapUsed);
    const before = heapBytes();
    const counters = filled();
    expect((heapBytes() - before) / counters.size).toBeLessThan(220);
  });
});
