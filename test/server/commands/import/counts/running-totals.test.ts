/** Tests what `import` says about a file that has rows for several dates, which may be running totals. */
import { describe, expect, test } from 'vitest';
import { countsOf, type ReadOptions } from '../../../../../src/server/commands/import/counts/counts.ts';

const TOTALS = [100, 107, 107, 121, 128, 135, 142];
const DAILY = [9, 4, 7, 12, 3, 3, 8];

/** Writes the date of a day in January 2026. */
type DateFormat = (day: number) => string;

const iso: DateFormat = (day) => `2026-01-${String(day).padStart(2, '0')}`;
const german: DateFormat = (day) => `${day}.1.2026`;

/** Returns a row for each of `counts`, on consecutive days. They begin on the 7th, so that a day gains a digit. */
const rowsOf = (key: string, counts: readonly (number | string)[], dateOf: DateFormat = iso): string[] =>
  counts.map((count, index) => `${dateOf(7 + index)},${key},${count}`);

const csvOf = (rows: readonly string[], header = 'date,path,views'): string => [header, ...rows].join('\n');

const countIn = (row: string): number => Number(row.split(',').at(-1));
const largestFirst = (rows: readonly string[]): string[] => rows.toSorted((a, b) => countIn(b) - countIn(a));

/** Whether the file gets the warning about running totals, as one of the warnings that stop a script. */
const isSuspected = (file: string, options?: ReadOptions): boolean =>
  countsOf(file, options).overcountWarnings.some((warning) => warning.includes('running totals'));

/** The headers and cells of files that spread a date over several columns. */
const SPREAD_DATES: [string, DateFormat][] = [
  ['year,month', (day) => (day < 13 ? `2025,${day}` : '2026,1')],
  ['year,quarter', (day) => `${2020 + Math.floor(day / 4)},Q${(day % 4) + 1}`],
  ['year,week', (day) => `2026,W${day}`],
  ['date,hour', (day) => `2026-01-07,${day}:00`],
  ['date,month', (day) => `${iso(day)},January`],
];
const CHOSEN: ReadOptions = { keyColumn: 'path', countColumn: 'views' };

