/** Builds the OpenAPI document from the declarations of the routes. The internal route that peers use is left out. */
import { ApiError, type ErrorCode } from '../store/api-error.ts';
import { errors, errorStatusOf } from './errors.ts';
import { schemas } from './response-schemas.ts';
import type { Parameter } from './query.ts';
import { key, type RequestBody, type ResponseDocs, type Route, type RouteDocs } from './route.ts';
import { routes } from './routes.ts';
import type { Described, Schema } from './shape.ts';

/** Returns the OpenAPI document as JSON text. `version` is the version of g-counter. */
export const openApiText = (version: string): string => JSON.stringify(openApiDocument(version));

export function openApiDocument(version: string): Schema {
  const paths: Record<string, Schema> = {};
  const bodies: Record<string, Schema> = {};
  for (const route of routes) {
    const { path, method, words, body } = route;
    if (words === undefined) continue;
    paths[path] = { [method.toLowerCase()]: operationObject(route, words) };
    if (body !== undefined) bodies[body.name] = body.shape.schema;
  }
  return {
    openapi: '3.1.1',
    info: {
      title: 'g-counter',
      version,
      summary: 'Named counters that only grow, with durable increments and idempotency keys for retries.',
      description: DESCRIPTION,
      license: { name: 'MIT', identifier: 'MIT' },
    },
    // Use a relative URL, because a proxy may serve the API under a path prefix.
    servers: [{ url: '.', description: 'The server that provided this document.' }],
    tags: Object.entries(tags).map(([name, description]) => ({ name, description })),
    paths,
    components: {
      schemas: { ...bodies, ...schemas, ...errorSchemas },
      responses: { Refused: refused },
      securitySchemes: {
        token: {
          type: 'http',
          scheme: 'bearer',
          description:
            "The server's main token (`--token-file`), if it has one. Reads and increments also accept a restricted token " +
            '(`--tokens-file`). Reading requires no token if the server runs with `--public`.',
        },
        tokenInQuery: {
          type: 'apiKey',
          in: 'query',
          name: 'token',
          description:
            'A restricted token in the query, for images and HTML forms, which cannot send headers.',
        },
      },
    },
  };
}

const DESCRIPTION = `Amounts, totals and values are whole numbers up to 2^53 − 1. The server refuses unknown members in a request
body, so that a misspelled \`amount\` does not count as 1. A POST that increments also refuses unknown query parameters,
unless their names begin with \`_\`. Clients must ignore unknown members in a response.

HEAD works wherever GET does. An unknown path gets 404 \`not_found\`. An unsupported method gets 405
\`method_not_allowed\` with an \`Allow\` header. A CORS preflight request from an allowed origin gets 204.

An increment whose response was lost may have been counted. To make retries safe, send a unique \`Idempotency-Key\`
with each increment, and the same key with each retry. The manual lists the conditions under which no increment is lost
or counted twice, in \`docs/exact-counts.md\`.`;

const tags: Readonly<Record<RouteDocs['tag'], string>> = {
  Counters: 'Increment, read, list and merge counters by key.',
  'Shared counter': 'Short paths for the counter with the key `default`.',
  Cluster: 'Manage the servers that replicate counters to each other. Not available on etcd.',
  Server: 'Health, metrics, backups and other information about the server.',
};

const securityOf = ({ access, name }: Route): readonly Schema[] => {
  // `/health` needs no token, but a generated client has to send its token to get the field `reason`.
  if (access === undefined && name !== 'health') return [];
  const isRestricted = access !== 'token' && access !== 'local';
  return [{ token: [] }, ...(isRestricted ? [{ tokenInQuery: [] }] : []), {}];
};

const operationObject = (route: Route, words: RouteDocs): Schema => {
  const parameters = parametersOf(route, words);
  return {
    operationId: route.name,
    tags: [words.tag],
    summary: words.summary,
    description: words.description,
    // The list includes an empty requirement, because a server that has no token needs no authentication.
    security: securityOf(route),
    ...(parameters.length === 0 ? {} : { parameters: parameters.map(parameterObject) }),
    ...(route.body === undefined ? {} : { requestBody: bodyObject(route.body) }),
    responses: {
      ...Object.fromEntries(
        Object.entries(words.responses).map(([status, response]) => [status, responseObject(response)]),
      ),
      ...errorResponsesOf(route, words),
    },
  };
};

