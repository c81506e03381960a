/**
 * Logs the refusals that a proxy can cause for every increment of a site, because the sender of a beacon or a view never
 * sees the response. A stranger can cause these refusals too, so each kind is logged at most once an hour.
 *
 * A warning quotes nothing from the request. Even the name of a parameter can hold a token or a visitor, for example if
 * the sender has percent-encoded the whole query.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import type { Log } from '../../common/runtime/log.ts';
import { ApiError, type ErrorCode } from '../store/api-error.ts';
import { UnknownParameterError } from './query.ts';

const INTERVAL_MS = 3_600_000;

export class RefusalWarnings {
  readonly #clock: Clock;
  readonly #warn: Log;
  /** The time of the last warning for each error code. */
  readonly #warnedMs = new Map<ErrorCode, number>();

  constructor(clock: Clock, warn: Log) {
    this.#clock = clock;
    this.#warn = warn;
  }

  /** Takes the error with which a request has failed, and logs it if it is such a refusal. */
  note(error: unknown): void {
    if (error instanceof UnknownParameterError) {
      this.#log(error.code, 'increments', 'the query has an unknown parameter, which the response names');
    } else if (error instanceof ApiError && error.code === 'not_local') {
      this.#log(error.code, 'requests', error.message);
    }
  }

  #log(code: ErrorCode, what: string, why: string): void {
    const nowMs = this.#clock.nowMs();
    if (nowMs - (this.#warnedMs.get(code) ?? -Infinity) < INTERVAL_MS) return;
    this.#warnedMs.set(code, nowMs);
    this.#warn(`${what} are being refused: ${why}. This warning appears at most once an hour`);
  }
}
