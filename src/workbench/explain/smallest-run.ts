/** Tells people a run in which something is wrong: its story, the problem, its cause, the remedy, and how to repeat it. */
import { wrap } from '../../common/runtime/fold.ts';
import type { Cause } from '../causes/causes.ts';
import { TEXT_LENGTH } from '../causes/protocol.ts';
import { challengesOf } from '../challenges/course.ts';
import type { Row, SmallestRun } from '../challenges/results.ts';
import { commandLine } from '../run/words.ts';
import { type Diagnosed, generalAdviceFor } from './diagnose.ts';
import { linesOf } from './excerpt.ts';

export const NAME = 'g-counter-workbench';

/** How people reach the workbench and its manual from where they are. */
export interface Reach {
  /** The workbench as they type it. */
  readonly command: string;
  /** The path of a section of the manual, such as `docs/diagnoses.md#stale-read`; undefined if that is not there. */
  readonly pageOf: (docs: string) => string | undefined;
}

export const reached = (command: string, reach: Reach): string => command.replace(NAME, () => reach.command);

/** The run for people. `program` is the program with its arguments. */
export function smallestRun(found: Diagnosed, program: readonly string[]): SmallestRun {
  const { challenge, trace, problem, cause } = found;
  const plan = trace.plan.text;
  // Without a name, `explain` takes the first stage in which the plan means something.
  const isImplied = challengesOf(plan)[0]?.name === challenge.name;
  const command = commandToExplain(program, { plan, challenge: isImplied ? undefined : challenge.name });
  const story = linesOf(found).map(({ text }) => text);
  const advice = cause === undefined ? generalAdviceFor(found) : undefined;
  return { plan, problem, story, diagnosis: cause?.id, advice, command };
}

export const diagramOf = (found: Diagnosed): Row[] => linesOf(found).flatMap(({ rows }) => rows);

/** The command that finds the smallest run of a program that fails, or repeats one. */
export function commandToExplain(
  [bin = '', ...args]: readonly string[],
  { challenge, plan }: { readonly challenge?: string | undefined; readonly plan?: string } = {},
): string {
  const options = [
    ...(challenge === undefined ? [] : ['--challenge', challenge]),
    '--bin',
    bin,
    ...(plan === undefined ? [] : ['--plan', plan]),
  ];
  const words = ['explain', ...options, ...(args.length === 0 ? [] : ['--', ...args])];
  return `${NAME} ${commandLine(words)}`;
}

/** What happened in a small run, why, and what to change. */
export const smallestLines = (
  { story, problem, advice, command }: SmallestRun,
  cause: Cause | undefined,
  reach: Reach,
): string[] => [
  ...(story.length === 0 ? [] : [...story.map((line) => `  ${line}`), '']),
  // A breach of the protocol is the problem itself, and its cause quotes the beginning.
  ...(cause?.evidence.includes(problem.slice(0, TEXT_LENGTH)) ? [] : problemLines(problem)),
  ...(cause === undefined
    ? []
    : [...wrap(`Why: ${cause.evidence}`), ...wrap(`Try: ${cause.remedy}`), ...moreLines(cause, reach)]),
  ...(advice === undefined ? [] : wrap(`Try: ${advice}`)),
  // Whole, since people paste it.
  `Again: ${reached(command, reach)}`,
];

/** A stack trace follows some problems. Its paths stay whole, since people open them. */
function problemLines(problem: string): string[] {
  const [sentence = '', ...trace] = problem.split('\n');
  return [...wrap(sentence, ''), ...trace];
}

/** The section of the manual, if that is there. */
export function moreLines({ docs }: Cause, { pageOf }: Reach): string[] {
  const page = pageOf(docs);
  return page === undefined ? [] : [`More: ${page}`];
}
