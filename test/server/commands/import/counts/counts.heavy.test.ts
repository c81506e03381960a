/** Tests how `import` parses files of counts, in the many formats that users have. No server is involved. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { nameFault } from '../../../../../src/common/crdt/names.ts';
import { countsOf, type ReadOptions } from '../../../../../src/server/commands/import/counts/counts.ts';
import { BadFile } from '../../../../../src/server/commands/import/counts/table.ts';
import { textOf } from '../../../../../src/server/commands/import/counts/text.ts';
import { exportText } from '../../../../../src/server/commands/export.ts';
import type { NamedCounter } from '../../../../../src/server/store/store.ts';
import { overcountWarningsOf } from './overcount-warnings.ts';
import { isListedRefusal } from '../refusals.ts';

/**
 * Returns the counts in `file`. If the file is refused, returns the line number and the message, followed by any
 * listing. Throws if the table of refusals in the manual lacks the message.
 */
function read(file: string | Buffer, options: ReadOptions = {}, encoding?: string): object | string {
  try {
    return Object.fromEntries(countsOf(textOf(Buffer.from(file), encoding), options).byKey);
  } catch (error) {
    if (!(error instanceof BadFile)) throw error;
    if (!isListedRefusal(error.message))
      throw new Error('docs/moving.md lacks this refusal', { cause: error });
    return [`${error.line ?? '-'}: ${error.message}`, ...error.listing].join('\n');
  }
}

type Case = [what: string, file: string | Buffer, options?: ReadOptions];

const COUNTS = { '/': 7, '/thé': 1352 };
const PLAIN = 'path,count\n/,7\n/thé,1352\n';

