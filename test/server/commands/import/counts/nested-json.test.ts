/** Tests that `import` reaches all parts of a JSON file, and says which parts it does not read. */
import { describe, expect, test } from 'vitest';
import {
  type Counts,
  countsOf,
  type ReadOptions,
} from '../../../../../src/server/commands/import/counts/counts.ts';
import { BadFile } from '../../../../../src/server/commands/import/counts/table.ts';
import { isListedRefusal } from '../refusals.ts';

/** A string stands for the text of the file, and any other value for its JSON. */
const read = (file: unknown, options?: ReadOptions): Counts =>
  countsOf(typeof file === 'string' ? file : JSON.stringify(file), options);

const countsIn = (file: unknown, options?: ReadOptions): object =>
  Object.fromEntries(read(file, options).byKey);

function refusalOf(file: unknown, options?: ReadOptions): string {
  try {
    read(file, options);
  } catch (error) {
    if (error instanceof BadFile && isListedRefusal(error.message))
      return [...error.listing, error.message].join('\n');
    throw error;
  }
  throw new Error('the file is imported');
}

const warningsOf = (file: unknown, options?: ReadOptions): string[] =>
  read(file, options).remarks.filter((remark) => remark.startsWith('warning:'));

const fields = (count: number, value: unknown = true): object =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`f${at + 1}`, value]));

describe('a row with more than 200 fields', () => {
  const wide = fields(250);

  test.each<[what: string, file: unknown, keyColumn: string, countColumn: string]>([
    ['its own fields after nested fields', [{ wide, path: 'tea', views: 5 }], 'path', 'views'],
    ['the name of the row and a field', { tea: { wide, views: 5 } }, 'key', 'views'],
    ['a nested field after the first 200', [{ path: 'tea', wide, stats: { n: 5 } }], 'path', 'Stats.N'],
    ['the numbers of two of the first 200 fields', [{ a: { b: 'tea', c: 5 }, wide, views: 7 }], '1', '2'],
    ['a number that is also the name of a later field', [['tea', { a: 4, b: 5, wide }, 7]], '1', '3'],
    ['an element of a long list', [['tea', ...Object.values(wide), 5]], '1', '252'],
  ])(
    'a row with more than 200 fields is imported if the flags name %s',
    (_, file, keyColumn, countColumn) => {
      expect(countsIn(file, { keyColumn, countColumn })).toEqual({ tea: 5 });
      expect(warningsOf(file, { keyColumn, countColumn })).toEqual([]);
    },
  );

  test.each<ReadOptions>([{}, { keyColumn: 'path' }, { countColumn: 'views' }])(
    'a row with more than 200 fields is refused with the options %j, which do not name both columns',
    (options) => {
      expect(refusalOf([{ path: 'tea', views: 5, wide }], options)).toMatch(
        /more than 200 different fields: .* --key-column NAME --count-column NAME$/,
      );
    },
  );

  test('a row with more than 200 fields needs only --key-column if each row counts 1', () => {
    const file = [{ wide, path: 'tea' }];
    expect(refusalOf(file, { countRows: true })).toMatch(/--key-column NAME$/);
    expect(countsIn(file, { countRows: true, keyColumn: 'path' })).toEqual({ tea: 1 });
  });

  test('a row with more than 200 fields is refused if a flag gives the number of a field after the first 200', () => {
    const options = { keyColumn: 'path', countColumn: '252' };
    expect(refusalOf([{ path: 'tea', ...wide, n: 5 }], options)).toContain('does not match');
  });

  test('when import asks which part of a file to read, it suggests both column flags for rows with more than 200 fields', () => {
    const file = { tea: { views: 5, wide }, fog: { views: 7, wide }, site: 'a' };
    expect(refusalOf(file)).toContain('--table . --key-column key --count-column views (');
  });
});

test('a row with exactly 200 fields needs no flags, and its own fields come first among the unused columns', () => {
  const { byKey, reading } = read([{ slug: 'tea', views: 5, by: fields(197), isDraft: false }]);
  expect(Object.fromEntries(byKey)).toEqual({ tea: 5 });
  expect(reading.at(-1)).toMatch(/not used: "isDraft", "by.f1"/);
});

const pages = [
  { path: '/tea', views: 5 },
  { path: '/fog', views: 7 },
];
const COUNTS = { '/tea': 5, '/fog': 7 };

