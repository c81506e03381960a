/** Files of counts as people have them, read in memory. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { nameFault } from '../../../../src/common/crdt/names.ts';
import { countsOf, type ReadOptions } from '../../../../src/server/commands/counts/counts.ts';
import { BadFile } from '../../../../src/server/commands/counts/table.ts';
import { textOf } from '../../../../src/server/commands/counts/text.ts';
import { exportText } from '../../../../src/server/commands/export.ts';
import type { NamedCounter } from '../../../../src/server/store/store.ts';

/** The counts, or the refusal with its line. */
function read(file: string | Buffer, options: ReadOptions = {}, encoding?: string): object | string {
  try {
    return Object.fromEntries(countsOf(textOf(Buffer.from(file), encoding), options).byKey);
  } catch (error) {
    if (!(error instanceof BadFile)) throw error;
    return `${error.line ?? '-'}: ${error.message}`;
  }
}

type Case = [what: string, file: string | Buffer, options?: ReadOptions];

const COUNTS = { '/': 7, '/thé': 1352 };
const PLAIN = 'path,count\n/,7\n/thé,1352\n';

test.each<Case>([
  ['commas', PLAIN],
  ['semicolons', 'Seite;Aufrufe\n/;7\n/thé;1352,0\n'],
  ['tabs', 'path\tcount\n/\t7\n/thé\t1,352'],
  ['the line that tells Excel the delimiter', 'sep=;\r\n/;7\r\n/thé;1352\r\n'],
  ['tabs that align', 'path,\tcount\n/,\t\t7\n/thé,\t1352'],
  ['bars', '/|7,00\n/thé|1352,00'],
  ['quotes', '"path","count"\n"/","7"\n"/thé", "1,352" \n'],
  ['spaces', ' path , count \n / , 7 \n/thé,1 352\n'],
  ['CRLF and a byte-order mark', `\ufeff${PLAIN.replaceAll('\n', '\r\n')}\x1a`],
  ['CR', PLAIN.replaceAll('\n', '\r')],
  ['UTF-16', Buffer.from(`\ufeff${PLAIN}`, 'utf16le')],
  ['UTF-16 without a mark', Buffer.from(PLAIN, 'utf16le')],
  ['big-endian UTF-16', Buffer.from(`\ufeff${PLAIN}`, 'utf16le').swap16()],
  ['no header', '/,7\n/thé,1352.0\n'],
  ['the counts first', '7,/\n1352,/thé\n'],
  ['comments', '# ----\n# From Jan 5, 2026\n#\n\npath,count\n/,7\n# "tea, of course\n/thé,1352\n'],
  ['padded titles and empty rows', 'Report,,\n"Views, all time",,\n,,\npath,count,\n/,7,\n,,\n/thé,1352,\n'],
  ['titles with two cells', 'Page views, all time\nSaved,2026-12-01\npath,count\n/,7\n/thé,1352\n'],
  ['a title with other delimiters', 'Views; all time\npath,count\n/,7\n/thé,1352\n'],
  ['several rows for a key', 'date,url,views\n2026-12-01,/thé,1312\n2026-12-01,/,7\n2026-12-02,/thé,40\n'],
  ['numbered rows', ',path,id,views\n0,/,11,7\n1,/thé,12,1352\n'],
  ['a title with a line break', 'title,path,views\n"a\n""b""",/,7\nc,/thé,1352\n'],
  ['a year as a name', 'path,2026\n/,7\n/thé,1352\n'],
  ['a chosen column', 'Path,Views,Active users\n/,9,7\n/thé,9,1352\n', { countColumn: 'active users' }],
  ['columns chosen by number', 'a,/,9,7\nb,/thé,9,1352\n', { keyColumn: '2', countColumn: '4' }],
  ['points for thousands', 'path;count\n/;7,00\n/thé;1.352\n', { thousands: 'point' }],
  ['rows to leave out', 'path,count\n,1359\n/,7\n/new,\n/thé,1352\n', { skipEmpty: true }],
  ['an object', '{"/": 7, "/th\\u00e9": "1,352"}'],
  ['an object with a name twice', '{"/thé": 1312, "/": 7.0, "/thé": 40}'],
  ['a list of objects', '// saved by hand\n[{"x": "/", "y": 7}, {"y": 1352, "x": "/thé"}]'],
  ['a list of lists', '[["/", 7], ["/thé", 1352]]'],
  ['an object a line', '{"url": "/", "views": 7}\n{"url": "/thé", "views": 1352}\n'],
  [
    'a list within objects',
    '{"v": 1, "data": {"rows": [{"page": {"path": "/"}, "n": 7}, {"page": {"path": "/thé"}, "n": 1352}]}}',
  ],
  ['a chosen list', '{"a": [{"x": "y"}], "b": [["/", 7], ["/thé", 1352]]}', { table: 'b' }],
  ['a chosen object', '{"counts": {"/": 7, "/thé": 1352}}', { table: 'counts' }],
  ['totals', '{"/": {"": 7, "node-1": 2}, "/thé": {"": 5, "a~k3f9qz": 1312, "old": 40}}'],
  ['one total each', '{"/": {"old": 7}, "/thé": {"old": 1352}}'],
  ['totals to add up', '{"/": {"a": 7}, "/thé": {"a": 1312, "b": 40}}', { sumTotals: true }],
  ['objects by key', '{"/": {"views": 7, "users": 1}, "/thé": {"views": 1352}}', { countColumn: 'views' }],
  [
    'a page of the API',
    '{"counters": [{"key": "/", "value": 7, "nodes": {"node-1": 7}}, {"key": "/thé", "value": 1352, "nodes": {}}], "next_cursor": null}',
    { countColumn: 'value' },
  ],
])('a file with %s is read', (_, file, options) => {
  expect(read(file, options)).toEqual(COUNTS);
});

