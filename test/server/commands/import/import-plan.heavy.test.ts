/**
 * Tests what `import` decides when it compares a file with the counters of a server. The server is an in-memory fake.
 */
import { describe, expect, test } from 'vitest';
import { streams } from '../../../../src/common/sim/random.ts';
import { countsOf, type ReadOptions } from '../../../../src/server/commands/import/counts/counts.ts';
import { BadFile } from '../../../../src/server/commands/import/counts/table.ts';
import { planImport, type SourceOptions } from '../../../../src/server/commands/import/import-plan.ts';
import type { NamedCounter } from '../../../../src/server/store/store.ts';
import { historyOf, valuesAfter } from './honest-files.ts';
import { isListedRefusal } from './refusals.ts';

class Server {
  /** The warnings of the latest successful import that a count may be too large. */
  warnings: readonly string[] = [];
  otherWarnings: readonly string[] = [];
  readonly #counters = new Map<string, Map<string, number>>();

  constructor(counters: Record<string, Record<string, number>> = {}) {
    for (const [key, totals] of Object.entries(counters))
      this.#counters.set(key, new Map(Object.entries(totals)));
  }

  increment(key: string, amount: number): void {
    this.#set(key, 'node-1', (this.#counters.get(key)?.get('node-1') ?? 0) + amount);
  }

  /** Resolves with the text of the refusal, or with '' after a successful import. */
  async import(file: string, options: ReadOptions & Partial<SourceOptions> = {}): Promise<string> {
    const counters = this.#list();
    async function* list(prefix: string): AsyncGenerator<NamedCounter[]> {
      yield counters.filter(({ key }) => key.startsWith(prefix));
    }
    try {
      const all = { source: undefined, update: false, force: false, prefix: '', ...options };
      const counts = countsOf(file, all);
      const { changes, totalName, overcountWarnings, warnings } = await planImport(counts, list, all);
      this.warnings = [...counts.overcountWarnings, ...overcountWarnings];
      this.otherWarnings = warnings;
      for (const { key, total } of changes) this.#set(key, totalName, total);
      return '';
    } catch (error) {
      if (!(error instanceof BadFile)) throw error;
      return [...error.listing, error.message].join('\n');
    }
  }

  values(): Record<string, number> {
    return Object.fromEntries(this.#list().map(({ key, value }) => [key, value]));
  }

  #set(key: string, name: string, total: number): void {
    this.#counters.set(key, (this.#counters.get(key) ?? new Map<string, number>()).set(name, total));
  }

  #list(): NamedCounter[] {
    return [...this.#counters]
      .map(([key, nodes]) => ({
        key,
        nodes,
        lowerBound: 0,
        value: [...nodes.values()].reduce((a, b) => a + b),
      }))
      .toSorted((a, b) => (a.key < b.key ? -1 : 1));
  }
}

test('with --source, random sequences of legitimate imports are never refused, and each source counts once', async () => {
  const random = streams(Number(process.env['FUZZ_SEED'] ?? 1))('honest files');
  for (let site = 0; site < 150; site++) {
    const server = new Server();
    const steps = historyOf(random, 15);
    for (const step of steps) {
      for (const [key, amount] of step.increments) server.increment(key, amount);
      expect([step.file, await server.import(step.file, step)]).toEqual([step.file, '']);
    }
    expect(server.values()).toEqual(valuesAfter(steps));
  }
});

describe('a second file with keys that were imported before', () => {
  const counters = {
    tea: { 'blog~imported': 120, 'node-1': 2 },
    fog: { 'blog~imported': 12, 'shop~imported': 5 },
  };

  test.each([{}, { source: 'blog' }, { source: 'bolg', update: true }])(
    'a second file with imported keys is refused with the options %j, and the message shows the results of updating and of adding, even if a count has shrunk',
    async (options) => {
      const refusal = await new Server(counters).import('tea,141\nfog,11\n', options);
      expect(refusal).toMatch(/"tea" becomes 143:\n {2}add --source blog --update\n/);
      expect(refusal).toContain('another period or part, "tea" becomes 263:');
      expect(isListedRefusal(refusal)).toBe(true);
    },
  );

  test('a second file with imported keys is refused with a suggestion of --update for each source that has imported one of its keys', async () => {
    const refusal = await new Server(counters).import('tea,141\nfog,11\n');
    expect(refusal.match(/(?<=--source )\w+(?= --update)/g)).toEqual(['blog', 'shop']);
  });

  test.each([{}, { source: 'january' }, { source: 'analytics', update: true }])(
    'with the options %j, the refusal of a file whose counters have several sources says to import only the later period',
    async (options) => {
      const server = new Server({ tea: { 'january~imported': 100, 'february~imported': 50 } });
      const refusal = await server.import('tea,180\n', options);
      expect(refusal).toMatch(
        /several sources[^]*no flag[^]*only the later period[^]*new source[^]*same date/,
      );
    },
  );

  test('the refusal of a file whose counters have one source does not speak of several sources', async () => {
    expect(await new Server(counters).import('tea,141\n')).not.toContain('several sources');
  });
});

