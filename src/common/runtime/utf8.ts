/**
 * Decodes bytes from outside into text.
 *
 * JSON that arrives as text goes through `parseJson`, which also skips a byte-order mark.
 */
import { isUtf8 } from 'node:buffer';
import { DecodeError } from './decode.ts';
import { withoutMark } from './json.ts';

/** Decodes UTF-8, and removes a leading byte order mark. Throws a DecodeError if the bytes are not valid UTF-8. */
export function utf8Text(bytes: Buffer): string {
  if (isUtf8(bytes)) return withoutMark(bytes.toString());
  const isUtf16 = ['fffe', 'feff'].includes(bytes.toString('hex', 0, 2));
  throw new DecodeError(isUtf16 ? 'begins with the byte-order mark of UTF-16, not UTF-8' : 'is not UTF-8');
}

/**
 * Decodes a file that a user has created. It accepts UTF-8, and UTF-16 with a byte order mark, which PowerShell's `>`
 * writes. Throws a DecodeError for other encodings.
 */
export function typedText(bytes: Buffer): string {
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)];
  return encoding === undefined ? utf8Text(bytes) : new TextDecoder(encoding).decode(bytes);
}
