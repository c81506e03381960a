/** Tests in Chromium that Add stays in its place on the server's page, and that nothing hides or loses the focus. */
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';
import {
  addOneToEach,
  addToNewKey,
  chooseButton,
  countPosts,
  expectKeys,
  holdResponses,
  INCREMENTS,
  isInView,
  LISTS,
  LONGEST_KEY,
  nextFrame,
  numbered,
  openPage,
  PHONE,
  settled,
} from './open-page.ts';

const KEYS = numbered('k', 30);

/** Makes the outcome of an increment unknown, so that the page shows its notice. */
async function causeNotice(page: Page): Promise<void> {
  await page.route(INCREMENTS, (route) => route.fulfill({ status: 504, json: {} }), { times: 1 });
  await addToNewKey(page, 'tea');
  await page.locator('#dismiss').waitFor();
  await nextFrame(page);
}

describe.skipIf(!hasChromium).each<[string, BrowserContextOptions]>([
  ['in a wide window', {}],
  ['on a phone', PHONE],
])(`the dock %s${chromiumSuffix}`, (_, options) => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  /** Opens the page of a public server. The page has no token, so the server refuses its increments. */
  async function open(): Promise<Page> {
    const server = await startServer({ args: ['--public'], env: { TOKEN: 'the-token-of-this-test' } });
    await addOneToEach(server, KEYS);
    const page = await openPage(browser, server, options);
    await expectKeys(page, KEYS);
    await page.getByText('no peers').waitFor();
    return page;
  }

  test('keeps Add in its place and uncovered, through scrolling, every message and the form for the token', async () => {
    const page = await open();
    const add = page.locator('#add-form button');
    const place = await add.boundingBox();
    const expectInPlace = async (): Promise<void> => {
      await nextFrame(page);
      expect([await add.boundingBox(), await isInView(page, '#add-form button')]).toEqual([place, true]);
    };
    await page.evaluate('scrollTo(0, 400)');
    await expectInPlace();
    await causeNotice(page);
    await expectInPlace();
    await page.locator('#add-key').fill(LONGEST_KEY);
    await expectInPlace();
    const { release } = await holdResponses(page, INCREMENTS);
    await add.click();
    await expectInPlace();
    release();
    await settled(page);
    await page.locator('#token:focus').waitFor();
    await expectInPlace();
    expect(await isInView(page, '#token')).toBe(true);
  });

  test("and the table's header never cover a row's button that Tab or Shift+Tab has reached", async () => {
    const page = await open();
    await causeNotice(page);
    await chooseButton(page, 'k100').focus();
    for (const key of ['Tab', 'Shift+Tab']) {
      for (let row = 1; row < KEYS.length; row++) {
        await page.keyboard.press(key);
        expect([key, row, await isInView(page, 'td button:focus')]).toEqual([key, row, true]);
      }
    }
  });

  test('does not cover the focused row when a notice appears', async () => {
    const page = await open();
    const button = chooseButton(page, 'k120');
    await page.route(INCREMENTS, async (route) => {
      await page.evaluate(`document.activeElement.scrollIntoView({ block: 'end' })`);
      await route.fulfill({ status: 504, json: {} });
    });
    await button.press('Enter');
    await page.locator('#add-form button').press('Enter');
    await page.locator('#dismiss').waitFor();
    await nextFrame(page);
    expect(await isInView(page, 'tbody:focus')).toBe(true);
  });

  test('shows a new unknown outcome, although the user has scrolled down to the earlier ones', async () => {
    const page = await open();
    for (let n = 0; n < 12; n++) await causeNotice(page);
    await settled(page);
    await page.locator('#unknown-outcomes p').last().scrollIntoViewIfNeeded();
    expect(await isInView(page, '#unknown-outcomes p')).toBe(false);
    await causeNotice(page);
    await settled(page);
    expect(await isInView(page, '#unknown-outcomes p')).toBe(true);
  });

  test('dims Add while the form has no key, because a click would do nothing', async () => {
    const page = await open();
    const opacity = () =>
      page.evaluate(`getComputedStyle(document.querySelector('#add-form button')).opacity`);
    const whileEmpty = await opacity();
    await chooseButton(page, 'k100').click();
    expect([whileEmpty, await opacity()]).toEqual(['0.5', '1']);
  });

  test('and a scrolled list stay in place while the user types a filter and the list loads', async () => {
    const page = await open();
    await page.locator('#prefix').focus();
    await page.evaluate('scrollTo(0, 40)');
    const { answered } = await holdResponses(page, LISTS);
    await page.keyboard.type('k');
    await answered;
    await nextFrame(page);
    await expectKeys(page, []);
    expect([await page.evaluate('scrollY'), await isInView(page, '#shown')]).toEqual([40, true]);
  });

  test('has Dismiss one Tab after Add, and then gives the focus to the form, where Enter adds nothing', async () => {
    const page = await open();
    await causeNotice(page);
    await page.locator('#add-key').fill('coffee');
    const posts = await countPosts(page);
    await page.locator('#add-form button').press('Tab');
    expect(await page.locator('#dismiss:focus').count()).toBe(1);
    await page.keyboard.press('Enter');
    await page.keyboard.press('Enter');
    expect(await page.locator('#unknown').isVisible()).toBe(false);
    expect([await page.locator('#add-form:focus-visible').count(), await posts()]).toEqual([1, 0]);
  });
});