describe('a list inside a row', () => {
  const LONG = 'aListWithANameThatIsMuchTooLongForAMessage';

  describe.each<[what: string, file: unknown, table: string, list: string]>([
    ['in a list', [{ pages }], '1.pages', 'pages'],
    [
      'below objects and lists',
      { data: { sites: [{ zones: [{ [LONG]: pages }] }] } },
      `data.sites.1.zones.1.${LONG}`,
      `zones.1.${LONG}`,
    ],
    ['that is the row itself', [pages], '1', ''],
    [
      'with dots and blanks in its name',
      [{ 'a.b': { 'top pages': pages } }],
      '1.a.b.top pages',
      'a.b.top pages',
    ],
    ['in JSON Lines', `{"site": "a"}\n${JSON.stringify({ pages })}`, '2.pages', 'pages'],
    ['in an object of rows', { '/a': { all: { pages } } }, '/a.all.pages', 'all.pages'],
  ])('%s', (_, file, table, list) => {
    const argument = table.includes(' ') ? `'${table}'` : table;
    const first = list === '' ? '1' : `${list}.1`;

    test('a list inside a row can be chosen with --table', () => {
      expect(countsIn(file, { table })).toEqual(COUNTS);
      expect(warningsOf(file, { table })).toEqual([]);
    });

    test('a list inside a row is suggested when import asks for the columns', () => {
      expect(refusalOf(file)).toContain(`add --table ${argument} instead`);
    });

    const named = { keyColumn: `${first}.path`, countColumn: `${first}.views`, skipEmpty: true };

    test('a list inside a row gets a warning that suggests --table if the numbers of the columns select one element', () => {
      const [keyColumn, countColumn] = refusalOf(file).match(/\d+(?= ".*": (?:\/tea|5)$)/gm) ?? [];
      const options = { ...named, keyColumn, countColumn };
      expect(warningsOf(file, options)).toEqual([expect.stringContaining(`--table ${argument}`)]);
    });

    test('a list inside a row gets no warning if the flags name one of its elements', () => {
      expect([countsIn(file, named), warningsOf(file, named)]).toEqual([{ '/tea': 5 }, []]);
    });
  });

  test('a list inside a row is listed with the other lists if there are several', () => {
    expect(refusalOf([{ pages }, { pages, referrers: pages }])).toMatch(
      /--table 1.pages: 2 rows.*\n.*--table 2.pages: .*\n.*--table 2.referrers: [^]*add --table PATH/,
    );
  });

  test('a list inside a row is listed if --table names a part that does not exist', () => {
    expect(refusalOf([{ pages }], { table: 'pages' })).toMatch(/"1.pages": 2 rows[^]*or leave out --table/);
  });

  test('a list inside a row gets a warning that --table reads only one row, if other rows have counts too', () => {
    const file = [{ pages }, { pages: [{ path: '/ink', views: 1 }] }];
    expect(warningsOf(file, { keyColumn: '1', countColumn: '2' })).toEqual([
      expect.stringMatching(/--table 1.pages .* leaves out the other rows/),
    ]);
  });

  test.each<[what: string, days: unknown[][], column: string, number: string]>([
    ['plain values', [[1, 2], [3]], 'days.1', '2'],
    [
      'the same number of values in each row',
      [
        [1, 2],
        [3, 4],
      ],
      'days.1',
      '2',
    ],
    [
      'wrapped values',
      [
        [{ views: 1 }, { views: 2 }],
        [{ views: 3 }, { views: 4 }],
      ],
      'days.1.views',
      '2',
    ],
    [
      'records without the key',
      [
        [
          { day: 'a', views: 1 },
          { day: 'b', views: 2 },
        ],
      ],
      'days.1.views',
      '3',
    ],
  ])(
    'a list inside a row gets a warning without --table if it has %s, unless a flag names the element',
    (_, lists, countColumn, number) => {
      const file = lists.map((days, at) => ({ path: `/${at}`, days }));
      const warnings = warningsOf(file, { keyColumn: 'path', countColumn: number });
      expect(warnings).toEqual([expect.stringContaining('only one element of the list "days"')]);
      expect(warnings[0]).not.toContain('--table');
      expect(warningsOf(file, { keyColumn: 'path', countColumn: countColumn.toUpperCase() })).toEqual([]);
    },
  );

  test('a list inside a row gets its warning together with the suggestion to name one of its elements', () => {
    const rows = Array.from({ length: 200 }, (_, at) => ({ path: `/${at}`, title: 'a', days: [{ n: 15 }] }));
    const refusal = refusalOf([...rows, { path: '/tea', days: [{ n: 20 }, { n: 9000 }] }]);
    expect(refusal).toContain('add --count-column days.1.n');
    expect(refusal).toContain('only one element of the list "days"');
    expect(refusalOf(rows)).not.toContain('warning');
  });

  test('if --key-column names an element of a list inside a row, the suggestion to name an element comes without a warning', () => {
    const file = [
      { pages: [{ path: '/a', title: 'A', n: 15 }, { path: '/b' }] },
      { pages: [{ path: '/c', title: 'C', n: 20 }] },
    ];
    const refusal = refusalOf(file, { keyColumn: 'pages.1.path' });
    expect(refusal).toContain('add --count-column pages.1.n');
    expect(refusal).not.toContain('warning');
  });

  test('a list inside a row gets a warning for each of two parallel lists whose element no flag names', () => {
    const file = [
      { paths: ['/a', '/b'], views: [5, 7] },
      { paths: ['/c', '/d'], views: [1, 2] },
    ];
    expect(warningsOf(file, { keyColumn: '1', countColumn: '3' })).toHaveLength(2);
    expect(warningsOf(file, { keyColumn: 'paths.1', countColumn: '3' })).toEqual([
      expect.stringContaining('"views"'),
    ]);
  });

  test('a list inside a row gets no warning if it has the metrics of the only row', () => {
    const file = [
      {
        dimensionValues: [{ value: '/tea' }, { value: 'web' }],
        metricValues: [{ value: '5' }, { value: '3' }],
      },
    ];
    expect(warningsOf(file, { keyColumn: '1', countColumn: '3' })).toEqual([]);
  });

  test.each<[what: string, file: unknown, options: ReadOptions]>([
    [
      'has the parts of a compound key, and a flag names one of them',
      pages.map(({ path, views }) => ({ key: ['views', path], value: views })),
      { keyColumn: 'key.2' },
    ],
    ['has one element', pages.map((page) => ({ pages: [page] })), {}],
    [
      'has neither the keys nor the counts',
      pages.map((page) => ({ ...page, tags: [{ a: 'b', c: 'd' }, { a: 'e' }] })),
      {},
    ],
    [
      'is a pair of a key and an object',
      pages.map(({ path, views }) => [path, { views, users: 1 }]),
      { countColumn: '2.views' },
    ],
    [
      'has the key and the count in different elements',
      pages.map((page) => Object.values(page).map((value) => ({ type: typeof value, value }))),
      { keyColumn: '1.value', countColumn: '2.value' },
    ],
    [
      'has the metrics of a row as plain values',
      pages.map(({ path, views }) => ({ path, metrics: [views, 1] })),
      { countColumn: 'metrics.1' },
    ],
    [
      'has the metrics of a row as wrapped values',
      pages.map(({ path, views }) => ({ path, metrics: [{ value: 1 }, { value: views }] })),
      { countColumn: 'metrics.2.value' },
    ],
  ])('a list inside a row gets no warning if it %s', (_, file, options) => {
    expect(countsIn(file, options)).toEqual(COUNTS);
    expect(warningsOf(file, options)).toEqual([]);
  });
});

