/**
 * Checks the README and the manual against the files of the repository: links must resolve, paths and scripts must
 * exist, and flags, error codes and routes must match the code. Several checks also get an example with mistakes, to
 * show that they can fail. The checks that need a running program are in the other files of this folder.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, posix, resolve } from 'node:path';
import { expect, test } from 'vitest';
import * as local from '../../src/server/local/options.ts';
import * as node from '../../src/node/options.ts';
import { clusterFlags } from '../../src/server/commands/cluster-options.ts';
import { etcdFlags, storeFlag } from '../../src/server/commands/etcd-options.ts';
import { exportFlags } from '../../src/server/commands/export.ts';
import { fileFlags } from '../../src/server/commands/import/import-file.ts';
import { urlFlags } from '../../src/server/commands/url-command.ts';
import { programFlags, serverFlags } from '../../src/server/commands/server-options.ts';
import { tlsFlags } from '../../src/server/commands/tls-files.ts';
import type { Flags } from '../../src/common/cli/settings.ts';
import { explainFlags } from '../../src/workbench/commands/explain-command.ts';
import { REMEDIES } from '../../src/workbench/causes/remedies.ts';
import { courseFlags, stageNames, stagesNamed } from '../../src/workbench/challenges/course.ts';
import { serveFlags } from '../../src/workbench/commands/serve-command.ts';
import { etcdOnlyFlags, peersOnlyFlags } from '../../src/workbench/commands/server-run-options.ts';
import { searchFlags } from '../../src/workbench/commands/simulate-command.ts';
import { allTestFlags } from '../../src/workbench/commands/test-command.ts';
import { parseJson } from '../../src/common/runtime/json.ts';
import { errors, errorStatusOf } from '../../src/server/http/errors.ts';
import { routeOf, routes } from '../../src/server/http/routes.ts';
import { ApiError, type ErrorCode } from '../../src/server/store/api-error.ts';
import { etcdFaults } from '../../src/server/simulation/etcd/options.ts';
import { nodesFaults } from '../../src/workbench/run/options.ts';
import { peersFaults } from '../../src/server/simulation/peers/options.ts';
import { namesOf } from '../../src/common/sim/faults/fault.ts';
import { importsAtTop } from '../support/docs/architecture-rules.ts';
import { sectionsOf } from '../support/docs/diagnosis-programs.ts';
import { allText, type Documents, documents, filesBelow, sorted, textOf } from '../support/docs/documents.ts';
import { objectFrom } from '../support/json.ts';
import { anchorsOf, blocksOf, linksOf, proseOf, rowsOf, spansOf } from '../support/docs/markdown.ts';
import { normalized, outputPattern, transcriptFrom } from '../support/docs/transcript.ts';

const read = (path: string): string => readFileSync(path, 'utf8');

// Links and paths

const deadLinks = (texts: Documents): string[] =>
  [...texts].flatMap(([path, text]) =>
    linksOf(text)
      .filter((link) => !/^https?:/.test(link))
      .filter((link) => {
        const [file = '', anchor] = link.split('#');
        const target = file === '' ? path : posix.join(posix.dirname(path), file);
        if (anchor === undefined) return !existsSync(target);
        return !anchorsOf(texts.get(target) ?? '').has(anchor);
      })
      .map((link) => `${path}: ${link}`),
  );

test('each relative link in the docs points to an existing file or heading', () => {
  expect(deadLinks(documents)).toEqual([]);
  const offender =
    '# A b\n[a](#a-b) [b](#c) [c](nowhere.md) [d](docs/cluster.md#limits) <img src="x.png"> `[e](f)`';
  expect(deadLinks(new Map([...documents, ['offender.md', offender]]))).toEqual([
    'offender.md: #c',
    'offender.md: nowhere.md',
    'offender.md: x.png',
  ]);
});

test('each page and section of the manual that src/ or deploy/ refers to exists', () => {
  const paths = [...filesBelow('src'), ...filesBelow('deploy')].filter((path) =>
    /\.(?:ts|yaml|html|sh)$/.test(path),
  );
  const links = paths.flatMap((path) => read(path).match(/\bdocs\/[\w-]+\.md(?:#[\w-]+)?/g) ?? []);
  expect(links).toContain('docs/server-reference.md#alerts');
  const page = links.map((link) => `[link](${link})`).join('\n');
  expect(deadLinks(new Map([...documents, ['programs.md', page]]))).toEqual([]);
});

test('each page of the manual can be reached by following links from the README', () => {
  const reached = new Set<string>();
  const follow = (path: string): void => {
    if (reached.has(path)) return;
    reached.add(path);
    for (const link of linksOf(textOf(path))) {
      const target = posix.join(posix.dirname(path), link.split('#')[0] ?? '');
      if (documents.has(target)) follow(target);
    }
  };
  follow('README.md');
  expect(sorted(reached)).toEqual(sorted(documents.keys()));
});

const sources = [...filesBelow('src'), ...filesBelow('test')];

/** Returns the paths and the names of TypeScript files that appear as code in `text` but do not exist. */
function missingPaths(text: string): string[] {
  const code = [...spansOf(text), ...blocksOf(text).flatMap(({ lines }) => lines)];
  const paths = code.flatMap((each) =>
    [...each.matchAll(/(?<![\w./~$-])(?:src|test|bin|docs)\/[\w./-]*/g)].map(String),
  );
  const names = spansOf(text).filter((span) => /^[\w-]+\.ts$/.test(span));
  return [
    ...paths.filter((path) => !existsSync(path)),
    ...names.filter((name) => !sources.some((path) => basename(path) === name)),
  ];
}

