/** Opens the server's page in Chromium, and does what several tests do there. */
import type { Browser, BrowserContextOptions, Page, Route } from 'playwright-core';
import { expect, onTestFinished } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import type { ServerProcess } from '../../support/process/server-process.ts';

export const PHONE = { viewport: { width: 320, height: 600 } };

/** The pattern of the URL to which the page sends its increments. */
export const INCREMENTS = '**/counters/incr';
/** The pattern of the URLs from which the page gets its list. */
export const LISTS = /\/counters\?/;

/** Opens the page until the test ends. The page's clock runs normally, but a test can advance it. */
export async function openPage(
  browser: Browser,
  server: ServerProcess,
  options: BrowserContextOptions = {},
): Promise<Page> {
  const page = await browser.newPage(options);
  const errors: Error[] = [];
  page.on('pageerror', (error) => void errors.push(error));
  onTestFinished(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.close();
    expect(errors).toEqual([]);
  });
  await page.clock.install();
  await page.goto(`http://127.0.0.1:${server.port}`);
  return page;
}

/** Skips ahead to the next time at which the page checks the server's health, and reconnects if necessary. */
export const skipToRepair = (page: Page): Promise<void> => page.clock.fastForward(5000);

export async function addToNewKey(page: Page, key: string, amount = ''): Promise<void> {
  await page.locator('#new-key').fill(key);
  await page.locator('#new-amount').fill(amount);
  await page.locator('#new button').click();
}

/** Stops the page's clock, so that a busy machine does not make the user slow. */
export const pauseClock = async (page: Page): Promise<void> =>
  page.clock.pauseAt((await page.evaluate<number>('Date.now()')) + 10_000);

/** Waits until the list shows exactly these keys, in this order. */
export const expectKeys = (page: Page, keys: readonly string[]): Promise<void> =>
  eventually(async () => expect(await page.locator('.key:visible').allTextContents()).toEqual(keys));

/** Waits until the page shows exactly these errors. */
export const expectErrors = (page: Page, errors: readonly string[]): Promise<void> =>
  eventually(async () => expect(await page.locator('.error:visible').allTextContents()).toEqual(errors));

export interface HeldResponses {
  /** Resolves when the server has answered the first request. */
  readonly answered: Promise<void>;
  /** Passes the responses on to the page, including all later ones. */
  readonly release: () => void;
}

/** Lets the page's requests reach the server, but holds back their responses, as a slow network does. */
export async function holdResponses(page: Page, url: string | RegExp): Promise<HeldResponses> {
  let [release, onAnswer] = [(): void => {}, (): void => {}];
  const released = new Promise<void>((resolve) => (release = resolve));
  const answered = new Promise<void>((resolve) => (onAnswer = resolve));
  await page.route(url, async (route: Route) => {
    const response = await route.fetch();
    onAnswer();
    await released;
    await route.fulfill({ response });
  });
  return { answered, release };
}
