/** Checks that `import --paths` and the script docs/views.js derive the same counter key from the address of a page. */
import { readFileSync } from 'node:fs';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { keyOfPath } from '../../../../../src/server/commands/import/counts/paths.ts';

const runViewsScript: unknown = runInNewContext(
  `(globalThis, document, location, Image, HTMLElement) => {${readFileSync('docs/views.js', 'utf8')}}`,
);

const locationOf = (address: string): URL =>
  new URL(address.startsWith('/') ? `https://www.example.org${address}` : address);

/** Returns the key that views.js increments when it runs on the page at `address`. */
function keyOnPage(address: string): string {
  const image = { src: '' };
  function Image(): object {
    return image;
  }
  const ignore = (): void => {};
  const window = { history: {}, addEventListener: ignore, customElements: { define: ignore } };
  const document = { addEventListener: ignore, querySelector: ignore };
  if (typeof runViewsScript === 'function') {
    Reflect.apply(runViewsScript, undefined, [window, document, locationOf(address), Image, Object]);
  }
  return decodeURIComponent(/\/views\/(.*)\.svg$/.exec(image.src)?.[1] ?? '');
}

test.each([
  ['/', 'views/index.html'],
  ['/index.html', 'views/index.html'],
  ['https://www.example.org', 'views/index.html'],
  ['/tea', 'views/tea'],
  ['/tea/', 'views/tea'],
  ['/Tea.html', 'views/Tea.html'],
  ['/tea/index.html', 'views/tea'],
  ['/tea/my-index.html', 'views/tea/my-index.html'],
  ['/tea/?utm_source=a/b#top', 'views/tea'],
  ['HTTP://example.org:8080/tea/#/a', 'views/tea'],
  ['/a/../tea', 'views/tea'],
  ['//tea', 'views//tea'],
  ['/%E8%8C%B6/', 'views/茶'],
  ['/%e8%8c%b6', 'views/茶'],
  ['/茶/', 'views/茶'],
  ['/green%20tea', 'views/green tea'],
  ['/green tea', 'views/green tea'],
  ['/a+b%2Fc%3F', 'views/a+b%2Fc%3F'],
  ['/50%25-off', 'views/50%-off'],
  ['/50%-off', 'views/50%-off'],
  ['/茶/50%-off', 'views/茶/50%-off'],
  ['/caf%E9', 'views/caf%E9'],
])('import --paths and views.js both turn the address %s into the key %s', (address, key) => {
  expect([keyOnPage(address), keyOfPath('views', address), keyOfPath('views/', address)]).toEqual([
    key,
    key,
    key,
  ]);
});

test('import --paths and views.js derive the same key from any random path, and decode valid percent-encoding', () => {
  const unit = fc.constantFrom(...'/ % 25 %2F %E8 %8C%B6 %20 茶 . a - ? # \\ index.html'.split(' '));
  const property = fc.property(fc.string({ unit, maxLength: 8 }), (rest) => {
    const key = keyOnPage(`/${rest}`);
    expect(keyOfPath('views', `/${rest}`)).toBe(key);
    let decoded: string;
    try {
      decoded = decodeURI(locationOf(`/${rest}`).pathname);
    } catch {
      return;
    }
    expect(key).toBe(`views${decoded.replace(/\/(index\.html)?$/, '') || '/index.html'}`);
  });
  fc.assert(property, { seed: 71, numRuns: 1000 });
});
