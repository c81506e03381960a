/** Tests which files `import` takes for joined exports that overlap. Their warning stops a script, even with `--sum-rows`. */
import { describe, expect, test } from 'vitest';
import { countsOf, type ReadOptions } from '../../../../../src/server/commands/import/counts/counts.ts';
import { overcountWarningsOf } from './overcount-warnings.ts';

const COLUMNS: ReadOptions = { keyColumn: 'page', countColumn: 'views' };

/** Returns the warnings about an overlap in the file with these lines. */
const overlapsIn = (lines: readonly string[], options = COLUMNS): string[] =>
  overcountWarningsOf(countsOf(lines.join('\n'), options)).filter((warning) => warning.includes('overlap'));

const COUNTRIES = 'date,page,country,views';

describe('a row with a date and a count above 1 that is in the file twice', () => {
  test.each<[string, string[], string]>([
    [
      'a partial day differs in a second metric',
      [
        'date,page,views,visitors',
        '2026-03-01,tea,10,6',
        '2026-03-02,tea,4,2',
        '2026-03-01,tea,10,6',
        '2026-03-02,tea,9,5',
      ],
      'line 4 has the same key and date as line 2',
    ],
    [
      'it is the first row of its day in a breakdown',
      [COUNTRIES, '2026-03-01,tea,DE,2', '2026-03-01,tea,FR,4', '2026-03-01,tea,DE,2', '2026-03-02,tea,DE,7'],
      'line 4 has the same key and date as line 2',
    ],
    [
      'it is a later row of its day in a breakdown',
      [COUNTRIES, '2026-03-01,tea,DE,9', '2026-03-01,tea,FR,4', '2026-03-02,tea,DE,7', '2026-03-01,tea,FR,4'],
      'line 5 has the same key and date as line 3',
    ],
    [
      'an earlier row of its day differs only in the count',
      [COUNTRIES, '2026-03-01,tea,DE,3', '2026-03-02,tea,FR,7', '2026-03-01,tea,DE,4', '2026-03-01,tea,DE,4'],
      'line 5 has the same key and date as line 4',
    ],
    [
      'only another key has two dates, and its title has changed',
      [
        'date,page,title,views',
        '2026-03-01,tea,Tea,10',
        '2026-03-01,tea,Tea,10',
        '2026-03-01,fog,Fog,3',
        '2026-03-02,fog,Mist,5',
      ],
      'line 3 has the same key and date as line 2',
    ],
    [
      'the last key of the file has only one date',
      [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-02,tea,FR,7', '2026-03-01,fog,DE,3', '2026-03-01,fog,DE,3'],
      'line 5 has the same key and date as line 4',
    ],
    [
      'it is in a history, where another key has the same date',
      ['date,page,views', '2026-03-01,fog,3', '2026-03-01,tea,4', '2026-03-02,fog,7', '2026-03-01,tea,4'],
      'line 5 has the same key and date as line 3',
    ],
    [
      'the first row of its key has no date',
      [COUNTRIES, ',tea,DE,3', '2026-03-01,tea,DE,4', '2026-03-02,tea,FR,7', '2026-03-01,tea,DE,4'],
      'line 5 has the same key and date as line 3',
    ],
    [
      'its count does not fit into 32 bits',
      [COUNTRIES, `2026-03-01,tea,DE,${2 ** 32}`, '2026-03-02,tea,FR,7', `2026-03-01,tea,DE,${2 ** 32}`],
      'line 4 has the same key and date as line 2',
    ],
    [
      'only one of the two has quotes and spaces around its cells',
      [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-02,tea,FR,7', '"2026-03-01", tea ,"DE","4"'],
      'line 4 has the same key and date as line 2',
    ],
  ])('a row that is in the file twice gets a warning with both lines if %s', (_, lines, found) => {
    expect(overlapsIn(lines)).toEqual([expect.stringContaining(found)]);
  });

  test('the warning about a repeated row names its key and date, which find the row in JSON of one line too', () => {
    const row = (date: string, country: string) => ({ date, page: 'tea', country, views: 4 });
    const rows = [row('2026-03-01', 'DE'), row('2026-03-02', 'FR'), row('2026-03-02', 'FR')];
    expect(overlapsIn([JSON.stringify(rows)])).toEqual([
      expect.stringMatching(
        /^a row in line 1 has the same key and date as an earlier row \("tea", "2026-03-02"\)/,
      ),
    ]);
  });

  test.each([
    ['a history', ['date,page,views', '2026-03-01,tea,4', '2026-03-02,tea,7', '2026-03-02,tea,9']],
    ['a breakdown', [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-02,tea,FR,7', '2026-03-02,tea,FR,7']],
  ])('the warning about an overlap in %s says which dates to remove', (_, lines) => {
    expect(overlapsIn(lines)).toEqual([
      expect.stringMatching(
        /^line 4 has the same key and date as line 3.*remove the shared dates from one export, and keep the complete days/,
      ),
    ]);
  });

  test('a repeated row gets its warning beside the warning about a subtotal', () => {
    const lines = [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-02,tea,,7', '2026-03-01,tea,DE,4'];
    expect(countsOf(lines.join('\n'), COLUMNS).overcountWarnings).toEqual([
      expect.stringContaining('If such rows are subtotals'),
      expect.stringContaining('line 4 has the same key and date as line 2'),
    ]);
  });
});

describe('a file without such a row', () => {
  test.each<[string, string[], ReadOptions?]>([
    [
      'rows of one day that differ only in a text',
      [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-01,tea,FR,4', '2026-03-02,tea,DE,4'],
    ],
    [
      'rows of one day that differ only in a number',
      ['date,page,width,views', '2026-03-01,tea,390,4', '2026-03-01,tea,1920,4', '2026-03-02,tea,390,4'],
    ],
    [
      'rows of one day that differ only in the count',
      [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-01,tea,DE,5', '2026-03-01,tea,DE,6', '2026-03-02,tea,FR,4'],
    ],
    [
      'later rows of one day that differ only in the key',
      [
        COUNTRIES,
        '2026-03-01,tea,DE,3',
        '2026-03-01,fog,DE,3',
        '2026-03-01,tea,FR,4',
        '2026-03-01,fog,FR,4',
        '2026-03-02,tea,FR,4',
      ],
    ],
    [
      'rows of one day whose cells differ, but have the same CRC-32',
      [COUNTRIES, '2026-03-01,tea,plumless,4', '2026-03-01,tea,buckeroo,4', '2026-03-02,tea,FR,4'],
    ],
    [
      'repeated rows that count 1',
      [COUNTRIES, '2026-03-01,tea,DE,1', '2026-03-01,tea,DE,1', '2026-03-02,tea,FR,1'],
    ],
    [
      'repeated rows that count 1.0',
      [COUNTRIES, '2026-03-01,tea,DE,1.0', '2026-03-01,tea,DE,1.0', '2026-03-02,tea,FR,1.0'],
    ],
    [
      'repeated rows that count 0',
      [COUNTRIES, '2026-03-01,tea,DE,0', '2026-03-01,tea,DE,0', '2026-03-02,tea,FR,5'],
    ],
    [
      'repeated rows that --skip-empty leaves out',
      [COUNTRIES, '2026-03-01,tea,DE,', '2026-03-01,tea,DE,', '2026-03-01,tea,DE,3', '2026-03-02,tea,FR,5'],
      { ...COLUMNS, skipEmpty: true },
    ],
    [
      'repeated rows that --count-rows counts',
      [COUNTRIES, '2026-03-01,tea,DE,4', '2026-03-01,tea,DE,4', '2026-03-02,tea,FR,5'],
      { keyColumn: 'page', countRows: true },
    ],
    [
      'repeated rows without a date',
      [COUNTRIES, ',tea,DE,4', ',tea,DE,4', '2026-03-01,tea,FR,5', '2026-03-02,tea,FR,6'],
    ],
    [
      'repeated rows, but only one date and rows without any',
      [COUNTRIES, ',tea,FR,5', '2026-03-01,tea,DE,4', '2026-03-01,tea,DE,4', ',tea,FR,6'],
    ],
    [
      'equal months of a page, where each page has its own date of publication',
      [
        'page,published,views,visitors',
        'tea,2025-05-01,4,2',
        'fog,2025-06-01,3,2',
        'tea,2025-05-01,4,2',
        'fog,2025-06-01,6,5',
      ],
    ],
  ])('a file gets no warning about an overlap for %s', (_, lines, options) => {
    expect(overlapsIn(lines, options)).toEqual([]);
  });
});

describe('a list of events, in which a key has several rows for one date', () => {
  const eventsOf = (count: string): string[] => [
    'date,page,views',
    ...['01', '01', '02'].map((day) => `2026-05-${day},tea,${count}`),
  ];

  test.each(['1', '1.0', '1.00', '"1,0"', '01', '+1', '1e0', '" 1 "'])(
    'a list of events is summed without a warning if each count is written as %s',
    (one) => {
      const { byKey, overcountWarnings } = countsOf(eventsOf(one).join('\n'), COLUMNS);
      expect([byKey.get('tea'), overcountWarnings]).toEqual([3, []]);
    },
  );

  test('a list of events is summed without a warning if its JSON has each count as the text "1.0"', () => {
    const rows = ['01', '01', '02'].map((day) => ({ date: `2026-05-${day}`, page: 'tea', views: '1.0' }));
    expect(overlapsIn([JSON.stringify(rows)])).toEqual([]);
  });

  test('a list of events gets no warning, and needs no --sum-rows, if --count-rows counts its rows', () => {
    const counts = countsOf(eventsOf('4').join('\n'), { keyColumn: 'page', countRows: true });
    expect(counts).toMatchObject({ overcountWarnings: [], largestSumOfRows: undefined });
  });

  test.each(['2', '2.0', '10'])('the same rows get a warning if each count is %s', (count) => {
    expect(overlapsIn(eventsOf(count))).toHaveLength(1);
  });
});

describe('the exports of analytics services', () => {
  /** Returns the rows of a page and a day, in which each metric is derived from the number of views. */
  type Rows = (page: string, date: string, views: number) => string[];

  const SHAPES: readonly [service: string, header: string, ReadOptions, Rows][] = [
    [
      'Plausible',
      '"date","hostname","page","visits","visitors","pageviews"',
      { keyColumn: 'page', countColumn: 'pageviews' },
      (page, date, views) =>
        ['example.org', 'www.example.org'].map(
          (host) => `"${date}","${host}","/${page}",${views - 1},${views - 2},${views}`,
        ),
    ],
    [
      'Google Analytics',
      'date,pagePath,screenPageViews,activeUsers',
      { keyColumn: 'pagePath', countColumn: 'screenPageViews' },
      (page, date, views) => [`${date.replaceAll('-', '')},/${page},${views},${views - 2}`],
    ],
    [
      'Google Search Console',
      'Date,Device,Page,Clicks,Impressions,CTR,Position',
      { keyColumn: 'Page', countColumn: 'Clicks' },
      (page, date, views) =>
        ['MOBILE', 'DESKTOP'].map(
          (device) => `${date},${device},https://example.org/${page},${views},${20 * views},5%,4.2`,
        ),
    ],
    [
      'GitHub',
      'repository_name,date,views,unique_visitors',
      { keyColumn: 'repository_name', countColumn: 'views' },
      (page, date, views) => [`${page},${date},${views},${views - 2}`],
    ],
    [
      'GoatCounter',
      '',
      { keyColumn: 'path_id', countColumn: 'count' },
      (page, date, count) =>
        [1, 2].map((referrer) =>
          JSON.stringify({ hour: `${date}T10:00:00Z`, path_id: page.charCodeAt(0), ref_id: referrer, count }),
        ),
    ],
  ];

  /** Returns an export of the days from `first` to `last`. The last day is not over yet, so it has fewer views. */
  function exported(rowsOf: Rows, first: number, last: number): string[] {
    const days = Array.from({ length: last - first + 1 }, (_, index) => first + index);
    return days.flatMap((day) =>
      ['tea', 'fog'].flatMap((page) => rowsOf(page, `2026-03-${day}`, day === last ? 3 : 5 + (day % 3))),
    );
  }

  test.each(SHAPES)(
    'two joined exports of %s get a warning if they share whole days, and none once those are removed from one',
    (_, header, options, rowsOf) => {
      const [earlier, later] = [exported(rowsOf, 10, 20), exported(rowsOf, 17, 27)];
      expect(overlapsIn([header, ...earlier, ...later], options)).toHaveLength(1);
      expect(overlapsIn([header, ...later, ...earlier], options)).toHaveLength(1);
      const beforeShared = earlier.slice(0, exported(rowsOf, 10, 16).length);
      expect(countsOf([header, ...beforeShared, ...later].join('\n'), options).overcountWarnings).toEqual([]);
    },
  );
});
