/** Declares the routes that increment counters. */
import { CONTROL_CHARACTERS } from '../../common/crdt/names.ts';
import { ApiError } from '../store/api-error.ts';
import type { Counted, Increment, Store } from '../store/store.ts';
import { badgeQuery, returnUrl, withMaxAmounts } from './access.ts';
import { SHARED_KEY, countJson, shared } from './counter-routes.ts';
import { storeErrors } from './errors.ts';
import {
  idempotencyKeyHeader,
  idempotencyKeyInQuery,
  idempotencyKeyOf,
  idempotencyOf,
} from './idempotency-key.ts';
import { countedReply } from './negotiation.ts';
import { GARBLED, isGarbled, type Parameter } from './query.ts';
import { jsonReply, type Reply, valueAfter } from './reply.ts';
import { type Context, type Exchange, type HeaderDocs, json, key, type RequestBody, route } from './route.ts';
import { nameOf, objectOf, optional, type Shape, wholeNumber } from './shape.ts';
import type { Grant } from './tokens.ts';

const howMany = wholeNumber(
  'the amount',
  1,
  'invalid_amount',
  'The amount to add to the counter. The default is 1.',
);
const amount = optional(howMany);

const amountInQuery: Parameter<number | undefined> = {
  ...amount,
  description: 'The same as `amount` in the body. If the request has both, they must be equal.',
  example: 5,
};

const visitorId = nameOf(
  'once',
  'invalid_body',
  'An id for a visitor: 1 to 256 bytes of UTF-8 without control characters or U+FFFD. Further increments of this counter ' +
    'with the same id are not counted while the server remembers the visitor (see `once_days` in `/health`).',
);

const once: Shape<string | undefined> = optional({
  ...visitorId,
  schema: { ...visitorId.schema, pattern: String.raw`^[^${CONTROL_CHARACTERS}\ufffd]*$` },
  decode(value) {
    const id = visitorId.decode(value);
    if (!isGarbled(id)) return id;
    throw new ApiError('invalid_body', `once ${GARBLED}`);
  },
});

const onceInQuery: Parameter<string | undefined> = {
  ...once,
  description: 'The same as `once` in the body. If the request has both, they must be equal.',
  example: 'visitor-1',
};

/** access.ts reads the token before the route runs. It is declared here so that a strict query accepts it. */
const tokenInQuery: Parameter<undefined> = {
  schema: { type: 'string' },
  errors: [],
  description: 'A restricted token.',
  example: '',
  isUnlisted: true,
  isList: true,
  decode: () => undefined,
};

/** The `return_to` field of a form: the URL to redirect to. `returnUrl` checks later whether that URL is allowed. */
const returnTo: Shape<string | undefined> = optional({
  schema: {
    type: 'string',
    minLength: 1,
    description:
      'For HTML forms: the URL to redirect the browser to, instead of the badge. It must be on this server, or on an origin ' +
      'that `--allow-origin` lists.',
  },
  errors: ['invalid_body'],
  decode(value) {
    if (typeof value === 'string' && value !== '') return value;
    throw new ApiError('invalid_body', 'return_to must be the URL of a page');
  },
});

interface IncrementRequest {
  readonly amount: number | undefined;
  readonly once: string | undefined;
  readonly return_to: string | undefined;
}

const incrementBody: RequestBody<IncrementRequest> = {
  name: 'IncrementRequest',
  shape: objectOf('the body', { amount, once, return_to: returnTo }),
  example: { amount: 5 },
  canBeForm: true,
};

type IncrementParams = Pick<IncrementRequest, 'amount' | 'once'>;

/**
 * Combines the query and the body into one increment. The amount defaults to 1. Throws an ApiError if they conflict.
 */
function incrementOf(name: string, body: IncrementParams, inQuery: Partial<IncrementParams> = {}): Increment {
  const { amount: by = body.amount, once: visitor = body.once } = inQuery;
  if (by !== (body.amount ?? by)) {
    throw new ApiError(
      'invalid_amount',
      'the query and the body have different amounts: send only one of them',
    );
  }
  if (visitor !== (body.once ?? visitor)) {
    throw new ApiError(
      'invalid_body',
      'the query and the body have different values for "once": send only one of them',
    );
  }
  return { key: name, amount: by ?? 1, once: visitor };
}

