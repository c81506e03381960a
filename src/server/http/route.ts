/**
 * Provides `route()`, which declares a route in one place: its parameters, its handler and its OpenAPI description.
 *
 * The query and the body are validated against the declaration before the handler runs, so handlers get valid values.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Cluster } from '../cluster/cluster.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import { ApiError, type ErrorCode } from '../store/api-error.ts';
import type { Store } from '../store/store.ts';
import type { LifeState } from '../life.ts';
import type { Access, Needed } from './access.ts';
import { decodeBody, readBody } from './body.ts';
import { OVERLOADED } from './errors.ts';
import type { Metrics } from './metrics.ts';
import { type Parameter, type Parameters, queryFrom } from './query.ts';
import type { Reply } from './reply.ts';
import type { SchemaName } from './response-schemas.ts';
import { type Described, nameOf, type Schema, type Shape, type ValuesOf } from './shape.ts';
import type { Grant } from './tokens.ts';
import type { Transfers } from './transfers.ts';
import type { Turns } from './turns.ts';
import type { Watchers } from './watchers.ts';

/** The server's state and settings, which every handler receives. */
export interface Context {
  /** The counters. Reading this property throws the ApiError `starting` until the store is open. */
  readonly store: Store;
  /** Reading this property throws an ApiError while the server is starting, and on etcd, where there are no peers. */
  readonly cluster: Cluster;
  readonly state: LifeState | 'starting';
  readonly hasPeers: boolean;
  readonly clock: Clock;
  readonly access: Access;
  readonly metrics: Metrics;
  readonly watchers: Watchers;
  readonly turns: Turns;
  readonly transfers: Transfers;
  /** The maximum size of the body of a request to `/counter/merge/{key}`. */
  readonly maxMergeBytes: number;
  /** The HTML of the web page that is served at `/`. */
  readonly page: string;
  /** Returns the document at `/openapi.json`. */
  readonly openApi: () => string;
}

/** A request that has been matched to a route and has passed the access checks. */
export interface Exchange {
  readonly request: IncomingMessage;
  /**
   * Sends the status 200 with these headers, and returns the response, to which the route then writes the body. Returns
   * undefined if the request has already been answered, which happens if the parser finds an error in its body. A route
   * has no other way to get the response, so it cannot answer a request a second time.
   */
  readonly beginStream: (headers: Reply['headers']) => ServerResponse | undefined;
  /** The counter's key from the path, still percent-encoded. Empty if the route has no key. */
  readonly segment: string;
  /** The query string, without the question mark. */
  readonly search: string;
  /** Returns the current permissions of the request's token. Throws an ApiError if the token has since been revoked. */
  readonly grantNow: () => Grant;
}

/** What a handler receives: the request, plus the validated key, query and body. */
interface Decoded<Query, Body> extends Exchange {
  /** The permissions that the request's token has at the moment when the handler is called. */
  readonly grant: Grant;
  readonly key: string;
  readonly query: ValuesOf<Query>;
  readonly body: Body;
}

/** The result of a handler: a reply to send, or undefined if the handler has called `beginStream`. */
type Answer = Reply | undefined;

interface Declaration<Query, Body> {
  /** The route's name: the `route` label in the metrics, and the `operationId` in the OpenAPI document. */
  readonly name: string;
  /** The component that the route requires. Until it has started, requests are refused with `starting`. */
  readonly needs?: 'store' | 'cluster';
  readonly access?: Needed;
  /**
   * Whether a request can take milliseconds of processor time. Such requests are queued so that they do not starve
   * others. A costly route cannot have a body, because the server discards the body while the request waits.
   */
  readonly isCostly?: boolean;
  /** Whether the route writes to the store. An overloaded server refuses writes with `too_many_requests`. */
  readonly isWrite?: boolean;
  readonly query?: Query;
  /** Whether the route refuses query parameters that `query` does not declare, unless their names begin with `_`. */
  readonly hasStrictQuery?: boolean;
  readonly body?: RequestBody<Body>;
  /** The route's description in the OpenAPI document. Undefined for the internal route that peers use. */
  readonly words?: RouteDocs;
  /** Handles a validated request. To refuse the request, it throws or rejects with an ApiError. */
  readonly handle: (context: Context, exchange: Decoded<Query, Body>) => Answer | Promise<Answer>;
}

export interface Route extends Omit<Declaration<Parameters, unknown>, 'handle'> {
  readonly method: 'GET' | 'POST';
  /** The route's path, with `{key}` as the placeholder for a counter's key, for example `/counter/{key}`. */
  readonly path: string;
  /** Decodes a request and handles it. */
  readonly answer: (context: Context, exchange: Exchange) => Promise<Answer>;
}

