/** Tests how `Turns` shares the event loop between costly requests, new connections and established connections. */
import { afterEach, describe, expect, test } from 'vitest';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { Turns } from '../../../src/server/http/turns.ts';
import { Connection, requestText } from '../../support/http/connection.ts';
import { eventually } from '../../support/eventually.ts';
import { openHttpServer, openStore } from '../../support/http/http-server.ts';
import { TRANSPORTS, openSocket, reset, tlsFor } from '../../support/http/transport.ts';

const closing: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0)) await close();
});

test('one costly request runs in each turn of the event loop, in the order of arrival', async () => {
  const turns: (() => void)[] = [];
  const granted: number[] = [];
  const shared = new Turns(new VirtualClock(), (task) => turns.push(task));
  for (const n of [1, 2, 3]) void shared.next().then(() => granted.push(n));
  await Promise.resolve();
  expect(granted).toEqual([1]);
  for (const expected of [
    [1, 2],
    [1, 2, 3],
    [1, 2, 3],
  ]) {
    turns.shift()?.();
    await Promise.resolve();
    expect(granted).toEqual(expected);
  }
  expect(turns).toEqual([]);
  await shared.next();
});

const resultOf = (length: number) => Promise.resolve(Array.from({ length }, () => ({ nodeCount: 1 })));

/**
 * Lets results with these numbers of counters arrive together, while a new costly request waits. Resolves with what runs
 * in each turn: the index of a result, or `new`.
 */
async function turnsOf(sizes: readonly number[]) {
  const tasks: (() => void)[] = [];
  const granted: (number | 'new')[] = [];
  const shared = new Turns(new VirtualClock(), (task) => tasks.push(task));
  await shared.next();
  void shared.next().then(() => granted.push('new'));
  for (const [index, size] of sizes.entries())
    void shared.resume(resultOf(size)).then(() => granted.push(index));
  const turns = [];
  while (tasks.length > 0) {
    await new Promise(setImmediate);
    turns.push(new Set(granted.splice(0)));
    tasks.shift()?.();
  }
  return turns;
}

describe('results of costly requests that arrive together', () => {
  test.each([10, 100, 1000])(
    'are spread over turns of the event loop, so that each turn handles 10,000 counters, if each result has %i counters',
    async (size) => {
      const inTurn = 10_000 / size;
      const turns = await turnsOf(Array(2 * inTurn + 1).fill(size));
      expect(turns.map((turn) => turn.size)).toEqual([inTurn, inTurn, 2]);
    },
  );

  test('are resumed in the order of arrival, even if one of them alone is above the limit', async () => {
    const turns = await turnsOf([9999, 50_000, 50_000, 0, 1]);
    expect(turns).toEqual([new Set([0, 1]), new Set([2]), new Set([3, 4, 'new'])]);
  });

  test('hold back a new costly request only while one of them still waits', async () => {
    const turns = await turnsOf([10_000, 10_000, 100]);
    expect(turns).toEqual([new Set([0]), new Set([1]), new Set([2, 'new'])]);
  });

  test('are all resumed, even if the server has nothing else to do', async () => {
    const shared = new Turns(new VirtualClock(), setImmediate);
    const results = [1, 2, 3].map(() => shared.resume(resultOf(10_000)));
    expect(await Promise.all(results)).toHaveLength(3);
  });
});

/**
 * Simulates clients that send their next request as soon as they have a response. The server's clock only advances
 * while it works on a request.
 */
class Load {
  nowMs = 0;
  readonly #tasks: (() => void)[] = [];
  readonly #turns = new Turns({ ...systemClock, nowMs: () => this.nowMs }, (task) => this.#tasks.push(task));

  /**
   * Starts a client. `onServed` is called for each request, and returns whether the client's next request uses a new
   * connection.
   */
  client(isFirst: boolean, durationMs: number, onServed: (wasFirst: boolean) => boolean): void {
    const served = this.#turns.run(isFirst, () => {
      this.nowMs += durationMs;
      return onServed(isFirst);
    });
    // The next request arrives in the next turn.
    void Promise.resolve(served).then((isNextFirst) =>
      this.#tasks.unshift(() => this.client(isNextFirst, durationMs, onServed)),
    );
  }

  async runUntil(endMs: number): Promise<void> {
    while (this.nowMs < endMs) {
      await new Promise(setImmediate);
      for (const task of this.#tasks.splice(0)) task();
    }
  }
}

test("established connections get most of the server's time, even while hundreds of clients without keep-alive compete", async () => {
  const load = new Load();
  const served = { views: 0, batches: 0 };
  const count = (kind: keyof typeof served) => () => {
    served[kind]++;
    return kind === 'views';
  };
  for (let n = 0; n < 200; n++) load.client(true, 0.1, count('views'));
  for (let n = 0; n < 8; n++) load.client(false, 3, count('batches'));
  await load.runUntil(1000);
  expect(served.batches * 3).toBeGreaterThan(750);
  expect(served.views).toBeGreaterThan(500);
});

