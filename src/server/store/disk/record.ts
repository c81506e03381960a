/** Defines the records of the write-ahead log, and encodes and decodes them. Records of older versions can be read. */
import { encodeTotals } from '../../../common/crdt/encode.ts';
import type { Identity } from '../../../common/crdt/replica-id.ts';
import type { Totals } from '../../../common/crdt/counter-state.ts';
import { as, codec, encode, listOf, mapOf, object, optional, pairOf } from '../../../common/runtime/codec.ts';
import { boolean, integer, list, members, NewerVersionError, text } from '../../../common/runtime/decode.ts';
import { decodeWithTotals, totalsFrom } from '../decode-totals.ts';
import type { IdempotencyRecord } from '../idempotency.ts';
import { packIntegers, unpackIntegers } from '../packed-integers.ts';
import { fromShortEntries } from '../visit-entry.ts';

/**
 * The format version that this server writes. It refuses to start on a log with a higher version, and continues a log
 * with a lower version in a new segment. Format 2 has short hashes for visitors, and format 1 also differs in the
 * `counted` field of `StoredIdentity`.
 */
export const FORMAT = 3;

function format(json: unknown): number {
  const number = integer(json);
  if (number <= FORMAT) return number;
  throw new NewerVersionError(
    `it has format ${number}, but this version only reads formats up to ${FORMAT}: use a newer version of g-counter`,
  );
}

/** The length and checksum of a log segment, not including the final record that marks it as continued. */
const Content = object({ bytes: integer, crc32: integer });
export type Content = ReturnType<typeof Content>;

/** The log's description of a snapshot. Recovery uses it to verify `counters.json`. */
const Snapshot = object({
  /** The first log segment that recovery requires. The snapshot and the later segments have all that the older ones had. */
  logFrom: integer,
  /** The snapshot file is written in slices of about 64 KiB. This is the length and the CRC-32 of each slice. */
  slices: listOf(pairOf(integer, integer)),
});
export type Snapshot = ReturnType<typeof Snapshot>;

/** The first record of every log segment. `snapshots` must stay last, because directory-check.ts compares beginnings. */
const SegmentHead = object({
  format,
  number: integer,
  /**
   * The fingerprint (inode and creation time) of the file that the segment was written to. If the file has another
   * fingerprint at startup, the data directory is a copy.
   */
  file: text,
  /**
   * Identifies the data directory by the fingerprint of its very first log file. A copy of the directory keeps this
   * value. It is undefined in segments that older versions wrote.
   */
  directory: optional(text),
  /**
   * The length and checksum of the previous segment. Undefined in the first segment, and if an older version wrote it.
   */
  after: optional(Content),
  /**
   * The last two snapshots, oldest first. `counters.json` matches the newer one, or the older if the rename is pending.
   */
  snapshots: listOf(Snapshot),
});
export type SegmentHead = ReturnType<typeof SegmentHead>;

export interface StoredIdentity extends Identity {
  /**
   * Only present in format 1: the totals that this server itself counted under its earlier replica ids, by replica id
   * and then by counter key. Where a counter has a different total under such an id, it came from another server.
   */
  readonly counted?: Totals;
}

const PlainOwner = object({ source: text, outgrown: (json) => new Set(list(json).map(text)) });

const identity = codec(
  (json): StoredIdentity => {
    const { node_id: nodeId, incarnation: suffix, earlier, counted, original, plain } = members(json);
    const names = {
      nodeId: text(nodeId),
      suffix: integer(suffix),
      original: optional(text)(original),
      plainOwner: optional(PlainOwner)(plain),
    };
    if (counted === undefined) {
      const ids = list(earlier).map(pairOf(text, listOf(text)));
      return { ...names, earlier: new Map(ids.map(([id, keys]) => [id, new Set(keys)])) };
    }
    const totals = totalsFrom(counted);
    return {
      ...names,
      earlier: new Map(Array.from(totals.keys(), (id) => [id, new Set()])),
      counted: totals,
    };
  },
  ({ nodeId, suffix, earlier, original, plainOwner }) => {
    const ids = Array.from(earlier, ([id, keys]) => [id, [...keys]]);
    const plain = plainOwner && { source: plainOwner.source, outgrown: [...plainOwner.outgrown] };
    return JSON.stringify({ node_id: nodeId, incarnation: suffix, earlier: ids, original, plain });
  },
);

