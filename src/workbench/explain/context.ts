/** Declares the one object of settings that is passed through the search, from `explain` down to a single run. */
import type { Challenge, Check } from '../challenges/challenge.ts';
import type { Hosts, OnWait } from '../hosts/host.ts';
import type { PlannedExit } from '../run/planned-run.ts';
import type { Counterexample } from './counterexample.ts';
import type { Scheduler } from './scheduler.ts';

/** How long the nodes settle before the final reads, until the search has learned how long the program needs. */
export const SETTLE_MS = 1000;

/** A program, the challenge that it is judged by, and the state of the search. */
export interface Context extends Hosts {
  readonly challenge: Challenge;
  /** With `strict`, problems at all levels fail the program. By default, only those at the level `required` do. */
  readonly check?: Check;
  /** Aborting this signal ends the work early, which then rejects with `Interrupted`. */
  readonly stop?: AbortSignal | undefined;
  /** Called with a line of text for the user that says what the search is doing. */
  readonly onStatus?: (text: string) => void;
  /** Called whenever a node exits by itself, in any run. */
  readonly onExit?: (exit: PlannedExit) => void;
  /** Leaves out the search for causes. Tests use this to show that no verdict depends on a cause. */
  readonly skipsCauses?: boolean;

  // The search sets the remaining fields for each attempt.

  /** Coordinates the runs that are in progress at the same time. A single attempt does not need one. */
  readonly scheduler?: Scheduler;
  /** The time to settle that earlier plans needed. The default is `SETTLE_MS`. */
  readonly settleMs?: number;
  /** Whether the nodes kept sending each other messages forever in an earlier plan. */
  readonly wasEndless?: boolean;
  /** Whether those endless messages carried a client's write, in which case they pile up under load. */
  readonly wasForwardedForever?: boolean;
  /** Whether the nodes caught up with `seq-kv` in an earlier plan, by polling it while they settled. */
  readonly catchesUp?: boolean;
  /** Whether the program has needed longer to answer a request than a first run normally allows. */
  readonly answersSlowly?: boolean;
  /**
   * Set while a counterexample is being shrunk, and says what depends on the attempt. With `example`, only the example
   * that is shown depends on it, so the attempt needs less proof. With `verdict`, the problem has so far only occurred
   * with more clients than the course uses, which is a warning. If a smaller plan shows it with the course's clients, the
   * program fails, so the attempt needs the full proof.
   */
  readonly shrinksFor?: 'example' | 'verdict';
  /** Called when the attempt starts or stops waiting for timers, during which other attempts can use the CPU. */
  readonly onWait?: OnWait;
  /** Called with a problem that still has to be confirmed. */
  readonly onSuspected?: (found: Counterexample) => void;
}

/** Whether a problem at `level` fails the program, as opposed to producing a warning. */
export const decides = (level: string, check: Check | undefined): boolean =>
  check === 'strict' || level === 'required';
