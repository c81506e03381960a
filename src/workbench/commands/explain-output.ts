/** Formats the results of `explain` as text for the terminal, JSON, SVG and JUnit XML. */
import { wrap } from '../../common/runtime/fold.ts';
import { replaceControls } from '../../common/runtime/quoting.ts';
import { nodeNames } from '../../common/sim/network.ts';
import type { Cause } from '../causes/causes.ts';
import { adviceOnAnomalies } from '../causes/general-advice.ts';
import { hasExitedAtStartup } from '../causes/silence.ts';
import { exitReason } from '../causes/stderr.ts';
import type { Challenge } from '../challenges/challenge.ts';
import { challenges } from '../challenges/course.ts';
import { type CheckedRun, paceNotes } from '../challenges/results.ts';
import type { Diagnosed } from '../explain/diagnose.ts';
import type { Explained, Judgement } from '../explain/explain.ts';
import { levelOf } from '../explain/select-plans.ts';
import {
  commandToExplain,
  commandToTest,
  diagramOf,
  quotesProblem,
  reached,
  smallestLines,
  smallestRun,
} from '../explain/smallest-run.ts';
import { smallestPicture } from '../report/messages.ts';
import { standalone } from '../report/svg.ts';
import { isBurst, isLong, type Plan } from '../run/plan.ts';
import type { Trace } from '../run/trace.ts';
import { counted, listed, shownInFull } from '../run/words.ts';
import { exitParagraphs, exitsBeside, haveSameExit, whereItExited } from './explain-exits.ts';
import { droppedRetryLines, setAsideInShort, setAsideLines } from './explain-set-aside.ts';
import { skippedInShort, skippedLines } from './explain-skipped.ts';
import { causeLines, lossLines, tableLines } from './run-output.ts';
import { reach } from './started-as.ts';

/**
 * The exit status for each verdict. `wrong` means a wrong answer, `broken` means that the program exited or could not
 * be communicated with, and `undecided` means that no verdict was reached.
 */
export const EXIT = { right: 0, wrong: 1, broken: 3, undecided: 255 } as const;

/** The result for one challenge, with the name under which the user gave the program. */
export type NamedResult = Explained & { readonly name: string };

const smallest = ({ program }: Explained, run: Diagnosed) => smallestRun(run, program);

/**
 * Returns the counterexample that fails the program, or undefined if there is none. All other counterexamples are
 * warnings.
 */
const failureOf = ({ verdict, counterexamples, measured }: Explained): Diagnosed | undefined =>
  (verdict === 'wrong' || verdict === 'broken') && measured === undefined ? counterexamples[0] : undefined;

const runLines = (explained: NamedResult, run: Diagnosed): string[] => [
  '',
  ...smallestLines(smallest(explained, run), run.cause, reach),
];

const reasonOf = ({ cause, problem }: Diagnosed): string => cause?.id ?? problem;

/** Whether `failure` has the same cause as `before`, the failure of a higher stage of the same challenge. */
const hasSameReason = (failure: Diagnosed, before: Diagnosed | undefined): boolean =>
  before?.challenge.workloads === failure.challenge.workloads &&
  reasonOf(failure) === reasonOf(before) &&
  haveSameExit(failure, before);

/**
 * Returns the lines that report why the program fails a stage. `previous` is the result that was printed last. If it
 * had the same failure, there are no lines, and if it had the same cause, there is only one sentence.
 */
export function failureLines(explained: NamedResult, previous: NamedResult | undefined): string[] {
  const { name, challenge, verdict } = explained;
  const failure = failureOf(explained);
  const before = previous && failureOf(previous);
  if (failure === undefined || failure === before) return [];
  // Without a single reply, it is not even known which challenge the program is written for.
  if (before === undefined && hasExitedAtStartup(failure.trace))
    return [...wrap(`${name} exits before it answers init.`, ''), ...runLines(explained, failure)];
  const fails =
    (verdict === 'wrong' ? challenge.wrong : undefined) ?? `fails challenge ${describe(challenge)}`;
  const isLower = before !== undefined && before.challenge.workloads === challenge.workloads;
  if (hasSameReason(failure, before)) return wrap(`It also ${fails}, for the same reason.`, '');
  const shows = isLong(failure.trace.plan)
    ? 'No small run reproduces it. This is part of a long run:'
    : 'The smallest run that shows it:';
  const heading = isLower ? `It also ${fails}, so fix this first.` : `${name} ${fails}.`;
  return [...wrap(`${heading} ${shows}`, ''), ...runLines(explained, failure)];
}

