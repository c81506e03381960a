/**
 * Decodes the files that users write, such as files of secrets, fixtures and files of counts. They are in UTF-8, or in
 * UTF-16 with a byte order mark, which is what `>` writes in Windows PowerShell.
 */
import { DecodeError } from './decode.ts';

const ENCODING_OF_MARK = { efbbbf: 'utf-8', fffe: 'utf-16le', feff: 'utf-16be' };

/** Returns the encoding that the file's byte order mark names, or `unmarked` if the file has no such mark. */
export function encodingOf(bytes: Buffer, unmarked = 'utf-8'): string {
  const start = bytes.toString('hex', 0, 3);
  return Object.entries(ENCODING_OF_MARK).find(([mark]) => start.startsWith(mark))?.[1] ?? unmarked;
}

/**
 * Returns the text of a file, without its byte order mark. `unmarked` is the encoding of a file that has no mark. Throws
 * a DecodeError if the bytes are not valid in the encoding. Its message is meant to follow the name of the file.
 */
export function fileText(bytes: Buffer, unmarked = 'utf-8'): string {
  const encoding = encodingOf(bytes, unmarked);
  const decoder = new TextDecoder(encoding, { fatal: true });
  try {
    // Some versions of Node.js decode windows-1252 as Latin-1, unless they are asked to decode a stream.
    return decoder.decode(bytes, { stream: encoding !== 'utf-8' }) + decoder.decode();
  } catch (error) {
    if (Object(error).code !== 'ERR_ENCODING_INVALID_ENCODED_DATA') throw error;
    throw new DecodeError(`is not ${encoding.toUpperCase()}: save it as UTF-8`);
  }
}
