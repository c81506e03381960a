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
  isInView,
  openPage,
  outcomesOf,
  PHONE,
  settled,
} from './open-page.ts';

/** Presses Add. `clickCount` is 2 for the second half of a double click. */
type Press = (page: Page, clickCount: number) => Promise<void>;

const click: Press = async (page, clickCount) => {
  await page.locator('#add-form button').hover();
  await page.mouse.down({ clickCount });
  await page.mouse.up({ clickCount });
};

const ADDED = 'Added 100 to “tea”.';
const NOT_AGAIN = 'Did not add again, because the form was empty.';

/**
 * The ways to press Add, each with the lines that a second press may put above the result. A browser never marks a
 * second Enter as such, and whether it marks a second tap depends on the time between the taps.
 */
const PRESSES: readonly (readonly [string, Press, BrowserContextOptions, string[][]])[] = [
  ['click', click, {}, [[]]],
  ['tap', (page) => page.locator('#add-form button').tap(), PHONE, [[], [NOT_AGAIN]]],
  ['Enter', (page) => page.keyboard.press('Enter'), {}, [[NOT_AGAIN]]],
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

  describe.each(PRESSES)('adds once after a double %s', (_, press, options, remarks) => {
    /** Fills in the form, and returns a function that counts the increments which the page has begun to send. */
    async function prepare(page: Page): Promise<() => Promise<number>> {
      await page.locator('#add-key').fill('tea');
      await page.locator('#add-amount').fill('100');
      return countPosts(page);
    }

    test('if the response arrives between the two', async () => {
      const { server, page } = await open([], options);
      const posts = await prepare(page);
      await press(page, 1);
      await settled(page);
      await press(page, 2);
      expect([await posts(), (await server.read('tea')).value]).toEqual([1, 100]);
      expect(remarks.map((lines) => lines.concat(ADDED))).toContainEqual(await outcomesOf(page));
      expect(await page.locator('#add-form :focus').count()).toBe(1);
    });

    test('if the response is slow', async () => {
      const { server, page } = await open([], options);
      const posts = await prepare(page);
      const { release } = await holdResponses(page, INCREMENTS);
      await press(page, 1);
      await press(page, 2);
      release();
      await settled(page);
      expect([await posts(), (await server.read('tea')).value]).toEqual([1, 100]);
      expect(remarks.map((lines) => lines.concat(ADDED))).toContainEqual(await outcomesOf(page));
    });

    test("if a gateway's error hides that the first has counted, and keeps the notice about that", async () => {
      const { server, page } = await open([], options);
      const posts = await prepare(page);
      await page.route(INCREMENTS, (route) =>
        route.fetch().then(() => route.fulfill({ status: 502, json: {} })),
      );
      await press(page, 1);
      await settled(page);
      await press(page, 2);
      expect([await posts(), (await server.read('tea')).value]).toEqual([1, 100]);
      await expectErrors(page, [
        'May or may not have added 100 to “tea”. Look at the counter before you add again.',
      ]);
    });
  });

  describe('says above the earlier result that Add on the emptied form has not added again', () => {
    test.each(PRESSES)(
      'after a lost click on Choose and one %s, without moving Add',
      async (_, press, options) => {
        const { server, page } = await open([], options);
        const add = page.locator('#add-form button');
        await addToNewKey(page, 'tea', '100');
        await settled(page);
        const place = await add.boundingBox();
        await page.locator('td.rate').click();
        await add.focus();
        await press(page, 1);
        expect(await outcomesOf(page)).toEqual([NOT_AGAIN, ADDED]);
        expect([await isInView(page, '#outcomes p'), await add.boundingBox()]).toEqual([true, place]);
        expect((await server.read('tea')).value).toBe(100);
      },
    );

    test.each([
      ['a second double click', [1, 2, 1, 2]],
      ['the third of several quick clicks', [1, 2, 3]],
      ['any number of single clicks', [1, 1, 1, 1]],
    ])('once after %s, until the next increment', async (_, clickCounts) => {
      const { page } = await open();
      await page.locator('#add-key').fill('tea');
      await page.locator('#add-amount').fill('100');
      for (const clickCount of clickCounts) await click(page, clickCount);
      await settled(page);
      expect(await outcomesOf(page)).toEqual([NOT_AGAIN, ADDED]);
      await addToNewKey(page, 'tea');
      await settled(page);
      expect(await outcomesOf(page)).toEqual(['Added 1 to “tea”.']);
    });
  });

  test.each([
    ['only an amount', '', '5'],
    ['a key of spaces', ' ', ''],
    ['an invalid amount', 'tea', '0'],
  ])('removes the earlier result if the user submits %s', async (_, key, amount) => {
    const { page } = await open();
    await addToNewKey(page, 'tea');
    await settled(page);
    await addToNewKey(page, key, amount);
    expect([await outcomesOf(page), await page.locator('input:invalid:focus').count()]).toEqual([[], 1]);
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

  test('is empty after Back has loaded the page again, so that an old amount is not added to the next key', async () => {
    const { server, page } = await open();
    // A page with a listener for `unload` stays out of the back/forward cache, which would keep the whole form.
    await page.evaluate(`addEventListener('unload', () => {})`);
    await page.locator('#add-key').fill('tea');
    await page.locator('#add-amount').fill('500');
    await page.goto(`http://127.0.0.1:${server.port}/robots.txt`);
    await page.goBack();
    await page.locator('#state', { hasText: 'live' }).waitFor();
    expect(await fieldsOf(page)).toEqual(['', '']);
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
