/**
 * Runs `g-counter-server import`, which either imports a file of counts into a running server, or copies a data
 * directory to etcd.
 */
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
    flag.custom('--from PATH', 'the file to import (- for standard input), or the data directory', String),
  ),
  help: helpFlag,
};
const forFile = { ...urlFlags, ...fileFlags };
const forDirectory = etcdCommandFlags('to');

const importHelp = `Usage: g-counter-server import --from FILE --url URL [options]
       g-counter-server import --from DIR --store etcd://HOST:PORT,.../PREFIX [options]

${helpOf(common, HELP_COLUMN)}

With --url, import adds the counts in a CSV or JSON file of up to ${MAX_FILE_MIB} MiB to a running server. It finds the columns of
keys and counts, or tells you which flags choose them, and it sums rows that have the same key. It checks the whole file
before it writes anything; docs/moving.md lists the reasons for a refusal. Counters only grow, so an import cannot be
undone. Import shows what it will do, and only writes after a confirmation: a typed "y" in a terminal, or --yes. If a key
has several rows, --yes also needs --sum-rows. If import warns that a count may be too large, --yes also needs --force.
Repeating an import counts nothing twice.

${helpOf(forFile, HELP_COLUMN)}

With --store, import copies the counters of a data directory to etcd. Stop the server that uses DIR first. Servers on
etcd can keep counting. You can repeat the import after an interruption, or after DIR has received more increments, and
nothing is counted twice.

In etcd, the increments of DIR are stored under its random replica id, NODE-ID~RANDOM. If DIR has no such id, import
gives it one. The totals of other nodes keep their names, except that a name such as node-2 becomes node-2~1, because a
server on etcd may be counting as node-2. If a counter has a lower bound above the sum of its totals, the difference is
added to the total of DIR. Idempotency keys are not copied, so do not retry a request on etcd that was sent to DIR.

${helpOf(forDirectory, HELP_COLUMN)}

Import refuses DIR if another copy of it has been imported under another name, so rehearse with a prefix of its own. Of
several servers that have merged their counts, import only one. For a cluster, first wait until all servers show the same
values. If you imported a server before it had peers, use that server.

Try it:
  g-counter-server import --from views.csv --url http://localhost:8080 --dry-run
  g-counter-server import --from data --store etcd://localhost:2379/g-counter`;

/**
 * Runs the `import` command. Rejects with a UsageError for a mistake on the command line, or with an Error that says
 * why the import was refused or did not finish.
 */
export async function importCounters(args: string[], environment: Environment): Promise<void> {
  const { values } = parseOptions(args, [common, forFile, forDirectory]);
  if (values['help']) {
    stdout.write(`${importHelp}\n`);
    return;
  }
  const settings = new Settings(values, environment);
  const { from } = settings.valuesOf(common);
  if (from === undefined || from === '') {
    throw new UsageError(
      'import requires --from DIR (a data directory) or --from FILE (counts in CSV or JSON)',
    );
  }
  const server = remoteServerFrom(settings);
  if (server !== undefined) {
    settings.refuse([forDirectory], 'is for importing a data directory, and cannot be used with --url');
    return importFile(from, server, settings.valuesOf(fileFlags));
  }
  settings.refuse([forFile], 'requires --url http://HOST:PORT');
  return importDirectory(from, etcdCommandFrom('import', settings));
}