const retryKey = { 'Idempotency-Key': idempotencyKeyHeader };

/** The query parameters of a batch, whose amounts and visitors are in its body. */
const queryOfMany = { idempotency_key: idempotencyKeyInQuery, token: tokenInQuery };

/** The query parameters of the routes that increment a single counter. */
const queryOfOne = { amount: amountInQuery, once: onceInQuery, ...queryOfMany };

/** An increment request, with its token's permissions and the idempotency key from its query, if any. */
interface IncrementExchange extends Exchange {
  readonly grant: Grant;
  readonly query: { readonly idempotency_key: string | undefined };
}

const scope: HeaderDocs = {
  'Idempotency-Scope': {
    description:
      'Where a retry with the same idempotency key is safe: only at this server (`server`), or at any server that shares its store in etcd (`store`).',
    schema: { type: 'string', enum: ['server', 'store'] },
  },
};

/** Returns the header that tells a client whether a retry must go to this server or can go to any server. */
const scopeHeader = ({ memory }: Store): Record<string, string> => ({ 'idempotency-scope': memory.scope });

const location: HeaderDocs = {
  Location: {
    description: 'The URL from `return_to`, or else the relative URL of the badge.',
    schema: { type: 'string' },
  },
};

const FORMS =
  " Web pages can also send this request as an HTML form or with `navigator.sendBeacon`. A browser that submits a form is redirected to the counter's badge.";

/**
 * Checks the token's permissions, and applies the increments atomically. `kind` says whether the route takes one
 * increment or a batch. Throws an ApiError if the token does not permit an increment or the idempotency key is invalid,
 * and rejects with an ApiError if the store refuses.
 */
function countIncrements(
  context: Context,
  { request, grant, query }: IncrementExchange,
  kind: 'one' | 'many',
  increments: readonly Increment[],
): Promise<Counted> {
  const permitted = withMaxAmounts(grant, increments);
  const id = idempotencyKeyOf(request, query.idempotency_key);
  const idempotency = id === undefined ? undefined : idempotencyOf(id, grant, kind, increments, context);
  return context.store.increment(permitted, idempotency);
}

/** Returns the OpenAPI descriptions of the successful responses of a route that increments a single counter. */
const responsesOf = (answer: typeof counted) => ({
  200: { ...answer, canBeText: true, headers: scope },
  204: {
    description:
      'The increment is counted. The browser that submitted the form is not redirected, because it is not permitted to see the badge.',
    headers: scope,
  },
  303: { ...answer, headers: { ...scope, ...location } },
});

/**
 * Increments the counter `name`, and responds with the JSON from `jsonOf`. A browser that submitted a form is
 * redirected to the form's `return_to` page, or else to the relative URL `badge`. If the browser is not permitted to
 * see the badge, it gets a 204 and stays on its page.
 */
async function countOne(
  context: Context,
  exchange: IncrementExchange & {
    readonly query: IncrementParams;
    readonly body: IncrementRequest;
  },
  name: string,
  badge: string,
  jsonOf: (result: Counted, one: Increment) => string,
): Promise<Reply> {
  const { store, access } = context;
  const { request, query, body, grant, search } = exchange;
  const one = incrementOf(name, body, query);
  const token = badgeQuery(access, grant, search, name);
  const page =
    returnUrl(access, request, body.return_to) ?? (token === undefined ? undefined : badge + token);
  const result = await countIncrements(context, exchange, 'one', [one]);
  return countedReply(request, valueAfter(result), jsonOf(result, one), page, scopeHeader(store));
}

/** Returns the JSON member `counted` for an increment with `once`. Other increments always count, so they get `''`. */
const countedJson = ({ hasCounted }: Counted, { once: visitor }: Increment, index = 0): string =>
  visitor === undefined || hasCounted === undefined ? '' : `,"counted":${hasCounted[index]}`;

