/**
 * Checks who may use a route: tokens, hosts and origins.
 *
 * Writing needs a token, if one is set; without one, only this machine may change the cluster. On a loopback host,
 * the server refuses names that could belong to somebody else. Pages of other origins may use it only if an operator
 * has allowed them.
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
import { type Grant, incrementsOf, type Permission, type Tokens } from './tokens.ts';

export interface Access {
  /** Writers must present one of these; undefined if anybody may write. */
  readonly tokens: Tokens | undefined;
  /** Whether readers must present a token too. */
  readonly isPrivate?: boolean;
  /** Whether anybody may register and remove peers without a token. */
  readonly isInsecure: boolean;
  /** The origins whose pages may use the server, or `*` for all. */
  readonly allowedOrigins: readonly string[];
  /**
   * Names that requests may use for the server, in lower case, besides those of this machine and IP addresses. If
   * there are none, a server that other machines reach accepts any name: it cannot know its own.
   */
  readonly allowedHosts: readonly string[];
  /** Whoever loads the badge of a view may increment counters whose keys begin with one of these. */
  readonly viewsPrefixes?: readonly string[];
  /** How many counters there can be. Views add counters only until there are half as many. */
  readonly maxCounters?: number;
  /** The host that the server listens on, in lower case. Requests may use it if it is a name. */
  readonly host: string;
}

/**
 * Throws an ApiError if a request uses a name that is not known to be this server's. An attacker can make the name of
 * a page resolve to this server, and a browser then treats the page as one of the server's own. `isReachable` says
 * whether other machines reach the server.
 */
export function checkHost(
  { allowedHosts, host: own }: Access,
  authority: Authority | undefined,
  isReachable: boolean,
): void {
  if (authority === undefined || (isReachable && allowedHosts.length === 0)) return;
  const { host } = authority;
  if (isLocalOrAddress(host) || allowedHosts.includes(host) || host === own) return;
  throw new ApiError('unknown_host', `this server is not known as '${host}'; see --allow-host`);
}

/**
 * The permission that requests to a route need if the server has tokens. `read`: none, unless the server is private, and the
 * handler checks it; `increment`: a restricted token suffices, and the handler checks it; `token`: the server's token;
 * `local`: the same, and a server without tokens accepts only requests from this machine.
 */
export type Needed = 'read' | 'increment' | 'token' | 'local';

/**
 * Checks a request's origin, token and address, in this order, or throws an ApiError. A token can be revoked while a request
 * arrives or its response goes on, so this returns a function for its present permissions, which throws likewise.
 */
export function admit(...request: Parameters<typeof check>): () => Grant {
  const [{ tokens }] = request;
  let grant = check(...request);
  let version = tokens?.version;
  return () => {
    if (version !== tokens?.version) [grant, version] = [check(...request), tokens?.version];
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
  if (needed === 'increment') return grantOf(access, request, query);
  if (grantOf(access, request) !== 'everything') {
    throw new ApiError('forbidden', 'this token only permits incrementing or reading some counters');
  }
  if (needed === 'local') checkLocal(access, request, authority);
  return 'everything';
}

/**
 * Returns the permissions of a request's token, which is in a header, or in the query if it is restricted: pictures and forms
 * have no headers. Throws an ApiError without a valid token.
 */
function grantOf({ tokens }: Access, { headers }: IncomingMessage, query = ''): Grant {
  if (tokens === undefined) return 'everything';
  const inHeader = bearerOf(headers);
  const presented = inHeader || tokenIn(query);
  const grant = tokens.grantOf(presented);
  if (grant === 'everything' && inHeader === '') {
    throw new ApiError(
      'unauthorized',
      'send this token in the header Authorization: Bearer TOKEN, because queries end up in logs',
    );
  }
  if (grant !== undefined) return grant;
  throw presented === '' ? tokenIsMissing() : new ApiError('unauthorized', 'the token is wrong');
}

const tokenIn = (query: string): string =>
  query.includes('token=') ? (new URLSearchParams(query).get('token') ?? '') : '';

const tokenIsMissing = (): ApiError =>
  new ApiError('unauthorized', 'this needs the header Authorization: Bearer TOKEN');

/** The permissions of a request to read. Without a token, a private server permits nothing but what views show. */
function readGrantOf(access: Access, request: IncomingMessage, query: string): Grant {
  if (!access.isPrivate) return 'everything';
  const isAnonymous = request.headers.authorization === undefined && tokenIn(query) === '';
  return isAnonymous ? NOTHING : grantOf(access, request, query);
}

const NOTHING: Grant = { owner: '', permissions: [] };

/** Throws an ApiError if a request may not read a counter. Call this before you look for the counter. */
export function checkRead(access: Access, grant: Grant, key: string): void {
  if (isViewed(access, key)) return;
  checkReader(grant, (permission) => permits(permission, key), `reading ${JSON.stringify(key)}`);
}

/** Whether anybody may count views on a counter. */
export const isViewed = ({ viewsPrefixes = [] }: Access, key: string): boolean =>
  viewsPrefixes.some((prefix) => key.startsWith(prefix));

/**
 * Returns what the URL of a badge needs at its end to show it to a browser that has sent a form with this query. Undefined
 * if the browser may not see it.
 */
export function badgeQuery(access: Access, grant: Grant, query: string, key: string): string | undefined {
  if (!access.isPrivate || isViewed(access, key)) return '';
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

function checkReader(grant: Grant, isFor: (permission: Permission) => boolean, what: string): void {
  if (grant === 'everything' || grant.permissions.some((each) => each.action === 'read' && isFor(each)))
    return;
  if (grant === NOTHING) throw tokenIsMissing();
  throw new ApiError('forbidden', `this token does not permit ${what}`);
}

/**
 * The most that a request can add to any counter that its token permits. Undefined without a valid token: clients of all
 * versions can ask for this.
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
 * Returns the increments, each with the most that the token may add to its counter. Throws an ApiError for a counter that
 * it may not increment, even by a known visitor: the response shows a value also where nothing is added.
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

/**
 * Without a token, throws an ApiError for a request that does not come from this machine, or that a page in a browser
 * on this machine may have sent.
 */
function checkLocal(access: Access, { socket }: IncomingMessage, authority: Authority | undefined): void {
  if (access.tokens !== undefined || access.isInsecure) return;
  if (isLoopback(socket.remoteAddress ?? '')) return checkHost(access, authority, false);
  throw new ApiError(
    'not_local',
    'without a token, this is accepted from the same machine only; see --token-file',
  );
}

/** Whether pages of an origin may read the server's responses. */
const isAllowed = ({ allowedOrigins }: Access, origin: string): boolean =>
  allowedOrigins.includes('*') || allowedOrigins.includes(origin.toLowerCase());

/**
 * Throws an ApiError if a request comes from a page of an origin that is not allowed. A browser sends a simple POST
 * for any page and only withholds the response, which is too late: the counter has been incremented. The browser's
 * own header about the site is the best evidence, because neither pages nor proxies change it.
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
    throw new ApiError('foreign_origin', `pages of ${origin} may not use this server; see --allow-origin`);
  }
}

/**
 * Resolves the page that a form redirects to. Only pages of this server and of allowed origins are permitted, or
 * anybody could misuse the server to redirect people anywhere. Throws an ApiError.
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
    // Two slashes would start the name of another server.
    return pathname.replace(/^\/+/, '/') + search + hash;
  }
  throw new ApiError('foreign_origin', `return_to may not lead to ${origin}; see --allow-origin`);
}

/** Headers that let pages of allowed origins read the response. */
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
