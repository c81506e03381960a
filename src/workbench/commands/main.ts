/**
 * Runs a command of `g-counter-workbench`.
 *
 * The threads of a search load the same bundle, which then simulates seeds.
 */
import { isMainThread, workerData } from 'node:worker_threads';
import { eraseLine } from '../../common/runtime/status-line.ts';
import { stderrLog } from '../../common/runtime/system.ts';
import { Interrupted } from '../hosts/host.ts';
import { RecordingError } from '../report/run-directory.ts';
import { listed } from '../run/words.ts';
import { serveSeeds } from './seed-search.ts';
import { EXIT_USAGE, UsageError } from '../../common/cli/arguments.ts';
import { didYouMean } from '../../common/runtime/near-miss.ts';
import { onStopSignal } from '../../common/cli/stop-signals.ts';
import { version } from '../../common/cli/version.ts';
import { compareCommand } from './compare-command.ts';
import { explainCommand } from './explain-command.ts';
import { StartError } from './program.ts';
import { replayCommand } from './replay-command.ts';
import { printHelp } from './run-options.ts';
import { serveCommand } from './serve-command.ts';
import { seedSimulator, simulateCommand } from './simulate-command.ts';
import { EXIT_STATUS, interruptedBy, testCommand } from './test-command.ts';

const help = `Usage: g-counter-workbench COMMAND [options]

Tests solutions of Gossip Glomers, in any language, without a JVM.

  explain    find the smallest run in which a program is wrong, and say why
  test       run a cluster of processes with faults, and check its history;
             takes Maelstrom's flags, or --challenge 3d
  compare    run two programs on the same seed, side by side
  simulate   run g-counter itself in virtual time, on one seed or thousands
  replay     send a recorded conversation to one node, and compare its messages
  serve      show past runs in a browser

  g-counter-workbench explain ./my-node
  g-counter-workbench COMMAND --help           the options of a command

  -h, --help   print this text
  --version    print the version`;

/** Runs until it is done or `stop` is aborted. Resolves with the exit status. */
type Command = (args: string[], stop: AbortSignal) => Promise<number>;

const commands = new Map<string, Command>([
  ['test', testCommand],
  ['explain', explainCommand],
  ['simulate', simulateCommand],
  ['compare', compareCommand],
  ['serve', serveCommand],
  ['replay', replayCommand],
]);

/** The exit status when the workbench itself fails, the same as Maelstrom's. */
const EXIT_HARNESS_FAILED = 255;

/** The exit statuses after a bad command line, and if no run can start. `test` has Maelstrom's. */
const statusesOf = (command: string | undefined): { usage: number; start: number } =>
  command === 'test' ? { usage: 254, start: 255 } : { usage: EXIT_USAGE, start: EXIT_USAGE };

async function main([name, ...args]: string[], stop: AbortSignal): Promise<number> {
  const command = commands.get(name ?? '');
  if (command !== undefined) return command(args, stop);
  if (name === '--version') return printHelp(version);
  if (name === '-h' || name === '--help') return printHelp(help);
  if (name === undefined) throw new UsageError(`which command? ${listed([...commands.keys()], 'or')}`);
  throw new UsageError(`unknown command '${name}'${didYouMean(name, commands.keys())}`);
}

/** Prints one line for a mistake of the user, and a stack trace for one of the workbench. Returns the exit status. */
function statusAfter(error: unknown, command: string | undefined, stop: AbortSignal): number {
  const complain = (text: string): void => {
    eraseLine(process.stderr);
    stderrLog(`g-counter-workbench: ${text}`);
  };
  if (error instanceof UsageError) {
    complain(`${error.message}; see --help`);
    return statusesOf(command).usage;
  }
  if (error instanceof StartError) {
    complain(error.message);
    return statusesOf(command).start;
  }
  if (error instanceof Interrupted) {
    complain(error.message);
    return command === 'test' ? interruptedBy(stop) : EXIT_STATUS.unknown;
  }
  // The system's message names the failed operation and the file.
  if (error instanceof RecordingError || (error instanceof Error && 'syscall' in error))
    complain(error.message);
  else console.error(error);
  return EXIT_HARNESS_FAILED;
}

function start(): void {
  const args = process.argv.slice(2);
  const [command] = args;
  const stop = new AbortController();
  const end = (error: unknown): void => process.exit(statusAfter(error, command, stop.signal));
  let stdoutFailure: unknown;
  process.stdout.on('error', (error) => {
    // A run continues if its reader, such as `head`, has ended. It also continues if the disk is full, but reports that at its end.
    if (!('code' in error) || error.code !== 'EPIPE') stdoutFailure = error;
  });
  process.stderr.on('error', () => {});
  process.on('uncaughtException', end);
  onStopSignal(
    (signal) => stop.abort(signal),
    () => end(new Interrupted('interrupted')),
  );
  main(args, stop.signal).then((status) => {
    process.exitCode =
      stdoutFailure === undefined ? status : statusAfter(stdoutFailure, command, stop.signal);
  }, end);
}

if (isMainThread) start();
else serveSeeds(seedSimulator(workerData));
