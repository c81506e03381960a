import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  bytesOfRecord,
  hasCountedFrom,
  type IdempotencyRecord,
  IdempotencyRecords,
  valuesAfterEach,
  valuesToKeep,
} from '../../../src/server/store/idempotency.ts';
import { packIntegers } from '../../../src/server/store/packed-integers.ts';

const record = (timeMs: number, value = 1): IdempotencyRecord => ({
  fingerprint: 'f',
  values: packIntegers([value]),
  timeMs,
});

const recordsWith = (times: Record<string, number>, maxIdempotencyRecords = 10): IdempotencyRecords => {
  const records = new IdempotencyRecords({ windowMs: 100, maxIdempotencyRecords });
  for (const [id, timeMs] of Object.entries(times)) records.set(id, record(timeMs));
  return records;
};

test('a record that replaces one with the same id becomes the newest record', () => {
  const records = recordsWith({ a: 1000, b: 1001 }, 2);
  records.set('a', record(1050, 2));
  expect(records.size).toBe(2);
  expect(records.get('a', 1149)).toEqual(record(1050, 2));
  expect(records.ids()).toEqual(['b', 'a']);
  expect(records.hasRoomFor(1, 1101)).toBe(true);
});

test('after any sequence of new, replaced and expired records, exactly those within their window are kept', () => {
  const step = fc.tuple(fc.constantFrom('a', 'b', 'c', 'd'), fc.nat(60), fc.boolean());
  const property = fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
    const records = recordsWith({});
    const times = new Map<string, number>();
    let nowMs = 0;
    for (const [id, laterMs, isSorted] of steps) {
      nowMs += laterMs;
      records.set(id, record(nowMs));
      times.set(id, nowMs);
      if (isSorted) records.sort(nowMs);
      else records.dropExpired(nowMs);
      const fresh = [...times].filter(([, timeMs]) => nowMs - timeMs < 100).map(([each]) => each);
      if (records.ids().toSorted().join() !== fresh.toSorted().join()) return false;
    }
    return true;
  });
  expect(fc.check(property).counterexample).toBeNull();
});

test('a record says which increments of a batch with visitors have counted', () => {
  const increments = [
    { key: 'a', amount: 1 },
    { key: 'a', amount: 1, once: 'ann' },
  ];
  expect(hasCountedFrom(increments, valuesToKeep(increments, [5, 5], [true, false]))).toEqual([true, false]);
  expect(hasCountedFrom(increments, packIntegers([5, 5]))).toBeUndefined();
});

test('get does not return a record whose idempotency window has passed', () => {
  const records = recordsWith({ a: 1000, b: 1001, c: 1002 });
  expect(['a', 'b', 'c'].map((id) => records.get(id, 1101))).toEqual([undefined, undefined, record(1002)]);
});

test('the oldest record expires first and frees its room, even if the records were restored from the log out of order', () => {
  const records = recordsWith({}, 2);
  records.restore('late', record(1050), 1);
  records.restore('early', record(1000), 1);
  records.sort(1051);
  expect(records.hasRoomFor(1, 1101)).toBe(true);
  expect(records.hasRoomFor(2, 1150)).toBe(true);
});

test('if two records with the same id are restored from the log, the record with the later time is kept', () => {
  const records = recordsWith({});
  records.restore('a', record(1050, 2), 1);
  records.restore('a', record(1000, 1), 2);
  expect(records.get('a', 1051)).toEqual(record(1050, 2));
});

test('restoring a record drops an earlier record of its client only if the window of the earlier record has passed', () => {
  const idsAfter = (laterMs: number): string[] => {
    const records = recordsWith({});
    records.restore('c;n=1;done=0', record(1000), 1);
    records.restore('c;n=2;done=0', record(1000 + laterMs), 1);
    return records.ids();
  };
  expect(idsAfter(99)).toEqual(['c;n=1;done=0', 'c;n=2;done=0']);
  expect(idsAfter(100)).toEqual(['c;n=2;done=0']);
});

