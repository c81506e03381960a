/**
 * Divides the tests into suites. A file's suffix names its suite, as in `import.soak.test.ts`, and a file without such a
 * suffix is in the quick suite. Each suite is a Vitest project, so `--project soak` selects it, and `npx vitest FILE`
 * runs any file with the settings of its suite. docs/contributing.md says what belongs in which suite.
 */
import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { delimiter, dirname } from 'node:path';
import { defineConfig, type TestProjectInlineConfiguration } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { inlineDocument } from './src/build/inline-document.mjs';

const SUFFIXES = ['slow', 'heavy', 'soak', 'simulation', 'browser', 'containers'];
const CORES = availableParallelism();

interface Suite {
  readonly include?: string;
  readonly exclude?: string;
  /** Suites with the same number run at the same time, and must have the same number of workers. */
  readonly group: number;
  readonly workers: number;
  readonly globalSetup?: string;
}

/** The tests in this group mostly wait for processes and timers, so it takes two workers to keep a core busy. */
const REAL_TIME = { group: 1, workers: 2 * CORES };
/** The tests in this group keep a core busy, so they run apart from the tests that depend on real time. */
const VIRTUAL_TIME = { group: 2, workers: CORES };

const hasEtcd = spawnSync('etcd', ['--version']).status === 0;

const suites: Readonly<Record<string, Suite>> = {
  quick: { include: '*.test.ts', exclude: `*.{${SUFFIXES.join()}}.test.ts`, group: 0, workers: CORES },
  slow: REAL_TIME,
  soak: { ...REAL_TIME, globalSetup: './test/support/etcd/print-version.ts' },
  // A file with `.api` in its name runs twice: in its own suite with servers on disks, and here with servers on etcd.
  ...(hasEtcd && {
    api: { ...REAL_TIME, include: '*.api.*', globalSetup: './test/support/etcd/on-etcd.ts' },
  }),
  heavy: VIRTUAL_TIME,
  simulation: VIRTUAL_TIME,
  // Chromium drops its requests when a network interface comes or goes, as in tests of containers and namespaces.
  browser: { group: 3, workers: 2 * CORES },
  // The container tests share Docker images, so they run one at a time.
  containers: { group: 4, workers: 1 },
};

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

const PATH = [...pythonFolder(), process.env['PATH']].join(delimiter);

function projectOf(name: string, suite: Suite): TestProjectInlineConfiguration {
  const { include = `*.${name}.test.ts`, exclude, group, workers, globalSetup = [] } = suite;
  const isLong = ['soak', 'simulation', 'containers'].includes(name);
  return {
    plugins: [
      {
        name: 'document-as-text',
        enforce: 'pre',
        load: async (id) =>
          /\.(?:html|svg)$/.test(id)
            ? `export default ${JSON.stringify(await inlineDocument(id))}`
            : undefined,
      },
    ],
    test: {
      name,
      dir: 'test',
      include: [`**/${include}`],
      exclude: exclude === undefined ? [] : [`**/${exclude}`],
      setupFiles: './test/support/setup.ts',
      globalSetup,
      // Do not truncate assertion messages, because a failure under load may be impossible to reproduce.
      chaiConfig: { truncateThreshold: 1000 },
      // These timeouts only catch hangs. They are very generous, so that no test fails because the machine is busy.
      testTimeout: isLong ? 900_000 : 300_000,
      hookTimeout: 300_000,
      // support/suite.ts reads `SUITE`.
      env: { SUITE: name, PATH },
      maxWorkers: workers,
      // Simulations create many short-lived objects, and the workers keep every core busy. A larger young generation
      // and garbage collection without helper threads therefore save CPU time.
      execArgv: ['--min-semi-space-size=32', '--max-semi-space-size=64', '--single-threaded-gc'],
      // No module keeps state between tests, so test files can share a process and its imports. Isolating them would cost
      // a third of a second per file.
      isolate: false,
      sequence: { groupOrder: group },
    },
  };
}

/** The slowest files of their suites. Vitest would otherwise estimate a file's duration from its size. */
const LONGEST: readonly RegExp[] = [
  /\/(?:node\/(?:store|replay|process)|disk\/crash|smoke)\.test\./,
  /\/(?:(?:diagnoses|import|oracle|etcd-upgrade|installed)\.soak|import-file|stored\/disk)\./,
  /\/(?:planted-bugs|traces|(?:client|likes)\.browser)\./,
];

/** Starts the slowest files first, so that a suite does not end with one file running and the other cores idle. */
class LongestFirst extends BaseSequencer {
  override async sort(all: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number =>
      LONGEST.some((each) => each.test(moduleId)) ? 0 : 1;
    // oxlint-disable-next-line unicorn/no-array-sort -- This is no array.
    return (await super.sort(all)).toSorted((a, b) => rank(a) - rank(b));
  }
}

export default defineConfig({
  test: {
    projects: Object.entries(suites).map(([name, suite]) => projectOf(name, suite)),
    sequence: { sequencer: LongestFirst },
    // The report is where .ci/run finds the count of tests, and where you can find the duration of each test.
    reporters: ['default', 'json'],
    outputFile: { json: 'dist/test/report.json' },
  },
});
