/**
 * Declares what one challenge of the course is about: what clients ask, in which runs, and what is wrong.
 *
 * Everything else is common: nodes, network, stores, faults, lockstep, the search for the smallest run, its story, and the
 * report. A new challenge needs a call of `challenge`, as in echo.ts, and a line in course.ts.
 */
import type { Message } from '../../common/message.ts';
import { below } from '../../common/sim/random.ts';
import type { Ranges } from '../../common/sim/ranges.ts';
import type { Finding } from '../causes/causes.ts';
import type { Anomaly } from '../causes/general-advice.ts';
import type { Page } from '../causes/remedies.ts';
import type { CreateNode } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import type { Fields, Operation, Trace } from '../run/trace.ts';
import type { Exercise, Script, Session } from '../run/workload.ts';

/**
 * What a program is held to, the most important first. Only `required` fails it, unless `--check strict` is given.
 *   required: what Maelstrom demands with the course's command line;
 *   clients: the same with more clients or a higher rate than the course has;
 *   strict: more than Maelstrom checks, such as every read of a counter;
 *   faults: right answers after faults that Maelstrom never injects.
 */
export const LEVELS = ['required', 'clients', 'strict', 'faults'] as const;
export type Level = (typeof LEVELS)[number];

/**
 * Each check gives a whole run a verdict, and one of them decides the exit status. `maelstrom` demands what Maelstrom does;
 * `strict` also the protocol and the level `strict`, which for a counter is every read.
 */
export const checks = ['maelstrom', 'strict'] as const;
export type Check = (typeof checks)[number];

/** One message of another plan is lost or late. Each becomes a plan of its own. */
export interface Variation {
  readonly f: 'lose' | 'delay';
  readonly plan: string;
  readonly isHit: (message: Message) => boolean;
}

/** An operation whose answer is wrong. */
export interface Violation {
  readonly operation: Operation;
  /** The few other operations that contradict it, each once: the send that got the same offset, the writer of a dirty read. */
  readonly others?: readonly Operation[];
  /** What Maelstrom's results call it, where they have a name: `lost`, `poll-skip`, `G1a`. */
  readonly anomaly: Anomaly;
  /** One sentence. */
  readonly problem: string;
  /** Looks for the cause. Only small runs ask: in a long one, that can take very long. */
  readonly why?: () => Finding | undefined;
  /**
   * Looks for a cause that the requests and replies of clients prove by themselves. Unlike `why`, it also works in long
   * runs. It is called if `why` cannot be used or finds nothing.
   */
  readonly whyFromReplies?: () => Finding | undefined;
  /** The key that the violation is about. If a reply covers many keys, the story shows only this one. */
  readonly key?: string;
  /** Whether it would stay however long the cluster settled. */
  readonly isPermanent?: boolean;
  /** Whether the answers contradict each other, so that nobody has to see it twice. */
  readonly isContradiction?: boolean;
}

export interface Challenge extends Exercise {
  /** As at fly.io/dist-sys: `3b`. */
  readonly name: string;
  /** Another name of the same exercise. */
  readonly alias?: string;
  /** Whether the course's limits on messages and latency decide, too. Such a stage is judged only when it is asked for. */
  readonly hasLimits?: boolean;
  /** Returns why a run with these options cannot be checked, if it cannot. */
  readonly refusal?: (options: RunOptions) => string | undefined;
  /** Whether a run asks for as much as this stage. A run belongs to the highest stage of its workload that it asks for. */
  readonly isAskedBy?: (options: RunOptions) => boolean;
  /** How the heading says that a program returns wrong answers, if not as `fails challenge 4`. */
  readonly wrong?: string;
  /** What the nodes do: `broadcast among five nodes`. */
  readonly title: string;
  /** Whether every request has to succeed, also while nodes cannot reach each other. */
  readonly isAvailable?: boolean;
  /** The request that changes what nodes hold. Shrinking keeps earlier ones of this kind first. */
  readonly write: string;
  /** The simplest plans. Most wrong programs fail one of these. */
  readonly first: readonly string[];
  /** The plan for programs that have only answered with errors: nodes may need time to start, and keys in the store. */
  readonly afterStart: string;
  /** Further small plans, for mistakes that generated runs find slowly or not at all. A plan that fails is shrunk. */
  readonly plans: Readonly<Partial<Record<Level, readonly string[]>>>;
  readonly variations?: Readonly<Partial<Record<Level, readonly Variation[]>>>;
  readonly strict: StrictLevel;
  /** The checker, for small and for whole runs. Yields the violations, the plainest first, in about linear time. */
  readonly check: (trace: Trace, level: Level) => Iterable<Violation>;
  /** Says what else a whole run shows. */
  readonly review: (run: WholeRun) => Review;
  /** Looks for what makes a whole run slower than it need be. */
  readonly wasteIn?: (run: Summary, simulate: Simulate) => Promise<Finding[]>;
  /**
   * Formats a request for a story, such as `send message 101 to key 1`. If `key` is given and the request covers many
   * keys, only that key is shown. The default is the name of the request, followed by the values of its fields.
   */
  readonly describeRequest?: (f: string, fields: Fields, key: string | undefined) => string;
  /** The page of the manual that words its causes. */
  readonly page: Page;
}