test.each([
  ['post_id,likes\n17,5\n', { 17: 5 }],
  ['#tea,5\n[draft],6\n', { '#tea': 5, '[draft]': 6 }],
  ['404,5\ntea,6\nfog,7\n', { 404: 5, tea: 6, fog: 7 }],
  ['/a;b,5\n/c,6\n', { '/a;b': 5, '/c': 6 }],
  ['total,5\nerrors,6\n', { total: 5, errors: 6 }],
  ["'tis,5\n'=A1,6\n", { "'tis": 5, '=A1': 6 }],
  ['{"url": "/", "views": 7}', { '/': 7 }],
  ['path,count\n', {}],
])('the keys of %j are taken as they are', (file, counts) => {
  expect(read(file)).toEqual(counts);
});

test.each([
  ['1,234,567', 1_234_567],
  ['1.234.567', 1_234_567],
  ['1.352,00', 1352],
  ['12,34,567', 1_234_567],
  ['1\u202f352', 1352],
  ["1'352", 1352],
  ['1352.000', 1352],
  ['1.352E+03', 1352],
  ['+007', 7],
  ['9007199254740991', Number.MAX_SAFE_INTEGER],
])('%j is %d', (text, count) => {
  expect(read(`path,count\n/,"${text}"`)).toEqual({ '/': count });
});

test.each([
  '-1',
  '1.5',
  '1,35',
  '0,352',
  '1,3520',
  '1.2k',
  '12%',
  '1.23457E+11',
  '0x10',
  'n/a',
  '9007199254740992',
])('%j is no count, in the first row or a later one, with or without a header', (text) => {
  const [bad, good] = [`tea,"${text}"\n`, 'fog,5\nink,6\n'];
  const files = [bad + good, `name,count\n${bad}${good}`, good + bad];
  expect(files.map((file) => read(file))).toEqual(
    [1, 2, 3].map((line) => expect.stringContaining(`${line}: "${text}" is not a count`)),
  );
});

