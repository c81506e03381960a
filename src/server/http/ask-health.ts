/** Asks a server for its health over HTTP. */
import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { asError } from '../../common/runtime/error.ts';
import { exchange } from '../../common/runtime/http-exchange.ts';

interface ServerAddress {
  readonly host: string;
  readonly port: number;
  readonly isTls: boolean;
}

const LIMITS = { timeoutMs: 3000, maxBytes: 2 ** 20 };

/** Requests `/health`. Resolves with the body and whether the status was 200, and rejects if there is no response. */
export async function askHealth(
  { host, port, isTls }: ServerAddress,
  token: string | undefined,
): Promise<{ isOk: boolean; body: string }> {
  // Do not verify the certificate. It is issued for the server's public name, not for the local address used here.
  const agent = isTls ? new TlsAgent({ rejectUnauthorized: false }) : new Agent();
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  try {
    const { status, text } = await exchange({ host, port, path: '/health', headers, agent }, '', LIMITS);
    return { isOk: status === 200, body: text };
  } catch (error) {
    throw new Error(`the server does not respond: ${asError(error).message}`, { cause: error });
  }
}
