/**
 * Parses and compares the host and port of a URL.
 *
 * An authority is a host with an optional port, as in the Host header. Parsing normalizes it: names are lowercased and
 * lose a trailing dot, and IPv6 addresses get their short form. Nothing here does a DNS lookup.
 */
import { isIP } from 'node:net';

export interface Authority {
  /** A name or an IP address, without brackets. Empty if the authority names none. */
  readonly host: string;
  /** Undefined for the default port of the scheme. */
  readonly port: number | undefined;
}

/** RFC 3986, 3.2: an address in brackets, or a name of unreserved characters, sub-delimiters and percent signs. */
const AUTHORITY = /^(?:\[([^\]]+)\]|([\w.~!$&'()*+,;=%-]*))(?::(\d{0,5}))?$/;
const DEFAULT_PORTS: ReadonlyMap<string, number> = new Map([
  ['http', 80],
  ['https', 443],
]);

/** Parses `host` or `host:port`. Returns undefined for anything else, including `user@host`. */
export function parseAuthority(text: string): Authority | undefined {
  const match = AUTHORITY.exec(text);
  if (match === null) return undefined;
  const [, bracketed, name = '', digits = ''] = match;
  const port = digits === '' ? undefined : Number(digits);
  if (port !== undefined && port > 65_535) return undefined;
  if (bracketed === undefined) return { host: name.toLowerCase().replace(/\.$/, ''), port };
  return isIP(bracketed) === 6 ? { host: shortIpv6(bracketed), port } : undefined;
}

/**
 * Returns the short form of an IPv6 address. An address with a zone (`%eth0`) is only lowercased, because `URL` rejects
 * it.
 */
const shortIpv6 = (ip: string): string =>
  ip.includes('%') ? ip.toLowerCase() : new URL(`http://[${ip}]`).hostname.slice(1, -1);

/**
 * Whether a host is `localhost`, a subdomain of it, or an IP address. These are safe from DNS rebinding, in which an
 * attacker points a domain at this server so that the browser treats the attacker's page and this server as one origin.
 */
export const isLocalOrAddress = (host: string): boolean =>
  // Test for localhost first, because `isIP` is slow when it is given a name.
  LOCALHOST.test(host) || isIP(host) !== 0;

const LOCALHOST = /^(?:[\w-]+\.)*localhost$/;

/**
 * Whether an Origin header names the same host and port as the request's Host header. The scheme is not compared,
 * because a proxy may have terminated TLS.
 */
export function isOriginOf(origin: string, { host, port }: Authority): boolean {
  const [, scheme = '', text = ''] = /^(https?):\/\/(.+)$/i.exec(origin) ?? [];
  const other = parseAuthority(text);
  const defaultPort = DEFAULT_PORTS.get(scheme.toLowerCase());
  return other?.host === host && host !== '' && (other.port ?? defaultPort) === (port ?? defaultPort);
}
