/**
 * Declares routes: their requests, handlers and OpenAPI descriptions.
 *
 * Requests are decoded as declared, so handlers receive valid values.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Cluster } from '../cluster/cluster.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import { ApiError, type ErrorCode } from '../store/api-error.ts';
import type { Store } from '../store/store.ts';
import type { LifeState } from '../life.ts';
import type { Access, Needed } from './access.ts';
import { decodeBody, readBody } from './body.ts';
import type { Metrics } from './metrics.ts';
import { type Parameter, type Parameters, queryFrom } from './query.ts';
import type { Reply } from './reply.ts';
import type { SchemaName } from './response-schemas.ts';
import { type Described, nameOf, type Schema, type Shape, type ValuesOf } from './shape.ts';
import type { Grant } from './tokens.ts';
import type { Turns } from './turns.ts';
import type { Watchers } from './watchers.ts';

/** The server's state and settings for all handlers. */
export interface Context {
  /** Reading this throws an ApiError while the server is starting. */
  readonly store: Store;
  /** Reading this also throws an ApiError on etcd, where servers have no peers. */
  readonly cluster: Cluster;
  readonly state: LifeState | 'starting';
  readonly hasPeers: boolean;
  readonly clock: Clock;
  readonly access: Access;
  readonly metrics: Metrics;
  readonly watchers: Watchers;
  readonly turns: Turns;
  /** The longest body of a merge. */
  readonly maxMergeBytes: number;
  /** The document at `/`. */
  readonly page: string;
  /** Returns the document at `/openapi.json`. */
  readonly openApi: () => string;
}

/** A request that has passed its route's checks, with its response. */
export interface Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** The key in the path, still encoded; empty if the route has none. */
  readonly segment: string;
  /** What follows the question mark. */
  readonly search: string;
  /** Returns the present permissions of its token. Throws an ApiError if that has been revoked. */
  readonly grantNow: () => Grant;
}

/** The same with decoded values, for handlers. */
interface Decoded<Query, Body> extends Exchange {
  /** The permissions of its token when the handler is called. */
  readonly grant: Grant;
  readonly key: string;
  readonly query: ValuesOf<Query>;
  readonly body: Body;
}

/** The reply, or undefined after taking over the response. */
type Answer = Reply | undefined;

interface Declaration<Query, Body> {
  /** Its name in the metrics and in the OpenAPI document. */
  readonly name: string;
  /** The part of the server that must have started. */
  readonly needs?: 'store' | 'cluster';
  readonly access?: Needed;
  /** Whether a request can take milliseconds. Such requests take turns. */
  readonly isCostly?: boolean;
  /** Whether it waits for the store to write. An overloaded server refuses such requests. */
  readonly isWrite?: boolean;
  readonly query?: Query;
  readonly body?: RequestBody<Body>;
  /** Undefined for routes between servers. */
  readonly words?: Words;
  /** Throws an ApiError, or rejects with one. */
  readonly handle: (context: Context, exchange: Decoded<Query, Body>) => Answer | Promise<Answer>;
}

export interface Route extends Omit<Declaration<Parameters, unknown>, 'handle'> {
  readonly method: 'GET' | 'POST';
  /** Contains `{key}` in place of the key, if there is one. */
  readonly path: string;
  /** Decodes a request and handles it. */
  readonly answer: (context: Context, exchange: Exchange) => Promise<Answer>;
}

export interface RequestBody<T> {
  /** The schema's name in the document. */
  readonly name: string;
  readonly shape: Shape<T>;
  readonly example: unknown;
  /** Whether an HTML form can also be the body. */
  readonly canBeForm?: boolean;
  /** Replaces the usual limit. */
  readonly maxBytes?: (context: Context) => number;
}

/** The texts of the OpenAPI document. `errors` omits those that follow from the declaration. */
export interface Words {
  readonly tag: 'Counters' | 'Shared counter' | 'Cluster' | 'Server';
  /** A line of a table of contents. */
  readonly summary: string;
  /** Markdown. */
  readonly description: string;
  readonly headers?: Readonly<Record<string, Described & Pick<Parameter, 'description' | 'example'>>>;
  /** The successful responses, by status. */
  readonly responses: Readonly<Record<number, ResponseWords>>;
  readonly errors?: readonly ErrorCode[];
}

export interface ResponseWords {
  readonly description: string;
  /** The content type; undefined without content. */
  readonly type?: string;
  /** Whether clients that prefer plain text get the bare number. */
  readonly canBeText?: boolean;
  /** Undefined for binary content. */
  readonly schema?: Schema;
  readonly example?: unknown;
  /** The headers that are specific to this API. All of them are always present. */
  readonly headers?: HeaderWords;
}

export type HeaderWords = Readonly<Record<string, { readonly description: string; readonly schema: Schema }>>;

/** Declares a JSON response with a named schema. */
export const json = (description: string, name: SchemaName, example: unknown): ResponseWords => ({
  description,
  type: 'application/json',
  schema: { $ref: `#/components/schemas/${name}` },
  example,
});

/** Declares a route: `GET /counter/{key}`. */
export function route<Query extends Parameters = Parameters, Body = undefined>(
  target: `${Route['method']} /${string}`,
  declaration: Declaration<Query, Body>,
): Route {
  const { query, body, handle, ...rest } = declaration;
  const [method, path] = target.startsWith('GET')
    ? (['GET', target.slice(4)] as const)
    : (['POST', target.slice(5)] as const);
  const hasKey = path.includes('{key}');
  /** What nearly all requests have: no query. */
  let withoutQuery: ValuesOf<Query> | undefined;
  return {
    ...rest,
    ...(query && { query }),
    ...(body && { body }),
    method,
    path,
    async answer(context, { request, response, segment, search, grantNow }) {
      const key = hasKey ? keyFrom(segment) : '';
      const asked = search === '' ? (withoutQuery ??= queryFrom('', query)) : queryFrom(search, query);
      const bytes = body && (await readBody(request, body.canBeForm, body.maxBytes?.(context)));
      const work = (): Answer | Promise<Answer> => {
        const grant = grantNow();
        const sent = bodyFrom(request, bytes, body);
        // With all members in one literal: to copy the exchange would take V8 microseconds.
        return handle(context, {
          request,
          response,
          segment,
          search,
          grantNow,
          grant,
          key,
          query: asked,
          body: sent,
        });
      };
      // Liveness and peers never wait for a turn.
      if (!rest.isWrite && (rest.needs !== 'store' || rest.isCostly)) return work();
      const isNew = request.socket.bytesWritten === 0;
      return rest.isWrite
        ? context.turns.write(isNew, bytes?.length ?? 0, work)
        : context.turns.run(isNew, work);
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
