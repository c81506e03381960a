/** Tests docs/views.js in Chromium, with a counter server on another origin. Each navigation must count once. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { policyOfRecipe } from '../support/docs/recipes.ts';
import { eventually } from '../support/eventually.ts';
import {
  chromiumSuffix,
  hasChromium,
  launchChromium,
  openUnattended,
  servePages,
  traverse,
} from '../support/http/chromium.ts';
import { temporaryDirectory } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';

const SCRIPT = '<script src="/views.js"></script>';
const BADGE = '<g-counter-views></g-counter-views>';

/** Scripts that run in a page. `rerun` replaces the body and runs views.js again, as Turbo, pjax and Astro do. */
const HELPERS = `<script>
  const rerun = () => new Promise((onload) => {
    document.body.innerHTML = '${BADGE}';
    document.body.append(Object.assign(document.createElement('script'), { src: '/views.js', onload }));
  });
  const go = (delta) => new Promise((done) => {
    addEventListener('popstate', done, { once: true });
    history.go(delta);
  });
  const push = (address) => history.pushState(null, '', address);
  const replace = (address) => history.replaceState(null, '', address);
</script>`;

/** Each scenario starts on the page `start` in its own folder, and lists the expected views of each page there. */
const SCENARIOS: readonly (readonly [what: string, steps: string, views: Record<string, number>])[] = [
  [
    'each pushState to another page counts a view',
    `push('a'); push('b'); push('a')`,
    { start: 1, a: 2, b: 1 },
  ],
  [
    'pushState counts a view for a new query, but not for the same URL again',
    `push('?page=2'); push('?page=2')`,
    { start: 2 },
  ],
  ['replaceState counts a view if the URL has another counter key', `replace('a')`, { start: 1, a: 1 }],
  [
    'replaceState counts no view if the URL has the same counter key',
    `replace('?x=1'); replace('start/'); await rerun()`,
    { start: 1 },
  ],
  ['Back and Forward each count a view', `push('a'); await go(-1); await go(1)`, { start: 2, a: 2 }],
  [
    "a change of the URL's fragment counts no view",
    `location.hash = 'x'; push('#y'); await go(-1); await go(-1)`,
    { start: 1 },
  ],
  [
    'running the script again on the same page counts no further view',
    `await rerun(); push('a'); await rerun(); await rerun(); await go(-1); await rerun()`,
    { start: 2, a: 1 },
  ],
  [
    'a navigation by a router that bypasses history.pushState counts a view',
    `History.prototype.pushState.call(history, null, '', 'a'); document.dispatchEvent(new Event('astro:page-load'))`,
    { start: 1, a: 1 },
  ],
  [
    "restoring a cloned copy of the page's body counts no further view",
    `const copy = document.body.cloneNode(true);
     if (copy.querySelector('img')) throw new Error('the copy has the image');
     push('a'); await rerun(); await go(-1); document.body.replaceWith(copy)`,
    { start: 2, a: 1 },
  ],
];

const BROWSERS = [
  ['with the Navigation API', ''],
  ['without the Navigation API', '<script>var navigation = "a variable of the theme"</script>'],
] as const;

const folderOf = (browser: number, scenario: number): string => `/${browser}-${scenario}`;

