/**
 * The entry point `g-counter/node`, which offers a replacement for `fetch` that is based on `node:http`.
 *
 * It has less overhead for each request than Node's `fetch`; docs/benchmarks.md#the-client has the figures. Tools that
 * patch `fetch`, such as tracers, do not see its requests.
 */
import { Agent, type IncomingMessage, request } from 'node:http';
import { Agent as SecureAgent, request as secureRequest } from 'node:https';
import type { Socket } from 'node:net';
import type { ClientOptions } from './client.ts';
import type { HttpResponse } from './platform.ts';

const agent = new Agent({ keepAlive: true });
const secureAgent = new SecureAgent({ keepAlive: true });

/** A faster transport for Node.js. Pass it as the `fetch` option of `CounterClient`. */
export const nodeFetch: NonNullable<ClientOptions['fetch']> = (url, { method, headers, body, signal }) =>
  new Promise((resolve, reject) => {
    const options = {
      method,
      headers: Object.fromEntries(new Headers(headers)),
      signal: signal ?? undefined,
    };
    // As with `fetch`, the system error goes into `cause`. The client checks its code to see whether a connection was
    // made.
    const fail = (cause: Error): void => reject(new TypeError('the request failed', { cause }));
    // Node closes a request without an error if the other side switches protocols (status 101).
    const onClose = (): void => fail(new Error('the connection was closed without a response'));
    const onResponse = (response: IncomingMessage): void => {
      // Every request closes in the end, and creating the two errors each time would cost a quarter more processor time.
      sent.off('close', onClose);
      resolve(new NodeResponse(response));
    };
    const sent = url.startsWith('https:')
      ? secureRequest(url, { ...options, agent: secureAgent }, onResponse)
      : request(url, { ...options, agent }, onResponse);
    sent.on('error', fail).on('close', onClose);
    // Node removes its own listener after the response, and a later error of the socket would end the user's program.
    sent.on('socket', (socket) => socket.off('error', closeSocket).on('error', closeSocket));
    sent.end(body);
  });

function closeSocket(this: Socket): void {
  this.destroy();
}

/** Wraps a `node:http` response in those parts of the `Response` interface that the client uses. */
class NodeResponse implements HttpResponse {
  readonly #response: IncomingMessage;
  #body: HttpResponse['body'] = null;

  constructor(response: IncomingMessage) {
    this.#response = response;
  }

  get status(): number {
    return this.#response.statusCode ?? 0;
  }

  get headers(): HttpResponse['headers'] {
    return { get: (name) => this.#response.headers[name]?.toString() ?? null };
  }

  get body(): HttpResponse['body'] {
    return (this.#body ??= streamOf(this.#response));
  }

  async text(): Promise<string> {
    // One buffer that grows takes memory in proportion to the body's length, however small its pieces are.
    let bytes = Buffer.alloc(0);
    let length = 0;
    for await (const piece of this.#response as AsyncIterable<Buffer>) {
      if (length + piece.length > bytes.length) bytes = Buffer.concat([bytes], 2 * length + piece.length);
      length += piece.copy(bytes, length);
    }
    return bytes.toString('utf8', 0, length);
  }
}

function streamOf(response: IncomingMessage): HttpResponse['body'] {
  const chunks = response[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void response.destroy(),
  });
}
