/**
 * Defines the interface that each challenge of the course implements: which requests clients send, which runs are
 * tried, and which answers are wrong.
 *
 * Everything else is shared by all challenges: the nodes, the network, the stores, the faults, the search for the
 * smallest failing run, and the output. To add a challenge, call `challenge` as echo.ts does, and list the result in
 * course.ts.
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
 * The levels of requirements, from most to least important. A problem at the level `required` fails the program.
 * Problems at the other levels are warnings, unless `--check strict` is given.
 * - `required`: what Maelstrom checks with the course's command line;
 * - `clients`: the same, but with more clients or a higher rate than the course uses;
 * - `strict`: properties that Maelstrom does not check, such as the result of every read of a counter;
 * - `faults`: correct answers after faults that Maelstrom never injects.
 */
export const LEVELS = ['required', 'clients', 'strict', 'faults'] as const;
export type Level = (typeof LEVELS)[number];

/**
 * The two checks that each give a run of `test` a verdict. `--check` selects the one that decides the exit status.
 * `maelstrom` requires what Maelstrom does. `strict` also requires that nodes follow the protocol and pass the level
 * `strict`.
 */
export const checks = ['maelstrom', 'strict'] as const;
export type Check = (typeof checks)[number];

/**
 * A template for further plans. For each message in a run of `plan` that `isHit` selects, `explain` tries the same plan
 * with that one message lost or delayed.
 */
export interface Variation {
  readonly f: 'lose' | 'delay';
  readonly plan: string;
  readonly isHit: (message: Message) => boolean;
}

/** A client operation with a wrong result, as reported by the checker of a challenge. */
export interface Violation {
  readonly operation: Operation;
  /**
   * The other operations that this one contradicts, without duplicates. Examples are the send that got the same offset,
   * and the transaction whose uncommitted write was read.
   */
  readonly others?: readonly Operation[];
  /** The kind of violation, such as `lost`, `poll-skip` or `G1a`. Maelstrom's name is used where it has one. */
  readonly anomaly: Anomaly;
  /** A sentence that says what is wrong with the result, with the values of this run. */
  readonly problem: string;
  /**
   * Looks for the cause by tracing the messages between servers. It is not called for long runs that have such
   * messages, where it would be slow and unreliable.
   */
  readonly why?: () => Finding | undefined;
  /**
   * Looks for a cause that the requests and replies of clients prove by themselves. Unlike `why`, it also works in long
   * runs. It is called if `why` cannot be used or finds nothing.
   */
  readonly whyFromReplies?: () => Finding | undefined;
  /** The key that the violation is about. If a reply covers many keys, the story shows only this one. */
  readonly key?: string;
  /** Whether the answer would still be wrong no matter how long the cluster was given to settle. */
  readonly isPermanent?: boolean;
  /**
   * Whether the replies alone prove the violation, regardless of timing, so that no second run is needed to confirm it.
   */
  readonly isContradiction?: boolean;
}

/** One stage of a challenge of the course, such as 3b. */
export interface Challenge extends Exercise {
  /** The name of the stage at fly.io/dist-sys, such as `3b`. */
  readonly name: string;
  /** The name of another stage that is checked in the same way. For example, 5c is an alias of 5b. */
  readonly alias?: string;
  /**
   * Whether the stage also has limits on messages and latency, as 3d and 3e do. Such a stage is only judged if the user
   * asks for it.
   */
  readonly hasLimits?: boolean;
  /** Returns an error message if the workbench cannot check a run with these options, and undefined if it can. */
  readonly refusal?: (options: RunOptions) => string | undefined;
  /**
   * Whether the options of a run are at least as demanding as this stage. A run belongs to the highest stage of its
   * workload for which this is true. The default is true.
   */
  readonly isAskedBy?: (options: RunOptions) => boolean;
  /**
   * The words that follow the program's name when it returns wrong answers, such as `counts wrong`. The default is
   * `fails challenge N`.
   */
  readonly wrong?: string;
  /** A short description of the stage, such as `broadcast among five nodes`. */
  readonly title: string;
  /** Whether every request must succeed, even during a network partition. */
  readonly isAvailable?: boolean;
  /** The name of the request that changes the state of a node, such as `add` or `send`. */
  readonly write: string;
  /** The simplest plans, which `explain` tries first. Most incorrect programs already fail one of them. */
  readonly first: readonly string[];
  /** One of the required `plans` that a program without timers can hardly pass. For such a program, it runs second. */
  readonly needsTimer?: string;
  /**
   * The plan that is tried if a program has answered only with errors so far. It starts with a long pause, because some
   * programs need time to elect a leader or to create their keys.
   */
  readonly afterStart: string;
  /**
   * The plans that are tried instead of `afterStart` if only some requests of a kind got errors, which may have hidden
   * a wrong answer. Unlike `afterStart`, they do not fail a program for its errors.
   */
  readonly afterErrors?: readonly string[];
  /** Additional small plans for each level. They target mistakes that generated runs find slowly or not at all. */
  readonly plans: Readonly<Partial<Record<Level, readonly string[]>>>;
  readonly variations?: Readonly<Partial<Record<Level, readonly Variation[]>>>;
  readonly strict: StrictLevel;
  /**
   * Checks the answers in a trace of any size, and yields the violations, with the easiest to understand first. It must
   * run in roughly linear time.
   */
  readonly check: (trace: Trace, level: Level) => Iterable<Violation>;
  /**
   * Looks for the cause of a final request that got no answer. `explain` reports such a request in place of the
   * violations that follow from it, so their causes would otherwise not be named.
   */
  readonly whyFinalUnanswered?: (trace: Trace) => Finding[];
  /** Computes the statistics, tables and advice for a run of `test`. */
  readonly review: (run: WholeRun) => Review;
  /** Looks for inefficiencies in a run of `test`, such as unnecessary messages. */
  readonly wasteIn?: (run: Summary, simulate: Simulate) => Promise<Finding[]>;
  /**
   * Formats a request for a story, such as `send message 101 to key 1`. If `key` is given and the request covers many
   * keys, only that key is shown. The default is the name of the request, followed by the values of its fields.
   */
  readonly describeRequest?: (f: string, fields: Fields, key: string | undefined) => string;
  /** The page of the manual whose remedies are used if a cause appears on both pages. */
  readonly page: Page;
}

