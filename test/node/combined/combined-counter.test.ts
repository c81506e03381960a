import { describe, expect, test } from 'vitest';
import { CombinedCounter } from '../../../src/node/combined/combined-counter.ts';
import { RequestError } from '../../../src/node/requests.ts';
import type { KeyValueStore } from '../../../src/node/seq-kv-client.ts';
import { MAX_GATHER_MS } from '../../../src/node/counter.ts';
import { gTotal } from '../../../src/common/crdt/g-counter.ts';
import { isObject } from '../../../src/common/runtime/json.ts';
import { silent } from '../../../src/common/runtime/log.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { DistantStore } from '../counter/distant-store.ts';
import type { Counter } from '../../../src/node/message-loop.ts';

const DEADLINE_MS = 4000;
const ROUND_TRIP_MS = 50;

/** Nodes that are as far from each other as from the store. */
function setUp(nodeIds = ['n0', 'n1', 'n2']) {
  const clock = new VirtualClock();
  const store = new DistantStore(clock);
  store.roundTripMs = ROUND_TRIP_MS;
  const random = streams(1);
  /** What a node does with the requests of others. */
  const reachable = new Set(nodeIds);
  /** How much longer than the others a node waits for the store. */
  const extraMs = new Map<string, number>();
  const storeOf = (nodeId: string): KeyValueStore => {
    const late = <T>(reply: Promise<T>): Promise<T> =>
      reply.then(async (value) => {
        await pass(extraMs.get(nodeId) ?? 0);
        return value;
      });
    return {
      read: (key) => late(store.read(key)),
      write: (key, value) => late(store.write(key, value)),
      compareAndSwap: (key, from, to, create) => late(store.compareAndSwap(key, from, to, create)),
    };
  };
  const start = (nodeId: string): CombinedCounter<number> =>
    new CombinedCounter({
      arithmetic: gTotal,
      store: storeOf(nodeId),
      nodeId,
      nodeIds,
      deadlineMs: DEADLINE_MS,
      retryMs: 1000,
      clock,
      random: random(`${nodeId} ${store.requests.length}`),
      log: silent,
      ask: async (other, claims, isRead) => {
        store.requests.push(`${nodeId} asks ${other}`);
        await pass(ROUND_TRIP_MS / 3);
        if (!reachable.has(nodeId) || !reachable.has(other)) return new Promise(() => {});
        const combined = await counterOf(other).combine(claims, isRead);
        await pass(ROUND_TRIP_MS / 3);
        return combined;
      },
    });
  const counters = new Map(nodeIds.map((nodeId) => [nodeId, start(nodeId)]));
  const counterOf = (nodeId: string): CombinedCounter<number> => counters.get(nodeId) ?? start(nodeId);
  const pass = (durationMs: number): Promise<void> =>
    new Promise((resolve) => void clock.after(durationMs, resolve));
  /** Runs `work` and resolves with the requests that were sent meanwhile, without values. */
  const requestsDuring = async (work: () => Promise<unknown>): Promise<string[]> => {
    store.requests.length = 0;
    await clock.run(work());
    return store.requests.map((request) => request.replace(/^(cas \S+|write \S+).*/, '$1'));
  };
  return {
    clock,
    store,
    reachable,
    extraMs,
    pass,
    requestsDuring,
    first: counterOf('n0'),
    second: counterOf('n1'),
    third: counterOf('n2'),
    others: nodeIds.slice(3).map((nodeId) => counterOf(nodeId)),
    restart: (nodeId: string) => {
      const counter = start(nodeId);
      counters.set(nodeId, counter);
      return counter;
    },
  };
}

const errorKind = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => 'no error',
    (error: unknown) => (error instanceof RequestError ? error.kind : error),
  );

