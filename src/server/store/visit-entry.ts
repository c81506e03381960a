/**
 * Defines how a visit is stored, in memory and in both stores.
 *
 * A visit is an *entry* of 12 bytes:
 *
 *   bytes 0 to 8     the first 72 bits of a hash of the counter's key and the visitor's text
 *   bytes 9 to 11    one bit that marks the visit of a view, and 23 bits for the hour on the log's clock (957 years)
 *
 * The stores write entries in Base64, and concatenate them without separators. Each entry then has 16 characters, of
 * which the first 12 are the hash.
 *
 * Releases before 5.0.0 stored only the first 48 bits of the same hash. Such a *short hash* is padded with zeros, and
 * matches every hash that begins with those bits.
 */
import { hash as digest } from 'node:crypto';
import { HOUR_MS } from '../../common/runtime/clock.ts';

export const ENTRY_BYTES = 12;
/** The length of an entry in Base64. */
export const ENTRY_CHARS = 16;
/**
 * The length of a hash in Base64 characters. With ten million visitors remembered, one new visitor in 470 trillion
 * collides with one of them and is not counted.
 */
export const HASH_CHARS = 12;
/** The last four bytes of an entry begin at this offset. The masks below apply to them. */
const TAIL = 8;
const VIEW_BIT = 0x80_0000;
const HOUR_BITS = 0x7f_ffff;

/** A key cannot contain NUL, so NUL is an unambiguous separator. */
export const visitorHash = (key: string, visitor: string): string =>
  digest('sha256', `${key}\0${visitor}`, 'base64').slice(0, HASH_CHARS);

export const hourOf = (timeMs: number): number => Math.floor(timeMs / HOUR_MS);

const markAndHour = Buffer.alloc(3);

export function visitEntry(hash: string, isView: boolean, hour: number): string {
  markAndHour.writeUIntBE(isView ? VIEW_BIT | hour : hour, 0, markAndHour.length);
  return hash + markAndHour.toString('base64');
}

const hashBuffer = Buffer.alloc(ENTRY_BYTES);
const hashBytes = new DataView(hashBuffer.buffer, hashBuffer.byteOffset, ENTRY_BYTES);

/** Decodes a hash. The result is only valid until the next call, so that a lookup allocates nothing. */
export function bytesOfHash(hash: string): DataView {
  hashBuffer.write(hash, 'base64');
  return hashBytes;
}

/** Decodes concatenated entries. The functions below take the byte offset of an entry as `at`. */
export function bytesOf(text: string): DataView {
  const { buffer, byteOffset, length } = Buffer.from(text, 'base64');
  return new DataView(buffer, byteOffset, length);
}

export const isViewAt = (entries: DataView, at: number): boolean =>
  (entries.getUint32(at + TAIL) & VIEW_BIT) !== 0;

export const hourAt = (entries: DataView, at: number): number => entries.getUint32(at + TAIL) & HOUR_BITS;

export function setHourAt(entries: DataView, at: number, hour: number): void {
  entries.setUint32(at + TAIL, (entries.getUint32(at + TAIL) & ~HOUR_BITS) | hour);
}

/** Whether the hashes of two entries have the same first 48 bits. */
export const haveSameShortHash = (a: DataView, atA: number, b: DataView, atB: number): boolean =>
  a.getInt32(atA) === b.getInt32(atB) && a.getUint16(atA + 4) === b.getUint16(atB + 4);

export const REST_OF_SHORT_HASH = 0;

/** Returns the last 24 bits of a hash, which a short hash lacks. */
export const restOfHashAt = (entries: DataView, at: number): number => entries.getUint32(at + 5) & 0xff_ffff;

export function copyEntry(from: DataView, fromAt: number, to: DataView, toAt: number): void {
  for (let byte = 0; byte < ENTRY_BYTES; byte += 4) to.setInt32(toAt + byte, from.getInt32(fromAt + byte));
}

/** Returns the time of the latest visit in a string of concatenated entries, rounded down to the hour. */
export function latestVisitMs(text: string): number {
  const entries = bytesOf(text);
  let hour = 0;
  for (let at = 0; at < entries.byteLength; at += ENTRY_BYTES) hour = Math.max(hour, hourAt(entries, at));
  return HOUR_MS * hour;
}

/** The group that releases before 5.0.0 gave to the visitors of views. Other groups stood for counters. */
export const GROUP_OF_VIEWS = '--';

/** Returns the entry for a visit that a release before 5.0.0 has stored. */
export const entryOfShort = (group: string, shortHash: string, hour: number): string =>
  visitEntry(shortHash.padEnd(HASH_CHARS, 'A'), group === GROUP_OF_VIEWS, hour);

/**
 * Converts the concatenated entries of releases before 5.0.0. Each has a group of `groupChars` characters, a short hash
 * in Base64, and the hour in base 36.
 */
export const fromShortEntries = (entries: string, groupChars: 0 | 2): string =>
  entries.replaceAll(
    new RegExp(`(.{${groupChars}})(.{8})(.{4})`, 'g'),
    (_, group: string, shortHash: string, hour: string) =>
      entryOfShort(group, shortHash, Number.parseInt(hour, 36)),
  );
