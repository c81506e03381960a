/** Tests in Chromium that the server's page asks for a token until it has the right one, and says nothing untrue. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, BrowserContextOptions, Page, Request } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { eventually, until } from '../../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';
import {
  addToListed,
  addToNewKey,
  countPosts,
  enter,
  outcomesOf,
  replaceToken,
  settled,
  expectErrors,
  expectKeys,
  holdBodies,
  holdResponses,
  INCREMENTS,
  LISTS,
  nextFrame,
  openPage,
  skipToRepair,
} from './open-page.ts';

const TOKEN = '+the-right-token~=';
const NEXT_TOKEN = 'the-token-after-a-reload';
/** May read the counters under `likes/`, and add 1 to them. */
const RESTRICTED = 'only-likes';
const KEYS = ['likes/tea', 'orders/tea'];
const NOT_ACCEPTED = 'The server did not accept the token.';
const NOT_ADDED = 'Did not add 1 to “likes/tea”, because the server required a valid token.';
const NOT_LISTED = 'This token may not list these keys. Filter by a prefix that it may read, if it has one,';
const STORAGE_KEY = 'g-counter-server-token:/';
const FULL_STORAGE = `Storage.prototype.setItem = () => { throw new Error('full'); }`;

const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

/** Waits until the page shows all counters, and neither asks for a token nor complains about the current one. */
async function expectWorking(page: Page): Promise<void> {
  await expectKeys(page, KEYS);
  await page.locator('#unlock').waitFor({ state: 'hidden' });
  await eventually(async () => expect(await page.locator('main').innerText()).not.toMatch(/token/i));
  await page.locator('#state', { hasText: 'live' }).waitFor();
}

