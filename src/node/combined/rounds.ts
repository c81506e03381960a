/**
 * Serves requests in rounds: those that arrive meanwhile share the next.
 */
import { type Clock, pause } from '../../common/runtime/clock.ts';

/** How long to wait between rounds while requests wait, as a share of the last round's duration. */
const GATHER_SHARE = 1 / 16;
export const MAX_GATHER_MS = 10;

interface RoundsOptions {
  readonly clock: Clock;
  /** Whether requests wait for a round. */
  readonly isNeeded: () => boolean;
  /** Resolves when the next round can begin. */
  readonly serve: () => Promise<void>;
  /** Whether rounds take no time. There is then nothing to gather. */
  readonly areImmediate: boolean;
}

export class Rounds {
  readonly #options: RoundsOptions;
  #isRunning = false;

  constructor(options: RoundsOptions) {
    this.#options = options;
  }

  /** Begins a round, unless one is under way. */
  wake(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    void this.#run();
  }

  async #run(): Promise<void> {
    const { clock, isNeeded, serve } = this.#options;
    while (isNeeded()) {
      const startedMs = clock.nowMs();
      await serve();
      const gatherMs = this.#gatherMs(clock.nowMs() - startedMs);
      if (gatherMs >= 1 && isNeeded()) await pause(clock, gatherMs);
    }
    this.#isRunning = false;
  }

  /**
   * How long to wait before the next round. The clients whose requests the last one completed are about to send more,
   * and if the next round began at once, these would just miss it and wait for all of it.
   */
  #gatherMs(lastRoundMs: number): number {
    return this.#options.areImmediate ? 0 : Math.min(lastRoundMs * GATHER_SHARE, MAX_GATHER_MS);
  }
}
