/**
 * Looks up the permissions of tokens, which can be replaced while the server runs.
 *
 * The main tokens permit everything. A restricted token permits reading certain counters, or incrementing them by at
 * most a certain amount.
 */
import { createHmac, hash } from 'node:crypto';
import type { ValidOwners } from '../store/store.ts';

/** Permits incrementing or reading one counter, or all counters whose keys begin with a prefix. */
export interface Permission {
  readonly action: 'increment' | 'read';
  readonly keyOrPrefix: string;
  readonly isPrefix: boolean;
  /** The most that a request can add to a counter; 0 for reading. */
  readonly maxAmount: number;
}

export interface RestrictedToken extends Permission {
  readonly token: string;
}

/** What a token permits. */
export type Grant = 'everything' | RestrictedGrant;

export interface RestrictedGrant {
  /**
   * A hash of the token, which stands for the token in stored idempotency records. It is the same on every server, and does
   * not change with the token's permissions.
   */
  readonly owner: string;
  /** The token may do whatever one of these permissions allows. */
  readonly permissions: readonly Permission[];
}

/** 96 bits. */
const OWNER_CHARS = 16;

export interface TokenList {
  /** The main tokens, which permit everything. */
  readonly full: readonly string[];
  /** A token that occurs several times has all of those permissions. */
  readonly restricted?: readonly RestrictedToken[];
}

/** The valid owners of a server that has never had a restricted token. */
export const NO_OWNERS: ValidOwners = { owners: new Set(), lastRemovalMs: -Infinity };

export class Tokens {
  /** Grows whenever the tokens are replaced. */
  version = 0;
  /** The owners of the current restricted tokens. A store needs them to recognize a retry after a token was removed. */
  readonly validOwners = { ...NO_OWNERS };
  #secret = '';
  #grants: ReadonlyMap<string, Grant> = new Map();

  constructor(list: TokenList) {
    this.use(list, -Infinity);
  }

  /** Replaces all tokens. `nowMs` must come from the same clock as the store's. */
  use({ full, restricted = [] }: TokenList, nowMs: number): void {
    // The restricted tokens are included, because all main tokens can have been revoked.
    this.#secret = [...full, ...restricted.map(({ token }) => token)].join();
    const grants = new Map<string, RestrictedGrant>();
    for (const { token, ...permission } of restricted) {
      const digest = this.#digest(token);
      const owner = hash('sha256', token, 'base64url').slice(0, OWNER_CHARS);
      grants.set(digest, { owner, permissions: [...(grants.get(digest)?.permissions ?? []), permission] });
    }
    this.#grants = new Map<string, Grant>([
      ...grants,
      ...full.map((token) => [this.#digest(token), 'everything'] as const),
    ]);
    const owners = new Set(Array.from(grants.values(), ({ owner }) => owner));
    // The object is updated in place, so that a request which waits in the store does not take a new token for a removed one.
    const valid = this.validOwners;
    if ([...valid.owners].some((owner) => !owners.has(owner))) valid.lastRemovalMs = nowMs;
    valid.owners = owners;
    this.version++;
  }

  /** Returns the permissions of a token, or undefined if the token is unknown. */
  grantOf(token: string): Grant | undefined {
    return this.#grants.get(this.#digest(token));
  }

  /**
   * Hashes a token with a secret. Only this server can compute the result, so the duration of a lookup does not reveal how
   * close a wrong token is to a valid one.
   */
  #digest(token: string): string {
    return createHmac('sha256', this.#secret).update(token).digest('base64');
  }
}

export const incrementsOf = ({ permissions }: RestrictedGrant): readonly Permission[] =>
  permissions.filter(({ action }) => action === 'increment');
