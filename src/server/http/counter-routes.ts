/** Declares the routes that read and merge counters. */
import { LOWER_BOUND } from '../../common/crdt/counter-state.ts';
import { type GCounter, isTotal } from '../../common/crdt/g-counter.ts';
import { isObject } from '../../common/runtime/json.ts';
import { checkNotOut } from '../life.ts';
import { ApiError } from '../store/api-error.ts';
import type { NamedCounter } from '../store/store.ts';
import { checkRead } from './access.ts';
import { storeErrors } from './errors.ts';
import { valueReply } from './negotiation.ts';
import type { Parameter } from './query.ts';
import { counterJson, jsonReply, partsJson, type Reply } from './reply.ts';
import { json, key, route } from './route.ts';
import { nameOf, objectOf, optional, type Shape, TOTAL, wholeNumber } from './shape.ts';
import { noPeriod } from './unsupported-requests.ts';

/** An example counter for the OpenAPI document. */
export const counter = { key: 'likes', value: 8, nodes: { 'node-1': 5, 'node-2': 3 } };

export const read = route('GET /counter/{key}', {
  name: 'read',
  needs: 'store',
  access: 'read',
  query: noPeriod,
  words: {
    tag: 'Counters',
    summary: 'Read a counter',
    description: 'A counter that was never incremented has the value 0, and its `nodes` is empty.',
    responses: { 200: { ...json('The counter.', 'Counter', counter), canBeText: true } },
    errors: ['removed', ...storeErrors.read],
  },
  async handle({ store, state, access }, exchange) {
    checkNotOut(state);
    checkRead(access, exchange.grant, exchange.key);
    const found = await store.read(exchange.key);
    return valueReply(exchange.request, found.value, counterJson(found));
  },
});

/**
 * The maximum number of keys in one read. The 16 KiB limit on headers usually applies first: it fits 700 keys of 16
 * bytes.
 */
const MAX_KEYS = 1000;

const keys: Parameter<readonly string[]> = {
  schema: { type: 'array', minItems: 1, maxItems: MAX_KEYS, items: key.schema },
  errors: key.errors,
  description: 'The keys of the counters to read. Repeat the parameter for each key.',
  example: ['likes', 'views'],
  isList: true,
  decode(all) {
    if (Array.isArray(all) && all.length > 0 && all.length <= MAX_KEYS) return all.map(key.decode);
    throw new ApiError(
      'invalid_key',
      `the query must have 1 to ${MAX_KEYS} keys, for example ?key=likes&key=views`,
    );
  },
};

export const readMany = route('GET /counters/values', {
  name: 'read_many',
  needs: 'store',
  access: 'read',
  query: { key: keys, ...noPeriod },
  words: {
    tag: 'Counters',
    summary: 'Read the values of several counters',
    description:
      'Returns the values in the order of the keys in the request. A counter that was never incremented is 0.',
    responses: {
      200: json('The values.', 'Values', {
        counters: [
          { key: 'likes', value: 8 },
          { key: 'views', value: 0 },
        ],
      }),
    },
    errors: ['removed', ...storeErrors.read],
  },
  async handle({ store, state, access, turns }, { query, grant }) {
    checkNotOut(state);
    for (const each of query.key) checkRead(access, grant, each);
    const found = await turns.read('keys', query.key.length, () =>
      Promise.all(query.key.map((each) => store.read(each))),
    );
    return valuesReply(found);
  },
});

const valuesReply = (counters: readonly NamedCounter[]): Reply =>
  jsonReply(JSON.stringify({ counters: counters.map(({ key: name, value }) => ({ key: name, value })) }));

const nodeName = nameOf('a replica id in "nodes"', 'invalid_nodes', 'The replica id of a server.');

const nodes: Shape<GCounter> = {
  schema: {
    type: 'object',
    propertyNames: nodeName.schema,
    additionalProperties: TOTAL,
    description: 'Totals by replica id.',
  },
  errors: nodeName.errors,
  decode(value) {
    if (!isObject(value)) {
      throw new ApiError(
        'invalid_nodes',
        '"nodes" must be an object that maps replica ids to totals, such as {"node-1": 5}',
      );
    }
    return new Map(
      Object.entries(value).map(([name, total]) => {
        if (isTotal(total)) return [nodeName.decode(name), total];
        throw new ApiError(
          'invalid_nodes',
          `the total of ${JSON.stringify(name)} must be a whole number from 0 to 2^53 - 1`,
        );
      }),
    );
  },
};

const floor = wholeNumber(
  'the floor',
  0,
  'invalid_floor',
  'A lower bound: the counter is raised to this if its totals add up to less, as by `POST /sync`.',
);

const source = optional(
  nameOf(
    'the source',
    'invalid_body',
    'The `source` from `/counter/sync/{key}`. With it, a server refuses to hide a total that another server has counted under the same node id.',
  ),
);

export const merge = route('POST /counter/merge/{key}', {
  name: 'merge',
  needs: 'store',
  access: 'token',
  isWrite: true,
  body: {
    name: 'MergeRequest',
    shape: objectOf('the body', { nodes, floor: optional(floor), key: optional(key), source }),
    example: { nodes: { 'node-2': 3, 'node-3': 4 } },
    maxBytes: ({ maxMergeBytes }) => maxMergeBytes,
  },
  words: {
    tag: 'Counters',
    summary: 'Merge totals into a counter',
    description:
      'Keeps the larger total for each replica id, so merges can safely be repeated or reordered. You can send the response ' +
      'of `/counter/sync/{key}` from another server unchanged. If the body has a `key`, it must match the path. The body ' +
      'can be up to 64 KiB, plus 800 bytes times `--max-nodes`.',
    responses: { 200: json('The counter after the merge.', 'Counter', counter) },
    errors: storeErrors.merge,
  },
  async handle({ store }, { body, ...exchange }) {
    if (body.key !== undefined && body.key !== exchange.key) {
      throw new ApiError('invalid_key', 'the key in the body differs from the key in the path');
    }
    const parts = body.floor === undefined ? body.nodes : new Map(body.nodes).set(LOWER_BOUND, body.floor);
    return jsonReply(counterJson(await store.merge(exchange.key, parts, body.source)));
  },
});

