/**
 * Prepares a server on etcd for counting.
 *
 * It reads the log, claims a slot, takes over what earlier versions have stored, and sets the limits. Only the first step
 * is needed for reads, and only that works while etcd is full.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { ApiError } from '../api-error.ts';
import type { StoreLimits } from '../store.ts';
import type { Connection } from './endpoints.ts';
import { type Limits, limitsFrom } from './entry.ts';
import { asApiError, unavailable } from './errors.ts';
import type { SharedLog } from './shared-log.ts';
import type { Slots } from './slots.ts';
import { upgrade } from './upgrade.ts';

interface PreparationOptions extends Connection {
  readonly limits: StoreLimits;
  readonly clock: Clock;
  readonly info: Log;
  readonly warn: Log;
}

/** How often a step is tried again. */
const RETRY_MS = 200;

export class Preparation {
  /** What the present step waits for, if it has had to. */
  obstacle: ApiError | undefined;
  /** Whether all steps have been done once. */
  isComplete = false;
  readonly #options: PreparationOptions;
  readonly #log: SharedLog;
  readonly #slots: Slots;
  #needsLimits = true;
  #status: 'running' | 'idle' | 'stopped' = 'running';

  constructor(options: PreparationOptions, log: SharedLog, slots: Slots) {
    this.#options = options;
    this.#log = log;
    this.#slots = slots;
  }

  /** Those of the log, or those that this server is about to set. */
  get limits(): Limits {
    return this.#needsLimits ? limitsFrom(this.#options.limits) : this.#log.state.limits;
  }

  /** Resolves when all steps are done, or it is stopped. Calls `onWait` whenever a step after the first has to wait. */
  async run(onWait: () => void): Promise<void> {
    await this.#until(() => this.#log.catchUp());
    await this.#slots.claim((why) => {
      this.obstacle = why;
      onWait();
    });
    await this.#updateLog(onWait);
    this.isComplete = this.#status !== 'stopped';
  }

  /** Repeats the steps that an earlier version, or a restore of etcd, has undone. */
  async repeat(need: 'upgrade' | 'limits'): Promise<void> {
    this.#needsLimits ||= need === 'limits';
    if (this.#status !== 'idle') return;
    this.#status = 'running';
    await this.#updateLog();
  }

  stop(): void {
    this.#status = 'stopped';
  }

  async #updateLog(onWait?: () => void): Promise<void> {
    const info = (progress: string): void => {
      this.obstacle = undefined;
      this.#options.info(progress);
    };
    await this.#until(async () => {
      const obstacle = await upgrade(this.#options, this.#log, { info, warn: this.#options.warn });
      if (obstacle === undefined) await this.#setLimits();
      return obstacle;
    }, onWait);
    if (this.#status === 'running') this.#status = 'idle';
  }

  /** Tries a step until it succeeds. A step can resolve with why it has to wait. */
  async #until(step: () => Promise<string | void>, onWait?: () => void): Promise<void> {
    const { clock, warn } = this.#options;
    const isStopped = (): boolean => this.#status === 'stopped';
    for (let said = ''; !isStopped(); await pause(clock, RETRY_MS)) {
      const why = await step().catch(refusalFrom);
      this.obstacle = typeof why === 'string' ? unavailable(why) : (why ?? undefined);
      if (why === undefined || isStopped()) return;
      const text =
        typeof why === 'string' ? why : `the log in etcd is not ready, trying again: ${why.message}`;
      if (text !== said) warn(text);
      said = text;
      onWait?.();
    }
  }

  async #setLimits(): Promise<void> {
    const limits = limitsFrom(this.#options.limits);
    const before = this.#log.state.limits;
    if (this.#needsLimits && !isDeepStrictEqual(limits, before)) {
      await this.#log.append({ type: 'limits', limits });
      const changed = FLAGS.filter(([name]) => !isDeepStrictEqual(limits[name], before[name])).map(
        ([, flag]) => flag,
      );
      const isFirst = isDeepStrictEqual(before, limitsFrom({}));
      if (!isFirst)
        this.#options.warn(`this server's ${changed.join(', ')} now holds for all servers on this etcd`);
    }
    this.#needsLimits = false;
  }
}

const FLAGS: readonly (readonly [keyof Limits, string])[] = [
  ['maxCounters', '--max-counters'],
  ['maxNodes', '--max-nodes'],
  ['windowMs', '--idempotency-window-s'],
  ['maxIdempotencyRecords', '--max-idempotency-keys'],
  ['onceWindowMs', '--once-days'],
  ['maxVisitors', '--max-visitors'],
  ['viewsPrefixes', '--count-views'],
];

/** Throws any error but an ApiError or an EtcdError. */
function refusalFrom(error: unknown): ApiError {
  const refusal = asApiError(error);
  if (refusal instanceof ApiError) return refusal;
  throw error;
}
