/** Tests in Chromium that a row only chooses its counter, and that only the counter which the form names ever grows. */
import type { Browser, BrowserContextOptions, Locator, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';
import {
  addOneToEach,
  addToListed,
  addToNewKey,
  chooseButton,
  countPosts,
  expectErrors,
  expectKeys,
  fieldsOf,
  holdResponses,
  INCREMENTS,
  isInView,
  LONGEST_KEY,
  nextFrame,
  numbered,
  openPage,
  PHONE,
  settled,
} from './open-page.ts';

/** Aims at a button, and returns a function that presses whatever is in that place by then, once or several times. */
type Aim = (page: Page, button: Locator) => Promise<(times: number) => Promise<void>>;

async function centreOf(button: Locator): Promise<[x: number, y: number]> {
  await button.waitFor();
  const { x = NaN, y = NaN, width = NaN, height = NaN } = (await button.boundingBox()) ?? {};
  return [x + width / 2, y + height / 2];
}

const withMouse: Aim = async (page, button) => {
  const centre = await centreOf(button);
  return (times) => page.mouse.click(...centre, { clickCount: times });
};

const withFinger: Aim = async (page, button) => {
  const centre = await centreOf(button);
  return async (times) => {
    for (let time = 0; time < times; time++) await page.touchscreen.tap(...centre);
  };
};

const withKeyboard: Aim = async (page, button) => {
  const focused = button.and(page.locator(':focus'));
  while ((await focused.count()) === 0) await page.keyboard.press('Tab');
  return async (times) => {
    for (let time = 0; time < times; time++) await page.keyboard.press('Enter');
  };
};

type Device = readonly [name: string, aim: Aim, options: BrowserContextOptions];

const POINTERS: readonly Device[] = [
  ['a mouse', withMouse, {}],
  ['a finger on a phone', withFinger, PHONE],
];
const DEVICES: readonly Device[] = [...POINTERS, ['the keyboard', withKeyboard, {}]];

const intentOf = (page: Page): Promise<string | null> => page.locator('#intent').textContent();

describe.skipIf(!hasChromium)(`choosing a counter in the list${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  async function openWith(keys: readonly string[], options?: BrowserContextOptions) {
    const server = await startServer();
    await addOneToEach(server, keys);
    const page = await openPage(browser, server, options);
    await expectKeys(page, keys.slice(0, 100));
    await page.getByText('no peers').waitFor();
    return { server, page, add: page.locator('#add-form button') };
  }

  describe.each(DEVICES)('with %s', (_, aim, options) => {
    test('adds nothing, however often the row is pressed', async () => {
      const { page } = await openWith(['m', 'n'], options);
      const posts = await countPosts(page);
      const press = await aim(page, chooseButton(page, 'm'));
      await press(3);
      expect([await intentOf(page), await posts()]).toEqual(['Add 1 to “m”?', 0]);
    });

    test('and pressing Add twice adds once to the counter that the form names, while new counters move the rows', async () => {
      const { server, page, add } = await openWith(['m', 'n'], options);
      const expected = new Map([
        ['m', 1],
        ['n', 1],
      ]);
      const arrive = async (key: string): Promise<void> => {
        expected.set(key, await server.increment(key));
        await expectKeys(page, [...expected.keys()].toSorted());
        await nextFrame(page);
      };
      for (const round of [3, 2, 1]) {
        const pressRow = await aim(page, page.locator('td button').nth(1));
        await arrive(`a${round}y`);
        await pressRow(1);
        const pressAdd = await aim(page, add);
        const named = String(await page.locator('#intent bdi').textContent());
        await arrive(`a${round}x`);
        await pressAdd(2);
        await settled(page);
        expected.set(named, Number(expected.get(named)) + 1);
        expect(await fieldsOf(page)).toEqual(['', '']);
      }
      for (const [key, value] of expected)
        expect([key, (await server.read(key)).value]).toEqual([key, value]);
    });
  });

  test.each(POINTERS)(
    'and adding take two presses with %s at the end of a list of 500, which neither they nor typing scroll',
    async (_, aim, options) => {
      const keys = numbered('k', 500);
      const { server, page, add } = await openWith(keys, options);
      for (let shown = 200; shown <= 500; shown += 100) {
        // Scrolling to the button gives rows their real height, which can move the button away from a real click.
        await page.locator('#more').dispatchEvent('click');
        await page.getByText(`${shown} shown`).waitFor();
      }
      // The message about this key makes the dock high, and the next increment makes it low again.
      await addToNewKey(page, LONGEST_KEY);
      await settled(page);
      await page.getByText('501 shown').waitFor();
      // Rows get their real height when they come into view, so the end of the page moves away at first.
      await eventually(async () => {
        await page.evaluate('scrollTo(0, 1e6)');
        const before = await page.evaluate('scrollY');
        await nextFrame(page);
        await page.evaluate('scrollTo(0, 1e6)');
        expect(await page.evaluate('scrollY')).toBe(before);
      });
      const last = chooseButton(page, 'k599');
      const before = await last.boundingBox();
      for (const button of [last, add]) {
        const press = await aim(page, button);
        await press(1);
      }
      await settled(page);
      expect((await server.read('k599')).value).toBe(2);
      const pressField = await aim(page, page.locator('#add-key'));
      await pressField(1);
      await page.keyboard.type('typed');
      await nextFrame(page);
      expect([await intentOf(page), await last.boundingBox()]).toEqual(['Add 1 to “typed”?', before]);
    },
  );

  test.each([' likes ', '\u00A0likes', ' ', '<b>&amp;'])(
    'uses the key %j exactly, and shows it as text',
    async (key) => {
      const { server, page, add } = await openWith([key]);
      await page.locator('td button').click();
      await page.locator('#add-amount').fill('5');
      expect(await page.locator('#intent').innerText()).toBe(`Add 5 to “${key}”?`);
      await add.click();
      await settled(page);
      expect((await server.read(key)).value).toBe(6);
    },
  );

  test('keeps the white space of the key through a refusal', async () => {
    const { server, page, add } = await openWith([' likes ']);
    const json = { error: { code: 'too_many_requests', message: 'try again' } };
    await page.route(INCREMENTS, (route) => route.fulfill({ status: 429, json }), { times: 1 });
    await page.locator('td button').click();
    await add.click();
    await expectErrors(page, ['Did not add 1 to “ likes ”, because the server was busy.']);
    await add.click();
    await settled(page);
    expect((await server.read(' likes ')).value).toBe(2);
  });

  test('does not take over the refused amount of another counter', async () => {
    const server = await startServer();
    await server.increment('full', Number.MAX_SAFE_INTEGER);
    await server.increment('likes');
    const page = await openPage(browser, server);
    await addToNewKey(page, 'full', '500');
    await eventually(async () => expect(await fieldsOf(page)).toEqual(['full', '500']));
    await addToListed(page, 'likes');
    await settled(page);
    expect((await server.read('likes')).value).toBe(2);
  });

  test.each(['click', 'dblclick'] as const)(
    'keeps an amount that the user has typed into the empty form: %s',
    async (press) => {
      const server = await startServer();
      await server.increment('likes');
      const page = await openPage(browser, server);
      await page.locator('#add-amount').fill('50');
      await chooseButton(page, 'likes')[press]();
      expect(await fieldsOf(page)).toEqual(['likes', '50']);
    },
  );

  test('and then editing the key makes it a typed key, which is trimmed', async () => {
    const { page } = await openWith([' likes ']);
    await page.locator('td button').click();
    await page.locator('#add-key').fill(' like ');
    expect(await intentOf(page)).toBe('Add 1 to “like”?');
  });

  test('is not undone by the late refusal of an earlier increment', async () => {
    const { server, page } = await openWith(['full', 'tea']);
    await server.increment('full', Number.MAX_SAFE_INTEGER - 1);
    const { release } = await holdResponses(page, INCREMENTS);
    await addToListed(page, 'full');
    await chooseButton(page, 'tea').click();
    release();
    await expectErrors(page, ['Did not add 1 to “full”, because the value would be too large.']);
    expect(await intentOf(page)).toBe('Add 1 to “tea”?');
  });

  test('shows all of the longest key next to Add on a phone', async () => {
    const { page } = await openWith([LONGEST_KEY], PHONE);
    await page.locator('td button').tap();
    expect(await intentOf(page)).toBe(`Add 1 to “${LONGEST_KEY}”?`);
    expect([await isInView(page, '#intent'), await isInView(page, '#add-form button')]).toEqual([true, true]);
    expect(
      await page.evaluate(
        'intent.scrollWidth - intent.clientWidth + intent.scrollHeight - intent.clientHeight',
      ),
    ).toBe(0);
  });

  test('with the keyboard brings the focus back to its row after Add, also if the row has moved', async () => {
    const { server, page, add } = await openWith(['m', 'n', 'o']);
    await chooseButton(page, 'n').press('Enter');
    await server.increment('a');
    await expectKeys(page, ['a', 'm', 'n', 'o']);
    await add.press('Enter');
    await page.keyboard.press('Tab');
    expect(await page.evaluate('document.activeElement.ariaLabel')).toBe('Choose n');
  });
});
