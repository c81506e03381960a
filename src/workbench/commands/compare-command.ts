/** Implements `g-counter-workbench compare`, which tests two programs with the same seed and compares the results. */
import { UsageError } from '../../common/cli/arguments.ts';
import { parseOptions, Settings } from '../../common/cli/settings.ts';
import type { Results } from '../challenges/results.ts';
import {
  checkableOptions,
  maelstromFlags,
  meaninglessFlags,
  meaninglessFrom,
  meaninglessHelp,
  withCourseFlags,
} from './maelstrom-flags.ts';
import { commandFrom } from './program.ts';
import { checkFlag, flagsHelp, helpFlag, printHelp, seedFlag } from './run-options.ts';
import { sideBySide } from './run-output.ts';
import { EXIT_STATUS, newSeed, noteMeaningless, runAndPrint } from './test-command.ts';

const compareFlags = {
  seed: seedFlag(', shown at the start'),
  check: checkFlag,
  availability: maelstromFlags.availability,
};

export const compareHelp = `Usage: g-counter-workbench compare A B [options]

Tests two programs, one after the other, with the same seed, and shows their
results side by side. To pass arguments to a program, quote them together with
it: './my-node 100ms'.

${flagsHelp({ ...maelstromFlags, ...compareFlags })}

${meaninglessHelp}

Exit status: 0 both valid, 1 invalid, 2 unknown or a bad command line, 255 the
workbench failed. If the programs differ, the higher status applies.`;

/** Runs `compare` with the given command-line arguments, and resolves with the exit status. */
export async function compareCommand(args: string[], stop: AbortSignal): Promise<number> {
  const flags = [compareFlags, maelstromFlags, meaninglessFlags, { helpFlag }];
  const { values: given, positionals } = parseOptions(args, flags, true);
  const { values, stage } = withCourseFlags(given, flags);
  if (values['help']) return printHelp(compareHelp);
  if (positionals.length !== 2) throw new UsageError(`compare takes two programs, not ${positionals.length}`);
  const { seed = newSeed(), check, availability } = new Settings(values).valuesOf(compareFlags);
  const options = checkableOptions(seed, values);
  const meaningless = meaninglessFrom(values, options);
  // One string is the only way to give each of the two programs its own arguments.
  const candidates = positionals.map((text) => commandFrom(text, [], () => true));
  noteMeaningless(meaningless);
  const results: Results[] = [];
  for (const candidate of candidates) {
    results.push(await runAndPrint({ ...candidate, options, check, availability, stage, stop }));
    if (stop.aborted) return EXIT_STATUS.unknown;
    console.log();
  }
  for (const line of sideBySide(positionals, results)) console.log(line);
  return Math.max(...results.map(({ valid }) => EXIT_STATUS[`${valid}`]));
}
