import * as fc from 'fast-check';
import { DecodeError } from '../../../../src/common/runtime/decode.ts';
import { expect, test } from 'vitest';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { packIntegers } from '../../../../src/server/store/packed-integers.ts';
import {
  FORMAT,
  type LogRecord,
  type Snapshot,
  decodeRecord,
  encodeRecord,
} from '../../../../src/server/store/disk/record.ts';

/** Strings that include lone surrogates, names of `Object` properties, and characters that JSON must escape. */
const text = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 5 }),
  fc.constantFrom('__proto__', 'constructor', '', '\0', '"', '\\', '\uD800', '10', '9'),
);
const total = fc.oneof(fc.nat(9), fc.maxSafeNat());

const mapOf = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<Map<string, T>> =>
  fc.array(fc.tuple(text, value), { maxLength: 4 }).map((entries) => new Map(entries));

const totals = mapOf(mapOf(total));
const snapshot: fc.Arbitrary<Snapshot> = fc.record({
  logFrom: total,
  slices: fc.array(fc.tuple(total, total), { maxLength: 3 }),
});

const record: fc.Arbitrary<LogRecord> = fc.record(
  {
    segment: fc.record(
      {
        format: fc.constant(FORMAT),
        number: total,
        file: text,
        directory: text,
        after: fc.record({ bytes: total, crc32: total }),
        snapshots: fc.array(snapshot, { maxLength: 2 }),
      },
      { requiredKeys: ['format', 'number', 'file', 'snapshots'] },
    ),
    identity: fc.record({
      nodeId: text,
      suffix: total,
      earlier: mapOf(fc.array(text).map((keys) => new Set(keys))),
    }),
    outgrown: fc.array(fc.tuple(text, text), { minLength: 1 }),
    totals: totals.filter((some) => some.size > 0),
    idempotencyRecords: mapOf(
      fc.record({
        fingerprint: text,
        timeMs: total,
        values: fc.array(total, { maxLength: 5 }).map(packIntegers),
      }),
    ).filter((some) => some.size > 0),
    snapshot,
    isContinued: fc.constant(true),
    timeMs: total,
  },
  { requiredKeys: [] },
);

test('decoding an encoded log record returns the original record, whatever strings it contains', () => {
  fc.assert(
    fc.property(record, (written) => {
      expect(decodeRecord(Buffer.from(encodeRecord(written)))).toEqual(written);
    }),
  );
});

test('an encoded log record is one line of JSON without zero bytes', () => {
  fc.assert(
    fc.property(record, (written) => {
      const encoded = encodeRecord(written);
      expect(typeof parseJson(encoded)).toBe('object');
      expect(encoded).not.toMatch(/[\n\0]/);
      expect(Buffer.from(encoded).toString()).toBe(encoded);
    }),
  );
});

test.each([
  '[]',
  'null',
  '3',
  '{"totals":3}',
  '{"totals":{"a":{"n":-1}}}',
  '{"totals":{"a":{"n":0.5}}}',
  '{"totals":{"a":{"n":"1"}}}',
  '{"totals":{"a":{"n":9007199254740992}}}',
  '{"answers":{"a":["f",1]}}',
  '{"answers":{"a":{"fingerprint":"f"}}}',
  '{"identity":{"node_id":1,"incarnation":1,"counted":{}}}',
  '{"snapshot":{"logFrom":1,"slices":[1]}}',
  '{"snapshot":{"slices":[]}}',
  '{"segment":{"format":1,"number":1,"snapshots":[]}}',
])('decoding %s as a log record throws a DecodeError', (encoded) => {
  expect(() => decodeRecord(Buffer.from(encoded))).toThrow(DecodeError);
});

test('decoding a segment head in a newer format fails with a message that says to use a newer version', () => {
  const encoded = '{"segment":{"format":4,"number":1,"file":"f","snapshots":[]}}';
  expect(() => decodeRecord(Buffer.from(encoded))).toThrow(
    'it has format 4, but this version only reads formats up to 3: use a newer version of g-counter',
  );
});
