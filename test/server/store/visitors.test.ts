/** Compares the compact table of visitors with a plain `Map`. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { HOUR_MS } from '../../../src/common/runtime/clock.ts';
import { fromShortEntries, visitEntry, visitorHash } from '../../../src/server/store/visit-entry.ts';
import { type VisitorLimits, Visitors } from '../../../src/server/store/visitors.ts';

/** The rules of `Visitors`, written in the most obvious way. */
class Model {
  readonly visits = new Map<string, { readonly isView: boolean; readonly hour: number }>();

  get keptSize(): number {
    return [...this.visits.values()].filter(({ isView }) => !isView).length;
  }

  trim(nowMs: number, { onceWindowMs = Infinity, maxVisitors = Infinity }: VisitorLimits): void {
    for (const [hash, { hour }] of this.visits)
      if ((hour + 1) * HOUR_MS + onceWindowMs <= nowMs) this.visits.delete(hash);
    while (this.visits.size > maxVisitors) {
      const views = [...this.visits].filter(([, { isView }]) => isView);
      if (views.length === 0) return;
      const oldest = Math.min(...views.map(([, { hour }]) => hour));
      for (const [hash, { hour }] of views) if (hour === oldest) this.visits.delete(hash);
    }
  }
}

/** Most hashes share a shard, so that it is rebuilt often. Some of those also share their first 48 bits, and so a slot. */
const HASHES = Array.from({ length: 300 }, (_, n) => {
  const hash = visitorHash('likes', `${n}`);
  if (n % 10 === 0) return hash;
  return n % 10 === 1 ? `AAAAAAAA${hash.slice(8)}` : `AA${hash.slice(2)}`;
});

const limits = fc.record({
  onceWindowMs: fc.integer({ min: 1, max: 12 * HOUR_MS }),
  maxVisitors: fc.integer({ min: 1, max: HASHES.length }),
});

const step = fc.record({
  laterMs: fc.nat(2 * HOUR_MS),
  isView: fc.boolean(),
  hashes: fc.array(fc.constantFrom(...HASHES), { maxLength: 60, size: 'max' }),
  newLimits: fc.oneof({ weight: 8, arbitrary: fc.constant(undefined) }, limits),
  isReloaded: fc.nat(5).map((n) => n === 0),
});

function loaded(entries: Iterable<string>, present: VisitorLimits): Visitors {
  const visitors = new Visitors(present);
  for (const some of entries) visitors.add(some);
  return visitors;
}

test('the table remembers the same visitors as a Map, and its entries show the moment at which they were requested', () => {
  const property = fc.property(limits, fc.array(step, { maxLength: 25, size: 'max' }), (first, steps) => {
    const model = new Model();
    let [visitors, present, nowMs] = [new Visitors(first), first, 0];
    const knownTo = (some: Visitors, atMs: number): string =>
      HASHES.filter((hash) => some.has(hash, atMs)).join();
    const checks: (() => void)[] = [];
    for (const { laterMs, isView, hashes, newLimits = present, isReloaded } of steps) {
      nowMs += laterMs;
      present = newLimits;
      if (isReloaded) visitors = loaded(visitors.entries(7), present);
      visitors.setLimits(present);
      model.trim(nowMs, present);
      const added = [...new Set(hashes)].filter((hash) => !visitors.has(hash, nowMs));
      visitors.trim(nowMs);
      visitors.add(added.map((hash) => visitors.entryOf(hash, isView, nowMs)).join(''));
      visitors.trim(nowMs);
      for (const hash of hashes)
        if (!model.visits.has(hash)) model.visits.set(hash, { isView, hour: Math.floor(nowMs / HOUR_MS) });
      model.trim(nowMs, present);
      const expected = HASHES.filter((hash) => model.visits.has(hash)).join();
      expect(knownTo(visitors, nowMs)).toBe(expected);
      expect([visitors.size, visitors.keptSize]).toEqual([model.visits.size, model.keptSize]);
      const entries = visitors.entries(7);
      checks.push(() => expect(knownTo(loaded(entries, {}), 0)).toBe(expected));
    }
    for (const check of checks) check();
  });
  fc.assert(property, { seed: 1, numRuns: 60 });
});

test('the table keeps the latest of several visits with one hash, in whichever order a log has them', () => {
  const visit = fc.tuple(fc.constantFrom(...HASHES.slice(0, 40)), fc.nat(9));
  const property = fc.property(
    fc.array(visit, { maxLength: 200, size: 'max' }),
    fc.nat(9),
    (visits, endHour) => {
      const visitors = loaded([visits.map(([hash, hour]) => visitEntry(hash, false, hour)).join('')], {
        onceWindowMs: 10 * HOUR_MS,
      });
      visitors.endAt(endHour * HOUR_MS);
      for (let fromHour = 0; fromHour <= 10; fromHour++) {
        const left = visits.filter(([, hour]) => Math.min(hour, endHour) >= fromHour).map(([hash]) => hash);
        const known = HASHES.filter((hash) => visitors.has(hash, (10 + fromHour) * HOUR_MS));
        expect(new Set(known)).toEqual(new Set(left));
        expect(visitors.size).toBe(known.length);
      }
    },
  );
  fc.assert(property, { seed: 1, numRuns: 40 });
});

test('hashes that differ in any one of their 72 bits are different visitors', () => {
  const hash = visitorHash('likes', 'ann');
  const visitors = loaded([visitEntry(hash, false, 0)], {});
  const others = Array.from({ length: 72 }, (_, bit) => {
    const bytes = Buffer.from(hash, 'base64');
    bytes.writeUInt8(bytes.readUInt8(bit >> 3) ^ (1 << (bit % 8)), bit >> 3);
    return bytes.toString('base64');
  });
  expect([hash, ...others].filter((each) => visitors.has(each, 0))).toEqual([hash]);
});

test.each([
  { group: 'Ab', keptSize: 1 },
  { group: '  ', keptSize: 1 },
  { group: '', keptSize: 1 },
  { group: '--', keptSize: 0 },
])('a short hash in the group $group matches its visitor until it expires', ({ group, keptSize }) => {
  const hash = visitorHash('likes', 'ann');
  const entries = fromShortEntries(`${group}${hash.slice(0, 8)}0010`, group === '' ? 0 : 2);
  const visitors = loaded(loaded([entries], {}).entries(7), { onceWindowMs: HOUR_MS });
  expect([visitors.size, visitors.keptSize]).toEqual([1, keptSize]);
  expect([38 * HOUR_MS - 1, 38 * HOUR_MS].map((nowMs) => visitors.has(hash, nowMs))).toEqual([true, false]);
});
