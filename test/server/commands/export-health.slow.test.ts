/** Tests how `export --url` treats each answer to `/health`. A proxy gives the answers that a test needs. */
import { createServer, type RequestListener } from 'node:http';
import { beforeAll, describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import { systemClock, systemRandom } from '../../../src/common/runtime/system.ts';
import { RemoteServer } from '../../../src/server/http/remote-server.ts';
import { eventually } from '../../support/eventually.ts';
import { type Fate, listen, Proxy } from '../../support/http/proxy.ts';
import { run } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { addressOf, deaf, nobody, together } from '../../support/process/servers.ts';

const COMPLETE = { status: 0, stdout: 'key,value\nlikes,7\n', stderr: '' };

let server: ServerProcess;
beforeAll(async () => {
  server = await startServer();
  await server.increment('likes', 7);
});

/** Runs an export. `setUp` is JavaScript that runs in the same process first. */
function exportFrom(address: string, { format = 'csv', setUp = '' } = {}) {
  const preload = `--import=data:text/javascript,${encodeURIComponent(setUp)}`;
  const args = ['export', '--url', `http://${address}`, '--format', format];
  return run(process.execPath, [preload, 'bin/g-counter-server', ...args]);
}

const says = (status: string): Fate => [503, JSON.stringify({ status })];

/** Starts a proxy that gives each of the answers to one health check. Until then, it lists no counters. */
async function readyAfter(...answers: Fate[]): Promise<string> {
  const proxy = await Proxy.open(server.port, ({ path }) => {
    if (answers.length === 0) return 'whole';
    return path === '/health' ? (answers.shift() ?? 'whole') : [200, '{"counters":[],"next_cursor":null}'];
  });
  return proxy.address;
}

const withHealth = async (health: Fate, others: Fate = 'whole'): Promise<string> =>
  (await Proxy.open(server.port, ({ path }) => (path === '/health' ? health : others))).address;

/** Starts a server with one counter, on which `onHealth` handles the health checks. */
function fakeServer(onHealth: RequestListener): Promise<string> {
  const page = JSON.stringify({ counters: [{ key: 'likes', value: 7, nodes: { a: 7 } }], next_cursor: null });
  return listen(
    createServer((request, response) => {
      if (request.url?.endsWith('/health')) onHealth(request, response);
      else response.end(page);
    }),
  );
}

describe.each(['starting', 'joining'])('an export from a server that is %s', (status) => {
  test("during the server's start, an export waits without a message, and then has all counters", async () => {
    expect(await exportFrom(await readyAfter(says(status), says(status)))).toEqual(COMPLETE);
  });

  test("during the server's start, an export keeps waiting if the server stops responding, as during a restart", async () => {
    expect(await exportFrom(await readyAfter(says(status), 'no request', says('joining')))).toEqual(COMPLETE);
  });

  test("during the server's start, an export stops waiting if the disk fails", async () => {
    let checks = 0;
    const address = await fakeServer((_, response) => {
      response.writeHead(503).end(JSON.stringify({ status: checks++ === 0 ? status : 'read-only' }));
    });
    expect(await exportFrom(address)).toEqual(COMPLETE);
  });

  test("during the server's start, an export says on a terminal what it waits for, and then erases that line", async () => {
    const address = await readyAfter(says(status));
    expect(await exportFrom(address, { setUp: 'process.stderr.isTTY = true' })).toEqual({
      ...COMPLETE,
      stderr: `\r\x1b[Kexport: waiting while the server is ${status}\r\x1b[K`,
    });
  });

  test.each(['csv', 'json'])(
    'an export as %s fails with one line and no output if the server does not finish starting in time',
    async (format) => {
      const setUp = 'const now = performance.now.bind(performance); performance.now = () => 1000 * now()';
      expect(await exportFrom(await withHealth(says(status)), { format, setUp })).toEqual({
        status: 1,
        stdout: '',
        stderr: expect.stringMatching(`^g-counter-server: \\S+ has not finished ${status} after 60 s.*\n$`),
      });
    },
  );

  test("during the server's start, an export waits for one minute, with a backoff", async () => {
    let nowMs = 0;
    let waits = 0;
    const clock: Clock = {
      nowMs: () => nowMs,
      after(delayMs, task) {
        nowMs += delayMs;
        return systemClock.after(0, task);
      },
    };
    const url = new URL(`http://${await withHealth(says(status))}`);
    const remote = new RemoteServer({ url, token: undefined, clock, random: systemRandom });
    await expect(remote.untilStarted(() => void waits++)).rejects.toThrow(`has not finished ${status}`);
    expect(nowMs).toBeGreaterThanOrEqual(58_000);
    expect(nowMs).toBeLessThanOrEqual(60_000);
    expect(waits).toBeLessThan(200);
  });
});

test('an export from a removed server fails at once without output, and names /backup', async () => {
  const staying = await deaf('a');
  const removed = await deaf('b', '--peers', addressOf(staying));
  await together([staying, removed]);
  await removed.increment('likes', 7);
  await staying.post('/remove-peer', { id: addressOf(removed) });
  await eventually(async () => expect(JSON.parse((await removed.get('/health')).body).status).toBe('out'));
  expect(await exportFrom(addressOf(removed))).toEqual({
    status: 1,
    stdout: '',
    stderr: expect.stringMatching(/^g-counter-server: .*no longer part of its cluster.*GET \/backup.*\n$/),
  });
});

describe('an export without a usable answer from /health', () => {
  test.each<[string, Fate]>([
    ['reports a failed disk', says('read-only')],
    ['reports that etcd is full', says('etcd-full')],
    ['is hidden by a proxy', [404, '<p>Not found']],
    ['gets an error page with status 503', [503, '<p>Sorry']],
    ['gets JSON without a status', [503, 'null']],
    ['belongs to another service', [200, '{"status":"starting"}']],
    ['loses its connection', 'no request'],
  ])('an export is complete and silent if /health %s', async (_, fate) => {
    expect(await exportFrom(await withHealth(fate))).toEqual(COMPLETE);
  });

  test('an export is complete and silent if /health gets no response', async () => {
    expect(await exportFrom(await fakeServer(() => {}))).toEqual(COMPLETE);
  });

  test('an export is complete and silent if /health is answered by a proxy that then drops the connection without notice', async () => {
    const address = await fakeServer(({ socket }, response) => {
      response.end('{"status":"ok"}');
      socket.prependListener('data', () => socket.destroy());
    });
    expect(await exportFrom(address)).toEqual(COMPLETE);
  });
});

test('an export asks for /health below the path of its URL', async () => {
  const paths: unknown[] = [];
  const address = await fakeServer(({ url }, response) => {
    paths.push(url);
    response.end('{"status":"ok"}');
  });
  expect([await exportFrom(`${address}/count/`), paths]).toEqual([COMPLETE, ['/count/health']]);
});

test('an export from a wrong URL fails without retries, even if something answers /health there', async () => {
  for (const address of [await nobody(), await withHealth([200, 'fine'], 'no request')]) {
    expect(await exportFrom(address)).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('check --url, and that the server is running'),
    });
  }
});
