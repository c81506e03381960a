/**
 * Names and tracks the owners of idempotency keys.
 *
 * A record is stored under its idempotency key and an owner, which stands for the token. So a page's public token can
 * neither take nor probe the keys of a shop. Whether a request is a retry does not depend on the owner: a token that may
 * send the same request with the same key may also learn its answer.
 */

/** The owner of the tokens that permit everything, and of all keys that versions without owners have stored. */
export const SHARED_OWNER = '';

/** No key has a tab, so nobody can write that of another owner. */
export const idOf = (owner: string, key: string): string =>
  owner === SHARED_OWNER ? key : `${owner}\t${key}`;

export const keyIn = (id: string): string => id.slice(id.indexOf('\t') + 1);

/** The owners that can have records. */
export class KeyOwners {
  /** When each last stored one. */
  readonly #lastMs = new Map<string, number>();

  note(id: string, timeMs: number): void {
    const end = id.indexOf('\t');
    if (end === -1) return;
    const owner = id.slice(0, end);
    this.#lastMs.set(owner, Math.max(timeMs, this.#lastMs.get(owner) ?? 0));
  }

  /** The shared owner, and those that have stored a record since a time. Forgets the others. */
  since(timeMs: number): string[] {
    for (const [owner, lastMs] of this.#lastMs) if (lastMs < timeMs) this.#lastMs.delete(owner);
    return [SHARED_OWNER, ...this.#lastMs.keys()];
  }
}
