/** Implements `g-counter-workbench serve`, which shows recorded runs in a browser. */
import { statSync } from 'node:fs';
import { COLUMNS } from '../../common/runtime/fold.ts';
import { HOST, type RunServer, serveRuns } from '../report/serve.ts';
import { hostNameFrom, listFrom, UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import { helpOf, parseOptions, Settings } from '../../common/cli/settings.ts';
import { listenErrorText } from '../../common/cli/listen-error.ts';
import { helpFlag, printHelp } from './run-options.ts';
import { whenStopped } from './test-command.ts';

export const serveFlags = {
  port: flag.count(
    '--port N',
    'the port to listen on, on this machine only (default {default}; 0 takes any free port)',
    { default: 8080, min: 0, max: 65_535 },
  ),
  store: flag.custom('--store DIR', 'the directory that contains the recorded runs', String, 'store'),
  hostNames: flag.custom(
    '--allow-host NAME',
    'accept requests for this name too, not only for localhost and IP addresses; separate several with commas',
    (list, name) => listFrom(list).map((each) => hostNameFrom(each, name)),
    '',
  ),
};

export const serveHelp = `Usage: g-counter-workbench serve [--port N] [--store DIR]
                                 [--allow-host NAME]

${helpOf(serveFlags, 17, COLUMNS)}

Serves a web page that lists past runs, newest first, with their verdicts,
statistics and reports. It runs until you press Ctrl-C.

Exit status: 0 stopped, 1 the port cannot be used, 2 a bad command line.`;

/** Serves past runs until `stop` is aborted. Resolves with the exit status. */
export async function serveCommand(args: string[], stop: AbortSignal): Promise<number> {
  const { values } = parseOptions(args, [serveFlags, { helpFlag }]);
  if (values['help']) return printHelp(serveHelp);
  const { port, store, hostNames } = new Settings(values).valuesOf(serveFlags);
  if (!statSync(store, { throwIfNoEntry: false })?.isDirectory()) {
    throw new UsageError(
      `--store ${store} is not a directory; test and simulate record their runs in ./store, in the directory where they are started`,
    );
  }
  let server: RunServer;
  try {
    server = await serveRuns(store, port, hostNames);
  } catch (error) {
    process.stderr.write(`g-counter-workbench: ${listenErrorText(error, HOST, port)}\n`);
    return 1;
  }
  console.log(`runs in ${store}: ${server.url}`);
  await whenStopped(stop);
  server.close();
  return 0;
}
