/** Tests the page in many tabs of one browser. All tabs together can have only six connections to a server. */
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';

describe.skipIf(!hasChromium)(
  `the page in eight tabs, more than a browser's six connections to a server${chromiumSuffix}`,
  () => {
    let browser: Browser;
    beforeAll(async () => {
      browser = await launchChromium();
    });

    /** Simulates showing or hiding a tab, because headless Chromium treats every tab as visible. */
    const show = (tab: Page, isVisible: boolean): Promise<unknown> =>
      tab.evaluate(`
      Object.defineProperty(document, 'hidden', { value: ${!isVisible}, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    `);

    test('loads and increments in every tab, and a hidden tab catches up when it becomes visible again', async () => {
      const server = await startServer();
      const context = await browser.newContext();
      const tabs: Page[] = [];
      for (let n = 1; n <= 8; n++) {
        const tab = await context.newPage();
        tabs.push(tab);
        await tab.goto(`http://127.0.0.1:${server.port}`);
        await tab.locator('#add-key').fill(`tab ${n}`);
        await tab.locator('#add-key').press('Enter');
        await tab.locator('#outcomes', { hasText: `Added 1 to “tab ${n}”.` }).waitFor();
        await show(tab, false);
      }
      const [first] = tabs;
      if (first !== undefined) await show(first, true);
      await first?.getByText('tab 8', { exact: true }).first().waitFor();
      expect((await server.read('tab 8')).value).toBe(1);
      await context.close();
    });
  },
);
