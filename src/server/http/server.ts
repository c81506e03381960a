/**
 * Serves HTTP: checks every request and passes it to its route.
 *
 * The server listens before there is a store, and until then responds that it is starting. Every request passes the
 * same checks in the same order: syntax, `Host` header, forwarding headers, path, method, origin, token and local
 * address. Every error response has the same format. When the server stops, it first finishes the pending requests.
 */
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http';
import { createServer as createTlsServer, Server as TlsServer } from 'node:https';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { isLoopback } from '../cluster/address.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { TlsMaterial } from '../../common/runtime/tls-material.ts';
import { ApiError, type ErrorCode } from '../store/api-error.ts';
import type { Store } from '../store/store.ts';
import type { LifeState } from '../life.ts';
import {
  type Access,
  admit,
  checkHost,
  checkNotForwarded,
  checkOrigin,
  corsHeaders,
  preflightHeaders,
} from './access.ts';
import { maxMergeBytesOf } from './body.ts';
import { Boundary } from './boundary.ts';
import { ClientErrors } from './client-error.ts';
import { peer } from './cluster-routes.ts';
import { Connections } from './connections.ts';
import { OVERLOADED } from './errors.ts';
import type { Metrics } from './metrics.ts';
import { RefusalWarnings } from './refusal-warnings.ts';
import { errorReply, jsonReply, type Reply } from './reply.ts';
import type { Context, Exchange, Route } from './route.ts';
import { routeOf } from './routes.ts';
import { health } from './server-routes.ts';
import { authorityOf, type Target, targetFrom } from './target.ts';
import { allowHalfClose } from './tls-ending.ts';
import { type RequestKind, SMALL_RESPONSE_BYTES, Transfers } from './transfers.ts';
import { Turns } from './turns.ts';
import { Watchers } from './watchers.ts';
import { adviceFor } from './unsupported-requests.ts';

export interface ServerOptions {
  readonly access: Access;
  /** Undefined for plain HTTP. */
  readonly tls?: TlsMaterial | undefined;
  /** The document at `/`. */
  readonly page: string;
  /** Returns the document at `/openapi.json`. */
  readonly openApi: () => string;
  readonly maxConnections: number;
  readonly maxWatchers: number;
  /** The maximum number of per-node totals in one counter (`--max-nodes`). */
  readonly maxNodes: number;
  /** Replaces the default of the limits in transfers.ts. */
  readonly maxTransferBytes?: number;
  readonly timeouts: Timeouts;
  /** A random id of this run of the process, made of letters and digits. */
  readonly bootId: string;
  readonly clock: Clock;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  readonly metrics: Metrics;
  /** Called after each response, with its method, path, status and duration. */
  readonly onRequest: (method: string, path: string, status: number, durationMs: number) => void;
  /** Logs a problem that the operator can fix. */
  readonly warn: Log;
  /** Called with unexpected errors. */
  readonly onError: (error: unknown) => void;
}

export interface Timeouts {
  /** The time allowed for the request line and headers, from their first byte or from the opening of the connection. */
  readonly headMs: number;
  /** The time allowed for receiving a whole request. */
  readonly requestMs: number;
  /** How long an idle keep-alive connection stays open. */
  readonly idleMs: number;
  /** How long a connection may go without any progress, in either direction, during a request or response. */
  readonly stallMs: number;
  /** How long a stopping server waits for its pending requests. */
  readonly stopMs: number;
}

/**
 * Returns the TLS options without the CAs. With CAs, the server would have to request client certificates, and browsers
 * would ask their users for one. Peers need no client certificates, because each verifies the other's server
 * certificate when it connects.
 */
const ownCertificate = ({ cert, key }: TlsMaterial): Pick<TlsMaterial, 'cert' | 'key'> => ({ cert, key });

const MAX_HEAD_BYTES = 16_384;
/**
 * Node.js 20 drops the headers beyond its limit, but its parser still obeys them, so we would disagree with the parser
 * about where a request ends. Keeping all headers is no solution, because 16,000 tiny ones take 350 KB of memory.
 */
const MAX_HEADERS = 1000;
const TOO_MANY_HEADERS = new ApiError('head_too_large', `the request has more than ${MAX_HEADERS} headers`);
const UNMET = new ApiError('expectation_failed', 'the only supported expectation is 100-continue');
const NO_TUNNEL = new ApiError('method_not_allowed', 'this is not a proxy: CONNECT is not supported', {
  allow: 'GET, HEAD, POST',
});

