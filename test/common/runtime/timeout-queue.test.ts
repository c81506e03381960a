import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Clock, Timer } from '../../../src/common/runtime/clock.ts';
import { TimeoutQueue } from '../../../src/common/runtime/timeout-queue.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

/** The timeout is not a whole number, so that no item expires at exactly the time at which a test checks the queue. */
const TIMEOUT_MS = 10.5;

/** A virtual clock that counts its pending timers. */
class CountingClock implements Clock {
  readonly #clock = new VirtualClock();
  readonly #set = new Set<symbol>();
  mostSet = 0;

  get timersSet(): number {
    return this.#set.size;
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  after(delayMs: number, task: () => void): Timer {
    const id = Symbol('timer');
    this.#set.add(id);
    this.mostSet = Math.max(this.mostSet, this.#set.size);
    const timer = this.#clock.after(delayMs, () => {
      this.#set.delete(id);
      task();
    });
    return {
      cancel: () => {
        this.#set.delete(id);
        timer.cancel();
      },
    };
  }

  async advance(durationMs: number): Promise<void> {
    await this.#clock.run(new Promise<void>((resolve) => this.#clock.after(durationMs, resolve)));
  }
}

/** Creates a queue that records which items have expired, and when. */
function observed<T>(onTimeout: (item: T) => void = () => {}) {
  const clock = new CountingClock();
  const expired: [item: T, atMs: number][] = [];
  const queue = new TimeoutQueue<T>(clock, TIMEOUT_MS, (item) => {
    expired.push([item, clock.nowMs()]);
    onTimeout(item);
  });
  return { clock, queue, expired };
}

test('each item expires once, in order, exactly the timeout after it was added', async () => {
  const { clock, queue, expired } = observed<string>();
  queue.add('first');
  queue.add('second');
  await clock.advance(3);
  queue.add('third');
  await clock.advance(100);
  queue.add('fourth');
  await clock.advance(100);
  expect(expired).toEqual([
    ['first', TIMEOUT_MS],
    ['second', TIMEOUT_MS],
    ['third', 3 + TIMEOUT_MS],
    ['fourth', 103 + TIMEOUT_MS],
  ]);
});

test('an item that is deleted before its timeout does not expire, and the other items still do', async () => {
  const { clock, queue, expired } = observed<string>();
  queue.add('kept');
  await clock.advance(1);
  const taken = queue.add('taken');
  await clock.advance(1);
  queue.add('kept too');
  expect(queue.get(taken)).toBe('taken');
  expect(queue.delete(taken)).toBe(true);
  expect(queue.get(taken)).toBeUndefined();
  for (const ticket of [taken, -1, 3, 2 ** 52]) expect(queue.delete(ticket)).toBe(false);
  await clock.advance(100);
  expect(expired).toEqual([
    ['kept', TIMEOUT_MS],
    ['kept too', 2 + TIMEOUT_MS],
  ]);
});

test('an item that has expired is removed from the queue', async () => {
  const { clock, queue, expired } = observed<string>();
  const ticket = queue.add('item');
  expect([queue.size, queue.has(ticket)]).toEqual([1, true]);
  await clock.advance(100);
  expect([queue.size, queue.has(ticket)]).toEqual([0, false]);
  expect(queue.delete(ticket)).toBe(false);
  expect(expired).toHaveLength(1);
});

test('the queue uses a single timer for any number of items', async () => {
  const { clock, queue, expired } = observed<number>();
  for (let item = 0; item < 100; item++) {
    queue.add(item);
    await clock.advance(1);
  }
  expect(clock.timersSet).toBe(1);
  await clock.advance(100);
  expect(expired).toHaveLength(100);
  expect(clock.timersSet).toBe(0);
  // The timer with which this test waits is not included in the count.
  expect(clock.mostSet).toBe(1);
});

test('drain returns the remaining items, oldest first, and none of them expires afterwards', async () => {
  const { clock, queue, expired } = observed<string>();
  const tickets: number[] = [];
  for (const item of ['first', 'second', 'third']) {
    tickets.push(queue.add(item));
    await clock.advance(1);
  }
  queue.delete(tickets[1] ?? NaN);
  expect(queue.drain()).toEqual(['first', 'third']);
  expect(queue.drain()).toEqual([]);
  expect([queue.size, clock.timersSet]).toEqual([0, 0]);
  await clock.advance(100);
  expect(expired).toEqual([]);
});

