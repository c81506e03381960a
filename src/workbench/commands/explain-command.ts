/**
 * Runs `g-counter-workbench explain`: finds the smallest run in which a program does something wrong.
 */
import { appendFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { notOf, splitNodeArguments, UsageError } from '../../common/cli/arguments.ts';
import { helpOf, parseOptions, Settings } from '../../common/cli/settings.ts';
import { COLUMNS, wrap } from '../../common/runtime/fold.ts';
import { systemClock } from '../../common/runtime/system.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challengeNamed, challengeNames, challengesOf } from '../challenges/course.ts';
import { explain, type Explained } from '../explain/explain.ts';
import { isFile } from '../hosts/process-host.ts';
import { programHosts } from '../hosts/program-hosts.ts';
import { stepsHelp } from '../run/plan.ts';
import { counted } from '../run/words.ts';
import { asJson, asJUnit, EXIT, inShort, render } from './explain-output.ts';
import { isExecutable, programFrom, StartError } from './program.ts';
import { showProgress } from './progress.ts';
import { checkFlag, helpFlag } from './run-options.ts';
import * as flag from '../../common/cli/flags.ts';

export const explainFlags = {
  bin: flag.custom(
    '--bin FILE',
    'the program to explain, or a folder of programs; the flag can be left out',
    String,
  ),
  challenge: flag.custom(
    '--challenge NAME',
    `what it has to solve: ${challengeNames.join(', ')} (default: found out)`,
    (text, name): Challenge => {
      const challenge = challengeNamed(text);
      if (challenge === undefined) throw notOf(challengeNames.join(', '), text, name);
      return challenge;
    },
  ),
  check: {
    ...checkFlag,
    help: 'what a program has to pass: maelstrom, the sum after a rest (default), or strict, also every read and all faults',
  },
  plan: flag.custom('--plan STEPS', 'play only this plan, such as "add n0, read n1"', String),
  json: flag.toggle('--json', 'print the result as JSON'),
  junit: flag.custom('--junit FILE', 'also write the result as JUnit XML, for CI', String),
};

export const explainHelp = `Usage: g-counter-workbench explain FILE [options] [-- ARGUMENTS]

Starts the program as several nodes, in any language, hands it one message at a
time, and tries small runs until one shows something wrong. Then it says what
happened, why, and what to change. ARGUMENTS go to the program. It can solve any
challenge of Gossip Glomers; explain finds out which one.

${helpOf(explainFlags, 20, COLUMNS)}

${wrap(`Steps of a plan: ${stepsHelp(counter)}.`, '').join('\n')}

A counter passes if it does what Maelstrom asks for: after a rest, every node
returns the sum. With --check strict, every read has to include what was
acknowledged before it, also after kills and lost answers of the store.

Exit status: 0 every program passes, 1 one is wrong, 2 a bad command line,
3 one ends by itself or cannot be understood, 255 one could not be judged.`;

/** Explains one program or several, and resolves with the exit status. */
export async function explainCommand(args: string[], stop: AbortSignal): Promise<number> {
  const { own, forNode } = splitNodeArguments(args);
  const { values, positionals } = parseOptions(own, [explainFlags, { helpFlag }], true);
  if (values['help']) {
    console.log(explainHelp);
    return 0;
  }
  const {
    bin: named,
    challenge: demanded,
    check,
    plan,
    json,
    junit,
  } = new Settings(values).valuesOf(explainFlags);
  const [bin, ...others] = [...(named === undefined ? [] : [named]), ...positionals];
  if (bin === undefined) throw new UsageError('which program? For example, explain ./my-node');
  if (others.length > 0) throw new UsageError('explain takes one program, whose arguments follow --');
  const challenge = plan === undefined ? demanded : challengeOf(plan, demanded);
  const programs = programsIn(bin);
  // A file that cannot be written is told before the work, not after it.
  if (junit !== undefined) appendFileSync(junit, '');
  const all: Explained[] = [];
  for (const program of programs) {
    const words = [program, ...forNode];
    const hosts = programHosts(words, process.env);
    let passed = 0;
    const more = process.stderr.isTTY ? '' : ', and there is more to try';
    const status = (): string => `${program} has passed ${counted(passed, 'small run')}${more}`;
    const progress = showProgress(process.stderr, systemClock, status);
    const task = { ...hosts, check, challenge, plan, stop, onPlayed: (count: number) => (passed = count) };
    const explained = await explain(words, task).finally(() => progress.end());
    all.push(explained);
    if (json) continue;
    const lines = programs.length === 1 ? render(explained) : [`${program}: ${inShort(explained)}`];
    console.log(lines.join('\n'));
  }
  if (json) console.log(JSON.stringify(all.map(asJson), undefined, 2));
  if (junit !== undefined) writeFileSync(junit, asJUnit(all));
  return Math.max(...all.map(({ verdict, solved }) => (solved === undefined ? EXIT[verdict] : 0)));
}

/** The first challenge in which a plan means something, or the one that is demanded. */
function challengeOf(plan: string, demanded: Challenge | undefined): Challenge {
  const possible = challengesOf(plan);
  const challenge = demanded === undefined ? possible[0] : possible.find((each) => each === demanded);
  if (challenge === undefined) throw notOf(stepsHelp(demanded ?? counter), plan, '--plan');
  return challenge;
}

/** The program, or all executable files of a folder. */
function programsIn(path: string): readonly string[] {
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) return [programFrom(path)];
  const programs = readdirSync(path)
    .toSorted()
    .map((name) => join(path, name))
    .filter((file) => isFile(file) && isExecutable(file));
  if (programs.length === 0) throw new StartError(`${path} has no executable files`);
  return programs;
}
