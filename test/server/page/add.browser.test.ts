/** Tests in Chromium when the server's page retries an increment, and what it says if the outcome stays unknown. */
import type { Browser, Page, Route } from 'playwright-core';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';
import {
  addToListed,
  addToNewKey,
  expectErrors,
  expectKeys,
  INCREMENTS,
  outcomesOf,
  settled,
} from './open-page.ts';

/** What the network does with one attempt. */
type Fate = (route: Route, page: Page) => Promise<unknown>;

const inTurn =
  (...fates: readonly Fate[]): Fate =>
  async (route, page) => {
    for (const fate of fates) await fate(route, page);
  };
const counts: Fate = (route) => route.fetch();
const breaks: Fate = (route) => route.abort();
const badGateway: Fate = (route) => route.fulfill({ status: 502, body: '<h1>Bad Gateway</h1>' });
const answers =
  (status: number, json: object): Fate =>
  (route) =>
    route.fulfill({ status, json });
const hangs =
  (ms: number): Fate =>
  (_, page) =>
    page.clock.fastForward(ms);

const START_MS = Date.UTC(2030, 0, 1);
/** Sets the system clock, relative to the first attempt. The monotonic clock and the timers stand still. */
const setsClock =
  (ms: number): Fate =>
  (_, page) =>
    page.clock.setSystemTime(START_MS + ms);

const NOT_COUNTED = 'etcd does not answer, and this request was not counted; try again';
const outage = answers(503, { error: { code: 'unavailable', message: NOT_COUNTED } });
const ADDED = 'Added 1 to “tea”.';
const MAY_HAVE_COUNTED = 'May or may not have added 1 to “tea”. Look at the counter before you add again.';

