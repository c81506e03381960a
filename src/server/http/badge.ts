/**
 * Declares the routes of badges: one that shows a counter, and one that also counts.
 *
 * Badges are made to be shown anywhere, so pages of any origin can show one; they can read only its size.
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { ApiError } from '../store/api-error.ts';
import { checkRead, isViewed } from './access.ts';
import { badgeSvg } from './badge-svg.ts';
import { storeErrors } from './errors.ts';
import { givenKeyOf, idempotencyKeyInQuery } from './idempotency-key.ts';
import { firstText } from './query.ts';
import { type HeaderWords, key as counterKey, type ResponseWords, route } from './route.ts';
import { nameOf, optional } from './shape.ts';

const label = optional(
  nameOf(
    'the label',
    'invalid_label',
    'What a badge says before the value: 1 to 256 bytes of UTF-8 without control characters.',
  ),
);

const etagHeader: HeaderWords = {
  ETag: { description: 'Of this picture, for `If-None-Match`.', schema: { type: 'string' } },
};

/** 132 bits. */
const ETAG_CHARS = 22;

const BADGE_HEADERS = {
  // Caches must revalidate each time. The image proxies of code hosts obey this.
  'cache-control': 'no-cache',
  // Allows the badge on pages that otherwise refuse content from other origins.
  'cross-origin-resource-policy': 'cross-origin',
  // If a mistake lets a script into the picture, it cannot run.
  'content-security-policy': "default-src 'none'",
};

const query = {
  label: {
    ...label,
    description: 'What the badge says before the value, instead of the key. What has no room is cut.',
    example: 'Likes',
  },
};

const TYPE = 'image/svg+xml; charset=utf-8';

const picture: ResponseWords = {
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
        'The key of a counter whose value is subtracted, such as that of likes that were taken back.',
      example: 'likes/undone',
    },
  },
  words: {
    tag: 'Counters',
    summary: 'Show a counter as a badge',
    description: 'A small picture with a label and the value, for pages of any origin.',
    headers: {
      'If-None-Match': {
        schema: { type: 'string' },
        errors: [],
        isOptional: true,
        description: 'The `ETag` of a picture that the client has. Browsers send it by themselves.',
        example: '"k3f9qz"',
      },
    },
    responses: {
      200: { ...picture, headers: etagHeader },
      304: { description: 'The client has it already.', headers: etagHeader },
    },
    errors: storeErrors.read,
  },
  async handle({ store, access }, { request, key, query: asked, grant }) {
    for (const each of [key, asked.minus ?? key]) checkRead(access, grant, each);
    const [{ value }, less] = await Promise.all([
      store.read(key),
      asked.minus === undefined ? undefined : store.read(asked.minus),
    ]);
    const body = badgeSvg(asked.label ?? key, value - (less?.value ?? 0));
    const etag = `"${createHash('sha256').update(body).digest('base64url').slice(0, ETAG_CHARS)}"`;
    const headers = { ...BADGE_HEADERS, etag };
    const reply = { type: TYPE, headers };
    if (hasCopy(request.headers['if-none-match'], etag)) return { ...reply, status: 304, body: '' };
    return { ...reply, status: 200, body };
  },
});

/** Some image proxies of code hosts keep a picture unless all of these forbid it. */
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
      description: 'A text that stands for a visitor, whose further views do not count.',
      // A page cannot show why its picture was refused, so any text will do, and similar names are ignored.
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
      'For pages without scripts. The operator allows it for the counters below a prefix (`--count-views`). `HEAD` and ' +
      'prefetches do not count.',
    responses: { 200: picture },
    errors: ['forbidden', 'overflow', ...storeErrors.raiseTo],
  },
  async handle({ store, access }, { request, key, query: asked }) {
    const { maxCounters = Infinity } = access;
    if (!isViewed(access, key)) {
      throw new ApiError(
        'forbidden',
        `views of ${JSON.stringify(key)} are not counted here; see --count-views`,
      );
    }
    // An idempotency key counts as a visitor. Anybody can make up both, and too many keys would lock others out.
    const once = asked.once ?? givenKeyOf(request, asked.idempotency_key);
    const isView = request.method === 'GET' && !isPrefetch(request);
    // Anybody can make up keys, and must leave room for the counters of others.
    const isNearlyFull = isView && (await store.health()).counters >= maxCounters / 2;
    if (isNearlyFull && (await store.read(key)).value === 0) {
      throw new ApiError('too_many_counters', 'there are too many counters for views to add one');
    }
    const value = isView
      ? (await store.increment([{ key, amount: 1, ...(once !== undefined && { once }) }])).values[0]
      : (await store.read(key)).value;
    return { status: 200, type: TYPE, headers: NOT_KEPT, body: badgeSvg(asked.label ?? key, value ?? 0) };
  },
});

/** Whether a browser loads a page that nobody may ever see. */
const isPrefetch = ({ headers }: IncomingMessage): boolean =>
  ['sec-purpose', 'purpose', 'x-purpose', 'x-moz'].some((name) =>
    /prefetch|preview/.test(String(headers[name])),
  );

/** Whether the client already has this picture (RFC 9110, 13.1.2). */
const hasCopy = (ifNoneMatch: string | undefined, etag: string): boolean =>
  ifNoneMatch !== undefined &&
  (ifNoneMatch.trim() === '*' ||
    ifNoneMatch.split(',').some((each) => each.trim().replace(/^W\//, '') === etag));
