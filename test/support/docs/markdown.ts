/**
 * Extracts headings, links, code and tables from Markdown, for the tests of the docs. It only supports the syntax that
 * our documents use, and is not a general parser.
 */

/** A fenced code block. */
export interface Block {
  /** The text after the opening fence, such as `console run`. */
  readonly info: string;
  readonly lines: readonly string[];
  /** The line number of the opening fence, counted from 1. */
  readonly line: number;
}

/** A row of a table. `cells` maps the name of each column to the row's cell. */
export interface Row {
  readonly cells: ReadonlyMap<string, string>;
  readonly first: string;
}

export function blocksOf(text: string): Block[] {
  const blocks: Block[] = [];
  let open: { info: string; lines: string[]; line: number } | undefined;
  for (const [index, line] of text.split('\n').entries()) {
    if (!line.startsWith('```')) open?.lines.push(line);
    else if (open === undefined) open = { info: line.slice(3).trim(), lines: [], line: index + 1 };
    else {
      blocks.push(open);
      open = undefined;
    }
  }
  if (open !== undefined) throw new Error(`the block at line ${open.line} is not closed`);
  return blocks;
}

/** Returns the text without its fenced code blocks. */
export const proseOf = (text: string): string => text.replaceAll(/^ *```[^]*?^ *```$/gm, '');

/** Returns the contents of all inline code spans. */
export const spansOf = (text: string): string[] =>
  [...proseOf(text).matchAll(/`([^`]+)`/g)].map(([, span = '']) => span.replaceAll('\n', ' '));

const withoutSpans = (text: string): string => proseOf(text).replaceAll(/`[^`]*`/g, '');

/** Returns the targets of all links and images. */
export const linksOf = (text: string): string[] =>
  [...withoutSpans(text).matchAll(/\]\(([^)\s]+)\)|\b(?:src|srcset|href)="([^"]+)"/g)].map(
    ([, target, attribute]) => target ?? attribute ?? '',
  );

/** Returns the anchors of all headings, as GitHub generates them. */
export const anchorsOf = (text: string): Set<string> =>
  new Set(
    [...proseOf(text).matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
      heading
        .toLowerCase()
        .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
        .trim()
        .replaceAll(' ', '-'),
    ),
  );

const cellsOf = (line: string): string[] =>
  line
    .slice(1, -1)
    .split('|')
    .map((cell) => cell.trim());

/** Returns the rows of all tables, except for the header rows. */
export function rowsOf(text: string): Row[] {
  const rows: Row[] = [];
  let head: string[] | undefined;
  for (const line of proseOf(text).split('\n')) {
    if (!line.startsWith('|')) head = undefined;
    else if (head === undefined) head = cellsOf(line);
    else if (!/^[|:\s-]+$/.test(line)) {
      const cells = cellsOf(line);
      rows.push({ cells: new Map(head.map((name, i) => [name, cells[i] ?? ''])), first: cells[0] ?? '' });
    }
  }
  return rows;
}
