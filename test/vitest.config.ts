/**
 * Divides the tests into suites, which `--mode` selects. `npm test` runs `quick`, and `npm run test:full` runs `slow`,
 * `soak`, `simulation`, `api`, `browser` and `containers`. The modes `unit` and `etcd` select subsets of those. Without
 * a mode, Vitest finds the files of `quick` and `slow`.
 */
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { delimiter, dirname } from 'node:path';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { inlineDocument } from '../src/build/inline-document.mjs';

const SOAK = /\.soak\.test/;
/**
 * The soak tests that use virtual time. They keep a core busy, so they run apart from the tests that depend on real
 * time.
 */
const SIMULATION = [
  /^(?:operator|server\/simulation|workbench\/(?:causes|run))\//,
  /^server\/cluster\/convergence\./,
];
const BROWSER = /\.browser\.test/;
const CONTAINERS = /^containers\//;

/** The tests that use real processes, sockets or time. */
const REAL = [
  /^(?:common\/cli|deploy|server\/(?:commands|http|local|cluster\/(?:net|processes))|workbench\/commands)\//,
  /^node\/[^/]+$/,
  /\/etcd-(?:store|gateway|model)\.test/,
  /^client\/(?:client|package|releases)\.test/,
  /^(?:docs|smoke|transcripts)\.test/,
];

/** The tests that use virtual time, but need several seconds of CPU time each. */
const HEAVY = [
  /planted-bugs\.test/,
  /^operator\//,
  /^common\/sim\/faults\/new-fault\.test/,
  /^server\/simulation\/(?:peers\/disk|etcd\/etcd)\.test/,
  /^server\/store\/etcd\/(?:shared-log|silent-watch)\.test/,
  /^server\/store\/disk\/(?:backup-stream|corruption|failure|segments)\.test/,
  /^server\/cluster\/(?:anti-entropy|hand-over|merkle-index|messages|peer-rpc)\.test/,
  /^workbench\/run\/(?:adversary|designs|seeds)\.test/,
  /^workbench\/challenges\/(?:course|efficiency|whole-runs)\.test/,
  /^workbench\/explain\/(?:explain|generated)\.test/,
];

/**
 * The tests in `REAL` that `npm test` runs anyway: a start of each program, the server's main routes, and the manual's
 * links.
 */
const QUICK_REAL = [
  /^(?:smoke|docs)\.test/,
  /^server\/http\/(?:api|batch|idempotency|tokens|watchers)\.test/,
  /^server\/commands\/(?:server-options\.test|import\/counts\/)/,
];

/** The tests of the HTTP API that must pass with every kind of store. */
const API =
  /^server\/http\/(?:access|api|batch|errors|fuzz|idempotency|limits|merge-laws|merge-sync|paging|restricted|retries|tokens|watch)\.test/;

/** The tests of the etcd engine that start a real etcd. CI repeats them for each supported series of etcd. */
const ETCD = [
  /^etcd-chaos\//,
  /^server\/commands\/(?:etcd|export\.soak)/,
  /^server\/local\/etcd\./,
  /^server\/store\/etcd\/(?:etcd-(?:gateway|model|store)|silent-watch)\.test/,
];

const matches = (file: string, patterns: readonly RegExp[]): boolean =>
  patterns.some((each) => each.test(file));
const isOrdinary = (file: string): boolean => !matches(file, [SOAK, BROWSER, CONTAINERS]);
const isQuick = (file: string): boolean => matches(file, QUICK_REAL) || !matches(file, [...REAL, ...HEAVY]);

const suites: Readonly<Record<string, (file: string) => boolean>> = {
  quick: (file) => isOrdinary(file) && isQuick(file),
  slow: (file) => isOrdinary(file) && !isQuick(file),
  soak: (file) => SOAK.test(file) && !matches(file, SIMULATION),
  simulation: (file) => SOAK.test(file) && matches(file, SIMULATION),
  api: (file) => API.test(file),
  browser: (file) => BROWSER.test(file),
  containers: (file) => CONTAINERS.test(file),
  etcd: (file) => matches(file, ETCD),
  unit: (file) => isOrdinary(file) && !matches(file, REAL),
};

const isLong = (mode: string): boolean => mode === 'soak' || mode === 'simulation';

const files = readdirSync('test', { recursive: true, encoding: 'utf8' }).filter((file) =>
  file.endsWith('.test.ts'),
);

/** The slowest files of their suites. Vitest would otherwise estimate a file's duration from its size. */
const LONGEST = /\/(?:(?:diagnoses|import|oracle)\.soak|planted-bugs|traces|(?:client|likes)\.browser)\.test/;

/** Starts the slowest files first, so that a suite does not end with one file running and the other cores idle. */
class LongestFirst extends BaseSequencer {
  override async sort(all: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => (LONGEST.test(moduleId) ? 0 : 1);
    // oxlint-disable-next-line unicorn/no-array-sort -- This is no array.
    return (await super.sort(all)).toSorted((a, b) => rank(a) - rank(b));
  }
}

/**
 * Returns the folder of the real Python, to put first on the PATH. The wrapper script of pyenv takes longer to start than
 * most test programs take to run. A folder that is already on the PATH is not returned: moving `/usr/bin` to the front
 * would hide the versions of etcd and other programs that the user has chosen.
 */
function pythonFolder(): readonly string[] {
  const { stdout } = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' });
  if (!stdout) return [];
  const folder = dirname(stdout.trim());
  return process.env['PATH']?.split(delimiter).includes(folder) === true ? [] : [folder];
}

export default defineConfig(({ mode }) => ({
  plugins: [
    {
      name: 'document-as-text',
      enforce: 'pre',
      load: async (id) =>
        /\.(?:html|svg)$/.test(id) ? `export default ${JSON.stringify(await inlineDocument(id))}` : undefined,
    },
  ],
  test: {
    // Do not truncate assertion messages, because a failure under load may be impossible to reproduce.
    chaiConfig: { truncateThreshold: 1000 },
    dir: 'test',
    include: files.filter(suites[mode] ?? isOrdinary),
    setupFiles: './test/support/setup.ts',
    globalSetup: [
      ...(['slow', 'soak', 'api', 'etcd'].includes(mode) ? ['./test/support/etcd/print-version.ts'] : []),
      ...(mode === 'api' ? ['./test/support/etcd/on-etcd.ts'] : []),
    ],
    // These timeouts only catch hangs. They are very generous, so that no test fails because the machine is busy.
    testTimeout: isLong(mode) ? 900_000 : 300_000,
    hookTimeout: 300_000,
    env: {
      // Read by support/suite.ts.
      SUITE: isLong(mode) ? 'soak' : mode,
      PATH: [...(mode === 'quick' ? [] : pythonFolder()), process.env['PATH']].join(delimiter),
    },
    // Outside the quick suite, many tests wait for processes and timers, so two workers keep a core busy.
    maxWorkers: (mode === 'quick' ? 1 : 2) * availableParallelism(),
    // No module keeps state between tests, so test files can share a process and its imports. Isolating them would cost
    // a third of a second per file.
    isolate: false,
    sequence: { sequencer: LongestFirst },
    // The container tests share Docker images, so they run one at a time.
    fileParallelism: mode !== 'containers',
    // The reports are where .ci/run finds the count of tests.
    reporters: ['default', ['json', { outputFile: `dist/test/${mode}-report.json` }]],
  },
}));
