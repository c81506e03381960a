/** Tests in Chromium that the server's page shows peers and slots exactly if its token may see them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { eventually, until } from '../../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { addressOf } from '../../support/process/servers.ts';
import { enter, expectErrors, holdResponses, openPage, replaceToken, skipToRepair } from './open-page.ts';

const TOKEN = 'the-main-token-of-this-test';
const LIKES_ONLY = 'may-only-read-likes';
const READER = 'may-read-all-counters';
/** Matches what the page says about peers or slots, whether in a summary, a table or an error. */
const ABOUT_SERVERS = /peer|slot|etcd|127\.0\.0\.1:\d+\s/i;

interface Store {
  readonly name: string;
  readonly canRun: boolean;
  /** The pattern of the URL that the page polls. */
  readonly polls: string;
  readonly summary: string;
  readonly start: (args: readonly string[]) => Promise<ServerProcess>;
}

const STORES: readonly Store[] = [
  {
    name: 'peers',
    canRun: true,
    polls: '**/discovery',
    summary: 'n1: 1 peer',
    async start(args) {
      const peer = await startServer({ args: ['--node-id', 'n2'], env: { TOKEN } });
      return startServer({ args: ['--node-id', 'n1', '--peers', addressOf(peer), ...args], env: { TOKEN } });
    },
  },
  {
    name: `slots${etcdSuffix}`,
    canRun: hasEtcd,
    polls: '**/slots',
    summary: '1 server on etcd',
    async start(args) {
      const { endpoint } = await EtcdCluster.start(1);
      const store = ['--port', '0', '--store', `etcd://${endpoint}/page`];
      return startServer({ isBare: true, args: [...store, ...args], env: { TOKEN } });
    },
  },
];

/** Waits until nothing is left of the peers or slots: no table, no summary, no error and no empty region. */
const expectHidden = (page: Page): Promise<void> =>
  eventually(async () => {
    expect(await page.locator('body').innerText()).not.toMatch(ABOUT_SERVERS);
    expect(await page.getByRole('region', { name: /^(?!Counters)/ }).count()).toBe(0);
  });

/** Stops the page's clock, so that the page only polls when the test lets time pass, and no poll times out. */
const pause = async (page: Page): Promise<void> =>
  page.clock.pauseAt((await page.evaluate<number>('Date.now()')) + 600_000);

/** Makes a later request, so that the page has handled the responses that it already has. */
const roundTrip = (page: Page): Promise<unknown> =>
  page.evaluate(`fetch('health').then((response) => response.text())`);

/** Advances a paused page to its next poll, which comes later while the peers or slots are hidden. */
const skipToPoll = async (page: Page): Promise<void> =>
  (await page.locator('#servers').isHidden()) ? skipToRepair(page) : page.clock.runFor(1000);

/** Lets a paused page poll, and waits until it has handled a response with the given status. */
async function poll(page: Page, status: number): Promise<void> {
  const answered = page.waitForResponse(
    (response) => /\/(?:discovery|slots)$/.test(response.url()) && response.status() === status,
  );
  await skipToPoll(page);
  await (await answered).finished();
  await roundTrip(page);
}