describe.skipIf(!hasChromium)(`an increment on the server's page${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  /** Adds 1 on a page whose clock stands still. Attempts for which there is no fate work normally. */
  async function addWith(...fates: readonly Fate[]) {
    const server = await startServer();
    const page = await browser.newPage();
    onTestFinished(() => page.close());
    await page.clock.install({ time: START_MS - 3_600_000 });
    await page.clock.pauseAt(START_MS);
    await page.goto(`http://127.0.0.1:${server.port}`);
    let attempts = 0;
    await page.route('**/counters/incr', (route) => fates[attempts++]?.(route, page) ?? route.continue());
    await page.locator('#add-key').fill('tea');
    await page.locator('#add-form button').click();
    await settled(page);
    return {
      text: (await page.locator('#outcomes p, #unknown p').allTextContents()).join(''),
      asksForToken: await page.locator('#unlock').isVisible(),
      value: (await server.read('tea')).value,
      attempts,
    };
  }

  test.each([
    ['its request is lost', breaks],
    ['its response is lost', inTurn(counts, breaks)],
    ['its response is lost after 4.9 s', inTurn(counts, hangs(4900), breaks)],
    ['a proxy replaces its response with an error page', inTurn(counts, badGateway)],
  ])('counts once and shows no error if %s', async (_, first) => {
    expect(await addWith(first)).toMatchObject({ text: ADDED, value: 1, attempts: 2 });
  });

  async function pageWithFive(key: string) {
    const server = await startServer();
    await server.increment(key, 5);
    const page = await browser.newPage();
    onTestFinished(() => page.close());
    await page.goto(`http://127.0.0.1:${server.port}`);
    return { server, page, field: page.locator('#add-key') };
  }

  test.each(['my likes ', '  my likes', '\tmy likes\u00A0\u3000'])(
    'ignores the white space around the new key %j',
    async (typed) => {
      const { server, page, field } = await pageWithFive('my likes');
      await field.fill(typed);
      await field.press('Enter');
      await settled(page);
      expect((await server.read('my likes')).value).toBe(6);
    },
  );

  test('is not sent if the new key has only spaces, and the browser asks for a key', async () => {
    const { page, field } = await pageWithFive('likes');
    await field.fill('   ');
    await page.locator('#add-form button').click();
    expect(await page.locator('#add-key:invalid:focus').count()).toBe(1);
    expect(await outcomesOf(page)).toEqual([]);
  });

  test('shows its result if the response takes 59 s', async () => {
    const slow = inTurn(hangs(59_000), (route) => route.continue());
    expect(await addWith(slow)).toMatchObject({ text: ADDED, value: 1, attempts: 1 });
  });

  test.each([
    ['meets an outage of etcd', outage],
    ['is lost', breaks],
  ])('may have counted if a proxy has answered 502, and the retry %s', async (_, retry) => {
    expect(await addWith(inTurn(counts, badGateway), retry)).toEqual({
      text: MAY_HAVE_COUNTED,
      asksForToken: false,
      value: 1,
      attempts: 2,
    });
  });

  test('may have counted, and makes the page ask for a token, if only the retry is unauthorized', async () => {
    const unauthorized = answers(401, { error: { code: 'unauthorized', message: 'wrong token' } });
    const outcome = await addWith(inTurn(counts, badGateway), unauthorized);
    expect(outcome).toMatchObject({ text: MAY_HAVE_COUNTED, asksForToken: true });
  });

  test.each([
    ['605 s', hangs(605_000)],
    ['5.1 s', hangs(5100)],
    ['605 s in which the machine slept', setsClock(605_000)],
    ['30 s in which the system clock was set back', inTurn(hangs(30_000), setsClock(0))],
  ])('is not retried, and may have counted, if its response breaks after %s', async (_, delay) => {
    const outcome = await addWith(inTurn(counts, delay, breaks));
    expect(outcome).toMatchObject({ text: MAY_HAVE_COUNTED, value: 1, attempts: 1 });
  });

  test('is aborted after a minute, so that the browser cannot repeat it when the connection breaks later', async () => {
    const outcome = await addWith(inTurn(counts, hangs(61_000)));
    expect(outcome).toMatchObject({ text: MAY_HAVE_COUNTED, value: 1, attempts: 1 });
  });

  test.each([
    [503, { message: 'no upstream' }],
    [503, { error: { code: 503, message: 'try again' } }],
    [500, { error: { code: 'internal', message: 'a bug' } }],
    [503, { error: { code: 'unknown_outcome', message: 'the disk failed' } }],
    [503, { error: { code: 'upstream_reset' } }],
    [503, { error: { code: 'upstream_reset', message: 'try again' } }],
    [502, { error: { code: 'unavailable', message: 'try again' } }],
    [404, { error: { code: 'not_found', message: 'there is no /50x.html' } }],
    [405, { error: { code: 'method_not_allowed', message: 'use POST' } }],
    [504, { error: { code: 'GatewayTimeout', message: 'try again' } }],
  ])('may have counted if the response is %i with %j', async (status, json) => {
    const outcome = await addWith(inTurn(counts, answers(status, json)));
    expect(outcome).toMatchObject({ text: MAY_HAVE_COUNTED, value: 1 });
  });

  test('is reported as not added if the server refuses the first attempt', async () => {
    const text = 'Did not add 1 to “tea”, because the server, a peer or etcd was unavailable.';
    expect(await addWith(outage)).toMatchObject({ text, value: 0, attempts: 1 });
  });

  test('is shown as unknown until the user dismisses that, whatever the user adds or filters', async () => {
    const { page } = await pageWithFive('tea');
    await page.route(INCREMENTS, (route) => route.fulfill({ status: 504, json: {} }), { times: 2 });
    await addToNewKey(page, 'tea');
    await expectErrors(page, [MAY_HAVE_COUNTED]);
    await addToListed(page, 'tea');
    await expectErrors(page, [MAY_HAVE_COUNTED, MAY_HAVE_COUNTED]);
    await addToListed(page, 'tea');
    await addToNewKey(page, 'coffee');
    await page.getByText('Added 1 to “coffee”.').waitFor();
    await page.locator('#prefix').fill('c');
    await expectKeys(page, ['coffee']);
    await expectErrors(page, [MAY_HAVE_COUNTED, MAY_HAVE_COUNTED]);
    await page.getByRole('button', { name: 'Dismiss' }).click();
    await expectErrors(page, []);
  });
});
