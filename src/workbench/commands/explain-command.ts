/** Implements `g-counter-workbench explain`, which finds the smallest run in which a program fails. */
import { appendFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { notOf, splitNodeArguments, UsageError } from '../../common/cli/arguments.ts';
import { helpOf, parseOptions, Settings } from '../../common/cli/settings.ts';
import { COLUMNS, wrap } from '../../common/runtime/fold.ts';
import { eraseLine, showProgress } from '../../common/runtime/status-line.ts';
import { systemClock } from '../../common/runtime/system.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challengeOf, challengesOf, stageNames, stagesNamed } from '../challenges/course.ts';
import { explain, type Explained } from '../explain/explain.ts';
import { isDirectory, isFile, isProgram } from '../hosts/files.ts';
import { programHosts } from '../hosts/program-hosts.ts';
import { stepsHelp } from '../run/plan.ts';
import {
  asJson,
  asJUnit,
  asSvg,
  EXIT,
  failureLines,
  inShort,
  type NamedResult,
  render,
} from './explain-output.ts';
import { skippedInShort } from './explain-skipped.ts';
import { challengeFlag, maelstromFlags, maelstromOptions } from './maelstrom-flags.ts';
import { isScriptFor } from './node-arguments.ts';
import { type Command, commandFrom, howToBuild, StartError, withCommandApart } from './program.ts';
import { checkFlag, helpFlag, printHelp } from './run-options.ts';
import * as flag from '../../common/cli/flags.ts';

export const explainFlags = {
  bin: flag.custom(
    '--bin FILE',
    'the program, a command such as python3 x.py, or a folder of programs. You can also give it without --bin',
    String,
  ),
  challenge: challengeFlag(
    `the stage to check: ${stageNames.join(', ')}. A name such as 5 or kafka accepts any of its stages (default: detected)`,
  ),
  check: {
    ...checkFlag,
    help: 'maelstrom demands what Maelstrom does (default); strict also checks every read, and faults that Maelstrom lacks',
  },
  plan: flag.custom('--plan STEPS', 'run only this plan, such as "add n0, read n1"', String),
  json: flag.toggle('--json', 'print the result as JSON'),
  junit: flag.custom('--junit FILE', 'also write the result as JUnit XML, for CI', String),
  svg: flag.custom('--svg FILE', 'also draw the smallest run that fails, as SVG', String),
};

export const explainHelp = `Usage: g-counter-workbench explain FILE [options] [-- ARGUMENTS]

Finds the smallest run in which a solution of Gossip Glomers fails, and shows
what happened, why, and what to change. The program can be in any language, and
ARGUMENTS are passed to it. explain detects which challenges the program
implements. To choose a stage, use --challenge or the course's own flags.

${helpOf(explainFlags, 20, COLUMNS)}

${wrap(`Steps of a plan: ${stepsHelp(counter)}.`, '').join('\n')}

A program passes if it does what Maelstrom demands. For a counter, that means
that every node returns the sum at the end. With --check strict, every read must
also include all adds that were acknowledged before it, even after a node is
killed or a reply from the store is lost.

Exit status: 0 if every program solves a stage of each challenge that is judged,
even if it fails a higher stage. To demand one stage, use --challenge.
Otherwise, the status is 1 after a wrong answer, 3 if a program crashes, hangs
or violates the protocol, and 255 if a program could not be judged. A bad
command line gives status 2.`;

/** Explains one program or several, and resolves with the exit status. */
export async function explainCommand(args: string[], stop: AbortSignal): Promise<number> {
  // Maelstrom's flags are accepted too, so that the course's command line can be used to select the stage.
  const flags = [maelstromFlags, explainFlags, { helpFlag }];
  const { own, forNode } = splitNodeArguments(withCommandApart(args, flags));
  const { values, positionals } = parseOptions(own, flags, true);
  if (values['help']) return printHelp(explainHelp);
  const given = new Settings(values).valuesOf(explainFlags);
  const { challenge: name, check, plan, json, junit, svg } = given;
  const [bin, ...others] = [given.bin ?? [], positionals].flat();
  if (bin === undefined) throw new UsageError('no program given; for example, run: explain ./my-node');
  const [second = ''] = [...others, ...(args.includes('--') ? [] : forNode)];
  if (isFile(bin) && isProgram(second) && !isScriptFor(bin, second))
    throw new UsageError('explain takes one program or one folder; put arguments for the program after --');
  const asked = values['workload'] === undefined ? undefined : [challengeOf(maelstromOptions(0, values))];
  if (asked === undefined) {
    const { challenge: _, check: __, ...ofRuns } = maelstromFlags;
    new Settings(values).refuse(
      [ofRuns],
      'is a flag of test; explain only accepts it together with -w, to select the stage',
    );
  }
  const demanded = name === undefined ? asked : stagesNamed(name);
  const stages = plan === undefined ? demanded : [stageWith(plan, demanded)];
  const programs = programsIn(bin, [...others, ...forNode]);
  if (svg !== undefined && programs.length > 1)
    throw new UsageError('--svg requires a single program, not a folder');
  // Report an unwritable output file now, instead of after the search.
  for (const file of [junit, svg]) if (file !== undefined) appendFileSync(file, '');
  const all: NamedResult[] = [];
  for (const { name: program, bin: path, nodeArguments } of programs) {
    const words = [path, ...nodeArguments];
    const hosts = programHosts(words, process.env);
    let status = 'starting the program, which has 10 s to answer init';
    const progress = showProgress(process.stderr, systemClock, () =>
      programs.length > 1 ? `${program}: ${status}` : status,
    );
    let printed: NamedResult | undefined;
    const print = (lines: readonly string[], explained: NamedResult): void => {
      if (json || programs.length > 1 || lines.length === 0) return;
      eraseLine(process.stderr);
      console.log([...(printed === undefined ? [] : ['']), ...lines].join('\n'));
      printed = explained;
    };
    const named = (each: Explained): NamedResult => ({ ...each, name: program });
    const results = await explain(words, {
      ...hosts,
      check,
      stages,
      plan,
      stop,
      onStatus: (text) => void (status = text),
      onFailed: (each) => print(failureLines(named(each), printed), named(each)),
      onJudged: (each) => print(render(named(each), plan !== undefined, printed), named(each)),
    }).finally(() => progress.end());
    all.push(...results.map(named));
    if (json) for (const note of results.flatMap(skippedInShort)) console.error(`${program} ${note}.`);
    if (!json && programs.length > 1)
      console.log(`${program}: ${results.map(named).map(inShort).join('; ')}`);
  }
  if (json) console.log(JSON.stringify(all.map(asJson), undefined, 2));
  if (junit !== undefined) writeFileSync(junit, asJUnit(all));
  if (svg !== undefined) writeFileSync(svg, asSvg(all));
  return Math.max(...all.map(({ verdict, solved }) => (solved === undefined ? EXIT[verdict] : 0)));
}

/**
 * Returns the first stage in which the plan is valid, among the `demanded` stages if there are any. Throws a UsageError
 * if there is none.
 */
function stageWith(plan: string, demanded: readonly Challenge[] | undefined): Challenge {
  const challenge = challengesOf(plan).find((each) => demanded?.includes(each) ?? true);
  if (challenge === undefined) throw notOf(stepsHelp(demanded?.[0] ?? counter), plan, '--plan');
  return challenge;
}

/**
 * Returns the program at `path` or, for a folder, all its executable files. `name` is what the output calls each one.
 */
function programsIn(path: string, args: readonly string[]): readonly (Command & { readonly name: string })[] {
  if (!isDirectory(path)) {
    const command = commandFrom(path, args);
    // For a command such as `python3 x.py`, include the arguments, because "python3" does not identify the program.
    // A program that is given by its path counts as an interpreter if one of its arguments was made absolute.
    const isInterpreted = isFile(path)
      ? command.nodeArguments.some((word, at) => word !== args[at])
      : command.nodeArguments.length > 0;
    return [{ ...command, name: isInterpreted ? [path, ...args].join(' ') : command.bin }];
  }
  const build = howToBuild(path);
  const programs = readdirSync(path)
    .toSorted()
    .map((name) => join(path, name))
    // In a folder of source code, shell scripts are build or test scripts, not nodes.
    .filter((file) => isProgram(file) && !(build !== undefined && file.endsWith('.sh')));
  if (programs.length === 0) throw new StartError(`${path} ${build ?? 'has no executable files'}`);
  return programs.map((bin) => ({ bin, nodeArguments: args, name: bin }));
}
