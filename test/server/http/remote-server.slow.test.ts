/** Tests how `RemoteServer.merge` treats refusals and temporary failures. Its pauses take no real time. */
import { createServer } from 'node:http';
import { describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import { systemClock, systemRandom } from '../../../src/common/runtime/system.ts';
import type { CounterParts } from '../../../src/server/http/merge-queue.ts';
import { RemoteServer } from '../../../src/server/http/remote-server.ts';
import { type Asked, type Fate, listen, Proxy } from '../../support/http/proxy.ts';
import { startServer } from '../../support/process/server-process.ts';
import { range } from '../../support/store/long-log.ts';

const posts = (length: number): CounterParts[] =>
  range(0, length).map((n) => [`posts/${n}`, new Map([['old~1', n + 1]])]);

function clientOf(address: string) {
  let nowMs = 0;
  const clock: Clock = {
    nowMs: () => nowMs,
    after(delayMs, task) {
      nowMs += delayMs;
      return systemClock.after(0, task);
    },
  };
  const url = new URL(`http://${address}`);
  const remote = new RemoteServer({ url, token: undefined, clock, random: systemRandom });
  /** Resolves with the sum of the progress, and with the message of the error if there is one. */
  async function merge(counters: readonly CounterParts[]): Promise<{ done: number; error?: string }> {
    let done = 0;
    try {
      for await (const merged of remote.merge(counters)) done += merged;
      return { done };
    } catch (error) {
      return { done, error: String(error) };
    }
  }
  return { merge, clock };
}

/** Starts a server behind a proxy. `stored` resolves with the totals that the server has, by key. */
async function behindProxy(fate: (asked: Asked) => Fate) {
  const server = await startServer();
  const proxy = await Proxy.open(server.port, fate);
  async function stored() {
    const url = new URL(`http://127.0.0.1:${server.port}`);
    const direct = new RemoteServer({ url, token: undefined, clock: systemClock, random: systemRandom });
    const found = new Map<string, unknown>();
    for await (const page of direct.list('')) for (const { key, nodes } of page) found.set(key, nodes);
    return found;
  }
  return { ...clientOf(proxy.address), stored };
}

describe('a merge that is refused', () => {
  test.each([
    [413, 16_384, 2],
    [403, 8192, 3],
    [400, 1024, 6],
  ])(
    'passes a proxy that answers %i above %i bytes after %i refusals, and never sends a refused size again',
    async (status, limit, refusals) => {
      const sizes: number[] = [];
      const { merge, stored } = await behindProxy(({ body }) => {
        sizes.push(body.length);
        return body.length > limit ? [status, 'too large'] : 'whole';
      });
      expect(await merge(posts(3000))).toEqual({ done: 3000 });
      expect(await stored()).toEqual(new Map(posts(3000)));
      const refused = sizes.filter((size) => size > limit);
      expect([refused.length, sizes.slice(0, refusals)]).toEqual([refusals, refused]);
      expect(refused).toEqual([...new Set(refused)].toSorted((a, b) => b - a));
    },
  );

  test('sends a counter alone if it is larger than half of a refused batch', async () => {
    const wide: CounterParts = ['wide', new Map(range(0, 75).map((n) => [`${'n'.repeat(90)}${n}`, 1]))];
    const counters = [...posts(200), wide, ['last', new Map([['old~1', 1]])] as const];
    const { merge, stored } = await behindProxy(({ body }) => (body.length > 8192 ? [413, ''] : 'whole'));
    expect(await merge(counters)).toEqual({ done: 202 });
    expect(await stored()).toEqual(new Map(counters));
  });

  test.each([
    [403, '<h1>Blocked</h1>'],
    [403, '{"error":{"code":"Forbidden","message":"blocked by a rule"}}'],
    [413, ''],
  ])(
    'names the counter to which a proxy answers %i %j, does not blame the token, and has merged the counters before it',
    async (status, page) => {
      const { merge, stored } = await behindProxy(({ body }) =>
        body.includes('"posts/1234"') ? [status, page] : 'whole',
      );
      const { done, error } = await merge(posts(2000));
      expect(error).toMatch(/the counter "posts\/1234": .* a proxy or a firewall/);
      expect(error).not.toContain('token');
      expect([done, await stored()]).toEqual([1234, new Map(posts(1234))]);
    },
  );

  test.each([401, 404, 500])('stops at once at status %i, and blames no counter', async (status) => {
    let requests = 0;
    const { merge } = await behindProxy(() => (++requests === 1 ? 'whole' : [status, '']));
    const { done, error } = await merge(posts(2500));
    expect([done, requests, error]).toEqual([
      1000,
      2,
      expect.stringMatching(`^Error: \\S+ answers ${status}`),
    ]);
  });

  test.each(['/counters/merge', '/counter/merge/bound'])(
    'fails if another program answers %s with 200',
    async (route) => {
      const { merge } = await behindProxy(({ path }) => (path === route ? [200, '{}'] : 'whole'));
      const { error } = await merge([...posts(1), ['bound', new Map([['', 5]])]]);
      expect(error).toContain('is not a g-counter-server');
    },
  );
});

describe('a merge that has to wait', () => {
  test('finishes if each request gets 429 for over a minute', async () => {
    let requests = 0;
    const { merge, stored, clock } = await behindProxy(() => (++requests % 80 === 0 ? 'whole' : [429, '']));
    expect(await merge(posts(1500))).toEqual({ done: 1500 });
    expect(clock.nowMs()).toBeGreaterThan(2 * 60_000);
    expect(await stored()).toEqual(new Map(posts(1500)));
  });

  test.each([
    [429, '20', 31, 600_000],
    [429, '3600', 1, 0],
    [503, '20', 4, 60_000],
  ])(
    'at status %i with Retry-After %s, gives up after %i attempts and %i ms',
    async (status, seconds, attempts, ms) => {
      let requests = 0;
      const server = createServer((_, response) => {
        requests++;
        response.writeHead(status, { 'retry-after': seconds }).end();
      });
      const { merge, clock } = clientOf(await listen(server));
      expect(await merge(posts(3))).toEqual({ done: 0, error: expect.stringContaining(`answers ${status}`) });
      expect([requests, clock.nowMs()]).toEqual([attempts, ms]);
    },
  );
});
