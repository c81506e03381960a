/** Asks a server for its health over HTTP. */
import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { asError } from '../../common/runtime/error.ts';
import { exchange } from '../../common/runtime/http-exchange.ts';
import { isObject, parseJson } from '../../common/runtime/json.ts';

interface ServerAddress {
  readonly host: string;
  readonly port: number;
  readonly isTls: boolean;
}

interface HealthResponse {
  /**
   * `unexplained` is the response of an unhealthy server that does not give its reason, as a private server sends to a
   * caller without a token. `other` is every other failure, such as a server that is starting, or another program.
   */
  readonly kind: 'ok' | 'explained' | 'unexplained' | 'other';
  readonly body: string;
}

const LIMITS = { timeoutMs: 3000, maxBytes: 2 ** 20 };

/** Requests `/health`. Rejects if there is no response. */
export async function askHealth(
  { host, port, isTls }: ServerAddress,
  token?: string,
): Promise<HealthResponse> {
  // Do not verify the certificate. It is issued for the server's public name, not for the local address used here.
  const agent = isTls ? new TlsAgent({ rejectUnauthorized: false }) : new Agent();
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  try {
    const { status, text } = await exchange({ host, port, path: '/health', headers, agent }, '', LIMITS);
    return { kind: kindOf(status, text), body: text };
  } catch (error) {
    throw new Error(`the server does not respond: ${asError(error).message}`, { cause: error });
  }
}

function kindOf(status: number, body: string): HealthResponse['kind'] {
  const { status: state, node_id: nodeId, reason } = fieldsIn(body);
  if (typeof state !== 'string' || typeof nodeId !== 'string') return 'other';
  if (status === 200 && state === 'ok') return 'ok';
  if (status !== 503) return 'other';
  return reason === undefined ? 'unexplained' : 'explained';
}

/** Returns the fields of a JSON object, or no fields if the body is anything else. */
function fieldsIn(body: string): Readonly<Record<string, unknown>> {
  try {
    const json = parseJson(body);
    return isObject(json) ? json : {};
  } catch {
    return {};
  }
}
