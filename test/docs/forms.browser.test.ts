/** Tests the form and the beacon from docs/http-api.md in Chromium, with a counter server on another origin. */
import type { Browser } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium, servePages } from '../support/http/chromium.ts';
import { textOf } from '../support/docs/documents.ts';
import { eventually } from '../support/eventually.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { startServer } from '../support/process/server-process.ts';

const example = blocksOf(textOf('docs/http-api.md')).find(({ lines }) => lines.join().includes('<form'));

/**
 * Another host name for the server. Over plain HTTP, browsers only trust local names, and send fewer headers to other
 * hosts.
 */
const NAME = 'count.example';

describe.skipIf(!hasChromium)(`forms and beacons${chromiumSuffix}`, () => {
  let origin: string;
  let url: string;
  let browser: Browser;
  const documents: Record<string, string> = {};

  beforeAll(async () => {
    origin = await servePages(documents);
    const server = await startServer({
      args: ['--allow-origin', origin, '--allow-host', NAME, '--insecure'],
    });
    url = `http://127.0.0.1:${server.port}`;
    documents['/'] = example?.lines.join('\n').replaceAll('https://HOST', url) ?? '';
    browser = await launchChromium(`--host-resolver-rules=MAP ${NAME} 127.0.0.1`);
  });

  const valueOf = async (key: string): Promise<string> =>
    (await fetch(`${url}/counter/${key}`, { headers: { accept: 'text/plain' } })).text();

  test("in the manual's example, the form adds 1 and leads to the badge, and the beacon adds its amount when the page is left", async () => {
    const page = await browser.newPage();
    await page.goto(origin);
    await page.locator('button').click();
    await page.waitForURL(`${url}/badge/likes.svg`);
    expect(await page.locator('title').textContent()).toBe('likes: 1');
    expect(await valueOf('likes')).toBe('1\n');
    await eventually(async () => expect(await valueOf('seconds')).toBe('5\n'));
    await page.reload();
    expect(await valueOf('likes')).toBe('1\n');
    await page.close();
  });

  test.each([
    ['without data adds 1', 'undefined', '1\n'],
    [
      'with JSON in a Blob counts nothing, because the browser sends it with credentials',
      `new Blob(['{}'], { type: 'application/json' })`,
      '0\n',
    ],
    ['with a FormData counts nothing', 'new FormData()', '0\n'],
  ])('a beacon %s', async (name, data, value) => {
    const key = encodeURIComponent(name);
    const page = await browser.newPage();
    await page.goto(origin);
    const isOver = Promise.any([page.waitForEvent('requestfinished'), page.waitForEvent('requestfailed')]);
    await page.evaluate(`navigator.sendBeacon('${url}/counter/incr/${key}', ${data})`);
    await isOver;
    expect(await valueOf(key)).toBe(value);
    await page.close();
  });

  test('a form also leads to the badge on a plain HTTP host other than localhost, to which the browser sends fewer headers', async () => {
    const page = await browser.newPage();
    await page.goto(origin);
    const named = url.replace('127.0.0.1', NAME);
    await page.evaluate(`document.forms[0].action = '${named}/counter/incr/named'`);
    await page.locator('button').click();
    await page.waitForURL(`${named}/badge/named.svg`);
    expect(await page.locator('title').textContent()).toBe('named: 1');
    await page.close();
  });

  test('a form on an origin that is not in --allow-origin gets the error foreign_origin, and counts nothing', async () => {
    const others = await servePages({ '/': documents['/']?.replaceAll('likes', 'disliked') ?? '' });
    const page = await browser.newPage();
    await page.goto(others);
    await page.locator('button').click();
    await page.waitForURL(`${url}/counter/incr/disliked`);
    expect(await page.content()).toContain('foreign_origin');
    expect(await valueOf('disliked')).toBe('0\n');
    await page.close();
  });
});
