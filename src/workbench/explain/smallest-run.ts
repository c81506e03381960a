/** Formats a failed run for the user: its story, the problem, the cause, the fix, and the command that repeats it. */
import { wrap } from '../../common/runtime/fold.ts';
import { replaceControls } from '../../common/runtime/quoting.ts';
import type { Cause } from '../causes/causes.ts';
import { TEXT_LENGTH } from '../causes/protocol.ts';
import { challengesOf } from '../challenges/course.ts';
import type { Row, SmallestRun } from '../challenges/results.ts';
import { commandLine } from '../run/words.ts';
import { type Diagnosed, generalAdviceFor } from './diagnose.ts';
import { linesOf } from './excerpt.ts';

export const NAME = 'g-counter-workbench';

/** How to refer to the workbench and its manual from the user's current directory. */
export interface Reach {
  /** The command that starts the workbench. */
  readonly command: string;
  /**
   * Returns the path to a section of the manual, given a name such as `docs/diagnoses.md#stale-read`. Returns undefined
   * if the manual is not installed.
   */
  readonly pageOf: (docs: string) => string | undefined;
}

export const reached = (command: string, reach: Reach): string => command.replace(NAME, () => reach.command);

/** Describes a failed run for the user. `program` is the program's path followed by its arguments. */
export function smallestRun(found: Diagnosed, program: readonly string[]): SmallestRun {
  const { challenge, trace, problem, cause } = found;
  const plan = trace.plan.text;
  // --challenge can be left out if this is the first stage in which the plan is valid, because that is the default.
  const isImplied = challengesOf(plan)[0]?.name === challenge.name;
  const command = commandToExplain(program, { plan, challenge: isImplied ? undefined : challenge.name });
  const story = linesOf(found).map(({ text }) => text);
  const advice = cause === undefined ? generalAdviceFor(found) : undefined;
  return { plan, problem, story, diagnosis: cause?.id, advice, command };
}

export const diagramOf = (found: Diagnosed): Row[] => linesOf(found).flatMap(({ rows }) => rows);

/** Returns the command line that runs `explain` on a program, optionally for one stage or one plan. */
export function commandToExplain(
  program: readonly string[],
  { challenge, plan }: { readonly challenge?: string | undefined; readonly plan?: string } = {},
): string {
  const stage = challenge === undefined ? [] : ['--challenge', challenge];
  return commandFor(program, ['explain', ...stage], plan === undefined ? [] : ['--plan', plan]);
}

/** Returns the command line that runs the course's test of a stage on a program. */
export const commandToTest = (program: readonly string[], challenge: string): string =>
  commandFor(program, ['test', '--challenge', challenge]);

function commandFor(
  [bin = '', ...args]: readonly string[],
  before: readonly string[],
  after: readonly string[] = [],
): string {
  const words = [...before, '--bin', bin, ...after, ...(args.length === 0 ? [] : ['--', ...args])];
  return `${NAME} ${commandLine(words)}`;
}

/** Whether a cause already quotes the problem, as it does for a protocol violation, so that the problem can be left out. */
export const quotesProblem = (cause: Cause | undefined, problem: string): boolean =>
  cause?.evidence.includes(problem.slice(0, TEXT_LENGTH)) === true;

/** Returns the lines that show what happened in a failed run, why it happened, and what to change. */
export const smallestLines = (
  { story, problem, advice, command }: SmallestRun,
  cause: Cause | undefined,
  reach: Reach,
): string[] => [
  ...(story.length === 0 ? [] : [...story.map((line) => `  ${line}`), '']),
  ...(quotesProblem(cause, problem) ? [] : problemLines(problem)),
  ...(cause === undefined
    ? []
    : [...wrap(`Why: ${cause.evidence}`), ...wrap(`Try: ${cause.remedy}`), ...moreLines(cause, reach)]),
  ...(advice === undefined ? [] : wrap(`Try: ${advice}`)),
  // This line is not wrapped, because users copy and paste it.
  `Again: ${reached(command, reach)}`,
];

/** Wraps the first line of a problem. A stack trace after it is not wrapped, so that its file paths stay clickable. */
function problemLines(problem: string): string[] {
  const [sentence = '', ...trace] = problem.split('\n');
  return [...wrap(sentence, ''), ...trace.map((line) => replaceControls(line.replace(/\r$/, ''), '\t'))];
}

/** Returns the line that points to the cause's section of the manual, or nothing if the manual is not installed. */
export function moreLines({ docs }: Cause, { pageOf }: Reach): string[] {
  const page = pageOf(docs);
  return page === undefined ? [] : [`More: ${page}`];
}
