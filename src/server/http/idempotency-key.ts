/**
 * Reads the idempotency key of a request, and fingerprints the request.
 *
 * The fingerprint tells a retry from another request that reuses the key.
 */
import { hash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { ApiError } from '../store/api-error.ts';
import { idOf, SHARED_OWNER } from '../store/key-owners.ts';
import type { Idempotency, Increment } from '../store/store.ts';
import { firstText, type Parameter } from './query.ts';
import type { Context } from './route.ts';
import { countOf } from './target.ts';
import type { Grant } from './tokens.ts';

/** Of headers and parameters: `Idempotency-Key`, `X-Idempotency-Key`, `idempotencyKey`, `Idempotence-Key` and the like. */
const SPELLINGS = /^(?:x[-_]?)?idempoten(?:cy|ce|t)[-_]?(?:key|token|id)$/i;
const IDEMPOTENCY_KEY = /^[\x20-\x7e]{1,255}$/;

const invalid = (message: string): ApiError => new ApiError('invalid_idempotency_key', message);

const described = {
  schema: { type: 'string', pattern: IDEMPOTENCY_KEY.source },
  example: 'order-17',
  isOptional: true,
} as const;

export const idempotencyKeyInQuery: Parameter<string | undefined> = {
  ...described,
  errors: [],
  description: 'Stands for the header `Idempotency-Key`, which forms and beacons cannot send.',
  spellings: SPELLINGS,
  isUnlisted: true,
  isList: true,
  decode: firstText,
};

export const idempotencyKeyHeader: Omit<Parameter, 'decode'> = {
  ...described,
  errors: ['invalid_idempotency_key', 'idempotency_key_reused', 'other_server', 'too_many_idempotency_keys'],
  description:
    'A text that no other increment has, such as a UUID. A request that is repeated with the same key is counted once, ' +
    'and gets the response of the first. Forms and beacons can put it into the query, as `idempotency_key`.',
};

/**
 * The first text that is meant as an idempotency key: in the standard header, the query, or another header. Gateways add
 * headers of their own, and forms send empty fields.
 */
export function givenKeyOf(request: IncomingMessage, inQuery: string | undefined): string | undefined {
  const { headers, rawHeaders } = request;
  const preferred = firstText([headers['idempotency-key'], inQuery]);
  if (preferred !== undefined) return preferred;
  for (let i = 0; i < rawHeaders.length; i += 2) {
    if (SPELLINGS.test(rawHeaders[i] ?? '') && rawHeaders[i + 1] !== '') return rawHeaders[i + 1];
  }
  return undefined;
}

/** The idempotency key of a request; undefined without one. Throws an ApiError if the standard header is invalid. */
export function idempotencyKeyOf(request: IncomingMessage, inQuery: string | undefined): string | undefined {
  const standard = request.headers['idempotency-key'];
  // Node joins several lines into one value with commas, which a retry with a single line would not match.
  if (standard?.includes(',') && countOf(request, 'idempotency-key') > 1)
    throw invalid('there is more than one header Idempotency-Key');
  if (standard !== undefined && !IDEMPOTENCY_KEY.test(String(standard)))
    throw invalid('the idempotency key must be 1 to 255 printable ASCII characters');
  const given = givenKeyOf(request, inQuery);
  // The other places have no rules, so any text there is a key.
  return given === undefined || IDEMPOTENCY_KEY.test(given) ? given : hash('sha256', given, 'base64');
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
  { store, access }: Pick<Context, 'store' | 'access'>,
): Idempotency {
  const isOfOurClient = OF_OUR_CLIENT.test(given);
  const id = idOf(grant === 'everything' || isOfOurClient ? SHARED_OWNER : grant.owner, given);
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
    isRival: isOfOurClient ? undefined : access.tokens?.rivalsOf(grant),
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
