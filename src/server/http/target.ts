/**
 * Reads the path, the query and the authority (host and port) of a request.
 *
 * The target in the request line can be a whole URL, as in requests to proxies. The authority of that URL then replaces
 * the Host header (RFC 9112, 3.2.2).
 */
import type { IncomingMessage } from 'node:http';
import { type Authority, parseAuthority } from '../../common/runtime/authority.ts';
import { ApiError } from '../store/api-error.ts';

export interface Target {
  /** The host and port, if the request line has a whole URL. Otherwise undefined. */
  readonly authority: string | undefined;
  readonly path: string;
  /** The text after the question mark. */
  readonly query: string;
}

const ABSOLUTE = /^https?:\/\/([^/?#]*)(.*)$/is;

const NOT_IN_TARGETS = /[\u0080-\uffff]/;

/** Splits the target of a request line, without decoding or checking it. */
export function targetFrom(url: string): Target {
  const [, authority, rest = url] = url.startsWith('/') ? [] : (ABSOLUTE.exec(url) ?? []);
  const question = rest.indexOf('?');
  const path = question === -1 ? rest : rest.slice(0, question);
  return {
    authority,
    path: path === '' && authority !== undefined ? '/' : path,
    query: question === -1 ? '' : rest.slice(question + 1),
  };
}

/**
 * Returns the host and port that a request is for, or undefined if it names none, as HTTP/1.0 permits. Throws an
 * ApiError if the request line or the Host header is invalid.
 */
export function authorityOf(request: IncomingMessage, target: Target): Authority | undefined {
  if (request.httpVersionMajor !== 1) {
    throw new ApiError('unsupported_version', 'the version of HTTP must be 1.1 or 1.0');
  }
  // Up to Node 20.15, the parser lets bytes beyond ASCII through.
  if (NOT_IN_TARGETS.test(request.url ?? '')) {
    throw new ApiError(
      'bad_request',
      'the URL of the request has characters that are not ASCII; percent-encode them',
    );
  }
  const { host } = request.headers;
  if (host === undefined && request.httpVersionMinor > 0) {
    throw new ApiError('bad_request', 'the header Host is missing');
  }
  // Node keeps the first of several Host headers, but a proxy may have routed the request by another one.
  if (countOf(request, 'host') > 1) throw new ApiError('bad_request', 'there is more than one header Host');
  const text = target.authority ?? host;
  if (text === undefined) return undefined;
  const authority = parseAuthority(text);
  if (authority === undefined || (authority.host === '' && target.authority !== undefined)) {
    throw new ApiError('bad_request', 'the host of the request is invalid');
  }
  return authority;
}

/** Counts the header lines with a name, which must be in lower case. */
export function countOf({ rawHeaders }: IncomingMessage, name: string): number {
  let count = 0;
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const other = rawHeaders[i] ?? '';
    if (other.length === name.length && other.toLowerCase() === name) count++;
  }
  return count;
}
