/** Declares the routes that list and watch counters. */
import { isTotal } from '../../common/crdt/g-counter.ts';
import { checkNotOut } from '../life.ts';
import { ApiError } from '../store/api-error.ts';
import type { NamedCounter } from '../store/store.ts';
import { checkReadAll, corsHeaders } from './access.ts';
import { counter } from './counter-routes.ts';
import { type Balance, largestBalances } from './balances.ts';
import { errorStatusOf, storeErrors } from './errors.ts';
import type { Parameter } from './query.ts';
import { counterJson, jsonReply, type Reply } from './reply.ts';
import { json, route } from './route.ts';
import { NAME, nameOf } from './shape.ts';
import { noPeriod } from './unsupported-requests.ts';

const somePrefix = nameOf('the prefix', 'invalid_prefix', 'The prefix that the keys must begin with.');

/** The `prefix` query parameter. If it is empty or missing, all counters are selected. */
export const prefix: Parameter<string> = {
  schema: { ...NAME, default: '' },
  errors: somePrefix.errors,
  isOptional: true,
  description: 'Includes only the counters whose keys begin with this prefix.',
  example: 'page/',
  decode: (text = '') => (text === '' ? text : somePrefix.decode(text)),
};

const ORDERS = ['key', 'value', 'balance'] as const;

const order: Parameter<(typeof ORDERS)[number]> = {
  schema: { type: 'string', enum: ORDERS, default: 'key' },
  errors: ['invalid_order'],
  isOptional: true,
  description:
    'The sort order. `key` sorts by key, and `value` puts the largest values first. `balance` is like `value`, but ' +
    'subtracts the counter `KEY/undone` from each counter `KEY`, and omits the `/undone` counters. Only `key` supports `cursor`.',
  example: 'key',
  decode(text = 'key') {
    const found = ORDERS.find((each) => each === text);
    if (found !== undefined) return found;
    throw new ApiError('invalid_order', 'the order must be key, value or balance');
  },
};

const MAX_PAGE = 1000;

const limit: Parameter<number> = {
  schema: { type: 'integer', minimum: 1, maximum: MAX_PAGE, default: 100 },
  errors: ['invalid_limit'],
  isOptional: true,
  description: 'The maximum number of counters in the response.',
  example: 10,
  decode(value = 100) {
    if (isTotal(value) && value >= 1 && value <= MAX_PAGE) return value;
    throw new ApiError('invalid_limit', `the limit must be a whole number from 1 to ${MAX_PAGE}`);
  },
};

/** The `cursor` query parameter, which is the last key of the previous page in Base64url. */
const cursor: Parameter<string | undefined> = {
  schema: { type: 'string', pattern: '^[A-Za-z0-9_-]+$' },
  errors: ['invalid_cursor'],
  isOptional: true,
  description: 'The `next_cursor` of the previous page.',
  example: 'bGlrZXM',
  decode(text) {
    if (text === undefined) return undefined;
    const bytes = typeof text === 'string' ? Buffer.from(text, 'base64url') : Buffer.alloc(0);
    if (bytes.length > 0 && bytes.toString('base64url') === text) return bytes.toString();
    throw new ApiError('invalid_cursor', 'the cursor must be the "next_cursor" of the previous page');
  },
};

export const list = route('GET /counters', {
  name: 'list',
  needs: 'store',
  access: 'read',
  isCostly: true,
  query: { prefix, order, limit, cursor, ...noPeriod },
  words: {
    tag: 'Counters',
    summary: 'List counters',
    description:
      'Lists counters sorted by key, in the order of UTF-16 code units. To get the next page, pass `next_cursor` as `cursor`, ' +
      'until `next_cursor` is null. A page ends early when it reaches 1 MiB. With `order=value`, the response is a single ' +
      'page of the largest counters, with ties sorted by key, and all its values are from the same moment.',
    responses: { 200: json('A page.', 'CounterPage', { counters: [counter], next_cursor: 'bGlrZXM' }) },
    errors: ['removed', ...storeErrors.largest],
  },
  async handle({ store, state, turns }, { query, grant }) {
    checkNotOut(state);
    checkReadAll(grant, query.prefix);
    if (query.order === 'key') {
      // Fetch one more counter than the limit, to find out whether there is another page.
      const page = await turns.read('list', query.limit, () =>
        turns.resume(store.list(query.prefix, query.cursor, query.limit + 1)),
      );
      return pageReply(page, query.limit, true);
    }
    if (query.cursor !== undefined) {
      throw new ApiError(
        'invalid_cursor',
        'a cursor requires order=key: the other orders return a single page',
      );
    }
    const found =
      query.order === 'value'
        ? await turns.resume(store.largest(query.prefix, query.limit))
        : await largestBalances(store, turns, query.prefix, query.limit);
    return pageReply(found, query.limit, false);
  },
});