describe('cost', () => {
  test('an operation of the first node is one swap', async () => {
    const { first, requestsDuring } = setUp();
    expect(await requestsDuring(() => first.add(1))).toEqual(['cas totals']);
    expect(await requestsDuring(() => first.read())).toEqual(['cas totals']);
  });

  test('an operation of another node is a request to the first, and a swap there', async () => {
    const { second, third, requestsDuring } = setUp();
    expect(await requestsDuring(() => second.add(1))).toEqual(['n1 asks n0', 'cas totals']);
    expect(await requestsDuring(() => third.read())).toEqual(['n2 asks n0', 'cas totals']);
  });

  test('an add of 0 sends no request', async () => {
    const { first, requestsDuring } = setUp();
    expect(await requestsDuring(() => first.add(0))).toEqual([]);
  });

  test('what many nodes ask while a swap is in flight shares the next one', async () => {
    const { first, second, third, requestsDuring } = setUp();
    const work = (): Promise<unknown> =>
      Promise.all([first.add(1), first.add(2), first.read(), second.add(3), third.add(4), third.read()]);
    const requests = await requestsDuring(work);
    expect(requests.filter((request) => request === 'cas totals')).toHaveLength(2);
    expect(await requestsDuring(() => first.read())).toEqual(['cas totals']);
  });
});

describe('without a combiner', () => {
  test('a node that is cut off counts by itself, and all is counted', async () => {
    const { clock, first, third, reachable, requestsDuring } = setUp();
    await clock.run(Promise.all([first.add(1), third.add(10)]));
    reachable.delete('n2');
    await clock.run(third.add(100));
    expect(await clock.run(first.read())).toBe(111);
    // The first has swapped meanwhile, so a read writes and reads.
    expect(await requestsDuring(() => third.read())).toEqual(['write barrier-n2', 'read totals']);
    expect(await clock.run(third.read())).toBe(111);
  });

  test('a combiner that answers again is asked again', async () => {
    const { clock, third, reachable, pass, requestsDuring } = setUp();
    reachable.delete('n2');
    await clock.run(third.add(1));
    reachable.add('n2');
    await clock.run(pass(5000));
    await clock.run(third.add(1));
    await clock.run(pass(5000));
    expect(await requestsDuring(() => third.add(1))).toEqual(['n2 asks n0', 'cas totals']);
  });

  test('a node that others get ahead of twice asks all combiners again', async () => {
    const { clock, store, first, third, reachable, requestsDuring } = setUp();
    await clock.run(first.add(1));
    reachable.delete('n2');
    await clock.run(third.add(10));
    reachable.add('n2');
    let refusals = 0;
    store.behave = (request) => {
      if (request.startsWith('cas totals ') && refusals++ < 2) {
        void store.values.read('totals').then((found) => {
          if (isObject(found))
            void store.values.write('totals', { ...found, version: Number(found['version']) + 1 });
        });
      }
      return 'answer';
    };
    const requests = await requestsDuring(() => third.add(100));
    expect(requests.slice(0, 5)).toEqual([
      'cas totals',
      'read totals',
      'cas totals',
      'n2 asks n0',
      'n2 asks n1',
    ]);
    expect(await clock.run(first.read())).toBe(111);
  });
});