const incrementJson = (result: Counted, one: Increment, index = 0): string =>
  `{"key":${JSON.stringify(one.key)},"node_id":${JSON.stringify(result.nodeId)},"new_value":${valueAfter(result, index)}${countedJson(result, one, index)}}`;

const counted = json('The increment is counted.', 'Incremented', {
  key: 'likes',
  node_id: 'node-1',
  new_value: 8,
});

export const increment = route('POST /counter/incr/{key}', {
  name: 'increment',
  needs: 'store',
  access: 'increment',
  isWrite: true,
  query: queryOfOne,
  hasStrictQuery: true,
  body: incrementBody,
  words: {
    tag: 'Counters',
    summary: 'Increment a counter',
    description:
      'Responds when the increment is durable. A counter that does not exist begins at 0. Without an amount, it is ' +
      'incremented by 1.' +
      FORMS,
    headers: retryKey,
    responses: responsesOf(counted),
    errors: storeErrors.increment,
  },
  handle: (context, exchange) =>
    countOne(context, exchange, exchange.key, `../../badge/${exchange.segment}.svg`, incrementJson),
});

const oneOfMany = objectOf('an increment', { key, amount, once });

const increments: Shape<readonly Increment[]> = {
  schema: { type: 'array', minItems: 1, items: oneOfMany.schema },
  errors: ['invalid_increments', ...oneOfMany.errors],
  decode(value) {
    if (!Array.isArray(value) || value.length === 0) {
      throw new ApiError(
        'invalid_increments',
        '"increments" must be a non-empty list of objects such as {"key": "likes", "amount": 1}',
      );
    }
    return value.map((each: unknown, index) => {
      try {
        const one = oneOfMany.decode(each);
        return incrementOf(one.key, one);
      } catch (error) {
        throw error instanceof ApiError
          ? new ApiError(error.code, `increments[${index}]: ${error.message}`)
          : error;
      }
    });
  },
};

export const incrementMany = route('POST /counters/incr', {
  name: 'increment_many',
  needs: 'store',
  access: 'increment',
  isWrite: true,
  query: queryOfMany,
  hasStrictQuery: true,
  body: {
    name: 'BatchRequest',
    shape: objectOf('the body', { increments }),
    example: { increments: [{ key: 'likes' }, { key: 'views', amount: 2 }] },
  },
  words: {
    tag: 'Counters',
    summary: 'Increment several counters at once',
    description:
      'The batch is atomic: either all increments are counted, or none. The same key may appear more than once. ' +
      'If only some of the counters have to wait, the error `unavailable` lists them in its field `keys`.',
    headers: retryKey,
    responses: {
      200: {
        ...json('All increments are counted.', 'BatchResult', {
          results: [
            { key: 'likes', node_id: 'node-1', new_value: 9 },
            { key: 'views', node_id: 'node-1', new_value: 2 },
          ],
        }),
        headers: scope,
      },
    },
    errors: storeErrors.increment,
  },
  async handle(context, exchange) {
    const all = exchange.body.increments;
    const result = await countIncrements(context, exchange, 'many', all);
    const results = all.map((each, index) => incrementJson(result, each, index));
    return jsonReply(`{"results":[${results.join(',')}]}`, 200, scopeHeader(context.store));
  },
});

export const incrementShared = route('POST /increment', {
  name: 'increment_shared',
  needs: 'store',
  access: 'increment',
  isWrite: true,
  query: queryOfOne,
  hasStrictQuery: true,
  body: incrementBody,
  words: {
    tag: 'Shared counter',
    summary: 'Increment the shared counter',
    description: `Responds when the increment is durable. The default amount is 1.${FORMS}`,
    headers: retryKey,
    responses: responsesOf(shared),
    errors: storeErrors.increment,
  },
  handle: (context, exchange) =>
    countOne(context, exchange, SHARED_KEY, `badge/${SHARED_KEY}.svg`, (result, one) =>
      countJson(result.nodeId, valueAfter(result), countedJson(result, one)),
    ),
});
