/** Checks the health of servers while calls wait for them. An idle client sends no health checks. */
import type { Endpoint } from './endpoint.ts';
import type { Pool } from './pool.ts';

/** How long calls with `once` wait for the first server to answer a health check, before they fail over. */
const FIRST_SERVER_MS = 2000;
/** Replaces `FIRST_SERVER_MS` while the first server keeps hanging, so that it does not slow down every like as much. */
const SILENT_FIRST_SERVER_MS = 250;

/** Called with the server and the result after each check, and without arguments when a backoff has ended. */
type OnChange = (checked?: Endpoint, hasPassed?: boolean) => void;

export class HealthChecks {
  readonly #pool: Pool;
  readonly #finished: AbortSignal;
  readonly #onChange: OnChange;
  /** When the earliest backoff ends for which a timer is running. */
  #backoffEndMs = Infinity;

  constructor(pool: Pool, finished: AbortSignal, onChange: OnChange) {
    this.#pool = pool;
    this.#finished = finished;
    this.#onChange = onChange;
  }

  /** Checks each of the servers that is ready or whose backoff has ended, and sets a timer for the others. */
  checkDue(endpoints: readonly Endpoint[]): void {
    const nowMs = this.#pool.platform.nowMs();
    let endMs = Infinity;
    for (const endpoint of endpoints) {
      if (endpoint.isBeingChecked) continue;
      if (endpoint.isReady || endpoint.retryAtMs <= nowMs) void this.#check(endpoint);
      else endMs = Math.min(endMs, endpoint.retryAtMs);
    }
    if (endMs >= this.#backoffEndMs) return;
    this.#backoffEndMs = endMs;
    void this.#pool.sleep(endMs - nowMs, this.#finished).then(() => {
      if (this.#backoffEndMs === endMs) this.#backoffEndMs = Infinity;
      this.#onChange();
    });
  }

  /**
   * Checks the first server at once, even during its backoff or another check. Resolves when that check has ended, or
   * when the server has taken too long.
   */
  checkFirst(): Promise<void> {
    const { first, platform } = this.#pool;
    const waitMs = first.isSilent ? SILENT_FIRST_SERVER_MS : FIRST_SERVER_MS;
    return new Promise((resolve) => {
      const cancel = platform.after(waitMs, () => {
        first.isSilent = !first.isReady;
        resolve();
      });
      // One check outlasts the wait, so that the client finds a server that is merely slow. Further checks end with the
      // wait, so that they do not pile up at a server that hangs.
      void this.#check(first, first.isBeingChecked ? waitMs : undefined).then(() => {
        cancel();
        resolve();
      });
    });
  }

  async #check(endpoint: Endpoint, timeoutMs?: number): Promise<void> {
    const hasPassed = await endpoint.check(this.#finished, timeoutMs);
    this.#onChange(endpoint, hasPassed);
  }
}