test('if --update finds no import at all, the refusal names the first import first, and then says that other flags may have given other keys', async () => {
  const server = new Server({ 'views/tea': { 'blog~imported': 120 } });
  expect(await server.import('/tea,141\n', { source: 'blog', update: true })).toMatch(
    /first import, leave out --update.*same --prefix and --paths/,
  );
});

describe('an import into views that a server has counted', () => {
  const VIEWS = { paths: true, prefix: 'views', source: 'analytics' };
  const FILE = '/tea/,130\n/fog/,7\n';

  async function warningsOn(totals: Record<string, number>, options = {}, key = 'views/tea') {
    const server = new Server({ [key]: totals });
    expect(await server.import(FILE, { ...VIEWS, ...options })).toBe('');
    return server.warnings;
  }

  test.each<[string, Record<string, number>, object?, string?]>([
    ['it is the first import', { 'node-1': 30 }],
    ['it updates a source', { 'node-1': 30, 'analytics~imported': 100 }, { update: true }],
    ['it has no --source', { 'node-1': 30 }, { source: undefined }],
    ['it has --force, which only accepts the warning', { 'node-1': 30 }, { force: true }],
    ['several servers have counted them', { 'node-1~k3f9qz': 10, 'etcd~m2x8pa': 15, 'node-2~1': 5 }],
    ['the counter has a start value too', { 'node-1': 30, 'old-counter~start': 500 }],
    ['the name of the server only contains "start"', { 'restart~k3f9qz': 20, start: 10 }],
    ['a name only contains "~start" or "~renamed"', { 'a~started': 20, 'b~renamed~1': 10 }],
    ['it has no --paths', { 'node-1': 30 }, { paths: false }, 'views/tea/'],
    ['its prefix ends in a slash', { 'node-1': 30 }, { prefix: 'views/' }],
    ['its prefix is below views/', { 'node-1': 30 }, { prefix: 'views/blog' }, 'views/blog/tea'],
  ])('the import warns, and shows the views of the servers, if %s', async (_, totals, options, key) => {
    expect(await warningsOn(totals, options, key)).toEqual([
      expect.stringContaining(`30 of "${key ?? 'views/tea'}"`),
    ]);
  });

  test.each<[string, Record<string, number>, object?, string?]>([
    ['the counter only has imports', { 'analytics~imported': 100, 'old~imported': 4 }, { update: true }],
    ['the counter only has a renamed total', { 'views/teas~renamed': 30 }],
    ['the counter only has a start value', { 'old-counter~start': 30 }],
    ["the server's total is 0", { 'node-1': 0, 'old~imported': 4 }],
    ['the source has the same count already', { 'node-1': 30, 'analytics~imported': 130 }],
    ['the source has a larger count', { 'node-1': 30, 'analytics~imported': 140 }, { update: true }],
    ['the file does not have that counter', { 'node-1': 30 }, {}, 'views/ink'],
    ['the prefix is another one', { 'node-1': 30 }, { prefix: 'likes' }, 'likes/tea'],
    ['the prefix only begins like views/', { 'node-1': 30 }, { prefix: 'views2' }, 'views2/tea'],
  ])('the import does not warn if %s', async (_, totals, options, key) => {
    expect(await warningsOn(totals, options, key)).toEqual([]);
  });

  test.each<[string, boolean, string, object?]>([
    ['slugs with --prefix', true, 'slug,views\ntea,130\n', { prefix: 'views/' }],
    ['whole keys in CSV', true, 'page,views\nviews/tea,130\n'],
    ['whole keys in JSON', true, '{"views/tea": 130}'],
    ['an export with --prefix', true, 'key,value\ntea,130\n', { prefix: 'views/' }],
    ['an export with --prefix and --paths', true, 'key,value\n/tea/,130\n', { prefix: 'views', paths: true }],
    ['a CSV export that keeps its keys', false, 'key,value\nviews/tea,130\n'],
    ['a JSON export that keeps its keys', false, '{"views/tea": {"node-2~k3f9qz": 130}}'],
  ])('whether an import of %s warns: %s', async (_, warns, file, options) => {
    const server = new Server({ 'views/tea': { 'node-1': 30 } });
    expect(await server.import(file, { source: 'other', ...options })).toBe('');
    expect(server.warnings.map((text) => text.includes('30 of "views/tea"'))).toEqual(warns ? [true] : []);
  });

  test('the warning shows the counter with the most views, offers both remedies, and says what may be confirmed', async () => {
    const server = new Server({ 'views/fog': { a: 2 }, 'views/ink': { a: 30 }, 'views/tea': { a: 5 } });
    await server.import(`${FILE}/ink/,99\n`, VIEWS);
    expect(server.warnings).toEqual([
      expect.stringMatching(
        /30 of "views\/ink".*only the time before.*still has to be confirmed.*--prefix analytics.*Never force a job/,
      ),
    ]);
  });
});

