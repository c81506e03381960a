/**
 * Sends requests to a real etcd through its JSON gateway, over HTTP connections that are kept alive.
 *
 * Every version of etcd from 3.4 on serves the gateway on its client port.
 */
import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { isDeepStrictEqual } from 'node:util';
import { parseAuthority } from '../../../common/runtime/authority.ts';
import { DecodeError, decodeJson, members, text } from '../../../common/runtime/decode.ts';
import { asError } from '../../../common/runtime/error.ts';
import { exchange, LateError } from '../../../common/runtime/http-exchange.ts';
import { connectionError, EtcdError, errorOf } from './errors.ts';
import type { Endpoint, Etcd, Lease, Status, Txn, TxnResult } from './etcd.ts';
import { faultFrom, faultIn, number, statusFrom, txnJson, txnResultFrom } from './gateway-codec.ts';

export interface GatewayOptions {
  /** The TLS settings, or undefined for plain HTTP. */
  readonly tls?: GatewayTls | undefined;
  /** The etcd user to log in as, or undefined if none was configured. */
  readonly user?: { readonly name: string; readonly password: string } | undefined;
}

/** The certificates and the key for TLS connections to etcd, all in PEM format. */
interface GatewayTls {
  /**
   * The CA certificates that etcd's certificate is verified against. If undefined, the default CAs of Node.js are used.
   */
  readonly ca: string | undefined;
  /** The client certificate to present to etcd. `key` is its private key. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

/**
 * The size limit for a response. It is far above etcd's `--max-request-bytes`, which does not limit what a read
 * returns.
 */
const MAX_RESPONSE_BYTES = 64 * 2 ** 20;
const MAX_CONNECTIONS = 16;
const LOGIN_PATH = '/v3/auth/authenticate';

export class Gateway implements Etcd {
  readonly #latest: () => GatewayOptions;
  #options: GatewayOptions;
  #agent: Agent;
  /** The token from the latest login at each endpoint. It is undefined if that etcd has authentication turned off. */
  readonly #tokens = new Map<Endpoint, string | undefined>();
  /** The token for endpoints without a login of their own. A token is valid at every member of its cluster. */
  #latestToken: string | undefined;

  /** `latest` reads the options again from their files. It is called before each login and after a TLS error. */
  constructor(options: GatewayOptions, latest: () => GatewayOptions = () => options) {
    this.#latest = latest;
    this.#options = options;
    this.#agent = agentFor(options);
  }