test('clients without keep-alive are still served regularly while established connections send slow batches', async () => {
  const load = new Load();
  let views = 0;
  const view = (): boolean => {
    views++;
    return true;
  };
  for (let n = 0; n < 32; n++) load.client(true, 0.1, view);
  for (let n = 0; n < 8; n++) load.client(false, 10, () => false);
  await load.runUntil(1000);
  expect(views).toBeGreaterThan(32 * 6);
});

test('when thousands of clients reconnect, each gets its first response within a second', async () => {
  const load = new Load();
  let answered = 0;
  const count = (wasFirst: boolean): boolean => {
    if (wasFirst) answered++;
    return false;
  };
  for (let n = 0; n < 2000; n++) load.client(true, 0.2, count);
  await load.runUntil(1000);
  expect(answered).toBe(2000);
});

test('an idle server runs the first request of one new connection in each turn of the event loop, without a timer', async () => {
  const tasks: (() => void)[] = [];
  const turns = new Turns(new VirtualClock(), (task) => tasks.push(task));
  const served: number[] = [];
  for (const n of [1, 2, 3]) void turns.run(true, () => served.push(n));
  for (const expected of [[1], [1, 2], [1, 2, 3], [1, 2, 3]]) {
    tasks.shift()?.();
    expect(served).toEqual(expected);
  }
  expect(tasks).toEqual([]);
});

describe.each(TRANSPORTS)('over %s', (transport) => {
  test.each([
    ['lists', '/counters'],
    ['metrics', '/metrics'],
    ['event streams', '/counters/watch'],
  ])(
    'while costly requests for %s wait for their turn, increments are answered, and the request of a client that resets its connection is skipped',
    async (_, path) => {
      const turns: (() => void)[] = [];
      const answered: string[] = [];
      const [{ server, port }, store] = await Promise.all([
        openHttpServer(
          {},
          {
            maxConnections: 6,
            tls: tlsFor(transport),
            // The clock stands still, so requests never use up a time slice.
            clock: { ...systemClock, nowMs: () => 0 },
            afterThisTurn: (task) => turns.push(task),
            onRequest: (_method, asked) => answered.push(asked),
          },
        ),
        openStore(),
      ]);
      server.serve({ store, cluster: undefined, state: 'serving' });
      const open = async (): Promise<Connection> => {
        const connection = await Connection.open({ port, transport });
        closing.unshift(() => connection.close());
        return connection;
      };
      closing.push(
        () => server.close(),
        () => store.close(),
      );
      const made = (): number => answered.filter((asked) => asked === path).length;
      const honest = await open();
      // The first request of a connection waits for the end of a turn, which this test controls.
      await honest.ask(requestText('GET', '/'));
      const waiting = await Promise.all(Array.from({ length: 4 }, open));
      for (const each of waiting) void each.ask(requestText('GET', path)).catch(() => {});
      await eventually(() => expect(made()).toBe(1));
      const gone = openSocket({ port, transport });
      await new Promise((resolve) => gone.write(requestText('GET', path), resolve));
      for (const value of [1, 2, 3]) {
        const { body } = await honest.ask(requestText('POST', '/counter/incr/k'));
        expect(body).toContain(`"new_value":${value}}`);
      }
      expect(made()).toBe(1);
      reset(gone);
      // The server is at its connection limit, so it accepts a new connection only after it has noticed the reset.
      const health = requestText('GET', '/health');
      await eventually(async () => expect((await (await open()).ask(health)).status).toBe(200));
      while (turns.length > 0) {
        turns.shift()?.();
        await honest.ask(health);
      }
      expect(made()).toBe(4);
    },
  );
});

test('when too many writes are waiting, further writes get 429 and are not counted, while reads and health checks are answered', async () => {
  const [{ server, port }, store] = await Promise.all([
    openHttpServer({}, { maxConnections: 300 }),
    openStore(),
  ]);
  // Simulate a slow disk: increments wait until the test calls `release`.
  let release = (): void => {};
  const released = new Promise<void>((resolve) => (release = resolve));
  const increment = store.increment.bind(store);
  store.increment = (...asked) => released.then(() => increment(...asked));
  server.serve({ store, cluster: undefined, state: 'serving' });
  const all = await Promise.all(Array.from({ length: 200 }, () => Connection.open(port)));
  const other = await Connection.open(port);
  closing.push(
    () => [other, ...all].map((each) => each.close()),
    () => server.close(),
    () => store.close(),
  );
  const batch = requestText('POST', '/counters/incr', {}, '{"increments":[{"key":"k"}]}'.padEnd(65_000));
  const answers = all.map((each) => each.ask(batch));
  expect(await Promise.race(answers)).toMatchObject({ status: 429 });
  for (const path of ['/', '/health', '/counter/k']) {
    expect((await other.ask(requestText('GET', path))).status).toBe(200);
  }
  release();
  const statuses = (await Promise.all(answers)).map(({ status }) => status);
  const acknowledged = statuses.filter((status) => status === 200).length;
  expect(new Set(statuses)).toEqual(new Set([200, 429]));
  expect(acknowledged).toBeGreaterThanOrEqual(128);
  expect((await store.read('k')).value).toBe(acknowledged);
  expect((await other.ask(batch)).status).toBe(200);
});
