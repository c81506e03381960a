/**
 * Looks up the permissions of tokens, which can be replaced while the server runs.
 *
 * The server's own tokens permit everything. Restricted tokens permit incrementing some counters, by some amount, or reading
 * some.
 */
import { createHmac, hash } from 'node:crypto';

/** Permits incrementing or reading a counter, or those whose keys begin with a prefix. */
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
  /** Stands for the token in what is stored: the same on every server, and after its permissions change. */
  readonly owner: string;
  /** It permits what any of these does. */
  readonly permissions: readonly Permission[];
}

/** 96 bits. */
const OWNER_CHARS = 16;

export interface TokenList {
  /** These permit everything. */
  readonly full: readonly string[];
  /** A token that occurs several times has all these permissions. */
  readonly restricted?: readonly RestrictedToken[];
}

export class Tokens {
  /** Grows whenever the tokens are replaced. */
  version = 0;
  #secret = '';
  #grants: ReadonlyMap<string, Grant> = new Map();
  /** What each owner may increment, or might when its token was revoked. */
  readonly #scopes = new Map<string, string>();

  constructor(list: TokenList) {
    this.use(list);
  }

  /** Replaces all tokens. */
  use({ full, restricted = [] }: TokenList): void {
    this.#secret = full.join();
    const grants = new Map<string, RestrictedGrant>();
    for (const { token, ...permission } of restricted) {
      const digest = this.#digest(token);
      const owner = hash('sha256', token, 'base64url').slice(0, OWNER_CHARS);
      grants.set(digest, { owner, permissions: [...(grants.get(digest)?.permissions ?? []), permission] });
    }
    for (const grant of grants.values()) this.#scopes.set(grant.owner, scopeOf(grant));
    this.#grants = new Map<string, Grant>([
      ...grants,
      ...full.map((token) => [this.#digest(token), 'everything'] as const),
    ]);
    this.version++;
  }

  /** The permissions of a token; undefined if it is unknown. */
  grantOf(token: string): Grant | undefined {
    return this.#grants.get(this.#digest(token));
  }

  /**
   * Returns a function that says whether an owner is known to be another caller than the one with this grant. A token that
   * replaces another is for the same counters. Undefined if the server has never had a restricted token.
   */
  rivalsOf(grant: Grant): ((owner: string) => boolean) | undefined {
    if (this.#scopes.size === 0) return undefined;
    const own = grant === 'everything' ? undefined : this.#scopes.get(grant.owner);
    return (owner) => this.#scopes.has(owner) && this.#scopes.get(owner) !== own;
  }

  /**
   * Only this server can compute these digests, so the time of a look-up does not reveal how close a wrong token is.
   */
  #digest(token: string): string {
    return createHmac('sha256', this.#secret).update(token).digest('base64');
  }
}

export const incrementsOf = ({ permissions }: RestrictedGrant): readonly Permission[] =>
  permissions.filter(({ action }) => action === 'increment');

/** The counters that a token may increment, as a text. */
const scopeOf = (grant: RestrictedGrant): string =>
  incrementsOf(grant)
    .map(({ keyOrPrefix, isPrefix }) => `${isPrefix ? 'prefix' : 'key'} ${keyOrPrefix}`)
    .toSorted()
    .join('\n');
