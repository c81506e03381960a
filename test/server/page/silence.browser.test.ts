/** Tests the page after its connection has died silently, as happens while a laptop sleeps. */
import { expect, test } from 'vitest';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { startServer } from '../../support/process/server-process.ts';

test.skipIf(!hasChromium)(
  `the page reconnects when its event stream has been silent for too long, and shows the change that it missed${chromiumSuffix}`,
  async () => {
    const server = await startServer();
    await server.increment('likes', 7);
    const page = await (await launchChromium()).newPage();
    await page.clock.install();
    // Replace the first event stream with a stream that sends one event and then stays silent.
    await page.addInitScript(`
      const send = fetch;
      let streams = 0;
      globalThis.fetch = (url, options) => {
        if (!String(url).includes('/counters/watch') || streams++ > 0) return send(url, options);
        const start = (stream) => stream.enqueue(new TextEncoder().encode('event: reset\\ndata:\\n\\n'));
        return Promise.resolve(new Response(new ReadableStream({ start })));
      };`);
    await page.goto(`http://127.0.0.1:${server.port}`);
    const state = page.locator('#state');
    await state.filter({ hasText: 'live' }).waitFor();
    await page.getByText('7', { exact: true }).first().waitFor();
    await server.increment('likes', 35);
    await page.clock.fastForward(45_000);
    await page.getByText('42', { exact: true }).first().waitFor();
    expect(await state.textContent()).toBe('live');
  },
);
