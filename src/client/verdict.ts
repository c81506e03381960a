/**
 * Decides what an answer proves about a batch.
 *
 * A batch is retried with the same idempotency key until an answer shows whether it has counted. That also holds after
 * a temporary refusal, because a delayed copy of the request could still count. A batch that has certainly not counted
 * is queued again, and may go to any server under a new key. That is the case if no connection was made, if the batch
 * has only reached a server that may not count it, or if its server has been removed from the cluster.
 *
 * A server applies a batch atomically, so one invalid increment makes it refuse the whole batch. The batch is then
 * split in halves, which are sent separately, until only the invalid calls fail. A proxy's 404 or 405 is not a refusal,
 * because it can replace the response to a batch that has counted. The calls reject with `unknown`.
 */
import type { Batch, Entry } from './batch.ts';
import { CounterError } from './counter-error.ts';
import { listFrom, membersOf } from './json.ts';

/** The result of one HTTP request. The member `is` says whether the server carried the request out. */
export type Answer = {
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;
  readonly json: unknown;
  readonly retryAfterMs: number;
} & (
  | { readonly is: 'done'; readonly error?: undefined }
  /**
   * The ways in which a request can fail:
   *
   * - `refused`: the server did not carry it out, and would reject a retry too. A proxy's 404 or 405 is also
   *   classified as `refused`, but `Attempts` treats the outcome of such a batch as unknown.
   * - `busy`: the server did not carry it out, but a retry may succeed.
   * - `unsent`: no connection was made.
   * - `open`: the outcome is unknown, so the server may have carried it out.
   */
  | { readonly is: 'refused' | 'busy' | 'unsent' | 'open'; readonly error: CounterError }
);

/** What happens to the calls of a batch after an answer. */
export type Verdict =
  /** The calls resolve with the values of their counters. */
  | { readonly kind: 'counted'; readonly values: readonly number[] }
  /** The calls have not counted. Each group becomes a new batch with a new idempotency key. */
  | { readonly kind: 'requeue'; readonly groups: readonly Entry[][] }
  /** The calls reject with the error. */
  | { readonly kind: 'reject'; readonly error: CounterError }
  /** The same request is sent again. If it is too late for that, the calls reject with the error. */
  | { readonly kind: 'retry'; readonly error: CounterError };

/**
 * How many retries of a batch may reach the wrong server behind a load balancer before the client gives up on the
 * batch.
 */
const MAX_MISSES = 8;
/** Remembers what the attempts to send one batch have shown. */
export class Attempts {
  readonly batch: Batch;
  /** Whether the outcome is in doubt: an attempt may have been counted, but its response was lost or inconclusive. */
  #isOpen = false;
  /** Whether an attempt may have reached a server that is allowed to count the batch. */
  #hasArrived = false;
  /** The number of attempts that reached the wrong server behind the address and failed with `other_server`. */
  #misses = 0;

  constructor(batch: Batch) {
    this.batch = batch;
  }

  /** Records the answer to the latest attempt, and returns what follows from all answers so far. */
  verdictOn(answer: Answer): Verdict {
    const { batch } = this;
    const { is, error } = answer;
    if (is === 'done') {
      const values = valuesFrom(answer.json);
      if (values.length === batch.entries.length && values.every(Number.isSafeInteger)) {
        return { kind: 'counted', values };
      }
    }
    if (is === 'open' || is === 'done') this.#isOpen = true;
    if (is === 'unsent') return this.#isOpen ? this.#retry(answer) : this.#requeue();
    if (error?.code === 'other_server') {
      this.#misses++;
      return this.#hasArrived ? this.#retry(answer) : this.#requeue();
    }
    this.#hasArrived = true;
    // A refusal is not final if an earlier attempt may have been counted, because a server can refuse a request
    // before it looks up the idempotency key. Only the errors in `CONFLICTS` come after that lookup.
    if (is === 'refused' && (!this.#isOpen || isOwnConflict(answer)))
      return this.#afterRefusal(answer, error);
    // A removed server checks for an earlier attempt of the batch before it answers `removed`, and never counts
    // anything again.
    return error?.code === 'removed' && !this.#isLost ? this.#requeue() : this.#retry(answer);
  }

  /**
   * Whether the batch may have been counted by one of several servers, and we cannot tell which. It is not safe to
   * retry such a batch, because a different server could count it again.
   */
  get #isLost(): boolean {
    return this.#isOpen && this.batch.idempotency.isForAnyServer;
  }

  #requeue(): Verdict {
    return { kind: 'requeue', groups: [this.batch.unsent()] };
  }

