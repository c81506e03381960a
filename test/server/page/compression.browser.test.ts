/** Tests the page behind a proxy that compresses responses, and thereby holds back the events of a stream. */
import { createServer, request } from 'node:http';
import { createGzip, type Gzip } from 'node:zlib';
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { listen, portOf } from '../../support/http/proxy.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { expectKeys, holdResponses, LISTS, openPage, skipToRepair } from './open-page.ts';

interface CompressingProxy {
  readonly port: number;
  /** The compressors of the event streams. Flushing one sends what it has held back, as a full buffer does. */
  readonly streams: readonly Gzip[];
}

/** Starts a proxy that sends the headers of a response at once, and its compressed body only at the end. */
async function startProxy(
  { port }: ServerProcess,
  { obeysNoTransform }: { obeysNoTransform: boolean },
): Promise<CompressingProxy> {
  const streams: Gzip[] = [];
  const proxy = createServer((incoming, response) => {
    const { method, url: path, headers } = incoming;
    const outgoing = request({ host: '127.0.0.1', port, method, path, headers, agent: false }, (answer) => {
      const status = answer.statusCode ?? 0;
      if (obeysNoTransform && answer.headers['cache-control']?.includes('no-transform')) {
        answer.pipe(response.writeHead(status, answer.headers));
        return;
      }
      const { 'content-length': _, ...kept } = answer.headers;
      response.writeHead(status, { ...kept, 'content-encoding': 'gzip' }).flushHeaders();
      const gzip = createGzip();
      if (kept['content-type'] === 'text/event-stream') answer.once('data', () => streams.push(gzip));
      answer.pipe(gzip).pipe(response);
    });
    outgoing.on('error', () => response.destroy());
    response.on('close', () => outgoing.destroy());
    incoming.pipe(outgoing);
  });
  return { port: portOf(await listen(proxy)), streams };
}

describe.skipIf(!hasChromium)(`the page behind a proxy that compresses${chromiumSuffix}`, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });

  async function open(obeysNoTransform: boolean) {
    const server = await startServer();
    await server.increment('tea', 7);
    const proxy = await startProxy(server, { obeysNoTransform });
    return { server, proxy, page: await openPage(browser, proxy) };
  }

  const expectValues = (page: Page, values: readonly string[]): Promise<void> =>
    eventually(async () => expect(await page.locator('.value span').allTextContents()).toEqual(values));

  test('is live if the proxy obeys no-transform', async () => {
    const { server, page } = await open(true);
    await page.locator('#state', { hasText: 'live' }).waitFor();
    await expectValues(page, ['7']);
    await server.increment('tea');
    await expectValues(page, ['8']);
  });

  describe('and holds the event stream back', () => {
    test('loads the list, refreshes it, applies a filter, and does not say "live"', async () => {
      const { server, page } = await open(false);
      await skipToRepair(page);
      await expectValues(page, ['7']);
      await server.increment('tea');
      await server.increment('water', 2);
      await skipToRepair(page);
      await expectValues(page, ['8', '2']);
      await page.locator('#prefix').fill('w');
      await expectKeys(page, ['water']);
      await page.locator('#state', { hasText: 'connecting' }).waitFor();
    });

    test('lets a slow request for the list finish, instead of replacing it at every refresh', async () => {
      const { page } = await open(false);
      const { answered, release } = await holdResponses(page, LISTS);
      await skipToRepair(page);
      await answered;
      // No later request gets an answer, so only the slow one can fill the list.
      await page.route(LISTS, () => {});
      await Promise.all([page.waitForResponse('**/health'), skipToRepair(page)]);
      release();
      await expectValues(page, ['7']);
    });

    test('does not say "live" when the proxy passes on a batch of old events', async () => {
      const { proxy, page } = await open(false);
      await eventually(() => expect(proxy.streams).toHaveLength(1));
      await page.evaluate(`{
        const state = document.querySelector('#state');
        globalThis.states = [];
        new MutationObserver(() => states.push(state.textContent)).observe(state, { childList: true });
      }`);
      await page.clock.fastForward(20_000);
      proxy.streams[0]?.flush();
      // The page has dealt with the batch once it has opened another stream.
      await eventually(() => expect(proxy.streams.length).toBeGreaterThan(1));
      expect(await page.evaluate('states')).not.toContain('live');
    });
  });
});
