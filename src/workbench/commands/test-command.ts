/** Implements `g-counter-workbench test`, which tests a cluster of processes in real time. */
import { constants } from 'node:os';
import { UsageError } from '../../common/cli/arguments.ts';
import { parseOptions, Settings, withoutIdleValues } from '../../common/cli/settings.ts';
import { fold } from '../../common/runtime/fold.ts';
import { stderrLog, systemRandom } from '../../common/runtime/system.ts';
import type { Results } from '../challenges/results.ts';
import { Interrupted } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import {
  checkableOptions,
  maelstromFlags,
  meaninglessFlags,
  meaninglessFrom,
  meaninglessHelp,
  withCourseFlags,
} from './maelstrom-flags.ts';
import { type ProcessRunOptions, runProcesses } from './process-run.ts';
import { commandFrom, StartError, withCommandApart } from './program.ts';
import { checkFlag, describeOptions, flagsHelp, helpFlag, seedFlag } from './run-options.ts';
import { formatResults } from './run-output.ts';
import { reach } from './started-as.ts';
import * as flag from '../../common/cli/flags.ts';

const testFlags = {
  bin: flag.custom(
    '--bin FILE',
    'the program to test, or a command such as "python3 x.py". It is started once per node. You can also give FILE without --bin',
    String,
  ),
  check: checkFlag,
  availability: maelstromFlags.availability,
  seed: seedFlag(', shown at the start'),
  count: flag.count(
    '--test-count N',
    'how many times to run the test, with consecutive seeds. Stops at the first run that is not valid',
    { default: 1 },
  ),
  logStderr: flag.toggle('--log-stderr', 'show what nodes write to stderr'),
  logSend: flag.toggle('--log-net-send', 'show every message when it is sent'),
  logReceive: flag.toggle('--log-net-recv', 'show every message when it arrives'),
};

const { bin, ...others } = testFlags;
/** All flags of `test`, in the order in which the help lists them. */
export const allTestFlags = { bin, ...maelstromFlags, ...others };

export const testHelp = `Usage: g-counter-workbench test -w WORKLOAD --bin FILE [options] [ARGUMENTS]
       g-counter-workbench test --challenge NAME FILE [options] [ARGUMENTS]

Runs a cluster of processes in real time and checks the history, for every
challenge of Gossip Glomers. ARGUMENTS are passed to the program. If any of them
begin with a dash, put them last, after --.

${flagsHelp(allTestFlags)}

${meaninglessHelp}

The workload pn-counter needs a node that accepts negative deltas. To run
g-counter itself that way, add -- --workload pn-counter.

Results go to store/<workload>/<time>/; store/latest is a link to the latest.
Exit status, as in Maelstrom: 0 valid, 1 invalid, 2 unknown, 130 interrupted,
254 a bad command line, 255 the workbench failed.`;

/** The exit status for each verdict. */
export const EXIT_STATUS = { true: 0, false: 1, unknown: 2, crashed: 255 } as const;

/**
 * Returns the exit status of `test` after a signal. By convention, this is 128 plus the signal's number, so 130 after
 * Ctrl-C.
 */
export const interruptedBy = ({ reason }: AbortSignal): number =>
  128 +
  (Object.entries(constants.signals).find(([name]) => name === reason)?.[1] ?? constants.signals.SIGINT);

/** The parsed command line of `test`: the program to test, and the runs to perform. */
export interface TestPlan extends Omit<ProcessRunOptions, 'environment' | 'options' | 'screen' | 'stop'> {
  /** The options of each run. */
  readonly runs: readonly RunOptions[];
  /** The names of the flags on the command line that these runs ignore. */
  readonly meaningless: readonly string[];
}

/**
 * Parses the command line of `test`. Returns undefined if it asks for help. Throws a UsageError if it is invalid, and a
 * StartError if the run cannot be started.
 */
