/**
 * Generates sequences of legitimate imports, which `import` must never refuse. A sequence belongs to one site, which
 * imports correct files with `--source` while its server also counts increments.
 */
import type { Random } from '../../../../src/common/runtime/random.ts';
import { below, pick } from '../../../../src/common/sim/random.ts';

export interface Step {
  /** The increments that the server receives before this import. */
  readonly increments: ReadonlyMap<string, number>;
  readonly file: string;
  /** The counts that `file` contains. */
  readonly counts: ReadonlyMap<string, number>;
  readonly source: string;
  readonly update: boolean;
  readonly countRows: boolean;
}

type Counts = readonly (readonly [key: string, count: number])[];

const NAMES = ['tea', 'fog', 'ink', 'rain', 'moss', 'all', 'Home', 'green tea', '茶', 'kites'];

const csvOf = (header: string, rows: readonly string[]): string => [header, ...rows, ''].join('\n');

/** The formats in which different programs would write the same counts. */
const FORMATS: Readonly<Record<string, (counts: Counts) => string>> = {
  csv: (counts) =>
    csvOf(
      'slug,likes',
      counts.map((row) => row.join(',')),
    ),
  'csv export of another server': (counts) =>
    csvOf(
      'key,value',
      counts.map((row) => row.join(',')),
    ),
  json: (counts) => JSON.stringify(Object.fromEntries(counts)),
  'json export of another server': (counts) =>
    JSON.stringify(Object.fromEntries(counts.map(([key, count]) => [key, { 'node-1': count }]))),
  'row ids and days': (counts) =>
    csvOf(
      'id,name,day,count',
      counts.flatMap(([key, count], n) => [
        `${2 * n + 1},${key},2026-10-01,${count >> 1}`,
        `${2 * n + 2},${key},2026-10-02,${count - (count >> 1)}`,
      ]),
    ),
  'one row per like': (counts) =>
    csvOf(
      'id,post,created_at',
      counts
        .flatMap(([key, count]) => Array.from({ length: count }, () => key))
        .map((key, n) => `${n + 1},${key},2026-10-01 10:${10 + (n % 50)}:00`),
    ),
};

/**
 * Returns either nightly imports, which update one source with newer totals, or monthly imports, each from a new
 * source.
 */
export function historyOf(random: Random, imports: number): Step[] {
  const [format, write] = pick(random, Object.entries(FORMATS));
  const countRows = format === 'one row per like';
  const largest = pick(random, countRows ? [3, 12] : [3, 12, 60, 5000, 100_000_000]);
  const isNightly = below(random, 3) > 0;
  const keys = NAMES.slice(below(random, NAMES.length)).map((name) =>
    largest % 5 === 0 ? `/${name}` : name,
  );
  const freshCounts = (): Counts => keys.map((key) => [key, 1 + below(random, largest)]);
  // A total usually grows a little overnight, but a like can also be taken back.
  const nextTotals = (counts: Counts): Counts =>
    counts.map(([key, count]) => [key, Math.max(1, count + pick(random, [-1, 0, 0, 0, 1, 1, 2, 3]))]);

  const steps: Step[] = [];
  let counts = freshCounts();
  for (let n = 0; n < imports; n++) {
    steps.push({
      increments: new Map(
        keys.filter(() => below(random, 3) === 0).map((key) => [key, 1 + below(random, 3)]),
      ),
      file: write(counts),
      counts: new Map(counts),
      source: isNightly ? 'forum' : `month-${n + 1}`,
      update: isNightly && n > 0,
      countRows,
    });
    counts = isNightly ? nextTotals(counts) : freshCounts();
  }
  return steps;
}

/** Returns the expected values after `steps`: the increments, plus the largest count that each source has had. */
export function valuesAfter(steps: readonly Step[]): Record<string, number> {
  const values: Record<string, number> = {};
  const largest = new Map<string, number>();
  for (const { increments, counts, source } of steps) {
    for (const [key, amount] of increments) values[key] = (values[key] ?? 0) + amount;
    for (const [key, count] of counts) {
      const before = largest.get(`${source} ${key}`) ?? 0;
      largest.set(`${source} ${key}`, Math.max(before, count));
      values[key] = (values[key] ?? 0) + Math.max(0, count - before);
    }
  }
  return values;
}