test('each file path that the docs show as code exists', () => {
  expect(missingPaths(allText)).toEqual([]);
  expect(
    missingPaths(
      '`src/common/crdt/` `src/nowhere/x.ts` `gone.ts`\n```sh\nls test/nothing bin/g-counter\n```',
    ),
  ).toEqual(['src/nowhere/x.ts', 'test/nothing', 'gone.ts']);
});

const sourceText = sources
  .filter((path) => path.endsWith('.ts') && path !== 'test/docs/docs.test.ts')
  .map(read)
  .join('\n');

/**
 * Returns the names of classes, types, variables and private methods that appear as code in `text` but not in the
 * sources.
 */
const missingNames = (text: string): string[] =>
  spansOf(text)
    .filter((span) => /^(?:#[a-z]\w*|[A-Za-z]+[a-z][A-Z]\w*|[A-Z][a-z]+[A-Z]\w*\.\w+)$/.test(span))
    .map((span) => span.split('.')[0] ?? '')
    .filter((name) => !sourceText.includes(name));

test('each identifier that the docs show as code appears in the sources', () => {
  expect(missingNames(allText)).toEqual([]);
  expect(missingNames('`PerNodeCounter.add` `noSuchName` `#noMethod` `#commit` `ApiMistake`')).toEqual([
    'noSuchName',
    '#noMethod',
    'ApiMistake',
  ]);
});

test('each npm script that the docs mention exists in package.json', () => {
  const named = [...allText.matchAll(/\bnpm run (?:--silent )?([\w:-]+)/g)].map(([, name = '']) => name);
  const scripts = objectFrom(objectFrom(parseJson(read('package.json')))['scripts']);
  expect(named.length).toBeGreaterThan(10);
  expect(named.filter((name) => !(name in scripts))).toEqual([]);
});

// The architecture

/** Maps each folder of `src/` to the folders that it may import, according to the table in docs/architecture.md. */
const importsInTable = new Map(
  rowsOf(textOf('docs/architecture.md'))
    .filter(({ cells }) => cells.has('may import'))
    .map(({ first, cells }) => [
      spansOf(first)[0]?.split('/')[1],
      new Set(spansOf(cells.get('may import') ?? '').map((name) => name.split('/')[0] ?? '')),
    ]),
);

test('the table in docs/architecture.md lists each folder of src/, with the imports that the architecture rules allow', () => {
  expect(sorted([...importsInTable.keys()].map(String))).toEqual(sorted(readdirSync('src')));
  expect(new Map([...importsInTable].filter(([name]) => name !== 'build'))).toEqual(importsAtTop());
});

// The flags

/** The flags of each generated table, by the name in the HTML comment above the table. */
const flagTables: Readonly<Record<string, Flags>> = {
  'g-counter': node.programFlags,
  'g-counter-server': { ...serverFlags, ...programFlags },
  'g-counter-server in a cluster': clusterFlags,
  'g-counter-server on etcd': { store: storeFlag, ...etcdFlags },
  'g-counter-server import': { ...urlFlags, ...fileFlags },
  'g-counter-server export': exportFlags,
  'g-counter-server over TLS': tlsFlags,
  'g-counter-workbench explain': explainFlags,
  'g-counter-workbench test': allTestFlags,
  'g-counter-workbench simulate': searchFlags,
  'g-counter-workbench simulate -w peers': peersOnlyFlags,
  'g-counter-workbench simulate -w etcd': etcdOnlyFlags,
  'g-counter-workbench serve': serveFlags,
  'npm run cluster': local.clusterFlags,
  'npm run etcd': local.etcdFlags,
};

const FLAG_TABLE =
  /(?<=<!-- written by test\/docs\/docs\.test\.ts: flags of (.+) -->\n\n)(\|.*)\n(?:\|.*\n)+/g;

/** Renders a table of flags with the columns of the header row `head`, padded as the formatter would pad it. */
function flagTable(name: string, head: string): string {
  const code = (text: string | undefined): string => (text === undefined ? '' : `\`${text}\``);
  const rows: Readonly<Record<string, string>>[] = [];
  for (const { usage, variables, help } of Object.values(flagTables[name] ?? {})) {
    const [variable, content] = variables;
    rows.push({ flag: code(usage), environment: code(variable), meaning: help });
    if (content !== undefined && head.includes('environment'))
      rows.push({ environment: code(content), meaning: 'the content of that file' });
  }
  const columns = (head.match(/\w+/g) ?? []).map((column) => {
    const cells = [column, ...rows.map((row) => row[column] ?? '')];
    const width = Math.max(...cells.map(({ length }) => length));
    const [first = '', ...others] = cells.map((cell) => cell.padEnd(width));
    return [first, '-'.repeat(width), ...others];
  });
  return [...rows, '', ''].map((_, i) => `| ${columns.map((cells) => cells[i]).join(' | ')} |\n`).join('');
}

test('each generated table of flags appears exactly once in the docs', () => {
  const found = [...allText.matchAll(FLAG_TABLE)].map(([, name = '']) => name);
  expect(found.toSorted()).toEqual(Object.keys(flagTables).toSorted());
});

const pages = [...documents].filter(([, text]) => text.search(FLAG_TABLE) >= 0);

test.each(pages)(
  'the tables of flags in %s match the flags in the code (npm test -- docs -u rewrites them)',
  async (path, text) => {
    const written = text.replaceAll(FLAG_TABLE, (_table, name: string, head: string) =>
      flagTable(name, head),
    );
    await expect(written).toMatchFileSnapshot(resolve(path));
  },
);

test('docs/course.md gives Maelstrom the same flags for each stage that test --challenge uses', () => {
  const listed = rowsOf(textOf('docs/course.md'))
    .filter(({ cells }) => cells.has('flags for Maelstrom'))
    .map(({ cells }) => [cells.get('stage'), cells.get('flags for Maelstrom')]);
  const used = stageNames.flatMap((name) =>
    stagesNamed(name).map((stage) => [name, `\`-w ${stage.workloads[0]} ${courseFlags(stage).join(' ')}\``]),
  );
  expect(listed).toEqual(used);
});

// The API

test('docs/http-api.md lists exactly the error codes of the server, with the correct HTTP statuses', () => {
  const isCode = (word: string): word is ErrorCode => word in errors;
  const codes = Object.keys(errors).filter(isCode);
  const statuses = codes.map((code) => {
    const each = [{}, ...(code === 'no_peer' ? [{ hasHungUp: true }] : [])].map(
      (details) => errorStatusOf(new ApiError(code, '', details)).status,
    );
    return `${code} ${sorted(each.map(String)).join(', ')}`;
  });
  const rows = rowsOf(textOf('docs/http-api.md')).filter(({ cells }) => cells.has('code'));
  const written = rows.map(({ first, cells }) => `${first.slice(1, -1)} ${cells.get('status')}`);
  expect(codes.length).toBeGreaterThan(30);
  expect(written.toSorted()).toEqual(statuses.toSorted());
});

test('docs/http-api.md and the OpenAPI document describe each error code in the same words', () => {
  const rows = rowsOf(textOf('docs/http-api.md')).filter(({ cells }) => cells.has('code'));
  const written = rows.map(({ first, cells }) => [first.slice(1, -1), cells.get('when')]);
  expect(Object.fromEntries(written)).toEqual(
    Object.fromEntries(Object.entries(errors).map(([code, [, when]]) => [code, when])),
  );
});

/** Returns the requests that appear as code in `text`, without their queries and with a real key in place of KEY. */
const requestsIn = (text: string): string[] =>
  spansOf(text)
    .filter((span) => /^(?:GET|POST) \//.test(span))
    .map((span) => span.replace('KEY', 'likes').replace(/\?.*/, ''));

test('the docs list exactly the routes of the server, and say correctly which of them require the token', () => {
  const rows = rowsOf(textOf('docs/http-api.md')).filter(({ cells }) => cells.has('request'));
  const documented = rows.map(({ first, cells }) => {
    const [request = ''] = requestsIn(first);
    const [method, path = ''] = request.split(' ');
    const route = routeOf(path)?.route;
    const mark = route?.access === undefined ? '' : route.access.startsWith('read') ? 'read' : 'yes';
    expect([path, route?.method, mark]).toEqual([path, method, cells.get('token')]);
    return route?.name ?? '';
  });
  expect(sorted(documented)).toEqual(sorted(routes.map(({ name }) => name)));
  const unknown = requestsIn(allText).filter((request) => {
    const [method, path = ''] = request.split(' ');
    return routeOf(path)?.route.method !== method;
  });
  expect(unknown).toEqual([]);
});

// The workbench

const namesIn = (page: string, column: string): string[] =>
  rowsOf(textOf(page))
    .filter(({ cells }) => cells.has(column))
    .flatMap(({ first }) => spansOf(first));

test.each([
  ['fault', [...namesOf(nodesFaults), 'all']],
  ['fault among peers', namesOf(peersFaults)],
  ['fault on etcd', namesOf(etcdFaults)],
])(
  'the table "%s" in docs/workbench.md lists exactly the faults that the simulation implements',
  (column, names) => {
    expect(namesIn('docs/workbench.md', column).toSorted()).toEqual(names.toSorted());
  },
);

// The helpers that parse the docs

test.each([
  ['a\nb\n', 'a\nb\n', true],
  ['a\nb\n', 'a\n', false],
  ['a\n', 'a\nb\n', false],
  ['a\n...\nd\n', 'a\nb\nc\nd\n', true],
  ['a\n...\nd\n', 'a\nd\n', true],
  ['a\n...\n', 'a\nb\n', true],
  ['a ... c (1.5)\n', 'a b c (1.5)\n', true],
  ['a (1.5)\n', 'a (1x5)\n', false],
  ['', '', true],
  ['', 'a\n', false],
])(
  'matching the documented output %j of a transcript against the actual output %j gives %j',
  (output, printed, isExpected) => {
    expect(outputPattern(output, false).test(normalized(printed))).toBe(isExpected);
  },
);

test.each([
  ['add    64  1.5 %\n', 'add 7 22 %\n', true],
  ['add 64\n', 'add many\n', false],
  ['0 failed\n', '3 failed\n', true],
  ['add 64\n', 'addition 64\n', false],
])(
  'if numbers may vary, matching the documented output %j of a transcript against the actual output %j gives %j',
  (output, printed, isExpected) => {
    expect(outputPattern(output, true).test(normalized(printed))).toBe(isExpected);
  },
);

test.each(Object.entries(REMEDIES))(
  '%s has exactly one section for each cause of failure that the workbench diagnoses',
  (page, remedies) => {
    expect(sorted(sectionsOf(textOf(page)).map(({ id }) => id))).toEqual(sorted(Object.keys(remedies)));
  },
);

test('a code block is parsed as a transcript only if it is marked "console run", and a malformed transcript throws', () => {
  const block = (info: string, ...lines: string[]) => ({ info, lines, line: 1 });
  expect(transcriptFrom(block('console', '$ ls'))).toBeUndefined();
  expect(transcriptFrom(block('console run', '$ a \\', '  b', 'c', '$ d'))?.steps).toEqual([
    { command: 'a \\\n  b', output: 'c\n' },
    { command: 'd', output: '' },
  ]);
  expect(() => transcriptFrom(block('console run fast', '$ ls'))).toThrow(/what is/);
  expect(() => transcriptFrom(block('console run', 'ls'))).toThrow(/does not begin/);
  expect(() => transcriptFrom(block('console run'))).toThrow(/no command/);
});

test('proseOf removes fenced code blocks from Markdown', () => {
  expect(proseOf('a\n```sh\nb\n```\nc')).toBe('a\n\nc');
});
