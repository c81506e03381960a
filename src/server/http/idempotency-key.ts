/**
 * Reads the idempotency key of a request, and fingerprints the request.
 *
 * The fingerprint tells a retry from another request that reuses the key. Each restricted token has keys of its own, so the
 * public token of a page can neither find out nor take those of a shop.
 */
import { hash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { ApiError } from '../store/api-error.ts';
import type { Idempotency, Increment, Store } from '../store/store.ts';
import type { Parameter } from './query.ts';
import type { Shape } from './shape.ts';
import { countOf } from './target.ts';
import type { Grant } from './tokens.ts';

/** Of headers and parameters: `Idempotency-Key`, `X-Idempotency-Key`, `idempotencyKey`, `Idempotence-Key` and the like. */
const SPELLINGS = /^(?:x[-_]?)?idempoten(?:cy|ce|t)[-_]?(?:key|token|id)$/i;
const IDEMPOTENCY_KEY = /^[\x20-\x7e]{1,255}$/;

const invalid = (message: string): ApiError => new ApiError('invalid_idempotency_key', message);

const validKey: Shape<string | undefined> = {
  schema: { type: 'string', pattern: IDEMPOTENCY_KEY.source },
  errors: ['invalid_idempotency_key'],
  isOptional: true,
  decode(id) {
    if (id === undefined || (typeof id === 'string' && IDEMPOTENCY_KEY.test(id))) return id;
    throw invalid('the idempotency key must be 1 to 255 printable ASCII characters');
  },
};

export const idempotencyKeyInQuery: Parameter<string | undefined> = {
  ...validKey,
  description:
    'The same as the header `Idempotency-Key`, for forms and beacons. If both are there, they must be equal.',
  example: 'order-17',
  spellings: SPELLINGS,
  isUnlisted: true,
};

export const idempotencyKeyHeader: Parameter = {
  ...validKey,
  errors: [...validKey.errors, 'idempotency_key_reused', 'other_server', 'too_many_idempotency_keys'],
  description:
    'A text that no other increment has, such as a UUID. A request that is repeated with the same key is counted once, ' +
    'and gets the response of the first. Forms and beacons can put it into the query, as `idempotency_key`.',
  example: 'order-17',
};

/** The idempotency key in the headers or the query of a request; undefined without one. Throws an ApiError. */
export function idempotencyKeyOf(request: IncomingMessage, inQuery: string | undefined): string | undefined {
  const { rawHeaders } = request;
  let id = inQuery;
  for (let i = 0; i < rawHeaders.length; i += 2) {
    if (!SPELLINGS.test(rawHeaders[i] ?? '')) continue;
    const other = validKey.decode(rawHeaders[i + 1]);
    if (id !== undefined && (id !== other || countOf(request, 'idempotency-key') > 1))
      throw invalid('there is more than one idempotency key: send one of them');
    id = other;
  }
  return id;
}

/**
 * Returns what the store needs to recognize a retry. `kind` separates routes with the same increments but different responses.
 * Throws an ApiError if the key names the disk of another server.
 */
export function idempotencyOf(
  given: string,
  grant: Grant,
  kind: 'one' | 'many',
  increments: readonly Increment[],
  store: Pick<Store, 'isFor'>,
): Idempotency {
  // No key has a tab, so nobody can write that of another owner.
  const id = grant === 'everything' || OF_OUR_CLIENT.test(given) ? given : `${grant.owner}\t${given}`;
  const [, disk] = NAMED_DISK.exec(given) ?? [];
  if (disk !== undefined && store.isFor?.(disk, id) !== true) {
    throw new ApiError('other_server', 'this idempotency key is for another server behind this address');
  }
  const parts = increments.flatMap(({ key, amount, once }) =>
    once === undefined ? [key, amount] : [key, amount, once],
  );
  const content = JSON.stringify([kind, ...parts]);
  return {
    id,
    formerId: id === given ? undefined : given,
    // Takes half as long as createHash.
    fingerprint: hash('sha256', content, 'base64').slice(0, FINGERPRINT_CHARS),
  };
}

/** The disk that a client has named: no other may count the request. */
const NAMED_DISK = /;at=([\w-]{12});n=\d+;done=\d+$/;
/**
 * The keys of this project's client begin with 128 random bits, which nobody can guess. They need no owner, so servers of all
 * versions recognize each other's records of them.
 */
const OF_OUR_CLIENT = /^(?=[\d-]{30,43};)\d+-\d+-\d+-\d+;(?:at|n)=/;

/** 132 bits. */
const FINGERPRINT_CHARS = 22;
