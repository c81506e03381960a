/** Runs docs/merge-export.mjs behind a proxy that limits rates or is slow. The script's pauses take no real time. */
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { listen, Proxy } from '../support/http/proxy.ts';
import { type Exit, run, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';

const directory = temporaryDirectory();
const [file, clock] = [join(directory, 'export.json'), join(directory, 'clock.cjs')];
writeFileSync(file, JSON.stringify({ a: { old: 1 }, b: { old: 2, '': 20 }, c: { old: 3 } }));
writeFileSync(
  clock,
  `let nowMs = 0;
  performance.now = () => nowMs;
  globalThis.setTimeout = (task, ms) => setImmediate(task, (nowMs += ms));`,
);

const mergeAt = (address: string, exported = file, preload = clock): Promise<Exit> =>
  run(process.execPath, ['--require', preload, 'docs/merge-export.mjs', exported, `http://${address}`]);

/** Returns the path of an export with this many counters. */
function withCounters(length: number): string {
  const path = join(directory, `${length}.json`);
  const counters = Array.from({ length }, (_, n) => [`k${n}`, { old: 1 }]);
  writeFileSync(path, JSON.stringify(Object.fromEntries(counters)));
  return path;
}

test('merge-export.mjs says that it waits, and finishes, if each request gets 429 for just under a minute', async () => {
  const server = await startServer();
  let requests = 0;
  const proxy = await Proxy.open(server.port, () =>
    ++requests % 60 === 0 ? 'whole' : [429, '<h1>429</h1>'],
  );
  const { status, stdout, stderr } = await mergeAt(proxy.address);
  expect([status, stdout]).toEqual([0, 'merged 3 counters\n']);
  expect(stderr).toMatch(/^(?:waiting after [012] of 3 counters: .*\n){3,18}$/);
  const values = await Promise.all(['a', 'b', 'c'].map(async (key) => (await server.read(key)).value));
  expect(values).toEqual([1, 20, 3]);
});

test.each([
  ['every second', {}, 61],
  ['as Retry-After says', { 'retry-after': '20' }, 4],
  ['at the end of that minute if Retry-After is longer', { 'retry-after': '3600' }, 2],
])(
  'merge-export.mjs gives up after a minute of 429, and until then retries %s',
  async (_, headers, attempts) => {
    let requests = 0;
    const address = await listen(
      createServer((_request, response) => {
        requests++;
        response.writeHead(429, headers).end();
      }),
    );
    expect(await mergeAt(address)).toEqual({
      status: 1,
      stdout: '',
      stderr: expect.stringMatching(/gave up after 0 of 3 counters.*\n.*safe to run this script again\n$/),
    });
    expect(requests).toBe(attempts);
  },
);

test('merge-export.mjs stops at once at a refusal other than 429', async () => {
  const proxy = await Proxy.open(undefined, () => [401, 'no token']);
  expect(await mergeAt(proxy.address)).toMatchObject({
    status: 1,
    stderr: 'a: no token; it is safe to run this script again\n',
  });
});

test('merge-export.mjs stops at once if a batch gets a status that is not about one counter, and says how far it has got', async () => {
  const server = await startServer();
  const paths: string[] = [];
  const proxy = await Proxy.open(server.port, ({ path }) => (paths.push(path) < 2 ? 'whole' : [503, 'down']));
  expect(await mergeAt(proxy.address, withCounters(2500))).toEqual({
    status: 1,
    stdout: '',
    stderr: 'after 1000 of 2500 counters: down; it is safe to run this script again\n',
  });
  expect(paths).toEqual(['/counters/merge', '/counters/merge']);
});

test('merge-export.mjs reports its progress every 10 s', async () => {
  const server = await startServer();
  // Each request takes 4 s on the script's clock.
  const slowClock = join(directory, 'slow-clock.cjs');
  writeFileSync(
    slowClock,
    `let nowMs = 0;
    performance.now = () => nowMs;
    require('node:diagnostics_channel').subscribe('http.client.request.start', () => (nowMs += 4000));`,
  );
  expect(await mergeAt(`127.0.0.1:${server.port}`, withCounters(7000), slowClock)).toEqual({
    status: 0,
    stdout: 'merged 7000 counters\n',
    stderr: 'merged 3000 of 7000 counters\nmerged 6000 of 7000 counters\n',
  });
});