describe('the preview of a new source', () => {
  const counters = {
    tea: { 'my blog~imported': 100, 'node-1': 2 },
    fog: { 'my blog~imported': 12, 'shop~imported': 5 },
    ink: { 'node-1': 1 },
  };

  async function previewOf(file: string, options: Partial<SourceOptions>): Promise<readonly string[]> {
    const server = new Server(counters);
    expect([await server.import(file, options), server.warnings]).toEqual(['', []]);
    return server.otherWarnings;
  }

  test('the preview of a new source shows a key of the only earlier source, offers to update that source, and stops nothing', async () => {
    expect(await previewOf('tea,130\nink,400\n', { source: 'analytics' })).toEqual([
      expect.stringMatching(
        /"tea" has 100 from the source my blog, and gets 130 more.*--source 'my blog' --update/,
      ),
    ]);
  });

  test('the preview of a new source offers the later period in place of --update if there are several earlier sources', async () => {
    const warnings = await previewOf('tea,130\nfog,20\n', { source: 'analytics' });
    expect(warnings).toEqual([
      expect.stringMatching(/2 earlier imports: "tea" has 100.*only the later period/),
    ]);
    expect(warnings.join()).not.toContain('--update');
  });

  test.each([
    ['no counter of the file has been imported', 'ink,4\nmoss,7\n', { source: 'analytics' }],
    ['the source is updated', 'tea,130\nfog,20\n', { source: 'my blog', update: true }],
    ['the import is repeated', 'tea,100\nfog,12\n', { source: 'my blog' }],
  ])('the preview says nothing about a new source if %s', async (_, file, options) => {
    expect(await previewOf(file, options)).toEqual([]);
  });
});

test('the warning about smaller counts first asks for a file with all counts, and only then names the repair and a new source', async () => {
  const server = new Server({ tea: { 'blog~imported': 120 } });
  await server.import('tea,90\n', { source: 'blog', update: true });
  expect(server.otherWarnings).toEqual([
    expect.stringMatching(
      /file with all counts so far, which begins on the same date.*earlier import may have been too high.*new --source.*must not overlap/,
    ),
  ]);
});

describe('a row that equals the sum of all other rows', () => {
  const counters = {
    home: { 'blog~imported': 8 },
    'views/index.html': { 'blog~imported': 8 },
    '/tea': { 'blog~imported': 1 },
    Total: { 'blog~imported': 8 },
    tea: { 'blog~imported': 1 },
    shop: { 'shop~imported': 8, 'node-1': 1 },
  };
  const PATHS: ReadOptions = { paths: true, prefix: 'views' };

  async function warningsOn(file: string, options?: ReadOptions): Promise<readonly string[]> {
    const server = new Server(counters);
    expect(await server.import(file, { source: 'blog', update: true, ...options })).toBe('');
    return server.warnings;
  }

  test.each<[string, string, ReadOptions?]>([
    ['has grown', 'home,10\ntea,6\nfog,4'],
    ['is the same', 'home,8\ntea,6\nfog,2'],
    ['has shrunk', 'home,7\ntea,6\nfog,1'],
    ['has a second row of 0', 'home,10\nhome,0\ntea,6\nfog,4'],
    ['is under the key that --paths and --prefix make', '/,10\n/tea/,6\n/fog/,4', PATHS],
  ])('is not suspected if the source already has its counter, and the count %s', async (_, file, options) => {
    expect(await warningsOn(file, options)).toEqual([]);
  });

  test.each<[string, string, ReadOptions?]>([
    ['its counter is new', 'site,10\ntea,6\nfog,4'],
    ['only increments and another source have its counter', 'shop,10\ntea,6\nfog,4'],
    ['its counter has other rows', 'page,month,views\ntea,2026-01,6\ntea,2026-02,4\ntea,2026-03,10'],
    ['--paths gives another row the same counter', '/,10\n/index.html,6\n/fog/,4', PATHS],
    ['it is labeled as a total, although the source has its counter', '{"Total": 10, "tea": 6, "fog": 4}'],
    ['it is not a path among paths, although the source has its counter', 'home,10\n/tea,6\n/fog,4'],
  ])('is suspected if %s', async (_, file, options) => {
    expect(await warningsOn(file, options)).toEqual([expect.stringContaining('equals the sum of all other')]);
  });

  test('does not hide the warning about another row if the source already has its counter', async () => {
    expect(await warningsOn('home,10\ntea,6\ntea Total,4')).toEqual([
      expect.stringContaining('"tea Total" in line 3 is labeled like a total'),
    ]);
  });
});

