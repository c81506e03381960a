/** Opens the server's page in Chromium, and does what several tests do there. */
import type { Browser, BrowserContextOptions, Locator, Page, Route } from 'playwright-core';
import { expect, onTestFinished } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import type { ServerProcess } from '../../support/process/server-process.ts';

export const PHONE = { viewport: { width: 320, height: 600 }, hasTouch: true, isMobile: true };

/** A key of the greatest length that the server allows. */
export const LONGEST_KEY = `${'a-long-way-down/'.repeat(15)}to-the-very-end.`;

/** The pattern of the URL to which the page sends its increments. */
export const INCREMENTS = '**/counters/incr';
/** The pattern of the URLs from which the page gets its list. */
export const LISTS = /\/counters\?/;

/** Opens the page until the test ends. The page's clock runs normally, but a test can advance it. */
export async function openPage(
  browser: Browser,
  server: Pick<ServerProcess, 'port'>,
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
  await page.locator('#add-key').fill(key);
  await page.locator('#add-amount').fill(amount);
  await page.locator('#add-form button').click();
}

export const chooseButton = (page: Page, key: string): Locator =>
  page.getByLabel(`Choose ${key}`, { exact: true });

/** Adds 1 to a listed counter with two clicks. */
export async function addToListed(page: Page, key: string): Promise<void> {
  await chooseButton(page, key).click();
  await page.locator('#add-form button').click();
}

export async function enter(page: Page, token: string): Promise<void> {
  await page.locator('#token').fill(token);
  await page.getByRole('button', { name: 'Use token' }).click();
}

export async function replaceToken(page: Page, token: string): Promise<void> {
  await page.getByRole('button', { name: 'Change token' }).click();
  await enter(page, token);
}

export const fieldsOf = async (page: Page): Promise<string[]> => [
  await page.locator('#add-key').inputValue(),
  await page.locator('#add-amount').inputValue(),
];

/** Waits until no increment is under way. The page shows an increment as soon as the form is submitted. */
export const settled = (page: Page): Promise<void> =>
  eventually(async () => expect(await page.locator('.pending').count()).toBe(0));

/** Returns the lines in which the form says what has become of its increments, the latest first. */
export const outcomesOf = (page: Page): Promise<string[]> => page.locator('#outcomes p').allTextContents();

/** Returns a function that counts the increments which the page has begun to send since this call. */
export async function countPosts(page: Page): Promise<() => Promise<number>> {
  await page.evaluate(`{
    const send = fetch;
    globalThis.posts = 0;
    globalThis.fetch = (url, options) => {
      if (options.method === 'POST') posts++;
      return send(url, options);
    };
  }`);
  return () => page.evaluate<number>('posts');
}

/** Whether the element is inside the window, with nothing in front of its top or bottom edge. */
export const isInView = (page: Page, selector: string): Promise<boolean> =>
  page.evaluate<boolean>(`{
    const element = document.querySelector(${JSON.stringify(selector)});
    const { left, right, top, bottom } = element.getBoundingClientRect();
    const isInFront = (y) => element.contains(document.elementFromPoint((left + right) / 2, y));
    left >= 0 && right <= innerWidth && isInFront(top + 2) && isInFront(bottom - 2);
  }`);

/**
 * Waits until the page has rendered its latest changes. The test's clock replaces `requestAnimationFrame` with a timer,
 * so only the observer proves that the browser has laid the page out.
 */
export const nextFrame = (page: Page): Promise<unknown> =>
  page.evaluate(`new Promise((done) => requestAnimationFrame(() => {
    new ResizeObserver((_, observer) => done(observer.disconnect())).observe(document.body);
  }))`);

export const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, n) => `${prefix}${100 + n}`);

export const addOneToEach = (server: ServerProcess, keys: readonly string[]): Promise<unknown> =>
  server.post('/counters/incr', { increments: keys.map((key) => ({ key })) }, server.authorization);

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

/**
 * Holds back the bodies of the successful responses of some routes inside the page. Unlike `holdResponses`, this can
 * deliver several responses within one frame. The returned function waits for a response of each route that it is given,
 * and then lets those routes through for good.
 */
export async function holdBodies(page: Page, routes: readonly string[]) {
  await page.evaluate(`{
    window.heldBodies = new Map(${JSON.stringify(routes)}.map((route) =>
      [route, { arrived: Promise.withResolvers(), released: Promise.withResolvers() }]));
    const { text } = Response.prototype;
    Response.prototype.text = async function () {
      const body = await text.call(this);
      for (const [route, { arrived, released }] of heldBodies) {
        if (!this.ok || !this.url.includes('/' + route)) continue;
        arrived.resolve();
        await released.promise;
      }
      return body;
    };
  }`);
  return (delivered: readonly string[]): Promise<unknown> =>
    page.evaluate(`(async () => {
      const held = ${JSON.stringify(delivered)}.map((route) => heldBodies.get(route));
      for (const { arrived } of held) await arrived.promise;
      for (const { released } of held) released.resolve();
    })()`);
}