/** Describes what a challenge checks at the level `strict`, which goes beyond Maelstrom's check. */
interface StrictLevel {
  /** The label of the strict verdict in the output of `test`, such as `every read`. */
  readonly name: string;
  /** The words with which `explain` introduces a warning at this level. */
  readonly warning: string;
  /** Whether the level checks every read instead of the final state. If so, its plans do not need final reads. */
  readonly isEveryRead?: boolean;
}

type ChallengeDeclaration = Pick<Challenge, 'name' | 'title' | 'workloads' | 'requests' | 'check'> &
  Partial<Challenge>;

/**
 * Creates a challenge, with defaults for the optional fields. By default, the first entry of `requests` is the request
 * that writes, and the last entry is the one that every node gets at the end of a run.
 */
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

/** The parts of a checked run that are needed to compare its efficiency with that of another run. */
export interface Summary extends Pick<WholeRun, 'trace' | 'options' | 'messagesPerOperation'> {
  /** Whether the run passed the strict check. */
  readonly isValid: boolean;
}

/** Simulates a cluster of the given node in virtual time, and resolves with the checked run. */
export type Simulate = (options: RunOptions, node: CreateNode) => Promise<Summary>;

/** A complete run with a generated workload, as `test` performs it. */
export interface WholeRun {
  readonly trace: Trace;
  readonly options: RunOptions;
  /** The stage that the user selected with `--challenge`, if any. */
  readonly stage: string | undefined;
  /** Messages between servers, per operation. */
  readonly messagesPerOperation: number;
  /** Whether the machine was so busy that the measured times are unreliable. */
  readonly isOverloaded: boolean;
}

/** A problem with one client operation, which the report highlights. */
export interface Problem {
  readonly operation: Operation;
  /** A sentence that says what is wrong with the operation. */
  readonly text: string;
  /** Whether the problem is only a stale read, which is normal for an eventually consistent program. */
  readonly isStale?: boolean;
}

/**
 * The challenge-specific analysis of a run of `test`. The terminal output and the report display it in the same way for
 * every challenge.
 */
export interface Review {
  /** The summary that is printed if Maelstrom's check passes, such as `1000 values, and none was lost`. */
  readonly claim?: string;
  /** The summary that is printed if the strict check passes. */
  readonly strictClaim?: string;
  /**
   * The problems that each check found. If this is absent, they are derived from the violations that `Challenge.check`
   * yields. The counter sets it because its violations are worded for small runs.
   */
  readonly problems?: { readonly maelstrom: readonly string[]; readonly strict: readonly Problem[] };
  /** Caveats for each check that weaken a pass, such as `no read was answered`. */
  readonly remarks?: Readonly<Record<Check, readonly string[]>>;
  /**
   * Reasons why the run fails although no single operation is wrong, such as a missed limit. Those under `maelstrom`
   * fail both checks, and those under `strict` fail only the strict check.
   */
  readonly unmet?: Readonly<Partial<Record<Check, readonly string[]>>>;
  /** If the run contains too little for a verdict, the reason why. */
  readonly unknown?: string | undefined;
  /** Challenge-specific measurements, which are written to results.json. */
  readonly figures?: Readonly<Record<string, unknown>>;
  /** The formatted figures that the `compare` command prints for each program, keyed by their label. */
  readonly headline?: Readonly<Record<string, string>>;
  readonly tables?: readonly Table[];
  /** Suggestions for improving the program, with the most important first. */
  readonly advice?: readonly Finding[];
  readonly spread?: Spread | undefined;
  readonly sums?: Sums;
}

/**
 * For a counter: the sums that Maelstrom accepts from a final read, and the value that each final read returned. A
 * value of null means that the read failed.
 */
export interface Sums {
  readonly acceptable: Ranges;
  readonly finalReads: readonly { readonly node: string; readonly value: number | null }[];
}

/**
 * A table for the terminal and the report. `head` has the title of each column, and the first cell of each row is its
 * label.
 */
export interface Table {
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly notes: readonly string[];
}

/**
 * How one broadcast value spread through the cluster. Times are relative to the client request that introduced the
 * value.
 */
export interface Spread {
  readonly value: number;
  readonly origin: string;
  /** The hops by which the value first reached each of the other nodes, in chronological order. */
  readonly hops: readonly Hop[];
  /** The path from `origin` to the node that received the value last. */
  readonly path: readonly Hop[];
}

export interface Hop {
  readonly from: string;
  readonly to: string;
  /** How long the value waited at the node `from` before that node sent it on. */
  readonly waitedMs: number;
  readonly sentMs: number;
  readonly receivedMs: number;
}

export const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/**
 * Builds the `others` list of a violation: returns the candidates without undefined entries, duplicates and `operation`
 * itself.
 */
export const besides = (
  operation: Operation,
  ...candidates: readonly (Operation | undefined)[]
): Operation[] =>
  [...new Set(candidates)].filter((other): other is Operation => other !== undefined && other !== operation);

export const succeeded = (operations: readonly Operation[], f: string): readonly Operation[] =>
  operations.filter((operation) => operation.f === f && operation.outcome === 'ok');
