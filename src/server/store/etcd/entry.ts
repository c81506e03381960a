/**
 * Encodes and decodes the entries of the log in etcd.
 *
 * An entry is the JSON array `[format, writer, serial, slot, timeMs, position, checksum, [request, …]]`. A request for
 * increments is the array `[[increment, …], id, fingerprint, formerId]`, in which the last three elements are optional.
 * Any other request is an object with a `type`. A number N in place of a request means that the previous request is
 * repeated N more times.
 */
import { type Codec, encode, exact, listOf, oneOf, pairOf } from '../../../common/runtime/codec.ts';
import {
  DecodeError,
  decodeJson,
  integer,
  list,
  NewerVersionError,
  text,
} from '../../../common/runtime/decode.ts';
import type { Idempotency, Increment, StoreLimits } from '../store.ts';
import { HASH_CHARS } from '../visit-entry.ts';
import { FORMAT_1_HASH_CHARS } from './format-1-visitors.ts';

/**
 * The version of the format of entries and snapshots. All servers must compute the same result for each request, so a
 * change in how requests are applied also needs a new version. A server stops when it reads a newer version, and only
 * writes this one. Format 1 has shorter hashes and another rule for visitors (see format-1-visitors.ts).
 */
export const FORMAT = 2;

export function format(json: unknown): number {
  const number = integer(json);
  if (number < 1) throw new DecodeError(`${number} is not a valid format number`);
  if (number <= FORMAT) return number;
  throw new NewerVersionError(
    `it has format ${number}, but this server only supports formats up to ${FORMAT}: upgrade the server`,
  );
}

/**
 * The settings that affect the results of requests. They are stored in the log, so that all servers use the same
 * values.
 */
export const Limits = exact('the limits', {
  maxCounters: integer,
  maxNodes: integer,
  windowMs: integer,
  maxIdempotencyRecords: integer,
  onceWindowMs: integer,
  maxVisitors: integer,
  viewsPrefixes: listOf(text),
});
export type Limits = ReturnType<typeof Limits>;

/** Replaces a missing or infinite limit with the largest safe integer, because JSON cannot represent Infinity. */
const finite = (limit = Infinity): number => Math.min(limit, Number.MAX_SAFE_INTEGER);

export const limitsFrom = (limits: Partial<StoreLimits>): Limits => ({
  maxCounters: finite(limits.maxCounters),
  maxNodes: finite(limits.maxNodes),
  windowMs: finite(limits.windowMs),
  maxIdempotencyRecords: finite(limits.maxIdempotencyRecords),
  onceWindowMs: finite(limits.onceWindowMs),
  maxVisitors: finite(limits.maxVisitors),
  viewsPrefixes: limits.viewsPrefixes ?? [],
});

/** One replica's share of a counter: the counter's key, the replica's name, and the amount that it has counted. */
export type Total = readonly [key: string, name: string, total: number];

const total: Codec<Total> = (json) => {
  const [key, name, amount] = list(json, 3);
  return [text(key), text(name), integer(amount)];
};

const OtherRequest = oneOf('request', {
  merge: { type: 'merge', key: text, parts: listOf(pairOf(text, integer)) },
  limits: { type: 'limits', limits: Limits },
  /** Totals from an import or an upgrade. They have already been acknowledged, so the store's limits do not apply. */
  totals: { type: 'totals', totals: listOf(total) },
  /** Idempotency records that an upgrade copies from the old layout (see upgrade.ts). */
  records: {
    type: 'records',
    records: listOf(exact('a record', { id: text, fingerprint: text, values: text, nodeId: text })),
  },
  /**
   * Marks the end of an upgrade: the log contains everything that the old layout held at this etcd revision, and no old
   * server was running at that time.
   */
  upgraded: { type: 'upgraded', revision: integer },
});

export interface IncrementRequest {
  readonly type: 'increment';
  /** The increments. In each one, `once` holds the hash of the visitor id instead of the id itself. */
  readonly increments: readonly Increment[];
  /**
   * The request's idempotency key (`id`) and a hash of its content (`fingerprint`), or undefined if it has no key.
   *
   * For a restricted token, `id` also identifies the token. The records that were copied from the old layout (see
   * upgrade.ts) have only the plain key, so version 0.2.0 wrote that key too, as `formerId`, to recognize a retry across
   * the upgrade. Servers do not write `formerId`, but must apply stored entries that have it.
   */
  readonly idempotency: (Idempotency & { readonly formerId?: string | undefined }) | undefined;
}

export type Request = IncrementRequest | ReturnType<typeof OtherRequest>;

/** The fields of a log entry other than its requests. */
export interface EntryHead {
  /** A random name for the process that wrote the entry. A server gets a new name each time it starts. */
  readonly writer: string;
  /** A number that the writer increases with every attempt to append an entry. */
  readonly serial: number;
  readonly slot: string;
  /** The writer's estimate of the log's time, which is the clock by which idempotency records and visitors expire. */
  readonly timeMs: number;
  /** The number of entries that the writer had applied. `checksum` covers the results of those entries. */
  readonly position: number;
  readonly checksum: number;
}

export interface Entry extends EntryHead {
  readonly format: number;
  readonly requests: readonly Request[];
}

/**
 * The maximum number of requests in an entry. Repeated requests take almost no space, so a size limit is not enough.
 */
export const MAX_REQUESTS = 20_000;