const idempotencyRecord = codec(
  (json): IdempotencyRecord => {
    const [fingerprint, timeMs, values] = list(json);
    return {
      fingerprint: text(fingerprint),
      timeMs: integer(timeMs),
      values: typeof values === 'string' ? decodeValues(values) : packIntegers(list(values).map(integer)),
    };
  },
  ({ fingerprint, timeMs, values }) => `[${JSON.stringify(fingerprint)},${timeMs},${encodeValues(values)}]`,
);

/**
 * Encodes the counter values of an idempotency record. A short list is written as a JSON array. A long list
 * stays packed (see packed-integers.ts), and is written as a Base64 string.
 */
const encodeValues = (values: string): string =>
  values.length > LISTED_BYTES
    ? `"${Buffer.from(values, 'latin1').toString('base64')}"`
    : `[${unpackIntegers(values).join(',')}]`;

const decodeValues = (values: string): string => Buffer.from(values, 'base64').toString('latin1');

const LISTED_BYTES = 16;

/**
 * One record of the log. All fields are optional, and applying a record twice has the same effect as applying it once.
 */
const LogRecord = object({
  /** The segment's head. Only the first record of a segment has this field. */
  segment: optional(SegmentHead),
  identity: optional(identity),
  /** The new values of the totals and lower bounds that changed, by counter key and then by replica id. */
  totals: optional(codec(totalsFrom, encodeTotals)),
  /**
   * The pairs of an earlier replica id of this server and a counter key for which `totals` has a larger total from
   * another server. See `Identity.earlier`.
   */
  outgrown: optional(listOf(pairOf(text, text))),
  /** The remembered results of requests, by idempotency key, so that retries are recognized after a restart. */
  idempotencyRecords: as('answers', optional(mapOf(text, idempotencyRecord))),
  /** The visitors that were counted, as concatenated entries (see visit-entry.ts). */
  visitors: as('seen', optional(text)),
  /** The visitors in format 2, whose entries have a group and a short hash. */
  groupedVisitors: as('visits', optional(text)),
  /** The visitors that builds before 0.2.0 wrote, whose entries have a short hash and no group. */
  ungroupedVisitors: as('visitors', optional(text)),
  /** Describes a snapshot that has been written and synced. It may not have been renamed to `counters.json` yet. */
  snapshot: optional(Snapshot),
  /** Set in the last record of a segment, to say that the next segment exists on disk. */
  isContinued: optional(boolean),
  /**
   * The time on the log's clock, from which the next start continues to age idempotency records and visitors. An
   * idempotency record earlier in the log that has a later time is treated as if it had this time.
   */
  timeMs: optional(integer),
});
export type LogRecord = ReturnType<typeof LogRecord>;

export const encodeRecord = (record: LogRecord): string => encode(LogRecord, record);

/** Decodes the payload of a frame. Throws a DecodeError if it is not a valid record of this or an older version. */
export function decodeRecord(record: Buffer): LogRecord {
  const hasTotals = record.toString('latin1', 0, TOTALS.length) === TOTALS;
  const { json, totals } = decodeWithTotals(record, hasTotals ? TOTALS : undefined);
  const decoded = LogRecord(json);
  return totals === undefined ? decoded : { ...decoded, totals };
}

/** Returns the visitors of a record in the current format, or undefined if it has none. */
export function visitorsOf({ visitors, groupedVisitors, ungroupedVisitors }: LogRecord): string | undefined {
  if (groupedVisitors !== undefined) return fromShortEntries(groupedVisitors, 2);
  return ungroupedVisitors === undefined ? visitors : fromShortEntries(ungroupedVisitors, 0);
}

/** Nearly every record begins with this text. The totals of such a record are decoded by a faster parser. */
const TOTALS = '{"totals":';
