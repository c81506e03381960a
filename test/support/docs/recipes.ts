/** Reads settings from docs/recipes.md, so that browser tests use what the manual recommends. */
import { textOf } from './documents.ts';
import { blocksOf, rowsOf } from './markdown.ts';

/** Returns a Content-Security-Policy that allows only what the recipe lists, for a server on plain HTTP. */
export function policyOfRecipe(): string {
  const directives = rowsOf(textOf('docs/recipes.md'))
    .filter(({ cells }) => cells.has('directive'))
    .map(({ first, cells }) => `${first} ${cells.get('source')}`.replaceAll('`', ''));
  return ["default-src 'none'", ...directives].join('; ').replaceAll('https:', 'http:');
}

/** Returns the line that makes a service worker leave the server at `url` alone. Throws if the recipe has no such line. */
export function workerLineOfRecipe(url: string): string {
  const line = blocksOf(textOf('docs/recipes.md'))
    .flatMap(({ lines }) => lines)
    .find((each) => each.includes('event.request'));
  if (line === undefined) throw new Error('docs/recipes.md has no line for a service worker');
  return line.replace('https://count.example.org', url);
}
