/**
 * Tests the client in a Chromium page whose origin differs from that of the servers. Runs the shared scenarios, and
 * then tests the behaviour that only exists in a browser.
 */
import { build } from 'esbuild';
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import {
  chromiumSuffix,
  hasChromium,
  launchChromium,
  servePages,
  traverse,
} from '../support/http/chromium.ts';
import { ClientSite } from './client-site.ts';
import { type Outside, TOKEN } from '../support/process/outside.ts';
import { testScenarios } from './run-scenarios.ts';

let browser: Browser;
let origin: string;
let documents: Readonly<Record<string, string>>;

beforeAll(async () => {
  if (!hasChromium) return;
  const { outputFiles } = await build({
    entryPoints: ['test/client/page.ts'],
    bundle: true,
    format: 'iife',
    target: 'es2022',
    write: false,
  });
  const script = outputFiles.map(({ text }) => text).join('');
  documents = { '/': `<!doctype html><script>${script}</script>`, '/other': '<!doctype html>' };
  origin = await servePages(documents);
  browser = await launchChromium();
});

testScenarios({
  canRun: hasChromium,
  suffix: chromiumSuffix,
  origin: () => origin,
  async runOn(site) {
    const page = await browser.newPage();
    await page.exposeFunction(
      'ask',
      (method: Exclude<keyof Outside, 'endpoints' | 'fetch'>, argument: never) => site[method](argument),
    );
    return async (claim) => {
      // Reloading the page stops anything that an earlier scenario has left running.
      await page.goto(origin);
      await page.evaluate(`run(${JSON.stringify([claim, site.endpoints])})`);
    };
  },
});

describe.skipIf(!hasChromium)(`the client in a browser page${chromiumSuffix}`, () => {
  let site: ClientSite;

  beforeAll(async () => void (site = await ClientSite.open('one server', origin)));

  /** Opens a page with a global `client` that is connected to the servers. */
  async function openClient(from = origin): Promise<Page> {
    const page = await browser.newPage();
    await page.goto(from);
    const options = { endpoints: site.endpoints, token: TOKEN };
    await page.evaluate(`globalThis.client = new CounterClient(${JSON.stringify(options)})`);
    return page;
  }

  /**
   * Runs `script` and then navigates to `/other` in the same task, so that an increment at the end of `script` is still
   * queued when the navigation starts. The script runs in a click listener, because `page.evaluate` can reject if its
   * script navigates away (see `traverse`).
   */
  async function leaveAfter(page: Page, script: string): Promise<void> {
    const listener = `async () => { ${script}; location.href = '/other'; }`;
    await page.evaluate(`addEventListener('click', ${listener}, { once: true })`);
    await page.mouse.click(10, 10);
    await page.waitForURL(`${origin}/other`);
  }

  test.each([
    ['has sent no increment before', ''],
    ['has already sent an increment', "await client.increment('before');"],
  ])(
    'delivers a queued increment when the visitor leaves the page, if the client %s',
    async (name, before) => {
      const page = await openClient();
      const key = `left, ${name}`;
      await leaveAfter(page, `${before} client.increment('${key}', 3)`);
      await expect(site.shows([[key, 3]])).resolves.toBeUndefined();
      await page.close();
    },
  );

  test.each(['pagehide', 'visibilitychange'])(
    'delivers an increment that a %s listener makes while the visitor leaves the page',
    async (event) => {
      const page = await openClient();
      const key = `at ${event}`;
      await leaveAfter(page, `addEventListener('${event}', () => void client.increment('${key}', 3))`);
      await expect(site.shows([[key, 3]])).resolves.toBeUndefined();
      await page.close();
    },
  );

  test('counts an increment once if the page is left while the server restarts, and is then restored from the back/forward cache', async () => {
    const page = await openClient();
    await page.evaluate("client.increment('kept')");
    const killed = site.kill();
    await leaveAfter(page, "globalThis.outcome = client.increment('kept', 2)");
    await killed;
    await traverse(page, 'goBack');
    expect(await page.evaluate('outcome')).toBe(3);
    await site.shows([['kept', 3]]);
    await page.close();
  });

  test('can neither increment nor read if the server does not allow the origin of the page', async () => {
    const stranger = await servePages(documents);
    const page = await openClient(stranger);
    const codes = await page.evaluate(`(async () => {
      const abort = new AbortController();
      const outcome = client.increment('stranger', 1, { signal: abort.signal }).catch(String);
      const read = await client.read('stranger').catch(({ code }) => code);
      abort.abort('enough');
      return [await outcome, read];
    })()`);
    expect(codes).toEqual(['enough', 'unavailable']);
    await site.shows([['stranger', 0]]);
    await page.close();
  });
});
