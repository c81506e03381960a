/** Reads a file of counts as text, in the encoding that it has. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { asError } from '../../../common/runtime/error.ts';
import { BadFile, lineAt } from './table.ts';

/** The whole file is checked in memory before anything is written. */
export const MAX_FILE_MIB = 64;
const MAX_FILE_BYTES = MAX_FILE_MIB * 2 ** 20;

/** Works for pipes too, whose length is unknown. Rejects with a BadFile. */
export async function readBytes(path: string): Promise<Buffer> {
  const refuse = (error: unknown): never => {
    throw new BadFile(`it cannot be read: ${asError(error).message}`);
  };
  const found = await stat(path).catch(refuse);
  if (found.isDirectory()) throw new BadFile('it is a directory: name a CSV or JSON file');
  if (found.size <= MAX_FILE_BYTES) {
    const chunks: Buffer[] = await createReadStream(path, { end: MAX_FILE_BYTES }).toArray().catch(refuse);
    const bytes = Buffer.concat(chunks);
    if (bytes.length <= MAX_FILE_BYTES) return bytes;
  }
  throw new BadFile(`it is larger than ${MAX_FILE_MIB} MiB: split it, and import each part`);
}

/** By the first bytes of a file, in hex. */
const NOT_TEXT: readonly (readonly [start: string, remedy: string])[] = [
  ['504b0304', 'it is a workbook or a zip archive: save the sheet as CSV, or unpack it'],
  ['d0cf11e0', 'it is a workbook: save the sheet as CSV'],
  ['606060', 'it is a code block of Markdown: remove the lines with ```'],
  ['1f8b', 'it is compressed: unpack it with gunzip'],
];

/** Decodes UTF-8, UTF-16 or the `named` encoding. Throws a BadFile. */
export function textOf(bytes: Buffer, named: string | undefined): string {
  const start = bytes.toString('hex', 0, 4);
  const [, remedy] = NOT_TEXT.find(([magic]) => start.startsWith(magic)) ?? [];
  if (remedy !== undefined) throw new BadFile(remedy);
  const encoding = unicodeOf(start) ?? named ?? 'utf-8';
  let text: string;
  try {
    // Some versions of Node take windows-1252 for Latin-1, except in a stream.
    const decoder = new TextDecoder(encoding, { fatal: true });
    text = decoder.decode(bytes, { stream: encoding !== 'utf-8' }) + decoder.decode();
  } catch {
    const lossy = new TextDecoder(encoding).decode(bytes);
    throw new BadFile(
      `this is not ${encoding.toUpperCase()}: save the file as UTF-8, or name its encoding, as in --encoding windows-1252`,
      lineAt(lossy, lossy.indexOf('\ufffd')),
    );
  }
  if (text.includes('\0')) throw new BadFile('it is not text in UTF-8 or UTF-16: name a CSV or JSON file');
  if (/^(?:[\da-f]{8} ){3}\{"segment"/.test(text))
    throw new BadFile('it is a backup: use g-counter-server restore');
  // The `copy` command of Windows ends a text with Ctrl-Z.
  return text.endsWith('\x1a') ? text.slice(0, -1) : text;
}

/** Recognises a byte-order mark, or the zero bytes that ASCII has in UTF-16. */
function unicodeOf(start: string): string | undefined {
  if (start.startsWith('efbbbf')) return 'utf-8';
  if (/^(?:fffe|..00)/.test(start)) return 'utf-16le';
  return /^(?:feff|00)/.test(start) ? 'utf-16be' : undefined;
}