export interface RequestBody<T> {
  /** The name of the body's schema in the OpenAPI document. */
  readonly name: string;
  readonly shape: Shape<T>;
  readonly example: unknown;
  /** Whether the route accepts a URL-encoded HTML form as well as JSON. */
  readonly canBeForm?: boolean;
  /** Returns the maximum size of this route's body in bytes, if that differs from `MAX_BODY_BYTES`. */
  readonly maxBytes?: (context: Context) => number;
}

/**
 * The description of a route in the OpenAPI document. `errors` only has to list the error codes that cannot be derived
 * from the route's parameters, body and access rule.
 */
export interface RouteDocs {
  readonly tag: 'Counters' | 'Shared counter' | 'Cluster' | 'Server';
  /** A one-line title for the route. */
  readonly summary: string;
  /** The longer explanation of the route, in Markdown. */
  readonly description: string;
  readonly headers?: Readonly<Record<string, Described & Pick<Parameter, 'description' | 'example'>>>;
  /** The successful responses, by status. */
  readonly responses: Readonly<Record<number, ResponseDocs>>;
  readonly errors?: readonly ErrorCode[];
}

export interface ResponseDocs {
  readonly description: string;
  /** The content type, or undefined if the response has no body. */
  readonly type?: string;
  /** Whether clients that prefer plain text get the bare number. */
  readonly canBeText?: boolean;
  /** The JSON Schema of the response body, or undefined if the body is binary. */
  readonly schema?: Schema;
  readonly example?: unknown;
  /** The response headers to document. The OpenAPI document marks all of them as required. */
  readonly headers?: HeaderDocs;
}

export type HeaderDocs = Readonly<Record<string, { readonly description: string; readonly schema: Schema }>>;

/** Describes a JSON response for the OpenAPI document. `name` refers to a schema in response-schemas.ts. */
export const json = (description: string, name: SchemaName, example: unknown): ResponseDocs => ({
  description,
  type: 'application/json',
  schema: { $ref: `#/components/schemas/${name}` },
  example,
});

/** Declares a route. `target` is its method and path, for example `GET /counter/{key}`. */
export function route<Query extends Parameters = Parameters, Body = undefined>(
  target: `${Route['method']} /${string}`,
  declaration: Declaration<Query, Body>,
): Route {
  const { query, body, handle, ...rest } = declaration;
  const [method, path] = target.startsWith('GET')
    ? (['GET', target.slice(4)] as const)
    : (['POST', target.slice(5)] as const);
  const hasKey = path.includes('{key}');
  /** Most requests have no query string, so the result of decoding an empty one is cached. */
  let withoutQuery: ValuesOf<Query> | undefined;
  return {
    ...rest,
    ...(query && { query }),
    ...(body && { body }),
    method,
    path,
    async answer(context, { request, beginStream, segment, search, grantNow }) {
      const key = hasKey ? keyFrom(segment) : '';
      const params =
        search === ''
          ? (withoutQuery ??= queryFrom('', query))
          : queryFrom(search, query, rest.hasStrictQuery);
      const { transfers } = context;
      const bytes = body && (await readBody(request, transfers, body.canBeForm, body.maxBytes?.(context)));
      if (bytes !== undefined && !transfers.admitWrite(bytes.length)) throw OVERLOADED;
      const work = (): Answer | Promise<Answer> => {
        const grant = grantNow();
        const sent = bodyFrom(request, bytes, body);
        // List the properties explicitly. Copying them with the spread operator would cost microseconds per request.
        return handle(context, {
          request,
          beginStream,
          segment,
          search,
          grantNow,
          grant,
          key,
          query: params,
          body: sent,
        });
      };
      // Routes that do not use the store, such as health checks and messages from peers, are never queued. Costly
      // routes have already waited in server.ts.
      if (!rest.isWrite && (rest.needs !== 'store' || rest.isCostly)) return work();
      const isFirst = request.socket.bytesWritten === 0;
      return rest.isWrite
        ? context.turns.write(isFirst, bytes?.length ?? 0, work)
        : context.turns.run(isFirst, work);
    },
  };
}

export const key = nameOf(
  'the key',
  'invalid_key',
  'The key of a counter: 1 to 256 bytes of UTF-8 without control characters.',
);

function keyFrom(segment: string): string {
  if (!segment.includes('%')) return key.decode(segment);
  try {
    return key.decode(decodeURIComponent(segment));
  } catch (error) {
    if (error instanceof ApiError) throw error;
    throw new ApiError('invalid_key', 'the key in the path is not percent-encoded UTF-8');
  }
}

function bodyFrom<Body>(request: IncomingMessage, bytes?: Buffer, declared?: RequestBody<Body>): Body;
function bodyFrom(request: IncomingMessage, bytes?: Buffer, declared?: RequestBody<unknown>): unknown {
  return bytes && declared?.shape.decode(decodeBody(request, bytes, declared.shape.schema));
}
