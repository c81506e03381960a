/**
 * Runs the steps that a server on etcd must complete before it accepts increments.
 *
 * The server reads the log, switches it to the current format, claims a slot, copies any data from the old layout, and
 * writes its limits to the log. Reads only need the first step, which is also the only one that works while etcd is full.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { ApiError } from '../api-error.ts';
import type { StoreLimits } from '../store.ts';
import type { Connection } from './endpoints.ts';
import { FORMAT, type Limits, limitsFrom } from './entry.ts';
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

/** The delay before a failed step is retried. */
const RETRY_MS = 200;

export class Preparation {
  /** The reason why the current step cannot complete yet, or undefined if nothing is blocking it. */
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

  /**
   * The limits in effect: this server's own limits while it still has to write them to the log, and afterward the
   * log's.
   */
  get limits(): Limits {
    return this.#needsLimits ? limitsFrom(this.#options.limits) : this.#log.state.limits;
  }

  /**
   * Runs all steps, and resolves when they are done or `stop` is called. Once the log has been read, calls `onWait`
   * whenever a step has to wait.
   */
  async run(onWait: () => void): Promise<void> {
    await this.#until(() => this.#log.catchUp());
    if (this.#log.state.needsSwitch) await this.#until(() => this.#switchWhenAlone(), onWait);
    await this.#slots.claim((why) => {
      this.obstacle = why;
      onWait();
    });
    await this.#updateLog(onWait);
    this.isComplete = this.#status !== 'stopped';
  }

  /** Runs the upgrade again, or writes the limits again. Both can be necessary after etcd was restored. */
  async repeat(need: 'upgrade' | 'limits'): Promise<void> {
    this.#needsLimits ||= need === 'limits';
    if (this.#status !== 'idle') return;
    this.#status = 'running';
    await this.#updateLog();
  }

  stop(): void {
    this.#status = 'stopped';
  }

  /**
   * Switches the log to the current format, unless a server of an earlier release holds a slot. The switch would stop
   * that server for good. Resolves with a message for the operator if it has to wait.
   *
   * A new server only claims its slot after this step, so every slot that is held before the switch is an old server's.
   */
  async #switchWhenAlone(): Promise<string | undefined> {
    const held = (await this.#slots.list()).filter(({ heldBy }) => heldBy !== undefined);
    await this.#log.catchUp();
    if (!this.#log.state.needsSwitch) return undefined;
    if (held.length > 0) {
      const names = held.map(({ slot }) => slot).join(', ');
      return `servers of an earlier version hold slots (${names}), and cannot share the log with this one: stop them (see GET /slots). Unless you mean to upgrade, stop this server instead, because it switches the log for good as soon as no slot is held`;
    }
    await this.#switchFormat();
    return undefined;
  }

  /**
   * Switches the log by appending an entry in the current format. The type of that entry does not matter, so the server
   * appends its limits, which it has to write anyway.
   */
  async #switchFormat(): Promise<void> {
    await this.#appendLimits();
    this.#options.info(
      `switched the log in etcd to format ${FORMAT}, which versions before 5.0.0 cannot read`,
    );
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

  /**
   * Retries a step until it succeeds. A step that has to wait either rejects, or resolves with a message that says why.
   */
  async #until(step: () => Promise<string | void>, onWait?: () => void): Promise<void> {
    const { clock, warn } = this.#options;
    const isStopped = (): boolean => this.#status === 'stopped';
    for (let lastWarning = ''; !isStopped(); await pause(clock, RETRY_MS)) {
      const why = await step().catch(refusalFrom);
      this.obstacle = typeof why === 'string' ? unavailable(why) : (why ?? undefined);
      if (why === undefined || isStopped()) return;
      const text =
        typeof why === 'string' ? why : `the log in etcd is not ready, trying again: ${why.message}`;
      if (text !== lastWarning) warn(text);
      lastWarning = text;
      onWait?.();
    }
  }

  async #setLimits(): Promise<void> {
    // etcd has been restored to a time before the switch. Do not wait for the slots, which new servers may hold.
    if (this.#log.state.needsSwitch) await this.#switchFormat();
    const areStored = isDeepStrictEqual(limitsFrom(this.#options.limits), this.#log.state.limits);
    if (this.#needsLimits && !areStored) await this.#appendLimits();
    this.#needsLimits = false;
  }

  /** Appends this server's limits to the log, and warns if they replace other limits that a server has set. */
  async #appendLimits(): Promise<void> {
    const limits = limitsFrom(this.#options.limits);
    const { limits: before, needsSwitch } = this.#log.state;
    await this.#log.append({ type: 'limits', limits });
    const isFirst = isDeepStrictEqual(before, limitsFrom({}));
    // The current format comes with a higher default for `--max-visitors`, so nearly every switch raises that limit.
    const expected = needsSwitch
      ? { ...before, maxVisitors: Math.max(before.maxVisitors, limits.maxVisitors) }
      : before;
    const changed = changedFlags(expected, limits);
    if (isFirst || changed.length === 0) return;
    const exception = changed.includes('--count-views')
      ? ', except that each server still admits views by its own --count-views'
      : '';
    this.#options.warn(
      `this server has changed ${changed.join(', ')} for all servers of this store${exception}; give them all the same settings`,
    );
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

const changedFlags = (before: Limits, after: Limits): string[] =>
  FLAGS.filter(([name]) => !isDeepStrictEqual(before[name], after[name])).map(([, flag]) => flag);

/** Converts an EtcdError into an ApiError, and returns an ApiError unchanged. Any other error is thrown again. */
function refusalFrom(error: unknown): ApiError {
  const refusal = asApiError(error);
  if (refusal instanceof ApiError) return refusal;
  throw error;
}