describe('import suspects running totals', () => {
  test('with a warning that gives both remedies, and still sums the rows', () => {
    const { byKey, overcountWarnings } = countsOf(csvOf(rowsOf('tea', TOTALS)));
    expect(overcountWarnings).toEqual([
      expect.stringMatching(/running totals.*keep only the latest rows.*its own period, add --force/),
    ]);
    expect(byKey.get('tea')).toBe(840);
  });

  test.each<[string, readonly number[]]>([
    ['never change', [2, 2, 2, 2, 2, 2, 2]],
    ['make only five steps that do not stay at 0 or 1', [0, 0, 1, 2, 3, 4, 5]],
    ['fall in one of eleven steps', [1, 2, 3, 4, 5, 6, 5, 7, 8, 9, 10, 11]],
  ])('if the counts of a key %s', (_, counts) => {
    expect(isSuspected(csvOf(rowsOf('tea', counts)))).toBe(true);
  });

  test('if five keys make one step each', () => {
    const rows = ['a', 'b', 'c', 'd', 'e'].flatMap((key) => rowsOf(key, [0, 0, 0, 1, 1, 1, 1]));
    expect(isSuspected(csvOf(rows))).toBe(true);
  });

  test.each<[string, DateFormat]>([
    ['2026-01-07', iso],
    ['2026/1/7', (day) => `2026/1/${day}`],
    ['20260107', (day) => iso(day).replaceAll('-', '')],
    ['2026-W7', (day) => `2026-W${day}`],
    ['2026-01-07T03:00:00Z', (day) => `${iso(day)}T03:00:00Z`],
    ['7.1.2026', german],
    ['1/7/26', (day) => `1/${day}/26`],
    ['31.12.2025', (day) => (day < 10 ? `${day + 22}.12.2025` : german(day - 9))],
    ['2/28/2026', (day) => (day < 10 ? `2/${day + 19}/2026` : `3/${day - 9}/2026`)],
    ['Jan 7, 2026', (day) => `"Jan ${day}, 2026"`],
    ['1767744000', (day) => String(1_767_139_200 + day * 86_400)],
  ])('in rows of any order if the dates are written like %s', (_, dateOf) => {
    const rows = rowsOf('tea', TOTALS, dateOf);
    const shuffled = [3, 0, 6, 1, 5, 2, 4].map((index) => rows[index] ?? '');
    expect(isSuspected(csvOf(shuffled))).toBe(true);
  });

  test.each(SPREAD_DATES)('in rows of any order if the dates have the columns %s', (columns, dateOf) => {
    const rows = rowsOf('tea', TOTALS, dateOf);
    const shuffled = [3, 0, 6, 1, 5, 2, 4].map((index) => rows[index] ?? '');
    expect(isSuspected(csvOf(shuffled, `${columns},path,views`), CHOSEN)).toBe(true);
  });

  const MONTHS = ['Oct-25', 'Nov-25', 'Dec-25', 'Jan-26', 'Feb-26', 'Mar-26', 'Apr-26'];

  test.each<[string, DateFormat]>([
    ['Q1 2026', (day) => `Q${(day % 4) + 1} ${2020 + Math.floor(day / 4)}`],
    ['Oct-25', (day) => MONTHS[day - 7] ?? ''],
    ['Dec 31', (day) => (day < 10 ? `Dec ${day + 22}` : `Jan ${day - 9}`)],
    ['7/2025', (day) => (day < 13 ? `${day}/2025` : '1/2026')],
  ])('in rows that are oldest first or newest first if the dates are written like %s', (_, dateOf) => {
    const oneKey = rowsOf('tea', TOTALS, dateOf);
    const twoKeys = [...oneKey, ...rowsOf('fog', TOTALS, dateOf)];
    const files = [oneKey, oneKey.toReversed(), twoKeys, twoKeys.toReversed()];
    expect(files.map((rows) => isSuspected(csvOf(rows)))).toEqual([true, true, true, true]);
  });

  test('if the year and the name of the month have columns of their own', () => {
    const rows = rowsOf('tea', TOTALS, (day) => MONTHS[day - 7]?.replace(/(\w+)-(\d+)/, '20$2,$1') ?? '');
    const files = [rows, rows.toReversed()].map((each) => csvOf(each, 'year,month,path,views'));
    expect(files.map((file) => isSuspected(file, CHOSEN))).toEqual([true, true]);
  });

  const hourOf = (day: number): string => `2026-01-07,${((day + 1) % 12) + 1}:00`;

  test.each<[string, string, DateFormat]>([
    ['1:00 PM', 'date,hour', (day) => `${hourOf(day)} ${day < 10 ? 'AM' : 'PM'}`],
    ['1:00 p.m.', 'date,hour', (day) => `${hourOf(day)} ${day < 10 ? 'a.m.' : 'p.m.'}`],
    ['Q1 2026', 'published,quarter', (day) => `2019-12-05,Q${(day % 4) + 1} ${2020 + Math.floor(day / 4)}`],
    ['1/2026', 'published,month', (day) => `2019-12-05,${day < 13 ? `${day}/2025` : '1/2026'}`],
    ['31.01.', 'year,date', (day) => (day < 10 ? `2026,${day + 22}.01.` : `2026,0${day - 9}.02.`)],
  ])('in rows that are oldest first if a later column has dates like %s', (_, columns, dateOf) => {
    expect(isSuspected(csvOf(rowsOf('tea', TOTALS, dateOf), `${columns},path,views`), CHOSEN)).toBe(true);
  });

  test('if a date that never changes comes before the date of each row', () => {
    const rows = rowsOf(
      'tea',
      TOTALS,
      (day) => `1.3.2024,${day < 10 ? `${day + 22}.12.2025` : german(day - 9)}`,
    );
    expect(isSuspected(csvOf(rows, 'published,date,path,views'), { countColumn: 'views' })).toBe(true);
  });

  test('without hiding the warning about a row that is the sum of the others', () => {
    const rows = ['tea', 'fog', 'ink', 'pot'].flatMap((key, index) => {
      const counts = TOTALS.map((total) => (index + 3) * total);
      const sum = 2 * counts.reduce((a, b) => a + b);
      return [
        ...rowsOf(`${key},DE`, counts),
        ...rowsOf(`${key},FR`, counts),
        `${iso(13)},${key},World,${sum}`,
      ];
    });
    const { overcountWarnings } = countsOf(csvOf(rows, 'date,path,country,views'), { keyColumn: 'path' });
    expect(overcountWarnings).toEqual([
      expect.stringContaining('equals the sum of its other rows'),
      expect.stringContaining('running totals'),
    ]);
  });

  test('if a key has several series, such as one for each release with the date of that release', () => {
    const rows = [
      ...rowsOf('tea,v1,2025-03-01', TOTALS),
      ...rowsOf('tea,v2,2025-09-01', [1, 2, 3, 4, 5, 6, 7]),
    ];
    expect(isSuspected(csvOf(rows, 'date,path,tag,published,views'))).toBe(true);
  });

  test('if a key has several rows for each date, which only differ in numbers', () => {
    const rows = [...rowsOf('tea,1.0', TOTALS), ...rowsOf('tea,2.0', [1, 2, 3, 4, 5, 6, 7])];
    expect(isSuspected(csvOf(rows, 'date,path,version,views'), { countColumn: 'views' })).toBe(true);
  });

  test('if the counts have thousands separators', () => {
    const counts = TOTALS.map((total) => `1.${total}`);
    expect(isSuspected(csvOf(rowsOf('tea', counts)), { thousands: 'point' })).toBe(true);
  });

  test('if --skip-empty leaves out a row in between', () => {
    expect(
      isSuspected(csvOf(rowsOf('tea', TOTALS.toSpliced(3, 0, NaN))).replace('NaN', ''), { skipEmpty: true }),
    ).toBe(true);
  });

  test('in a JSON file', () => {
    const rows = TOTALS.map((views, index) => ({ date: iso(1 + index), path: 'tea', views }));
    expect(isSuspected(JSON.stringify(rows))).toBe(true);
  });
});

