/**
 * Makes wrong programs from the manual and from mistakes.md. A block `js counter.mjs` is a program, and a block
 * `diff counter.mjs` has the lines that make a mistake in it (`-`) and mend it (`+`).
 */
import { readFileSync } from 'node:fs';
import { blocksOf } from './markdown.ts';

/** The pages for students, and the mistakes that only tests make. */
export const allMistakes = ['docs/diagnoses.md', 'docs/course.md', 'test/support/docs/mistakes.md']
  .map((path) => readFileSync(path, 'utf8'))
  .join('\n');

/** A program with one mistake. */
export interface Lesson {
  readonly id: string;
  /** The program without the mistake: `counter.mjs`. */
  readonly name: string;
  readonly wrong: string;
  /** The command of the workbench that shows the mistake, with its flags but `--bin`. */
  readonly command: string;
  readonly flags: readonly string[];
}

/** The sections of the page that explain a mistake: those without sections of their own. */
export const sectionsOf = (text: string): { readonly id: string; readonly body: string }[] =>
  [...text.matchAll(/^### (.*)\n([^]*?)(?=^##|(?![^]))/gm)].map(([, id = '', body = '']) => ({ id, body }));

/** The mistakes that a change of a program makes, in each language. */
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

/** The programs of the page, by name. */
export const programsIn = (text: string): ReadonlyMap<string, string> =>
  new Map(
    blocksOf(text)
      .filter(({ info }) => /^(?:js|python) \S+$/.test(info))
      .map(({ info, lines }) => [info.split(' ')[1] ?? '', `${lines.join('\n')}\n`]),
  );

/** Undoes a cure. Throws if its lines are not those of the program. */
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
