import { describe, expect, test } from 'vitest';
import {
  as,
  type Codec,
  codec,
  encode,
  exact,
  listOf,
  mapOf,
  nullable,
  object,
  oneOf,
  optional,
  pairOf,
  wordOf,
} from '../../../src/common/runtime/codec.ts';
import { boolean, DecodeError, integer, text } from '../../../src/common/runtime/decode.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';

/** A codec whose output differs from that of `JSON.stringify`: it writes a number as a hexadecimal string. */
const hex = codec(
  (json) => Number.parseInt(text(json), 16),
  (value) => `"${value.toString(16)}"`,
);
const shape = oneOf('shape', {
  circle: { type: 'round', radius: integer },
  line: { ends: pairOf(integer, hex), type: 'line' },
});

/** Returns the JSON that a value encodes to, and the value that this JSON decodes to. */
const bothWays = <T>(of: Codec<T>, value: T): readonly [string, T] => {
  const json = encode(of, value);
  return [json, of(parseJson(json))];
};

describe('a round trip through a codec', () => {
  test('writes the members of an object in the declared order, and under their declared JSON names', () => {
    const format = object({ a: text, b: as('B', integer), c: as('C', hex) });
    const value = { c: 10, b: 2, a: '"' };
    expect(bothWays(format, value)).toEqual([String.raw`{"a":"\"","B":2,"C":"a"}`, value]);
  });

  test('omits optional members that are missing or are empty lists', () => {
    const format = object({ a: optional(integer), b: optional(hex), c: as('C', optional(listOf(text))) });
    expect(bothWays(format, {})).toEqual(['{}', {}]);
    expect(bothWays(format, { b: 0, c: [] })).toEqual(['{"b":"0"}', { b: 0 }]);
    expect(bothWays(format, { a: 0, c: [''] })).toEqual(['{"a":0,"C":[""]}', { a: 0, c: [''] }]);
  });

  test('preserves lists, maps and null', () => {
    const list = [10, null];
    expect(bothWays(listOf(nullable(hex)), list)).toEqual(['["a",null]', list]);
    const map = new Map([
      ['b', 10],
      ['1', 11],
      ['__proto__', 12],
    ]);
    expect(bothWays(mapOf(text, hex), map)).toEqual(['{"b":"a","1":"b","__proto__":"c"}', map]);
  });

  test('preserves the variants of oneOf and the words of wordOf, even if their JSON names differ from those in the code', () => {
    const circle = { type: 'circle', radius: 3 } as const;
    expect(bothWays(shape, circle)).toEqual(['{"type":"round","radius":3}', circle]);
    const line = { type: 'line', ends: [1, 10] } as const;
    expect(bothWays(shape, line)).toEqual(['{"ends":[1,"a"],"type":"line"}', line]);
    expect(bothWays(wordOf('answer', { yes: 'y', no: 'n' }), 'no')).toEqual(['"n"', 'no']);
  });
});

test('object ignores unknown members, while exact rejects them unless they are listed as allowed', () => {
  const members = { a: boolean };
  expect(object(members)({ a: true, b: 1 })).toEqual({ a: true });
  expect(exact('it', members, ['b'])({ a: true, b: 1 })).toEqual({ a: true });
  expect(() => exact('it', members)({ a: true, b: 1 })).toThrow('it has an unknown member "b"');
});

test.each<readonly [Codec<unknown>, unknown, string]>([
  [object({ a: text }), {}, 'not a string'],
  [object({ a: text }), [], 'not an object'],
  [exact('it', { a: as('A', text) }), { a: '' }, 'it lacks the member "A"'],
  [listOf(text, 1), ['', ''], 'more than 1 elements'],
  [pairOf(text, text), [''], 'not a string'],
  [pairOf(text, text), ['', '', ''], 'more than 2 elements'],
  [mapOf(text, text, 0), { a: '' }, 'more than 0 members'],
  [wordOf('answer', { yes: 'y' }), 'yes', 'there is no such answer'],
  [shape, { type: 'circle', radius: 3 }, 'there is no such shape'],
  [shape, { type: 'constructor' }, 'there is no such shape'],
  [shape, null, 'there is no such shape'],
  [shape, { type: 'round' }, 'a shape lacks the member "radius"'],
])(
  'a codec rejects JSON of the wrong shape with a DecodeError that gives the reason (case %#)',
  (of, json, message) => {
    expect(() => of(json)).toThrow(new DecodeError(message));
  },
);