test('an item that is added after drain expires normally', async () => {
  const { clock, queue, expired } = observed<string>();
  queue.add('drained');
  queue.drain();
  await clock.advance(5);
  queue.add('new');
  await clock.advance(100);
  expect(expired).toEqual([['new', 5 + TIMEOUT_MS]]);
});

test('an item that is added from the timeout callback gets the full timeout', async () => {
  const { clock, queue, expired } = observed<string>((item) => {
    if (item === 'first') queue.add('from within');
  });
  queue.add('first');
  await clock.advance(4);
  queue.add('second');
  await clock.advance(100);
  expect(expired).toEqual([
    ['first', TIMEOUT_MS],
    ['second', 4 + TIMEOUT_MS],
    ['from within', 2 * TIMEOUT_MS],
  ]);
});

test('if the timeout callback drains the queue, no other item expires', async () => {
  const { clock, queue, expired } = observed<string>(() => queue.drain());
  queue.add('first');
  queue.add('second');
  await clock.advance(1);
  queue.add('third');
  await clock.advance(100);
  expect(expired).toEqual([['first', TIMEOUT_MS]]);
  expect([queue.size, clock.timersSet]).toEqual([0, 0]);
});

type Step = {
  readonly kind: 'add' | 'delete' | 'drain' | 'wait';
  readonly item: number;
  readonly ms: number;
};

const step: fc.Arbitrary<Step> = fc.record({
  kind: fc.constantFrom('add', 'add', 'add', 'delete', 'delete', 'drain', 'wait', 'wait', 'wait'),
  item: fc.nat(20),
  ms: fc.nat(15),
});

/** The reference model of the queue: a plain list, which is scanned in full for every operation. */
class ObviousQueue {
  readonly expired: [item: number, atMs: number][] = [];
  #items: [item: number, dueMs: number][] = [];

  get items(): number[] {
    return this.#items.map(([item]) => item);
  }

  add(item: number, nowMs: number): number {
    this.#items.push([item, nowMs + TIMEOUT_MS]);
    return item;
  }

  delete(item: number): boolean {
    const present = this.items.includes(item);
    this.#items = this.#items.filter(([other]) => other !== item);
    return present;
  }

  drain(): number[] {
    const { items } = this;
    this.#items = [];
    return items;
  }

  expire(nowMs: number): void {
    this.expired.push(...this.#items.filter(([, dueMs]) => dueMs <= nowMs));
    this.#items = this.#items.filter(([, dueMs]) => dueMs > nowMs);
  }
}

test('the queue behaves like a plain list of deadlines for any sequence of adds, deletes, drains and waits', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
      const { clock, queue, expired } = observed<number>();
      const twin = new ObviousQueue();
      // Items are numbered in the same way as tickets, so each item equals its ticket.
      let fresh = 0;
      const answersTo = async ({ kind, item, ms }: Step): Promise<readonly [unknown, unknown]> => {
        switch (kind) {
          case 'add':
            return [queue.add(fresh), twin.add(fresh++, clock.nowMs())];
          case 'delete':
            return [queue.delete(item), twin.delete(item)];
          case 'drain':
            return [queue.drain(), twin.drain()];
          case 'wait':
            return [await clock.advance(ms), twin.expire(clock.nowMs())];
        }
      };
      for (const next of steps) {
        const [answer, expected] = await answersTo(next);
        expect(answer).toEqual(expected);
        expect(expired).toEqual(twin.expired);
        expect([...steps.keys()].filter((item) => queue.has(item))).toEqual(twin.items);
        expect(queue.size).toBe(twin.items.length);
      }
      expect(clock.mostSet).toBeLessThanOrEqual(1);
    }),
  );
});

test('adding an item from the timeout callback does not start a second timer', async () => {
  const { clock, queue } = observed<number>((item) => queue.add(item + 1));
  queue.add(0);
  await clock.advance(10 * TIMEOUT_MS + 1);
  expect([queue.size, clock.timersSet]).toEqual([1, 1]);
});

test.each([0.5, NaN, 2 ** 32, -4])(
  'get and delete find nothing for the invalid ticket %d, although it maps to the slot of an existing item',
  (ticket) => {
    const queue = new TimeoutQueue<string>(new VirtualClock(), TIMEOUT_MS, () => {});
    queue.add('first');
    expect([queue.get(ticket), queue.delete(ticket), queue.size]).toEqual([undefined, false, 1]);
  },
);
