/** Checks that src/ follows the rules in architecture-rules.ts, and that each rule catches examples that violate it. */
import { readFileSync, readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import {
  type Rule,
  type SourceFile,
  filesInCircles,
  filesInFewPlaces,
  filesImportedBy,
  headers,
  importsOf,
  layers,
  oneJsonReader,
  processesInFewPlaces,
  socketsInFewPlaces,
  statusesInHttp,
} from './support/docs/architecture-rules.ts';

const sources: SourceFile[] = readdirSync('src', { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts'))
  .map((name) => `src/${name.replaceAll('\\', '/')}`)
  .map((path) => ({ path, text: readFileSync(path, 'utf8') }));

test('the source files and their imports are found, so the rules do not pass vacuously', () => {
  expect(sources.length).toBeGreaterThan(30);
  expect(sources.flatMap(importsOf).length).toBeGreaterThan(100);
});

test.each([
  ['each folder imports only from the folders that it is allowed to', layers],
  [
    'only the network layers of the servers, the client and the directory lock use sockets',
    socketsInFewPlaces,
  ],
  [
    "only the disk engine, command-line code and the workbench's hosts and reports use the file system",
    filesInFewPlaces,
  ],
  [
    'only the code that launches nodes and servers, and the seed search, start processes or threads',
    processesInFewPlaces,
  ],
  ['only HTTP code mentions HTTP status codes', statusesInHttp],
  ['each file opens with a comment', headers],
  ['only json.ts and the client call JSON.parse', oneJsonReader],
] as const)('in src/, %s', (_, rule) => {
  const offences = sources.flatMap((file) => rule(file).map((offence) => `${file.path} ${offence}`));
  expect(offences).toEqual([]);
});

test('every module in src/ is imported, or is the entry point of a program or a page', () => {
  const page = readFileSync('src/server/page/page.html', 'utf8').replaceAll('"./', '"src/server/page/');
  const beginnings = readFileSync('src/build/build.mjs', 'utf8') + page;
  const imported = new Set(sources.flatMap(filesImportedBy));
  const isUsed = (path: string): boolean => imported.has(path) || beginnings.includes(path);
  expect(sources.filter(({ path }) => !path.endsWith('.d.ts') && !isUsed(path))).toEqual([]);
});

test('src/ has no import cycles, not even for types', () => {
  expect(filesInCircles(sources)).toEqual([]);
  const importing = (name: string, other: string): SourceFile => ({
    path: `src/${name}.ts`,
    text: `import type { T } from './${other}.ts';`,
  });
  const files = [importing('a', 'b'), importing('b', 'c'), importing('c', 'b')];
  expect(filesInCircles(files)).toEqual(['src/b.ts', 'src/c.ts']);
});

/**
 * Sample files, each with the violations that a rule must report for it. An empty list means that the file is allowed.
 */
const examples: readonly (readonly [rule: Rule, path: string, text: string, offences: readonly string[]])[] =
  [
    [layers, 'common/crdt/x', "import { a } from '../runtime/clock.ts';", ['imports common/runtime']],
    [
      layers,
      'node/combined/x',
      "import {\n  a,\n  b,\n} from '../../workbench/run/run.ts';",
      ['imports workbench/run'],
    ],
    [
      layers,
      'node/combined/x',
      "const a = await import('../../server/store/a.ts');",
      ['imports server/store'],
    ],
    [
      layers,
      'server/store/x',
      'const url = "http://x"; export * from "../cluster/a.ts";',
      ['imports server/cluster'],
    ],
    [
      layers,
      'server/store/disk/x',
      "import '../etcd/etcd.ts';\nimport '../store.ts';",
      ['imports server/store/etcd'],
    ],
    [layers, 'common/crdt/x', "// from '../store/a.ts'\n/* import('../store/a.ts') */", []],
    [layers, 'workbench/commands/x', "import '../../server/simulation/etcd/run.ts';", []],
    [layers, 'workbench/commands/x', "import '../../server/http/server.ts';", ['imports server/http']],
    [layers, 'common/sim/faults/x', "import '../random.ts';\nimport '../../runtime/clock.ts';", []],
    [
      layers,
      'workbench/run/x',
      "import '../hosts/host.ts';\nimport '../causes/causes.ts';",
      ['imports workbench/causes'],
    ],
    [layers, 'workbench/x', '', ['is in src/workbench, for which there is no rule']],
    [layers, 'misc/x', '', ['is in src/misc, for which there is no rule']],
    [socketsInFewPlaces, 'server/store/x', "import { isIP, connect } from 'node:net';", ['imports node:net']],
    [socketsInFewPlaces, 'server/store/x', "const a = await fetch('http://localhost');", ['mentions fetch']],
    [
      socketsInFewPlaces,
      'server/store/x',
      "import { type BlockList, isIP } from 'node:net';\nprefetch();",
      [],
    ],
    [socketsInFewPlaces, 'server/http/x', "import http from 'node:http';", []],
    [filesInFewPlaces, 'server/store/x', "import type { Stats } from 'node:fs';", ['imports node:fs']],
    [filesInFewPlaces, 'server/store/disk/x', "import { readFileSync } from 'node:fs';", []],
    [
      processesInFewPlaces,
      'workbench/run/run',
      "import 'node:child_process';",
      ['imports node:child_process'],
    ],
    [
      processesInFewPlaces,
      'server/local/x',
      "import { Worker } from 'node:worker_threads';",
      ['imports node:worker_threads'],
    ],
    [processesInFewPlaces, 'server/local/x', "import { isMainThread } from 'node:worker_threads';", []],
    [statusesInHttp, 'server/store/x', 'return { status: 404 }', ['mentions status: 404']],
    [statusesInHttp, 'server/http/x', 'response.writeHead(204)', []],
    [statusesInHttp, 'server/local/x', 'const status = 404; exit({ status: 1 });', []],
    [headers, 'server/store/x', "import a from './a.ts';\n/** Late. */\n", ['does not open with a comment']],
    [headers, 'server/store/x', '// What it is,\n// and what it guarantees.\n\nexport {};', []],
    [oneJsonReader, 'common/runtime/lines', 'texts.map(JSON.parse)', ['mentions JSON.parse']],
    [oneJsonReader, 'common/runtime/json', 'JSON.parse(text)', []],
  ];

test.each(examples)(
  'the rule %o, applied to a sample file %s with the text %j, reports %j',
  (rule, path, text, offences) => {
    expect(rule({ path: `src/${path}.ts`, text })).toEqual(offences);
  },
);
