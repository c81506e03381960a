/**
 * Runs mutation tests with StrykerJS: `npm run mutate -- FILE...`. docs/contributing.md explains when and how.
 *
 * Stryker is large, so it is not a dependency of the project. The first run installs it.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { posix } from 'node:path';
import { areas, matches } from './areas.mjs';

const VERSION = '9.6.1';
/** From this folder, Stryker finds the project's own version of Vitest. */
const HOME = `node_modules/.cache/stryker-${VERSION}`;
const PACKAGES = `${HOME}/node_modules/@stryker-mutator`;
const OUTPUT = 'dist/mutation';
const VITEST_CONFIG = 'test/mutation/vitest.config.ts';

/**
 * Runs a command, and exits if the command fails.
 * @param {string} command
 * @param {readonly string[]} args
 * @param {Record<string, string>} env
 */
function run(command, args, env = {}) {
  const { status } = spawnSync(command, args, { stdio: 'inherit', env: { ...process.env, ...env } });
  if (status !== 0) process.exit(status ?? 1);
}

/**
 * @param {string} message
 * @returns {never}
 */
function refuse(message) {
  console.error(message);
  process.exit(2);
}

/**
 * Returns the path in an argument such as `src/node/rpc.ts:60-75`, without the range of lines.
 * @param {string} source
 */
const pathOf = (source) => source.replace(/:.*/, '');

/** @param {string} source */
const areaOf = (source) => areas.find(({ sources }) => sources.some((each) => matches(pathOf(source), each)));

/**
 * Mutates `sources`, prints the mutants that survive, and writes reports to `OUTPUT`.
 * @param {import('./areas.mjs').Area} area
 */
function mutate({ sources, tests, startsPrograms = false }) {
  const name = `${OUTPUT}/${posix.basename(pathOf(sources[0] ?? ''), '.ts')}`;
  // Stryker's runner for Vitest only activates a mutant in its own process. The runner for commands uses an environment
  // variable, which the programs that a test starts inherit.
  const runner = startsPrograms
    ? {
        testRunner: 'command',
        buildCommand: 'node src/build/build.mjs',
        commandRunner: { command: `node_modules/.bin/vitest run --bail 1 --config ${VITEST_CONFIG}` },
      }
    : { testRunner: 'vitest', vitest: { configFile: VITEST_CONFIG, related: false } };
  const settings = {
    ...runner,
    mutate: sources,
    // The strings in this code are nearly all messages for people.
    mutator: { excludedMutations: ['StringLiteral'] },
    plugins: [`./${PACKAGES}/vitest-runner/dist/src/index.js`],
    concurrency: Number(process.env['MUTATION_WORKERS'] ?? availableParallelism()),
    // A timeout counts as a detected mutant, so a busy machine must not cause one.
    timeoutMS: 20_000,
    timeoutFactor: 3,
    // Stryker cannot read the configuration with TypeScript 7, and does not need it.
    tsconfigFile: 'none',
    disableTypeChecks: false,
    ignorePatterns: ['/dist', '/store', '/data', '/.maelstrom'],
    tempDirName: `${name}-sandbox`,
    reporters: ['clear-text', 'progress', 'html', 'json'],
    clearTextReporter: { logTests: false, reportTests: false },
    htmlReporter: { fileName: `${name}.html` },
    jsonReporter: { fileName: `${name}.json` },
  };
  mkdirSync(OUTPUT, { recursive: true });
  writeFileSync(`${name}.config.json`, JSON.stringify(settings));
  run(process.execPath, [`${PACKAGES}/core/bin/stryker.js`, 'run', `${name}.config.json`], {
    MUTATION_TESTS: tests.join(),
    TEST_SCALE: process.env['TEST_SCALE'] ?? '0.1',
  });
}

const args = process.argv.slice(2).map((arg) => posix.normalize(arg));
const givenTests = args.filter((arg) => arg.startsWith('test/'));
const givenSources = args.filter((arg) => !givenTests.includes(arg));
if (givenSources.length === 0) refuse('Usage: npm run mutate -- SOURCE_FILE[:FROM-TO]... [TEST_FILE...]');
for (const arg of args) {
  if (!arg.endsWith('.ts') && pathOf(arg) === arg) refuse(`${arg} is not a .ts file: name each file`);
  if (!existsSync(pathOf(arg))) refuse(`${arg} does not exist: give a path from the top of the project`);
}
const unlisted = givenSources.find((source) => areaOf(source) === undefined);
if (unlisted !== undefined && givenTests.length === 0)
  refuse(`test/mutation/areas.mjs lists no tests for ${unlisted}: name its test files after it`);

if (!existsSync(`${PACKAGES}/vitest-runner`)) {
  const packages = ['core', 'vitest-runner'].map((name) => `@stryker-mutator/${name}@${VERSION}`);
  // Without `--legacy-peer-deps`, npm would install a second Vitest.
  run('npm', ['install', '--prefix', HOME, '--legacy-peer-deps', '--no-audit', '--no-fund', ...packages]);
}
for (const area of new Set(givenSources.map(areaOf))) {
  mutate({
    ...area,
    sources: givenSources.filter((source) => areaOf(source) === area),
    tests: givenTests.length > 0 ? givenTests : (area?.tests ?? []),
  });
}
