/** Gives a whole run of any challenge its two verdicts, and words them for the terminal and the report. */
import type { Operation, Trace } from '../run/trace.ts';
import { counted, grouped, seconds } from '../run/words.ts';
import type { Challenge, Check, Problem, Review, Violation } from './challenge.ts';

export interface Verdict {
  /** Of the check. */
  readonly name: string;
  /**
   * `unknown`: nothing was wrong, but the run was cut short or shows too little. `crashed`: a node ended or did not start, for
   * which Maelstrom gives no verdict but an error.
   */
  readonly valid: boolean | 'unknown' | 'crashed';
  /** Why it is not valid, one sentence each. */
  readonly problems: readonly string[];
  /** Why a pass proves less than it seems to, one clause each. */
  readonly remarks: readonly string[];
  /** What the run has shown, or why it is not valid, without a full stop. */
  readonly reason: string;
}

export const wordFor = ({ valid, remarks }: Pick<Verdict, 'valid' | 'remarks'>): string =>
  ({
    true: remarks.length > 0 ? 'VALID, though' : 'VALID',
    false: 'INVALID',
    unknown: 'UNKNOWN',
    crashed: 'NONE',
  })[`${valid}`];

interface RunVerdicts {
  readonly verdicts: Readonly<Record<Check, Verdict>>;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  /** How often each anomaly was found, if the checker names them. */
  readonly anomalies?: Readonly<Record<string, number>>;
}

/** `unavailable` says that too few operations succeeded, if that is so. */
export function judge(
  trace: Trace,
  challenge: Challenge,
  review: Review,
  unavailable: readonly string[],
): RunVerdicts {
  const { stopped, protocolProblems } = trace;
  const regular = trace.operations.filter(({ extra }) => !extra);
  const kinds = Object.keys(challenge.requests);
  const {
    maelstrom: wrong,
    strict: problems,
    anomalies,
  }: Problems = review.problems ?? problemsIn(trace, challenge);
  const unmet = [...unavailable, ...(review.unmet?.maelstrom ?? [])];
  const failures = frequentFailures(
    regular,
    kinds.filter((f) => !challenge.requests[f]?.isFollowUp),
  );
  const silent = silentNodes(trace);
  const verdict = (name: string, all: string[], remarks: string[], claim: string, summary: string): Verdict =>
    all.length === 0 && review.unknown !== undefined
      ? { name, valid: 'unknown', problems: [review.unknown], remarks: [], reason: review.unknown }
      : { name, valid: all.length === 0, problems: all, remarks, reason: all.length === 0 ? claim : summary };

  /** Maelstrom judges only runs that come to their end, and does not ask whether nodes keep to the protocol. */
  const maelstrom = (name: string): Verdict => {
    if (stopped !== undefined) {
      const [valid, reason] =
        stopped.kind === 'interrupted' ? (['unknown', CUT_SHORT] as const) : (['crashed', CRASHED] as const);
      return { name, valid, problems: [stopped.text], remarks: [], reason };
    }
    const all = [...wrong, ...neverSucceeded(regular, kinds), ...unmet];
    const silenced = protocolProblems
      .filter((problem) => problem.silenced)
      .map(
        ({ node, timeMs, text }) =>
          `the output of ${node} was ignored after ${seconds(timeMs)}, because it ${text}`,
      );
    const finals = unansweredFinals(regular, challenge.last);
    const remarks = [...finals, ...silenced, ...silent, ...(review.remarks?.maelstrom ?? []), ...failures];
    const named = Object.entries(anomalies ?? {}).map(([anomaly, count]) => `${anomaly} (${grouped(count)})`);
    const summary = named.join(', ') || `${all[0]}${all.length > 1 ? `, and ${all.length - 1} more` : ''}`;
    return verdict(name, all, remarks, review.claim ?? 'no problem was found', summary);
  };

  const strict = (name: string): Verdict => {
    const seen = [
      ...protocolProblems.map(({ node, text }) => `${node} ${text}`),
      ...problems.map(({ text }) => text),
    ];
    if (stopped?.kind === 'interrupted' && seen.length === 0) {
      const reason = `${CUT_SHORT}; until then, nothing was wrong`;
      return { name, valid: 'unknown', problems: [stopped.text], remarks: [], reason };
    }
    const lacking = [
      ...silent,
      ...neverSucceeded(trace.operations, kinds),
      ...unmet,
      ...(review.unmet?.strict ?? []),
    ];
    const all = stopped === undefined ? [...seen, ...lacking] : [stopped.text, ...seen];
    const remarks = stopped === undefined ? [...(review.remarks?.strict ?? []), ...failures] : [];
    return verdict(
      name,
      all,
      remarks,
      review.strictClaim ?? 'no further problem was found',
      `${counted(all.length, 'problem')}${shareOf(problems, trace)}`,
    );
  };

  const verdicts = { maelstrom: maelstrom("Maelstrom's check"), strict: strict(challenge.strict.name) };
  return { verdicts, problems, ...(anomalies && { anomalies }) };
}