export function testPlan(args: string[]): TestPlan | undefined {
  // As in Maelstrom, positional arguments are passed to the node even if they do not follow `--`.
  const flags = [allTestFlags, meaninglessFlags, { helpFlag }];
  const { values: given, positionals } = parseOptions(
    withCommandApart(withoutIdleValues(args, flags), flags),
    flags,
    true,
  );
  if (given['help']) return undefined;
  const { values, stage } = withCourseFlags(given, flags);
  if (values['workload'] === undefined)
    throw new UsageError('-w is missing: name a workload (-w broadcast) or a stage (--challenge 3b)');
  const { bin: named, seed = newSeed(), count, ...checked } = new Settings(values).valuesOf(testFlags);
  const [program, ...nodeArguments] = [named ?? [], positionals].flat();
  if (program === undefined) throw new UsageError('--bin is missing: name the program to test');
  if (!Number.isSafeInteger(seed + count)) {
    throw new UsageError(`--seed ${seed} is too large for ${count} runs; use a smaller seed`);
  }
  const options = checkableOptions(seed, values);
  const { latencyMs, latencyDistribution } = options;
  if (latencyMs === 0 && latencyDistribution !== 'constant') {
    throw new StartError(`--latency-dist ${latencyDistribution} needs a --latency above 0, as in Maelstrom`);
  }
  return {
    stage,
    runs: Array.from({ length: count }, (_, run) => ({ ...options, seed: seed + run })),
    meaningless: meaninglessFrom(values, options),
    ...checked,
    ...commandFrom(program, nodeArguments),
  };
}

/** Runs the test `--test-count` times, or until a run is not valid. Resolves with the exit status. */
export async function testCommand(args: string[], stop: AbortSignal): Promise<number> {
  const plan = testPlan(args);
  if (plan === undefined) {
    console.log(testHelp);
    return 0;
  }
  const { runs, meaningless, ...run } = plan;
  noteMeaningless(meaningless);
  for (const [index, options] of runs.entries()) {
    if (stop.aborted) return interruptedBy(stop);
    if (runs.length > 1) console.log(`${index === 0 ? '' : '\n'}run ${index + 1} of ${runs.length}`);
    const { valid } = await runAndPrint({ ...run, options, stop });
    if (valid === 'unknown' && stop.aborted) return interruptedBy(stop);
    if (valid !== true) return EXIT_STATUS[`${valid}`];
  }
  return EXIT_STATUS.true;
}

export const newSeed = (): number => Math.floor(systemRandom.next() * 2 ** 32);

/** Runs one test, prints its results and records it in the run directory. Rejects if its files cannot be written. */
export async function runAndPrint(run: Omit<ProcessRunOptions, 'environment' | 'screen'>): Promise<Results> {
  const command = [run.bin, ...run.nodeArguments].join(' ');
  console.log(fold(`${command}: ${describeOptions(run.options)}`).join('\n'));
  const done = await runProcesses({ ...run, environment: process.env, screen: process.stderr });
  const { results, overhead, directory, failure } = done;
  console.log(formatResults(done, reach));
  if (failure !== undefined) throw failure;
  const figures = results.stats.all.count === 0 ? '' : `\n${overhead}\n`;
  console.log(`${figures}report in ${directory}/report.html`);
  return results;
}

/** Prints a note on stderr that lists the ignored flags, if there are any. */
export function noteMeaningless(flags: readonly string[]): void {
  if (flags.length > 0)
    stderrLog(`g-counter-workbench: ignoring flags that do not apply to this run: ${flags.join(', ')}`);
}

/** Resolves when `stop` is aborted. */
export const whenStopped = (stop: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (stop.aborted) resolve();
    else stop.addEventListener('abort', () => resolve());
  });

/** Returns the result of `work`, or rejects with `Interrupted` if `stop` is aborted first. `work` is not cancelled. */
export function unlessStopped<T>(work: Promise<T>, stop: AbortSignal): Promise<T> {
  const interruption = whenStopped(stop).then(() => {
    throw new Interrupted('interrupted');
  });
  return Promise.race([work, interruption]);
}
