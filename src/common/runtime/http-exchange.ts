/** Sends an HTTP request, and reads the whole response. */
import {
  type Agent,
  type ClientRequest,
  type IncomingHttpHeaders,
  request as plainRequest,
  type RequestOptions,
} from 'node:http';
import { Agent as TlsAgent, request as tlsRequest } from 'node:https';
import type { Duplex, Readable } from 'node:stream';
import { ByteCollector } from './byte-collector.ts';
import { asError } from './error.ts';

/** The options of a request. It uses TLS if `agent` is an `https.Agent`. */
interface HttpRequest extends RequestOptions {
  readonly agent: Agent;
}

interface Limits {
  readonly timeoutMs: number;
  readonly maxBytes: number;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

/** Thrown when the complete response does not arrive within the timeout. */
export class LateError extends Error {}

const begin = (request: HttpRequest): ClientRequest =>
  (request.agent instanceof TlsAgent ? tlsRequest : plainRequest)(request);

/**
 * Sends a request, and resolves with the response whatever its status. Rejects with a LateError on timeout, and with
 * another error if the connection fails or the response is incomplete or longer than `maxBytes`.
 */
export function exchange(
  request: HttpRequest,
  body: string,
  { timeoutMs, maxBytes }: Limits,
): Promise<HttpResponse> {
  const signal = AbortSignal.timeout(timeoutMs);
  return new Promise((resolve, reject) => {
    const fail = (error: Error): void =>
      reject(signal.aborted ? new LateError(`no response within ${timeoutMs} ms`) : withMessage(error));
    const outgoing = begin({ ...request, signal });
    outgoing.on('error', fail).on('socket', closeOnError);
    // If the peer answers with something that is not HTTP, `close` may be the only event. Once an HTTP response has
    // started, reading its body reports any failure instead.
    const onClose = (): void => fail(new Error('the connection was closed'));
    outgoing.on('close', onClose);
    outgoing.on('response', (response) => {
      outgoing.off('close', onClose);
      boundedText(response, maxBytes).then(
        (text) => resolve({ status: response.statusCode ?? 0, headers: response.headers, text }),
        (error: unknown) => fail(new Error(asError(error).message, { cause: error })),
      );
    });
    outgoing.end(body);
  });
}

/**
 * Makes every error of a socket close it. Node.js removes its own listener after the response, and a later error, such
 * as a TLS alert or the failure of a waiting write, would end the process. A socket that is reused keeps one listener.
 */
function closeOnError(socket: Duplex): void {
  socket.off('error', close).on('error', close);
}

function close(this: Duplex): void {
  this.destroy();
}

/** If every address of a host name fails, Node.js reports an AggregateError whose own message is empty. */
function withMessage(error: Error): Error {
  if (error instanceof AggregateError)
    error.message ||= error.errors.map((each) => asError(each).message).join(', ');
  return error;
}

/** Resolves with the text of a stream. Rejects with its error, or with an Error if it has more than `maxBytes`. */
export async function boundedText(stream: Readable, maxBytes: number): Promise<string> {
  const body = new ByteCollector(maxBytes);
  for await (const chunk of stream) {
    if (!Buffer.isBuffer(chunk))
      throw new TypeError('expected a stream of bytes, but the stream has a text encoding');
    if (body.length + chunk.length > maxBytes) throw new Error('its response is too long');
    body.add(chunk);
  }
  return body.take().toString();
}
