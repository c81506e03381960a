/** Helpers that `npm run cluster` and `npm run etcd` share, for parsing their flags and describing server processes. */
import { join, resolve } from 'node:path';
import { reportsUsage } from '../../common/cli/arguments.ts';
import { type Flags, parseOptions, Settings, type ValuesOf } from '../../common/cli/settings.ts';
import type { LocalProcess } from './supervisor.ts';

export const say = (text: string): void => void process.stdout.write(`${text}\n`);

/**
 * Parses the command line and calls `main`, or prints the help. `main` resolves with the exit status, or with an error
 * message if it could not start anything. That message is printed, and the exit status is 1.
 */
export function launch<All extends Flags>(
  program: string,
  help: string,
  flags: All,
  main: (options: ValuesOf<All>) => Promise<number | string>,
): void {
  // Ignore errors on stdout, so that the servers keep running if the reader of a pipe exits.
  process.stdout.on('error', () => {});
  const run = async (): Promise<number | string> => {
    const { values } = parseOptions(process.argv.slice(2), [flags]);
    if (!values['help']) return main(new Settings(values).valuesOf(flags));
    say(help);
    return 0;
  };
  run().then(
    (outcome) => {
      if (typeof outcome === 'string') process.stderr.write(`${program}: ${outcome}\n`);
      process.exitCode = typeof outcome === 'string' ? 1 : outcome;
    },
    (error: unknown) => {
      if (!reportsUsage(program, error)) throw error;
    },
  );
}

/** Returns the command that starts a server. The server's bundle is in the same directory as the running program. */
export const serverProcess = (id: string, port: number, args: readonly string[]): LocalProcess => ({
  id,
  command: process.execPath,
  args: [
    ...process.execArgv,
    join(resolve(process.argv[1] ?? ''), '../g-counter-server.cjs'),
    '--port',
    `${port}`,
    ...args,
  ],
  env: {},
});