describe('a question about the parts of a file', () => {
  const figures = { pageviews: 500, visitors: 70 };
  const tea = { downloads: 900, '1.0': 600 };
  const downloads = { tea: 900, fog: 70 };

  test.each<[what: string, file: unknown, flag: string, counts: object]>([
    ['figures beside an object', { ...figures, before: { pageviews: 3, visitors: 4 } }, '--table .', figures],
    ['figures beside a larger object', { ...figures, before: fields(5, 1) }, '--table .', figures],
    ['figures beside two lists', { pages, site: 'a', ...figures, more: pages }, '--table .', figures],
    ['figures beside an object without counts', { ...figures, site: { name: 'a' } }, '--table .', figures],
    [
      'figures beside a list without counts',
      { ...figures, tags: [{ a: 'b' }, { a: 'c' }] },
      '--table .',
      figures,
    ],
    [
      'figures beside a fraction and a version',
      { ...figures, rate: 0.43, version: '1.2.3', before: figures },
      '--table .',
      figures,
    ],
    ['figures in strings', { pageviews: '500', visitors: '70', before: figures }, '--table .', figures],
    [
      'rows with a slash in one name',
      { tea, fog: { downloads: 70, 'beta/2': 5 } },
      '--count-column downloads',
      downloads,
    ],
    ['a single row', { tea: { ...tea, 'beta/2': 5 } }, '--count-column downloads', { tea: 900 }],
    [
      'rows with nested counts and a path',
      { tea: { all: { n: 900 }, '/a': 1 }, fog: { all: { n: 70 } } },
      '--count-column all.n',
      downloads,
    ],
    [
      'figures that are named like the fields of a row',
      { page: '12', views: 500, before: { views: 310 } },
      '--table .',
      { page: 12, views: 500 },
    ],
    [
      'rows with a second field that could be the key',
      { 101: { name: 'Tea', views: 500, '/tea': 480 }, 102: { name: 'Fog', views: 70, '/fog': 66 } },
      '--key-column key --count-column views',
      { 101: 500, 102: 70 },
    ],
    [
      'rows with ids, and a field with the key',
      { a: { slug: 'tea', downloads: 900 }, b: { slug: 'fog', downloads: 70 }, site: 'a' },
      '--table . --key-column slug --count-column downloads',
      downloads,
    ],
    [
      'rows with nested counts beside a single value',
      { tea: { all: { n: 900 } }, fog: { all: { n: 70 } }, site: 'a' },
      '--table . --count-column all.n',
      downloads,
    ],
    [
      'rows with many columns',
      { tea: { ...fields(30, 1), downloads: 900 }, fog: { ...fields(30, 1), downloads: 70, 'beta/2': 5 } },
      '--count-column downloads',
      downloads,
    ],
    [
      'rows that contain lists',
      { tea: { downloads: 900, replies: pages }, fog: { downloads: 70, replies: pages } },
      '--table . --key-column key --count-column downloads',
      downloads,
    ],
    [
      'rows beside a single value',
      { tea, fog: { downloads: 70 }, updatedAt: 1_700_000_000_000 },
      '--table . --count-column downloads',
      downloads,
    ],
  ])(
    "import's question about a nested file lists a flag that reads the top level, if that has %s",
    (_, file, flags, counts) => {
      expect(refusalOf(file)).toContain(`\n  ${flags} (`);
      const [table, keyColumn, countColumn] = ['table', 'key-column', 'count-column'].map(
        (flag) => new RegExp(`--${flag} (\\S+)`).exec(flags)?.[1],
      );
      expect(countsIn(file, { table, keyColumn, countColumn })).toEqual(counts);
    },
  );

  test("import's question about a nested file does not advise leaving out a mistyped --table, which could import another part", () => {
    expect(refusalOf({ counts: figures, referrers: pages }, { table: 'count' })).not.toContain('leave out');
  });

  test("import's question about a nested file says that top-level counts are only read without the --count-column that was given", () => {
    const file = { views: 500, before: { views: 310 }, after: { views: 600 } };
    expect(refusalOf(file, { countColumn: 'views' })).toContain('--table . without --count-column (');
  });

  test("import's question about a nested file shortens a long list of columns, and says how many choices it leaves out", () => {
    const lines = refusalOf({ site: 'a', views: fields(100, 1), likes: fields(100, 1) }).split('\n');
    expect(lines.filter((line) => line.includes('--count-column'))).toHaveLength(20);
    expect(lines).toContain('  and 80 more');
  });

  test("import's question about a nested file does not offer the fields of a list inside the rows as columns of the top level", () => {
    const row = { downloads: 900, replies: pages };
    expect(refusalOf({ tea: row, fog: row })).not.toContain('--count-column replies');
  });

  test("import's question about a nested file does not offer one element of a list inside the rows as their counts", () => {
    const file = { blog: { '/': 5, daily: [10, 20] }, shop: { '/': 7, daily: [30, 40] } };
    expect(refusalOf(file)).not.toContain('--count-column daily');
  });

  test("import's question about a nested file offers a field as the key if it names any row that has a count", () => {
    const file = {
      meta: { name: 'a' },
      a: { slug: 'tea', views: 5 },
      b: { slug: 'fog', views: 7 },
      site: 'a',
    };
    expect(refusalOf(file).match(/--key-column \S+/g)).toEqual(['--key-column key', '--key-column slug']);
    const options = { table: '.', keyColumn: 'slug', countColumn: 'views' };
    expect(refusalOf(file, options)).toContain('--skip-empty');
    expect(countsIn(file, { ...options, skipEmpty: true })).toEqual({ tea: 5, fog: 7 });
  });

  test('import does not read the only object beside top-level counts as a row', () => {
    const options = { table: '.', countColumn: 'pageviews' };
    expect(refusalOf({ ...figures, before: figures }, options)).toContain('does not match');
  });

  test.each([
    [{ views: COUNTS, likes: COUNTS }],
    [{ ok: true, counts: COUNTS }],
    [{ took: 0.03, counts: COUNTS }],
    [{ posts: { tea: { views: 5, likes: 1 }, fog: { views: 7, likes: 2 } } }],
    [{ views: 5, '.': COUNTS, other: COUNTS }],
  ])("import's question about a nested file lists no flag for the top level of %j", (file) => {
    expect(refusalOf(file)).not.toContain('top level');
  });

  test("import's question about a nested file lists the columns of counts with --table . too, if the top level has rows", () => {
    expect(refusalOf({ tea, fog: { downloads: 70, 'beta/2': 5 } }, { table: '.' })).toContain(
      '--count-column downloads',
    );
  });

  test('import accepts a name that appears twice in a part that is not read as a row', () => {
    expect(countsIn({ query: { 'a.b': 1, a: { b: 1 } }, data: { pages } })).toEqual(COUNTS);
    expect(refusalOf('{"views": {"/tea": 5, "/tea": 2}}')).toContain('add --table views');
  });

  test('import reads the same forms of a count with --table . as in any other table, and no fractions', () => {
    const file = { a: '12,34,567', b: '1’234', c: '500.0', rate: '0.125', before: { a: 3 } };
    expect(countsIn(file, { table: '.' })).toEqual({ a: 1_234_567, b: 1234, c: 500 });
  });

  test("import's question about a nested file is not asked with --table . if the whole file is a table, or if a part has that name", () => {
    for (const file of [COUNTS, pages, { views: 5, '.': COUNTS }])
      expect(countsIn(file, { table: '.' })).toEqual(COUNTS);
  });
});