describe('an import under a new source', () => {
  const counters = {
    tea: { 'blog~imported': 310, 'node-1': 2 },
    fog: { 'blog~imported': 42 },
    ink: { 'shop~imported': 7 },
  };

  test.each([
    ['the same file', 'path,views\ntea,310\nfog,42\n'],
    ['a part of the file', 'tea,310\n'],
    ['the file with a count of 0 added', 'tea,310\nfog,42\nmoss,0\n'],
  ])(
    'an import under a new source warns that it doubles the counts, and names the earlier source, if that source already has the counts of %s',
    async (_, file) => {
      const server = new Server(counters);
      expect(await server.import(file, { source: 'ga' })).toBe('');
      expect(server.warnings).toEqual([
        expect.stringMatching(/the source blog already has exactly.*doubles/),
      ]);
    },
  );

  test("an import under a new source warns about the server's own CSV export, if the counters hold only counts from several imports", async () => {
    const server = new Server(counters);
    expect(await server.import('key,value\nfog,42\nink,7\n', { source: 'ga' })).toBe('');
    expect(server.warnings).toEqual([expect.stringContaining('its own export')]);
  });

  test.each([
    ['one count differs', 'tea,310\nfog,50\n'],
    ['one key is new', 'tea,310\nfog,42\nmoss,1\n'],
    ['the counts match those of two different sources', 'tea,310\nink,7\n'],
  ])('an import under a new source does not warn if %s', async (_, file) => {
    const server = new Server(counters);
    expect([await server.import(file, { source: 'ga' }), server.warnings]).toEqual(['', []]);
  });

  test('an import under a new source does not warn again when it is repeated, because the repeat adds nothing', async () => {
    const server = new Server(counters);
    for (let times = 0; times < 2; times++) await server.import('tea,310\nfog,42\n', { source: 'ga' });
    expect(server.warnings).toEqual([]);
  });
});

describe('importing a JSON export with --source', () => {
  const counters = {
    tea: { 'old~imported': 100, 'node-1': 5 },
    fog: { 'old~imported': 30 },
    ink: { 'node-1~k3f9qz': 4 },
  };

  test.each([
    [
      'all totals of an earlier import into this server',
      '{"tea": {"old~imported": 100, "node-1": 2}}',
      'old~imported',
    ],
    [
      'a total of a random replica id that this server has too',
      '{"ink": {"node-1~k3f9qz": 6}}',
      'node-1~k3f9qz',
    ],
    [
      'a total of the same random replica id, in a response of GET /counters',
      '{"counters": [{"key": "ink", "value": 4, "nodes": {"node-1~k3f9qz": 4}}]}',
      'node-1~k3f9qz',
    ],
  ])(
    'importing a JSON export with --source is refused, unless it is forced, if the export has %s',
    async (_, file, name) => {
      const server = new Server(counters);
      const options = { source: 'new', countColumn: file.includes('value') ? 'value' : undefined };
      const refusal = await server.import(file, options);
      expect([refusal, isListedRefusal(refusal)]).toEqual([expect.stringContaining(`named "${name}"`), true]);
      expect(await server.import(file, { ...options, force: true })).toBe('');
      expect(await server.import(file, options)).toBe('');
    },
  );

  test.each<[string, string, ReadOptions?]>([
    ['a total of a plain node id such as node-1, which this server has too', '{"tea": {"node-1": 5}}'],
    [
      'different totals from a source with the same name',
      '{"tea": {"old~imported": 7}, "fog": {"old~imported": 31}}',
    ],
    ['a smaller total under the same source name', '{"tea": {"old~imported": 90, "node-1": 2}}'],
    [
      'a total that this server has too, but under another key because of --prefix',
      '{"k": {"node-1~k3f9qz": 4}}',
      { prefix: 'in' },
    ],
    [
      'a total that this server has too, but --count-column selects another total',
      '{"ink": {"node-1": 3, "node-1~k3f9qz": 4}}',
      { countColumn: 'node-1' },
    ],
  ])('importing a JSON export with --source succeeds if the export has %s', async (_, file, options) => {
    expect(await new Server(counters).import(file, { source: 'new', ...options })).toBe('');
  });
});