  #retry({ error }: Answer): Verdict {
    return {
      kind: this.#isLost || this.#misses > MAX_MISSES ? 'reject' : 'retry',
      error: error !== undefined && !this.#isOpen ? error : unknownOutcome(error),
    };
  }

  #afterRefusal(answer: Answer, error: CounterError): Verdict {
    const { batch } = this;
    if (mayBeErrorPage(answer)) {
      // There is no retry, because a proxy that blocks POST would make the calls wait for the whole idempotency window.
      const text = `a proxy answered with status ${answer.status}, so the increment may have been counted; check the proxy's routes and error pages`;
      return { kind: 'reject', error: new CounterError('unknown', text, { cause: error }) };
    }
    // This is how a server that does not support `once` rejects it.
    if (batch.isOnce && error.message.includes('unknown member'))
      return { kind: 'reject', error: cannotCountOnce() };
    const groups = SPLIT.has(answer.status) ? batch.halves() : [];
    return groups.length > 0 ? { kind: 'requeue', groups } : { kind: 'reject', error };
  }
}

const unknownOutcome = (cause: unknown): CounterError =>
  new CounterError('unknown', 'the increment may have been counted, and cannot be retried safely', { cause });

const cannotCountOnce = (): CounterError =>
  new CounterError('not_supported', 'the server does not support the option once; upgrade the server');

/**
 * A server sends these errors only after it has looked up the idempotency key, so they prove that no earlier attempt
 * counted. The status 409 alone proves nothing, because a gateway can answer a retry with a 409 of its own.
 */
const CONFLICTS: ReadonlySet<string> = new Set(['overflow', 'too_many_counters', 'too_many_nodes']);
const isOwnConflict = ({ status, error }: Answer): boolean =>
  status === 409 && CONFLICTS.has(error?.code ?? '');
/**
 * Whether a response is a 404 or 405 without the server's own error code. Such a response can hide a 502 for a request
 * that has counted: nginx sends 404 if its error page is missing, and 405 if it cannot serve that page for a POST.
 */
const mayBeErrorPage = ({ status, error }: Answer): boolean =>
  (status === 404 && error?.code !== 'not_found') || (status === 405 && error?.code !== 'method_not_allowed');
/**
 * The statuses after which a rejected batch is split and sent again, because a single counter or the batch's size may
 * be the cause.
 */
const SPLIT: ReadonlySet<number> = new Set([400, 403, 409, 413]);

/** Extracts each counter's new value from the response to a batch. A missing value becomes NaN. */
function valuesFrom(json: unknown): readonly number[] {
  const { results = [json] } = membersOf(json);
  return listFrom(results).map((result) => Number(membersOf(result)['new_value']));
}

/**
 * Whether `fetch` failed before it made a connection, so the server cannot have seen the request. Only Node.js reports
 * this.
 */
export const hadNoConnection = (error: unknown): boolean =>
  NO_CONNECTION.has(membersOf(membersOf(error)['cause'])['code']);

const NO_CONNECTION: ReadonlySet<unknown> = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'UND_ERR_CONNECT_TIMEOUT',
]);

/**
 * Classifies a failed response as a permanent refusal, a temporary refusal (`busy`), or an unknown outcome (`open`).
 * `code` is the error code in the body, or an empty string if the body has none.
 */
export function failureOf(status: number, code: string): 'refused' | 'busy' | 'open' {
  // With these two codes, the server says that it does not know the outcome, whichever status a proxy has passed on.
  if (status === 200 || code === 'unknown_outcome' || code === 'internal') return 'open';
  const isForNow = status >= 500 ? status !== 501 && status !== 505 : status === 408 || status === 429;
  if (!isForNow) return 'refused';
  // Only a 429, or the server's own refusal, shows that the request was not carried out. Any other error can come from a
  // proxy, which does not know the outcome. Some proxies send error codes too, so the mere presence of a code is no proof.
  const isOwn = status === 503 ? NOT_SERVING.has(code) : status === 408 && code === 'timeout';
  return isOwn || status === 429 ? 'busy' : 'open';
}

/** The errors with status 503 by which a server says that it has not carried out a request. */
const NOT_SERVING: ReadonlySet<string> = new Set([
  'no_space',
  'read_only',
  'removed',
  'starting',
  'too_many_watchers',
  'unavailable',
]);
