import { expect, test } from 'vitest';
import { nameFault } from '../../../src/common/crdt/names.ts';

test.each([
  ['one letter', 'a', undefined],
  ['256 bytes', 'é'.repeat(128), undefined],
  ['no characters', '', 'is empty'],
  ['257 letters', 'a'.repeat(257), 'is longer than 256 bytes'],
  ['86 characters of three bytes', '€'.repeat(86), 'is longer than 256 bytes'],
  ['a line break', 'a\nb', 'has control characters or halves of surrogate pairs'],
  ['half of a surrogate pair', '\uD83D', 'has control characters or halves of surrogate pairs'],
])('a name with %s is valid only if it has 1 to 256 bytes of printable UTF-8', (_, name, fault) => {
  expect(nameFault(name)).toBe(fault);
});
