/** Names and describes the files of the write-ahead log, which are called segments. */
import { crc32 } from 'node:zlib';
import type { Content, SegmentHead } from './record.ts';

/** Returns the file name of the log segment with this number, for example `counters-000001.log`. */
export const segmentName = (number: number): string => `counters-${String(number).padStart(6, '0')}.log`;

/** Returns the number in a segment's file name, or undefined if the name is not that of a segment. */
export function segmentNumber(name: string): number | undefined {
  const number = Number(/^counters-(\d{6,})\.log$/.exec(name)?.[1] ?? 0);
  return number > 0 && segmentName(number) === name ? number : undefined;
}

/** Describes one file of the log. */
export interface Segment {
  readonly head: SegmentHead;
  /** The length in bytes of the segment's first frame, which holds `head`. It is 0 if the file does not exist yet. */
  readonly headBytes: number;
  /** The length and checksum of the head and of all records that were successfully appended to the segment. */
  readonly content: Content;
}

export const emptyContent: Content = { bytes: 0, crc32: 0 };

export const contentWith = (content: Content, bytes: Buffer): Content => ({
  bytes: content.bytes + bytes.length,
  crc32: crc32(bytes, content.crc32),
});