describe.skipIf(!hasChromium)(`a token on the server's page${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  async function open(args: readonly string[] = [], options?: BrowserContextOptions) {
    const directory = temporaryDirectory();
    const [main, restricted] = [join(directory, 'token'), join(directory, 'tokens')];
    writeFileSync(main, TOKEN);
    writeFileSync(restricted, `${RESTRICTED} read likes/\n${RESTRICTED} increment:1 likes/\n`);
    const server = await startServer({ args: ['--token-file', main, '--tokens-file', restricted, ...args] });
    for (const key of KEYS) await server.increment(key, 1, bearer(TOKEN));
    /** Replaces the server's main token with `NEXT_TOKEN`. */
    const rotate = async (): Promise<void> => {
      writeFileSync(main, NEXT_TOKEN);
      server.signal('SIGHUP');
      await until(async () => (await server.get('/counter/sync/k', bearer(NEXT_TOKEN))).status === 200);
    };
    const valueOf = async (key: string): Promise<number> => (await server.read(key, bearer(TOKEN))).value;
    return { server, rotate, valueOf, page: await openPage(browser, server, options) };
  }

  test('a locked page asks for the token at its top, shows its health, and has no error or claim about peers or counters', async () => {
    const { page } = await open(['--node-id', 'n1']);
    await page.locator('#token:focus').waitFor();
    await eventually(async () =>
      expect((await page.locator('body').innerText()).split(/\s*\n/)).toEqual([
        'g-counter-server',
        'n1',
        'healthy',
        'This server requires a token. The token is kept at most until this tab is closed.',
        'Use token',
      ]),
    );
    expect((await page.locator('#token').boundingBox())?.y).toBeLessThan(200);
    await enter(page, TOKEN);
    await expectWorking(page);
    await page.reload();
    await expectWorking(page);
  });

  describe.each([
    ['a typing error', 'the-wrong-token'],
    ['Cyrillic letters', 'пароль'],
    ['curly quotes', `“${TOKEN}”`],
    ['a zero-width space', `${TOKEN}\u200b`],
    ['a control character', `${TOKEN}\u001b`],
    ['more characters than fit in a request', 'x'.repeat(20_000)],
  ])('that has %s', (_, wrong) => {
    test('is called wrong on a private server, also after a reload, until the right token works', async () => {
      const { page } = await open();
      await enter(page, wrong);
      await expectErrors(page, [NOT_ACCEPTED]);
      await page.reload();
      await expectErrors(page, [NOT_ACCEPTED]);
      await enter(page, TOKEN);
      await expectWorking(page);
    });

    test('is called wrong at once on a public server, also after a reload, and checking it counts nothing', async () => {
      const { server, page, valueOf } = await open(['--public']);
      await addToListed(page, 'likes/tea');
      await enter(page, wrong);
      await expectErrors(page, [NOT_ADDED, NOT_ACCEPTED]);
      await page.reload();
      await expectErrors(page, [NOT_ACCEPTED]);
      await enter(page, TOKEN);
      await expectWorking(page);
      await addToListed(page, 'likes/tea');
      await eventually(async () => expect(await valueOf('likes/tea')).toBe(2));
      expect((await server.read('default')).value).toBe(0);
    });
  });

  test('that is accepted after a refusal adds nothing, and the form says so until it is submitted again', async () => {
    const { page, valueOf } = await open(['--public']);
    await addToListed(page, 'likes/tea');
    await enter(page, TOKEN);
    await expectWorking(page);
    expect([await outcomesOf(page), await valueOf('likes/tea')]).toEqual([[NOT_ADDED], 1]);
    await page.locator('#add-form button').click();
    await settled(page);
    expect([await outcomesOf(page), await valueOf('likes/tea')]).toEqual([['Added 1 to “likes/tea”.'], 2]);
  });

  describe('is not asked for again once it works', () => {
    test.each([
      ['private', []],
      ['public', ['--public']],
    ])('if a %s server only gets the token after the user has entered it', async (_, args) => {
      const { page, rotate } = await open(args);
      await page.evaluate(`sessionStorage.setItem('${STORAGE_KEY}', '${NEXT_TOKEN}')`);
      await page.reload();
      await page.getByText(NOT_ACCEPTED).waitFor();
      await rotate();
      await skipToRepair(page);
      await expectWorking(page);
    });

    test('if the refusal of an increment with the earlier token arrives late', async () => {
      const { page } = await open(['--public']);
      await addToListed(page, 'likes/tea');
      await page.locator('#unlock').waitFor();
      const { answered, release } = await holdResponses(page, INCREMENTS);
      await addToListed(page, 'likes/tea');
      await answered;
      await enter(page, TOKEN);
      await page.locator('#unlock').waitFor({ state: 'hidden' });
      release();
      await expectErrors(page, [NOT_ADDED]);
      await expectWorking(page);
    });

    test('if the refusals of requests that the locked page has repeated arrive late', async () => {
      const { page } = await open();
      await enter(page, 'the-wrong-token');
      await page.getByText(NOT_ACCEPTED).waitFor();
      const lists = await holdResponses(page, LISTS);
      await skipToRepair(page);
      await lists.answered;
      // Keep the new event stream waiting, because its first event would replace the pending request for the list.
      const ended = new Promise((done) => {
        const onEnd = (request: Request): void => {
          if (LISTS.test(request.url())) done(request);
        };
        page.on('requestfinished', onEnd).on('requestfailed', onEnd);
      });
      await page.route(/\/counters\/watch/, (route) => ended.then(() => route.continue()));
      await enter(page, TOKEN);
      lists.release();
      await expectWorking(page);
    });

    test('if the verdict on an earlier token arrives last', async () => {
      const { page } = await open(['--public']);
      await addToListed(page, 'likes/tea');
      const check = await holdResponses(page, '**/counter/sync/*');
      await enter(page, 'the-wrong-token');
      await check.answered;
      await page.getByText('Checking the token…').waitFor();
      await page.route('**/counter/sync/*', (route) => route.continue());
      await enter(page, TOKEN);
      await expectWorking(page);
      const refusal = page.waitForResponse((response) => response.status() === 401);
      check.release();
      await (await refusal).finished();
      await addToListed(page, 'orders/tea');
      await page.locator('.value', { hasText: '2' }).waitFor();
      expect(await page.locator('#unlock').isVisible()).toBe(false);
    });
  });

  describe('that is restricted', () => {
    test('can be replaced, also after a reload', async () => {
      const { page } = await open();
      await enter(page, RESTRICTED);
      await page.reload();
      await replaceToken(page, TOKEN);
      await expectWorking(page);
    });

    test('lists and adds under its own prefix, and the page says what it does not permit', async () => {
      const { page, valueOf } = await open();
      await enter(page, RESTRICTED);
      await page.getByText(NOT_LISTED).waitFor();
      await page.locator('#state', { hasText: 'healthy' }).waitFor();
      await expectErrors(page, []);
      await page.locator('#prefix').fill('likes/');
      await expectKeys(page, ['likes/tea']);
      expect(await page.getByText(NOT_LISTED).isVisible()).toBe(false);
      await addToListed(page, 'likes/tea');
      await page.locator('.value', { hasText: '2' }).waitFor();

      await page.locator('#prefix').fill('orders/');
      await page.getByText(NOT_LISTED).waitFor();
      await expectKeys(page, []);
      expect(await page.locator('#shown').textContent()).toBe('');
      await addToNewKey(page, 'orders/tea');
      await expectErrors(page, ['Did not add 1 to “orders/tea”, because the token did not permit it.']);
      expect(await valueOf('orders/tea')).toBe(1);

      await page.locator('#prefix').fill('');
      await replaceToken(page, TOKEN);
      await expectWorking(page);
    });
  });

  test('that the server revokes during an increment does not hide what became of that increment', async () => {
    const { page, rotate } = await open();
    await enter(page, TOKEN);
    await page.route(INCREMENTS, (route) => rotate().then(() => route.continue()));
    await addToListed(page, 'likes/tea');
    await expectKeys(page, []);
    await expectErrors(page, [NOT_ADDED, NOT_ACCEPTED]);
  });

  test('has a form that gets the focus when the user dismisses a notice on a locked page', async () => {
    const { page, rotate } = await open();
    await enter(page, TOKEN);
    await page.route(INCREMENTS, (route) => route.fulfill({ status: 504, json: {} }));
    await addToListed(page, 'likes/tea');
    await rotate();
    await page.getByText(NOT_ACCEPTED).waitFor();
    await page.locator('#dismiss').press('Enter');
    expect(await page.locator('#unlock:focus-visible').count()).toBe(1);
  });

  test('that the server has revoked locks the page again', async () => {
    const { page, rotate } = await open();
    await enter(page, TOKEN);
    await expectWorking(page);
    await rotate();
    await expectErrors(page, [NOT_ACCEPTED]);
    await expectKeys(page, []);
    await enter(page, NEXT_TOKEN);
    await expectWorking(page);
  });

  test('that the server has revoked leaves no rows, results or peers on the page while the next token is checked', async () => {
    const { page, rotate } = await open();
    await enter(page, TOKEN);
    await addToListed(page, 'likes/tea');
    await page.getByText('Added 1 to “likes/tea”.').waitFor();
    await page.getByText('no peers').waitFor();
    await holdResponses(page, '**/discovery');
    await rotate();
    await page.getByText(NOT_ACCEPTED).waitFor();
    expect(await page.locator('body').innerText()).not.toMatch(/\/tea|peers/);
    await holdResponses(page, LISTS);
    await enter(page, RESTRICTED);
    await page.locator('#add-form').waitFor();
    expect([await page.locator('.key').count(), await outcomesOf(page)]).toEqual([0, []]);
  });

  test("is kept apart from the site's own login, and from the token of a server at another path", async () => {
    const { server, page } = await open();
    const origin = `http://127.0.0.1:${server.port}`;
    const sent = new Set<string | undefined>();
    // This stands in for a proxy that serves the server at two paths of a site.
    await page.route(/\/(?:count|other)(?:\/|$)/, (route) => {
      sent.add(route.request().headers()['authorization']);
      return route.continue({
        url: route
          .request()
          .url()
          .replace(/\/(?:count|other)(?:\/|$)/, '/'),
      });
    });
    await page.evaluate(`sessionStorage.setItem('token', 'login-of-the-site')`);
    await page.goto(`${origin}/count/`);
    await enter(page, TOKEN);
    await expectWorking(page);
    await page.goto(`${origin}/count`);
    await expectWorking(page);
    expect(sent).toEqual(new Set([undefined, `Bearer ${TOKEN}`]));
    await page.goto(`${origin}/other/`);
    await page.getByText('This server requires a token.').waitFor();
    expect(await page.evaluate(`sessionStorage.getItem('token')`)).toBe('login-of-the-site');
  });

  test('that is replaced during an increment does not make the retry count again', async () => {
    const { page, valueOf } = await open(['--public']);
    await page.evaluate(`sessionStorage.setItem('${STORAGE_KEY}', '${RESTRICTED}')`);
    await page.reload();
    await page.clock.pauseAt(Date.now() + 60_000);
    await page.route(
      INCREMENTS,
      async (route) => {
        await route.fetch();
        await replaceToken(page, TOKEN);
        await route.abort();
      },
      { times: 1 },
    );
    await addToNewKey(page, 'likes/tea');
    await page.getByText('Added 1 to “likes/tea”.').waitFor();
    expect(await valueOf('likes/tea')).toBe(2);
  });

  test('is optional on a public server, where Cancel drops a wrong token', async () => {
    const { page } = await open(['--public']);
    await expectWorking(page);
    await page.evaluate(`sessionStorage.setItem('${STORAGE_KEY}', 'the-wrong-token')`);
    await page.reload();
    await page.getByRole('button', { name: 'Cancel' }).click();
    await expectWorking(page);
    expect(await page.evaluate(`sessionStorage.getItem('${STORAGE_KEY}')`)).toBe('');
  });

  test.each([
    [
      'access to it throws',
      `Object.defineProperty(globalThis, 'sessionStorage', { get() { throw new Error('blocked'); } })`,
    ],
    ['it is null', `Object.defineProperty(globalThis, 'sessionStorage', { value: null })`],
    ['writing to it throws', FULL_STORAGE],
  ])('works until a reload if the storage is blocked so that %s', async (_, block) => {
    const { page, valueOf } = await open();
    await page.addInitScript(block);
    await page.reload();
    await enter(page, TOKEN);
    await expectWorking(page);
    await replaceToken(page, 'a-typo');
    await expectErrors(page, [NOT_ACCEPTED]);
    await page.getByRole('button', { name: 'Cancel' }).click();
    await expectWorking(page);
    await addToListed(page, 'likes/tea');
    await settled(page);
    expect(await valueOf('likes/tea')).toBe(2);
    await page.reload();
    await page.getByText('This server requires a token.').waitFor();
    await expectErrors(page, []);
  });

  test('that the user has replaced does not come back after a reload if the storage has become full', async () => {
    const { page } = await open();
    await enter(page, TOKEN);
    await expectWorking(page);
    await page.evaluate(`void (${FULL_STORAGE})`);
    await replaceToken(page, RESTRICTED);
    await page.getByText(NOT_LISTED).waitFor();
    await page.reload();
    await page.getByText('This server requires a token.').waitFor();
  });

  test('is not called wrong by a server that needs none', async () => {
    const server = await startServer();
    for (const key of KEYS) await server.increment(key);
    const page = await openPage(browser, server);
    await page.evaluate(`sessionStorage.setItem('${STORAGE_KEY}', 'of-an-earlier-server')`);
    const checked = page.waitForResponse('**/counter/sync/*');
    await page.reload();
    await checked;
    await expectWorking(page);
  });

  test.each([
    ['private', []],
    ['public', ['--public']],
  ])(
    'that a %s server accepts leaves the focus on the form that adds, where a second Enter adds nothing',
    async (_, args) => {
      const { page } = await open(args);
      if (args.length > 0) await addToListed(page, 'likes/tea');
      await page.locator('#token:focus').fill(TOKEN);
      await page.keyboard.press('Enter');
      await expectWorking(page);
      const posts = await countPosts(page);
      await page.keyboard.press('Enter');
      expect([await page.locator('#add-form:focus-visible').count(), await posts()]).toEqual([1, 0]);
    },
  );

  async function enterWithKeyboard(page: Page, token: string): Promise<void> {
    await page.locator('#token').fill(token);
    await page.keyboard.press('Enter');
    await page.locator('#unlock').waitFor({ state: 'hidden' });
  }

  test('has a form that moves neither the list nor Add when it opens or closes', async () => {
    const { page } = await open(['--public']);
    await expectWorking(page);
    await page.getByText('no peers').waitFor();
    const places = () =>
      Promise.all(['#counters', '#add-form button'].map((each) => page.locator(each).boundingBox()));
    const before = await places();
    await addToNewKey(page, 'mine', '100');
    await page.locator('#token:focus').waitFor();
    expect(await places()).toEqual(before);
    await enterWithKeyboard(page, TOKEN);
    expect(await places()).toEqual(before);
  });

  test.each([
    ['the list arrives before the peers', ['counters?']],
    ['the peers arrive before the list', ['discovery']],
    ['the list and the peers arrive in the same frame', ['counters?', 'discovery']],
  ])('that unlocks the page again brings back the scroll position if %s', async (_, first) => {
    const { server, page, rotate } = await open();
    for (let n = 10; n < 60; n++) await server.increment(`z${n}`, 1, bearer(TOKEN));
    await enter(page, TOKEN);
    const lastRow = page.locator('.key[title=z59]');
    await lastRow.waitFor({ state: 'attached' });
    const peers = page.getByText('no peers');
    await peers.waitFor();
    await page.evaluate('scrollTo(0, 800)');
    await rotate();
    await expectErrors(page, [NOT_ACCEPTED]);
    await peers.waitFor({ state: 'hidden' });
    // The peers are above the list, and both come back only after the page has scrolled.
    const deliver = await holdBodies(page, ['counters?', 'discovery']);
    await enterWithKeyboard(page, NEXT_TOKEN);
    for (const routes of [first, ['counters?', 'discovery']]) {
      await nextFrame(page);
      await deliver(routes);
    }
    await peers.waitFor();
    await lastRow.waitFor({ state: 'attached' });
    await nextFrame(page);
    expect(await page.evaluate('scrollY')).toBe(800);
  });

  test('with a limit gets a refusal that names the amount as a possible cause', async () => {
    const { page } = await open();
    await enter(page, RESTRICTED);
    await addToNewKey(page, 'likes/tea', '9');
    await expectErrors(page, [
      'Did not add 9 to “likes/tea”, because the token did not permit this key, or an amount this large.',
    ]);
  });

  test.each([
    ['private', []],
    ['public', ['--public']],
  ])('that worked on a %s server comes back if the user cancels after a typing error', async (_, args) => {
    const { page, valueOf } = await open(args);
    await page.evaluate(`sessionStorage.setItem('${STORAGE_KEY}', '${TOKEN}')`);
    await page.reload();
    await addToListed(page, 'likes/tea');
    await settled(page);
    await replaceToken(page, 'a-typo');
    await expectErrors(page, [NOT_ACCEPTED]);
    await page.getByRole('button', { name: 'Cancel' }).click();
    await expectWorking(page);
    await addToListed(page, 'likes/tea');
    await eventually(async () => expect(await valueOf('likes/tea')).toBe(3));
  });
});
