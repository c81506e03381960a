/**
 * Parses, normalizes and formats addresses of servers.
 *
 * The member table holds only normalized addresses, so two spellings of one address are one member. Nothing here looks up names.
 */
import { type BlockList, isIP } from 'node:net';

/** `host:port`, with an IPv6 address in brackets. */
export type Address = string;

export interface HostAndPort {
  readonly host: string;
  readonly port: number;
}

const MAX_HOST_CHARS = 253;
const HOST_NAME = /^[a-z0-9_](?:[a-z0-9._-]*[a-z0-9_])?$/;

/** Splits `host:port` into its host and port. Returns undefined for any other text, such as a URL. */
export function parseAddress(text: string): HostAndPort | undefined {
  const [, bracketed, plain, digits = ''] = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text) ?? [];
  const port = Number(digits);
  if (digits === '' || port < 1 || port > 65_535) return undefined;
  if (bracketed !== undefined)
    return isIP(bracketed) === 6 ? { host: canonicalIpv6(bracketed), port } : undefined;
  const host = plain?.toLowerCase() ?? '';
  if (host.length > MAX_HOST_CHARS || !HOST_NAME.test(host)) return undefined;
  // Resolvers treat a name that ends in a number as an IPv4 address, even in unusual forms such as `0x7f.1` (WHATWG
  // URL, 3.5). Accept only the usual form, so that an address has one spelling.
  return /(?:^|\.)(?:\d+|0x[\da-f]*)$/.test(host) && isIP(host) !== 4 ? undefined : { host, port };
}

/** Writes an IPv6 address as in RFC 5952. Leaves one with a zone or an embedded IPv4 address unchanged. */
const canonicalIpv6 = (ip: string): string =>
  /[%.]/.test(ip) ? ip : new URL(`http://[${ip}]`).hostname.slice(1, -1);

export function formatAddress({ host, port }: HostAndPort): Address {
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(host)?.[1] ?? host;
  return mapped.includes(':') ? `[${mapped}]:${port}` : `${mapped}:${port}`;
}

/** Returns the address of a message's sender. `at` is its advertised address, or only its port on the source `host`. */
export const addressOf = ({ at }: { readonly at: Address | number }, host: string): Address =>
  typeof at === 'number' ? formatAddress({ host, port: at }) : at;

/** Returns the canonical spelling of an address; undefined if `text` is not an address. */
export function normalAddress(text: string): Address | undefined {
  const parsed = parseAddress(text.trim());
  return parsed === undefined ? undefined : formatAddress(parsed);
}

/** Whether `--peer-ranges` allows an IP address. If `ranges` is undefined, every address is allowed. */
export function isAllowed(ranges: BlockList | undefined, ip: string): boolean {
  return ranges === undefined || ranges.check(ip, isIP(ip) === 6 ? 'ipv6' : 'ipv4');
}

/** Whether a host is a loopback address, or `localhost`. Any other name, even `127.example.org`, can lead anywhere. */
export const isLoopback = (host: string): boolean =>
  /^(?:::ffff:)?127(?:\.\d+){3}$/i.test(host) || host === '::1' || host === 'localhost';