test.each<Case>([
  ['commas as delimiters', PLAIN],
  ['semicolons as delimiters', 'Seite;Aufrufe\n/;7\n/thé;1352,0\n'],
  ['tabs as delimiters', 'path\tcount\n/\t7\n/thé\t1,352'],
  ["Excel's sep= line", 'sep=;\r\n/;7\r\n/thé;1352\r\n'],
  ['tabs that only align the columns', 'path,\tcount\n/,\t\t7\n/thé,\t1352'],
  ['vertical bars as delimiters', '/|7,00\n/thé|1352,00'],
  ['quoted cells', '"path","count"\n"/","7"\n"/thé", "1,352" \n'],
  ['spaces around cells and inside numbers', ' path , count \n / , 7 \n/thé,1 352\n'],
  ['CRLF line endings and a byte order mark', `\ufeff${PLAIN.replaceAll('\n', '\r\n')}`],
  ['CR line endings', PLAIN.replaceAll('\n', '\r')],
  ['the encoding UTF-16', Buffer.from(`\ufeff${PLAIN}`, 'utf16le')],
  ['the encoding UTF-16BE', Buffer.from(`\ufeff${PLAIN}`, 'utf16le').swap16()],
  ['no header', '/,7\n/thé,1352.0\n'],
  ['the counts in the first column', '7,/\n1352,/thé\n'],
  ['comment lines', '# ----\n# From Jan 5, 2026\n#\n\npath,count\n/,7\n# "tea, of course\n/thé,1352\n'],
  [
    'title lines that are padded with commas, and empty rows',
    'Report,,\n"Views, all time",,\n,,\npath,count,\n/,7,\n,,\n/thé,1352,\n',
  ],
  ['title lines that have two cells', 'Page views, all time\nSaved,2026-12-01\npath,count\n/,7\n/thé,1352\n'],
  ['a title line that contains another delimiter', 'Views; all time\npath,count\n/,7\n/thé,1352\n'],
  ['several rows for one key', 'date,url,views\n2026-12-01,/thé,1312\n2026-12-01,/,7\n2026-12-02,/thé,40\n'],
  ['columns of row numbers and ids', ',path,id,views\n0,/,11,7\n1,/thé,12,1352\n'],
  ['a line break inside a quoted cell', 'title,path,views\n"a\n""b""",/,7\nc,/thé,1352\n'],
  ['a year as the name of the count column', 'path,2026\n/,7\n/thé,1352\n'],
  [
    'a column that --count-column selects by name',
    'Path,Views,Active users\n/,9,7\n/thé,9,1352\n',
    { countColumn: 'active users' },
  ],
  ['columns that are selected by number', 'a,/,9,7\nb,/thé,9,1352\n', { keyColumn: '2', countColumn: '4' }],
  ['points as thousands separators', 'path;count\n/;7,00\n/thé;1.352\n', { thousands: 'point' }],
  ['rows that --skip-empty leaves out', 'path,count\n,1359\n/,7\n/new,\n/thé,1352\n', { skipEmpty: true }],
  ['a JSON object of counts', '{"/": 7, "/th\\u00e9": "1,352"}'],
  ['a JSON object that repeats a key', '{"/thé": 1312, "/": 7.0, "/thé": 40}'],
  ['a JSON array of objects', '// saved by hand\n[{"x": "/", "y": 7}, {"y": 1352, "x": "/thé"}]'],
  ['a JSON array of pairs', '[["/", 7], ["/thé", 1352]]'],
  ['one JSON object per line', '{"url": "/", "views": 7}\n{"url": "/thé", "views": 1352}\n'],
  [
    'a JSON array that is nested in objects',
    '{"v": 1, "data": {"rows": [{"page": {"path": "/"}, "n": 7}, {"page": {"path": "/thé"}, "n": 1352}]}}',
  ],
  [
    'a JSON array that --table selects',
    '{"a": [{"x": "y"}], "b": [["/", 7], ["/thé", 1352]]}',
    { table: 'b' },
  ],
  ['a JSON object that --table selects', '{"counts": {"/": 7, "/thé": 1352}}', { table: 'counts' }],
  [
    'the totals and lower bounds of a JSON export',
    '{"/": {"": 7, "node-1": 2}, "/thé": {"": 5, "a~k3f9qz": 1312, "old": 40}}',
  ],
  ['one named total per key', '{"/": {"old": 7}, "/thé": {"old": 1352}}'],
  [
    'named totals that --sum-totals adds up',
    '{"/": {"a": 7}, "/thé": {"a": 1312, "b": 40}}',
    { sumTotals: true },
  ],
  [
    'one JSON object of figures per key',
    '{"/": {"views": 7, "users": 1}, "/thé": {"views": 1352}}',
    { countColumn: 'views' },
  ],
  [
    'a response of GET /counters',
    '{"counters": [{"key": "/", "value": 7, "nodes": {"node-1": 7}}, {"key": "/thé", "value": 1352, "nodes": {}}], "next_cursor": null}',
    { countColumn: 'value' },
  ],
])('import reads the correct keys and counts from a file with %s', (_, file, options) => {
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
])(
  'import reads the keys of %j without mistaking any for a header, comment, delimiter or total',
  (file, counts) => {
    expect(read(file)).toEqual(counts);
  },
);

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
])('import parses the count %j as %d', (text, count) => {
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
])(
  'import refuses %j as a count and names its line, in the first row or a later one, with or without a header',
  (text) => {
    const [bad, good] = [`tea,"${text}"\n`, 'fog,5\nink,6\n'];
    const files = [bad + good, `name,count\n${bad}${good}`, good + bad];
    expect(files.map((file) => read(file))).toEqual(
      [1, 2, 3].map((line) => expect.stringContaining(`${line}: "${text}" is not a count`)),
    );
  },
);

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
  ['path,count\n/a,5\n/b,6\nTotal,11\n', /^4: "Total" is labeled as a total/],
  ['path,users\nGrand total,8\n/a,5\n/b,6\n', /^2: "Grand total" is labeled as a total/],
  ['path,count\n/a,5\npath,count\n/a,5\n', /^3: a second table begins here/],
  ['path,count\n/a,5\npath,count\n', /^3: the header is repeated here/],
  ['# Saved Jan 5, 2026\n/a,5\n', /^1: .* could be a comment or a counter/],
  ['path,count\n/a\x1b[2J\x9b,5\n', /^2: the key "\/a\\u001b\[2J\\u009b" has control characters/],
  [`/${'a'.repeat(250)},5\n`, /^1: the key .* is longer than 256 bytes/, { prefix: 'views/' }],
  ['/a,9007199254740991\n/a,1\n', /^2: the rows of "\/a" add up to more/],
  [
    'path,views,users\n/a,5,3\n/b,6,3\n',
    /COLUMN\n.*\n {2}1 "path": \/a, \/b\n {2}2 "views": 5, 6\n {2}3 "users": 3$/,
  ],
  ['path,views,users\n/a,n/a,3\n', /not clear which column has the counts/],
  ['path,time\n/a,5\n', /add --count-column COLUMN$/m],
  ['/a,1733047200\n/a,1733047201\n', /--count-rows$/m],
  ['Land,Stadt,views\nDE,Ulm,5\n', /has the keys: add --key-column COLUMN$/m],
  ["path,title,It's $(x)\n/a,A,50\n", /--count-column 'It'\\''s \$\(x\)'$/m],
  ['path,count\n/a,5\n', /"hits" does not match exactly one column/, { countColumn: 'hits' }],
  ['tea\nfog\ntea\n', /^1: "tea" could be a header or a key/, { countRows: true }],
  ['{\n"/a": 5,\n"/b": 1.5\n}', /^3: "1.5" is not a count/],
  ['{"/a": 4.9999999999999999999}', /is not a count/],
  ['{\n"/a": 5,\n"/b": null\n}', /^3: "\/b" has no count/],
  ['[\n{"x": "/a", "y": 5},\n{"x": "/b"', /^3: the file is not valid JSON: .* the file ends$/],
  ['[{"x": "/a", "y": 5, "y": 6}]', /"y" appears twice/],
  ['[{"id": 12345678901234567890, "views": 5}]', /put quotes around it/],
  ['{"/a": {"users": 3, "views": 5}}', /--count-column COLUMN; .* --sum-totals/],
  ['{"data": {"tea": 5}}', /--table with the name of the outer object[^]*data.: 1 row; tea 5$/],
  [
    '{"data": {"Users": [{"a": 1}], "Counter": [{"a": 1}]}}',
    /--table PATH.*\n.*\n {2}.data.Users.: 1 row; a 1\n {2}.data.Counter/,
  ],
  ['['.repeat(40), /nested more than/],
  [
    Buffer.from(PLAIN, 'latin1'),
    /^3: the text is not valid UTF-8: save the file as UTF-8, or add --encoding NAME \D*$/,
  ],
  [Buffer.from(`\ufeff${PLAIN}`, 'utf16le').subarray(0, -1), /the text is not valid UTF-16/],
  ['00000081 7f545edf 13ca6e06 {"segment":{"format":2}}', /use g-counter-server restore/],
  [Buffer.from(PLAIN, 'utf16le'), /^-: .* without a byte order mark, add --encoding utf-16le or/],
  [Buffer.from('/a,5\n', 'utf16le').swap16(), /^-: .* or --encoding utf-16be$/],
  ['SQLite format 3\0\x10', /^-: it is a binary file/],
  [Buffer.from('PK\x03\x04\x14\x00\xff', 'latin1'), /^-: it is a binary file, such as a workbook/],
  [`${PLAIN}\x1a`, /^4: the file ends with the character Ctrl-Z.*: delete that character/],
  ['/a,5\x1a', /^1: the file ends with the character Ctrl-Z/],
  ['{"/a": 5}\r\n\x1a\r\n', /^2: the file ends with the character Ctrl-Z/],
  ['path,referrer\n/a,x\n,y\n', /^3: the key is empty: .* --skip-empty$/, { countRows: true }],
  [`\`\`\`csv\n${PLAIN}\`\`\`\n`, /it is a Markdown code block/],
  ['\n\n', /the file has no rows/],
])('import refuses the file %j with a message that matches %s', (file, refusal, options) => {
  expect(read(file, options)).toMatch(refusal);
});

