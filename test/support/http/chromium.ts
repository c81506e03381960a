/**
 * Starts headless Chromium, and serves test pages from a separate origin. Tests that need Chromium are skipped if it is
 * not installed.
 */
import { spawnSync } from 'node:child_process';
import { createServer } from 'node:http';
import { extname, resolve } from 'node:path';
import { type Browser, chromium, type Page } from 'playwright-core';
import { atEnd, Program, temporaryDirectory } from '../process/program.ts';
import { listen, portOf } from './proxy.ts';

export const hasChromium = spawnSync('sh', ['-c', 'command -v chromium']).status === 0;

/** The suffix for the name of a test that needs Chromium. */
export const chromiumSuffix = hasChromium ? '' : ' (skipped: chromium is not installed)';

/** Starts Chromium with additional command-line arguments. Chromium runs until the test file ends. */
export async function launchChromium(...args: readonly string[]): Promise<Browser> {
  const browser = await chromium.launch({
    executablePath: resolve('test/support/http/chromium.sh'),
    args: [...args],
    // Keep the back/forward cache enabled, as it is for users, so that a page can be restored in its previous state.
    ignoreDefaultArgs: ['--disable-back-forward-cache'],
  });
  atEnd(() => browser.close());
  return browser;
}

/**
 * Opens a page in a Chromium that Playwright does not control, because Chromium does not prerender pages while Playwright
 * is attached. The flags are a subset of those that `launchChromium` gets from Playwright.
 */
export function openUnattended(url: string): Program {
  const flags = [
    '--headless',
    '--no-sandbox',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-breakpad',
    '--disable-component-update',
    '--disable-default-apps',
    '--disable-dev-shm-usage',
    '--disable-extensions',
    '--disable-sync',
    '--password-store=basic',
    `--user-data-dir=${temporaryDirectory()}`,
  ];
  return new Program('chromium', [...flags, url], { isGroup: true });
}

/**
 * Goes back or forward in the history, and resolves when the navigation has committed. It does not wait for
 * `load`, because a page that is restored from the back/forward cache does not fire that event.
 *
 * Use this function instead of `page.evaluate('history.back()')`. A script in `page.evaluate` must not navigate to
 * another document: on a busy machine, the document can be gone before Playwright has the result of the script, and
 * `evaluate` then rejects with "Execution context was destroyed".
 */
export async function traverse(page: Page, direction: 'goBack' | 'goForward'): Promise<void> {
  await page[direction]({ waitUntil: 'commit' });
}

const TYPES: Readonly<Record<string, string>> = { '.css': 'text/css', '.js': 'text/javascript' };

/**
 * Serves documents by path, as HTML unless the path ends in `.css` or `.js`. Resolves with the origin of the pages,
 * which differs from the origin of every counter server.
 */
export async function servePages(documents: Readonly<Record<string, string>>): Promise<string> {
  const server = createServer(({ url = '' }, response) => {
    const document = documents[url];
    const type = `${TYPES[extname(url)] ?? 'text/html'}; charset=utf-8`;
    response.writeHead(document === undefined ? 404 : 200, { 'content-type': type });
    response.end(document);
  });
  const address = await listen(server);
  return `http://localhost:${portOf(address)}`;
}