  /** Replaces the user and the TLS settings for all later requests. */
  use(options: GatewayOptions): void {
    // Requests in flight keep using the old agent, so its connections are not closed here.
    if (!isDeepStrictEqual(options.tls, this.#options.tls)) this.#agent = agentFor(options);
    if (options.user?.name !== this.#options.user?.name) {
      this.#tokens.clear();
      this.#latestToken = undefined;
    }
    this.#options = options;
  }

  async txn(endpoint: Endpoint, txn: Txn, timeoutMs: number): Promise<TxnResult> {
    return read(txnResultFrom, await this.#post(endpoint, '/v3/kv/txn', txnJson(txn), timeoutMs));
  }

  async grantLease(endpoint: Endpoint, ttlSeconds: number, timeoutMs: number): Promise<Lease> {
    return read(
      leaseFrom,
      await this.#post(endpoint, '/v3/lease/grant', { TTL: String(ttlSeconds) }, timeoutMs),
    );
  }

  async keepLeaseAlive(endpoint: Endpoint, id: string, timeoutMs: number): Promise<Lease> {
    const answer = await this.#post(endpoint, '/v3/lease/keepalive', { ID: id }, timeoutMs);
    const { result } = read(members, answer);
    if (result === undefined) throw errorOf(faultIn(answer).message);
    return read(leaseFrom, result);
  }

  async revokeLease(endpoint: Endpoint, id: string, timeoutMs: number): Promise<void> {
    await this.#post(endpoint, '/v3/lease/revoke', { ID: id }, timeoutMs);
  }

  async status(endpoint: Endpoint, timeoutMs: number): Promise<Status> {
    return read(statusFrom, await this.#post(endpoint, '/v3/maintenance/status', {}, timeoutMs));
  }

  async logIn(endpoint: Endpoint, timeoutMs: number): Promise<void> {
    this.#readAgain();
    const { user } = this.#options;
    if (user === undefined) throw errorOf('authentication failed: etcd requires a user and a password');
    try {
      const credentials = { name: user.name, password: user.password };
      const answer = await this.#post(endpoint, LOGIN_PATH, credentials, timeoutMs);
      this.#latestToken = read((json) => text(members(json)['token']), answer);
      this.#tokens.set(endpoint, this.#latestToken);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (error.code === 'unauthenticated') {
        // Requests share a login, and some of them may have arrived after the password file was updated.
        this.#readAgain();
        if (!isDeepStrictEqual(user, this.#options.user)) return this.logIn(endpoint, timeoutMs);
      }
      if (!error.message.includes('authentication is not enabled')) throw error;
      this.#tokens.set(endpoint, undefined);
    }
  }

  hasToken(endpoint: Endpoint): boolean {
    return this.#tokenFor(endpoint) !== undefined;
  }

  closeIdleConnections(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }

  /**
   * Reads a member's storage quota from its metrics. Resolves with undefined if they are unavailable, and never
   * rejects.
   */
  async quotaBytes(endpoint: Endpoint, timeoutMs: number): Promise<number | undefined> {
    const metrics = await this.#exchange(endpoint, 'GET', '/metrics', timeoutMs).catch(() => '');
    const [, bytes] = /^etcd_server_quota_backend_bytes (\S+)$/m.exec(metrics) ?? [];
    return bytes === undefined ? undefined : Number(bytes);
  }

  close(): void {
    this.#agent.destroy();
  }

  #connectionError(endpoint: Endpoint, error: Error): EtcdError {
    const found = connectionError(endpoint, error);
    if (found.code === 'unusable') this.#readAgain();
    return found;
  }

  /** Reads the options again, in case a password or certificate has been replaced. */
  #readAgain(): void {
    try {
      this.use(this.#latest());
    } catch {
      // The files may be half written at this moment. Keep the old options; the next failure reads the files again.
    }
  }

  #tokenFor(endpoint: Endpoint): string | undefined {
    return this.#tokens.has(endpoint) ? this.#tokens.get(endpoint) : this.#latestToken;
  }

  #request(endpoint: Endpoint, method: 'GET' | 'POST', path: string): Parameters<typeof exchange>[0] {
    // A login must not carry the old token, because etcd would check that token first.
    const token = path === LOGIN_PATH ? undefined : this.#tokenFor(endpoint);
    return {
      ...(parseAuthority(endpoint) ?? { host: endpoint }),
      method,
      path,
      agent: this.#agent,
      headers: {
        // Without this header, etcd would treat the common name in its own certificate as the user of the request.
        accept: 'application/json',
        ...(token !== undefined && { authorization: token }),
      },
    };
  }

  async #post(endpoint: Endpoint, path: string, body: object, timeoutMs: number): Promise<unknown> {
    const answer = await this.#exchange(endpoint, 'POST', path, timeoutMs, JSON.stringify(body));
    return read(decodeJson, answer);
  }

  /** Resolves with the body of a response with status 200. Rejects with an EtcdError. */
  async #exchange(
    endpoint: Endpoint,
    method: 'GET' | 'POST',
    path: string,
    timeoutMs: number,
    body = '',
  ): Promise<string> {
    const request = this.#request(endpoint, method, path);
    const sent = exchange(request, body, { timeoutMs, maxBytes: MAX_RESPONSE_BYTES });
    const { status, text: answer } = await sent.catch((error: unknown) => {
      if (error instanceof LateError) throw new EtcdError('timeout', `${endpoint}: ${error.message}`);
      throw this.#connectionError(endpoint, asError(error));
    });
    if (status !== 200) throw errorOfResponse(status, answer);
    return answer;
  }
}

const leaseFrom = (json: unknown): Lease => {
  const { ID: id = '0', TTL: ttl } = members(json);
  return { id: text(id), ttlSeconds: number(ttl) };
};

/** Decodes a response with the function `from`. Throws an EtcdError if the response is not what etcd would send. */
function read<Input, T>(from: (input: Input) => T, input: Input): T {
  try {
    return from(input);
  } catch (error) {
    throw errorFrom(error);
  }
}

const errorFrom = (error: unknown): EtcdError =>
  error instanceof EtcdError
    ? error
    : new EtcdError(
        'unavailable',
        `the response does not look like one from etcd: ${error instanceof DecodeError ? error.message : String(error)}`,
      );

function errorOfResponse(status = 0, body: string): EtcdError {
  const { code, message } = faultFrom(body);
  return errorOf(message === '' ? `status ${status}` : message, code);
}

const agentFor = ({ tls }: GatewayOptions): Agent => {
  const connections = { keepAlive: true, maxSockets: MAX_CONNECTIONS };
  return tls === undefined ? new Agent(connections) : new TlsAgent({ ...connections, ...tls });
};