test.each([
  ['gbk', '2fb2e8d2b6', '/茶叶'],
  ['big5', '2fafF9b8ad', '/茶葉'],
  ['shift_jis', '2f82a89283', '/お茶'],
  ['euc-kr', '2fb3ecc2f7', '/녹차'],
  ['windows-1251', '2fd7e0e9', '/Чай'],
  ['koi8-r', '2ffec1ca', '/Чай'],
  ['windows-1253', '2ff4f3dce9', '/τσάι'],
  ['windows-1250', '2fb3b96b61', '/łąka'],
  ['windows-1252', '2f7468e9', '/thé'],
  ['macintosh', '2f74688e', '/thé'],
])(
  'import refuses a file in %s with the line that is not UTF-8, and reads it with --encoding',
  (encoding, hex, key) => {
    const file = Buffer.concat([Buffer.from('path,views\n'), Buffer.from(hex, 'hex'), Buffer.from(',5\n')]);
    expect(read(file)).toMatch(/^2: the text is not valid UTF-8: .* --encoding/);
    expect(read(file, {}, encoding)).toEqual({ [key]: 5 });
  },
);

/** Returns all remarks and warnings about a file. */
const remarksOn = (file: string, options?: ReadOptions): string =>
  [...countsOf(file, options).remarks, ...overcountWarningsOf(countsOf(file, options))].join('\n');

/** Returns the warnings that `--yes` alone does not accept. */
const overcountsIn = (file: string, options?: ReadOptions): string =>
  overcountWarningsOf(countsOf(file, options)).join('\n');