describe('the preview', () => {
  const partsOf = (file: unknown, options?: ReadOptions): string[] =>
    read(file, options).reading.filter((line) => line.startsWith('parts'));

  test('the preview names the values that are beside the rows of the top level', () => {
    const file = { tea: { views: 5 }, fog: { views: 7 }, rain: 3 };
    expect(partsOf(file, { table: '.', countColumn: 'views' })).toEqual([
      'parts of the file not read: "rain"',
    ]);
  });

  test.each<[file: unknown, table: string | undefined, parts: string]>([
    [{ views: { tea: 5 }, referrers: pages }, undefined, '"views"'],
    [
      { ok: true, views: { about: 1, blog: COUNTS }, errors: null, tags: [] },
      'views.blog',
      '"ok", "views.about"',
    ],
    [{ sites: [{ id: 1, pages }, { pages }] }, 'sites.1.pages', '"sites.2", "sites.1.id"'],
    [{ site: 'a', views: 5, pages }, '.', '"pages", "site"'],
    [{ rows: [], other: { tea: 5 } }, 'rows', '"other"'],
    [{ ['a'.repeat(50)]: 1, pages }, undefined, `"${'a'.repeat(50)}"`],
    [{ 'a\u001b': 1, pages }, undefined, '"a\\u001b"'],
  ])(
    'the preview of %j with the table %j names the parts beside it, and does not warn',
    (file, table, parts) => {
      expect(partsOf(file, { table })).toEqual([`parts of the file not read: ${parts}`]);
      expect(warningsOf(file, { table })).toEqual([]);
    },
  );

  test('the preview names objects and lists before plain values, and counts the parts after the tenth', () => {
    expect(partsOf({ ...fields(20), views: { tea: 5 }, pages })).toEqual([
      expect.stringMatching(/: "views", "f1", .*"f9", and 11 more$/),
    ]);
  });

  test.each([[pages], [{ data: { pages } }]])(
    'the preview of %j names no parts, because all of it is read',
    (file) => {
      expect(partsOf(file)).toEqual([]);
    },
  );
});
