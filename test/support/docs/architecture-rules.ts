/** The rules of src/ that the linter cannot hold: layers, and who may touch the world outside. */
import { posix } from 'node:path';

export interface SourceFile {
  /** From the root of the project: src/common/crdt/g-counter.ts. */
  readonly path: string;
  readonly text: string;
}

/** Returns what is wrong with a file, a phrase for each offence. */
export type Rule = (file: SourceFile) => string[];

/** Time, text and counters as values. */
const values = ['common/runtime', 'common/crdt'];
const simulated = [...values, 'common', 'common/sim'];

/** The rooms of src/workbench, from the bottom up. Each imports only from those below it, and no file lies outside of them. */
const rooms = ['hosts', 'run', 'facts', 'causes', 'challenges', 'explain', 'replay', 'report', 'commands'];

/**
 * What each folder of src/ may import besides itself and Node's own modules. A file belongs to the longest of these
 * names that its path begins with. A slash at the end of an import stands for all folders within.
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

/** The folder with rules that a file is in. */
const folderOf = (path: string): string | undefined => {
  const folders = posix.dirname(path).split('/').slice(1);
  return folders
    .map((_, index) => folders.slice(0, folders.length - index).join('/'))
    .find((name) => imports.has(name));
};

/** What the folders at the top of src/ import of each other. */
export function importsAtTop(): ReadonlyMap<string, ReadonlySet<string>> {
  const top = new Map<string, Set<string>>();
  for (const [folder, allowed] of imports) {
    const [name = ''] = folder.split('/');
    const others = allowed.map((each) => each.split('/')[0] ?? '').filter((each) => each !== name);
    top.set(name, new Set([...(top.get(name) ?? []), ...others]));
  }
  return top;
}

/** Strings are matched too, and kept, so that a comment does not begin within one. */
function withoutComments(text: string): string {
  const tokens = /\/\*[^]*?\*\/|\/\/.*|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|`(?:\\[^]|[^`\\])*`/g;
  return text.replaceAll(tokens, (token) => (token.startsWith('/') ? ' ' : token));
}

const isRelative = (specifier: string): boolean => specifier.startsWith('.');

export const importsOf = ({ text }: SourceFile): string[] =>
  [
    ...withoutComments(text).matchAll(/(?<!['"`])\b(?:from|import|require)\s*\(?\s*['"`]([^'"`\n]+)['"`]/g),
  ].map(([, specifier = '']) => specifier);

/** The files of the project that a file imports. */
export const filesImportedBy = (file: SourceFile): string[] =>
  importsOf(file)
    .filter(isRelative)
    .map((specifier) => posix.join(posix.dirname(file.path), specifier));

/** Returns the files that import themselves by way of others, also for types only. */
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

/** They are the browser's side of the connection. */
const isOfBrowser = (path: string): boolean =>
  path.startsWith('src/server/page/') || path === 'src/client/platform.ts';

/** True for a file in one of these folders or rooms of src/, at any depth. */
const isIn = ({ path }: SourceFile, places: readonly string[]): boolean =>
  places.some((place) => path.startsWith(`src/${place}/`) || path === `src/${place}.ts`);

/** Imports of `modules`, except of names that `harmless` matches: those touch nothing. */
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
/** Addresses are only text. */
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

/** The page, the client, servers as each other's clients, and the make targets see statuses from the other side; `serve` is a server of its own. */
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
 * V8 reads some object keys wrongly; `parseJson` does not. The client is to be small, and looks only at members whose names
 * it knows.
 */
export const oneJsonReader: Rule = (file) =>
  file.path === 'src/common/runtime/json.ts' || isIn(file, ['client'])
    ? []
    : mentions(file, /\bJSON\s*\.\s*parse\b|\.json\(\)/g);

export const headers: Rule = ({ text }) =>
  /^\/(?:\*\*|\/)/.test(text) ? [] : ['does not open with a comment'];
