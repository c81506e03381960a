/** Writes what `explain` has found out: for people, as JSON, and as JUnit XML. */
import { wrap } from '../../common/runtime/fold.ts';
import type { Challenge } from '../explain/challenge.ts';
import { counter } from '../explain/challenges/counter.ts';
import type { Explained, Verdict } from '../explain/explain.ts';
import { canSeeThreads } from '../explain/sleep.ts';
import { smallestLines, smallestRun } from '../explain/smallest-run.ts';
import type { WrongRun } from '../explain/wrong-run.ts';
import { counted } from '../run/words.ts';
import { reach } from './started-as.ts';

/** A wrong program, one that ended or cannot be talked to, and the workbench itself have statuses of their own. */
export const EXIT = { right: 0, wrong: 1, broken: 3, undecided: 255, restless: 255 } as const;

const smallest = ({ program }: Explained, run: WrongRun) => smallestRun(run, program);

export function told(explained: Explained): string[] {
  const { challenge, verdict, wrongRuns, undecided } = explained;
  return [
    ...wrap(headingOf(explained), ''),
    ...wrongRuns.flatMap((run) => [
      '',
      ...(verdict === 'right' ? [...wrap(remarkOn(run), ''), ''] : []),
      ...smallestLines(smallest(explained, run), run.cause, reach),
    ]),
    ...(undecided.length === 0
      ? []
      : ['', ...wrap(`${counted(undecided.length, 'run')} ${SLOW}${elsewhere(challenge)}.`, '')]),
    ...(canSeeThreads ? [] : ['', ...wrap(UNSURE, '')]),
  ];
}

function headingOf({
  program: [program = ''],
  challenge,
  solved,
  verdict,
  wrongRuns,
  passed,
}: Explained): string {
  const shows = 'The smallest run that shows it:';
  if (verdict === 'restless') return `${program} ${RESTLESS}${elsewhere(challenge)}.`;
  if (verdict === 'undecided') return `${program} could not be judged${ofStage(challenge)}.`;
  if (challenge !== counter) {
    const solves = solved && `${program} solves challenge ${describe(solved)}`;
    if (verdict === 'right') return `${solves}: it passes ${counted(passed.length, 'small run')}.`;
    const fails = `fails challenge ${describe(challenge)}. ${shows}`;
    return solves === undefined ? `${program} ${fails}` : `${solves}, and ${fails}`;
  }
  const hasErrors = wrongRuns.some(({ demand }) => demand === 'errors');
  return {
    right:
      passed.length === 0
        ? `${program} passes what Maelstrom asks for.`
        : `${program} passes: ${counted(passed.length, 'small run')}, and after a rest every node ${hasErrors ? 'that answered ' : ''}returned the sum.`,
    wrong: `${program} counts wrong. ${shows}`,
    broken: `${program} does not get far. ${shows}`,
  }[verdict];
}

const describe = ({ name, title }: Challenge): string => `${name} (${title})`;
const ofStage = (challenge: Challenge): string =>
  challenge === counter ? '' : ` by challenge ${describe(challenge)}`;

const remarkOn = ({ demand, played: { challenge } }: WrongRun): string =>
  demand === 'reads' ? (challenge.overlooked ?? remarks.reads) : remarks[demand];

const remarks = {
  sum: '',
  clients:
    'Maelstrom has one client for each node, unless it is told otherwise. With two, the program fails:',
  reads:
    'It is eventually consistent, which is enough for the challenge. A read can miss what was acknowledged before it:',
  faults: 'Maelstrom never injects the following fault. With it, the program fails:',
  protocol: 'It breaks the protocol. Maelstrom can stop reading such a node at any time:',
  errors: 'Maelstrom skips reads that end with an error, so it accepts the following:',
  endless: 'Its nodes never stop telling each other what they know. Maelstrom accepts that:',
} as const;

/** Whole runs of the other challenges are Maelstrom's job. */
const elsewhere = (challenge: Challenge): string => (challenge === counter ? 'test' : 'Maelstrom itself');
const RESTLESS = 'never rests, so it cannot be run step by step: try ';
const SLOW =
  'gave no verdict. The machine may be too busy for the time-outs of the program: try again, or try ';
const UNSURE =
  'This system does not say when a program sleeps, so silence was taken for it. Under load, that can be wrong.';

export function inShort({ challenge, solved, verdict, wrongRuns: [first], undecided }: Explained): string {
  if (verdict === 'restless') return `${RESTLESS}${elsewhere(challenge)}`;
  const unjudged = undecided.length === 0 ? [] : [`${counted(undecided.length, 'run')} could not be judged`];
  const solves = challenge === counter || solved === undefined ? [] : [`solves ${solved.name}`];
  if (verdict === 'right') return [solves[0] ?? 'passes', ...unjudged].join('; ');
  if (first === undefined) return [...solves, ...unjudged].join('; ');
  const stage = challenge === counter ? '' : `${challenge.name}: `;
  return [...solves, `${stage}${first.cause?.id ?? verdict}: ${first.problem.replaceAll(/\s+/g, ' ')}`].join(
    '; ',
  );
}

export const asJson = (explained: Explained) => ({
  program: explained.program[0],
  challenge: explained.challenge.name,
  solved: explained.solved?.name,
  passed: explained.solved !== undefined,
  verdict: explained.verdict,
  failures: explained.wrongRuns.map((run) => ({
    demand: run.demand,
    ...smallest(explained, run),
    diagnosis: run.cause,
  })),
  plans: explained.passed.map(({ text }) => text),
  undecided: explained.undecided.map(({ plan }) => plan.text),
});

const escapeXml = (text: string): string =>
  text.replaceAll(/[<>&"]/g, (sign) => `&#${sign.codePointAt(0)};`).replaceAll(/[^\t\n -\uFFFD]/g, '');

export function asJUnit(all: readonly Explained[]): string {
  const unsolved = all.filter(({ solved }) => solved === undefined);
  const count = (...verdicts: readonly Verdict[]): number =>
    unsolved.filter(({ verdict }) => verdicts.includes(verdict)).length;
  const resultOf = (explained: Explained): string => {
    const { solved, wrongRuns } = explained;
    if (solved !== undefined) return '';
    const [first] = wrongRuns;
    const tag = first === undefined ? 'error' : 'failure';
    const story = first === undefined ? [] : smallest(explained, first).story;
    return `<${tag} message="${escapeXml(inShort(explained))}">${escapeXml(story.join('\n'))}</${tag}>`;
  };
  const cases = all.map(
    (explained) =>
      `  <testcase name="${escapeXml(explained.program[0] ?? '')}">${resultOf(explained)}</testcase>\n`,
  );
  return `<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="g-counter" tests="${all.length}" failures="${count('wrong', 'broken')}" errors="${count('undecided', 'restless')}">
${cases.join('')}</testsuite>
`;
}