describe('import does not suspect running totals', () => {
  test.each<[string, readonly number[]]>([
    ['rise and fall', DAILY],
    ['only fall', [90, 80, 70, 60, 50, 40, 30]],
    ['have only six dates', TOTALS.slice(1)],
    ['make only four steps that do not stay at 0 or 1', [0, 0, 1, 1, 2, 3, 4]],
    ['are all 1, as in a list of events', [1, 1, 1, 1, 1, 1, 1]],
    ['fall in one of ten steps', [1, 2, 3, 4, 5, 6, 5, 7, 8, 9, 10]],
  ])('if the counts of a key %s', (_, counts) => {
    expect(isSuspected(csvOf(rowsOf('tea', counts)))).toBe(false);
  });

  test('if one key only rises, but another rises and falls', () => {
    expect(isSuspected(csvOf([...rowsOf('tea', TOTALS), ...rowsOf('fog', DAILY)]))).toBe(false);
  });

  test('if seven rising rows have only six different dates', () => {
    expect(isSuspected(csvOf([...rowsOf('tea', TOTALS.slice(1)), `${iso(12)},tea,150`]))).toBe(false);
  });

  test('if rising rows have no dates', () => {
    const rows = TOTALS.map((total, id) => `${id},tea,${total}`);
    expect(isSuspected(csvOf(rows, 'id,path,views'))).toBe(false);
  });

  test.each<[string, DateFormat]>([
    ['2026-01-07', iso],
    ['7.1.2026', german],
  ])('in a report of daily counts that has its largest counts first, with dates like %s', (_, dateOf) => {
    const rows = [...rowsOf('tea', DAILY, dateOf), ...rowsOf('fog', DAILY.toReversed(), dateOf)];
    expect(isSuspected(csvOf(largestFirst(rows)))).toBe(false);
  });

  test.each<[string, DateFormat]>([
    ['7.1.2026', german],
    ['1/7/2026', (day) => `1/${day}/2026`],
    ['7 Jan 2026', (day) => `${day} Jan 2026`],
  ])('if daily counts with dates like %s only fall, or are ranked within their key', (_, dateOf) => {
    const ranked = largestFirst(rowsOf('tea', DAILY, dateOf));
    const files = [rowsOf('tea', TOTALS.toReversed(), dateOf), ranked, ranked.toReversed()];
    expect(files.map((rows) => isSuspected(csvOf(rows)))).toEqual([false, false, false]);
  });

  test.each(SPREAD_DATES)(
    'if the largest counts come first, and the dates have the columns %s',
    (columns, dateOf) => {
      const rows = largestFirst(rowsOf('tea', DAILY, dateOf));
      expect(isSuspected(csvOf(rows, `${columns},path,views`), CHOSEN)).toBe(false);
    },
  );

  test('with --count-rows, because that reads no counts', () => {
    expect(isSuspected(csvOf(rowsOf('tea', TOTALS)), { countRows: true })).toBe(false);
  });
});

describe('the preview', () => {
  const saysThatDatesAreSummed = (file: string, options?: ReadOptions): boolean =>
    countsOf(file, options).reading.some((line) => /summed across dates.*its own period alone/.test(line));

  test.each<[string, string, ReadOptions?]>([
    ['two days of one key', csvOf(rowsOf('tea', [9, 4]))],
    ['days and countries', 'date,path,country,views\n2026-01-01,tea,DE,9\n2026-01-02,tea,FR,4'],
    ['two spellings of one path', csvOf(['2026-01-01,/tea,9', '2026-01-02,/tea/,4']), { paths: true }],
  ])(
    'says that rows are summed across dates, without stopping a script, if a file has %s',
    (_, file, options) => {
      expect(saysThatDatesAreSummed(file, options)).toBe(true);
      expect(countsOf(file, options).overcountWarnings).toEqual([]);
    },
  );

  test.each<[string, string, ReadOptions?]>([
    ['each key has one row', csvOf(['2026-01-01,tea,9', '2026-01-02,fog,4'])],
    ['all rows have one date', 'date,path,country,views\n2026-01-01,tea,DE,9\n2026-01-01,tea,FR,4'],
    ['the rows have no dates', 'path,country,views\ntea,DE,9\ntea,FR,4'],
    ['each row counts 1', csvOf(rowsOf('tea', [9, 4])), { countRows: true }],
  ])('does not say that rows are summed across dates if %s', (_, file, options) => {
    expect(saysThatDatesAreSummed(file, options)).toBe(false);
  });
});
