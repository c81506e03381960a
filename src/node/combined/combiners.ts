/**
 * Chooses the combiner that a node asks, and how long it waits.
 *
 * The first nodes of the cluster are combiners. All nodes prefer the first, then the second, and so on. A node waits
 * only for nodes before itself, so no two ever wait for each other. Combiners only save messages: a node that gets no
 * answer goes to the store itself.
 */
import type { Clock } from '../../common/runtime/clock.ts';

const MAX_COMBINERS = 3;
/** How long a node that did not answer is skipped. Between one second and eight, the value hardly matters. */
const SILENCE_MS = 2000;

/** Asks one node. Resolves with whether that node alone changes the vector, and rejects if it does not answer. */
export type Ask = (nodeId: string) => Promise<boolean>;

export class Combiners {
  readonly #isCombiner: boolean;
  /** All combiners but this node. */
  readonly #others: readonly Combiner[];
  /** The combiners before this node. */
  readonly #earlier: readonly Combiner[];

  constructor(nodeId: string, nodeIds: readonly string[], clock: Clock) {
    const timeout = new AdaptiveTimeout();
    const index = nodeIds.indexOf(nodeId);
    this.#isCombiner = index < MAX_COMBINERS;
    this.#others = nodeIds
      .slice(0, MAX_COMBINERS)
      .filter((other) => other !== nodeId)
      .map((other) => new Combiner(other, timeout, clock));
    this.#earlier = this.#others.slice(0, index);
  }

  /** Whether a combiner saves messages for reads alone. */
  get areUsefulForReads(): boolean {
    return this.#earlier[0]?.isAlone === true && !this.#earlier[0].isSilent;
  }

  /** Whether any combiner before this node is not silent. */
  get areAvailable(): boolean {
    return this.#earlier.some((combiner) => !combiner.isSilent);
  }

  /**
   * Asks all combiners, for requests whose swaps others have overtaken. Resolves when this node should try again
   * itself: once the first combiner has answered or is silent, or at once if this node is a combiner, since others
   * wait for it.
   */
  async askAll(ask: Ask): Promise<void> {
    const asked = this.#others.filter(({ isAwaited }) => !isAwaited).map((combiner) => combiner.ask(ask));
    if (!this.#isCombiner) await asked[0];
  }

  /** Asks the first combiner that is not silent. Resolves with whether it answers in time; a later answer counts as well. */
  async ask(ask: Ask): Promise<boolean> {
    for (const combiner of this.#earlier) {
      if (!combiner.isSilent) return combiner.ask(ask);
      if (combiner.isDue) void combiner.ask(ask);
    }
    return false;
  }
}

class Combiner {
  readonly #nodeId: string;
  readonly #timeout: AdaptiveTimeout;
  readonly #clock: Clock;
  #isAlone = true;
  #isSilent = false;
  /** When a silent combiner is asked again, beside another one. */
  #dueMs = 0;

  constructor(nodeId: string, timeout: AdaptiveTimeout, clock: Clock) {
    this.#nodeId = nodeId;
    this.#timeout = timeout;
    this.#clock = clock;
  }

  /** Whether nobody else changed the vector when it last answered. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  /** Whether it did not answer in time when it was last asked. */
  get isSilent(): boolean {
    return this.#isSilent;
  }

  /** Whether it has been silent, and is being asked again. */
  get isAwaited(): boolean {
    return this.#isSilent && this.#dueMs === Infinity;
  }

  get isDue(): boolean {
    return this.#clock.nowMs() >= this.#dueMs;
  }

  /** Resolves with whether there is an answer in time. */
  ask(ask: Ask): Promise<boolean> {
    const startedMs = this.#clock.nowMs();
    const timeoutMs = this.#timeout.ms;
    this.#dueMs = Infinity;
    return new Promise((resolve) => {
      let isInTime = true;
      const miss = (): void => {
        if (!isInTime) return;
        isInTime = false;
        this.#isSilent = true;
        this.#dueMs = this.#clock.nowMs() + SILENCE_MS;
        resolve(false);
      };
      const timer = this.#clock.after(timeoutMs, miss);
      ask(this.#nodeId).then((isAlone) => {
        timer.cancel();
        isInTime = false;
        this.#isSilent = false;
        this.#isAlone = isAlone;
        // An answer that took very long, because its node was paused, says little of the next.
        this.#timeout.measure(Math.min(this.#clock.nowMs() - startedMs, 2 * timeoutMs));
        resolve(true);
      }, miss);
    });
  }
}

/** The timeout before the first answer. */
const FIRST_TIMEOUT_MS = 500;
const MIN_TIMEOUT_MS = 20;
/** Clients wait for a few seconds at most, and the store needs some of that time. */
const MAX_TIMEOUT_MS = 600;

/**
 * Learns how long to wait for an answer: a little longer than usual, as TCP waits for acknowledgements (RFC 6298).
 */
class AdaptiveTimeout {
  #meanMs: number | undefined;
  /** How far answers stray from the mean. */
  #deviationMs = 0;

  get ms(): number {
    if (this.#meanMs === undefined) return FIRST_TIMEOUT_MS;
    return Math.min(MAX_TIMEOUT_MS, Math.max(MIN_TIMEOUT_MS, this.#meanMs + 4 * this.#deviationMs));
  }

  measure(answerMs: number): void {
    if (this.#meanMs === undefined) {
      this.#meanMs = answerMs;
      this.#deviationMs = answerMs / 2;
    } else {
      this.#deviationMs += (Math.abs(answerMs - this.#meanMs) - this.#deviationMs) / 4;
      this.#meanMs += (answerMs - this.#meanMs) / 8;
    }
  }
}
