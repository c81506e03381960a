/** Reads settings from docs/recipes.md, so that browser tests use what the manual recommends. */
import { textOf } from './documents.ts';
import { rowsOf } from './markdown.ts';

/** Returns a Content-Security-Policy that allows only what the recipe lists, for a server on plain HTTP. */
export function policyOfRecipe(): string {
  const directives = rowsOf(textOf('docs/recipes.md'))
    .filter(({ cells }) => cells.has('directive'))
    .map(({ first, cells }) => `${first} ${cells.get('source')}`.replaceAll('`', ''));
  return ["default-src 'none'", ...directives].join('; ').replaceAll('https:', 'http:');
}
