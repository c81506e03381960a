/** Tests the list of counters on the server's page in Chromium: its order, and its layout with long texts. */
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { eventually } from '../../support/eventually.ts';
import { startServer } from '../../support/process/server-process.ts';
import {
  addOneToEach,
  expectErrors,
  expectKeys,
  holdResponses,
  LISTS,
  numbered,
  openPage,
  skipToRepair,
} from './open-page.ts';

describe.skipIf(!hasChromium)(`the list of counters${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  const expectFirst = (page: Page, ...keys: string[]): Promise<void> =>
    eventually(async () =>
      expect((await page.locator('.key').allTextContents()).slice(0, keys.length)).toEqual(keys),
    );

  test('can be sorted by value, reorders itself as values change, and keeps the keyboard focus', async () => {
    const server = await startServer();
    const increments = Array.from({ length: 150 }, (_, n) => ({ key: `k${100 + n}`, amount: n + 1 }));
    await server.post('/counters/incr', { increments });
    const page = await browser.newPage();
    await page.goto(`http://127.0.0.1:${server.port}`);
    await expectFirst(page, 'k100', 'k101');
    await page.locator('#order').selectOption('value');
    await expectFirst(page, 'k249', 'k248');
    await page.getByLabel('Choose k240').focus();
    await server.increment('k240', 1000);
    // Change a counter that is not in the list yet, and one whose key has U+2028, a line terminator in JavaScript.
    await server.increment('k100', 500);
    await server.increment('a\u2028b', 400);
    await expectFirst(page, 'k240', 'k100', 'a\u2028b', 'k249');
    expect(await page.evaluate('document.activeElement.ariaLabel')).toBe('Choose k240');
    await page.locator('#more').click();
    await page.getByText('151 shown').waitFor();
    await page.locator('#order').selectOption('key');
    await expectFirst(page, 'a\u2028b', 'k100', 'k101');
    await page.close();
  });

  describe('with "Show more"', () => {
    /** Opens a list that shows 100 counters. All values are 1, so new keys that begin with `a` come first in both orders. */
    async function openSortedBy(order: string, count: number) {
      const server = await startServer();
      await addOneToEach(server, numbered('k', count));
      const page = await openPage(browser, server);
      await page.getByText('100 shown').waitFor();
      await page.locator('#order').selectOption(order);
      await page.getByText('100 shown').waitFor();
      await page.locator('#state', { hasText: 'live' }).waitFor();
      return { server, page };
    }

    /** Waits until the number of rows differs from `before`, and returns it. */
    async function nextCount(page: Page, before: number): Promise<number> {
      await page.getByText(`${before} shown`).waitFor({ state: 'hidden' });
      return page.locator('.key').count();
    }

    describe.each(['key', 'value'])('shows more rows in the order by %s', (order) => {
      test('after new counters have made the list longer', async () => {
        const { server, page } = await openSortedBy(order, 300);
        await addOneToEach(server, numbered('a', 150));
        await page.getByText('250 shown').waitFor();
        await page.locator('#more').click();
        expect(await nextCount(page, 250)).toBeGreaterThanOrEqual(350);
      });

      test.each(['before', 'after'])('if further counters arrive %s the server answers', async (moment) => {
        const { server, page } = await openSortedBy(order, 300);
        await addOneToEach(server, numbered('a', 150));
        await page.getByText('250 shown').waitFor();
        let arrival: Promise<unknown> | undefined;
        const arrive = () => (arrival ??= addOneToEach(server, numbered('b', 150)));
        await page.route(LISTS, async (route) => {
          if (moment === 'before') await arrive();
          const response = await route.fetch();
          await arrive();
          await route.fulfill({ response });
        });
        await page.locator('#more').click();
        expect(await nextCount(page, 250)).toBeGreaterThanOrEqual(350);
      });
    });

    test('offers no more rows once it has as many as the server can sort by value', async () => {
      const { server, page } = await openSortedBy('value', 900);
      for (let shown = 200; shown <= 700; shown += 100) {
        await page.locator('#more').click();
        await page.getByText(`${shown} shown`).waitFor();
      }
      await addOneToEach(server, numbered('a', 350));
      await page.getByText('1050 shown').waitFor();
      expect(await page.locator('#more').isVisible()).toBe(false);
      // The button is hidden in the frame after the rows have arrived, so a click can still reach it.
      const requests = await page.evaluate(`{
        let requests = 0;
        const send = fetch;
        globalThis.fetch = (...args) => (requests++, send(...args));
        document.querySelector('#more').click();
        requests;
      }`);
      expect(requests).toBe(0);
    });
  });

  test('claims nothing about a prefix while the list fails, and drops its error when the list works again', async () => {
    const server = await startServer();
    await server.increment('likes');
    const page = await openPage(browser, server);
    await expectKeys(page, ['likes']);
    await page.route(LISTS, (route) => route.abort());
    await page.locator('#prefix').fill('views');
    await expectErrors(page, ['Could not update the list, because the server did not answer.']);
    await expectKeys(page, []);
    expect(await page.locator('#shown').textContent()).toBe('');
    await page.unroute(LISTS);
    await skipToRepair(page);
    await page.getByText('No key begins with this prefix.').waitFor();
    await expectErrors(page, []);
  });

  test('shows no row of the previous order while the new list loads', async () => {
    const server = await startServer();
    await server.increment('m');
    await server.increment('n', 2);
    const page = await openPage(browser, server);
    await expectKeys(page, ['m', 'n']);
    const { answered, release } = await holdResponses(page, LISTS);
    await page.locator('#order').selectOption('value');
    await answered;
    await expectKeys(page, []);
    expect(await page.locator('#shown').textContent()).toBe('Loading…');
    release();
    await expectKeys(page, ['n', 'm']);
  });

  test('wraps a long error message so that it fits the screen of a phone', async () => {
    const server = await startServer();
    const page = await browser.newPage({ viewport: { width: 320, height: 600 } });
    await page.goto(`http://127.0.0.1:${server.port}`);
    await page.route('**/counters/incr', (route) => route.abort());
    await page.locator('#add-key').fill('tea');
    await page.locator('#add-form button').click();
    await page.getByText('May or may not have added').waitFor();
    const endOfText = `(() => {
      const range = document.createRange();
      range.selectNodeContents(document.querySelector('#unknown .error'));
      return range.getBoundingClientRect().right;
    })()`;
    expect(await page.evaluate(endOfText)).toBeLessThanOrEqual(320);
    await page.close();
  });

  test.each([
    [390, 'part-17'],
    [390, 'WWWWWWMMMMMM'],
    [1280, 'WWWWWWMMMMMM'],
  ])(
    'in a window %d pixels wide, fits a long key that ends in %s into its cell, and keeps the whole key as the text',
    async (width, end) => {
      const server = await startServer();
      const key = `${'views/blog/a-long-way-down/'.repeat(8)}${end}`;
      await server.increment(key);
      const page = await browser.newPage({ viewport: { width, height: 800 } });
      await page.goto(`http://127.0.0.1:${server.port}`);
      await expectFirst(page, key);
      const [cell, text] = [
        await page.locator('.key').boundingBox(),
        await page.locator('.key bdi').boundingBox(),
      ];
      expect(text?.width).toBeLessThanOrEqual(cell?.width ?? 0);
      expect(await page.locator('.key').innerText()).toBe(key);
      await page.close();
    },
  );
});