test.each<[file: string | Buffer, refusal: RegExp, options?: ReadOptions]>([
  ['/a,5\n/b,1.352\n', /^2: "1.352" is ambiguous: add --thousands point if it is 1352$/],
  ['/a;1,000\n', /^1: .* --thousands comma if it is 1000, or --thousands point if it is 1$/],
  ['/a\t1,000\n/b\t5,00\n', /^1: "1,000" is ambiguous/],
  ['/a,"1,352"\n', /^1: "1,352" is not a count/, { thousands: 'point' }],
  ['path,count\n/a,1,352\n', /^2: the row has more cells/],
  ['path,count,\n/a,1,352\n/b,5,\n', /^2: the row has more cells/],
  ['path,count,note\n/a,1,352,\n/b,5,\n/c,5,\n', /^2: the row has more cells/],
  ['path,count\n/a,5\n/b,\n', /^3: "\/b" has no count.* --skip-empty$/],
  ['/a,\n/b,5\n/c,5\n', /^1: "\/a" has no count/],
  ['title,path,views\n"a\nb",/a,5\nc,,5\n', /^4: the key is empty/],
  ['path,count\n/a,5\n"/b,5\n/c,5\n', /^3: a quote is never closed/],
  ['path,count\n/a,5\n/b,6\nTotal,11\n', /^4: "Total" looks like the sum/],
  ['path,users\nGrand total,8\n/a,5\n/b,6\n', /^2: "Grand total" looks like the sum/],
  ['path,count\n/a,5\npath,count\n/a,5\n', /^3: the header stands here again/],
  ['# Saved Jan 5, 2026\n/a,5\n', /^1: this can be a comment or a counter/],
  ['path,count\n/a\x1b[2J\x9b,5\n', /^2: the key "\/a\\u001b\[2J\\u009b" has control characters/],
  [`/${'a'.repeat(250)},5\n`, /^1: the key .* is longer than 256 bytes/, { prefix: 'views/' }],
  ['/a,9007199254740991\n/a,1\n', /^2: the rows of "\/a" add up to more/],
  ['path,views,users\n/a,5,3\n', /"path" \(\/a\), "views" \(5\), "users" \(3\)\. .* --count-column views$/],
  ['path,views,users\n/a,n/a,3\n', /not clear which column has the counts/],
  ['path,time\n/a,5\n', /--count-column time\. .* --count-rows$/],
  ['/a,1733047200\n/a,1733047201\n', /--count-rows$/],
  ['Land,Stadt,views\nDE,Ulm,5\n', /has the keys.* --key-column Land$/],
  ["It's $(x),b,views\nDE,Ulm,5\n", /--key-column 'It'\\''s \$\(x\)'$/],
  ['path,count\n/a,5\n', /"hits" names no single column/, { countColumn: 'hits' }],
  ['tea\nfog\ntea\n', /^1: "tea" can be a header or a key/, { countRows: true }],
  ['{\n"/a": 5,\n"/b": 1.5\n}', /^3: "1.5" is not a count/],
  ['{"/a": 4.9999999999999999999}', /is not a count/],
  ['{\n"/a": 5,\n"/b": null\n}', /^3: "\/b" has no count/],
  ['[\n{"x": "/a", "y": 5},\n{"x": "/b"', /^3: this is not JSON: .* the file ends$/],
  ['[{"x": "/a", "y": 5, "y": 6}]', /"y" stands twice/],
  ['[{"id": 12345678901234567890, "views": 5}]', /put quotes around it/],
  ['{"/a": {"users": 3, "views": 5}}', /--count-column views; .* --sum-totals/],
  ['{"data": {"tea": 5}}', /--table data$/],
  ['{"data": {"Users": [{"a": 1}], "Counter": [{"a": 1}]}}', /--table data.Counter$/],
  ['['.repeat(40), /nested more than/],
  [Buffer.from(PLAIN, 'latin1'), /^3: this is not UTF-8: .* --encoding windows-1252$/],
  [Buffer.from(`\ufeff${PLAIN}`, 'utf16le').subarray(0, -1), /this is not UTF-16/],
  ['00000081 7f545edf 13ca6e06 {"segment":{"format":2}}', /use g-counter-server restore/],
  ['PK\x03\x04', /save the sheet as CSV/],
  ['\n\n', /it has no rows/],
])('%j is refused with %s', (file, refusal, options) => {
  expect(read(file, options)).toMatch(refusal);
});

test('a named encoding is used, unless the file has a byte-order mark', () => {
  expect(read(Buffer.from('/\x80é,5', 'latin1'), {}, 'windows-1252')).toEqual({ '/€é': 5 });
  expect(read(`\ufeff${PLAIN}`, {}, 'windows-1252')).toEqual(COUNTS);
});

test.each<Case>([
  ['a header', '2Path,Title,Bot\n/a,A,0\n/b,B,0\n/a,A,0\n'],
  ['a title', 'Visits, all\nPath,Title,Date\n/a,A,2026-12-01\n/b,B,2026-12-01\n/a,A,2026-12-02\n'],
  ['no header', '/a,2026-12-01\n/b,2026-12-01\n/a,2026-12-02\n', { keyColumn: '1' }],
  ['one column', '/a\n/b\n/a\n'],
  ['an unknown header', 'Seite\n/a\n/b\n/a\n'],
  ['JSON', '["/a", "/b", "/a"]'],
])('a list of visits with %s is counted by rows, but only on request', (_, file, options) => {
  expect(read(file, { ...options, countRows: true })).toEqual({ '/a': 2, '/b': 1 });
  expect(read(file, options)).toMatch(/--count-rows/);
});

test('--key-column says whether a list of words has a header', () => {
  const counted = (keyColumn: string): unknown => read('Post\ntea\ntea\n', { countRows: true, keyColumn });
  expect([counted('Post'), counted('1')]).toEqual([{ tea: 2 }, { Post: 1, tea: 2 }]);
});

describe('an export', () => {
  async function exported(counters: readonly NamedCounter[], format: 'csv' | 'json'): Promise<string> {
    async function* pages(): AsyncGenerator<readonly NamedCounter[]> {
      yield counters.slice(0, 2);
      yield counters.slice(2);
    }
    let text = '';
    for await (const piece of exportText(pages(), format)) text += piece;
    return text;
  }

  const counterOf = (key: string, total: number, lowerBound = 0): NamedCounter => ({
    key,
    value: Math.max(total, lowerBound),
    nodes: new Map([['node-1', total]]),
    lowerBound,
  });

  const TRICKY = [
    ...Array.from(',;|"\'=+-@# \u00a0\ufeff\u2028[{\\/.01＝'),
    ...'key value path Total sep= data __proto__ 2026 n/a'.split(' '),
  ];
  const keys = fc
    .oneof(fc.string({ unit: fc.constantFrom(...TRICKY), maxLength: 4 }), fc.string({ unit: 'binary' }))
    .filter((key) => nameFault(key) === undefined);
  const totals = fc.oneof(
    fc.constantFrom(1, 2026, 1_733_047_200),
    fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
  );
  const counters = fc.uniqueArray(
    fc.tuple(keys, totals, fc.oneof(fc.constant(0), totals)).map((each) => counterOf(...each)),
    { selector: ({ key }) => key },
  );

  test.each(['csv', 'json'] as const)(
    'in %s is read as the same counters, for any valid keys',
    async (format) => {
      const property = fc.asyncProperty(counters, async (all) => {
        const { byKey } = countsOf(textOf(Buffer.from(await exported(all, format)), undefined));
        expect([...byKey]).toEqual(all.map(({ key, value }) => [key, value]));
      });
      await fc.assert(property, { seed: 63, numRuns: 1000 });
    },
  );

  test('has no cell that a spreadsheet runs, and a byte-order mark only if Excel needs it', async () => {
    const all = ['=SUM(A1)', '+1', '-1', '@a', ' =1', "'=1", 'a;=1', 'tea'].map((key) => counterOf(key, 1));
    expect(await exported(all, 'csv')).toBe(
      `key,value\n'=SUM(A1),1\n'+1,1\n'-1,1\n'@a,1\n' =1,1\n''=1,1\n"a;=1",1\ntea,1\n`,
    );
    expect(await exported([counterOf('thé', 1)], 'csv')).toBe('\ufeffkey,value\nthé,1\n');
  });
});
