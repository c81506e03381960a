/**
 * The rules for src/ that the linter cannot enforce: which folders may import each other, and which may use the
 * network, files and processes.
 */
import { posix } from 'node:path';

export interface SourceFile {
  /** The path from the root of the project, such as `src/common/crdt/g-counter.ts`. */
  readonly path: string;
  readonly text: string;
}

/** Returns a phrase for each violation in a file, or an empty list if the file follows the rule. */
export type Rule = (file: SourceFile) => string[];

/** The basic folders, with the code for time, text and counter values. */
const values = ['common/runtime', 'common/crdt'];
const simulated = [...values, 'common', 'common/sim'];

/**
 * The folders of src/workbench, from the lowest layer up. Each may only import the ones before it, and every file of
 * the workbench must be in one of them.
 */
const rooms = ['hosts', 'run', 'facts', 'causes', 'challenges', 'explain', 'replay', 'report', 'commands'];

/**
 * What each folder of src/ may import, besides its own files and Node's modules. A file belongs to the longest of these
 * folder names that its path begins with. An allowed import that ends with a slash includes all subfolders.
 */
const imports: ReadonlyMap<string, readonly string[]> = new Map([
  ['common', ['common/runtime']],
  ['common/cli', ['common/runtime']],
  ['common/crdt', []],
  ['common/runtime', []],
  ['common/sim', ['common', 'common/runtime']],
  ['client', ['common/crdt']],
  ['node', ['node/', 'common/']],
  ['node/combined', ['node', 'common', ...values]],
  ['server', ['server/cluster', 'server/store', 'server/store/disk', ...values]],
  ['server/cluster', ['server/store', 'server/store/disk', ...values]],
  ['server/cluster/net', ['server/cluster', ...values]],
  ['server/commands', ['server/', 'common/']],
  ['server/http', ['server', 'server/cluster/', 'server/store', ...values]],
  ['server/local', ['common/']],
  ['server/page', values],
  ['server/simulation', ['server', 'server/cluster', 'server/store/', ...simulated]],
  ['server/store', values],
  ['server/store/disk', ['server/store', ...values]],
  ['server/store/etcd', ['server/store', ...values]],
  ...rooms.map((room, floor): [string, readonly string[]] => [
    `workbench/${room}`,
    [
      ...rooms.slice(0, floor).map((lower) => `workbench/${lower}`),
      'node/',
      ...(room === 'commands' ? ['server/simulation', 'common/'] : simulated),
    ],
  ]),
]);

/** Returns the entry of `imports` that the file at `path` belongs to, or undefined if there is none. */
const folderOf = (path: string): string | undefined => {
  const folders = posix.dirname(path).split('/').slice(1);
  return folders
    .map((_, index) => folders.slice(0, folders.length - index).join('/'))
    .find((name) => imports.has(name));
};

/** Maps each top-level folder of src/ to the other top-level folders that it may import. */
export function importsAtTop(): ReadonlyMap<string, ReadonlySet<string>> {
  const top = new Map<string, Set<string>>();
  for (const [folder, allowed] of imports) {
    const [name = ''] = folder.split('/');
    const others = allowed.map((each) => each.split('/')[0] ?? '').filter((each) => each !== name);
    top.set(name, new Set([...(top.get(name) ?? []), ...others]));
  }
  return top;
}

/**
 * Removes the comments. The pattern also matches strings, and keeps them, so that `//` in a string starts no comment.
 */
