/** Makes text from users safe to show in a terminal, to put into XML, or to paste into a shell. */

/**
 * Escapes control characters such as newlines, and characters that change the direction of text, so that the text fits
 * into one line of a message and cannot affect the terminal.
 */
export const printable = (text: string): string =>
  text.replaceAll(/[\p{Cc}\p{Bidi_Control}]/gu, (character) =>
    character < ' '
      ? JSON.stringify(character).slice(1, -1)
      : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

/** The most characters of its input that an error message quotes. */
const EXCERPT_CHARS = 100;

/** Returns the beginning of a text that a message quotes, with an ellipsis if the text is longer. */
export const excerpt = (text: string): string =>
  text.length <= EXCERPT_CHARS ? text : `${text.slice(0, EXCERPT_CHARS).replace(/\p{Cs}$/u, '')}…`;

/** Replaces control characters, and all other characters that XML forbids, with U+FFFD. Those in `kept` stay. */
export const replaceControls = (text: string, kept = ''): string =>
  text.replaceAll(/[\p{Cc}\p{Cs}\ufffe\uffff]/gu, (character) =>
    kept.includes(character) ? character : '\ufffd',
  );

/** Quotes a word, if necessary, so that a shell takes it as one argument. */
export const shellWord = (word: string): string =>
  /^(?!=)[\w./:=,@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
