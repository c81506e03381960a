/**
 * Packs a list of integers from 0 to 2^53 − 1 into a short string, to save memory.
 *
 * Each integer is stored as its difference from the previous one, in a variable-length encoding with seven bits per
 * character, so most take one character. V8 stores such a string as one object with one byte per character.
 */

export function packIntegers(integers: readonly number[]): string {
  const bytes: number[] = [];
  let before = 0;
  for (const integer of integers) {
    const difference = integer - before;
    before = integer;
    let rest = Math.abs(difference);
    // The first byte holds the sign and the lowest six bits. In every byte, `MORE` means that another byte follows.
    bytes.push((rest % 64) | (difference < 0 ? SIGN : 0) | (rest >= 64 ? MORE : 0));
    for (rest = Math.floor(rest / 64); rest > 0; rest = Math.floor(rest / 128)) {
      bytes.push((rest % 128) | (rest >= 128 ? MORE : 0));
    }
  }
  // `fromCharCode` is faster than a Buffer for short lists, but the number of arguments to a call is limited.
  return bytes.length < 256 ? String.fromCharCode(...bytes) : Buffer.from(bytes).toString('latin1');
}

export function unpackIntegers(packed: string): number[] {
  const integers: number[] = [];
  let before = 0;
  for (let at = 0; at < packed.length;) {
    const first = packed.charCodeAt(at++);
    let size = first % 64;
    let scale = 64;
    for (let byte = first; byte >= MORE; scale *= 128) {
      byte = packed.charCodeAt(at++);
      size += (byte % 128) * scale;
    }
    before += (first & SIGN) === 0 ? size : -size;
    integers.push(before);
  }
  return integers;
}

const MORE = 0x80;
const SIGN = 0x40;