/** How many operations have a problem, if they are all of one kind. */
function shareOf(problems: readonly Problem[], { operations }: Trace): string {
  const wrong = new Set(problems.map(({ operation }) => operation));
  const [f, other] = new Set([...wrong].map((operation) => operation.f));
  if (f === undefined || other !== undefined) return '';
  return `, in ${grouped(wrong.size)} of ${counted(operations.filter((each) => each.f === f).length, f)}`;
}

const CUT_SHORT = 'the run was cut short';
const CRASHED = 'no verdict, because a node crashed or could not be set up';

type Problems = NonNullable<Review['problems']> & Pick<RunVerdicts, 'anomalies'>;

function problemsIn(trace: Trace, { check }: Challenge): Problems {
  const problemOf = ({ operation, anomaly, problem }: Violation): Problem => ({
    operation,
    text: `${anomaly} at ${seconds(operation.completed.timeMs)}: ${problem}`,
  });
  const violations = [...check(trace, 'required')];
  const anomalies: Record<string, number> = {};
  for (const { anomaly } of violations) anomalies[anomaly] = (anomalies[anomaly] ?? 0) + 1;
  const required = violations.map(problemOf);
  const maelstrom = required.map(({ text }) => text);
  // A checker that demands no more at the level `strict` yields the same again.
  const known = new Set(maelstrom);
  const more = [...check(trace, 'strict')].map(problemOf).filter(({ text }) => !known.has(text));
  return { maelstrom, strict: [...required, ...more], anomalies };
}

/** Names the kinds of operations that never succeeded. */
const neverSucceeded = (operations: readonly Operation[], kinds: readonly string[]): string[] =>
  kinds.flatMap((f) => {
    const all = operations.filter((operation) => operation.f === f);
    const hasFailed = all.length > 0 && all.every(({ outcome }) => outcome !== 'ok');
    return hasFailed ? [`none of ${all.length} ${f} operations succeeded`] : [];
  });

/** A checker passes what was not answered, so a pass with less success than this proves little. */
const FEW = 0.9;

/** Names each kind of operation that often failed before the final ones. */
const frequentFailures = (operations: readonly Operation[], kinds: readonly string[]): string[] =>
  kinds.flatMap((f) => {
    const all = operations.filter((each) => each.f === f && !each.final);
    const ok = all.filter(({ outcome }) => outcome === 'ok').length;
    return ok > 0 && ok < FEW * all.length ? [`only ${ok} of ${counted(all.length, f)} succeeded`] : [];
  });

function unansweredFinals(operations: readonly Operation[], f: string): string[] {
  const all = operations.filter((each) => each.f === f && each.final);
  const failed = all.filter(({ outcome }) => outcome !== 'ok').length;
  if (failed === 0) return [];
  if (failed === all.length) return [`no final ${f} was answered`];
  return [`${failed} of ${all.length} final ${f}s ${failed === 1 ? 'was' : 'were'} not answered`];
}

/** Names the nodes that left all their clients waiting. Such clients ask little, so the share of failures hides them. */
const silentNodes = ({ nodeIds, operations, protocolProblems }: Trace): string[] =>
  nodeIds
    .filter((node) => operations.some((each) => each.node === node && each.failure?.kind === 'timeout'))
    .filter((node) => operations.every((each) => each.node !== node || each.failure?.kind === 'timeout'))
    .filter((node) => !protocolProblems.some((problem) => problem.node === node && problem.silenced))
    .map((node) => `${node} answered nothing after init`);

/** Says why Maelstrom accepts a run that the strict check does not, if only reads have lagged behind. */
export function eventualNote(
  { maelstrom, strict }: RunVerdicts['verdicts'],
  problems: readonly Problem[],
): string | undefined {
  const stale = problems.filter(({ isStale }) => isStale).length;
  if (maelstrom.valid !== true || stale === 0 || stale < strict.problems.length) return undefined;
  return (
    `The program looks eventually consistent, which is enough for the challenge: ${counted(stale, 'read')} missed an ` +
    'acknowledged add, but the final reads include all adds. Use --check strict to require that of every read.'
  );
}