describe.skipIf(!hasChromium)(`the script that counts views${chromiumSuffix}`, () => {
  let server: ServerProcess;
  let browser: Browser;
  let site: string;
  let script: string;

  beforeAll(async () => {
    server = await startServer({ args: ['--count-views', 'views/'] });
    const url = `http://127.0.0.1:${server.port}`;
    const policy = `${policyOfRecipe().replaceAll('http://count.example.org', url)}; require-trusted-types-for 'script'`;
    const scenarioPages = BROWSERS.flatMap(([, setUp], b) =>
      SCENARIOS.map((_, s) => [`${folderOf(b, s)}/start`, `${setUp}${HELPERS}${SCRIPT}<body>${BADGE}`]),
    );
    script = readFileSync('docs/views.js', 'utf8').replace('https://count.example.org', url);
    site = await servePages({
      '/views.js': script,
      ...Object.fromEntries(scenarioPages),
      // Some routers store the scroll position with replaceState when the page is left.
      '/cached': `${SCRIPT}<a href="/next">next</a><script>
        addEventListener('pagehide', () => history.replaceState({ top: 0 }, ''));
        addEventListener('pageshow', ({ persisted }) => (document.title = persisted ? 'restored' : 'loaded'));
      </script>`,
      '/next': SCRIPT,
      '/uncached': `${SCRIPT}${BADGE}${HELPERS}<a href="/uncached-next">next</a>`,
      '/uncached-next': `${SCRIPT}${BADGE}`,
      '/plain': `${SCRIPT}${BADGE}`,
      '/draft': `${HELPERS}<script>${script.replace(url, 'http://count.example.org')}</script>${BADGE}`,
      '/after-file': SCRIPT,
      '/names': `<script>const path = 1, badge = 2, decoded = 3; let before; before = Object.getOwnPropertyNames(globalThis)</script>
        ${SCRIPT}<script>const SERVER = 4, views = 5, count = 6;
        document.title = JSON.stringify(Object.getOwnPropertyNames(globalThis).filter((name) => !before.includes(name)))</script>`,
      '/strict': `<meta http-equiv="Content-Security-Policy" content="${policy}">${SCRIPT}${BADGE}`,
      '/framed': '<iframe sandbox="allow-scripts" src="/in-frame"></iframe>',
      '/in-frame': SCRIPT,
      '/prerendering': `<script type="speculationrules">{"prerender": [{"urls": ["/opened", "/unopened"]}]}</script>
        <script>
          const timer = setInterval(() => {
            if (!localStorage['/opened'] || !localStorage['/unopened']) return;
            clearInterval(timer);
            location.href = '/opened';
          }, 50);
        </script>`,
      ...Object.fromEntries(
        ['/opened', '/unopened'].map((path) => [
          path,
          `${SCRIPT}<script>if (document.prerendering) localStorage['${path}'] = 'prerendered'</script>`,
        ]),
      ),
    });
    browser = await launchChromium();
  });

  const viewsOf = async (path: string): Promise<number> => (await server.read(`views${path}`)).value;

  /** Opens a page, and collects its errors and the URLs of its requests for views. */
  async function visit(path: string): Promise<{ page: Page; errors: Error[]; requests: string[] }> {
    const page = await browser.newPage();
    const [errors, requests]: [Error[], string[]] = [[], []];
    page.on('pageerror', (error) => void errors.push(error));
    page.on('request', (request) => {
      if (request.url().includes('.svg')) requests.push(request.url());
    });
    await page.goto(new URL(path, site).href);
    return { page, errors, requests };
  }

  describe.each(BROWSERS.map(([name], index) => [name, index] as const))('%s', (_name, b) => {
    test.each(SCENARIOS.map((each, index) => [...each, index] as const))('%s', async (_, steps, views, s) => {
      const folder = folderOf(b, s);
      const { page, errors, requests } = await visit(`${folder}/start`);
      await page.evaluate(`(async () => { ${steps} })()`);
      expect(await page.getByAltText('views').count()).toBe(1);
      // Any surplus request would be sent before the request for this last view.
      await page.evaluate(`push('${folder}/end')`);
      const expected = { ...views, end: 1 };
      await eventually(async () => {
        const counted = Object.keys(expected).map(async (name) => [name, await viewsOf(`${folder}/${name}`)]);
        expect(Object.fromEntries(await Promise.all(counted))).toEqual(expected);
        expect(requests).toHaveLength(Object.values(expected).reduce((sum, each) => sum + each));
      });
      expect(errors).toEqual([]);
      await page.close();
    });
  });

  test('counts a page once each time it comes back from the back/forward cache', async () => {
    const { page } = await visit('/cached');
    await page.locator('a').click();
    await page.waitForURL(`${site}/next`);
    const expectViews = (views: readonly number[]): Promise<unknown> =>
      eventually(async () => expect([await viewsOf('/cached'), await viewsOf('/next')]).toEqual(views));
    await expectViews([1, 1]);
    await traverse(page, 'goBack');
    await expectViews([2, 1]);
    await eventually(async () => expect(await page.evaluate('document.title')).toBe('restored'));
    await traverse(page, 'goForward');
    await expectViews([2, 2]);
    await page.close();
  });

  test('counts Back and Forward in a browser without the back/forward cache', async () => {
    // The flag has a value, because `launchChromium` removes the bare flag from Playwright's defaults and from ours.
    const page = await (await launchChromium('--disable-back-forward-cache=yes')).newPage();
    const expectViews = async (views: readonly number[]): Promise<void> => {
      await eventually(async () => {
        const counted = ['/uncached', '/uncached-next', '/uncached-pushed'].map(viewsOf);
        expect(await Promise.all(counted)).toEqual(views);
      });
      await page.waitForLoadState();
    };
    await page.goto(`${site}/uncached`);
    await page.locator('a').click();
    await page.waitForURL(`${site}/uncached-next`);
    await expectViews([1, 1, 0]);
    for (const times of [2, 3]) {
      await traverse(page, 'goBack');
      await expectViews([times, times - 1, 0]);
      await traverse(page, 'goForward');
      await expectViews([times, times, 0]);
    }
    await traverse(page, 'goBack');
    await expectViews([4, 3, 0]);
    expect(await page.evaluate(`performance.getEntriesByType('navigation')[0].type`)).toBe('back_forward');
    await page.evaluate(`push('/uncached-pushed')`);
    await expectViews([4, 3, 1]);
  });

  test('requests the plain URL for an ordinary first view, so that a service worker caches no image for each visit', async () => {
    const { page, requests } = await visit('/plain');
    expect(await viewsOf('/plain')).toBe(1);
    expect(requests).toEqual([expect.stringMatching(/plain\.svg$/)]);
    await page.close();
  });

  test('counts nothing and shows no badge on localhost if the server is elsewhere, and the console says why', async () => {
    const rule = `MAP count.example.org:80 127.0.0.1:${server.port}`;
    const page = await (await launchChromium(`--host-resolver-rules=${rule}`)).newPage();
    const lines: string[] = [];
    page.on('console', (line) => {
      if (line.type() === 'warning') lines.push(line.text());
    });
    page.on('pageerror', ({ message }) => void lines.push(message));
    await page.goto(`${site}/draft`);
    await page.evaluate(`push('/other-draft')`);
    expect(await page.getByAltText('views').count()).toBe(0);
    expect([await viewsOf('/draft'), await viewsOf('/other-draft')]).toEqual([0, 0]);
    expect(lines).toEqual([expect.stringContaining('development copy')]);
  });

  test('counts a prerendered page only when it is opened', async () => {
    const chromium = openUnattended(`${site}/prerendering`);
    await eventually(async () => expect(await viewsOf('/opened')).toBe(1));
    await chromium.kill('SIGTERM');
    expect([await viewsOf('/opened'), await viewsOf('/unopened')]).toEqual([1, 0]);
  });

  test('counts nothing for a page that is opened from a file, whose path can name the visitor', async () => {
    const file = join(temporaryDirectory(), 'Tea.html');
    writeFileSync(file, `<script>${script}</script>${BADGE}`);
    const { page, errors, requests } = await visit(pathToFileURL(file).href);
    await page.evaluate(`history.pushState(null, '', '?page=2')`);
    expect(await page.evaluate(`typeof customElements.get('g-counter-views')`)).toBe('function');
    // A request for the file's view would be sent before the request for this view.
    await page.goto(`${site}/after-file`);
    await eventually(async () => expect(await viewsOf('/after-file')).toBe(1));
    expect([requests, errors]).toEqual([[expect.stringContaining('after-file')], []]);
    await page.close();
  });

  test("adds no global variables, and does not clash with the site's own", async () => {
    const { page, errors } = await visit('/names');
    expect([await page.title(), errors]).toEqual(['[]', []]);
    await eventually(async () => expect(await viewsOf('/names')).toBe(1));
    await page.close();
  });

  test.each([
    ['under the Content-Security-Policy of the recipe', '/strict', '/strict'],
    ['in a sandboxed frame', '/framed', '/in-frame'],
  ])('counts a view %s', async (_, path, counted) => {
    const { page, errors } = await visit(path);
    await eventually(async () => expect(await viewsOf(counted)).toBe(1));
    expect(errors).toEqual([]);
    await page.close();
  });
});
