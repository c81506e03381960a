/**
 * Access control: checks a request's token, `Host` header and origin.
 *
 * If the server has a token, writing requires a token, and without `--public` so does reading. A server with neither a
 * token nor `--insecure` refuses what a proxy has forwarded, and only clients on this machine may change its cluster or
 * download a backup. A server on a loopback address refuses unknown host names, to prevent DNS rebinding. Web pages of
 * other origins may only use the server if `--allow-origin` lists them.
 */
import type { IncomingMessage } from 'node:http';
import { isLoopback } from '../cluster/address.ts';
import {
  type Authority,
  isLocalOrAddress,
  isOriginOf,
  parseAuthority,
} from '../../common/runtime/authority.ts';
import { ApiError } from '../store/api-error.ts';
import type { Increment } from '../store/store.ts';
import { isViewed } from '../store/visitors.ts';
import { type Grant, incrementsOf, type Permission, type Tokens } from './tokens.ts';

export interface Access {
  /** The tokens that the server accepts, or undefined if anybody may read and write. */
  readonly tokens: Tokens | undefined;
  /** Whether `--public` is set, so that readers need no token although the server has one. */
  readonly isPublic?: boolean;
  /** Whether `--insecure` is set, so that proxies and other machines may use a server without a token. */
  readonly isInsecure: boolean;
  /** The origins whose pages may use the server, or `*` for all. */
  readonly allowedOrigins: readonly string[];
  /**
   * The host names from `--allow-host`, in lowercase. Localhost and IP addresses are always accepted. If the list is
   * empty and the server is reachable from other machines, every name is accepted, because the server cannot know its
   * public names.
   */
  readonly allowedHosts: readonly string[];
  /** Whether messages between peers are signed, with a cluster key or with the token that stands in for one. */
  readonly hasClusterKey?: boolean;
  /** The key prefixes from `--count-views`. Anybody may increment these counters by loading `/views/KEY.svg`. */
  readonly viewsPrefixes?: readonly string[];
  /** The value of `--max-counters`. Views stop creating new counters when half of this limit is used. */
  readonly maxCounters?: number;
  /** The value of `--host`, in lowercase. If it is a name, it is also accepted in the `Host` header. */
  readonly host: string;
}

/**
 * Throws an ApiError if the request's host name is not one of this server's. This prevents DNS rebinding, in which an
 * attacker points their own domain at this server, so that browsers treat the attacker's page as same-origin.
 * `isReachable` is true if the server listens on an address that other machines can reach.
 */
export function checkHost(
  { allowedHosts, host: own }: Access,
  authority: Authority | undefined,
  isReachable: boolean,
): void {
  if (authority === undefined || (isReachable && allowedHosts.length === 0)) return;
  const { host } = authority;
  if (isLocalOrAddress(host) || allowedHosts.includes(host) || host === own) return;
  throw new ApiError('unknown_host', `this server does not accept the host name '${host}'; see --allow-host`);
}

/**
 * The level of access that a route requires, if the server has a token:
 *
 * - `read`: any token, unless the server is public. The handler checks which counters the token may read.
 * - `read-all`: a token that may read all counters, unless the server is public.
 * - `increment`: any token. The handler checks which counters a restricted token may increment.
 * - `token`: an unrestricted token.
 * - `local`: an unrestricted token. If the server has none, the request must come from this machine.
 */
export type Needed = 'read' | 'read-all' | 'increment' | 'token' | 'local';

/**
 * Checks a request's origin, token and address, in this order, and throws an ApiError if one is not permitted. Returns
 * a function that gives the token's current permissions. A token can be revoked during a long request or response, so
 * that function repeats the checks if the tokens have been reloaded, and can throw too.
 */
export function admit(...request: Parameters<typeof check>): () => Grant {
  const [{ tokens }] = request;
  let grant = check(...request);
  let version = tokens?.version;
  return () => {
    if (version !== tokens?.version) {
      grant = check(...request);
      version = tokens?.version;
    }
    return grant;
  };
}

function check(
  access: Access,
  needed: Needed | undefined,
  request: IncomingMessage,
  authority: Authority | undefined,
  query: string,
): Grant {
  if (request.method === 'POST') checkOrigin(access, request, authority);
  if (needed === undefined) return 'everything';
  if (needed === 'read') return readGrantOf(access, request, query);
  if (needed === 'read-all') {
    const grant = readGrantOf(access, request, query);
    checkReadAll(grant, '');
    return grant;
  }
  if (needed === 'increment') return grantOf(access, request, query);
  if (grantOf(access, request) !== 'everything') {
    throw new ApiError(
      'forbidden',
      'this request requires the main token; a restricted token only permits incrementing or reading some counters',
    );
  }
  if (needed === 'local') checkLocal(access, request);
  return 'everything';
}

/**
 * Returns the permissions of a request's token, or throws an ApiError if the token is missing or invalid. A restricted
 * token may be in the query instead of the `Authorization` header, because images and forms cannot set headers.
 */
