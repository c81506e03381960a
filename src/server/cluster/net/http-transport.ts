/**
 * Sends requests to peers over HTTP, or over HTTPS if the server has a certificate.
 *
 * Addresses can come from other servers, so the transport limits what they can make it do. An address has only a host
 * and a port, the path is fixed, and redirects are not followed. With `--peer-ranges`, the transport connects only to
 * IP addresses in those ranges, which it checks after resolving a name.
 *
 * A name such as `localhost` often has an IPv6 and an IPv4 address, while its server listens on only one of them. So a
 * connection tries the name's first address, and then the first address of the other family, which is called the
 * fallback. Further addresses are not tried, because they usually belong to other servers.
 *
 * Node.js abandons the first address when it begins the fallback, so it must not do that while a slow link could still
 * succeed. A request on a new connection needs at least two round trips, and connecting is one of them. The first address
 * therefore gets half of the request's timeout.
 */
import dns from 'node:dns';
import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { type BlockList, type LookupFunction, type Socket, isIP } from 'node:net';
import { asError } from '../../../common/runtime/error.ts';
import { exchange } from '../../../common/runtime/http-exchange.ts';
import type { TlsMaterial } from '../../../common/runtime/tls-material.ts';
import { type Address, type HostAndPort, isAllowed, parseAddress } from '../address.ts';
import {
  KeyError,
  RpcError,
  type Transport,
  UNKNOWN_KEY,
  UnknownHostError,
  UntrustedPeerError,
} from '../peer-rpc.ts';

/** The path of all requests between peers. */
export const PEER_PATH = '/peer';

/** The maximum size of a request or a response between peers. */
export const MAX_MESSAGE_BYTES = 2 ** 20;

const CONNECTIONS = { keepAlive: true, maxSockets: 8, autoSelectFamily: true };
/**
 * How long a name's first address gets while a connection to its fallback is open. If the first address drops packets,
 * each further connection would otherwise wait for seconds.
 */
const FAILED_ADDRESS_MS = 100;

export class HttpTransport implements Transport {
  #agent: Agent;
  readonly #lookup: LookupFunction;
  readonly #ranges: BlockList | undefined;

  constructor(ranges: BlockList | undefined, tls?: TlsMaterial) {
    this.#ranges = ranges;
    this.#agent = agentFor(tls);
    this.#lookup = lookupWithin(ranges);
  }

  /** Uses new TLS material for new connections. Requests in flight continue. */
  useTls(tls: TlsMaterial): void {
    const idle = Object.values(this.#agent.freeSockets).flatMap((sockets) => sockets ?? []);
    this.#agent = agentFor(tls);
    for (const socket of idle) socket.destroy();
  }

  async send(address: Address, text: string, timeoutMs: number): Promise<string> {
    const parsed = parseAddress(address);
    if (parsed === undefined) throw new RpcError(`'${address}' is not an address`);
    const { host, port } = parsed;
    if (isIP(host) !== 0 && !isAllowed(this.#ranges, host)) {
      throw new RpcError(`${host} is outside --peer-ranges`);
    }
    const usesFallback = [this.#agent.freeSockets, this.#agent.sockets].some(
      (pool) => fallbacksIn(pool, parsed).length > 0,
    );
    const request = {
      host,
      port,
      method: 'POST',
      path: PEER_PATH,
      agent: this.#agent,
      lookup: this.#lookup,
      autoSelectFamilyAttemptTimeout: usesFallback ? FAILED_ADDRESS_MS : Math.ceil(timeoutMs / 2),
      headers: { 'content-length': Buffer.byteLength(text) },
    };
    const sent = exchange(request, text, { timeoutMs, maxBytes: MAX_MESSAGE_BYTES });
    const reply = await sent.catch((error: unknown) => {
      throw distrust(asError(error)) ?? error;
    });
    if (reply.status === 200) return reply.text;
    if (reply.status === 403 && reply.text.includes(UNKNOWN_KEY)) throw new KeyError();
    if (reply.status === 421) throw new UnknownHostError(host);
    throw new RpcError(`it responds with status ${reply.status}`);
  }

  dropFallback(address: Address): void {
    const parsed = parseAddress(address);
    if (parsed === undefined) return;
    for (const socket of fallbacksIn(this.#agent.freeSockets, parsed)) socket.destroy();
  }

  close(): void {
    this.#agent.destroy();
  }
}

/** Returns a function that resolves a name to its first address and its fallback, among the addresses in `ranges`. */
function lookupWithin(ranges: BlockList | undefined): LookupFunction {
  return (hostname, options, callback) => {
    dns.lookup(hostname, { ...options, all: true }, (error, found) => {
      if (error !== null) return callback(error, []);
      const [first, ...others] = found.filter(({ address }) => isAllowed(ranges, address));
      if (first === undefined) return callback(new RpcError(`${hostname} is outside --peer-ranges`), []);
      const fallback = others.find(({ family }) => family !== first.family);
      callback(null, fallback === undefined ? [first] : [first, fallback]);
    });
  };
}

/** Returns the open connections to a name's fallback in one of an agent's pools, whose keys begin with `host:port:`. */
function fallbacksIn(pool: Agent['sockets'], { host, port }: HostAndPort): Socket[] {
  const key = Object.keys(pool).find((each) => each.startsWith(`${host}:${port}:`));
  // Node.js only lists the attempted addresses if a name has more than one.
  return (pool[key ?? ''] ?? []).filter(
    (socket) => socket.readyState === 'open' && socket.autoSelectFamilyAttemptedAddresses?.length === 2,
  );
}

/**
 * Creates the agent for connections to peers. If the cluster has its own CA, any certificate from that CA is accepted
 * for any address, because the addresses of peers are not known when certificates are issued. With public CAs, the host
 * name must match as well.
 */
function agentFor(tls: TlsMaterial | undefined): Agent {
  if (tls === undefined) return new Agent(CONNECTIONS);
  if (tls.ca === undefined) return new TlsAgent(CONNECTIONS);
  return new TlsAgent({ ...CONNECTIONS, ca: tls.ca, checkServerIdentity: () => undefined });
}

/** Matches the codes of OpenSSL and Node for invalid certificates. */
const CERTIFICATE_FAULT =
  /^(?:CERT_|UNABLE_TO_|SELF_SIGNED_|DEPTH_ZERO_|INVALID_CA|PATH_LENGTH_|INVALID_PURPOSE|ERR_TLS_CERT_)/;

/** Converts a TLS error into an UntrustedPeerError. Returns undefined for other errors. */
function distrust(error: Error): UntrustedPeerError | undefined {
  const code = 'code' in error ? String(error.code) : '';
  if (CERTIFICATE_FAULT.test(code)) {
    return new UntrustedPeerError(`its certificate is not trusted: ${error.message} (${code})`);
  }
  return code === 'EPROTO' || code.startsWith('ERR_SSL_')
    ? new UntrustedPeerError('it does not speak TLS as this server does')
    : undefined;
}
