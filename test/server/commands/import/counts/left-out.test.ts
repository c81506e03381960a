/** Tests that `import` warns about counts that it leaves out or joins, without stopping a script. */
import { describe, expect, test } from 'vitest';
import { countsOf, type ReadOptions } from '../../../../../src/server/commands/import/counts/counts.ts';
import { overcountWarningsOf } from './overcount-warnings.ts';

/** Returns the counts and the remarks of a file, and checks that it has no warning that a count may be too large. */
function read(file: string, options: ReadOptions): { counts: object; remarks: string } {
  const counts = countsOf(file, options);
  expect(overcountWarningsOf(counts)).toEqual([]);
  return { counts: Object.fromEntries(counts.byKey), remarks: counts.remarks.join('\n') };
}

describe('with --skip-empty, import', () => {
  const options = { skipEmpty: true, keyColumn: 'slug', countColumn: 'views' };

  test.each<[string, string, ReadOptions?]>([
    ['slug,views\ntea,60\n,900\n,40\nfog,\n', 'a count of 940 in 2 rows without a key. '],
    ['slug,views\ntea,60\n,"1,900"\n,n/a\n', 'a count of 1900 in 2 rows without a key. '],
    ['slug;views\ntea;60\n;1.900\n', 'a count of 1900 in 1 row', { thousands: 'point' }],
    [
      'slug;views\ntea;60\n;1.900\n;4\n',
      'a count of 4 in 2 rows without a key, plus unclear numbers such as "1.900"',
    ],
    ['slug,views\ntea,60\n,9007199254740991\n,2\n', 'a count of 9007199254740993 in'],
    ['[{"slug":"tea","views":60},{"slug":null,"views":900},{"views":40}]', 'a count of 940 in 2 rows'],
  ])('warns with the sum of the counts in the rows of %j that have no key', (file, warning, more) => {
    expect(read(file, { ...options, ...more })).toEqual({
      counts: { tea: 60 },
      remarks: expect.stringContaining(`warning: left out ${warning}`),
    });
  });

  test('counts each row without a key as 1 in its warning if it has --count-rows', () => {
    const { remarks } = read('slug,referrer\ntea,a\n,b\n,c\n', {
      skipEmpty: true,
      countRows: true,
      keyColumn: 'slug',
    });
    expect(remarks).toContain('left out a count of 2 in 2 rows');
  });

  test.each([',n/a', ',0', 'fog,'])('skips the row %j without a warning, because no count is lost', (row) => {
    expect(read(`slug,views\ntea,60\n${row}\n`, options)).toEqual({ counts: { tea: 60 }, remarks: '' });
  });

  test('does not let the decimal comma in a skipped row make another count ambiguous', () => {
    expect(read('slug,views\ntea,"1,352"\n,"7,0"\n', options).counts).toEqual({ tea: 1352 });
  });
});

describe('with --paths, import', () => {
  const options = { paths: true, prefix: 'views' };

  test.each([
    '/tags/c#',
    '/tags/c#/',
    '/tags/c#/2',
    '/tags/c#?page=2',
    'tags/c#',
    'https://example.org/tags/c#',
  ])('cuts %s off at the #, and warns that a # in a path has to be percent-encoded', (path) => {
    expect(read(`path,views\n/tags/c,300\n${path},40\n`, options)).toEqual({
      counts: { 'views/tags/c': 340 },
      remarks: expect.stringMatching(/warning: ".*c#.*" becomes the key "views\/tags\/c".* write %23/),
    });
  });

  test.each([
    '/#/about',
    '/app/#/about',
    '/#',
    '/tea#top',
    '/tea?from=feed#',
    'https://example.org#/about',
    '/tags/c%23',
  ])('does not warn about %s', (path) => expect(read(`path,views\n${path},300\n`, options).remarks).toBe(''));
});

test('import says to save a file as UTF-8 if a key has a letter that its --encoding lacks', () => {
  // Node.js decodes the Korean syllable 똠 to these two characters.
  expect(() => countsOf('path,views\n/\u008cc,3\n', { encoding: 'euc-kr' })).toThrow(
    'save the file as UTF-8',
  );
});
