/** Tests `inlineDocument`, the build step that embeds the stylesheets and scripts of an HTML page in the page. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { inlineDocument } from '../../src/build/inline-document.mjs';
import page from '../../src/server/page/page.html';
import { temporaryDirectory } from '../support/process/program.ts';

function inlined(files: Record<string, string>): Promise<string> {
  const directory = temporaryDirectory();
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  return inlineDocument(join(directory, 'page.html'));
}

test('replaces the tags that load stylesheets and modules with their bundled and minified content', async () => {
  const text = await inlined({
    'page.html': `<link rel="stylesheet" href="./a.css" />
<p>$& and $1</p>
<script type="module" src="./a.ts"></script>`,
    'a.css': '@import "./b.css";\np { color: blue }',
    'b.css': 'b { color: red }',
    'a.ts': "import { b } from './b.ts';\nconsole.log('$& $1 $$' as string, b);",
    'b.ts': 'export const b = 1 as const; // a comment',
  });
  expect(text).toBe(`<style>b{color:red}p{color:#00f}</style>
<p>$& and $1</p>
<script type="module">(()=>{console.log("$& $1 $$",1);})();</script>`);
});

test('escapes </script> in a string, so that it does not end the inlined script', async () => {
  const text = await inlined({
    'page.html': '<script type="module" src="./a.ts"></script>',
    'a.ts': "console.log('</script>', `</SCRIPT>`);",
  });
  expect(text.match(/<\/script/gi)).toHaveLength(1);
});

test('refuses to inline a script that contains <!--, which would start an HTML comment', async () => {
  const text = inlined({
    'page.html': '<script type="module" src="./a.ts"></script>',
    'a.ts': "console.log('<!--');",
  });
  await expect(text).rejects.toThrow(/a\.ts cannot be inlined, since it contains <!--/);
});

test('fails with the name of the file if a module is missing', async () => {
  await expect(inlined({ 'page.html': '<script type="module" src="./a.ts"></script>' })).rejects.toThrow(
    /a\.ts/,
  );
});

test("importing the server's HTML page gives its text, with no external stylesheets or scripts", () => {
  expect(page).toMatch(/^<!doctype html>/);
  expect(page).not.toMatch(/<link rel="stylesheet"|<script[^>]* src=/);
});