describe.skipIf(!hasChromium)(`the server's page${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  for (const { name, canRun, polls, summary, start } of STORES) {
    describe.skipIf(!canRun)(`with ${name}`, () => {
      async function open(...args: readonly string[]) {
        const tokens = join(temporaryDirectory(), 'tokens');
        const likesOnly = `${LIKES_ONLY} read likes/\n`;
        writeFileSync(tokens, `${likesOnly}${READER} read\n`);
        const server = await start(['--tokens-file', tokens, ...args]);
        const revokeReader = async (): Promise<void> => {
          writeFileSync(tokens, likesOnly);
          server.signal('SIGHUP');
          const headers = { authorization: `Bearer ${READER}` };
          await until(async () => (await server.get('/counters', headers)).status === 401);
        };
        return { page: await openPage(browser, server), revokeReader };
      }

      async function expectShown(page: Page): Promise<void> {
        await page.getByText(summary).waitFor();
        await page.locator('.address:visible').waitFor();
        expect(await page.locator('main').innerText()).not.toContain('Could not');
      }

      /** Opens a paused page that shows the peers or slots. */
      async function openPausedWith(token: string) {
        const opened = await open();
        await enter(opened.page, token);
        await expectShown(opened.page);
        await pause(opened.page);
        return opened;
      }

      /** Holds back the response to one poll. Returns a function that lets the page handle that response. */
      async function holdOnePoll(page: Page): Promise<() => Promise<void>> {
        const { answered, release } = await holdResponses(page, polls);
        const sent = page.waitForRequest(polls);
        await skipToPoll(page);
        const [request] = await Promise.all([sent, answered]);
        await page.route(polls, (route) => route.continue());
        return async () => {
          release();
          await (await request.response())?.finished();
          await roundTrip(page);
        };
      }

      test('shows them on a public server without a token', async () => {
        const { page } = await open('--public');
        await expectShown(page);
      });

      test('shows them only while its token may read all counters, and does not ask for a better token', async () => {
        const { page } = await open();
        await expectHidden(page);
        await enter(page, TOKEN);
        await expectShown(page);
        await replaceToken(page, LIKES_ONLY);
        await page.locator('#unlock').waitFor({ state: 'hidden' });
        await expectHidden(page);
        await pause(page);
        await poll(page, 403);
        await expectErrors(page, []);
        expect(await page.locator('#unlock').isVisible()).toBe(false);
        await page.clock.resume();
        await replaceToken(page, READER);
        await expectShown(page);
      });

      test('repeats a refused poll every five seconds instead of every second', async () => {
        const { page } = await openPausedWith(TOKEN);
        await replaceToken(page, LIKES_ONLY);
        await expectHidden(page);
        await roundTrip(page);
        let count = 0;
        page.on('request', (request) => void (/\/(?:discovery|slots)$/.test(request.url()) && count++));
        await page.clock.runFor(10_000);
        await roundTrip(page);
        await eventually(async () => expect(count).toBe(2));
      });

      test('keeps them hidden if a response for the earlier token arrives late', async () => {
        const { page } = await openPausedWith(TOKEN);
        const deliver = await holdOnePoll(page);
        await replaceToken(page, LIKES_ONLY);
        await expectHidden(page);
        await deliver();
        await expectHidden(page);
      });

      test('does not show them if a response for the earlier token arrives before any for the new token', async () => {
        const { page } = await openPausedWith(TOKEN);
        await replaceToken(page, LIKES_ONLY);
        await expectHidden(page);
        const { answered, release } = await holdResponses(page, polls);
        const sent = page.waitForRequest(polls);
        await replaceToken(page, TOKEN);
        await answered;
        await page.route(polls, () => {});
        await replaceToken(page, LIKES_ONLY);
        release();
        await (await (await sent).response())?.finished();
        await roundTrip(page);
        await expectHidden(page);
      });

      test('keeps them shown if a refusal of the earlier token arrives late', async () => {
        const { page } = await openPausedWith(TOKEN);
        await replaceToken(page, LIKES_ONLY);
        await expectHidden(page);
        const deliver = await holdOnePoll(page);
        await replaceToken(page, TOKEN);
        await expectShown(page);
        await deliver();
        await expectShown(page);
      });

      test('hides them when its token is revoked, even if a response from before that arrives late', async () => {
        const { page, revokeReader } = await openPausedWith(READER);
        const deliver = await holdOnePoll(page);
        await revokeReader();
        // The page hides the peers when it locks or when this poll is refused, whichever comes first.
        await page.clock.runFor(1000);
        await expectHidden(page);
        await deliver();
        await expectHidden(page);
      });

      test('reports a failed poll only while its token may see them, and drops the error when a poll works', async () => {
        const { page } = await openPausedWith(TOKEN);
        const fail = () => page.route(polls, (route) => route.fulfill({ status: 502, json: {} }));
        await fail();
        await poll(page, 502);
        await page.getByText(/^Could not update the (peers|slots), because/).waitFor();
        await page.unroute(polls);
        await poll(page, 200);
        await expectShown(page);
        await replaceToken(page, LIKES_ONLY);
        await expectHidden(page);
        await fail();
        await poll(page, 502);
        await expectHidden(page);
      });

      test('does not ask for a token because only a poll has got status 401', async () => {
        const { page } = await openPausedWith(TOKEN);
        const json = { error: { code: 'unauthorized', message: 'the token is wrong' } };
        await page.route(polls, (route) => route.fulfill({ status: 401, json }));
        // The repeated check of a token would undo a wrong verdict before the test has seen it.
        await page.route('**/counter/sync/*', (route) => route.abort());
        await poll(page, 401);
        expect(await page.locator('#unlock').isVisible()).toBe(false);
        await expectHidden(page);
      });

      test('leaves a half-typed token and the focus alone while its polls are refused', async () => {
        const { page } = await open();
        await page.locator('#token:focus').waitFor();
        await pause(page);
        await page.keyboard.type(TOKEN.slice(0, 8));
        await poll(page, 401);
        await page.keyboard.type(TOKEN.slice(8));
        await expectErrors(page, []);
        await page.clock.resume();
        await page.keyboard.press('Enter');
        await expectShown(page);
      });
    });
  }
});