describe('a row that may hold the total of other rows', () => {
  test.each([
    ['Seite;Aufrufe\n/a;10\n/b;5\nInsgesamt;15\n', [4]],
    ['Страница\tВизиты\nИтого и средние\t12\n/a\t10\n/b\t5\n', [2]],
    ['10,tea\n15,TOTAL\n5,fog\n', [2]],
    ['/a,5\n/a,2\n/a 集計,7\n/b,3\n/b 集計,3\n総計,10\n', [6, 3, 5]],
    ['Total views,15\n/a,10\n/b,5\nTotal pages,2\n', [1, 4]],
  ])(
    'a row of totals is refused with its line number if it is labeled as a total, as in %j, and only gets a warning with --force',
    (file, lines) => {
      const refusal = JSON.stringify(read(file));
      expect(refusal).toMatch(/labeled as a total.* --force/);
      const named = [...refusal.matchAll(/(?:^"|line )(\d+):/g)].map(([, line]) => Number(line));
      expect([...new Set(named)]).toEqual(lines);
      expect(overcountsIn(file, { force: true })).toContain('if it is a total, remove it');
    },
  );

  test.each([
    ['页面\t浏览量\n全部\t15\n/a\t10\n/b\t5\n', '"全部" in line 2 equals the sum'],
    ['tea,11\nink,20\nfog,31\n', '"fog" in line 3 equals the sum'],
    ['tea,100\nink,200\nall,300\n', '"all" in line 3 equals the sum'],
    ['post_id,likes\n17,10\n18,5\n0,0\nσύνολο,15\n', '"σύνολο" in line 5 equals the sum'],
    ['{"tea": 10,\n"fog": 5,\n"total": 15}', '"total" in line 3 equals the sum'],
    ['{"tea": 10,\n"fog": 5,\n"total": 12}', '"total" in line 3 is labeled like a total'],
    ['key,value\nhits,1542\nhits/a,1207\nhits/b,335\n', '"hits" in line 2 equals the sum'],
    ['/a,5\n/a,5\n/a Total,10\n/b,3\n/b Total,3\n', '"/a Total" in line 3 is labeled like a total'],
    ['/a,5\n/b,6\nKaikki,8\n', '"Kaikki" in line 3 is not a path'],
    ['/a,10\n/b,6\nSumma,16\nMedel,8\n', '"Summa" in line 3 is not a path'],
  ])('a row in %j that looks like a total gets the warning %j', (file, warning) => {
    expect(overcountsIn(file)).toContain(warning);
  });

  test.each([
    'tea,10\nink,19\nfog,28\n',
    'a,7\nb,7\n',
    'key,value\ntotal,9\nerrors,2\n',
    'key,value\nlikes,9\n/a,2\n',
  ])('no row in %j is taken for a total, so there is no warning', (file) =>
    expect(overcountsIn(file)).toBe(''),
  );
});

describe('rows with the same key', () => {
  test.each([
    ['row_id,page_id,meta_key,meta_value\n1,7,hits,5\n2,8,hits,6\n3,9,hits,7\n', 'page_id'],
    [
      'url,post,views\nhttps://a.example/,tea,5\nhttps://a.example/,fog,6\nhttps://a.example/,ink,7\n',
      'post',
    ],
    ['views,name,ID\n5,Notes,7\n6,Notes,8\n', 'ID'],
    ['post_id,type,day,views\n7,post,2026-01-01,5\n8,post,2026-01-02,6\n', 'post_id'],
    ['[{"postId": 7, "title": "Notes", "likes": 5}, {"postId": 8, "title": "Notes", "likes": 6}]', 'postId'],
  ])(
    'rows with the same key are refused, with a suggestion for --key-column, if the whole file would become one counter: %j',
    (file, keyColumn) => {
      expect(read(file)).toMatch(new RegExp(`one counter.*\\n.*\\n  --key-column ${keyColumn} gives`));
      expect(Object.keys(read(file, { keyColumn })).length).toBeGreaterThan(1);
      const [, own] = /--key-column (\S+) sums/.exec(JSON.stringify(read(file))) ?? [];
      expect(Object.keys(read(file, { keyColumn: own }))).toHaveLength(1);
    },
  );

  test.each([
    ['id,title,views\n7,Notes,5\n8,Notes,6\n9,Fog,7\n', { Notes: 11, Fog: 7 }, 'column "id"'],
    ['post,key,value\ntea,views,4\ntea,likes,1\nfog,views,5\n', { views: 9, likes: 1 }, 'column "post"'],
    ['id,path,views\n1,/a,5\n2,/a,6\n3,/a,7\n', { '/a': 18 }, 'column "id"'],
    ['id,slug,likes\n1,tea,5\n2,tea,6\n', { tea: 11 }, 'column "id"'],
  ])(
    'rows with the same key are summed with a warning if they differ in another column: %j',
    (file, counts, columns) => {
      expect(read(file)).toEqual(counts);
      expect(remarksOn(file)).toContain(`although they differ in ${columns}.`);
    },
  );

  test.each([
    ['post,likes\ntea,5\ntea,6\ntea,7\n', { tea: 18 }],
    ['id,title,likes\n1,Tea,5\n1,Tea,6\n2,Fog,7\n', { Tea: 11, Fog: 7 }],
  ])(
    'rows with the same key are summed without a warning if they differ only in their counts: %j',
    (file, counts) => {
      expect([read(file), remarksOn(file)]).toEqual([counts, '']);
    },
  );

  /** Returns the warnings about a file in which the key `tea` has one row for each of `rows`, under `header`. */
  function remarksOnRows(header: string, rows: readonly string[]): string {
    const file = [`path,views,${header}`, ...rows.map((row) => `tea,5,${row}`)].join('\n');
    return remarksOn(file, { keyColumn: 'path', countColumn: 'views' });
  }

  test.each([
    ['date', ['2026-01-01', '2026-01-02']],
    ['Datum', ['9.1.2026', '10.12.2026']],
    ['Datum', ['9.1.26', '10.12.26']],
    ['Datum', ['9.1.26.', '10.12.26.']],
    ['when', ['20260101', '20260102']],
    ['when', ['1767225600', '1767312000']],
    ['when', ['2026-01-01T09:00:00Z', '2026-01-01T10:00:00.5Z']],
    ['when', ['"Jan 31, 2026"', '"February 1, 2026"']],
    ['month', ['Jan', 'Feb']],
    ['week', ['2026-W9', '2026-W10']],
    ['quarter', ['Q4 2025', 'Q1 2026']],
    ['period', ['202512', '202601']],
    ['date,revenue', ['2026-01-01,1950.75', '2026-01-02,1850.25']],
    ['year,month', ['2025,12', '2026,1']],
    ['date,hour', ['2026-01-01,09:00', '2026-01-01,10:00']],
    ['date,hour', ['2026-01-01,0', '2026-01-01,1']],
    ['hour_of_day', ['00', '01']],
    ['week', ['2026-00', '2026-01']],
    ['when', ['Mon Jan 05 2026 09:00:00 GMT+0100', 'Tue Jan 06 2026 09:00:00 GMT+0100']],
    ['when', ['1/5/26 9:00 AM', '1/6/26 3:00 PM']],
    ['when', ['Jan 5 09:00:00', 'Feb 6 10:00:00']],
    ['id,date', ['1,2026-01-01', '2,2026-01-02']],
    ['date,bounce rate,time on page', ['2026-01-01,12.5%,00:01:10', '2026-01-02,,00:00:45']],
    ['date,title', ['2026-01-01,Tea', '2026-01-02,Tea']],
  ])(
    'rows with the same key get no warning if they differ in a date, and otherwise only in numbers: columns %s, rows %j',
    (header, rows) => {
      expect(remarksOnRows(header, rows)).toBe('');
    },
  );

  test('rows with the same key get a warning if a history of 1,200 keys ends with a block of subtotals', () => {
    const block = (month: string): string =>
      Array.from({ length: 1200 }, (_, n) => `p${n},${month},5\n`).join('');
    const history = `post,month,likes\n${block('2026-01')}${block('2026-02')}`;
    expect(remarksOn(history)).toBe('');
    expect(remarksOn(history + block('All'))).toContain('are summed although they differ in');
  });

  test('rows with the same key get a warning if only the last of 1,200 keys has a subtotal', () => {
    const rows = Array.from({ length: 1200 }, (_, n) => `p${n},2026-01,5\np${n},2026-02,6\n`);
    expect(remarksOn(`post,month,likes\n${rows.join('')}p1199,,11\n`)).toContain(
      'If such rows are subtotals',
    );
  });

  test('rows with the same key get a warning if only the last of 120,000 rows of a history is repeated', () => {
    const rows = Array.from(
      { length: 120_000 },
      (_, n) => `p${n % 1000},${1901 + Math.floor(n / 1000)}-01,5\n`,
    );
    expect(remarksOn(`post,month,likes\n${rows.join('')}${rows.at(-1)}`)).toContain(
      'line 120002 has the same key and date',
    );
  });

  test('rows with the same key get a warning if a history has two rows for one key and date, unless the second is a single event', () => {
    const history = 'date,post,likes\n2026-03-01,tea,4\n2026-03-02,tea,7\n';
    expect(overcountsIn(`${history}2026-03-02,tea,9\n`)).toContain('line 4 has the same key and date');
    expect(remarksOn(`${history}2026-03-02,tea,1\n`)).toBe('');
  });

  test("rows with the same key get a warning if one row of a single key's history equals the sum of its other rows", () => {
    const rows = ['01-01,2026-01-31,6', '02-01,2026-02-28,3', '01-01,2026-02-28,9'].map(
      (row) => `/tea,2026-${row}`,
    );
    expect(remarksOn(['page,from,to,views', ...rows].join('\n'))).toContain('in line 4 equals the sum');
  });

  test('rows with the same key get a warning if a row without a date equals the sum of all others, although it shares its key', () => {
    expect(remarksOn('post,likes\nhome,50\ntea,30\nfog,20\nhome,100\n')).toContain(
      'in line 5 equals the sum',
    );
  });

  test('in a history, a row that equals the sum of all other rows is only reported as a possible total if no other row has its key', () => {
    const history = 'date,post,likes\n2026-03-01,tea,4\n2026-03-02,tea,7\n2026-03-02,fog,3\n';
    expect(remarksOn(history)).toBe('');
    expect(remarksOn(`${history}2026-03-02,all,14\n`)).toContain('"all" in line 5 equals the sum');
  });

  test.each([
    ['a word in place of a date', 'month', ['Jan', 'Feb', 'All']],
    ['dates of different lengths', 'date', ['2026-01-01', '2026-01', '2026']],
    ['numeric dates of different lengths', 'period', ['20260101', '202601']],
    ['windows of several lengths', 'period', ['7', '30']],
    ['windows that are described in words', 'date', ['Last 7 days', 'Last 30 days']],
    ['a rate, but no date', 'views_per_day', ['2', '3']],
    ['ids that look like months', 'post_id', ['201101', '201102']],
    ['ids that look like years', 'post_id', ['2001', '2017']],
    ['ids that look like Unix times', 'thread_id', ['1532476890', '1698765432']],
    ['the month 0, which marks a subtotal', 'year,month', ['2026,1', '2026,2', '2026,0']],
    ['the month 00', 'year,month', ['2026,01', '2026,02', '2026,00']],
    ['the month 00 after the year', 'month', ['2026-01', '2026-02', '2026-00']],
    ['the day 00 after the month', 'date', ['20260101', '20260102', '20260100']],
    ['titles that mention a time of day', 'title', ['Sermon on John 3:16', 'Breakfast at 7:30']],
    ['a text besides the date', 'date,country', ['2026-01-01,DE', '2026-01-02,All']],
    ['another id on the same date', 'id,date', ['7,2026-01-01', '7,2026-01-02', '8,2026-01-02']],
    ['a duration, but no date', 'time on page', ['00:01:10', '00:00:45']],
    ['a number of seconds, but no date', 'engagement time', ['70', '45']],
  ])('rows with the same key are summed with a warning if their other columns have %s', (_, header, rows) => {
    expect(remarksOnRows(header, rows)).toContain('are summed although they differ in');
  });
});

describe('a column of numbers with "key" or a similar word in its name', () => {
  test.each([
    'Key events',
    'Session key event rate',
    'URL clicks',
    'Path length',
    'date_key',
    'Hits per URL',
  ])('a column of numbers is not used as the key column if it is called %j', (name) => {
    const file = (first: string, second: string): string =>
      `Landing page,Sessions,${name}\n${first},940,6\n${second},311,0\n`;
    expect(read(file('/', '/tea'), { countColumn: 'Sessions' })).toEqual({ '/': 940, '/tea': 311 });
    expect(read(file('Home', 'Tea'), { countColumn: 'Sessions' })).toMatch(/add --key-column COLUMN/);
  });

  test.each(['key', 'post_key', 'path_id', 'Key ID'])(
    'a column of numbers is used as the key column if it is called %j',
    (name) => {
      expect(read(`${name},title,views\n17,Tea,5\n18,Fog,6\n`)).toEqual({ 17: 5, 18: 6 });
    },
  );

  test('a column of numbers that is named like a key is used as the count column only if there is no other candidate', () => {
    expect(read('Landing page,Key events\n/a,6\n')).toEqual({ '/a': 6 });
    expect(read('path,Key events,views\n/a,6,50\n')).toEqual({ '/a': 50 });
  });
});

describe('a second table in the same file', () => {
  const pages = 'Seite;Aufrufe\n/a;5\n/b;6\n';
  const days = `Tag;Nutzer\n${Array.from({ length: 250 }, (_, n) => `${n};3\n`).join('')}`;

  test.each([
    [`${pages}\n${days}`, 5, '1 to 3', '5 to 255'],
    [`${days};\nSeiten;\n${pages}`, 254, '1 to 251', '254 to 256'],
    [`${pages}Land;Aufrufe\nPeru;11\n`, 4, '1 to 3', '4 to 5'],
    [`${pages}# Tage\n${days}`, 5, '1 to 3', '5 to 255'],
    ['path,views\n/a,5\n\nLand,Code,Besuche\nPeru,PE,1\nMali,ML,2\nLaos,LA,4\n', 4, '1 to 2', '4 to 7'],
  ])(
    'a second table in a file is refused with the range of lines of each table (case %#)',
    (file, line, first, second) => {
      expect(read(file, { skipEmpty: true })).toMatch(
        new RegExp(`^${line}: a second table.*\\n.*\\n  lines ${first}: .*\\n  lines ${second}: .*$`),
      );
    },
  );

  test.each<[string, ReadOptions?]>([
    ['path,views\n\n/a,5\n\n/b,6\n'],
    ['Visitors,Visits\n3,4\n\npath,title,views\n/a,A,5\n/b,B,6\n'],
    ['path,views,title\n/a,5,A\n\ndraft,,Draft\n/b,6,B\n', { skipEmpty: true }],
  ])('the empty lines in %j are not taken for the start of a second table', (file, options) =>
    expect(read(file, options)).toEqual({ '/a': 5, '/b': 6 }),
  );
});

test.each([
  'id,path,Aufrufe,Nutzer\n1,/a,50,30\n2,/b,60,40\n',
  'path,browser,type\n/a,Firefox,1\n/b,Firefox,2\n',
  'path,browser,width\n/a,Firefox,1280\n/a,Firefox,390\n',
  'path,when,width\n/a,2026-01-01 10:00,1280\n/b,2026-01-01 10:01,390\n',
  '{"url": "/a", "time": 1312, "reaction": 40}\n{"url": "/b", "time": 7, "reaction": 0}',
  '{"posts": {"tea": {"views": 10, "likes": 2}, "fog": {"views": 3, "likes": 1}}}',
  '{"total": {"views": 11, "users": 3}, "pages": {"/a": {"views": 5}, "/b": {"views": 6}}}',
  '{"pages": {"/a": 5, "/b": 6}, "referrers": [{"name": "a.example", "count": 3}]}',
  '{"/a": 5, "/b": 6, "/c": 7, "meta": {"version": 1, "year": 2026}}',
])(
  'import refuses the ambiguous file %j, and asks for --count-column or --table without guessing a value',
  (file) => {
    expect(read(file)).toMatch(/add (?:--table posts )?(?:--count-column COLUMN|--table PATH)/);
  },
);

test.each([
  '  120 /a\n   15 /b\n',
  '/a 120\n/b 15\n',
  'tea: 120\nfog: 15\n',
  '/a\n120\n/b\n15\n',
  '/a;120;/b;15\n',
  '["/a", "120", "/b", "15"]',
])('import refuses the oddly separated keys and counts in %j, and does not suggest --count-rows', (file) => {
  expect(read(file)).toMatch(/put each pair on a line|could be a header or a key/);
  expect(read(file)).not.toContain('--count-rows');
});

test.each<[file: string, options: ReadOptions, remark: string]>([
  ['/a/,5\n/b,6\n', { prefix: 'v' }, 'under 1 of these keys'],
  ['/a,5\n', { prefix: 'v/' }, '--paths, which turns "v//a" into "v/a"'],
  ['/?p=1,5\n/?p=2,6\n', {}, 'also adds up "/?p=1" and "/?p=2"'],
  ['http://a.example/x,5\nhttp://b.example/x,6\n', { paths: true }, 'become one counter'],
  ['/a,5\n(not set),3\n', { paths: true }, 'neither a path nor a URL'],
  ['tea,5\n', { prefix: 'likes' }, 'in "likestea": end --prefix with a slash'],
  ['path_id,count\n31,5\n', {}, 'If they are ids'],
  ['path,bot\n/a,1\n', { countRows: true }, 'bots or events'],
])('import reads %j with the options %j, and adds a remark that contains %j', (file, options, remark) => {
  expect(countsOf(file, options).remarks).toContainEqual(expect.stringContaining(remark));
  expect(overcountsIn(file, options)).toBe('');
});

test('without a prefix, import does not claim that paths match the keys of views.js, which has a prefix', () => {
  expect(countsOf('/tea,5\n').remarks).toEqual([]);
});

const LONG_PATH = `/${'x'.repeat(300)}`;
const PATHS = { paths: true, prefix: 'views' };

describe.each([
  ['is too long', LONG_PATH],
  ['is too long only with the prefix', `/${'x'.repeat(251)}`],
  ['has too many bytes', `/${'%E8%8C%B6'.repeat(90)}`],
  ['is a URL that is too long', `https://example.org${LONG_PATH}`],
  ['has an encoded NUL', '/a%00b'],
  ['has an encoded line break', '/a%0D%0Ab'],
  ['has a control character', '/a\x1b[2Jb'],
  ['has a control character beyond ASCII', '/a\x9bb'],
  ['is a URL with an invalid host', 'https://exa mple.org/tea'],
  ['is a URL with an invalid port', 'http://example.org:99999/tea'],
])('with --paths, a row whose path %s', (_, path) => {
  const pairs = [
    [path, 2],
    ['/tea', 2],
    ['/fog', 1],
  ] as const;
  const lines = pairs.map((pair) => `${pair.join()}\n`).join('');
  const objects = pairs.map(([url, views]) => ({ url, views }));
  const visits = pairs.flatMap(([url, views]) => Array.from({ length: views }, () => url));

  test.each<Case>([
    ['CSV with a header', `path,views\n${lines}`],
    ['CSV without a header', lines],
    ['a JSON object of counts', JSON.stringify(Object.fromEntries(pairs))],
    ['a JSON list of pairs', JSON.stringify(pairs)],
    ['a nested JSON list of objects', JSON.stringify({ results: objects })],
    ['JSON Lines', objects.map((each) => JSON.stringify(each)).join('\n')],
    ['CSV with a row for each visit', `path\n${visits.join('\n')}\n`, { countRows: true }],
    ['JSON with a row for each visit', JSON.stringify(visits.map((url) => ({ url }))), { countRows: true }],
  ])('is left out of %s, with a warning that does not stop a script', (_format, file, options) => {
    const counts = countsOf(String(file), { ...PATHS, ...options });
    const rows = options?.countRows ? 2 : 1;
    expect(Object.fromEntries(counts.byKey)).toEqual({ 'views/tea': 2, 'views/fog': 1 });
    expect([counts.skipped, overcountWarningsOf(counts)]).toEqual([rows, []]);
    expect(counts.remarks).toEqual([
      expect.stringMatching(new RegExp(`^warning: left out ${rows} rows? with 2 views\\b\\P{Cc}*$`, 'u')),
    ]);
  });
});

describe('a key with a character from U+0080 to U+009F', () => {
  const fileWith = (name: string): string => `path,views\n/,7\n${name},4\n`;

  test.each<[name: string, options: ReadOptions]>([
    ['/cr\x8fme', { ...PATHS, encoding: 'windows-1252' }],
    ['/\x80', { ...PATHS, encoding: 'iso-8859-2' }],
    ['https://example.org/a\x9f/', { ...PATHS, encoding: 'iso-8859-15' }],
    ['https://cr\x8fme.example/tea', { ...PATHS, encoding: 'windows-1252' }],
    ['cr\x8fme', { ...PATHS, encoding: 'windows-1252' }],
    ['/cr\x8fme', { encoding: 'windows-1252' }],
  ])('such as %j is refused with the options %j, and the refusal names --encoding', (name, options) => {
    expect(read(fileWith(name), options)).toMatch(/^3: \P{Cc}* choose another --encoding\P{Cc}*$/u);
  });

  test.each([undefined, 'utf-8', 'utf-16le', 'utf-16be', 'gb18030'])(
    'is left out with --paths if the encoding is %s, which is a form of Unicode',
    (encoding) => {
      expect(read(fileWith('/cr\x8fme'), { ...PATHS, encoding })).toEqual({ 'views/index.html': 7 });
    },
  );

  test.each(['/cr%C2%8Fme', '/a\x1bb', '/a\x7fb'])(
    'is not assumed for %j, which is left out in any encoding',
    (name) => {
      expect(read(fileWith(name), { ...PATHS, encoding: 'windows-1252' })).toEqual({ 'views/index.html': 7 });
    },
  );
});

test.each([
  'www.blog.example/tea',
  'blog.example/',
  'www.blog.example',
  'blog.example:8443/tea',
  'localhost:3000/tea',
  '192.0.2.7/tea',
  'bücher.example/tea',
  'xn--e1afmkfd.xn--p1ai/tea',
  'node.js/intro',
])('with --paths, the preview says that %j may lack https://, and its key keeps the host', (name) => {
  const counts = countsOf(`path,views\n(not set),4\n${name},3\n/tea,9\n`, PATHS);
  const { byKey, remarks } = counts;
  expect([...byKey.keys()]).toEqual(['views/(not set)', `views/${name.replace(/\/$/, '')}`, 'views/tea']);
  expect(remarks).toEqual([
    expect.stringContaining('"(not set)" is neither a path nor a URL'),
    expect.stringMatching(`^warning: "${name}" .*put https:// before`),
  ]);
  expect(overcountWarningsOf(counts)).toEqual([]);
});

test.each(['about.html', 'blog/tea.html', 'v1.2/intro', '/node.js/intro', 'https://www.blog.example/tea'])(
  'with --paths, the preview does not say that %j lacks https://',
  (name) => {
    expect(countsOf(`path,views\n${name},3\n/fog,9\n`, PATHS).remarks.join()).not.toContain('put https://');
  },
);

describe('a path whose key is invalid', () => {
  test('is named in the warning with its line, if it is the first of several', () => {
    const { remarks } = countsOf('path,views\n/tea,5\n/a%00,"1,200"\n/b%00,34\n', PATHS);
    expect(remarks.join()).toMatch(/2 rows with 1234 views.*"\/a%00" in line 3/);
  });

  test('leaves nothing to import if it is the only row', () => {
    expect(read(`${LONG_PATH},1\n`, PATHS)).toEqual({});
  });

  test('still has to have a valid count', () => {
    expect(read(`/tea,5\n${LONG_PATH},1.2k\n`, PATHS)).toMatch(/^2: .*is not a count/);
  });

  test('is part of the sum that reveals a row of totals', () => {
    expect(overcountsIn(`/tea,5\n${LONG_PATH},4\n/all,9\n`, PATHS)).toMatch(/^"\/all" .* equals the sum/);
  });

  test('is one of the other rows that a row with the label "Total" is refused for', () => {
    expect(read(`path,views\n${LONG_PATH},4\nTotal,4\n`, PATHS)).toMatch(/^3: "Total" is labeled as a total/);
  });

  test('is one of the paths that reveal a total which is not a path', () => {
    expect(overcountsIn(`path,views\n${LONG_PATH},4\nAll,4\n`, PATHS)).toMatch(/^"All" .* is not a path/);
  });

  test.each([`${LONG_PATH},9`, `${LONG_PATH} Total,2`])(
    'is never taken for a total itself, because it is not imported (case %$)',
    (row) => {
      expect(overcountsIn(`/tea,5\n/fog,4\n${row}\n`, PATHS)).toBe('');
    },
  );

  test.each([LONG_PATH, `/tea?${'x'.repeat(300)}`, '/a\x1bb', `https://example.org${LONG_PATH}`])(
    'is refused without --paths, and the refusal suggests that flag, with which the import succeeds (case %$)',
    (path) => {
      const file = `path,views\n/fog,5\n${path},1\n`;
      expect(read(file)).toMatch(/^3: the key .* add --paths/);
      expect(read(file, PATHS)).toMatchObject({ 'views/fog': 5 });
    },
  );
});

test.each<[text: string, options: ReadOptions]>([
  ['long words '.repeat(40), PATHS],
  ['a\x1bb', PATHS],
  ['long words '.repeat(40), {}],
])(
  'an invalid key that is not a path is refused, because its column may be wrong (case %$)',
  (text, options) => {
    const refusal = read(`text,views\nshort,5\n${text},9\n`, options);
    expect(refusal).toMatch(/^3: the key .*: correct or remove the row$/);
  },
);

test('import decodes a file with --encoding, unless the file has a byte order mark', () => {
  expect(read(Buffer.from('/\x80é,5', 'latin1'), {}, 'windows-1252')).toEqual({ '/€é': 5 });
  expect(read(`\ufeff${PLAIN}`, {}, 'windows-1252')).toEqual(COUNTS);
  expect(read(Buffer.from(PLAIN, 'utf16le'), {}, 'utf-16le')).toEqual(COUNTS);
  expect(read(Buffer.from(PLAIN, 'utf16le').swap16(), {}, 'utf-16be')).toEqual(COUNTS);
});

describe('the keys that the preview shows for --encoding', () => {
  function shownKeys(keys: readonly string[], options: ReadOptions = {}): string[] {
    const file = `path,views\n${keys.map((key) => `${key},1\n`).join('')}`;
    const { remarks } = countsOf(file, { encoding: 'windows-1250', ...options });
    return remarks.filter((line) => line.startsWith('  "')).map((line) => line.slice(3, -1));
  }

  test('a key with a new letter is shown in full, even after many keys that share another letter', () => {
    const common = Array.from({ length: 50 }, (_, n) => `/café-${n}`);
    const long = `/${'a'.repeat(40)}ł${'a'.repeat(40)}`;
    expect(shownKeys(['/tea', ...common, long])).toEqual(['/café-0', long]);
  });

  test('at most ten keys are shown, and none without --encoding', () => {
    const keys = Array.from({ length: 20 }, (_, n) => String.fromCodePoint(0x4e00 + n));
    expect(shownKeys(keys)).toEqual(keys.slice(0, 10));
    expect(shownKeys(keys, { encoding: undefined })).toEqual([]);
  });

  test('letters from the prefix, from percent-encoding or in a dropped query do not cause a key to be shown', () => {
    const keys = ['/tea', '/caf%C3%A9', '/search?q=ż', '/łąka'];
    expect(shownKeys(keys, { prefix: 'é', paths: true })).toEqual(['é/łąka']);
  });
});

test.each([
  ['an empty referrer', 'time,path,referrer\n2026-03-01 10:00,/a,example.org\n2026-03-01 10:00,/a,\n'],
  ['two forms of dates', 'date,path\n2026-03-01,/a\n2026-03,/a\n'],
  ['a date beside a word', 'seen,path\n2026-03-01,/a\nnever,/a\n'],
  ['the label of a total', 'button,path\nSave,/a\nTotal,/a\n'],
])('with --count-rows, no row is taken for a subtotal because of %s', (_, file) => {
  const options = { countRows: true, keyColumn: 'path' };
  expect([read(file, options), overcountsIn(file, options)]).toEqual([{ '/a': 2 }, '']);
});

test.each(['10.1.22.3', '10.1.222.3', '1.1.11.111', '10.10.10.10:8080', '10.1.22.0/24'])(
  'the IP address %s is not a date, so its row is neither a subtotal nor part of a history',
  (address) => {
    const fileWith = (other: string): string => `address,path,views\n${other},/a,5\n${address},/a,7\n`;
    const options = { countColumn: 'views' };
    expect(overcountsIn(fileWith('192.0.2.10'), options)).toBe('');
    expect(remarksOn(fileWith(address.replace('1', '2')), options)).toContain(
      'they differ in column "address"',
    );
  },
);

test.each<Case>([
  ['a header', '2Path,Title,Bot\n/a,A,0\n/b,B,0\n/a,A,0\n'],
  ['a title line', 'Visits, all\nPath,Title,Date\n/a,A,2026-12-01\n/b,B,2026-12-01\n/a,A,2026-12-02\n'],
  ['no header', '/a,2026-12-01\n/b,2026-12-01\n/a,2026-12-02\n', { keyColumn: '1' }],
  ['one column', '/a\n/b\n/a\n'],
  ['a header in another language', 'Seite\n/a\n/b\n/a\n'],
  ['the form of a JSON array', '["/a", "/b", "/a"]'],
])(
  'a list of visits with %s is counted as one per row with --count-rows, and refused without that flag',
  (_, file, options) => {
    expect(read(file, { ...options, countRows: true })).toEqual({ '/a': 2, '/b': 1 });
    expect(read(file, options)).toMatch(/--count-rows/);
  },
);

test('in a file of one column, the first line is a header if --key-column is a name, and a key if it is a number', () => {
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
    'an export in the format %s is read back by import as the same counters, for any valid keys',
    async (format) => {
      const property = fc.asyncProperty(counters, async (all) => {
        const { byKey } = countsOf(textOf(Buffer.from(await exported(all, format)), undefined));
        expect([...byKey]).toEqual(all.map(({ key, value }) => [key, value]));
      });
      await fc.assert(property, { seed: 63, numRuns: 1000 });
    },
  );

  test('an export in CSV escapes keys that a spreadsheet would run as formulas, and has a byte order mark only if it is not ASCII', async () => {
    const all = ['=SUM(A1)', '+1', '-1', '@a', ' =1', "'=1", 'a;=1', 'tea'].map((key) => counterOf(key, 1));
    expect(await exported(all, 'csv')).toBe(
      `key,value\n'=SUM(A1),1\n'+1,1\n'-1,1\n'@a,1\n' =1,1\n''=1,1\n"a;=1",1\ntea,1\n`,
    );
    expect(await exported([counterOf('thé', 1)], 'csv')).toBe('\ufeffkey,value\nthé,1\n');
  });
});

describe('subtotal rows that have the same key as the rows that they sum', () => {
  const report = (label: string): string =>
    `path,month,views\n/tea,2026-10,412\n/tea,2026-11,377\n/tea,${label},789\n/fog,2026-10,158\n`;

  test.each(['Total', 'subtotal', 'Summe'])(
    'subtotal rows are refused if a cell says %s, and are added to the count with --force',
    (label) => {
      expect(read(report(label))).toMatch(/^4: this row of "\/tea" is labeled as a total/);
      expect(read(report(label), { force: true })).toEqual({ '/tea': 1578, '/fog': 158 });
    },
  );

  test('subtotal rows get a warning that a count may be too large if they are labeled in JSON, or are imported with --force', () => {
    const json = JSON.stringify([
      { path: '/tea', country: 'DE', views: 5 },
      { path: '/tea', country: 'Total', views: 5 },
    ]);
    expect(overcountsIn(json)).toContain('is labeled as a total');
    expect(overcountsIn(report('Total'), { force: true })).toContain('in line 4 is labeled as a total');
  });

  test.each(['', 'All', '2026', '2026-00'])(
    'subtotal rows get a warning that a count may be too large if they have %j in place of a month',
    (label) => expect(overcountsIn(report(label))).toContain('If such rows are subtotals'),
  );

  test('subtotal rows with any label get a warning that a count may be too large, if every key with several rows has one', () => {
    const file = 'page,country,views\n/tea,DE,9\n/tea,FR,5\n/tea,World,14\n/fog,DE,4\n/fog,World,4\n';
    expect(overcountsIn(file)).toContain('has a row that equals the sum of its other rows');
  });

  test('subtotal rows get a warning that a count may be too large if they follow a breakdown of 1,200 keys', () => {
    const rows = Array.from({ length: 1200 }, (_, n) => `p${n},DE,5\np${n},FR,6\n`);
    expect(overcountsIn(`page,country,views\n${rows.join('')}p1199,,11\n`)).toContain('an empty cell');
  });

  test.each([
    ['different counts', '/tea,DE,9\n/tea,FR,5\n/fog,DE,7'],
    ['pairs of equal counts', '/tea,DE,1\n/tea,FR,1\n/fog,DE,1\n/fog,FR,1'],
    ['one key whose counts happen to add up', '/tea,DE,3\n/tea,FR,2\n/tea,US,1\n/fog,DE,9\n/fog,FR,5'],
    ['one such key, and no other key with several rows', '/tea,DE,3\n/tea,FR,2\n/tea,US,1\n/fog,DE,9'],
    ['a row that happens to equal the sum of all others', '/tea,DE,100\n/tea,FR,50\n/fog,DE,50'],
  ])('no row is taken for a subtotal in a breakdown by country that has %s', (_, rows) => {
    expect(overcountsIn(`page,country,views\n${rows}\n`)).toBe('');
  });

  test('subtotal rows are not confused with ordinary rows whose title is or begins with a word such as "Sum" or "Total"', () => {
    const file =
      'path,title,views\n/a,Sum,4\n/a,Sum,5\n/b,Total eclipse,7\n/b,Eclipse,1\n/c,tea,412\n/c,sum,3\n';
    expect(read(file)).toEqual({ '/a': 9, '/b': 8, '/c': 415 });
  });
});
