/**
 * Logs the refusals that a proxy can cause for every increment of a site, because the sender of a beacon or a view never
 * sees the response. A stranger can cause these refusals too, so each kind is logged at most once an hour.
 *
 * A warning quotes nothing from the request. Even the name of a parameter can hold a token or a visitor, for example if
 * the sender has percent-encoded the whole query.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import { atMostHourly, type Log } from '../../common/runtime/log.ts';
import { ApiError } from '../store/api-error.ts';
import { UnknownParameterError } from './query.ts';

export class RefusalWarnings {
  readonly #warnOfParameter: Log;
  readonly #warnOfProxy: Log;

  constructor(clock: Clock, warn: Log) {
    this.#warnOfParameter = atMostHourly(clock, warn);
    this.#warnOfProxy = atMostHourly(clock, warn);
  }

  /** Takes the error with which a request has failed, and logs it if it is such a refusal. */
  note(error: unknown): void {
    if (error instanceof UnknownParameterError) {
      this.#warnOfParameter(
        'increments are being refused: the query has an unknown parameter, which the response names',
      );
    } else if (error instanceof ApiError && error.code === 'not_local') {
      this.#warnOfProxy(`requests are being refused: ${error.message}`);
    }
  }
}