export function encodeRequest(request: Request): string {
  if (request.type !== 'increment') return encode(OtherRequest, request);
  const increments = request.increments.map(incrementJson);
  if (request.idempotency === undefined) return JSON.stringify([increments]);
  const { id, fingerprint } = request.idempotency;
  return JSON.stringify([increments, id, fingerprint]);
}

function incrementJson({ key, amount, once, maxAmount }: Increment): unknown {
  if (maxAmount !== undefined) return [key, amount, once ?? null, maxAmount];
  if (once !== undefined) return [key, amount, once];
  return amount === 1 ? key : [key, amount];
}

/** Encodes an entry from requests that `encodeRequest` has encoded. Runs of identical requests are compressed. */
export function encodeEntry(head: EntryHead, requests: readonly string[]): string {
  const { writer, serial, slot, timeMs, position, checksum } = head;
  const parts: (string | number)[] = [];
  for (const [index, request] of requests.entries()) {
    const last = parts.at(-1);
    if (request !== requests[index - 1]) parts.push(request);
    else if (typeof last === 'number') parts[parts.length - 1] = last + 1;
    else parts.push(1);
  }
  const start = JSON.stringify([FORMAT, writer, serial, slot, timeMs, position, checksum]).slice(0, -1);
  return `${start},[${parts.join()}]]`;
}

/**
 * Returns the start of an encoded entry, up to and including its writer and serial number. This prefix identifies the
 * entry uniquely. Returns undefined if the value does not look like an entry.
 */
export const signatureOf = (value: string): string | undefined => /^\[\d+,"\w+",\d+,(?=")/.exec(value)?.[0];

/** Decodes an entry. Throws a DecodeError if the value is malformed or in a newer format. */
export function decodeEntry(value: string): Entry {
  const json = decodeJson(value);
  const version = format(list(json)[0]);
  const hashChars = version === 1 ? FORMAT_1_HASH_CHARS : HASH_CHARS;
  const [, writer, serial, slot, timeMs, position, checksum, all] = list(json, 8);
  const requests: Request[] = [];
  for (const each of list(all)) {
    const last = requests.at(-1);
    if (typeof each !== 'number')
      requests.push(Array.isArray(each) ? incrementsFrom(each, hashChars) : OtherRequest(each));
    else if (last === undefined || requests.length + integer(each) > MAX_REQUESTS) {
      throw new DecodeError(
        `this log entry repeats a request that it does not contain, or expands to more than ${MAX_REQUESTS} requests`,
      );
    } else for (let times = 0; times < each; times++) requests.push(last);
  }
  return {
    format: version,
    writer: text(writer),
    serial: integer(serial),
    slot: text(slot),
    timeMs: integer(timeMs),
    position: integer(position),
    checksum: integer(checksum),
    requests,
  };
}

function incrementsFrom(json: unknown, hashChars: number): IncrementRequest {
  const [increments, id, fingerprint, formerId] = list(json, 4);
  return {
    type: 'increment',
    increments: list(increments).map((each) => incrementFrom(each, hashChars)),
    idempotency:
      id === undefined
        ? undefined
        : {
            id: text(id),
            fingerprint: text(fingerprint),
            formerId: formerId === undefined ? undefined : text(formerId),
          },
  };
}

const isHash = (hash: string, chars: number): boolean =>
  hash.length === chars && /^[A-Za-z0-9+/]+$/.test(hash);

function incrementFrom(json: unknown, hashChars: number): Increment {
  if (typeof json === 'string') return { key: json, amount: 1 };
  const [key, amount, once = null, maxAmount] = list(json, 4);
  if (once !== null && !isHash(text(once), hashChars)) throw new DecodeError('a visitor hash is malformed');
  return {
    key: text(key),
    amount: integer(amount),
    once: once === null ? undefined : text(once),
    maxAmount: maxAmount === undefined ? undefined : integer(maxAmount),
  };
}

/**
 * The target size of a group, in characters. Even at three bytes each, it is far below etcd's request limit of 1.5 MiB.
 */
const GROUP_CHARS = 128 * 1024;

/**
 * Splits items into groups that each fit into one etcd value. A group ends once it has reached `most` characters.
 * `charsOf` estimates the length of an item as JSON.
 */
export function* groupsOf<Item>(
  items: Iterable<Item>,
  charsOf: (item: Item) => number,
  most = GROUP_CHARS,
): Generator<Item[]> {
  let group: Item[] = [];
  let chars = 0;
  for (const item of items) {
    group.push(item);
    chars += charsOf(item);
    if (chars < most) continue;
    yield group;
    [group, chars] = [[], 0];
  }
  if (group.length > 0) yield group;
}

type Part = readonly [name: string, total: number];

/**
 * Splits a counter's per-replica totals, of which there can be 100,000, into groups that each fit into one etcd value.
 */
export const groupsOfParts = (parts: Iterable<Part>): Generator<Part[]> =>
  groupsOf(parts, ([name]) => name.length + 20);

/** The size limit for one merge request. It is large enough for any merge that the default `--max-nodes` allows. */
const MERGE_BYTES = 768 * 1024;

/**
 * Splits the totals of a merge into as few requests as possible, because only a single request is applied atomically.
 */
export const groupsOfMerge = (parts: Iterable<Part>): Part[][] => [
  ...groupsOf(parts, (part) => Buffer.byteLength(JSON.stringify(part)) + 1, MERGE_BYTES),
];
