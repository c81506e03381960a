/** Tests in Chromium that a click on the server's page adds to the counter that the user has aimed at. */
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { eventually, until } from '../../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import {
  expectKeys,
  holdResponses,
  INCREMENTS,
  LISTS,
  openPage,
  pauseClock,
  PHONE,
  skipToRepair,
} from './open-page.ts';

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, n) => `${prefix}${100 + n}`);

const addOneToEach = (server: ServerProcess, keys: readonly string[]): Promise<unknown> =>
  server.post('/counters/incr', { increments: keys.map((key) => ({ key })) });

const buttonOf = (page: Page, key: string) => page.getByLabel(`Add 1 to ${key}`, { exact: true });

const shown = (page: Page, key: string): Promise<void> =>
  page.locator(`.key[title="${key}"]`).waitFor({ state: 'attached' });

const nextFrame = (page: Page): Promise<unknown> =>
  page.evaluate('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))');

/** Makes the page list the counters again, as it does when it has reconnected. */
async function reconnect(page: Page): Promise<void> {
  const listed = page.waitForResponse(/\/counters\?/);
  await page.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
  await listed;
}

/** Makes the server's description of its cluster list this number of peers, and waits until the page shows them. */
async function showPeers(page: Page, count: number): Promise<void> {
  const contacts = numbered('peer-', count).map((id) => ({
    id,
    node_id: id,
    state: 'alive',
    reason: '',
    answered_s_ago: 1,
    lag_ms: 0,
  }));
  await page.route('**/discovery', (route) =>
    route.fulfill({ json: { node_id: 'n', peers: contacts, contacts } }),
  );
  await until(async () => (await page.locator('#peers tbody tr:visible').count()) === count);
}

type Change = (page: Page, server: ServerProcess) => Promise<unknown>;

/** Each change begins on a page that shows two peers, and counters from `k100` on. */
const CHANGES: readonly (readonly [string, Change])[] = [
  ['a new counter sorts above it', (page, server) => server.increment('a').then(() => shown(page, 'a'))],
  [
    'a reload of the list no longer contains it',
    async (page, server) => {
      await addOneToEach(server, numbered('a', 120));
      await shown(page, 'a219');
      await reconnect(page);
      await page.locator('.key[title=a219]').waitFor({ state: 'detached' });
    },
  ],
  ['more peers appear above the table', (page) => showPeers(page, 6)],
  ['the table of peers goes away', (page) => showPeers(page, 0)],
  [
    'an error appears above the table',
    async (page) => {
      await page.route(/\/counters\?/, (route) => route.fulfill({ status: 502, body: '' }));
      await reconnect(page);
      await page.locator('#list-error').waitFor();
    },
  ],
  [
    'it and the row above it get more lines',
    async (page, server) => {
      const totals = new Map(numbered('a-node-with-a-long-name-', 6).map((name) => [name, 1]));
      for (const key of await page.locator('.key').allTextContents()) await server.merge(key, totals);
      await page.locator('#counters tbody:last-child', { hasText: 'long-name' }).waitFor();
    },
  ],
];

