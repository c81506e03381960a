/** Reads the file to import, and decodes it as text. Refuses binary files and text in an unexpected encoding. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { stdin } from 'node:process';
import type { Readable } from 'node:stream';
import { asError } from '../../../../common/runtime/error.ts';
import { BadFile, lineAt, shown } from './table.ts';

/**
 * The size limit for an imported file. There is a limit because the whole file is checked in memory before anything
 * is written.
 */
export const MAX_FILE_MIB = 64;
const MAX_FILE_BYTES = MAX_FILE_MIB * 2 ** 20;

/** The value of `--from` that means standard input. */
export const STDIN = '-';

/**
 * Reads a whole file or pipe, or standard input. Rejects with a BadFile if it is unreadable or larger than
 * `MAX_FILE_MIB`.
 */
export async function readBytes(path: string): Promise<Buffer> {
  const refuse = (error: unknown): never => {
    throw new BadFile(`the file cannot be read: ${asError(error).message}`);
  };
  const found = path === STDIN ? undefined : await stat(path).catch(refuse);
  if (found?.isDirectory()) throw new BadFile('it is a directory: name a CSV or JSON file');
  const bytes = await upToLimit(path === STDIN ? stdin : createReadStream(path)).catch(refuse);
  if (bytes !== undefined) return bytes;
  throw new BadFile(`the file is larger than ${MAX_FILE_MIB} MiB: split it, and import each part`);
}

async function upToLimit(stream: Readable): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length > MAX_FILE_BYTES) return undefined;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/**
 * The signatures of file types that import cannot read, each with the message for it. They are compared with the
 * first bytes of the file, decoded as Latin-1.
 */
const NOT_COUNTS: readonly (readonly [starts: readonly string[], remedy: string])[] = [
  [['PK\x03\x04'], 'it is a workbook or a zip archive: save the sheet as CSV, or unpack it'],
  [['\xd0\xcf\x11\xe0'], 'it is a workbook: save the sheet as CSV'],
  [['```'], 'it is a Markdown code block: remove the lines with ```'],
  [['\x1f\x8b'], 'it is compressed: unpack it with gunzip'],
  [['\xfd7zXZ', '(\xb5\x2f\xfd', '7z\xbc\xaf', 'Rar!\x1a', 'BZh91AY'], 'it is compressed: unpack it'],
  [['SQLite format 3\0', '\0\x01\0\0Standard '], 'it is a database: export the table as CSV'],
  [
    ['PGDMP\x01', 'REDIS00'],
    'it is a database dump: load it into the database, and export the counts as CSV',
  ],
  [['PAR1\x15'], 'it is a Parquet file: convert it to CSV'],
  [['%PDF-'], 'it is a PDF document: export the counts as CSV'],
  [['\x89PNG', '\xff\xd8\xff'], 'it is a picture: export the counts as CSV'],
];

const BINARY = 'it is a binary file, not text: export the counts as CSV or JSON';

/**
 * Decodes a file. The encoding is detected from a byte-order mark or from the zero bytes of UTF-16; otherwise it is
 * `named` (from `--encoding`), or UTF-8. Throws a BadFile if the file is not valid text in that encoding.
 */
