/**
 * Decides when a request is a retry. Both engines follow this rule:
 *
 *   Each token has its own idempotency keys. If a token has not used a key itself, the same request with that key is also a
 *   retry if it was first sent with the server's main token, or with a token that has since been removed.
 *
 * When a request with an idempotency key counts, the store keeps a *record* of it for a window of time (idempotency.ts). The
 * record has the response and a *fingerprint*, which is a hash of the counters, amounts and visitors in the request. Two
 * requests are "the same" if their fingerprints are equal. The *id* of the record consists of the key and its *owner*, which
 * stands for the token (key-owners.ts). Each restricted token is an owner. All other requests have the *shared owner*: those
 * with a main token, those at a server without tokens, and those that releases before 0.2.0 have stored.
 *
 * The first sentence of the rule keeps callers apart. Two shops that both send `order-17` to the same counter are both
 * counted, and neither can block the other's keys. The second sentence lets a caller change its token between two attempts.
 * A token that has been removed can never send the request again, so a matching request most likely comes from its successor.
 * A token that is still valid gets no such treatment, because the server cannot tell its retry from another caller's request.
 *
 * `withFirstId` chooses the id under which a request is looked up, and `retryOf` then looks it up:
 *
 *   1. The token's own record decides if there is one. The same request is a retry, and any other request is refused.
 *   2. Otherwise, a record of the same request from the shared owner or from a removed token makes the request a retry.
 *   3. Otherwise, the request is refused if it is a late copy of a numbered request that is *done* (see below).
 *   4. Otherwise, the request is new, and its record will belong to its own token.
 *
 * A numbered key such as `shop;n=17;done=15` says that the client `shop` knows the outcomes of its requests up to number 15.
 * The store drops their records early and remembers only that number, so step 3 has no fingerprint to compare. If the token
 * has records of that client, their number decides. If it has none, the numbers of the shared owner and of removed tokens do.
 *
 * On etcd, `retryOf` runs on every server while the log is applied, so its outcomes are part of the log format.
 * `withFirstId` runs only on the server that receives the request, because it depends on that server's tokens. It runs
 * when the request arrives, and again when the request goes into an entry of the log.
 */
import { hash } from 'node:crypto';
import { ApiError } from './api-error.ts';
import { hasCountedFrom, type IdempotencyRecord, valuesAfterEach } from './idempotency.ts';
import { idOf, keyIn, SHARED_OWNER } from './key-owners.ts';
import type { Counted, Idempotency, Increment, ValidOwners } from './store.ts';

/** The records of all earlier requests, including those that an engine has accepted but not yet committed. */
export interface RecordView {
  recordOf(id: string): IdempotencyRecord | undefined;
  /** Whether the request is numbered, and its client has said that it knows the outcome. */
  isDone(id: string): boolean;
  hasRoomForRecord(): boolean;
}

/** What `withFirstId` needs to know about earlier requests. */
export interface OwnerView extends Pick<RecordView, 'isDone'> {
  fingerprintOf(id: string): string | undefined;
  /** Whether the request is numbered, and its owner has a record of the same client. */
  hasClientOf(id: string): boolean;
  /** The owners that are not among `valid`, but can still have records. */
  removedOwners(valid: ValidOwners): readonly string[];
}

/** A request with an idempotency key, as it has arrived. */
export interface KeyedRequest {
  readonly key: string;
  /** The owner of the request's token. */
  readonly owner: string;
  /** Separates the routes that take the same increments but respond differently. */
  readonly route: 'one' | 'many';
  readonly increments: readonly Increment[];
}

/**
 * The keys of this project's client begin with 128 random bits, so they cannot collide with the keys of other callers. They
 * always have the shared owner, and are therefore recognized with any token.
 */
const KEY_OF_OUR_CLIENT = /^(?=[\d-]{30,43};)\d+-\d+-\d+-\d+;(?:at|n)=/;

/** 132 bits. */
const FINGERPRINT_CHARS = 22;

/** Returns the id and the fingerprint of a request, which `Store.increment` needs to recognize a retry. */
export function idempotencyFor(
  { key, owner, route, increments }: KeyedRequest,
  valid: ValidOwners,
): Idempotency {
  const parts = increments.flatMap(({ key: counter, amount, once }) =>
    once === undefined ? [counter, amount] : [counter, amount, once],
  );
  const fingerprint = hash('sha256', JSON.stringify([route, ...parts]), 'base64').slice(0, FINGERPRINT_CHARS);
  if (KEY_OF_OUR_CLIENT.test(key)) return { id: idOf(SHARED_OWNER, key), fingerprint };
  return { id: idOf(owner, key), fingerprint, validOwners: valid };
}

/**
 * Returns the idempotency of a request with the id of its first attempt, which may have come with another token. The cost
 * grows with the number of tokens that were removed within the last window, but not with the number of valid tokens.
 */
export function withFirstId(view: OwnerView, { id, fingerprint, validOwners }: Idempotency): Idempotency {
  if (validOwners === undefined || view.fingerprintOf(id) !== undefined) return { id, fingerprint };
  const key = keyIn(id);
  const otherIds = [SHARED_OWNER, ...view.removedOwners(validOwners)].map((owner) => idOf(owner, key));
  const counted = otherIds.find((other) => view.fingerprintOf(other) === fingerprint);
  if (counted !== undefined) return { id: counted, fingerprint };
  const done = view.hasClientOf(id) ? undefined : otherIds.find((other) => view.isDone(other));
  return { id: done ?? id, fingerprint };
}

/** The response to a retry, and the record that it comes from. */
interface Retry extends Omit<Counted, 'nodeId'> {
  readonly record: IdempotencyRecord;
}

/**
 * Returns the response to a retry, or undefined if the request is new. Throws an ApiError if the key may not be used for this
 * request, or if there is no room for another record.
 */
export function retryOf(
  view: RecordView,
  increments: readonly Increment[],
  { id, fingerprint }: Idempotency,
): Retry | undefined {
  const record = view.recordOf(id);
  if (record?.fingerprint === fingerprint) {
    return {
      record,
      values: valuesAfterEach(increments, record.values),
      hasCounted: hasCountedFrom(increments, record.values),
    };
  }
  if (record !== undefined) {
    throw new ApiError(
      'idempotency_key_reused',
      'this idempotency key belongs to another request; use a new key for each increment',
    );
  }
  if (view.isDone(id)) {
    throw new ApiError(
      'idempotency_key_reused',
      'a later key of this client has marked this request number as done; use a higher number or a new client name',
    );
  }
  if (view.hasRoomForRecord()) return undefined;
  throw new ApiError(
    'too_many_idempotency_keys',
    'the server has no room for another idempotency key; try again later, or send the request without a key',
  );
}
