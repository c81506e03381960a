/**
 * Inlines the stylesheets and scripts of an HTML or SVG document.
 *
 * They are bundled and minified, so the resulting document loads no other files. `import page from './page.html'` gives
 * this text, both in the bundles (src/build/build.mjs) and in tests (vitest.config.ts).
 */
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';

const STYLESHEET = /<link rel="stylesheet" href="(\.\/[^"]+\.css)" ?\/?>/g;
const MODULE = /<script type="module" src="(\.\/[^"]+\.ts)"><\/script>/g;

/**
 * Matches text that cannot be inlined, because it would close the `<script>` or `<style>` element early or start an
 * HTML comment.
 */
const BREAKS_OUT = /<(?:\/script|\/style|!--)/i;

/**
 * Returns the document at `path` with each `<link rel="stylesheet" href="./x.css">` and
 * `<script type="module" src="./x.ts"></script>` replaced by what it refers to. Rejects if one of them
 * does not build without warnings.
 *
 * @param {string} path
 */
export async function inlineDocument(path) {
  const text = await readFile(path, 'utf8');
  const styled = await replaceEach(text, STYLESHEET, async (href) => {
    return `<style>${await minified(join(dirname(path), href))}</style>`;
  });
  return replaceEach(styled, MODULE, async (src) => {
    return `<script type="module">${await minified(join(dirname(path), src))}</script>`;
  });
}

/**
 * Replaces each match of `pattern` with the result of an asynchronous function.
 *
 * @param {string} text
 * @param {RegExp} pattern its first capture group is passed to `replacement`
 * @param {(captured: string) => Promise<string>} replacement
 */
async function replaceEach(text, pattern, replacement) {
  const matches = [...text.matchAll(pattern)];
  const replacements = await Promise.all(matches.map(([, captured = '']) => replacement(captured)));
  // Pass a function, because `replaceAll` would interpret `$` in a replacement string.
  return text.replaceAll(pattern, () => replacements.shift() ?? '');
}

/** @param {string} entryPoint the stylesheet or script to bundle and minify for a browser */
async function minified(entryPoint) {
  const { outputFiles, warnings } = await build({
    entryPoints: [entryPoint],
    bundle: true,
    minify: true,
    write: false,
    format: 'iife',
    target: 'es2022',
    legalComments: 'none',
    logLevel: 'silent', // The caller reports errors.
  });
  if (warnings.length > 0) throw new Error(warnings.map((warning) => warning.text).join('\n'));
  const text = outputFiles.map((file) => file.text.trimEnd()).join('');
  const [offence] = BREAKS_OUT.exec(text) ?? [];
  if (offence !== undefined) throw new Error(`${entryPoint} cannot be inlined, since it contains ${offence}`);
  return text;
}