/**
 * Returns the lines that report the result for one challenge. Each warning is summarized with a command that shows its
 * run. If the user ran such a command (`isOnePlan`), the run is shown in full instead.
 */
export function render(explained: NamedResult, isOnePlan: boolean, previous?: NamedResult): string[] {
  const { counterexamples, inconclusive, measured, verdict, leftOut } = explained;
  const failure = failureOf(explained);
  const warnings = counterexamples.filter((run) => run !== failure);
  const before = previous && failureOf(previous);
  const shownRuns = failure !== undefined && hasSameReason(failure, before) ? warnings : counterexamples;
  const brief = (run: Diagnosed): string[] => [
    ...wrap(`- ${warningOn(run)}`),
    `  ${reached(smallest(explained, run).command, reach)}`,
  ];
  const slow = `The program starts slowly, so explain skipped ${counted(leftOut, 'plan')} that could have found further mistakes. Use --check strict to run all plans.`;
  const paragraphs = [
    failureLines(explained, previous),
    [...wrap(headingOf(explained), ''), ...(measured === undefined ? [] : measuredLines(measured, verdict))],
    ...(isOnePlan ? warnings.map((run) => [`${labelOf(run)}:`, ...runLines(explained, run)]) : []),
    isOnePlan ? droppedRetryLines(explained) : setAsideLines(explained),
    isOnePlan || warnings.length === 0
      ? []
      : ['Warnings, each with the command that shows its run:', ...warnings.flatMap(brief)],
    ...exitParagraphs(exitsBeside(explained, [before, ...shownRuns])),
    inconclusive.length === 0 || failure !== undefined ? [] : wrap(unjudged(explained), ''),
    leftOut === 0 || explained.solved === undefined ? [] : wrap(slow, ''),
    isOnePlan ? [] : fullRunLines(explained),
    isOnePlan ? [] : nextLines(explained, failure),
    skippedLines(explained),
  ];
  return paragraphs.flatMap((lines) => (lines.join('') === '' ? [] : ['', ...lines])).slice(1);
}

/**
 * Returns the sentence that says which stage the program solves. It also names the stage that the program does not
 * solve, unless `failureLines` has already reported that.
 */
function headingOf(explained: NamedResult): string {
  const { challenge, solved, verdict, passed, generated, otherWorkload, overLimit, counterexamples, name } =
    explained;
  if (otherWorkload !== undefined) return `${name} ${otherThanCourse(otherWorkload)}.`;
  if (overLimit !== undefined) {
    const solves = solved === undefined ? '' : `solves challenge ${describe(solved)}, but the next stage `;
    return `${name} ${solves}could not be judged: ${overLimit}.`;
  }
  const isOverlooked =
    !challenge.strict.isEveryRead && counterexamples.some(({ level }) => level === 'strict');
  const solves =
    solved &&
    `solves challenge ${describe(solved)}${isOverlooked ? ', but only as far as Maelstrom checks' : ''}`;
  if (failureOf(explained) !== undefined) return solves === undefined ? '' : `It ${solves}.`;
  const long = passed.filter(isLong).length;
  const runs = [
    passed.length > long ? counted(passed.length - long, 'small run') : [],
    long > 0 ? `${counted(generated, 'request')} in ${counted(long, 'long run')}` : [],
  ].flat();
  if (verdict === 'right')
    return `${name} ${solves}${runs.length === 0 ? '' : `: it passes ${listed(runs)}`}.`;
  const fails = `${verdict === 'undecided' ? 'could not be judged on' : 'fails'} challenge ${describe(challenge)}`;
  return `${name} ${solves === undefined ? '' : `${solves}, and `}${fails}.`;
}