/** The maximum number of counters in one request to `/counters/merge`. */
export const MAX_MERGES = 1000;

const oneMerge = objectOf('a counter', { key, nodes, source });

const merges: Shape<readonly ReturnType<typeof oneMerge.decode>[]> = {
  schema: { type: 'array', maxItems: MAX_MERGES, items: oneMerge.schema },
  errors: oneMerge.errors,
  decode(value) {
    if (Array.isArray(value) && value.length <= MAX_MERGES) return value.map(oneMerge.decode);
    throw new ApiError(
      'invalid_body',
      `"counters" must be a list of up to ${MAX_MERGES} objects with "key" and "nodes"`,
    );
  },
};

export const mergeMany = route('POST /counters/merge', {
  name: 'merge_many',
  needs: 'store',
  access: 'token',
  isWrite: true,
  body: {
    name: 'MergeManyRequest',
    shape: objectOf('the body', { counters: merges }),
    example: { counters: [{ key: 'likes', nodes: { 'node-2': 3 } }] },
  },
  words: {
    tag: 'Counters',
    summary: 'Merge totals into several counters',
    description:
      'Merges each counter as `/counter/merge/{key}` does. The request is not atomic: after an error, some of the counters ' +
      'may have been merged. It is safe to repeat the request.',
    responses: {
      200: json('The values after the merges, in the order of the request.', 'Values', {
        counters: [{ key: 'likes', value: 8 }],
      }),
    },
    errors: storeErrors.merge,
  },
  async handle({ store }, { body }) {
    const merged = body.counters.map((each) => store.merge(each.key, each.nodes, each.source));
    // Wait for all merges even if one fails. Otherwise the client could retry while the store is still working on them.
    await Promise.allSettled(merged);
    return valuesReply(await Promise.all(merged));
  },
});

export const sync = route('GET /counter/sync/{key}', {
  name: 'sync',
  needs: 'store',
  access: 'token',
  words: {
    tag: 'Counters',
    summary: "Read a counter's totals for merging",
    description:
      'Returns the state of a counter in the form that `/counter/merge/{key}` on another server accepts.',
    responses: {
      200: json('The state.', 'CounterState', {
        key: 'likes',
        nodes: { 'node-1': 5, 'node-2': 3 },
        source: 'node-1~q83vEjRWeJA1',
      }),
    },
    errors: storeErrors.read,
  },
  async handle({ store }, exchange) {
    const found = await store.read(exchange.key);
    const name = store.sourceOf?.(found);
    const more = name === undefined ? '' : `,"source":${JSON.stringify(name)}`;
    return jsonReply(`{"key":${JSON.stringify(found.key)},${partsJson(found)}${more}}`);
  },
});

/** The key of the shared counter, which is the one that `/count`, `/increment` and `/sync` use without naming a key. */
export const SHARED_KEY = 'default';

export const shared = json('The shared counter.', 'Count', { count: 8, node_id: 'node-1' });

/** Encodes the response for the shared counter. `more` is JSON text with extra members, such as `,"counted":true`. */
export const countJson = (nodeId: string, value: number, more = ''): string =>
  `{"count":${value},"node_id":${JSON.stringify(nodeId)}${more}}`;

export const count = route('GET /count', {
  name: 'count',
  needs: 'store',
  access: 'read',
  query: noPeriod,
  words: {
    tag: 'Shared counter',
    summary: 'Read the shared counter',
    description:
      'The shared counter is the counter with the key `default`, so you can also read it at `/counter/default`.',
    responses: { 200: { ...shared, canBeText: true } },
    errors: ['removed', ...storeErrors.read],
  },
  async handle({ store, state, access }, { request, grant }) {
    checkNotOut(state);
    checkRead(access, grant, SHARED_KEY);
    const { value } = await store.read(SHARED_KEY);
    return valueReply(request, value, countJson(store.nodeId, value));
  },
});

const lowerBound = wholeNumber(
  'the count',
  0,
  'invalid_count',
  'The lower bound. If the value of the counter is lower, it is raised to this.',
);

export const syncShared = route('POST /sync', {
  name: 'sync_shared',
  needs: 'store',
  access: 'token',
  isWrite: true,
  body: {
    name: 'RaiseRequest',
    shape: objectOf('the body', { count: lowerBound }),
    example: { count: 8 },
  },
  words: {
    tag: 'Shared counter',
    summary: 'Raise the shared counter to a lower bound',
    description:
      'Raises the value to `count` if it is lower. It is safe to repeat the request. ' +
      'In a cluster, raising the value needs an answer from every server, and otherwise fails with `unavailable`.',
    responses: { 200: shared },
    errors: storeErrors.raiseTo,
  },
  async handle({ store, state }, { body }) {
    checkNotOut(state);
    const value = await store.raiseTo(SHARED_KEY, body.count);
    return jsonReply(countJson(store.nodeId, value));
  },
});