/** A parameter together with its name and its location: the path, the query or a header. */
type PlacedParameter = Described &
  Pick<Parameter, 'description' | 'example'> & {
    readonly name: string;
    readonly in: 'path' | 'query' | 'header';
  };

const keyInPath: PlacedParameter = {
  ...key,
  name: 'key',
  in: 'path',
  description: 'The key of the counter. It is one segment of the path, so encode any slash in it as `%2F`.',
  example: 'likes',
};

const parametersOf = (
  { path, query = {} }: Route,
  { headers = {} }: RouteDocs,
): readonly PlacedParameter[] => [
  ...(path.includes('{key}') ? [keyInPath] : []),
  ...Object.entries(query)
    .filter(([, { isUnlisted = false }]) => !isUnlisted)
    .map(([name, each]): PlacedParameter => ({ ...each, name, in: 'query' })),
  ...Object.entries(headers).map(([name, each]): PlacedParameter => ({ ...each, name, in: 'header' })),
];

const parameterObject = ({
  name,
  in: place,
  description,
  isOptional,
  schema,
  example,
}: PlacedParameter): Schema => ({
  name,
  in: place,
  description,
  required: isOptional !== true,
  schema,
  example,
});

const bodyObject = ({ name, shape, example, canBeForm = false }: RequestBody<unknown>): Schema => ({
  required: 'required' in shape.schema,
  content: Object.fromEntries(
    ['application/json', ...(canBeForm ? ['application/x-www-form-urlencoded'] : [])].map((type) => [
      type,
      { schema: { $ref: `#/components/schemas/${name}` }, example },
    ]),
  ),
});

const VALUE: Schema = { schema: { type: 'string', pattern: '^[0-9]+\n$' }, example: '8\n' };

const responseObject = ({
  description,
  type,
  schema,
  example,
  canBeText = false,
  headers = {},
}: ResponseDocs): Schema => ({
  description,
  ...(Object.keys(headers).length === 0
    ? {}
    : {
        headers: Object.fromEntries(
          Object.entries(headers).map(([name, header]) => [name, { ...header, required: true }]),
        ),
      }),
  ...(type === undefined
    ? {}
    : {
        content: {
          [type]: { schema, example },
          ...(canBeText ? { 'text/plain; charset=utf-8': VALUE } : {}),
        },
      }),
});

/** The error codes that any request can get, for example because it is not valid HTTP or the server has a bug. */
const generalErrors: readonly ErrorCode[] = [
  'bad_request',
  'timeout',
  'expectation_failed',
  'unknown_host',
  'not_local',
  'too_many_requests',
  'head_too_large',
  'internal',
  'unsupported_version',
];

/** The error codes for requests whose path or method matches no route. */
export const otherErrors: readonly ErrorCode[] = ['not_found', 'method_not_allowed'];

const bodyErrors: readonly ErrorCode[] = [
  'invalid_json',
  'body_too_large',
  'not_json',
  'unsupported_encoding',
  'unsupported_transfer',
];

/** Derives the error codes that a route can return from its declaration. `generalErrors` are not included. */
function codesOf(route: Route, words: RouteDocs): Set<ErrorCode> {
  const { access, method, needs, body, query = {} } = route;
  const parameters = [...parametersOf(route, words), ...Object.values(query)];
  const codes = [...parameters.flatMap(({ errors: each }) => each), ...(words.errors ?? [])];
  if (body !== undefined) codes.push(...bodyErrors, ...body.shape.errors);
  if (route.hasStrictQuery) codes.push('invalid_query');
  if (access !== undefined) codes.push('unauthorized', 'forbidden');
  if (method === 'POST') codes.push('foreign_origin');
  if (needs !== undefined) codes.push('starting');
  if (needs === 'cluster') codes.push('not_supported');
  return new Set(codes);
}