function warningOn(run: Diagnosed): string {
  const { cause, level } = run;
  // For a protocol violation, the problem and the evidence are the same sentence.
  const text =
    cause === undefined || level === 'protocol' ? `${oneLineProblem(run)}.` : withEvidence(run, cause);
  return `${labelOf(run)}: ${text}${cause === undefined ? '' : ` (${cause.id})`}`;
}

/** Returns the problem followed by the evidence for its cause, or only the evidence if that quotes the problem. */
const withEvidence = (run: Diagnosed, cause: Cause): string =>
  quotesProblem(cause, run.problem)
    ? cause.evidence
    : `${oneLineProblem(run, cause.evidence)}. ${cause.evidence}`;

/**
 * Returns the problem as one sentence without a full stop. A stack trace is replaced by its most informative line, unless
 * `printedNext` already quotes that line.
 */
function oneLineProblem(
  { problem, trace }: { readonly problem: string; readonly trace: Pick<Trace, 'stopped'> },
  printedNext = '',
): string {
  const [firstLine = ''] = problem.split('\n');
  const sentence = shownInFull(firstLine).replace(/\.$/, '');
  const reason = exitReason(trace);
  return reason === undefined || printedNext.includes(reason) ? sentence : `${sentence}: ${reason}`;
}

/** Describes the first exit that is unlike the exit in `reported`, on one line. The array is empty if there is none. */
const otherExitInShort = (explained: Explained, reported: Diagnosed | undefined): string[] =>
  exitsBeside(explained, [reported])
    .slice(0, 1)
    .map(
      (stopped) =>
        `${whereItExited(stopped)}, ${oneLineProblem({ problem: stopped.text, trace: { stopped } })}`,
    );

const describe = ({ name, title }: Challenge): string => `${name} (${title})`;
const otherThanCourse = (workload: string): string =>
  `answers Maelstrom’s workload ${workload}, which is not a challenge of the course, so it is not judged`;

/**
 * Returns the measurements for 3d or 3e. If the program does not pass, tables also show what its messages and its time
 * were spent on.
 */
function measuredLines({ results, tables }: CheckedRun, verdict: Judgement): string[] {
  const { problems, valid } = results.verdicts.maelstrom;
  return [
    ...(valid === true
      ? []
      : ['', ...problems.slice(0, 3).flatMap((problem) => wrap(`- ${replaceControls(problem, '\t\n')}`))]),
    // The notes of the first table tell users of `test` to also try partitions, which `explain` has already done.
    ...tables
      .slice(0, verdict === 'right' ? 1 : undefined)
      .flatMap((table, at) => tableLines(at === 0 ? { ...table, notes: [] } : table)),
    ...results.verdicts.strict.remarks.flatMap((remark) => wrap(`- ${remark}`)),
    ...(verdict === 'right' ? [] : paceNotes(results).flatMap((note) => ['', ...wrap(note, '')])),
    ...lossLines(results),
    ...causeLines(results.diagnoses, reach),
    ...(verdict === 'wrong' && results.diagnoses.length === 0
      ? ['', ...wrap(`Try: ${adviceOnAnomalies(results.anomalies)}`)]
      : []),
  ];
}

/** Says what a pass has not tried. A pass of 3d or 3e needs no such lines, because it includes the course's run. */
function fullRunLines({ solved, program }: Explained): string[] {
  if (solved === undefined || solved.hasLimits) return [];
  const text = `The loads of explain are shorter than the course's ${solved.course.seconds} s, so they can miss a mistake that takes longer to show. For the full-length run of challenge ${solved.name}, use:`;
  return [...wrap(text, ''), `  ${reached(commandToTest(program, solved.name), reach)}`];
}