/** What a challenge demands at the level `strict`. */
interface StrictLevel {
  /** The name of its verdict on a whole run. */
  readonly name: string;
  /** The beginning of a warning. */
  readonly warning: string;
  /** Whether it is about the reads before the final ones. Its plans then need no final reads. */
  readonly isEveryRead?: boolean;
}

type ChallengeDeclaration = Pick<Challenge, 'name' | 'title' | 'workloads' | 'requests' | 'check'> &
  Partial<Challenge>;

/** Completes a challenge. Unless it says otherwise, its first request writes, and its last one shows the result. */
export function challenge(declared: ChallengeDeclaration): Challenge {
  const { requests, nodes = 1 } = declared;
  const kinds = Object.keys(requests);
  const { write = kinds[0] ?? '', last = kinds.at(-1) ?? '' } = declared;
  const other = `${write} n${Math.min(1, nodes - 1)}`;
  return {
    nodes,
    write,
    last,
    course: { rate: 10, seconds: 20 },
    first: [`${write} n0`, `${write} n0, ${other}`, `${write} n0 + ${other}`],
    afterStart: `rest, ${write} n0`,
    plans: {},
    generator(_, random): Script {
      let count = 0;
      const fieldsOf = (f: string): Fields => requests[f]?.fields([], count++, [], 'n0') ?? {};
      const next = ({ ask }: Session, f = kinds[below(random, kinds.length)] ?? write): Promise<unknown> =>
        ask(f, fieldsOf(f));
      return last === write
        ? { next }
        : { next, final: ({ ask }) => ask(last, fieldsOf(last), { final: true }) };
    },
    review: () => ({}),
    strict: { name: 'strict check', warning: 'Maelstrom does not check this' },
    page: 'docs/course.md',
    ...declared,
  };
}

/** A whole run that has been checked. */
export interface Summary extends Pick<WholeRun, 'trace' | 'options' | 'messagesPerOperation'> {
  /** By the strict check. */
  readonly isValid: boolean;
}

/** Runs a node in virtual time. */
export type Simulate = (options: RunOptions, node: CreateNode) => Promise<Summary>;

export interface WholeRun {
  readonly trace: Trace;
  readonly options: RunOptions;
  /** The stage that the user has named, if any. */
  readonly stage: string | undefined;
  /** Messages between servers, per operation. */
  readonly messagesPerOperation: number;
  /** Whether the machine was too busy for times to mean much. */
  readonly isOverloaded: boolean;
}

/** An operation that a report points at. */
export interface Problem {
  readonly operation: Operation;
  /** One sentence. */
  readonly text: string;
  /** Whether a read only lags behind, as those of an eventually consistent program do. */
  readonly isStale?: boolean;
}

/** What a challenge says of a whole run. The terminal and the report show all of it, whatever the challenge. */
export interface Review {
  /** What a valid run has shown: `1000 values, and none was lost`. */
  readonly claim?: string;
  /** The same for the strict check. */
  readonly strictClaim?: string;
  /** The problems, where the violations of the checker are worded for small runs only. */
  readonly problems?: { readonly maelstrom: readonly string[]; readonly strict: readonly Problem[] };
  /** Why a pass proves less than it seems to, one clause each. */
  readonly remarks?: Readonly<Record<Check, readonly string[]>>;
  /** Why the run is invalid though no operation is wrong, and why only the strict check fails it. */
  readonly unmet?: Readonly<Partial<Record<Check, readonly string[]>>>;
  /** Why the run shows too little for a verdict, if it does. */
  readonly unknown?: string | undefined;
  /** Numbers for results.json. */
  readonly figures?: Readonly<Record<string, unknown>>;
  /** The figures that `compare` puts side by side, by name. */
  readonly headline?: Readonly<Record<string, string>>;
  readonly tables?: readonly Table[];
  /** What to change, the most important first. */
  readonly advice?: readonly Finding[];
  readonly spread?: Spread | undefined;
  readonly sums?: Sums;
}

/** The sums that Maelstrom accepts of final reads, and what these returned. */
export interface Sums {
  readonly acceptable: Ranges;
  readonly finalReads: readonly { readonly node: string; readonly value: number | null }[];
}

/** Figures for people. The first column names the rows; `head` names it and the other columns. */
export interface Table {
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly notes: readonly string[];
}

/** How one value reached the nodes. Times count from the request that brought it. */
export interface Spread {
  readonly value: number;
  readonly origin: string;
  /** The first arrival at each other node, in the order of time. */
  readonly hops: readonly Hop[];
  /** The hops that lead to the last node. */
  readonly way: readonly Hop[];
}

export interface Hop {
  readonly from: string;
  readonly to: string;
  /** How long the value had been at `from` when it was sent. */
  readonly waitedMs: number;
  readonly sentMs: number;
  readonly receivedMs: number;
}

export const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/** The `others` of a violation, from candidates that can be missing, repeated, or the operation itself. */
export const besides = (
  operation: Operation,
  ...candidates: readonly (Operation | undefined)[]
): Operation[] =>
  [...new Set(candidates)].filter((other): other is Operation => other !== undefined && other !== operation);

export const succeeded = (operations: readonly Operation[], f: string): readonly Operation[] =>
  operations.filter((operation) => operation.f === f && operation.outcome === 'ok');