/** A page ends early once its JSON is longer than this, which can happen if counters have many totals. */
const MAX_PAGE_CHARS = 2 ** 20;

/**
 * Builds the response with at most `most` counters, or fewer if it would exceed `MAX_PAGE_CHARS`. `next_cursor` is set
 * if counters were left out and `canFollow` is true, which means that the sort order supports paging.
 */
function pageReply(
  found: readonly (NamedCounter & Partial<Balance>)[],
  most: number,
  canFollow: boolean,
): Reply {
  const counters: string[] = [];
  let chars = 0;
  let lastKey = '';
  let isCut = false;
  for (const each of found) {
    isCut = counters.length === most || chars > MAX_PAGE_CHARS;
    if (isCut) break;
    const { balance } = each;
    const text = counterJson(each, balance === undefined ? '' : `,"balance":${balance}`);
    chars += text.length;
    counters.push(text);
    lastKey = each.key;
  }
  const next = isCut && canFollow ? `"${Buffer.from(lastKey).toString('base64url')}"` : 'null';
  return jsonReply(`{"counters":[${counters.join(',')}],"next_cursor":${next}}`);
}

const EVENT_STREAM = {
  'content-type': 'text/event-stream',
  // Without `no-transform`, a proxy that compresses responses holds the events back until its buffer is full.
  'cache-control': 'no-store, no-transform',
  // Without this header, nginx buffers the stream and delays the events.
  'x-accel-buffering': 'no',
};

export const watch = route('GET /counters/watch', {
  name: 'watch',
  access: 'read',
  isCostly: true,
  query: { prefix },
  words: {
    tag: 'Counters',
    summary: 'Watch counters change',
    description:
      'A stream of server-sent events that lasts until the client disconnects. The `data` of each event is a `Counter` with ' +
      'its current value, so a repeated event is harmless. A `reset` event tells the client to list the counters, because ' +
      'only later changes follow. Every stream begins with `reset`, unless it can resume from `Last-Event-ID`. ' +
      'On a private server, only the main token gets event ids and can resume.',
    headers: {
      'Last-Event-ID': {
        schema: { type: 'string' },
        errors: [],
        isOptional: true,
        description: 'The id of the last event that the client has received. Browsers send it automatically.',
        example: 'k3f9qz-17',
      },
    },
    responses: {
      200: {
        description: 'The stream.',
        type: 'text/event-stream',
        schema: { type: 'string', description: 'Events as the HTML standard defines them.' },
        example: `retry: 1000\n\nid: k3f9qz-18\ndata: ${JSON.stringify(counter)}\n\n`,
      },
    },
    errors: ['starting', 'removed', 'too_many_watchers', ...storeErrors.changesAfter],
  },
  async handle(context, { request, beginStream, query, grant, grantNow }) {
    const hasIds = grant === 'everything';
    const checkAllowed = (): void => {
      // A stream with ids shows something of every counter, so its token must stay able to read them all.
      checkReadAll(grantNow(), hasIds ? '' : query.prefix);
      checkNotOut(context.state);
    };
    checkAllowed();
    const { access, watchers } = context;
    const headers = { ...EVENT_STREAM, ...corsHeaders(access, request) };
    if (request.method === 'HEAD') {
      beginStream(headers)?.end();
      return undefined;
    }
    const { 'last-event-id': id } = request.headers;
    const lastEventId = typeof id === 'string' ? id : undefined;
    try {
      await watchers.add(context.store, {
        prefix: query.prefix,
        hasIds,
        lastEventId,
        begin: () => beginStream(headers),
        checkAllowed,
      });
      return undefined;
    } catch (error) {
      const retryAfter = error instanceof ApiError ? errorStatusOf(error).headers['retry-after'] : undefined;
      if (retryAfter === undefined || !request.headers.accept?.includes('text/event-stream')) throw error;
      // A browser's EventSource gives up after an error status, but reconnects when a stream ends. So report a
      // temporary error as an empty stream that says when to retry.
      const body = `retry: ${1000 * Number(retryAfter)}\n\n`;
      return { status: 200, type: 'text/event-stream', body, headers };
    }
  },
});