describe('while a node swaps without a pause', () => {
  const keepBusy = (
    first: Counter,
    clients: number,
    rest = (): Promise<void> => Promise.resolve(),
  ): Promise<unknown> => {
    const client = async (): Promise<void> => {
      for (let reads = 0; reads < 200; reads++) {
        await first.read();
        await rest();
      }
    };
    return Promise.all(Array.from({ length: clients }, client));
  };

  test.each([1, 2])('an add of one that is cut off is stored (%i clients)', async (clients) => {
    const { clock, first, third, reachable } = setUp();
    reachable.delete('n2');
    const busy = keepBusy(first, clients);
    await clock.run(third.add(1));
    await clock.run(busy);
    expect(await clock.run(first.read())).toBe(1);
  });

  test('an add of one that is cut off and farther from the store is stored', async () => {
    const { clock, store, first, third, reachable, extraMs, pass } = setUp();
    store.roundTripMs = 10;
    extraMs.set('n2', 40);
    reachable.delete('n2');
    const busy = keepBusy(first, 1, () => pass(15));
    await clock.run(third.add(1));
    await clock.run(busy);
    expect(await clock.run(first.read())).toBe(1);
  });

  test('a stream of adds of one that is cut off is acknowledged, and its reads do not wait for that', async () => {
    const { clock, first, third, reachable, pass } = setUp();
    reachable.delete('n2');
    const busy = keepBusy(first, 1);
    const adds: Promise<void>[] = [];
    for (let count = 0; count < 200; count++) {
      adds.push(third.add(1));
      await clock.run(pass(20));
    }
    const startedMs = clock.nowMs();
    await clock.run(third.read());
    // The look that is under way, and the next, each with a barrier.
    expect(clock.nowMs() - startedMs).toBeLessThanOrEqual(4 * ROUND_TRIP_MS + MAX_GATHER_MS);
    await clock.run(Promise.all([busy, ...adds]));
    expect(await clock.run(first.read())).toBe(200);
  });

  test('the adds of many that are cut off are stored', async () => {
    const nodeIds = Array.from({ length: 15 }, (_, index) => `n${index}`);
    const { clock, first, others, reachable } = setUp(nodeIds);
    const addAll = (): Promise<unknown> => Promise.all(others.map((node) => node.add(1)));
    await clock.run(addAll());
    for (const nodeId of nodeIds.slice(3)) reachable.delete(nodeId);
    const busy = keepBusy(first, 1);
    await clock.run(addAll());
    await clock.run(busy);
    expect(await clock.run(first.read())).toBe(24);
  });
});

test('a swap whose reply was lost costs as much each time', async () => {
  const { clock, store, first, pass, requestsDuring } = setUp();
  await clock.run(first.add(1));
  for (let hours = 0; hours < 3; hours++) {
    let swaps = 0;
    store.behave = (request) => (request.startsWith('cas totals') && ++swaps === 1 ? 'mute' : 'answer');
    expect(await requestsDuring(() => first.add(1))).toEqual(['cas totals', 'cas totals', 'read totals']);
    await clock.run(pass(3_600_000));
  }
});

describe('after a restart', () => {
  test('a node counts on, and what it sent before still counts once', async () => {
    const { clock, first, second, restart } = setUp();
    await clock.run(Promise.all([first.add(1), second.add(10)]));
    await clock.run(restart('n1').add(100));
    await clock.run(restart('n0').add(1000));
    expect(await clock.run(second.read())).toBe(1111);
  });
});

describe('errors', () => {
  test('an add that was sent fails indefinitely, a read definitely', async () => {
    const { clock, store, first } = setUp();
    store.behave = () => 'deaf';
    expect(await clock.run(Promise.all([first.add(1), first.read()].map(errorKind)))).toEqual([
      'timeout',
      'temporarily-unavailable',
    ]);
  });

  test('an add that would pass 2^53 - 1 fails for good, and the others do not', async () => {
    const { clock, first } = setUp();
    const adds = [Number.MAX_SAFE_INTEGER - 1, 2, 1].map((delta) => errorKind(first.add(delta)));
    expect(await clock.run(Promise.all(adds))).toEqual(['no error', 'abort', 'no error']);
    expect(await clock.run(first.read())).toBe(Number.MAX_SAFE_INTEGER);
  });

  test('a value past 2^53 - 1 is an error, not a wrong number', async () => {
    const { clock, first, second } = setUp();
    await clock.run(Promise.all([first.add(Number.MAX_SAFE_INTEGER), second.add(1)]));
    expect(await clock.run(errorKind(first.read()))).toBe('abort');
  });

  test('a key that holds something else is an error', async () => {
    const { clock, store, first } = setUp();
    await store.values.write('totals', 7);
    expect(await clock.run(errorKind(first.read()))).toBe('abort');
  });

  test('close fails all open requests at once', async () => {
    const { clock, first } = setUp();
    const open = [first.add(1), first.add(1), first.read()].map(errorKind);
    first.close();
    expect(await clock.run(Promise.all(open))).toEqual([
      'timeout',
      'temporarily-unavailable',
      'temporarily-unavailable',
    ]);
    expect(clock.nowMs()).toBe(0);
  });
});
