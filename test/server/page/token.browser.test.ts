/** Tests in Chromium that the server's page asks for a token until it has the right one. */
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';

const TOKEN = '+the-right-token~=';

async function enter(page: Page, token: string) {
  await page.locator('#token').fill(token);
  await page.locator('#unlock button').click();
}

async function expectRefusal(page: Page) {
  await page.getByText('The server did not accept the token.').waitFor();
  expect(await page.locator('#unlock').isVisible()).toBe(true);
}

/** Adds 1 to a counter, and resolves with the error that the page shows. */
async function addOne(page: Page) {
  await page.locator('#new-key').fill('tea');
  await page.locator('#new button').click();
  await page.locator('#new button[aria-busy=false]').waitFor();
  return page.locator('#new-error').textContent();
}

describe.skipIf(!hasChromium)(`a token on the server's page${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  async function open(...args: string[]) {
    const server = await startServer({ args, env: { TOKEN } });
    const page = await browser.newPage();
    onTestFinished(() => page.close());
    await page.goto(`http://127.0.0.1:${server.port}`);
    return { server, page };
  }

  describe.each([
    ['a typing error', 'the-wrong-token'],
    ['Cyrillic letters', 'пароль'],
    ['curly quotes', `“${TOKEN}”`],
    ['a zero-width space', `${TOKEN}\u200b`],
    ['a control character', `${TOKEN}\u001b`],
    ['more characters than fit in a request', 'x'.repeat(20_000)],
  ])('that has %s', (_, wrong) => {
    test('the page of a private server asks again for an invalid token, also after a reload', async () => {
      const { page } = await open();
      await enter(page, wrong);
      await expectRefusal(page);
      await page.reload();
      await expectRefusal(page);
      await enter(page, TOKEN);
      expect(await addOne(page)).toBe('');
    });

    test('the page of a public server asks again for an invalid stored token at the first increment, and counts nothing', async () => {
      const { server, page } = await open('--public');
      await page.evaluate(`sessionStorage.setItem('token', ${JSON.stringify(wrong)})`);
      await page.reload();
      expect(await addOne(page)).toBe('the token is wrong');
      await expectRefusal(page);
      await enter(page, TOKEN);
      await addOne(page);
      await eventually(async () => expect((await server.read('tea')).value).toBe(1));
    });
  });
});
