/**
 * Writes and reads `counters.json`, the snapshot of all counters.
 *
 * The file contains `{key: {replica id: total}}`, with one counter per line, sorted by key. A counter's lower bound is
 * stored under the empty replica id. The file is written in slices, and the log records the checksum of each slice.
 */
import { crc32 } from 'node:zlib';
import { encodeParts } from '../../../common/crdt/encode.ts';
import type { Totals } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { decodeTotals } from '../decode-totals.ts';
import type { NamedCounter } from '../store.ts';
import { CorruptFile } from './frame.ts';
import { PieceReader } from './piece-reader.ts';
import type { Snapshot } from './record.ts';

export const SNAPSHOT_FILE = 'counters.json';
/** A new snapshot is written under this name, and renamed to `counters.json` when it is complete. */
export const SNAPSHOT_TEMPORARY = 'counters.json.tmp';

/** A snapshot is written in slices of about this many characters. Each takes about a millisecond to encode. */
const SLICE_CHARS = 65_536;

/** Yields the text of a snapshot in slices of whole lines. */
export function* snapshotSlices(
  counters: Iterable<readonly [key: string, nodes: GCounter]>,
): Generator<string> {
  let slice = '{';
  let separator = '\n';
  for (const [key, nodes] of counters) {
    if (slice.length >= SLICE_CHARS) {
      yield slice;
      slice = '';
    }
    slice += separator + lineOf(key, nodes);
    separator = ',\n';
  }
  yield `${slice}\n}\n`;
}

/**
 * Formats pages of counters like `counters.json`, for an export. The closing brace comes last, so truncated output is
 * not valid JSON and cannot be mistaken for a complete export.
 */
export async function* snapshotText(
  pages: AsyncIterable<readonly Pick<NamedCounter, 'key' | 'nodes'>[]>,
): AsyncGenerator<string> {
  let start = '{\n';
  for await (const page of pages) {
    if (page.length === 0) continue;
    yield start + page.map(({ key, nodes }) => lineOf(key, nodes)).join(',\n');
    start = ',\n';
  }
  yield start === '{\n' ? '{\n}\n' : '\n}\n';
}

const lineOf = (key: string, nodes: GCounter): string =>
  `  ${JSON.stringify(key)}: ${encodeParts(nodes, ' ')}`;

/**
 * Writes and syncs a snapshot under its temporary name, which must not exist yet. The caller renames it afterward.
 * Awaits `pause` after each slice, and resolves with the length and checksum of each. On failure, tries to delete the
 * file.
 */
export async function writeTemporarySnapshot(
  files: Files,
  slices: Iterable<string>,
  pause: () => Promise<void>,
): Promise<Snapshot['slices']> {
  const file = await files.open(SNAPSHOT_TEMPORARY);
  const written: [bytes: number, crc32: number][] = [];
  try {
    for (const slice of slices) {
      const bytes = Buffer.from(slice);
      await file.append(bytes);
      written.push([bytes.length, crc32(bytes)]);
      await pause();
    }
    await file.sync();
  } catch (error) {
    // The file may have filled the disk, and the log needs the space. If deleting it fails, the next snapshot tries
    // again.
    await files.remove(SNAPSHOT_TEMPORARY).catch(() => {});
    throw error;
  } finally {
    await file.close();
  }
  return written;
}

export const bytesOf = ({ slices }: Snapshot): number => slices.reduce((sum, [bytes]) => sum + bytes, 0);

/**
 * Yields the counters in a snapshot file, one slice at a time. Rejects with a CorruptFile at the first slice that does
 * not match its checksum, or if there is data after the last slice.
 */
export async function* readSnapshot(
  pieces: AsyncIterable<Buffer>,
  { slices }: Snapshot,
): AsyncGenerator<Totals> {
  const input = new PieceReader(pieces);
  const differs = (): CorruptFile =>
    new CorruptFile(
      SNAPSHOT_FILE,
      input.position,
      'the data does not match the checksum that the log has for it',
    );
  for (const [index, [length, checksum]] of slices.entries()) {
    const slice = await input.peek(length);
    if (slice === undefined || crc32(slice) !== checksum) throw differs();
    // Turn the slice into a JSON object of its own. Its first byte, a brace or a comma, becomes an opening brace, and
    // every slice except the last needs a closing brace.
    const end = index === slices.length - 1 ? [] : [CLOSE_BRACE];
    yield decodeTotals(Buffer.concat([OPEN_BRACE, slice.subarray(1), ...end]));
    input.skip(length);
  }
  if ((await input.peek(1)) !== undefined) throw differs();
}

const [OPEN_BRACE, CLOSE_BRACE] = [Buffer.of(0x7b), Buffer.of(0x7d)];
