/** Splits a query or the body of a form into its fields. */
import { isUtf8 } from 'node:buffer';

/** Returns the names and values of the fields. `encoded` has one character for each byte. */
export function fieldsIn(encoded: string): [name: string, value: string][] {
  return encoded
    .replace(/^\?/, '')
    .split('&')
    .filter((field) => field !== '')
    .map((field) => {
      const [name = '', ...value] = field.split('=');
      return [textOfField(name), textOfField(value.join('='))];
    });
}

/** Added to a byte above 127, this gives a character for private use, as in the encoding `x-user-defined`. */
const PRIVATE_USE = 0xf700;

/**
 * Decodes a name or a value. A page in Latin-1 sends bytes that are not UTF-8, and `URLSearchParams` would replace all of them
 * with the same character. Two visitors or idempotency keys would then become one, so each such byte gets its own character here.
 */
function textOfField(encoded: string): string {
  if (!/[%+\u0080-\u00ff]/.test(encoded)) return encoded;
  const latin1 = encoded
    .replaceAll('+', ' ')
    .replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)));
  return latin1.replaceAll(/[\u0080-\u00ff][\u0080-\u00bf]*/g, (sequence) => {
    const bytes = Buffer.from(sequence, 'latin1');
    if (isUtf8(bytes)) return bytes.toString();
    return Array.from(bytes, (byte) => String.fromCodePoint(PRIVATE_USE + byte)).join('');
  });
}
