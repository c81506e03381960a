/** Checks the keys of counters and the ids of nodes. */
export const MAX_NAME_BYTES = 256;

/** The ranges of Unicode's control characters (category Cc), for use inside `[...]` in a regular expression. */
export const CONTROL_CHARACTERS = String.raw`\u0000-\u001f\u007f-\u009f`;

/** Control characters, and halves of surrogate pairs, which UTF-8 cannot encode. */
const NOT_IN_NAMES = new RegExp(String.raw`[${CONTROL_CHARACTERS}\p{Cs}]`, 'u');

/**
 * Returns the reason why a string is not a valid counter key or node id, such as "is empty", or undefined if it is
 * valid.
 */
export function nameFault(name: string, maxBytes = MAX_NAME_BYTES): string | undefined {
  if (name === '') return 'is empty';
  // A UTF-16 code unit takes at most three bytes in UTF-8, so short names skip the slower count of bytes.
  if (name.length * 3 > maxBytes && Buffer.byteLength(name) > maxBytes) {
    return `is longer than ${maxBytes} bytes`;
  }
  return NOT_IN_NAMES.test(name) ? 'has control characters or halves of surrogate pairs' : undefined;
}
