/**
 * Tests the recipe for a service worker in Chromium. The site uses docs/views.js and docs/likes.js, and its worker
 * answers every GET from its cache if it can.
 */
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { Browser } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { workerLineOfRecipe } from '../support/docs/recipes.ts';
import { until } from '../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium, servePages } from '../support/http/chromium.ts';
import { listen, portOf } from '../support/http/proxy.ts';
import { startServer } from '../support/process/server-process.ts';

/** The path of the site below which its proxy serves the counter server. */
const PATH = '/count';
/** The page of the tests. Its path begins like `PATH`, but the worker must still cache it. */
const PAGE = '/counting';

const workerWith = (line: string): string => `addEventListener('fetch', (event) => {
  ${line}
  if (event.request.method !== 'GET') return;
  event.respondWith(caches.open('offline').then(async (cache) => {
    const cached = await cache.match(event.request);
    if (cached) return cached;
    const response = await fetch(event.request);
    await cache.put(event.request, response.clone());
    return response;
  }));
});`;

/** Starts a counter server, and a site whose pages use that server directly or below `PATH`. */
async function startSite(isBelowPath: boolean, lineFor: (url: string) => string) {
  const documents: Record<string, string> = {};
  const pagesPort = portOf(await servePages(documents));
  const proxy = createServer((incoming, outgoing) => {
    const { url = '', method, headers } = incoming;
    const target = url.startsWith(`${PATH}/`)
      ? { port: server.port, path: url.slice(PATH.length) }
      : { port: pagesPort, path: url };
    const onward = request({ host: '127.0.0.1', ...target, method, headers, agent: false }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
    );
    incoming.pipe(onward.on('error', () => outgoing.destroy()));
  });
  // Browsers allow service workers over plain HTTP only on local names.
  const site = `http://localhost:${portOf(await listen(proxy))}`;
  const server = await startServer({ args: ['--count-views', 'views/', '--allow-origin', site] });
  const direct = `http://127.0.0.1:${server.port}`;
  const url = isBelowPath ? site + PATH : direct;
  Object.assign(documents, {
    '/install': `<script>navigator.serviceWorker.register('/worker.js')</script>`,
    '/worker.js': workerWith(lineFor(url)),
    '/views.js': readFileSync('docs/views.js', 'utf8').replace('https://count.example.org', url),
    '/likes.js': readFileSync('docs/likes.js', 'utf8'),
    [PAGE]: `<script defer src="/views.js"></script><script defer src="/likes.js"></script>
      <g-counter-views></g-counter-views>
      <form method="post" action="${url}/counter/incr/likes%2Fcounting"><button>Like <output></output></button></form>`,
  });
  const addLike = async (): Promise<void> => {
    const response = await fetch(`${direct}/counter/incr/likes%2Fcounting`, { method: 'POST' });
    expect(await response.json()).toHaveProperty('new_value');
  };
  return { site, server, addLike };
}

describe.skipIf(!hasChromium)(`a service worker that answers from its cache${chromiumSuffix}`, () => {
  let browser: Browser;

  beforeAll(async () => {
    browser = await launchChromium();
  });

  describe.each([
    ['on another origin', false],
    ['below a path of the site', true],
  ])('for a server %s', (_, isBelowPath) => {
    /** Loads the page five times. Before each load, another visitor likes the post. */
    async function loadFiveTimes(lineFor: (url: string) => string) {
      const { site, server, addLike } = await startSite(isBelowPath, lineFor);
      const page = await browser.newPage();
      await page.goto(`${site}/install`);
      await page.evaluate('navigator.serviceWorker.ready.then(() => {})');
      const likesShown: string[] = [];
      for (let load = 1; load <= 5; load++) {
        await addLike();
        await page.goto(site + PAGE);
        // Once the badge has loaded, the server has either counted the view or will never see it.
        await until(() => page.getByAltText('views').evaluate((badge) => Object(badge).naturalWidth > 0));
        likesShown.push(await until(async () => (await page.textContent('output')) || false));
      }
      const isPageCached = await page.evaluate(`caches.match('${PAGE}').then(Boolean)`);
      await page.close();
      return { views: (await server.read(`views${PAGE}`)).value, likesShown, isPageCached };
    }

    test('with the line of the recipe, lets five loads count five views and show the current likes, and still caches the page', async () => {
      expect(await loadFiveTimes(workerLineOfRecipe)).toEqual({
        views: 5,
        likesShown: ['1', '2', '3', '4', '5'],
        isPageCached: true,
      });
    });

    test('without that line, hides the repeated views and freezes the like button', async () => {
      expect(await loadFiveTimes(() => '')).toEqual({
        views: 1,
        likesShown: ['1', '1', '1', '1', '1'],
        isPageCached: true,
      });
    });
  });
});