function grantOf({ tokens }: Access, { headers }: IncomingMessage, query = ''): Grant {
  if (tokens === undefined) return 'everything';
  const inHeader = bearerOf(headers);
  const presented = inHeader || tokenIn(query);
  const grant = tokens.grantOf(presented);
  if (grant === 'everything' && inHeader === '') {
    throw new ApiError(
      'unauthorized',
      'the main token is not accepted in the query, because URLs end up in logs: send it in the header Authorization: Bearer TOKEN',
      { token: 'invalid' },
    );
  }
  if (grant !== undefined) return grant;
  if (presented === '') throw new ApiError('unauthorized', TOKEN_IS_MISSING);
  throw new ApiError('unauthorized', 'the token is wrong', { token: 'invalid' });
}

const tokenIn = (query: string): string =>
  query.includes('token=') ? (new URLSearchParams(query).get('token') ?? '') : '';

const TOKEN_IS_MISSING = 'this request requires the header Authorization: Bearer TOKEN';

const isPrivate = ({ tokens, isPublic = false }: Access): boolean => tokens !== undefined && !isPublic;

/**
 * Returns what a request may read. That is everything, unless the server is private. On a private server, a request
 * without a token gets no permissions, but `checkRead` still lets it read the counters under `--count-views`.
 */
function readGrantOf(access: Access, request: IncomingMessage, query: string): Grant {
  if (!isPrivate(access)) return 'everything';
  const isAnonymous = bearerOf(request.headers) === '' && tokenIn(query) === '';
  return isAnonymous ? NOTHING : grantOf(access, request, query);
}

const NOTHING: Grant = { owner: '', permissions: [] };

/**
 * Throws an ApiError if a request may not read the counter. Call this before the lookup, so that nothing is revealed.
 */
export function checkRead(access: Access, grant: Grant, key: string): void {
  if (isViewed(access, key)) return;
  checkReader(grant, (permission) => permits(permission, key), `reading ${JSON.stringify(key)}`);
}

/**
 * Returns the query string for redirecting a submitted form to the counter's badge: `''` if the badge is public, or
 * `?token=…` if the token in the form's `query` may read the counter. Returns undefined if the browser may not see it.
 */
export function badgeQuery(access: Access, grant: Grant, query: string, key: string): string | undefined {
  if (!isPrivate(access) || isViewed(access, key)) return '';
  const token = tokenIn(query);
  const canRead =
    grant !== 'everything' && grant.permissions.some((each) => each.action === 'read' && permits(each, key));
  return token !== '' && canRead ? `?${new URLSearchParams({ token }).toString()}` : undefined;
}

/** Throws an ApiError if a request may not read all counters whose keys begin with a prefix. */
export function checkReadAll(grant: Grant, prefix: string): void {
  const name = prefix === '' ? 'everything' : `all keys that begin with ${JSON.stringify(prefix)}`;
  checkReader(grant, (permission) => permission.isPrefix && permits(permission, prefix), `reading ${name}`);
}

/** Whether a request would be admitted to a route with the access level `read-all`, such as `/metrics`. */
export function mayReadAll(access: Access, request: IncomingMessage, query: string): boolean {
  try {
    checkNotForwarded(access, request);
    checkReadAll(readGrantOf(access, request, query), '');
    return true;
  } catch (error) {
    if (error instanceof ApiError) return false;
    throw error;
  }
}

function checkReader(grant: Grant, isFor: (permission: Permission) => boolean, what: string): void {
  if (grant === 'everything' || grant.permissions.some((each) => each.action === 'read' && isFor(each)))
    return;
  if (grant === NOTHING) {
    throw new ApiError(
      'unauthorized',
      `${TOKEN_IS_MISSING} or a restricted token in ?token=, unless the server is started with --public`,
    );
  }
  throw new ApiError('forbidden', `this token does not permit ${what}; see --tokens-file and --public`);
}

/**
 * Returns the largest amount that the request's token may add to every counter that it can increment, which is the
 * lowest of its limits. `/health` reports this, so that clients can size their batches. Returns undefined, instead of
 * throwing, if there is no valid token, because `/health` does not require one.
 */
export function maxAmountOf({ tokens }: Access, { headers }: IncomingMessage): number | undefined {
  const grant = tokens?.grantOf(bearerOf(headers));
  if (grant === undefined) return undefined;
  const limits = grant === 'everything' ? [] : incrementsOf(grant).map(({ maxAmount }) => maxAmount);
  return Math.min(Number.MAX_SAFE_INTEGER, ...limits);
}

const bearerOf = ({ authorization = '' }: IncomingMessage['headers']): string =>
  /^bearer +(.*)$/i.exec(authorization)?.[1] ?? '';

/**
 * Returns the increments with `maxAmount` set to the token's limit for each counter, which the store then enforces.
 * Throws an ApiError if the token may not increment one of the counters. That includes an increment with `once` that
 * would add nothing, because the response would still reveal the counter's value.
 */