function refuse(code: ErrorCode, reason: string): never {
  throw new ApiError(code, reason);
}

/** What the routes need to answer requests. It becomes available once the store is open. */
export interface Served {
  readonly store: Store;
  /** Undefined on etcd, where servers have no peers. */
  readonly cluster: Cluster | undefined;
  readonly state: LifeState;
}

export class HttpServer {
  readonly #options: ServerOptions;
  readonly #server: Server;
  readonly #boundary: Boundary;
  readonly #connections: Connections;
  readonly #turns: Turns;
  readonly #transfers: Transfers;
  readonly #refusalWarnings: RefusalWarnings;
  readonly #context: Context;
  /** Undefined while the server starts. */
  #served: Served | undefined;
  #isStopping = false;
  /** Whether other machines can reach the server. This is only known once it listens, because `--host` can be a name. */
  #isReachable = false;

  constructor(options: ServerOptions) {
    this.#options = options;
    const { timeouts } = options;
    this.#boundary = new Boundary(options);
    this.#transfers = new Transfers(options.clock, this.#boundary, options.maxTransferBytes);
    this.#connections = new Connections(this.#boundary, this.#transfers);
    this.#turns = new Turns(options.clock, options.afterThisTurn);
    this.#refusalWarnings = new RefusalWarnings(options.clock, options.warn);
    const settings = {
      maxHeaderSize: MAX_HEAD_BYTES,
      headersTimeout: timeouts.headMs,
      requestTimeout: timeouts.requestMs,
      keepAliveTimeout: timeouts.idleMs,
      connectionsCheckingInterval: Math.min(1000, timeouts.headMs),
      // Node's own response to a missing Host header has no JSON error in its body, so target.ts checks the header.
      requireHostHeader: false,
    };
    const { tls } = options;
    this.#server =
      tls === undefined
        ? createServer(settings)
        : createTlsServer({ ...settings, ...ownCertificate(tls), handshakeTimeout: timeouts.headMs });
    this.#server.maxConnections = options.maxConnections;
    // Node must keep one header more than we accept, so that we notice a request that has too many.
    this.#server.maxHeadersCount = MAX_HEADERS + 1;
    // Without this timeout, a client that never reads its response would keep its connection forever.
    this.#server.timeout = timeouts.stallMs;
    // Disable `closeIdleConnections`, which Node's `close` calls. It treats a connection as idle once its response has called
    // `end`, and destroys it with the unsent part of that response. `Connections.closeUnused` closes idle connections instead.
    this.#server.closeIdleConnections = (): void => {};
    this.#addListeners();
    const { access, metrics, page, openApi, clock, maxWatchers, maxNodes, bootId } = options;
    const serving = (): HttpServer => this;
    this.#context = {
      get state() {
        return serving().#served?.state ?? 'starting';
      },
      get hasPeers() {
        return serving().#served?.cluster !== undefined;
      },
      get store() {
        return serving().#served?.store ?? refuse('starting', 'the server is starting');
      },
      get cluster() {
        const reason =
          'this server has no peers, because its counters are in etcd; GET /slots lists the other servers';
        return this.store && (serving().#served?.cluster ?? refuse('not_supported', reason));
      },
      clock,
      access,
      metrics,
      page,
      openApi,
      watchers: new Watchers({ clock, maxWatchers, bootId }),
      turns: this.#turns,
      transfers: this.#transfers,
      maxMergeBytes: maxMergeBytesOf(maxNodes),
    };
  }

  /** The size of the unfinished bodies and unread responses that count towards the limits in transfers.ts. */
  get transferBytes(): number {
    return this.#transfers.heldBytes;
  }