/** Suggests 3d and 3e if the program passed 3c, or if it sent a message to a node that only exists in those stages. */
function nextLines({ challenge, verdict, program }: Explained, failure: Diagnosed | undefined): string[] {
  const stages = challenges.find((each) => each.includes(challenge)) ?? [];
  const next = stages.find(({ hasLimits }) => hasLimits);
  if (next === undefined || challenge.hasLimits) return [];
  const isTheirs = failure?.trace.protocolProblems.some(({ dest = '' }) =>
    nodeNames(next.nodes).includes(dest),
  );
  if (!isTheirs && !(verdict === 'right' && stages[stages.indexOf(next) - 1] === challenge)) return [];
  const names = listed(stages.filter(({ hasLimits }) => hasLimits).map(({ name }) => name));
  const lead = isTheirs
    ? `That node exists only in ${names}. If the program is written for them, run:`
    : `${names} have ${next.nodes} nodes, and limits on messages and latency. To try ${next.name}, run:`;
  return [lead, `  ${reached(commandToExplain(program, { challenge: next.name }), reach)}`];
}

/** Says how a plan at the level `clients` differs from the course's run: in its clients, its rate, or both. */
function excessOf(plan: Plan, challenge: Challenge): string {
  if (!isBurst(plan)) return 'more clients';
  return levelOf(plan, challenge) === 'clients' ? 'more clients and a higher rate' : 'a higher request rate';
}

const labelOf = ({ level, challenge, trace }: Diagnosed): string =>
  ({
    required: '',
    clients: `It fails with ${excessOf(trace.plan, challenge)} than the course uses`,
    strict: challenge.strict.warning,
    faults: 'It fails after a fault that Maelstrom does not inject',
    protocol: 'It breaks the protocol',
    errors: 'A request fails, which Maelstrom tolerates',
    endless: 'Its messages never end',
  })[level];

function unjudged({ inconclusive, verdict, challenge }: Explained): string {
  const runs = `${counted(inconclusive.length, 'run')} ${verdict === 'right' ? 'that a pass does not require ' : ''}gave no verdict`;
  const results = inconclusive.flatMap(({ result }) => (result?.kind === 'inconclusive' ? [result] : []));
  const [unrepeated] = results.flatMap((result) => result.unrepeated ?? []);
  const hadTimeout = results.some((result) => result.unrepeated === undefined);
  return [
    `${runs}.`,
    unrepeated === undefined
      ? []
      : `This did not happen again in a second run: ${oneLineProblem(unrepeated)}.`,
    hadTimeout ? 'The machine may be too busy for the program’s timeouts.' : [],
    `Run explain again, or use test --challenge ${challenge.name}.`,
  ]
    .flat()
    .join(' ');
}

/**
 * Returns the first problem of the measured run for 3d or 3e, or undefined if the program passed or was not measured.
 */
const missIn = ({ measured, verdict }: Explained): string | undefined =>
  verdict === 'right' ? undefined : measured?.results.verdicts.strict.problems[0];

/** Summarizes a result on one line, for a folder of programs and for JUnit XML. */
export const inShort = (explained: NamedResult): string =>
  [
    verdictInShort(explained),
    ...setAsideInShort(explained),
    ...otherExitInShort(explained, failureOf(explained)).map((exit) => `warning: ${exit}`),
    ...skippedInShort(explained),
  ].join('; ');

function verdictInShort(explained: NamedResult): string {
  const { challenge, solved, verdict, inconclusive, otherWorkload, overLimit } = explained;
  if (otherWorkload !== undefined) return otherThanCourse(otherWorkload);
  const open =
    inconclusive.length === 0 ? [] : [`${counted(inconclusive.length, 'run')} could not be judged`];
  const solves = solved === undefined ? [] : [`solves ${solved.name}`];
  if (verdict === 'right') return [...solves, ...open].join('; ');
  if (overLimit !== undefined) return [...solves, `could not be judged: ${overLimit}`].join('; ');
  if (verdict === 'undecided') return [...solves, open[0] ?? 'could not be judged'].join('; ');
  const failure = failureOf(explained);
  const problem = (failure ? oneLineProblem(failure) : (missIn(explained) ?? '')).replaceAll(/\s+/g, ' ');
  return [...solves, `${challenge.name}: ${failure?.cause?.id ?? verdict}: ${problem}`].join('; ');
}