describe.skipIf(!hasChromium)(`the row or field under the pointer${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  async function openWith(keys: readonly string[], options?: BrowserContextOptions) {
    const server = await startServer();
    await addOneToEach(server, keys);
    const page = await openPage(browser, server, options);
    await expectKeys(page, keys);
    return { server, page };
  }

  describe.each([
    ['on a page that is too short to scroll', 3, {}],
    ['at the end of a long page in a narrow window', 30, PHONE],
  ])('%s', (_, count, options) => {
    test.each(CHANGES)('stays in place and gets the click when %s', async (_change, change) => {
      const keys = numbered('k', count);
      const key = keys.at(-1) ?? '';
      const { server, page } = await openWith(keys, options);
      await showPeers(page, 2);
      // Rows get their real height when they come into view, so the end of the page moves away at first.
      await until(async () => {
        await page.evaluate('scrollTo(0, 1e6)');
        await nextFrame(page);
        return page.evaluate<boolean>('scrollY + innerHeight >= document.documentElement.scrollHeight - 1');
      });
      await buttonOf(page, key).hover();
      const before = await buttonOf(page, key).boundingBox();
      await change(page, server);
      await nextFrame(page);
      const after = await buttonOf(page, key).boundingBox();
      expect(Math.abs(Number(after?.y) - Number(before?.y))).toBeLessThan(1);
      const sent = page.waitForRequest(INCREMENTS);
      await page.mouse.down();
      await page.mouse.up();
      expect((await sent).postDataJSON()).toEqual({ increments: [{ key, amount: 1 }] });
    });
  });

  test('makes new counters appear at the end, until the pointer leaves, and keeps a typed amount', async () => {
    const { server, page } = await openWith(['m', 'n']);
    const amount = page.getByLabel('Amount to add to n');
    await amount.click();
    await page.keyboard.type('25');
    await server.increment('a');
    await expectKeys(page, ['m', 'n', 'a']);
    await page.mouse.move(0, 0);
    await expectKeys(page, ['a', 'm', 'n']);
    await page.keyboard.press('Enter');
    await eventually(async () => expect((await server.read('n')).value).toBe(26));
  });

  test('keeps the order by value through a reload, also while the pointer moves on to the next row', async () => {
    const { server, page } = await openWith(['m', 'n']);
    await server.increment('n');
    await page.locator('#order').selectOption('value');
    await expectKeys(page, ['n', 'm']);
    await buttonOf(page, 'n').hover();
    await server.increment('m', 76);
    await page.getByText('77', { exact: true }).waitFor();
    await reconnect(page);
    await skipToRepair(page);
    await pauseClock(page);
    const box = await buttonOf(page, 'm').boundingBox();
    await page.mouse.move(Number(box?.x) + 5, Number(box?.y) + 5, { steps: 20 });
    await page.clock.runFor(2000);
    expect(await page.locator('.key').allTextContents()).toEqual(['n', 'm']);
    await page.mouse.move(0, 0);
    await page.clock.resume();
    await expectKeys(page, ['m', 'n']);
  });

  test('leaves the list after the pointer has left it, if a reload no longer contained it', async () => {
    const { server, page } = await openWith(['m']);
    await buttonOf(page, 'm').hover();
    await addOneToEach(server, numbered('a', 600));
    await page.locator('#more').waitFor();
    await expectKeys(page, ['m', ...numbered('a', 100)]);
    await page.mouse.move(0, 0);
    await expectKeys(page, numbered('a', 100));
  });

  test('gives way when the user sorts or filters with the keyboard', async () => {
    const { server, page } = await openWith(['m', 'n']);
    await server.increment('n');
    await buttonOf(page, 'm').hover();
    await page.locator('#order').selectOption('value');
    await expectKeys(page, ['n', 'm']);
    await page.locator('#prefix').fill('m');
    await expectKeys(page, ['m']);
  });

  test('does not hold the order after a tap', async () => {
    const { server, page } = await openWith(['m', 'n'], { ...PHONE, hasTouch: true, isMobile: true });
    await buttonOf(page, 'm').tap();
    await eventually(async () => expect((await server.read('m')).value).toBe(2));
    await server.increment('a');
    await expectKeys(page, ['a', 'm', 'n']);
  });

  test('counts each of several quick clicks', async () => {
    const { server, page } = await openWith(['m']);
    await buttonOf(page, 'm').click({ clickCount: 3 });
    await eventually(async () => expect((await server.read('m')).value).toBe(4));
  });

  test.each(['#new button', '#prefix', '#order'])(
    'stays in place if it is %s, while peers go away and the list is reloaded and stays sorted',
    async (selector) => {
      const { server, page } = await openWith(['m', 'n']);
      await showPeers(page, 3);
      await buttonOf(page, 'm').hover();
      await server.increment('b');
      await expectKeys(page, ['m', 'n', 'b']);
      await page.locator(selector).hover();
      const before = await page.locator(selector).boundingBox();
      await expectKeys(page, ['b', 'm', 'n']);
      await showPeers(page, 0);
      await reconnect(page);
      await server.increment('a');
      await expectKeys(page, ['a', 'b', 'm', 'n']);
      const after = await page.locator(selector).boundingBox();
      expect(Math.abs(Number(after?.y) - Number(before?.y))).toBeLessThan(1);
    },
  );

  test('does not move when the pointer arrives from a filter that has shortened a scrolled page', async () => {
    const { page } = await openWith([...numbered('k', 90), 'likes']);
    await page.evaluate('scrollTo(0, 45)');
    await page.locator('#prefix').click();
    await page.keyboard.type('likes');
    await expectKeys(page, ['likes']);
    await nextFrame(page);
    const before = await buttonOf(page, 'likes').boundingBox();
    await pauseClock(page);
    await page.mouse.move(0, 0);
    await page.clock.runFor(1000);
    expect(await buttonOf(page, 'likes').boundingBox()).toEqual(before);
  });

  test('is hidden at the first key in the filter, and a scrolled page keeps its position while the list loads', async () => {
    const { page } = await openWith(numbered('k', 90));
    await page.locator('#prefix').focus();
    await page.evaluate('scrollTo(0, 45)');
    await pauseClock(page);
    await page.keyboard.type('k');
    expect(await page.locator('td button:visible').count()).toBe(0);
    await page.clock.resume();
    await buttonOf(page, 'k100').waitFor();
    expect(await page.evaluate('scrollY')).toBe(45);
  });

  test('is never a row of the previous order while the list loads, and typed amounts are kept', async () => {
    const { server, page } = await openWith(['m', 'n']);
    await server.increment('n');
    await page.getByLabel('Amount to add to m').fill('25');
    const { answered, release } = await holdResponses(page, LISTS);
    await page.locator('#order').selectOption('value');
    await answered;
    expect(await page.locator('td button:visible').count()).toBe(0);
    release();
    await expectKeys(page, ['n', 'm']);
    expect(await page.getByLabel('Amount to add to m').inputValue()).toBe('25');
  });

  test('keeps the order by value between two slow taps, and not for longer', async () => {
    const { server, page } = await openWith(['m', 'n'], { ...PHONE, hasTouch: true, isMobile: true });
    await server.increment('n');
    await page.locator('#order').selectOption('value');
    await expectKeys(page, ['n', 'm']);
    await page.getByLabel('Amount to add to m').fill('76');
    await pauseClock(page);
    await page.getByLabel('Add 76 to m').tap();
    await page.locator('td button[aria-busy=false]').waitFor();
    await page.clock.runFor(1900);
    expect(await page.locator('.key').allTextContents()).toEqual(['n', 'm']);
    await page.clock.resume();
    await expectKeys(page, ['m', 'n']);
  });
});
