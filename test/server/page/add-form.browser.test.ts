/** Tests the form that adds on the server's page in Chromium: that it adds once, and what it keeps and says. */
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';
import {
  addToNewKey,
  countPosts,
  expectErrors,
  fieldsOf,
  holdResponses,
  INCREMENTS,
  openPage,
  outcomesOf,
  PHONE,
  settled,
} from './open-page.ts';

type Press = (page: Page, clickCount: number) => Promise<void>;

const PRESSES: readonly (readonly [string, Press])[] = [
  [
    'click',
    async (page, clickCount) => {
      await page.mouse.down({ clickCount });
      await page.mouse.up({ clickCount });
    },
  ],
  ['Enter', (page) => page.keyboard.press('Enter')],
];

describe.skipIf(!hasChromium)(`the form that adds${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  async function open(args: readonly string[] = [], options?: BrowserContextOptions) {
    const server = await startServer({ args });
    return { server, page: await openPage(browser, server, options) };
  }

  describe.each(PRESSES)('adds once after a double %s', (_, press) => {
    /** Fills in the form, and returns a function that counts the increments which the page has begun to send. */
    async function prepare(page: Page): Promise<() => Promise<number>> {
      await page.locator('#add-key').fill('tea');
      await page.locator('#add-amount').fill('100');
      await page.locator('#add-form button').hover();
      return countPosts(page);
    }

    test('if the response arrives between the two', async () => {
      const { server, page } = await open();
      const posts = await prepare(page);
      await press(page, 1);
      await settled(page);
      await press(page, 2);
      expect([await posts(), (await server.read('tea')).value]).toEqual([1, 100]);
      expect(await outcomesOf(page)).toEqual(['Added 100 to “tea”.']);
      expect(await page.locator('#add-form :focus').count()).toBe(1);
    });

    test('if the response is slow', async () => {
      const { server, page } = await open();
      const posts = await prepare(page);
      const { release } = await holdResponses(page, INCREMENTS);
      await press(page, 1);
      await press(page, 2);
      release();
      await settled(page);
      expect([await posts(), (await server.read('tea')).value]).toEqual([1, 100]);
    });

    test("if a gateway's error hides that the first has counted", async () => {
      const { server, page } = await open();
      const posts = await prepare(page);
      await page.route(INCREMENTS, (route) =>
        route.fetch().then(() => route.fulfill({ status: 502, json: {} })),
      );
      await press(page, 1);
      await settled(page);
      await press(page, 2);
      expect([await posts(), (await server.read('tea')).value]).toEqual([1, 100]);
    });
  });

  test('adds again if the user types the same key again', async () => {
    const { server, page } = await open();
    for (let time = 1; time <= 2; time++) {
      await addToNewKey(page, 'tea');
      await settled(page);
    }
    expect((await server.read('tea')).value).toBe(2);
  });

  test.each([
    ['counts', 'tea'],
    ['is refused', 'x'.repeat(300)],
  ])('keeps what the user types while a slow increment %s', async (_, key) => {
    const { page } = await open();
    const { release } = await holdResponses(page, INCREMENTS);
    await addToNewKey(page, key, '100');
    await page.locator('#add-key').fill('coffee');
    await page.locator('#add-amount').fill('7');
    release();
    await settled(page);
    expect(await fieldsOf(page)).toEqual(['coffee', '7']);
  });

  test('does not send an invalid amount', async () => {
    const { page } = await open();
    await addToNewKey(page, 'tea', '0');
    expect(await page.locator('#add-amount:invalid:focus').count()).toBe(1);
    expect(await outcomesOf(page)).toEqual([]);
  });

  test.each([
    ['x'.repeat(300), '2', 'keys are limited to 256 bytes, without control characters'],
    ['full', '2', 'the value would be too large'],
    ['second', '2', 'the server had reached --max-counters'],
  ])(
    'explains refusal %$ in plain words, and puts the key and the amount back',
    async (key, amount, reason) => {
      const { server, page } = await open(['--max-counters', '1']);
      await server.increment('full', Number.MAX_SAFE_INTEGER);
      await addToNewKey(page, key, amount);
      await expectErrors(page, [`Did not add ${amount} to “${key}”, because ${reason}.`]);
      expect(await fieldsOf(page)).toEqual([key, amount]);
    },
  );

  test.each([
    ['that an increment was added', 'likes', 'Added 1 to “likes”.'],
    ['that nothing was added', 'full', 'Did not add 1 to “full”, because the value would be too large.'],
  ])('says %s until the user submits it again', async (_, key, message) => {
    const { server, page } = await open();
    await server.increment('full', Number.MAX_SAFE_INTEGER);
    await addToNewKey(page, key);
    await settled(page);
    await page.locator('#add-key').fill('tea');
    expect(await outcomesOf(page)).toEqual([message]);
    await page.locator('#add-key').press('Enter');
    await settled(page);
    expect(await outcomesOf(page)).toEqual(['Added 1 to “tea”.']);
  });

  test('does not put the key back after a 404, with which a proxy can have replaced the response', async () => {
    const { server, page } = await open();
    await page.route(INCREMENTS, async (route) => {
      await route.fetch();
      await route.fulfill({ response: await page.request.get(`${page.url()}50x.html`) });
    });
    await addToNewKey(page, 'tea');
    await expectErrors(page, [
      'May or may not have added 1 to “tea”. Look at the counter before you add again.',
    ]);
    expect([await fieldsOf(page), (await server.read('tea')).value]).toEqual([['', ''], 1]);
  });

  test.each(['#add-key', '#prefix'])(
    "turns off a phone's capitalization and correction in %s",
    async (id) => {
      const { page } = await open([], PHONE);
      const field = page.locator(id);
      expect([await field.getAttribute('autocapitalize'), await field.getAttribute('autocorrect')]).toEqual([
        'off',
        'off',
      ]);
    },
  );

  test('keeps its button on the screen of a phone after an increment of a long key', async () => {
    const { page } = await open([], PHONE);
    await addToNewKey(page, 'k'.repeat(200));
    await settled(page);
    const button = await page.locator('#add-form button').boundingBox();
    expect(Number(button?.x) + Number(button?.width)).toBeLessThanOrEqual(320);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(320);
  });

  test('says what it is adding until each response arrives, also while the user types or adds again', async () => {
    const { page } = await open();
    const { release } = await holdResponses(page, INCREMENTS);
    await addToNewKey(page, 'x', '2');
    await addToNewKey(page, 'y', '3');
    await page.locator('#add-key').fill('z');
    expect(await outcomesOf(page)).toEqual(['Adding 3 to “y”…', 'Adding 2 to “x”…']);
    release();
    await settled(page);
    expect(await outcomesOf(page)).toEqual(['Added 3 to “y”.', 'Added 2 to “x”.']);
  });

  test('shows the refusals of two overlapping increments, and puts only the later one back', async () => {
    const { server, page } = await open(['--max-counters', '1']);
    await server.increment('first');
    const refusalOf = (what: string): string =>
      `Did not add ${what}, because the server had reached --max-counters.`;
    const earlier = await holdResponses(page, INCREMENTS);
    await addToNewKey(page, 'a', '2');
    await earlier.answered;
    const later = await holdResponses(page, INCREMENTS);
    await addToNewKey(page, 'b', '3');
    earlier.release();
    await expectErrors(page, [refusalOf('2 to “a”')]);
    expect(await fieldsOf(page)).toEqual(['', '']);
    later.release();
    await expectErrors(page, [refusalOf('3 to “b”'), refusalOf('2 to “a”')]);
    expect(await fieldsOf(page)).toEqual(['b', '3']);
  });
});
