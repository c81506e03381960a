/**
 * The entry point of `g-counter-workbench`. It runs the command that the first argument names.
 *
 * The worker threads of `simulate --seeds` load the same bundle. In a worker thread, this module simulates the seeds
 * that it is sent instead of running a command.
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
import { guardStdout } from '../../common/cli/stdout.ts';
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

/** A command of the workbench. It runs until it is done or `stop` is aborted, and resolves with the exit status. */
type Command = (args: string[], stop: AbortSignal) => Promise<number>;

const commands = new Map<string, Command>([
  ['test', testCommand],
  ['explain', explainCommand],
  ['simulate', simulateCommand],
  ['compare', compareCommand],
  ['serve', serveCommand],
  ['replay', replayCommand],
]);

/** The exit status for an internal error of the workbench. Maelstrom uses the same status. */
const EXIT_HARNESS_FAILED = 255;

/**
 * Returns the exit statuses for an invalid command line (`usage`) and for a run that cannot start (`start`). The
 * command `test` uses the same statuses as Maelstrom.
 */
const statusesOf = (command: string | undefined): { usage: number; start: number } =>
  command === 'test' ? { usage: 254, start: 255 } : { usage: EXIT_USAGE, start: EXIT_USAGE };

async function main([name, ...args]: string[], stop: AbortSignal): Promise<number> {
  const command = commands.get(name ?? '');
  if (command !== undefined) return command(args, stop);
  if (name === '--version') return printHelp(version);
  if (name === '-h' || name === '--help') return printHelp(help);
  if (name === undefined)
    throw new UsageError(`a command is required: ${listed([...commands.keys()], 'or')}`);
  throw new UsageError(`unknown command '${name}'${didYouMean(name, commands.keys())}`);
}

/**
 * Prints an error and returns the exit status for it. An expected error, such as an invalid flag or a full disk, gets
 * one line. Any other error is a bug in the workbench, and gets a stack trace.
 */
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
  // The message of a system error already names the operation that failed and the file.
  if (error instanceof RecordingError || (error instanceof Error && 'syscall' in error))
    complain(error.message);
  else console.error(error);
  return EXIT_HARNESS_FAILED;
}

/**
 * Keeps the command running if stdout fails, and calls `report` when the process is about to exit, because only then is
 * the outcome of the last write known. A reader that has gone away is not a failure.
 */
function onLostOutput(report: (error: Error) => void): void {
  let failure: Error | undefined;
  guardStdout({ onLostOutput: (error) => (failure = error) });
  process.once('beforeExit', () => {
    if (failure !== undefined) report(failure);
  });
}

function start(): void {
  const args = process.argv.slice(2);
  const [command] = args;
  const stop = new AbortController();
  const end = (error: unknown): void => process.exit(statusAfter(error, command, stop.signal));
  onLostOutput((error) => (process.exitCode = statusAfter(error, command, stop.signal)));
  process.stderr.on('error', () => {});
  process.on('uncaughtException', end);
  onStopSignal(
    (signal) => stop.abort(signal),
    () => end(new Interrupted('interrupted')),
  );
  main(args, stop.signal).then((status) => (process.exitCode = status), end);
}

if (isMainThread) start();
else serveSeeds(seedSimulator(workerData));
