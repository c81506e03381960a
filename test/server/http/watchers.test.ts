/** Tests the limits on memory and work in `Watchers`, in virtual time, including clients that do not read. */
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { beforeEach, expect, test } from 'vitest';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import { Watchers } from '../../../src/server/http/watchers.ts';
import { Counters } from '../../../src/server/store/counters.ts';
import { changesAfter } from '../../../src/server/store/named-counter.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

let clock: VirtualClock;
let counters: Counters;
let watchers: Watchers;
/** The number of times that `Watchers` has asked the store for changes. */
let made: number;
/** How long each of those calls takes, in milliseconds. */
let makingMs: number;
/** The number of timers that `Watchers` has set, each of which lets other work run. */
let pauses: number;
beforeEach(() => {
  clock = new VirtualClock();
  counters = new Counters();
  [made, makingMs, pauses] = [0, 0, 0];
  let workedMs = 0;
  const workingClock: Clock = {
    nowMs: () => clock.nowMs() + workedMs,
    after(delayMs, task) {
      pauses++;
      return clock.after(delayMs, task);
    },
  };
  work = () => void (workedMs += makingMs);
  watchers = new Watchers({ clock: workingClock, maxWatchers: 100, bootId: 'b00t' });
});
/** Advances the clock of `Watchers` by `makingMs`. */
let work: () => void;

const pass = (ms: number): Promise<void> =>
  clock.run(new Promise((resolve) => void clock.after(ms, resolve)));

/** Adds a watcher. Its response has no connection, so everything that is written stays in the response's buffer. */
async function watch(prefix = ''): Promise<ServerResponse> {
  const response = new ServerResponse(new IncomingMessage(new Socket()));
  const store = {
    changesAfter: async (position: number | undefined, wanted: string, limit: number) => {
      made++;
      work();
      return changesAfter('n', counters, position, wanted, limit);
    },
  };
  await watchers.add(store, {
    prefix,
    hasIds: true,
    lastEventId: undefined,
    begin: () => response.writeHead(200),
  });
  return response;
}

const change = (key: string, value: number): void =>
  counters.set(key, { own: value, suffix: 1, others: new Map(), lowerBound: 0, value });

test('the output that is buffered for a watcher that does not read is bounded', async () => {
  const slow = await watch();
  for (let round = 1; round <= 200; round++) {
    for (let key = 0; key < 1000; key++) change(`a key of some length ${key}`, round);
    await pass(100);
  }
  expect(slow.writableLength).toBeGreaterThan(0);
  expect(slow.writableLength).toBeLessThan(400_000);
});

test('a watcher that reads nothing for a minute is disconnected', async () => {
  const slow = await watch();
  for (let key = 0; key < 1000; key++) change(`a key of some length ${key}`, 1);
  await pass(50_000);
  expect(slow.destroyed).toBe(false);
  await pass(20_000);
  expect(slow.destroyed).toBe(true);
});

test('a watcher gets a heartbeat after about 15 seconds without changes', async () => {
  const idle = await watch('nothing');
  const before = idle.writableLength;
  await pass(14_000);
  expect(idle.writableLength).toBe(before);
  await pass(2000);
  expect(idle.writableLength).toBeGreaterThan(before);
});

/** A connection whose client reads everything. */
class Reader extends Socket {
  text = '';

  constructor() {
    const roomy = { allowHalfOpen: true, highWaterMark: 1e9 };
    super(roomy);
  }

  override _write(bytes: unknown, _: string, done: () => void): void {
    this.text += String(bytes);
    done();
  }

  override _writev(chunks: readonly { readonly chunk: unknown }[], done: () => void): void {
    for (const { chunk } of chunks) this.text += String(chunk);
    done();
  }
}

/** Reads everything that has been written to a response. */
function drain(response: ServerResponse): string {
  const reader = new Reader();
  response.assignSocket(reader);
  response.detachSocket(reader);
  return reader.text;
}