/** In the JSON output, the `demand` field uses these names for two of the levels. Other levels keep their own names. */
const DEMANDS: Readonly<Record<string, string>> = { required: 'sum', strict: 'reads' };

export const asJson = (explained: NamedResult) => ({
  program: explained.name,
  challenge: explained.otherWorkload ?? explained.challenge.name,
  solved: explained.solved?.name,
  passed: explained.solved !== undefined,
  verdict: explained.verdict,
  failures: explained.counterexamples.map((run) => ({
    demand: DEMANDS[run.level] ?? run.level,
    challenge: run.challenge.name,
    ...smallest(explained, run),
    diagnosis: run.cause,
  })),
  exits: exitsBeside(explained, []).map(({ node, plan, text, count }) => ({
    node,
    plan,
    problem: text,
    count,
  })),
  plans: explained.passed.map(({ text }) => text),
  setAside: explained.setAside.map(({ trace }) => trace.plan.text),
  undecided: explained.inconclusive.map(({ plan }) => plan.text),
  overLimit: explained.overLimit,
  measured: explained.measured && {
    problem: missIn(explained),
    messagesPerOperation: explained.measured.results.messages.serversPerOperation,
    figures: explained.measured.results.figures,
    advice: explained.measured.results.diagnoses,
  },
});

/** Draws the run that fails the program as SVG. If the program passes, draws the run of its first warning. */
export function asSvg(all: readonly NamedResult[]): string {
  const [run] = [
    ...all.flatMap((each) => failureOf(each) ?? []),
    ...all.flatMap((each) => each.counterexamples),
  ];
  const exits = all.flatMap((each) => otherExitInShort(each, run)).map((exit) => `Warning: ${exit}.`);
  if (run === undefined)
    return standalone({ ...smallestPicture([]), title: 'No small run fails', note: exits.join(' ') });
  const { cause } = run;
  const problem =
    cause === undefined || cause.evidence === run.problem ? oneLineProblem(run) : withEvidence(run, cause);
  const note = exits.length === 0 ? problem : [problem.replace(/\.?$/, '.'), ...exits].join(' ');
  return standalone({ ...smallestPicture(diagramOf(run)), note });
}

const escapeXml = (text: string): string =>
  text.replaceAll(/[<>&"]/g, (sign) => `&#${sign.codePointAt(0)};`).replaceAll(/[^\t\n -\uFFFD]/g, '');

export function asJUnit(all: readonly NamedResult[]): string {
  const unsolved = all.filter(({ solved }) => solved === undefined);
  const count = (...verdicts: readonly Judgement[]): number =>
    unsolved.filter(({ verdict }) => verdicts.includes(verdict)).length;
  const resultOf = (explained: NamedResult): string => {
    if (explained.solved !== undefined) return '';
    const first = failureOf(explained);
    const tag = explained.verdict === 'undecided' ? 'error' : 'failure';
    const story = first === undefined ? [] : smallest(explained, first).story;
    return `<${tag} message="${escapeXml(inShort(explained))}">${escapeXml(story.join('\n'))}</${tag}>`;
  };
  const stderrOf = (explained: NamedResult): string => {
    const exits = exitsBeside(explained, [explained.solved ? undefined : failureOf(explained)]);
    const lines = [setAsideLines(explained), ...exitParagraphs(exits), skippedLines(explained)].flat();
    return lines.length === 0 ? '' : `<system-err>${escapeXml(lines.join('\n'))}</system-err>`;
  };
  const cases = all.map(
    (explained) =>
      `  <testcase name="${escapeXml(explained.name)}">${resultOf(explained)}${stderrOf(explained)}</testcase>\n`,
  );
  return `<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="g-counter" tests="${all.length}" failures="${count('wrong', 'broken')}" errors="${count('undecided')}">
${cases.join('')}</testsuite>
`;
}