/**
 * Returns a route's OpenAPI error responses by status. The `default` response covers errors that any route can return.
 */
function errorResponsesOf(route: Route, words: RouteDocs): Record<string, Schema> {
  const byStatus = new Map<number, ErrorCode[]>();
  for (const code of codesOf(route, words)) {
    const { status } = answerTo(code);
    byStatus.set(status, [...(byStatus.get(status) ?? []), code]);
  }
  // OpenAPI's `default` does not apply to a status that is listed, so add the general errors to those statuses too.
  for (const code of generalErrors) byStatus.get(answerTo(code).status)?.push(code);
  return {
    ...Object.fromEntries(
      [...byStatus].map(([status, codes]) => [status, errorResponse([...new Set(codes)])]),
    ),
    default: { $ref: '#/components/responses/Refused' },
  };
}

const answerTo = (code: ErrorCode): ReturnType<typeof errorStatusOf> => errorStatusOf(new ApiError(code, ''));

function errorResponse(codes: readonly ErrorCode[]): Schema {
  const headers = headersOf(codes);
  return {
    description: codes.map((code) => `- \`${code}\`: ${errors[code][1]}`).join('\n'),
    ...(Object.keys(headers).length === 0 ? {} : { headers }),
    content: { 'application/json': { schema: errorWith(codes) } },
  };
}

const errorWith = (codes: readonly ErrorCode[]): Schema => ({
  allOf: [
    { $ref: '#/components/schemas/Error' },
    { properties: { error: { properties: { code: { type: 'string', enum: codes } } } } },
  ],
});

/** Describes the headers of the error responses with these codes. A header is required only if every code sends it. */
function headersOf(codes: readonly ErrorCode[]): Readonly<Record<string, Schema>> {
  const sent = codes.map((code) => Object.keys(answerTo(code).headers));
  return Object.fromEntries(
    Object.entries(headers)
      .map(([name, header]) => ({
        name,
        header,
        count: sent.filter((names) => names.includes(name.toLowerCase())).length,
      }))
      .filter(({ count }) => count > 0)
      .map(({ name, header, count }) => [name, { ...header, required: count === codes.length }]),
  );
}

const headers: Readonly<Record<string, Schema>> = {
  'Retry-After': {
    description: 'The number of seconds to wait before trying again.',
    schema: { type: 'integer', minimum: 1 },
  },
  'WWW-Authenticate': {
    description:
      'The authentication scheme for sending the token. It has `error="invalid_token"` if the token is wrong, and `error="insufficient_scope"` if a restricted token does not permit the request.',
    schema: { type: 'string', pattern: '^Bearer ' },
  },
  'Accept-Encoding': {
    description: 'Shows that request bodies must not be compressed.',
    schema: { type: 'string', const: 'identity' },
  },
};

const refused = {
  description: [
    'Any request can fail with one of these errors:',
    '',
    ...generalErrors.map((code) => `- ${answerTo(code).status} \`${code}\`: ${errors[code][1]}`),
  ].join('\n'),
  headers: headersOf(generalErrors),
  content: { 'application/json': { schema: errorWith(generalErrors) } },
};

const errorSchemas: Readonly<Record<string, Schema>> = {
  Error: {
    type: 'object',
    required: ['error'],
    properties: {
      error: {
        type: 'object',
        required: ['code', 'message'],
        properties: {
          code: { $ref: '#/components/schemas/ErrorCode' },
          message: {
            type: 'string',
            description: 'A human-readable description of the error. Its wording can change.',
          },
          keys: {
            type: 'array',
            items: { type: 'string' },
            description:
              'Only if an increment gets `unavailable` because of some of its counters: the keys of those counters.',
          },
        },
      },
    },
    examples: [{ error: { code: 'overflow', message: 'the value of "likes" would pass 2^53 - 1' } }],
  },
  ErrorCode: {
    type: 'string',
    enum: Object.keys(errors),
    description:
      'A machine-readable error code. A code never changes its meaning, but later versions may add codes.',
  },
};