export function textOf(bytes: Buffer, named: string | undefined): string {
  const start = bytes.toString('latin1', 0, 16);
  const [, remedy] = NOT_COUNTS.find(([starts]) => starts.some((each) => start.startsWith(each))) ?? [];
  if (remedy !== undefined) throw new BadFile(remedy);
  const marked = unicodeOf(bytes.toString('hex', 0, 4));
  const encoding = marked ?? named ?? 'utf-8';
  const text = decoded(bytes, encoding);
  if (text === undefined) {
    const lossy = new TextDecoder(encoding).decode(bytes);
    if (hasControls(lossy)) throw new BadFile(BINARY);
    const line = lineAt(lossy, lossy.indexOf('\ufffd'));
    const why = `the text is not valid ${encoding.toUpperCase()}: save the file as UTF-8`;
    if (marked !== undefined) throw new BadFile(why, line);
    const listing = [`Line ${line} in other encodings:`, ...readingsOf(bytes, line)];
    throw new BadFile(
      `${why}, or add --encoding NAME with the encoding above that shows the line correctly`,
      line,
      listing,
    );
  }
  if (text.includes('\0')) throw new BadFile(BINARY);
  if (/^(?:[\da-f]{8} ){3}\{"segment"/.test(text))
    throw new BadFile('it is a backup of a server: use g-counter-server restore instead of import');
  // The `copy` command of Windows appends a Ctrl-Z character to text files.
  return text.endsWith('\x1a') ? text.slice(0, -1) : text;
}

/**
 * Returns the decoded text, or undefined if the bytes are not valid in `encoding` or Node.js does not support that
 * encoding.
 */
function decoded(bytes: Buffer, encoding: string): string | undefined {
  try {
    // Some versions of Node.js decode windows-1252 as Latin-1, unless they are asked to decode a stream.
    const decoder = new TextDecoder(encoding, { fatal: true });
    return decoder.decode(bytes, { stream: encoding !== 'utf-8' }) + decoder.decode();
  } catch {
    return undefined;
  }
}

/** Whether `text` has ASCII control characters other than whitespace, which suggests a binary file. */
const hasControls = (text: string): boolean => /(?![\s\x7f-\x9f])\p{Cc}./u.test(text);

/**
 * The encodings to suggest for a file that is not UTF-8. Multi-byte encodings come first, because a file is unlikely
 * to be valid in one of them by chance.
 */
const ENCODINGS = ['gbk', 'big5', 'shift_jis', 'euc-jp', 'euc-kr'].concat(
  [1252, 1250, 1251, 1253, 1254, 1255, 1256, 1257, 874].map((page) => `windows-${page}`),
  ['koi8-r', 'ibm866', 'macintosh'],
);

/**
 * Matches character sequences that are rare in real words, but common in text that was decoded with the wrong
 * encoding.
 */
const GARBLED = new RegExp(
  [
    String.raw`[\x80-\x9f\p{Co}\u2500-\u25ff]`,
    // Five accented letters or symbols in a row.
    String.raw`[\xa1-\u02ff\u2010-\u22ff]{5}`,
    // A non-ASCII capital letter after a lower-case letter, or a Latin letter next to a letter of another alphabet.
    String.raw`\p{Ll}(?![A-Z])\p{Lu}|[a-z][\u0370-\u0e7f]|[\u0370-\u0e7f][a-z]`,
  ].join('|'),
  'u',
);

/**
 * Returns a list that shows one line of the file in each encoding in which the file is valid, so that the user can
 * pick the correct one. Encodings that garble the line are omitted, unless all of them do.
 */
function readingsOf(bytes: Buffer, line: number): string[] {
  const encodingsOf = new Map<string, string[]>();
  for (const encoding of ENCODINGS) {
    const text = decoded(bytes, encoding)?.split(/\r\n?|\n/, line)[line - 1];
    if (text === undefined) continue;
    const start = Math.max(0, text.search(/\P{ASCII}/u) - 10);
    const part = text.slice(start, start + 40).replaceAll('\t', ' ');
    encodingsOf.set(part, [...(encodingsOf.get(part) ?? []), encoding]);
  }
  const all = [...encodingsOf];
  const likely = all.filter(([part]) => !GARBLED.test(part));
  return (likely.length > 0 ? likely : all).map(([part, names]) => `  ${names.join(', ')}: ${shown(part)}`);
}

/**
 * Returns the encoding that a file's first four bytes (`start`, in hex) indicate, or undefined. It recognizes a
 * byte-order mark, and the zero byte that each ASCII character has in UTF-16.
 */
function unicodeOf(start: string): string | undefined {
  if (start.startsWith('efbbbf')) return 'utf-8';
  if (/^(?:fffe|..00)/.test(start)) return 'utf-16le';
  return /^(?:feff|00)/.test(start) ? 'utf-16be' : undefined;
}
