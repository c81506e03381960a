/**
 * Declares the type of imported HTML and SVG files.
 *
 * Importing such a file gives its text, with its stylesheets and scripts inlined. src/build/inline-document.mjs does
 * this, both for bundles and for tests.
 */

declare module '*.html' {
  const text: string;
  export default text;
}

declare module '*.svg' {
  const text: string;
  export default text;
}
