/** Tests that every valid key, however unusual, works in event streams, the client, badges, the page and backups. */
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { CounterClient } from '../../../src/client/client.ts';
import { nameFault } from '../../../src/common/crdt/names.ts';
import { chromiumSuffix, hasChromium, launchChromium } from '../../support/http/chromium.ts';
import { EventStream } from '../../support/http/event-stream.ts';
import { Program, temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';

/** Strings that have a special meaning in JSON, XML, URLs, event streams, regular expressions or text decoders. */
const PIECES = [
  ['\u2028', '\u2029', '\ufeff', '\uffff', '\u202e', '\u00a0', '\u0301', '😀', '\u{10ffff}', '\ufffd'],
  ['"', "'", '\\', '\\u0041', '<b>', '&amp;', ']]>', '%', '%2F', '+', '#', '?', '&', '=', ' ', '/', '//'],
  ['.', '..', '.svg', 'incr/', 'data: ', '__proto__', 'constructor', '$&', '1', 'a'],
].flat();
const keys = [
  ...new Set([
    ...PIECES,
    '\u2028'.repeat(85),
    ...fc.sample(fc.string({ unit: fc.constantFrom(...PIECES), minLength: 2, maxLength: 5 }), {
      seed: 1,
      numRuns: 30,
    }),
    ...fc.sample(fc.string({ unit: 'binary', minLength: 1 }), { seed: 1, numRuns: 10 }),
  ]),
].filter((key) => nameFault(key) === undefined);
const expected = new Map(keys.map((key, index) => [key, index + 1]));

const server = await startServer();
const url = `http://127.0.0.1:${server.port}`;
const client = new CounterClient({ endpoints: url });

async function valuesOf(counters: AsyncIterable<{ key: string; value: number }>) {
  const values = new Map<string, number>();
  for await (const { key, value } of counters) if (values.set(key, value).size === keys.length) break;
  return values;
}

test('the client increments, watches, reads and lists counters whose keys have special characters', async () => {
  const [stream, old] = [await EventStream.open(server.port), await fetch(`${url}/counters/watch`)];
  const watched = valuesOf(client.watch());
  await Promise.all([...expected].map(([key, amount]) => client.increment(key, amount)));
  expect(await watched).toEqual(expected);
  await stream.next();
  const streamed = new Map<string, number>();
  while (streamed.size < keys.length) {
    const { key, value } = await stream.nextCounter();
    streamed.set(key, value);
  }
  expect(streamed).toEqual(expected);
  // Some readers of event streams treat U+2028 and U+2029 as line breaks, so the stream must escape them.
  let text = '';
  for await (const piece of old.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    if ((text += piece).split('\ndata: {"key"').length > keys.length) break;
  }
  expect(text).not.toMatch(/[\u2028\u2029]/);
  expect(await client.readMany(keys)).toEqual(expected);
  expect(await valuesOf(client.list())).toEqual(expected);
  for (const [key, value] of expected) {
    expect(await client.read(key)).toBe(value);
    expect((await client.list(key).next()).value).toEqual({ key, value });
  }
});

const badgeOf = (key: string): string => `/badge/${encodeURIComponent(key)}.svg`;

test('a badge shows the value of a counter whose key has special characters', async () => {
  for (const [key, value] of expected)
    expect((await server.get(badgeOf(key))).body).toContain(`>${value}</text>`);
});

test('a restored backup has all counters whose keys have special characters', async () => {
  const dataDir = join(temporaryDirectory(), 'restored');
  const restore = new Program('bin/g-counter-server', ['restore', dataDir], { stdin: 'pipe' });
  restore.child.stdin?.end(Buffer.from(await (await fetch(`${url}/backup`)).arrayBuffer()));
  expect(await restore.exit).toMatchObject({ status: 0 });
  const { port } = await startServer({ dataDir });
  expect(await valuesOf(new CounterClient({ endpoints: `http://127.0.0.1:${port}` }).list())).toEqual(
    expected,
  );
});

test.skipIf(!hasChromium)(
  `for keys with special characters, a browser can decode the badges, and the server's page adds 1 to each chosen key${chromiumSuffix}`,
  async () => {
    const page = await (await launchChromium()).newPage();
    await page.goto(`${url}/openapi.json`);
    await page.evaluate(`Promise.all(${JSON.stringify(keys.map(badgeOf))}.map(async (path) => {
    const picture = new Image();
    picture.src = path;
    await picture.decode();
  }))`);
    await page.goto(url);
    const buttons = `[...document.querySelectorAll('tbody button')]`;
    await page
      .locator('tbody button')
      .nth(keys.length - 1)
      .waitFor();
    await page.evaluate(`for (const button of ${buttons}) {
    button.click();
    document.querySelector('#add-form button').click();
  }`);
    const shown = `${buttons}.map((button) => [
    button.ariaLabel.slice('Choose '.length),
    Number(button.closest('tbody').querySelector('.value span').textContent) - 1,
  ])`;
    await expect
      .poll(async () => new Map(await page.evaluate<[string, number][]>(shown)), { timeout: 120_000 })
      .toEqual(expected);
  },
);