export function withMaxAmounts(grant: Grant, increments: readonly Increment[]): readonly Increment[] {
  if (grant === 'everything') return increments;
  const permissions = incrementsOf(grant);
  return increments.map((one) => {
    const limits = permissions.filter((each) => permits(each, one.key)).map(({ maxAmount }) => maxAmount);
    if (limits.length === 0) {
      throw new ApiError('forbidden', `this token does not permit incrementing ${JSON.stringify(one.key)}`);
    }
    const maxAmount = Math.max(...limits);
    return maxAmount < Number.MAX_SAFE_INTEGER ? { ...one, maxAmount } : one;
  });
}

const permits = ({ keyOrPrefix, isPrefix }: Permission, key: string): boolean =>
  isPrefix ? key.startsWith(keyOrPrefix) : key === keyOrPrefix;

/** Whether a server is only meant for its own machine, because nothing else protects it. */
const isLocalOnly = ({ tokens, isInsecure }: Access): boolean => tokens === undefined && !isInsecure;

/** Protects the administrative routes of a server that has no token. Throws an ApiError for a request from elsewhere. */
function checkLocal(access: Access, { socket }: IncomingMessage): void {
  if (!isLocalOnly(access) || isLoopback(socket.remoteAddress ?? '')) return;
  throw new ApiError(
    'not_local',
    'this server has no token, so it only accepts this request from its own machine; see --token-file',
  );
}

/**
 * Throws an ApiError if a server without a token gets a request that a proxy has forwarded. A proxy on this machine
 * connects from a loopback address, so only its headers show that the caller can be anybody. No other header counts,
 * because the proxies of development servers add some, such as `X-Forwarded-Host`, to local requests.
 */
export function checkNotForwarded(access: Access, { headers }: IncomingMessage): void {
  const isForwarded = headers.forwarded !== undefined || headers['x-forwarded-for'] !== undefined;
  if (!isForwarded || !isLocalOnly(access)) return;
  throw new ApiError(
    'not_local',
    'this server has no token, so it refuses requests that a proxy has forwarded: start it with --token-file, or with --insecure to let anybody change its counters',
  );
}

/** Whether pages of an origin may read the server's responses. */
const isAllowed = ({ allowedOrigins }: Access, origin: string): boolean =>
  allowedOrigins.includes('*') || allowedOrigins.includes(origin.toLowerCase());

/**
 * Throws an ApiError if a request comes from a web page whose origin is not allowed. CORS alone is not enough: a
 * browser sends a simple POST from any page and only hides the response, so the counter would already be incremented.
 * `Sec-Fetch-Site` is preferred to comparing `Origin` with `Host`, because neither pages nor proxies change it.
 */
export function checkOrigin(
  access: Access,
  { headers }: IncomingMessage,
  authority: Authority | undefined,
): void {
  const { origin = 'null', 'sec-fetch-site': site } = headers;
  if (site === 'same-origin') return;
  if (site !== 'same-site' && site !== 'cross-site') {
    if (headers.origin === undefined) return;
    if (authority !== undefined && isOriginOf(origin, authority)) return;
  }
  if (!isAllowed(access, origin)) {
    throw new ApiError('foreign_origin', `pages from ${origin} may not use this server; see --allow-origin`);
  }
}

/**
 * Validates the `return_to` URL of a form, and returns the location to redirect to, or undefined if there is no URL. To
 * prevent an open redirect, throws an ApiError unless the URL is on this server or on an allowed origin.
 */
export function returnUrl(
  { allowedOrigins }: Access,
  { headers: { host = '' } }: IncomingMessage,
  page: string | undefined,
): string | undefined {
  if (page === undefined) return undefined;
  const url = URL.canParse(page, `http://${host}`) ? new URL(page, `http://${host}`) : undefined;
  if (url === undefined) throw new ApiError('invalid_body', 'return_to must be the URL of a page');
  const { origin, pathname, search, hash, protocol } = url;
  if (allowedOrigins.includes(origin) && /^https?:$/.test(protocol)) return url.href;
  const own = parseAuthority(host);
  if (own !== undefined && isOriginOf(origin, own)) {
    // Collapse leading slashes, because a browser reads `//name` as a URL on another host.
    return pathname.replace(/^\/+/, '/') + search + hash;
  }
  throw new ApiError('foreign_origin', `return_to may not redirect to ${origin}; see --allow-origin`);
}

/** Returns the CORS headers that let a page read the response, or no headers if its origin is not allowed. */
export function corsHeaders(access: Access, { headers }: IncomingMessage): Record<string, string> {
  const { origin } = headers;
  if (origin === undefined || !isAllowed(access, origin)) return {};
  return {
    'access-control-allow-origin': origin,
    'access-control-expose-headers': 'idempotency-scope, retry-after',
    vary: 'origin',
  };
}

/** Headers for the response to a browser's preflight request. */
export const preflightHeaders = (method: string): Record<string, string> => ({
  'access-control-allow-methods': method,
  'access-control-allow-headers':
    'authorization, content-type, idempotency-key, x-idempotency-key, last-event-id',
  'access-control-max-age': '600',
});
