import { expect, test } from 'vitest';
import { DecodeError } from '../../../src/common/runtime/decode.ts';
import { fileText } from '../../../src/common/runtime/file-text.ts';

const TEXT = 'thé 🍵\r\n';
const inUtf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le');

test.each([
  ['UTF-8', Buffer.from(TEXT)],
  ['UTF-8 with a byte order mark', Buffer.from(`\ufeff${TEXT}`)],
  ['little-endian UTF-16 with a byte order mark', inUtf16(TEXT)],
  ['big-endian UTF-16 with a byte order mark', inUtf16(TEXT).swap16()],
])('a file in %s is decoded to its text, without the mark', (_, bytes) => {
  expect(fileText(bytes)).toBe(TEXT);
});

test.each([
  ['Latin-1', Buffer.from('thé', 'latin1'), 'UTF-8'],
  ['UTF-16 that ends within a code unit', inUtf16(TEXT).subarray(0, -1), 'UTF-16LE'],
  ['UTF-16 with half of a surrogate pair', inUtf16('a\ud83cb'), 'UTF-16LE'],
])('a file in %s is refused, and no character is replaced', (_, bytes, encoding) => {
  expect(() => fileText(bytes)).toThrow(new DecodeError(`is not ${encoding}: save it as UTF-8`));
});

test('a named encoding only applies to a file without a byte order mark', () => {
  expect(fileText(Buffer.from('80e9', 'hex'), 'windows-1252')).toBe('€é');
  expect(fileText(Buffer.from(`\ufeff${TEXT}`), 'windows-1252')).toBe(TEXT);
  expect(fileText(inUtf16(TEXT), 'windows-1252')).toBe(TEXT);
});
