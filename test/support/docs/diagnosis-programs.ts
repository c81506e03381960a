/**
 * Builds incorrect programs from the manual and from mistakes.md. A code block marked `js counter.mjs` is a correct
 * program. A block marked `diff counter.mjs` has the lines of a mistake in that program (`-`) and the lines that fix it
 * (`+`).
 */
import { readFileSync } from 'node:fs';
import { blocksOf } from './markdown.ts';

/** The text of the pages for students, and of the additional mistakes that only the tests use. */
export const allMistakes = ['docs/diagnoses.md', 'docs/course.md', 'test/support/docs/mistakes.md']
  .map((path) => readFileSync(path, 'utf8'))
  .join('\n');

/** A program with one mistake. */
export interface Lesson {
  readonly id: string;
  /** The name of the program without the mistake, such as `counter.mjs`. */
  readonly name: string;
  readonly wrong: string;
  /** The workbench command that reveals the mistake. `flags` has its flags, except for `--bin`. */
  readonly command: string;
  readonly flags: readonly string[];
}

/** Returns the third-level sections of a page, each of which explains one mistake. */
export const sectionsOf = (text: string): { readonly id: string; readonly body: string }[] =>
  [...text.matchAll(/^### (.*)\n([^]*?)(?=^##|(?![^]))/gm)].map(([, id = '', body = '']) => ({ id, body }));

/** Returns an incorrect program for each `diff` block in `text`. A section can have one block for each language. */
export function lessonsIn(text: string): Lesson[] {
  const programs = programsIn(text);
  return sectionsOf(text).flatMap(({ id, body }) => {
    const blocks = blocksOf(body);
    const [words = ''] = blocks.flatMap(({ info, lines }) => (info === 'sh' ? lines : []));
    const [, command = 'explain', ...others] = [...words.matchAll(/'([^']*)'|\S+/g)].map(
      ([word, quoted]) => quoted ?? word,
    );
    const flags = others.slice(others.indexOf('--bin') + 2);
    return blocks.flatMap(({ info, lines }) => {
      const [kind, name = ''] = info.split(' ');
      return kind === 'diff'
        ? [{ id, name, wrong: withMistake(programs.get(name) ?? '', lines), command, flags }]
        : [];
    });
  });
}

/** Returns the correct programs in `text`, by name. */
export const programsIn = (text: string): ReadonlyMap<string, string> =>
  new Map(
    blocksOf(text)
      .filter(({ info }) => /^(?:js|python) \S+$/.test(info))
      .map(({ info, lines }) => [info.split(' ')[1] ?? '', `${lines.join('\n')}\n`]),
  );

/** Applies the diff of a fix in reverse. Throws if the program does not contain the fixed lines. */
function withMistake(program: string, diff: readonly string[]): string {
  const hunks = diff.join('\n').split(/^@@\n/m);
  return hunks.reduce((text, hunk) => {
    const lines = hunk.trimEnd().split('\n');
    const part = (without: string): string =>
      lines
        .filter((line) => !line.startsWith(without))
        .map((line) => `${line.slice(1)}\n`)
        .join('');
    const [right, wrong] = [part('-'), part('+')];
    if (!text.includes(right)) throw new Error(`the program does not have the lines\n${right}`);
    return text.replace(right, () => wrong);
  }, program);
}
