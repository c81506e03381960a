/**
 * Computes the two verdicts on a run of `test`, Maelstrom's check and the strict check, with the text that explains
 * each.
 */
import type { Operation, Trace } from '../run/trace.ts';
import { counted, grouped, seconds } from '../run/words.ts';
import type { Challenge, Check, Problem, Review, Violation } from './challenge.ts';

export interface Verdict {
  /** The name of the check as it is printed, such as `Maelstrom's check`. */
  readonly name: string;
  /**
   * Whether the run passed this check. `unknown` means that nothing was wrong, but the run was cut short or contains
   * too little to judge. `crashed` means that a node exited or did not start, in which case Maelstrom reports an error
   * instead of a verdict.
   */
  readonly valid: boolean | 'unknown' | 'crashed';
  /** The reasons why the run is not valid, one sentence each. */
  readonly problems: readonly string[];
  /** Caveats that weaken a pass, such as `no final read was answered`. */
  readonly remarks: readonly string[];
  /**
   * The summary that is printed after the verdict, without a full stop: what a valid run has shown, or why the run is
   * not valid.
   */
  readonly reason: string;
}

export const wordFor = ({ valid, remarks }: Pick<Verdict, 'valid' | 'remarks'>): string =>
  ({
    true: remarks.length > 0 ? 'VALID, though' : 'VALID',
    false: 'INVALID',
    unknown: 'UNKNOWN',
    crashed: 'NONE',
  })[`${valid}`];

const MAELSTROMS_CHECK = "Maelstrom's check";

interface RunVerdicts {
  readonly verdicts: Readonly<Record<Check, Verdict>>;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  /** How often each kind of anomaly was found. Absent for counters. */
  readonly anomalies?: Readonly<Record<string, number>>;
}

/**
 * Computes both verdicts on a run. `unavailable` contains an error message if fewer operations succeeded than
 * `--availability` requires, and is empty otherwise.
 */
export function judge(
  trace: Trace,
  challenge: Challenge,
  review: Review,
  unavailable: readonly string[],
): RunVerdicts {
  const { stopped, protocolProblems } = trace;
  if (stopped?.kind === 'limit') {
    const unknown = {
      valid: 'unknown',
      problems: [stopped.text],
      remarks: [],
      reason: 'the run could not be judged',
    } as const;
    const [maelstrom, strict] = [
      { name: MAELSTROMS_CHECK, ...unknown },
      { name: challenge.strict.name, ...unknown },
    ];
    return { verdicts: { maelstrom, strict }, problems: [] };
  }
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

  /**
   * Computes Maelstrom's verdict. Maelstrom only judges runs that finish, and a protocol violation alone does not fail
   * a run.
   */
  const maelstrom = (name: string): Verdict => {
    if (stopped !== undefined) {
      const [valid, reason] =
        stopped.kind === 'interrupted' ? (['unknown', CUT_SHORT] as const) : (['crashed', CRASHED] as const);
      return { name, valid, problems: [stopped.text], remarks: [], reason };
    }
    const optional = kinds.filter((f) => challenge.requests[f]?.mayAlwaysFail);
    const required = kinds.filter((f) => !optional.includes(f));
    const all = [...wrong, ...neverSucceeded(regular, required), ...unmet];
    const silenced = protocolProblems
      .filter((problem) => problem.silenced)
      .map(
        ({ node, timeMs, text }) =>
          `the output of ${node} was ignored after ${seconds(timeMs)}, because it ${text}`,
      );
    const finals = unansweredFinals(regular, challenge.last);
    const remarks = [
      ...finals,
      ...silenced,
      ...silent,
      ...(review.remarks?.maelstrom ?? []),
      ...neverSucceeded(regular, optional),
      ...failures,
    ];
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

  const verdicts = { maelstrom: maelstrom(MAELSTROMS_CHECK), strict: strict(challenge.strict.name) };
  return { verdicts, problems, ...(anomalies && { anomalies }) };
}

/**
 * Returns a phrase such as `, in 3 of 200 reads` if all problems concern the same kind of request, and an empty string
 * otherwise.
 */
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
  // Some checkers yield the same violations at both levels, so remove the duplicates.
  const known = new Set(maelstrom);
  const more = [...check(trace, 'strict')].map(problemOf).filter(({ text }) => !known.has(text));
  return { maelstrom, strict: [...required, ...more], anomalies };
}

/** Returns a problem for each kind of request that was sent but never succeeded. */
const neverSucceeded = (operations: readonly Operation[], kinds: readonly string[]): string[] =>
  kinds.flatMap((f) => {
    const all = operations.filter((operation) => operation.f === f);
    const hasFailed = all.length > 0 && all.every(({ outcome }) => outcome !== 'ok');
    return hasFailed ? [`none of ${all.length} ${f} operations succeeded`] : [];
  });

/**
 * Checkers ignore failed operations, so a pass gets a caveat if less than this fraction of a kind of request succeeded.
 */
const FEW = 0.9;

/** Returns a caveat for each kind of request that often failed, not counting final operations. */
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

/**
 * Returns a problem for each node at which every request timed out. The overall failure rate would hide such a node,
 * because its clients spend their time waiting and send few requests.
 */
const silentNodes = ({ nodeIds, operations, protocolProblems }: Trace): string[] =>
  nodeIds
    .filter((node) => operations.some((each) => each.node === node && each.failure?.kind === 'timeout'))
    .filter((node) => operations.every((each) => each.node !== node || each.failure?.kind === 'timeout'))
    .filter((node) => !protocolProblems.some((problem) => problem.node === node && problem.silenced))
    .map((node) => `${node} answered nothing after init`);

/**
 * Returns a note that explains why Maelstrom accepts a run that the strict check rejects, if all of its problems are
 * stale reads. Otherwise returns undefined.
 */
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