test('the size of the records counts until the newest record has expired, and not only until the oldest has', () => {
  const records = recordsWith({ a: 1000, b: 1050 });
  const bytes = bytesOfRecord('a', record(1000)) + bytesOfRecord('b', record(1050)) + 2 * 30;
  expect([1099, 1100, 1149, 1150].map((nowMs) => records.bytesAt(nowMs, 30))).toEqual([
    bytes,
    bytes,
    bytes,
    0,
  ]);
});

test('__proto__ and constructor are ordinary idempotency keys', () => {
  const records = recordsWith({});
  expect(records.get('constructor', 0)).toBeUndefined();
  records.set('__proto__', record(0));
  expect(records.get('__proto__', 0)).toEqual(record(0));
});

test('the total size of the records is limited, and no record is dropped to make room before its window has passed', () => {
  const records = recordsWith({}, 1000);
  const large = { ...record(1000), fingerprint: 'x'.repeat(2 ** 20) };
  let count = 0;
  while (records.hasRoomFor(1, 1000)) records.set(`id-${++count}`, large);
  expect(count).toBe(32);
  expect(records.hasRoomFor(1, 1099)).toBe(false);
  expect(records.get('id-1', 1099)).toEqual(large);
  expect(records.hasRoomFor(1, 1100)).toBe(true);
  expect(records.size).toBe(0);
});

test('the size limit counts bytes that are about to be added, but not the bytes of replaced records', () => {
  const records = recordsWith({});
  const half = { ...record(1000), fingerprint: 'x'.repeat(2 ** 24) };
  for (let count = 0; count < 5; count++) records.set('a', half);
  expect(records.hasRoomFor(1, 1000, 2 ** 24 - 100)).toBe(true);
  expect(records.hasRoomFor(1, 1000, 2 ** 24)).toBe(false);
});

test('the records of numbered requests are dropped once their client marks them as done, and late copies are not stored', () => {
  const records = recordsWith({ 'c;n=1;done=0': 1000, 'c;n=3;done=1': 1000, 'c;n=2;done=1': 1000 });
  expect(records.ids()).toEqual(['c;n=3;done=1', 'c;n=2;done=1']);
  expect(['c;n=1;done=0', 'c;n=2;done=1', 'd;n=1;done=0'].map((id) => records.isDone(id))).toEqual([
    true,
    false,
    false,
  ]);
  records.set('c;n=4;done=3', record(1001));
  expect(records.ids()).toEqual(['c;n=4;done=3']);
  records.set('c;n=2;done=1', record(1002));
  expect(records.ids()).toEqual(['c;n=4;done=3']);
});

test('a client that numbers its requests is forgotten, with its done number, when all its records have expired', () => {
  const records = recordsWith({ 'c;n=1;done=0': 1000, 'c;n=2;done=1': 1000 });
  records.dropExpired(1100);
  expect([records.size, records.isDone('c;n=1;done=0')]).toEqual([0, false]);
});

test.each(['c;n=1;done=1', 'c;n=2', 'n=2;done=1', 'c;n=x;done=0', 'c;n=2;done=1;'])(
  'the malformed numbered key %s is an ordinary idempotency key, which marks no request as done',
  (id) => {
    const records = recordsWith({ 'c;n=1;done=0': 1000, [id]: 1000 });
    expect(records.size).toBe(2);
  },
);

test('the record of a batch keeps only the last value of each counter, from which the value after each increment is rebuilt', () => {
  const increments = ['a', 'b', 'a', 'a', 'c'].map((key, at) => ({ key, amount: 10 ** at }));
  const values = [1, 1010, 101, 1101, 10_000];
  const kept = valuesToKeep(increments, values);
  expect(kept).toBe(packIntegers([1101, 1010, 10_000]));
  expect(valuesAfterEach(increments, kept)).toEqual(values);
  expect(valuesAfterEach(increments, packIntegers(values))).toEqual(values);
});

test('the values of a batch of 5,400 increments of one counter are stored in less than 10 bytes, and can be rebuilt', () => {
  const increments = Array.from({ length: 5400 }, () => ({ key: 'h', amount: 1 }));
  const values = increments.map((_, at) => 10 ** 15 + at);
  expect(valuesToKeep(increments, values).length).toBeLessThan(10);
  expect(valuesAfterEach(increments, valuesToKeep(increments, values))).toEqual(values);
});
