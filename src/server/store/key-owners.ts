/**
 * Builds the ids of idempotency records from keys and their owners, and tracks which owners have records.
 *
 * An owner stands for the token that sent a request. retries.ts explains how owners decide what a retry is.
 */
import type { ValidOwners } from './store.ts';

/** The owner of all requests that have no restricted token. */
export const SHARED_OWNER = '';

/** Returns the id of a record. Idempotency keys cannot contain a tab, so no caller can forge the id of another owner. */
export const idOf = (owner: string, key: string): string =>
  owner === SHARED_OWNER ? key : `${owner}\t${key}`;

/** Returns the idempotency key in the id of a record. */
export const keyIn = (id: string): string => id.slice(id.indexOf('\t') + 1);

/** Finds the owners that have records but no valid token, without a loop over the valid tokens for each request. */
export class KeyOwners {
  /** The time of each owner's latest record. */
  readonly #latestMs = new Map<string, number>();
  /** The valid owners at the last call of `removedSince`. */
  #valid: ValidOwners['owners'] = new Set();
  /** The owners in `#latestMs` that are not in `#valid`. */
  #removed = new Set<string>();

  /** Notes that there is a record with this id and time. */
  note(id: string, timeMs: number): void {
    const end = id.indexOf('\t');
    if (end === -1) return;
    const owner = id.slice(0, end);
    this.#latestMs.set(owner, Math.max(timeMs, this.#latestMs.get(owner) ?? timeMs));
    if (!this.#valid.has(owner)) this.#removed.add(owner);
  }

  /** Returns the owners that are not valid and have a record from `timeMs` or later. */
  removedSince(timeMs: number, { owners }: ValidOwners): string[] {
    if (owners !== this.#valid) {
      this.#valid = owners;
      this.#removed = new Set([...this.#latestMs.keys()].filter((owner) => !owners.has(owner)));
    }
    for (const owner of this.#removed) {
      const latestMs = this.#latestMs.get(owner);
      if (latestMs !== undefined && latestMs >= timeMs) continue;
      this.#latestMs.delete(owner);
      this.#removed.delete(owner);
    }
    return [...this.#removed];
  }
}
