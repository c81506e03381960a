/** Breaks text into lines for terminals of 80 columns. */

export const COLUMNS = 80;

/**
 * Breaks text into lines of at most 80 columns, preferably after commas, and otherwise between words. A word that is
 * too long loses its beginning. Every line but the first starts with `indent`.
 */
export function fold(text: string, indent = '  '): string[] {
  const room = COLUMNS - indent.length;
  const parts = text
    .split(/(?<=,) /)
    .flatMap((phrase) => (phrase.length <= room ? [phrase] : phrase.split(' ')));
  const lines: string[] = [];
  let line = '';
  for (const part of parts) {
    const isCutHere = part.length > room && line.length < COLUMNS / 2;
    if (line.trim() !== '' && line.length + 1 + part.length > COLUMNS && !isCutHere) {
      lines.push(line);
      line = indent;
    }
    const separator = line.trim() === '' ? '' : ' ';
    line += separator + cutStart(part, COLUMNS - line.length - separator.length);
  }
  return [...lines, line];
}

/**
 * Word-wraps text to `columns`. A word that is longer than a line is split. Every line but the first starts with
 * `indent`.
 */
export function wrap(text: string, indent = '  ', columns = COLUMNS): string[] {
  if (text.length <= columns) return [text];
  const room = columns - indent.length;
  const words = text
    .slice(text.length - text.trimStart().length)
    .split(' ')
    .flatMap((word) => word.match(new RegExp(`[^]{1,${room}}`, 'gu')) ?? []);
  const lines: string[] = [];
  let line = text.slice(0, text.length - text.trimStart().length);
  for (const word of words) {
    const separator = line.trim() === '' ? '' : ' ';
    if (line.length + separator.length + word.length <= columns) line += separator + word;
    else {
      lines.push(line);
      line = indent + word;
    }
  }
  return [...lines, line];
}

/**
 * Shortens a word to `length` by replacing its beginning with `…`. Long words are usually paths, whose end matters
 * most.
 */
const cutStart = (text: string, length: number): string =>
  text.length <= length ? text : `…${text.slice(text.length - length + 1)}`;
