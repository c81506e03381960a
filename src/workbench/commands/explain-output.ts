/** Writes what `explain` has found out: for people, as JSON, and as JUnit XML. */
import { wrap } from '../../common/runtime/fold.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import type { Explained, Verdict } from '../explain/explain.ts';
import { canSeeThreads } from '../hosts/linux-idle.ts';
import { smallestLines, smallestRun } from '../explain/smallest-run.ts';
import type { Counterexample } from '../explain/counterexample.ts';
import { counted } from '../run/words.ts';
import { reach } from './started-as.ts';

/** A wrong program, one that ended or cannot be talked to, and the workbench itself have statuses of their own. */
export const EXIT = { right: 0, wrong: 1, broken: 3, undecided: 255, restless: 255 } as const;

/** A verdict, with the program as people call it. */
export type Named = Explained & { readonly name: string };

const smallest = ({ program }: Explained, run: Counterexample) => smallestRun(run, program);

export function render(explained: Named): string[] {
  const { challenge, verdict, counterexamples, inconclusive } = explained;
  return [
    ...wrap(headingOf(explained), ''),
    ...counterexamples.flatMap((run) => [
      '',
      ...(verdict === 'right' ? [...wrap(warningOn(run), ''), ''] : []),
      ...smallestLines(smallest(explained, run), run.cause, reach),
    ]),
    ...(inconclusive.length === 0
      ? []
      : ['', ...wrap(`${counted(inconclusive.length, 'run')} ${SLOW}${elsewhere(challenge)}.`, '')]),
    ...(canSeeThreads ? [] : ['', ...wrap(UNSURE, '')]),
  ];
}

function headingOf({ challenge, solved, verdict, counterexamples, passed, name: program }: Named): string {
  const shows = 'The smallest run that shows it:';
  if (verdict === 'restless') return `${program} ${NEVER_IDLE}${elsewhere(challenge)}.`;
  if (verdict === 'undecided') return `${program} could not be judged${ofStage(challenge)}.`;
  if (challenge !== counter) {
    const solves = solved && `${program} solves challenge ${describe(solved)}`;
    if (verdict === 'right') return `${solves}: it passes ${counted(passed.length, 'small run')}.`;
    const fails = `fails challenge ${describe(challenge)}. ${shows}`;
    return solves === undefined ? `${program} ${fails}` : `${solves}, and ${fails}`;
  }
  const hasErrors = counterexamples.some(({ level }) => level === 'errors');
  return {
    right:
      passed.length === 0
        ? `${program} passes what Maelstrom asks for.`
        : `${program} passes: ${counted(passed.length, 'small run')}, and in the end every node ${hasErrors ? 'that answered ' : ''}returned the sum.`,
    wrong: `${program} counts wrong. ${shows}`,
    broken: `${program} crashes, hangs or breaks the protocol. ${shows}`,
  }[verdict];
}

const describe = ({ name, title }: Challenge): string => `${name} (${title})`;
const ofStage = (challenge: Challenge): string =>
  challenge === counter ? '' : ` by challenge ${describe(challenge)}`;

const warningOn = ({ level, challenge }: Counterexample): string =>
  level === 'strict' ? (challenge.overlooked ?? warnings.strict) : warnings[level];

const warnings = {
  required: '',
  clients:
    'Maelstrom has one client for each node, unless it is told otherwise. With two, the program fails:',
  strict:
    'It is eventually consistent, which is enough for the challenge. A read can miss what was acknowledged before it:',
  faults: 'Maelstrom never injects the following fault. With it, the program fails:',
  protocol: 'It breaks the protocol. Maelstrom can stop reading such a node at any time:',
  errors: 'Maelstrom skips reads that end with an error, so it accepts the following:',
  endless: 'Its nodes never stop telling each other what they know. Maelstrom accepts that:',
} as const;

const elsewhere = (challenge: Challenge): string =>
  challenge === counter ? 'test' : `test --challenge ${challenge.name}`;
const NEVER_IDLE = 'is never idle, so it cannot be run step by step: try ';
const SLOW = 'gave no verdict. The machine may be too busy for the program’s timeouts: try again, or try ';
const UNSURE =
  'This system does not show when a program is idle, so a silent one counted as idle. Under load, that can be wrong.';

export function inShort({
  challenge,
  solved,
  verdict,
  counterexamples: [first],
  inconclusive,
}: Named): string {
  if (verdict === 'restless') return `${NEVER_IDLE}${elsewhere(challenge)}`;
  const unjudged =
    inconclusive.length === 0 ? [] : [`${counted(inconclusive.length, 'run')} could not be judged`];
  const solves = challenge === counter || solved === undefined ? [] : [`solves ${solved.name}`];
  if (verdict === 'right') return [solves[0] ?? 'passes', ...unjudged].join('; ');
  if (first === undefined) return [...solves, ...unjudged].join('; ');
  const stage = challenge === counter ? '' : `${challenge.name}: `;
  return [...solves, `${stage}${first.cause?.id ?? verdict}: ${first.problem.replaceAll(/\s+/g, ' ')}`].join(
    '; ',
  );
}

/** The names that JSON has for two of the levels. */
const DEMANDS: Readonly<Record<string, string>> = { required: 'sum', strict: 'reads' };

export const asJson = (explained: Named) => ({
  program: explained.name,
  challenge: explained.challenge.name,
  solved: explained.solved?.name,
  passed: explained.solved !== undefined,
  verdict: explained.verdict,
  failures: explained.counterexamples.map((run) => ({
    demand: DEMANDS[run.level] ?? run.level,
    ...smallest(explained, run),
    diagnosis: run.cause,
  })),
  plans: explained.passed.map(({ text }) => text),
  undecided: explained.inconclusive.map(({ plan }) => plan.text),
});

const escapeXml = (text: string): string =>
  text.replaceAll(/[<>&"]/g, (sign) => `&#${sign.codePointAt(0)};`).replaceAll(/[^\t\n -\uFFFD]/g, '');

export function asJUnit(all: readonly Named[]): string {
  const unsolved = all.filter(({ solved }) => solved === undefined);
  const count = (...verdicts: readonly Verdict[]): number =>
    unsolved.filter(({ verdict }) => verdicts.includes(verdict)).length;
  const resultOf = (explained: Named): string => {
    const { solved, counterexamples } = explained;
    if (solved !== undefined) return '';
    const [first] = counterexamples;
    const tag = first === undefined ? 'error' : 'failure';
    const story = first === undefined ? [] : smallest(explained, first).story;
    return `<${tag} message="${escapeXml(inShort(explained))}">${escapeXml(story.join('\n'))}</${tag}>`;
  };
  const cases = all.map(
    (explained) => `  <testcase name="${escapeXml(explained.name)}">${resultOf(explained)}</testcase>\n`,
  );
  return `<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="g-counter" tests="${all.length}" failures="${count('wrong', 'broken')}" errors="${count('undecided', 'restless')}">
${cases.join('')}</testsuite>
`;
}
