/** Reads the idempotency key from a request. store/retries.ts decides whether the request is a retry. */
import { hash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { ApiError } from '../store/api-error.ts';
import { SHARED_OWNER } from '../store/key-owners.ts';
import { idempotencyFor } from '../store/retries.ts';
import type { Idempotency, Increment } from '../store/store.ts';
import { firstText, GARBLED, isGarbled, type Parameter } from './query.ts';
import type { Context } from './route.ts';
import { countOf } from './target.ts';
import { type Grant, NO_OWNERS } from './tokens.ts';

/** The names of headers and parameters that carry an idempotency key, such as `X-Idempotency-Key` and `idempotencyKey`. */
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
    'and gets the response of the first, under the conditions in `docs/exact-counts.md`. ' +
    'Forms and beacons can put the key into the query, as `idempotency_key`.',
};

/**
 * Returns the first non-empty idempotency key in the standard header, the query or another header, in that order. A request
 * may have several keys because gateways add headers of their own, and empty keys because forms send empty fields.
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

/** Returns the idempotency key of a request, or undefined if it has none. Throws an ApiError if the key is invalid. */
export function idempotencyKeyOf(request: IncomingMessage, inQuery: string | undefined): string | undefined {
  const standard = request.headers['idempotency-key'];
  // Node joins several lines into one value with commas, which a retry with a single line would not match.
  if (standard?.includes(',') && countOf(request, 'idempotency-key') > 1)
    throw invalid('the request has more than one Idempotency-Key header; send only one');
  if (standard !== undefined && !IDEMPOTENCY_KEY.test(String(standard)))
    throw invalid('the idempotency key must be 1 to 255 printable ASCII characters');
  const given = givenKeyOf(request, inQuery);
  if (given === undefined || IDEMPOTENCY_KEY.test(given)) return given;
  if (isGarbled(given)) throw invalid(`the idempotency key ${GARBLED}`);
  // Outside the standard header, any other text is accepted. It is hashed, because it cannot be stored as it is.
  return hash('sha256', given, 'base64');
}

/**
 * Returns what the store needs to recognize a retry of a request. Throws an ApiError if the key says that the request is meant
 * for the disk of another server.
 */
export function idempotencyOf(
  key: string,
  grant: Grant,
  route: 'one' | 'many',
  increments: readonly Increment[],
  { store, access }: Pick<Context, 'store' | 'access'>,
): Idempotency {
  const owner = grant === 'everything' ? SHARED_OWNER : grant.owner;
  const idempotency = idempotencyFor(
    { key, owner, route, increments },
    access.tokens?.validOwners ?? NO_OWNERS,
  );
  const [, disk] = NAMED_DISK.exec(key) ?? [];
  if (disk !== undefined && store.isFor?.(disk, idempotency.id) !== true) {
    throw new ApiError('other_server', 'this idempotency key is for another server behind this address');
  }
  return idempotency;
}

/**
 * Matches an idempotency key that contains `;at=DISK`, with which a client ties a request to one server's data directory.
 * Servers on disks do not share their idempotency records. If a load balancer sends a retry to another server, that server
 * would not recognize the retry and would count it again, so it refuses the request instead.
 */
const NAMED_DISK = /;at=([\w-]{12});n=\d+;done=\d+$/;
