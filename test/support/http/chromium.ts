/** Headless Chromium, and an origin of its own for the pages it shows. Tests of it are skipped where it is not installed. */
import { spawnSync } from 'node:child_process';
import { createServer } from 'node:http';
import { extname } from 'node:path';
import { type Browser, chromium } from 'playwright-core';
import { atEnd, Program, temporaryDirectory } from '../process/program.ts';
import { listen, portOf } from './proxy.ts';

const executablePath = spawnSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).stdout.trim();

export const hasChromium = executablePath !== '';

/** What to add to the name of a test that needs it. */
export const chromiumSuffix = hasChromium ? '' : ' (skipped: chromium is not installed)';

/** Starts it until the test file ends, with more arguments on its command line. */
export async function launchChromium(...args: readonly string[]): Promise<Browser> {
  const browser = await chromium.launch({
    executablePath,
    args: [...args],
    // As users have it: a page that is left may be kept, and come back as it was.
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
  return new Program(executablePath, [...flags, url], { isGroup: true });
}

const TYPES: Readonly<Record<string, string>> = { '.css': 'text/css', '.js': 'text/javascript' };

/** Serves documents by path: HTML, unless the path says something else. Resolves with the origin, which no counters have. */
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
