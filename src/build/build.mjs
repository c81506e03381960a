/**
 * Builds the programs and the npm package into dist/.
 *
 * Each program becomes one CommonJS bundle with a source map. Each entry point of the package becomes an ECMAScript
 * module and a CommonJS module in dist/package/. With the argument `package`, it also writes the type declarations.
 * With `test`, it writes those and also builds the programs of test/ into dist/test/.
 */
import { rm, writeFile } from 'node:fs/promises';
import { BUILT_FROM, ROOT, hashOfSources } from './sources.mjs';

const [{ build }, { inlineDocument }, { writeDeclarations }] = await Promise.all([
  import('esbuild'),
  import('./inline-document.mjs'),
  import('./declarations.mjs'),
]).catch((error) => {
  if (!String(error.code).endsWith('MODULE_NOT_FOUND')) throw error;
  // npm omits the development dependencies if NODE_ENV is `production`, so the advice includes `--include=dev`.
  console.error('The development tools are not installed: run `npm ci --include=dev`');
  process.exit(1);
});

const PROGRAMS = {
  'g-counter': 'src/node/main.ts',
  'g-counter-cluster': 'src/server/local/main.ts',
  'g-counter-etcd': 'src/server/local/etcd.ts',
  'g-counter-make': 'src/server/local/make/main.ts',
  'g-counter-server': 'src/server/commands/main.ts',
  'g-counter-workbench': 'src/workbench/commands/main.ts',
};

const TEST_PROGRAMS = {
  'test/mutant': 'test/mutants/main.ts',
  'test/prove/mutants': 'test/mutants/find.ts',
  'test/prove/designs': 'test/mutants/judge.ts',
  'test/prove/crashes': 'test/server/system/crashes/main.ts',
  'test/prove/kill': 'test/server/system/kill/main.ts',
  'test/prove/etcd': 'test/server/system/etcd-chaos/main.ts',
  'test/prove/client': 'test/client/soak.ts',
  'test/prove/upgrade': 'test/server/system/upgrade/main.ts',
  'test/prove/operator': 'test/server/system/operator/main.ts',
  'test/bench/node': 'test/bench/node.ts',
  'test/bench/designs': 'test/bench/designs.ts',
  'test/bench/workbench': 'test/bench/workbench.ts',
  'test/bench/explain': 'test/bench/explain.ts',
  'test/bench/server': 'test/bench/server.ts',
  'test/bench/limits': 'test/bench/limits.ts',
  'test/bench/cluster': 'test/bench/cluster.ts',
  'test/bench/etcd': 'test/bench/etcd.ts',
  'test/bench/client': 'test/bench/client.ts',
  'test/bench/mixed': 'test/bench/mixed.ts',
  'test/bench/durable': 'test/bench/durable.ts',
  'test/bench/hostile': 'test/bench/hostile.ts',
  'test/bench/backup': 'test/bench/backup.ts',
  'test/bench/visitors': 'test/bench/visitors.ts',
  'test/bench/idle': 'test/bench/idle.ts',
  'test/bench/truncation': 'test/bench/truncation.ts',
  'test/bench/import': 'test/bench/import.ts',
  'test/bench/merge': 'test/bench/merge.ts',
  'test/bench/moved': 'test/bench/moved.ts',
  'test/bench/log': 'test/bench/long-log.ts',
  'test/bench/growth': 'test/bench/growth/main.ts',
};

/** What the package exports: `g-counter`, `g-counter/client` and `g-counter/node`. */
const ENTRY_POINTS = {
  'package/index': 'src/client/index.ts',
  'package/client': 'src/client/client.ts',
  'package/node': 'src/client/node.ts',
};

/** @type {import('esbuild').Plugin} */
const documentAsText = {
  name: 'document-as-text',
  setup(builder) {
    builder.onLoad({ filter: /\.(?:html|svg)$/ }, async ({ path }) => ({
      contents: await inlineDocument(path),
      loader: 'text',
    }));
  },
};

/** @param {Record<string, string>} entryPoints maps each output path in dist/, without extension, to its source file */
async function buildPrograms(entryPoints) {
  await build({
    absWorkingDir: ROOT,
    entryPoints,
    outdir: 'dist',
    outExtension: { '.js': '.cjs' },
    bundle: true,
    platform: 'node',
    target: 'node20',
    format: 'cjs',
    sourcemap: true,
    sourcesContent: false,
    plugins: [documentAsText],
    logLevel: 'warning',
  });
}

/**
 * Builds the package's entry points, without minifying them. `g-counter` imports the client from the file of
 * `g-counter/client` instead of bundling a copy, because both must export the very same classes.
 */
async function buildPackage() {
  for (const [format, extension] of /** @type {const} */ ([
    ['esm', '.js'],
    ['cjs', '.cjs'],
  ])) {
    await build({
      absWorkingDir: ROOT,
      entryPoints: ENTRY_POINTS,
      outdir: 'dist',
      outExtension: { '.js': extension },
      bundle: true,
      platform: 'neutral',
      external: ['node:*'],
      target: 'es2022',
      format,
      plugins: [
        {
          name: 'one-client',
          setup: (builder) =>
            builder.onResolve({ filter: /^\.\/client\.ts$/ }, () => ({
              path: `./client${extension}`,
              external: true,
            })),
        },
      ],
      logLevel: 'warning',
    });
  }
}

// Hash the sources before the build, but write the hash only afterwards. If the build fails, or the sources change
// while it runs, dist/ then counts as out of date.
await rm(BUILT_FROM, { force: true });
const sources = hashOfSources();
const [, , variant] = process.argv;
await buildPrograms(variant === 'test' ? { ...PROGRAMS, ...TEST_PROGRAMS } : PROGRAMS);
await buildPackage();
if (variant !== undefined) await writeDeclarations(Object.values(ENTRY_POINTS), 'dist/package');
await writeFile(BUILT_FROM, `${sources}\n`);