  /** Starts to listen. Resolves with the port. */
  listen(host: string, port: number): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#server.once('error', reject);
      // With Node's default backlog of 511, the system would drop connections during a burst, including liveness
      // checks.
      this.#server.listen({ port, host, backlog: Math.max(511, this.#options.maxConnections) }, () => {
        const address = this.#server.address();
        if (typeof address !== 'object' || address === null) return resolve(port);
        this.#isReachable = !isLoopback(address.address);
        resolve(address.port);
      });
    });
  }

  /** Uses this certificate for new connections. Works only if the server started with one. */
  useTls(tls: TlsMaterial): void {
    if (this.#server instanceof TlsServer) this.#server.setSecureContext(ownCertificate(tls));
  }

  /** Starts to answer requests from the store. If there is no cluster, the routes about peers are refused. */
  serve(served: Served): void {
    this.#served = served;
  }

  /** Stops accepting connections. Resolves when the pending requests have been answered, or `stopMs` has passed. */
  close(): Promise<void> {
    this.#isStopping = true;
    const { clock, timeouts } = this.#options;
    const timeout = clock.after(timeouts.stopMs, () => this.#connections.closeAll());
    return new Promise((resolve) => {
      this.#server.close(() => {
        timeout.cancel();
        resolve();
      });
      this.#context.watchers.close();
      this.#connections.closeUnused();
    });
  }

  /** Listens for the events of connections. Every listener must do its work inside the boundary. */
  #addListeners(): void {
    const [server, boundary, connections] = [this.#server, this.#boundary, this.#connections];
    const { metrics, tls, timeouts } = this.#options;
    const clientErrors = new ClientErrors(connections, boundary);
    server.on('connection', (socket: Socket) =>
      boundary.run(socket, () => {
        metrics.connection(socket);
        this.#turns.accepted();
        if (tls === undefined) connections.add(socket);
        else connections.addHandshake(socket);
      }),
    );
    server.on('secureConnection', (socket: TLSSocket) =>
      boundary.run(socket, () => {
        // A client that starts a second handshake, and never finishes it, would block every write to its connection.
        socket.disableRenegotiation();
        // `add` holds back existing `end` listeners until the response is sent, so `allowHalfClose` must come after it.
        connections.add(socket);
        allowHalfClose(socket, boundary);
      }),
    );
    server.on('clientError', (error, socket) =>
      boundary.run(socket, () => clientErrors.answer(error, socket)),
    );
    server.on('connect', ({ socket }: IncomingMessage) =>
      boundary.run(socket, () => {
        // Node gives up the connection at this event, so its own timeouts would not close it.
        socket.setTimeout(timeouts.stallMs, () => socket.destroy());
        clientErrors.answer(NO_TUNNEL, socket);
      }),
    );
    const onRequest = (event: 'request' | 'checkExpectation', answer: RequestListener): void => {
      server.on(event, (request: IncomingMessage, response: ServerResponse) =>
        boundary.run(request.socket, () => {
          connections.addRequest(request, response);
          // `rawHeaders` has two entries for each header: its name and its value.
          if (request.rawHeaders.length > 2 * MAX_HEADERS)
            clientErrors.answer(TOO_MANY_HEADERS, request.socket);
          else answer(request, response);
          // A route that needs the body is reading it by now. Node.js would keep each piece of any other body in a Buffer
          // of its own until the response has been sent.
          request.resume();
        }),
      );
    };
    onRequest('checkExpectation', (_, response) => this.#send('read', response, errorReply(UNMET)));
    onRequest('request', (request, response) => {
      const { socket } = request;
      this.#handle(request, response).catch((error: unknown) => boundary.fail(socket, error));
    });
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { clock, metrics, onRequest } = this.#options;
    const startMs = clock.nowMs();
    const { method = '', url = '', socket } = request;
    const target = targetFrom(url);
    const { path } = target;
    const found = routeOf(path);
    let reply: Reply | undefined;
    try {
      reply = await this.#answer(request, response, target, found);
    } catch (error) {
      this.#refusalWarnings.note(error);
      reply = this.#replyTo(error, request);
    }
    // A view counts although its method is GET.
    const kind = method === 'POST' || found?.route.isWrite === true ? 'write' : 'read';
    const isStream = response.headersSent && !response.writableEnded;
    if (reply !== undefined && !response.headersSent) this.#send(kind, response, reply);
    if (!response.headersSent) return;
    // A stream ends with its connection, so no later request on it can be answered.
    if (isStream) this.#connections.ignoreRest(socket);
    const durationMs = clock.nowMs() - startMs;
    metrics.request(found?.route.name ?? 'none', method, response.statusCode, durationMs);
    onRequest(method, path, response.statusCode, durationMs);
  }

  /** Checks a request and passes it to its route. */
  async #answer(
    request: IncomingMessage,
    response: ServerResponse,
    target: Target,
    found: { route: Route; segment: string } | undefined,
  ): Promise<Reply | undefined> {
    const { access } = this.#options;
    const { path, query } = target;
    const authority = authorityOf(request, target);
    const { method = '' } = request;
    // Peers may know this server by any name. A page that uses DNS rebinding gains nothing, because it cannot sign.
    const needsSignature = access.hasClusterKey && found?.route === peer && method === peer.method;
    if (!needsSignature) checkHost(access, authority, this.#isReachable);
    if (!needsSignature && found?.route !== health) checkNotForwarded(access, request);
    if (found === undefined) {
      const hint = /^\/(?:counter|badge|views)\/.*\//.test(path) ? ': a slash in a key is written %2F' : '';
      throw new ApiError('not_found', adviceFor(method, path) ?? `there is nothing at ${path}${hint}`);
    }
    const { route, segment } = found;
    if (method === 'OPTIONS' && access.allowedOrigins.length > 0) {
      checkOrigin(access, request, authority);
      return jsonReply('', 204, preflightHeaders(route.method));
    }
    if (method !== route.method && !(method === 'HEAD' && route.method === 'GET')) {
      const allow = route.method === 'GET' ? 'GET, HEAD' : route.method;
      throw new ApiError(
        'method_not_allowed',
        (route.isWrite && method === 'GET' ? undefined : adviceFor(method, path)) ?? `${path} takes ${allow}`,
        { allow },
      );
    }
    const grantNow = admit(access, route.access, request, authority, query);
    if (route.isCostly) {
      await this.#turns.next();
      if (request.socket.destroyed) return undefined;
    }
    // The getter throws an ApiError if the store or the cluster that the route needs is not available.
    if (route.needs !== undefined) void this.#context[route.needs];
    const beginStream: Exchange['beginStream'] = (headers) => this.#beginStream(response, headers);
    return route.answer(this.#context, { request, beginStream, segment, search: query, grantNow });
  }

  #beginStream(response: ServerResponse, headers: Reply['headers']): ServerResponse | undefined {
    if (response.headersSent) return undefined;
    const { socket } = response.req;
    // Node reports a write after the end of a response as an event, which would end the process without a listener.
    response.on('error', (error) => this.#boundary.fail(socket, error));
    return response.writeHead(200, headers);
  }

  #replyTo(error: unknown, request: IncomingMessage): Reply | undefined {
    if (error instanceof ApiError) return errorReply(error);
    // The client disconnected before it had sent the whole request, so there is nobody to respond to.
    if (request.destroyed && !request.complete) return undefined;
    this.#options.onError(error);
    return errorReply(new ApiError('internal', "internal error: see the server's log"));
  }

  #send(kind: RequestKind, response: ServerResponse, { status, type, body, headers }: Reply): void {
    const { req: request } = response;
    const bodyBytes = Buffer.byteLength(body);
    // The caller chooses the target of a redirect, so that header can be as large as a body.
    const locationBytes = headers?.['location']?.length ?? 0;
    const bytes = request.method === 'HEAD' ? 0 : bodyBytes + locationBytes;
    if (!this.#transfers.admitResponse(kind, bytes))
      return this.#send(kind, response, errorReply(OVERLOADED));
    const all: Record<string, string | number> = status === 204 ? {} : { 'content-type': type };
    if (request.method !== 'POST') all['cache-control'] = 'no-store';
    if (status !== 204 && status !== 304) all['content-length'] = bodyBytes;
    const cors = corsHeaders(this.#options.access, request);
    Object.assign(all, headers, cors);
    if (headers?.['vary'] && cors['vary']) all['vary'] = `${headers['vary']}, ${cors['vary']}`;
    // The server does not read the rest of a body that is too long, so the connection cannot be reused.
    const isTooLong = status === 413 && !request.complete;
    // Headers cannot be written in pieces, so an open TLS connection would keep a buffer of their size.
    const hasLargeHead = locationBytes > SMALL_RESPONSE_BYTES;
    if (isTooLong || hasLargeHead || this.#isStopping) all['connection'] = 'close';
    response.writeHead(status, all);
    this.#transfers.send(kind, response, body, bytes);
  }
}
