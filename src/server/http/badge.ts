/**
 * Declares the two routes that return badges: `/badge/` shows a counter, and `/views/` increments it first.
 *
 * Any site may embed a badge as an image. Scripts on that site cannot read the image's content, only its size.
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { checkNotOut } from '../life.ts';
import { ApiError } from '../store/api-error.ts';
import { isViewed } from '../store/visitors.ts';
import { checkRead } from './access.ts';
import { badgeSvg } from './badge-svg.ts';
import { storeErrors } from './errors.ts';
import { givenKeyOf, idempotencyKeyInQuery } from './idempotency-key.ts';
import { firstText, isGarbled } from './query.ts';
import { valueAfter } from './reply.ts';
import { type HeaderDocs, key as counterKey, type ResponseDocs, route } from './route.ts';
import { nameOf, optional } from './shape.ts';

const label = optional(
  nameOf(
    'the label',
    'invalid_label',
    'The text that a badge shows before the value: 1 to 256 bytes of UTF-8 without control characters.',
  ),
);

const etagHeader: HeaderDocs = {
  ETag: {
    description: 'Identifies this version of the image, for use in `If-None-Match`.',
    schema: { type: 'string' },
  },
};

/** The length of a badge's ETag in Base64 characters, which gives 132 bits of its SHA-256 hash. */
const ETAG_CHARS = 22;

const BADGE_HEADERS = {
  // Caches must revalidate the badge each time. Image proxies such as GitHub's obey this.
  'cache-control': 'no-cache',
  // Allows the badge on pages that otherwise refuse content from other origins.
  'cross-origin-resource-policy': 'cross-origin',
  // If a bug ever lets a script into the SVG, this policy keeps it from running.
  'content-security-policy': "default-src 'none'",
};

const query = {
  label: {
    ...label,
    description: 'The text to show before the value. The default is the key. Long text is truncated.',
    example: 'Likes',
  },
};

const TYPE = 'image/svg+xml; charset=utf-8';

const picture: ResponseDocs = {
  description: 'The badge.',
  type: TYPE,
  schema: { type: 'string' },
  example: '<svg xmlns="http://www.w3.org/2000/svg"/>',
};

export const badge = route('GET /badge/{key}.svg', {
  name: 'badge',
  needs: 'store',
  access: 'read',
  query: {
    ...query,
    minus: {
      ...optional(counterKey),
      description:
        'The key of a second counter whose value is subtracted, for example a counter of likes that were taken back.',
      example: 'likes/undone',
    },
  },
  words: {
    tag: 'Counters',
    summary: 'Show a counter as a badge',
    description: 'A small SVG image with a label and the value. Any site can embed it.',
    headers: {
      'If-None-Match': {
        schema: { type: 'string' },
        errors: [],
        isOptional: true,
        description: 'The `ETag` of the image that the client has cached. Browsers send it automatically.',
        example: '"k3f9qz"',
      },
    },
    responses: {
      200: { ...picture, headers: etagHeader },
      304: { description: 'The cached image is still current.', headers: etagHeader },
    },
    errors: ['removed', ...storeErrors.read],
  },
  async handle({ store, state, access }, { request, key, query: params, grant }) {
    checkNotOut(state);
    for (const each of [key, params.minus ?? key]) checkRead(access, grant, each);
    const [{ value }, less] = await Promise.all([
      store.read(key),
      params.minus === undefined ? undefined : store.read(params.minus),
    ]);
    const body = badgeSvg(params.label ?? key, value - (less?.value ?? 0));
    const etag = `"${createHash('sha256').update(body).digest('base64url').slice(0, ETAG_CHARS)}"`;
    const headers = { ...BADGE_HEADERS, etag };
    const reply = { type: TYPE, headers };
    if (hasCopy(request.headers['if-none-match'], etag)) return { ...reply, status: 304, body: '' };
    return { ...reply, status: 200, body };
  },
});

/** The headers of a badge that counts views. Some image proxies cache an image unless all three directives are set. */
const NOT_KEPT = { ...BADGE_HEADERS, 'cache-control': 'no-store, no-cache, max-age=0' };

export const countView = route('GET /views/{key}.svg', {
  name: 'count_view',
  needs: 'store',
  isWrite: true,
  query: {
    ...query,
    once: {
      schema: { type: 'string' },
      isOptional: true,
      example: 'visitor-1',
      description:
        'An id for a visitor. Further views with the same id are not counted. An id that is not UTF-8, or has U+FFFD, is ignored.',
      // An <img> cannot show an error message, so accept any value, and do not refuse misspellings of the name.
      errors: [],
      spellings: /^once$/,
      isList: true,
      decode: firstText,
    },
    idempotency_key: idempotencyKeyInQuery,
  },
  words: {
    tag: 'Counters',
    summary: 'Count a view and show the badge',
    description:
      'Adds 1 to a counter and returns its badge, so that a page can count views without a script or a token. The key must ' +
      'begin with a prefix from `--count-views`. `HEAD` requests and prefetches are not counted.',
    responses: { 200: picture },
    errors: ['forbidden', ...storeErrors.increment],
  },
  async handle({ store, state, access }, { request, key, query: params }) {
    checkNotOut(state);
    const { maxCounters = Infinity } = access;
    if (!isViewed(access, key)) {
      throw new ApiError(
        'forbidden',
        `views of ${JSON.stringify(key)} are not counted, because the key does not begin with a prefix from --count-views`,
        { token: 'irrelevant' },
      );
    }
    // Treat an idempotency key like a visitor id. This route needs no token, so anybody could otherwise fill the table
    // of idempotency keys, and other clients would be refused. The visitors of views take no room from others.
    const ids = [params.once, givenKeyOf(request, params.idempotency_key)];
    const once = ids.find((id) => id !== undefined && !isGarbled(id));
    const isView = request.method === 'GET' && !isPrefetch(request);
    // Anybody can create counters through this route, so it stops creating them at half of --max-counters.
    const isNearlyFull = isView && (await store.health()).counters >= maxCounters / 2;
    if (isNearlyFull && (await store.read(key)).value === 0) {
      throw new ApiError(
        'too_many_counters',
        'a view cannot create a new counter, because half of --max-counters is in use',
      );
    }
    // Servers on etcd share the --count-views that was written last. If that value lacks this key's prefix, the store
    // keeps the visitor for the whole window, and the visitor takes room in --max-visitors. A request with `maxAmount`
    // can only fill nine tenths of that limit, so strangers still cannot take the room that is reserved for programs.
    const value = isView
      ? valueAfter(await store.increment([{ key, amount: 1, once, maxAmount: 1 }]))
      : (await store.read(key)).value;
    return { status: 200, type: TYPE, headers: NOT_KEPT, body: badgeSvg(params.label ?? key, value) };
  },
});

/** Whether the request is a browser's prefetch or preview, which nobody may ever look at and which is not a view. */
const isPrefetch = ({ headers }: IncomingMessage): boolean =>
  ['sec-purpose', 'purpose', 'x-purpose', 'x-moz'].some((name) =>
    /prefetch|preview/.test(String(headers[name])),
  );

/**
 * Whether the `If-None-Match` header matches the ETag, so that the client's cached copy is current (RFC 9110, 13.1.2).
 */
const hasCopy = (ifNoneMatch: string | undefined, etag: string): boolean =>
  ifNoneMatch !== undefined &&
  (ifNoneMatch.trim() === '*' ||
    ifNoneMatch.split(',').some((each) => each.trim().replace(/^W\//, '') === etag));