test('watchers with the same position and prefix share one query for changes', async () => {
  await Promise.all(Array.from({ length: 50 }, () => watch()));
  made = 0;
  change('k', 1);
  await pass(150);
  expect(made).toBe(1);
});

test('one tick encodes a limited amount of events for watchers at different positions, and later ticks serve the other watchers', async () => {
  for (let key = 0; key < 5000; key++) change(`a key of some length ${key}`, 1);
  const all = [];
  for (let i = 0; i < 40; i++) {
    change(`a key of some length ${i}`, 2 + i);
    all.push(await watch(i % 2 === 0 ? '' : 'a'));
    await pass(0);
  }
  for (let key = 0; key < 5000; key++) change(`a key of some length ${key}`, 100);
  made = 0;
  await pass(100);
  // The events for one watcher are about a quarter of a megabyte, and a tick encodes about one megabyte.
  expect(made).toBeLessThan(10);
  await pass(3000);
  for (const response of all) expect(drain(response)).toContain('"value":100');
});

test('one tick spends limited time, with pauses, on watchers whose prefixes match nothing, and later ticks reach the last watcher', async () => {
  const all: ServerResponse[] = [];
  for (let i = 0; i < 90; i++) all.push(await watch(`nothing ${i}`));
  await pass(150);
  change('k', 1);
  [made, makingMs, pauses] = [0, 1, 0];
  await pass(100);
  expect(made).toBeGreaterThan(20);
  expect(made).toBeLessThan(40);
  // There is a pause after every third query, and a timer for the next tick.
  expect(pauses).toBeGreaterThanOrEqual(Math.floor(made / 3));
  change('nothing 89', 1);
  await pass(1000);
  expect(drain(all.at(-1) ?? (await watch()))).toContain('"key":"nothing 89"');
});

test('a change is encoded only once, even for watchers with different prefixes', async () => {
  let encoded = 0;
  class Totals extends Map<string, number> {
    override [Symbol.iterator](): MapIterator<[string, number]> {
      encoded++;
      return super[Symbol.iterator]();
    }
  }
  const all = await Promise.all(['', 'k', 'ke'].map((prefix) => watch(prefix)));
  // A counter with a lower bound keeps the Map that it was given, so `Totals` can count the iterations.
  counters.set('key', { own: 1, suffix: 1, others: new Totals([['other', 1]]), lowerBound: 1, value: 2 });
  encoded = 0;
  await pass(150);
  for (const response of all) expect(drain(response)).toContain('"value":2');
  expect(encoded).toBe(1);
});

test('a watcher that was too slow to be served for five seconds gets a reset event instead of the changes that it missed', async () => {
  const slow = await watch();
  for (let round = 1; round <= 80; round++) {
    for (let key = 0; key < 1000; key++) change(`a key of some length ${key}`, round);
    await pass(100);
  }
  expect(slow.writableNeedDrain).toBe(true);
  drain(slow);
  change('k', 1);
  await pass(200);
  const told = drain(slow);
  expect(told).toContain('event: reset');
  expect(told).not.toContain('"key":"k"');
});

test('a stream gets no event after the stop has ended it, even if the store answers only then', async () => {
  const response = new ServerResponse(new IncomingMessage(new Socket()));
  const errors: unknown[] = [];
  response.on('error', (error) => errors.push(error));
  const store = {
    changesAfter: async (position: number | undefined, prefix: string, limit: number) => {
      if (response.headersSent) watchers.close();
      return changesAfter('n', counters, position, prefix, limit);
    },
  };
  await watchers.add(store, {
    prefix: '',
    hasIds: true,
    lastEventId: undefined,
    begin: () => response.writeHead(200),
  });
  change('k', 1);
  await pass(200);
  await new Promise((resolve) => setImmediate(resolve));
  expect({ isEnded: response.writableEnded, errors }).toEqual({ isEnded: true, errors: [] });
});

test('clients that still wait for the store count towards the limit on watchers', async () => {
  const results = await Promise.allSettled(Array.from({ length: 101 }, () => watch()));
  expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(100);
});
