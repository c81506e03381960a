/**
 * Declares what one challenge of the course is about: what clients ask, in which small runs, and what is wrong.
 *
 * Everything else is common: nodes, network, stores, faults, lockstep, the search for the smallest run, and its story.
 */
import type { Message } from '../../common/message.ts';
import type { Found, Remedies } from '../causes/causes.ts';
import type { Cluster } from '../run/plan.ts';
import type { Operation, Trace } from '../run/trace.ts';

/**
 * What a program is held to, the most important first. Only `required` fails it, unless `--check strict` is given.
 *   required: what Maelstrom demands with the course's command line;
 *   clients: the same with two clients at one node, where the course has only one;
 *   strict: more than Maelstrom checks, such as every read of a counter;
 *   faults: right answers after faults that Maelstrom never injects.
 */
export const LEVELS = ['required', 'clients', 'strict', 'faults'] as const;
export type Level = (typeof LEVELS)[number];

/** A small plan. In a list, the first plan shows all that its shrinks show; they are played only if it fails. */
export type PlanWithShrinks = string | readonly [whole: string, ...shrinks: readonly string[]];

/** One message of another plan is lost or late. Each becomes a plan of its own. */
export interface Variation {
  readonly f: 'lose' | 'delay';
  readonly plan: string;
  readonly isHit: (message: Message) => boolean;
  /** How many such messages are tried, the first ones (default 4). */
  readonly hits?: number;
}

/** An operation whose answer is wrong. */
export interface Violation {
  readonly operation: Operation;
  /** One sentence. */
  readonly problem: string;
  readonly cause?: Found | undefined;
  /** Whether it would stay however long the cluster settled. */
  readonly isPermanent?: boolean;
  /** Whether the answers contradict each other, so that nobody has to see it twice. */
  readonly isContradiction?: boolean;
}

export interface Challenge extends Cluster {
  /** As at fly.io/dist-sys: `3b`. */
  readonly name: string;
  /** The names of stages that differ from this one only in speed, which small runs do not show. */
  readonly others?: readonly string[];
  /** What the nodes do: `broadcast among five nodes`. */
  readonly title: string;
  /** Whether the course has several clients for each node. */
  readonly hasManyClients?: boolean;
  /** Whether every request has to succeed, also while nodes cannot reach each other. */
  readonly isAvailable?: boolean;
  /** The simplest plans. Most wrong programs fail one of these. */
  readonly first: readonly string[];
  /** The plan for programs that have only answered with errors: nodes may need time to start, and keys in the store. */
  readonly afterStart: string;
  readonly plans: Readonly<Partial<Record<Level, readonly PlanWithShrinks[]>>>;
  readonly variations?: Readonly<Partial<Record<Level, readonly Variation[]>>>;
  /**
   * The heading of warnings, if the level `strict` is about what Maelstrom overlooks. The plans of that level then end with final
   * reads as well.
   */
  readonly overlooked?: string;
  /** The checker: returns the first violation in a trace. */
  readonly check: (trace: Trace, level: Level) => Violation | undefined;
  /** What to change, for the causes that only this challenge has. docs/course.md has a section for each. */
  readonly remedies?: Remedies;
}
