/**
 * Logs in to an etcd that has users, and repeats the requests that needed the login.
 *
 * A login is expensive: etcd checks the password with bcrypt and then commits a Raft entry, so on a slow disk a login
 * can take longer than any other request. For that reason, a token is kept until a new one has arrived, and a login
 * continues in the background after the request that started it has timed out. Each endpoint has its own logins,
 * because a member that has no leader cannot log anybody in, and must not hold up the other members.
 */
import { type Clock, within } from '../../../common/runtime/clock.ts';
import { type Endpoint, type Etcd, EtcdError, isIndefinite } from './etcd.ts';

export interface LoginsOptions {
  readonly etcd: Etcd;
  /** How long to wait for an endpoint before trying the next. */
  readonly timeoutMs: number;
  readonly clock: Clock;
}

/** The maximum number of logins for one request. A new token can be invalid at once if etcd's users change again. */
const MAX_LOGINS = 3;
/** How long a login may continue in the background. */
const LOGIN_TIMEOUT_MS = 10_000;
/** Requests share an unfinished login for this long. After that, it may have been lost, so they start another one. */
const SHARED_MS = 1000;

export class Logins {
  readonly #options: LoginsOptions;
  /** The most recent login at each endpoint, until it finishes. */
  readonly #unfinished = new Map<Endpoint, { readonly done: Promise<void>; readonly startMs: number }>();

  constructor(options: LoginsOptions) {
    this.#options = options;
  }

  /**
   * Calls `request`, which must send one request to `endpoint`. If etcd asks for a login, logs in and calls `request`
   * again. Rejects with an EtcdError.
   */
  async send<T>(endpoint: Endpoint, request: () => Promise<T>): Promise<T> {
    for (let logins = 0; ; logins++) {
      try {
        return await request();
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        if (isIndefinite(error)) this.#renewToken(endpoint);
        if (error.code !== 'expired') throw error;
        if (logins === MAX_LOGINS) throw new EtcdError('unavailable', error.message);
        await this.#waitForLogin(endpoint);
      }
    }
  }

  /**
   * Fetches a new token in the background after a request got no answer, because the token may be the cause. A token
   * contains a Raft index, and etcd delays a request until it has reached that index. A restore resets the index, so
   * requests with an older token hang instead of being rejected.
   */
  #renewToken(endpoint: Endpoint): void {
    // If this login fails, the old token stays in use, and the next request reports what is wrong.
    if (this.#options.etcd.hasToken(endpoint)) this.#logIn(endpoint).catch(() => {});
  }

  async #waitForLogin(endpoint: Endpoint): Promise<void> {
    const { clock, timeoutMs } = this.#options;
    const loggedIn = this.#logIn(endpoint).then(() => true);
    if (!(await within(clock, timeoutMs, loggedIn, () => false)))
      throw new EtcdError('timeout', `${endpoint}: no response to the login within ${timeoutMs} ms`);
  }

  #logIn(endpoint: Endpoint): Promise<void> {
    const { etcd, clock, timeoutMs } = this.#options;
    const startMs = clock.nowMs();
    const latest = this.#unfinished.get(endpoint);
    if (latest !== undefined && startMs - latest.startMs < SHARED_MS) return latest.done;
    const done: Promise<void> = etcd.logIn(endpoint, Math.max(timeoutMs, LOGIN_TIMEOUT_MS)).finally(() => {
      if (this.#unfinished.get(endpoint)?.done === done) this.#unfinished.delete(endpoint);
    });
    this.#unfinished.set(endpoint, { done, startMs });
    return done;
  }
}