function withoutComments(text: string): string {
  const tokens = /\/\*[^]*?\*\/|\/\/.*|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|`(?:\\[^]|[^`\\])*`/g;
  return text.replaceAll(tokens, (token) => (token.startsWith('/') ? ' ' : token));
}

const isRelative = (specifier: string): boolean => specifier.startsWith('.');

export const importsOf = ({ text }: SourceFile): string[] =>
  [
    ...withoutComments(text).matchAll(/(?<!['"`])\b(?:from|import|require)\s*\(?\s*['"`]([^'"`\n]+)['"`]/g),
  ].map(([, specifier = '']) => specifier);

/** Returns the paths of the project's files that `file` imports. */
export const filesImportedBy = (file: SourceFile): string[] =>
  importsOf(file)
    .filter(isRelative)
    .map((specifier) => posix.join(posix.dirname(file.path), specifier));

/** Returns the files that are part of an import cycle. Imports of types count too. */
export function filesInCircles(files: readonly SourceFile[]): string[] {
  const imported = new Map(files.map((file) => [file.path, filesImportedBy(file)]));
  return [...imported.keys()].filter((path) => {
    const reached = new Set(imported.get(path));
    for (const each of reached) for (const next of imported.get(each) ?? []) reached.add(next);
    return reached.has(path);
  });
}

const mentions = ({ text }: SourceFile, words: RegExp): string[] =>
  [...withoutComments(text).matchAll(words)].map(([word]) => `mentions ${word}`);

export const layers: Rule = (file) => {
  const folder = folderOf(file.path);
  const allowed = imports.get(folder ?? '');
  if (allowed === undefined) return [`is in ${posix.dirname(file.path)}, for which there is no rule`];
  return filesImportedBy(file)
    .filter((path) => path.startsWith('src/'))
    .map((path) => folderOf(path) ?? path)
    .filter(
      (imported) =>
        imported !== folder &&
        !allowed.some((name) => name === imported || (name.endsWith('/') && `${imported}/`.startsWith(name))),
    )
    .map((imported) => `imports ${imported}`);
};

/** Whether the file runs in browsers, where it may use `fetch`, `EventSource` and `WebSocket`. */
const isOfBrowser = (path: string): boolean =>
  path.startsWith('src/server/page/') || path === 'src/client/platform.ts';

/** Whether the file is one of `places`, or is at any depth inside one of them. The places are relative to src/. */
const isIn = ({ path }: SourceFile, places: readonly string[]): boolean =>
  places.some((place) => path.startsWith(`src/${place}/`) || path === `src/${place}.ts`);

/**
 * Reports the imports of `modules`. Ignores an import if all its names match `harmless`, because such names do no I/O.
 */
function importsOfWorld(file: SourceFile, modules: RegExp, harmless: RegExp): string[] {
  const text = withoutComments(file.text).replaceAll(
    /\bimport\s*\{([^}]*)\}\s*from\s*/g,
    (statement, names: string) =>
      names
        .split(',')
        .map((name) => name.trim())
        .every((name) => name === '' || harmless.test(name))
        ? ''
        : statement,
  );
  return importsOf({ ...file, text })
    .filter((specifier) => modules.test(specifier))
    .map((specifier) => `imports ${specifier}`);
}

const NETWORK = /^node:(?:net|http|https|http2|tls|dgram|dns|dns\/promises)$/;
/** These exports of `node:net` only parse addresses, and open no sockets. */
const ADDRESSES = /^(?:type )?(?:isIP|isIPv4|isIPv6|BlockList)$/;

export const socketsInFewPlaces: Rule = (file) =>
  isIn(file, [
    'common/runtime/http-exchange',
    'server/http',
    'client/node',
    'server/cluster/net',
    'server/store/disk/lock',
    'server/store/etcd/gateway',
    'server/local',
    'workbench/report/serve',
  ])
    ? []
    : importsOfWorld(file, NETWORK, ADDRESSES).concat(
        isOfBrowser(file.path) ? [] : mentions(file, /\bfetch(?=\()|\bnew (?:EventSource|WebSocket)\b/g),
      );

export const filesInFewPlaces: Rule = (file) =>
  isIn(file, [
    'common/cli',
    'node/main',
    'node/options',
    'server/commands',
    'server/local',
    'server/store/disk',
    'workbench/commands',
    'workbench/hosts',
    'workbench/report',
  ])
    ? []
    : importsOfWorld(file, /^node:fs(?:\/promises)?$/, /^$/);

export const processesInFewPlaces: Rule = (file) => [
  ...(isIn(file, ['server/local', 'workbench/hosts/process-host'])
    ? []
    : importsOfWorld(file, /^node:(?:child_process|cluster)$/, /^$/)),
  ...(isIn(file, ['workbench/commands/seed-search'])
    ? []
    : importsOfWorld(file, /^node:worker_threads$/, /^(?:isMainThread|workerData)$/)),
];

/**
 * Only the HTTP layer may mention status codes. The other exceptions are HTTP clients (the page, the client library,
 * servers that call peers or etcd, and the make targets), and the workbench's `serve`, which is an HTTP server of its
 * own.
 */
export const statusesInHttp: Rule = (file) =>
  isIn(file, [
    'common/runtime/http-exchange',
    'server/http',
    'server/page',
    'client',
    'client/node',
    'server/cluster/net',
    'server/store/etcd/gateway',
    'server/local/make',
    'workbench/report/serve',
  ])
    ? []
    : mentions(
        file,
        /\b(?:statusCode|statusMessage|STATUS_CODES|writeHead|httpStatus)\b|\bstatus['"]?\s*(?::|===?|!==?)\s*[1-5]\d\d\b/g,
      );

/**
 * Requires `parseJson` instead of `JSON.parse`, because V8 misreads some object keys. The client is exempt, because it
 * must stay small and only reads fields whose names it knows.
 */
export const oneJsonReader: Rule = (file) =>
  file.path === 'src/common/runtime/json.ts' || isIn(file, ['client'])
    ? []
    : mentions(file, /\bJSON\s*\.\s*parse\b|\.json\(\)/g);

export const headers: Rule = ({ text }) =>
  /^\/(?:\*\*|\/)/.test(text) ? [] : ['does not open with a comment'];
