import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Totals } from '../../../src/common/crdt/counter-state.ts';
import { encodeTotals } from '../../../src/common/crdt/encode.ts';
import { DecodeError, decodeJson } from '../../../src/common/runtime/decode.ts';
import {
  decodeTotals,
  decodeWithTotals,
  scanTotals,
  totalsFrom,
} from '../../../src/server/store/decode-totals.ts';
import { snapshotSlices } from '../../../src/server/store/disk/snapshot.ts';

const seed = Number(process.env['FUZZ_SEED'] ?? 1);

const name = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 5 }),
  fc.constantFrom('__proto__', '', 'node-1', 'zähler', '鍵', '"', '\\', '\\"', '\n', '\0', '\uD800', '10'),
);
const total = fc.oneof(fc.nat(9), fc.maxSafeNat(), fc.constant(Number.MAX_SAFE_INTEGER));
const mapOf = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<Map<string, T>> =>
  fc.array(fc.tuple(name, value), { maxLength: 20 }).map((entries) => new Map(entries));
const totals: fc.Arbitrary<Totals> = mapOf(mapOf(total));

const written = fc.constantFrom(encodeTotals, (some: Totals) => [...snapshotSlices(some)].join(''));

/** Returns the result of `read`, or the message of the DecodeError that it throws. */
function outcomeOf(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    if (error instanceof DecodeError) return error.message;
    throw error;
  }
}

test('the fast scanner reads all totals that the encoders write, whatever their keys, without falling back to JSON.parse', () => {
  fc.assert(
    fc.property(totals, written, fc.constantFrom('', '}', ',"timeMs":1}'), (some, write, rest) => {
      expect(scanTotals(Buffer.from(write(some) + rest))).toEqual({ totals: some, rest });
    }),
    { seed },
  );
});

/** Text to insert into encoded totals. Some of it makes the JSON invalid, and some only changes its spelling. */
const TOKENS = ['{', '}', '[', ']', '"', ',', ':', '-', '.', '.0', '.5', 'e1', '0', '00', 'null', '"":1,'];
const SPACES = [' ', '\t', '\r\n', '\v', '\u00a0', '\u2028', '\ufeff', '\u007f'];
const ESCAPES = ['\\', String.raw`\/`, String.raw`\x`, String.raw`\u0061`, String.raw`\ud83d`];

test('decodeTotals gives the same result or error message as JSON parsing for randomly mutated input', () => {
  const added = fc.oneof(
    fc.constantFrom(...TOKENS, ...SPACES, ...ESCAPES).map((text) => Buffer.from(text)),
    fc.uint8Array({ minLength: 1, maxLength: 2 }).map((bytes) => Buffer.from(bytes)),
  );
  const change = fc.record({ at: fc.nat(), removed: fc.nat(3), added });
  let [read, refused] = [0, 0];
  fc.assert(
    fc.property(totals, written, fc.array(change, { maxLength: 3 }), (some, write, changes) => {
      const bytes = changes.reduce(
        (before, { at, removed, added: instead }) => {
          const start = at % before.length;
          return Buffer.concat([before.subarray(0, start), instead, before.subarray(start + removed)]);
        },
        Buffer.from(write(some)),
      );
      const expected = outcomeOf(() => totalsFrom(decodeJson(bytes.toString())));
      expect(outcomeOf(() => decodeTotals(bytes))).toEqual(expected);
      if (typeof expected === 'string') refused++;
      else read++;
    }),
    { seed, numRuns: 1000 },
  );
  expect(Math.min(read, refused)).toBeGreaterThan(100);
});

test('decodeWithTotals agrees with JSON parsing when other fields, a duplicate "totals" field or a syntax error follow the totals', () => {
  const before = '{"totals":';
  const rests = [
    '}',
    ' , "timeMs" : 1 } ',
    String.raw`,"answers":{"\"id\"":["totals"]}}`,
    ',"totals":{"again":{"node-1":1}}}',
    String.raw`,"t\u006ftals":{}}`,
    ',"totals":0}',
    ',}',
    '',
  ];
  const entriesOf = (text: string): unknown => {
    const { json, totals: scanned } = decodeWithTotals(Buffer.from(text), before);
    const { totals: left, ...others } = Object(json);
    return [scanned ?? totalsFrom(left), others];
  };
  fc.assert(
    fc.property(totals, fc.constantFrom(...rests), (some, rest) => {
      const text = before + encodeTotals(some) + rest;
      const expected = outcomeOf(() => {
        const { totals: all, ...others } = Object(decodeJson(text));
        return [totalsFrom(all), others];
      });
      expect(outcomeOf(() => entriesOf(text))).toEqual(expected);
    }),
    { seed },
  );
});
