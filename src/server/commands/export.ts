/** Runs `g-counter-server export`, which prints the counters of a server or of etcd. */
import { stderr, stdout } from 'node:process';
import * as flag from '../../common/cli/flags.ts';
import { type Environment, helpFlag, helpOf, parseOptions, Settings } from '../../common/cli/settings.ts';
import { writeCompletely } from '../../common/cli/stdout.ts';
import { LOWER_BOUND } from '../../common/crdt/counter-state.ts';
import { asError } from '../../common/runtime/error.ts';
import { StatusLine } from '../../common/runtime/status-line.ts';
import type { RemoteServer } from '../http/remote-server.ts';
import { snapshotText } from '../store/disk/snapshot.ts';
import { asApiError, EtcdError } from '../store/etcd/errors.ts';
import { NODE_ID } from '../store/etcd/log-state.ts';
import { earlierTotals } from '../store/etcd/upgrade.ts';
import { listPage } from '../store/named-counter.ts';
import type { NamedCounter } from '../store/store.ts';
import { csvCell, EXPORT_HEADER } from './import/counts/csv.ts';
import { type ConnectedEtcd, connectEtcd, etcdCommandFlags, etcdCommandFrom } from './etcd-command.ts';
import { HELP_COLUMN } from './server-options.ts';
import { prefixFlag, remoteServerFrom, urlFlags, withoutVariable } from './url-command.ts';

type Format = 'csv' | 'json';
type Pages = AsyncIterable<readonly NamedCounter[]>;

export const exportFlags = {
  format: withoutVariable(flag.choice<Format>('--format FORMAT', 'csv or json', ['csv', 'json'], 'json')),
  prefix: prefixFlag('export only the counters whose keys begin with this text'),
  help: helpFlag,
};
const forEtcd = etcdCommandFlags('from');

const exportHelp = `Usage: g-counter-server export --url URL [options] > FILE
       g-counter-server export --store etcd://HOST:PORT,.../PREFIX [options] > FILE

Prints the counters, sorted by key. Servers can keep counting during an export. CSV has the columns key and value. JSON
has the named totals that add up to each value: {"KEY": {"NAME": TOTAL, ...}, ...}. Import reads both formats. If an
export fails, it exits with status 1. Always check that status: if the disk fills up, a part of the output remains, and
a part of a CSV file looks like a complete one.

${helpOf(exportFlags, HELP_COLUMN)}

To export from a running server, which is read one page of counters at a time:
${helpOf(urlFlags, HELP_COLUMN)}

To export directly from etcd, which gives all counters as they were at a single moment:
${helpOf(forEtcd, HELP_COLUMN)}

Try it:
  (set -C; umask 077; g-counter-server export --url http://localhost:8080 --format csv > counters.csv)
  (set -C; umask 077; g-counter-server export --store etcd://localhost:2379/g-counter > counters.json)`;

/**
 * Runs the `export` command. Rejects with a UsageError for a mistake on the command line, or with an Error that says
 * why the output is incomplete.
 */
export async function exportCounters(args: string[], environment: Environment): Promise<void> {
  const { values } = parseOptions(args, [exportFlags, urlFlags, forEtcd]);
  if (values['help']) {
    stdout.write(`${exportHelp}\n`);
    return;
  }
  const settings = new Settings(values, environment);
  const { format, prefix } = settings.valuesOf(exportFlags);
  const server = remoteServerFrom(settings);
  if (server !== undefined) {
    settings.refuse([forEtcd], 'is for exporting directly from etcd, and cannot be used with --url');
    return exportFromServer(server, prefix, format);
  }
  settings.refuse([urlFlags], 'requires --url http://HOST:PORT');
  const etcd = await connectEtcd(etcdCommandFrom('export', settings));
  try {
    await print(countersIn(etcd, prefix), format);
  } finally {
    await etcd.close();
  }
}

async function exportFromServer(server: RemoteServer, prefix: string, format: Format): Promise<void> {
  // Only a terminal shows the wait, because a script can take any output on stderr for a problem.
  const line = stderr.isTTY ? new StatusLine(stderr) : undefined;
  await server
    .untilStarted((status) => line?.show(`export: waiting while the server is ${status}`))
    .finally(() => line?.erase());
  await print(server.list(prefix), format);
}

const PAGE_COUNTERS = 1000;

/**
 * Yields pages of the counters in etcd whose keys begin with `prefix`. This includes totals that older releases
 * stored in their own layout and that no server has migrated yet. Writes nothing to etcd.
 */
async function* countersIn(etcd: ConnectedEtcd, prefix: string): Pages {
  const { log } = etcd;
  await log.catchUp();
  // Closing the log stops further updates, so the export shows one moment and this command may modify the state.
  await log.close();
  const { state, needsUpgrade } = log;
  for await (const totals of needsUpgrade ? earlierTotals(etcd, unexpected, { isOfOneMoment: true }) : []) {
    for (const { message } of state.addTotals(totals).errors) unexpected(message);
  }
  for (let after: string | undefined; ;) {
    const page = listPage(NODE_ID, state.counters, prefix, after, PAGE_COUNTERS);
    if (page.length === 0) return;
    after = page.at(-1)?.key;
    yield page;
  }
}

function unexpected(why: string): never {
  throw new Error(`etcd has unexpected data: ${why}`);
}

async function print(pages: Pages, format: Format): Promise<void> {
  try {
    await writeCompletely(exportText(pages, format));
  } catch (error) {
    const state = format === 'json' ? 'incomplete and not valid JSON' : 'incomplete';
    throw new Error(`${reasonOf(error)}; the output is ${state}`, { cause: error });
  }
}

export const exportText = (pages: Pages, format: Format): AsyncIterable<string> =>
  format === 'csv' ? csvText(pages) : snapshotText(withLowerBounds(pages));

/**
 * Yields the CSV text only after the last page has arrived. A truncated CSV file looks complete, so a failure of the
 * server or of etcd must leave the output empty.
 */
async function* csvText(pages: Pages): AsyncGenerator<string, void, void> {
  const texts = [`${EXPORT_HEADER}\n`];
  for await (const page of pages)
    texts.push(page.map(({ key, value }) => `${csvCell(key)},${value}\n`).join(''));
  // Excel reads a file as UTF-8 only if it begins with a byte-order mark. The mark confuses many scripts, so it is
  // omitted if the text is pure ASCII.
  if (texts.some((text) => /\P{ASCII}/u.test(text))) yield '\ufeff';
  yield* texts;
}

/** Adds each counter's lower bound to its totals, under the empty name, which is how `counters.json` stores it. */
async function* withLowerBounds(pages: Pages): Pages {
  for await (const page of pages) {
    yield page.map((each) =>
      each.lowerBound === 0
        ? each
        : { ...each, nodes: new Map([[LOWER_BOUND, each.lowerBound], ...each.nodes]) },
    );
  }
}

const reasonOf = (error: unknown): string =>
  error instanceof EtcdError && error.code === 'compacted'
    ? 'etcd was compacted while its counters were read: repeat the export, or give etcd a longer --auto-compaction-retention'
    : asError(asApiError(error)).message;
