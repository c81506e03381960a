/** Runs `g-counter-server import`: a file into a server, or a directory into etcd. */
import { stdout } from 'node:process';
import { UsageError } from '../../../common/cli/arguments.ts';
import * as flag from '../../../common/cli/flags.ts';
import { type Environment, helpFlag, helpOf, parseOptions, Settings } from '../../../common/cli/settings.ts';
import { MAX_FILE_MIB } from './counts/text.ts';
import { etcdCommandFlags, etcdCommandFrom } from '../etcd-command.ts';
import { importDirectory } from './import-directory.ts';
import { fileFlags, importFile } from './import-file.ts';
import { HELP_COLUMN } from '../server-options.ts';
import { remoteServerFrom, urlFlags, withoutVariable } from '../url-command.ts';

const common = {
  from: withoutVariable(
    flag.custom('--from PATH', 'the file, - for standard input, or the data directory', String),
  ),
  help: helpFlag,
};
const forFile = { ...urlFlags, ...fileFlags };
const forDirectory = etcdCommandFlags('to');

const importHelp = `Usage: g-counter-server import --from FILE --url URL [options]
       g-counter-server import --from DIR --store etcd://HOST:PORT,.../PREFIX [options]

${helpOf(common, HELP_COLUMN)}

With --url, adds the counts in a CSV or JSON file of up to ${MAX_FILE_MIB} MiB to a running server. It finds the columns of keys and
counts, or says which flags choose them, and sums rows with one key. It stops at a bad row before it writes anything.
Counters only grow, so an import cannot be undone: in a terminal, it shows what it will do, and asks. Repeating it
counts nothing twice.

${helpOf(forFile, HELP_COLUMN)}

With --store, carries the counters of a data directory over to etcd. The server on DIR must be stopped; servers on etcd
can count meanwhile. Cut off at any point, it can be repeated, and so it can when DIR has been counted on: everything
counts once.

In etcd, DIR counts as NODE-ID~RANDOM, the replica id that DIR has or is given now. Totals of other nodes keep their
names, but node-2 becomes node-2~1, since a server on etcd may count as node-2. A lower bound that is ahead of the sum
becomes part of DIR's own total. Idempotency keys are not carried over: a request that DIR has answered must not be
retried on etcd.

${helpOf(forDirectory, HELP_COLUMN)}

Of a directory and its copies or backups from before the first import, import one. Of the servers of a cluster one is
enough once they agree: if there is one, that which was imported before it had peers.

Try it:
  g-counter-server import --from views.csv --url http://localhost:8080 --dry-run
  g-counter-server import --from data --store etcd://localhost:2379/g-counter`;

/** Throws a UsageError, or an Error that says why the import is incomplete. */
export async function importCounters(args: string[], environment: Environment): Promise<void> {
  const { values } = parseOptions(args, [common, forFile, forDirectory]);
  if (values['help']) return void stdout.write(`${importHelp}\n`);
  const settings = new Settings(values, environment);
  const { from } = settings.valuesOf(common);
  if (from === undefined || from === '') {
    throw new UsageError('import takes --from DIR, a data directory, or --from FILE, counts in CSV or JSON');
  }
  const server = remoteServerFrom(settings);
  if (server !== undefined) {
    settings.refuse([forDirectory], 'is for a data directory, not for --url');
    return importFile(from, server, settings.valuesOf(fileFlags));
  }
  settings.refuse([forFile], 'is given with --url http://HOST:PORT');
  return importDirectory(from, etcdCommandFrom('import', settings));
}
