/** Tests which sums of a file `import` shows in its preview. A sum of rows is also what makes a script need `--sum-rows`. */
import { describe, expect, test } from 'vitest';
import { countsOf, type ReadOptions } from '../../../../../src/server/commands/import/counts/counts.ts';
import type { Sum } from '../../../../../src/server/commands/import/counts/sums.ts';

const textOf = (sum: Sum | undefined): string | undefined => sum && `${sum.name}: ${sum.equation()}`;

describe('the sum of the rows of a key', () => {
  const sumIn = (file: string, options?: ReadOptions): string | undefined =>
    textOf(countsOf(file, options).largestSumOfRows);

  test.each<[string, string, ReadOptions?]>([
    ['two dates', 'date,page,views\n2026-01-01,tea,100\n2026-01-02,tea,130'],
    ['dates that import does not recognize', 'wann,page,views\ngestern,tea,100\nheute,tea,130'],
    ['a breakdown', 'page,country,views\ntea,DE,100\ntea,FR,130'],
    ['no other column', 'tea,100\ntea,130'],
    ['the same date twice', 'date,page,views\n2026-01-01,tea,100\n2026-01-01,tea,130'],
    ['spaces and quotes around the key', ' tea ,100\n"tea",130'],
    ['rows of 0 among the others', 'tea,0\ntea,100\ntea,0\ntea,130\ntea,0'],
    ['a row that --skip-empty leaves out', 'page,views\ntea,100\ntea,\ntea,130', { skipEmpty: true }],
    ['a larger count in a single row of another key', 'fog,900\ntea,100\ntea,130'],
    ['a smaller sum of more rows', 'fog,1\nfog,2\nfog,3\ntea,100\ntea,130\nink,4\nink,5'],
    ['a prefix for its keys', 'tea,100\ntea,130', { prefix: 'likes/' }],
    ['a third row that --paths gives the same counter', '/tea/,7\ntea,100\ntea,130', { paths: true }],
    ['a repeated member of a JSON object', '{"tea": 100, "fog": 1, "tea": 130}'],
    ['a repeated member below --table', '{"a": 1, "b": {"tea": 100, "tea": 130}}', { table: 'b' }],
    ['a repeated member with columns', '{"tea": {"views": 100}, "tea": {"views": 130}}'],
    ['a repeated member of an export', '{"tea": {"node-1": 100}, "tea": {"node-1": 130}}'],
    ['a repeated member, with --sum-totals', '{"tea": {"a": 100}, "tea": {"a": 130}}', { sumTotals: true }],
    ['CSV, on which --sum-totals has no effect', 'tea,100\ntea,130', { sumTotals: true }],
    ['JSON Lines', '{"page": "tea", "views": 100}\n{"page": "tea", "views": "130"}'],
  ])('is shown with only its own terms if the file has %s', (_, file, options) => {
    expect(sumIn(file, options)).toBe('tea: 100 + 130 = 230');
  });

  test('is shown if JSON has the key once as a number and once as a string', () => {
    expect(sumIn('[{"slug": 7, "views": 1}, {"slug": "7", "views": 1}]')).toBe('7: 1 + 1 = 2');
  });

  test('has the counts that import reads from numbers with separators', () => {
    expect(sumIn('tea;1.100\ntea;1.130', { thousands: 'point' })).toBe('tea: 1100 + 1130 = 2230');
  });

  test.each([
    [5, '107 + 114 + 121 + 128 + 135 = 605'],
    [6, '107 + 114 + 121 + … + 142 = 747'],
    [9, '107 + 114 + 121 + … + 163 = 1215'],
  ])('of %d rows is written as %s', (length, equation) => {
    const rows = Array.from({ length }, (_, day) => `tea,${107 + 7 * day}`);
    expect(sumIn(rows.join('\n'))).toBe(`tea: ${equation}`);
  });

  const invalidPath = `/${'a'.repeat(300)}`;

  test.each<[string, string, ReadOptions?]>([
    ['each key has one row', 'date,page,views\n2026-01-01,tea,9\n2026-01-02,fog,4'],
    ['only one row of the key is above 0', 'tea,0\ntea,5\ntea,0'],
    ['--skip-empty leaves out the other row', 'page,views\ntea,5\ntea,\n,1\n,2', { skipEmpty: true }],
    ['only --paths makes the keys equal', '/tea/,5\n/tea?from=feed,7\n/tea,1', { paths: true }],
    ['--paths leaves out both rows', `/tea,1\n${invalidPath},5\n${invalidPath},7`, { paths: true }],
    ['--count-rows counts rows with dates', 'date,page\n2026-01-01,tea\n2026-01-02,tea', { countRows: true }],
    ['--sum-totals adds up the numbers of one row', '{"tea": {"a": 1, "b": 2}}', { sumTotals: true }],
  ])('is not shown if %s', (_, file, options) => {
    expect(sumIn(file, options)).toBeUndefined();
  });

  test('does not hide the warning about a row of each key that is the sum of its other rows', () => {
    const rows = ['tea,DE,5', 'tea,FR,7', 'tea,World,12', 'fog,DE,1', 'fog,FR,2', 'fog,World,3'];
    expect(countsOf(['page,country,views', ...rows].join('\n')).overcountWarnings).toEqual([
      expect.stringContaining('equals the sum of its other rows'),
    ]);
  });
});

describe('the sum of the numbers that --sum-totals adds up', () => {
  const sumIn = (file: string, options?: ReadOptions): string | undefined =>
    textOf(countsOf(file, { sumTotals: true, ...options }).largestSumOfTotals);

  test.each<[string, string, ReadOptions?]>([
    ['other keys', '{"fog": {"a": 900}, "tea": {"a": 100, "b": 130}, "ink": {"a": 1, "b": 2}}'],
    ['a number that is 0', '{"tea": {"a": 100, "b": 0, "c": 130}}'],
    ['a lower bound', '{"tea": {"": 200, "node-1": 100, "node-2": 130}}'],
    ['its counts below --table', '{"a": 1, "b": {"tea": {"a": 100, "b": 130}}}', { table: 'b' }],
    [
      'a larger sum for a path that is left out',
      `{"tea": {"a": 100, "b": 130}, "/${'a'.repeat(300)}": {"a": 500, "b": 600}}`,
      { paths: true },
    ],
  ])('is shown with only its own terms if the file has %s', (_, file, options) => {
    expect(sumIn(file, options)).toBe('tea: 100 + 130 = 230');
  });

  test.each<[string, string, ReadOptions?]>([
    ['each key has one number above 0', '{"tea": {"a": 5, "b": 0}, "fog": {"b": 7}}'],
    ['an export is read without the flag', '{"tea": {"node-1": 5, "node-2": 7}}', { sumTotals: false }],
    ['each row counts 1', '{"tea": {"a": 5, "b": 7}}', { countRows: true }],
  ])('is not shown if %s', (_, file, options) => {
    expect(sumIn(file, options)).toBeUndefined();
  });
});
