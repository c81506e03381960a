/**
 * Detects which challenges a program implements. This file chooses the probes that are worth sending, probes.ts sends
 * them, and detection-rules.ts says what the reactions mean.
 */
import type { Challenge } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challenges, numberOf, otherWorkloads } from '../challenges/course.ts';
import type { Hosts } from '../hosts/host.ts';
import { isEqual } from '../run/services.ts';
import type { Context } from './context.ts';
import {
  closestOf,
  hasResult,
  knowsChallenge,
  knowsProbe,
  type Observation,
  relevantReactions,
  treatmentOf,
} from './detection-rules.ts';
import { type Probe, Prober, probesOf, type Reaction } from './probes.ts';

/** A challenge that is not judged, although the program knows its requests. */
export interface SkippedChallenge {
  /** The value of `--challenge` that judges it, such as 5. */
  readonly name: string;
  /** What the program did at those requests. */
  readonly reactions: readonly Reaction[];
}

export type Recognition = Workloads & { readonly skipped?: readonly SkippedChallenge[] };

type Workloads =
  /**
   * The challenges that the program implements, each as a list of stages. If it implements none, it is assumed to be a
   * counter.
   */
  | { readonly kind: 'course'; readonly challenges: readonly (readonly Challenge[])[] }
  /** The program implements a Maelstrom workload that is not part of the course. */
  | { readonly kind: 'other'; readonly workload: string };

/** A challenge that the program may implement. */
interface Candidate {
  readonly stages: readonly Challenge[];
  readonly probes: readonly Probe[];
}

/** A candidate, with an observation for each of its probes that was worth sending. */
type Probed = Candidate & { readonly observations: readonly Observation[] };

interface Attempts {
  readonly attempted: readonly Probed[];
  readonly skipped: readonly SkippedChallenge[];
}

type OtherWorkload = (typeof otherWorkloads)[number];

export async function recognise(
  hosts: Hosts & Pick<Context, 'onExit'>,
  stop: AbortSignal,
): Promise<Recognition> {
  const candidates = challenges
    .map((stages) => stages.filter(({ hasLimits }) => !hasLimits))
    .map((stages) => ({ stages, probes: probesOf(stages[0] ?? counter) }));
  const allProbes = candidates.flatMap(({ probes }) => probes);
  const prober = await Prober.start(allProbes, { ...hosts, stop });
  // If init fails, probing again is pointless and could take another 10 s, because init is the same in all challenges.
  if (prober === undefined) return { kind: 'course', challenges: [[counter]] };

  const [unknown, all] = await Promise.all([prober.likelyUnknown(), observeAll(candidates, prober)]);
  const withResults = all.filter(({ observations }) => observations.some((seen) => hasResult(seen, unknown)));
  const other = await otherWorkloadOf(withResults, prober);
  const { attempted, skipped } = await attemptsBeside(withResults, all, prober);
  const judged = all
    .filter((each) => withResults.includes(each) || attempted.includes(each))
    .filter((each) => !isMistakenFor(other, each));

  if (judged.length > 0) return { kind: 'course', challenges: judged.map(({ stages }) => stages), skipped };
  if (other !== undefined) return { kind: 'other', workload: other.name, skipped };
  return { kind: 'course', challenges: [closestOf(all, unknown)?.stages ?? [counter]] };
}

/**
 * Sends the first probe of each challenge. The other probes of a challenge can each cost a process start, so they are
 * only sent if the program has no results at all, or if it knows the first probe but has no result for it.
 */
async function observeAll(candidates: readonly Candidate[], prober: Prober): Promise<Probed[]> {
  const observe = (probes: readonly Probe[]): Promise<Observation[]> =>
    Promise.all(probes.map(async (probe) => ({ probe, reactions: await prober.reactions(probe) })));
  const firstProbes = candidates.flatMap(({ probes }) => probes.slice(0, 1));
  const [unknown, firsts] = await Promise.all([prober.likelyUnknown(), observe(firstProbes)]);
  const hasAnyResult = firsts.some((seen) => hasResult(seen, unknown));
  return Promise.all(
    candidates.map(async ({ stages, probes }, at) => {
      const first = firsts.slice(at, at + 1);
      const isUnclear = first.some((seen) => knowsProbe(seen, unknown) && !hasResult(seen, unknown));
      const rest = !hasAnyResult || isUnclear ? await observe(probes.slice(1)) : [];
      return { stages, probes, observations: [...first, ...rest] };
    }),
  );
}

/** Finds the challenges that the program knows but has no results for, and divides them into attempted and skipped. */
async function attemptsBeside(
  withResults: readonly Probed[],
  all: readonly Probed[],
  prober: Prober,
): Promise<Attempts> {
  const likelyUnknown = await prober.likelyUnknown();
  const claimed = withResults
    .flatMap(({ observations }) => observations.filter((seen) => hasResult(seen, likelyUnknown)))
    .map(({ probe }) => probe.request.type);
  const rest = withResults.length === 0 ? [] : all.filter((each) => !withResults.includes(each));
  // Further evidence costs process starts, so it is only gathered for challenges that the program seems to know.
  const likelyKnown = rest.filter(({ observations }) => knowsChallenge(observations, likelyUnknown, claimed));
  if (likelyKnown.length === 0) return { attempted: [], skipped: [] };

  // A verdict now depends on the reaction to an unknown request, so that reaction has to be certain.
  const unknown = await prober.unknown();
  const treatments = await Promise.all(
    likelyKnown.map(async ({ probes, observations }) => {
      const sends = await Promise.all(probes.map((probe) => prober.sendsMessageAt(probe)));
      return treatmentOf({ observations, unknown, claimed, sendsMessage: sends.includes(true) });
    }),
  );
  return {
    attempted: likelyKnown.filter((_, at) => treatments[at] === 'judged'),
    skipped: likelyKnown.filter((_, at) => treatments[at] === 'skipped').map(asSkipped),
  };
}

const asSkipped = ({ stages, observations }: Probed): SkippedChallenge => ({
  name: numberOf(stages[0] ?? counter),
  reactions: observations.flatMap(relevantReactions),
});

/** Whether the program's results for a challenge of the course could really be those of the `other` workload. */
const isMistakenFor = (other: OtherWorkload | undefined, { stages }: Candidate): boolean =>
  other?.like !== undefined && stages[0]?.workloads[0] === other.like;

/**
 * Resolves with the workload outside the course that the program implements, or undefined if there is none. A program
 * with results is only tried on the workloads that could have given those results.
 */
async function otherWorkloadOf(
  withResults: readonly Candidate[],
  prober: Prober,
): Promise<OtherWorkload | undefined> {
  const possible = otherWorkloads.filter(
    (other) => withResults.length === 0 || withResults.some((each) => isMistakenFor(other, each)),
  );
  const isImplemented = await Promise.all(
    possible.map(async ({ write, read, gets }) => {
      const [, reaction] = await prober.reactionsAlone({ setUp: [write], request: read });
      return Object.entries(gets).every(([field, value]) => isEqual(reaction?.reply?.[field], value));
    }),
  );
  return possible.find((_, at) => isImplemented[at]);
}
