/**
 * Chooses which combiner a node asks, and how long it waits for the reply.
 *
 * A combiner is a node that updates the shared totals on behalf of others. The first three nodes of the cluster are
 * combiners, and every node prefers the first, then the second, and so on. A node only waits for nodes that come before
 * it, so no two nodes ever wait for each other. Combiners only save messages: a node that gets no reply goes to the
 * store itself.
 */
import type { Clock } from '../../common/runtime/clock.ts';

const MAX_COMBINERS = 3;
/**
 * How long a combiner is skipped after it has failed to reply in time. Values from one to eight seconds work about
 * equally well.
 */
const SILENCE_MS = 2000;

/**
 * Sends requests to the combiner `nodeId`. Resolves with whether it is the only node that writes the shared totals.
 * Rejects if it does not reply.
 */
export type Ask = (nodeId: string) => Promise<boolean>;

export class Combiners {
  readonly #isCombiner: boolean;
  /** All combiners but this node. */
  readonly #others: readonly Combiner[];
  /**
   * The combiners that come before this node in the cluster's list of nodes. Only these are asked in normal operation.
   */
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

  /**
   * Whether it is worth sending reads to the first combiner even without any adds. That requires that it is responsive,
   * and that no other node writes the shared totals.
   */
  get areUsefulForReads(): boolean {
    return this.#earlier[0]?.isAlone === true && !this.#earlier[0].isSilent;
  }

  /**
   * Whether at least one of the combiners that come before this node replied in time when it was last asked, or has not
   * been asked yet.
   */
  get areAvailable(): boolean {
    return this.#earlier.some((combiner) => !combiner.isSilent);
  }

  /**
   * Sends requests to all other combiners. This is used when this node's compare-and-swap keeps losing to other nodes.
   * Resolves when this node should try the store again: when the first combiner has replied or timed out. If this node
   * is a combiner itself, it resolves at once, because other nodes are waiting for it.
   */
  async askAll(ask: Ask): Promise<void> {
    const asked = this.#others.filter(({ isAwaited }) => !isAwaited).map((combiner) => combiner.ask(ask));
    if (!this.#isCombiner) await asked[0];
  }

  /**
   * Sends requests to the first responsive combiner, and resolves with whether it replied in time. A later reply still
   * answers the requests. Unresponsive combiners are probed with the same requests when they are due.
   */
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
  /** The time at which an unresponsive combiner should be probed again. Infinity while a request to it is pending. */
  #dueMs = 0;

  constructor(nodeId: string, timeout: AdaptiveTimeout, clock: Clock) {
    this.#nodeId = nodeId;
    this.#timeout = timeout;
    this.#clock = clock;
  }

  /** Whether this combiner said in its latest reply that no other node writes the shared totals. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  /** Whether this combiner failed to reply in time when it was last asked. */
  get isSilent(): boolean {
    return this.#isSilent;
  }

  /** Whether this combiner is unresponsive, and a request that probes it again is already pending. */
  get isAwaited(): boolean {
    return this.#isSilent && this.#dueMs === Infinity;
  }

  get isDue(): boolean {
    return this.#clock.nowMs() >= this.#dueMs;
  }

  /** Sends requests to this combiner, and resolves with whether it replies before the timeout. */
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
        // Cap the sample. A very late reply, for example from a paused node, says little about how long the next will
        // take.
        this.#timeout.measure(Math.min(this.#clock.nowMs() - startedMs, 2 * timeoutMs));
        resolve(true);
      }, miss);
    });
  }
}

/** The timeout for a combiner's reply until a response time has been measured. */
const FIRST_TIMEOUT_MS = 500;
const MIN_TIMEOUT_MS = 20;
/**
 * The longest timeout for a combiner's reply. Clients wait only a few seconds, and time must remain to fall back to the
 * store.
 */
const MAX_TIMEOUT_MS = 600;

/**
 * Derives the timeout for a combiner's reply from recent response times, in the same way as TCP's retransmission timer
 * (RFC 6298).
 */
class AdaptiveTimeout {
  #meanMs: number | undefined;
  /** A moving average of how much response times differ from their mean. */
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
