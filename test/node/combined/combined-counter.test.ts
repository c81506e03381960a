import { describe, expect, test } from 'vitest';
import { CombinedCounter } from '../../../src/node/combined/combined-counter.ts';
import { askToCombine } from '../../../src/node/combined/combine-request.ts';
import { SharedVector } from '../../../src/node/combined/shared-vector.ts';
import { RequestError } from '../../../src/node/requests.ts';
import type { KeyValueStore } from '../../../src/node/seq-kv-client.ts';
import { MAX_GATHER_MS } from '../../../src/node/counter.ts';
import { gTotal } from '../../../src/common/crdt/g-counter.ts';
import { isObject } from '../../../src/common/runtime/json.ts';
import { silent } from '../../../src/common/runtime/log.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { DistantStore } from '../distant-store.ts';
import type { Counter } from '../../../src/node/message-loop.ts';

const DEADLINE_MS = 4000;
const ROUND_TRIP_MS = 50;

/**
 * Creates a cluster of combined counters in virtual time. The first node, n0, is the combiner that the other nodes ask
 * first. A round trip between two nodes takes two thirds of a round trip to the store.
 */
function setUp(nodeIds = ['n0', 'n1', 'n2']) {
  const clock = new VirtualClock();
  const store = new DistantStore(clock);
  store.roundTripMs = ROUND_TRIP_MS;
  const random = streams(1);
  /** The nodes that can exchange messages with other nodes. Every node can always reach the store. */
  const reachable = new Set(nodeIds);
  /** The extra delay of the store's replies to a node. */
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
      ask: askToCombine(gTotal, async (other, body) => {
        store.requests.push(`${nodeId} asks ${other}`);
        await pass(ROUND_TRIP_MS / 3);
        if (!reachable.has(nodeId) || !reachable.has(other)) return new Promise(() => {});
        const reply = await counterOf(other)
          .handlers.get(body.type)?.(body)
          .catch(() => ({ type: 'error' }));
        await pass(ROUND_TRIP_MS / 3);
        return reply ?? {};
      }),
    });
  const counters = new Map(nodeIds.map((nodeId) => [nodeId, start(nodeId)]));
  const counterOf = (nodeId: string): CombinedCounter<number> => counters.get(nodeId) ?? start(nodeId);
  const pass = (durationMs: number): Promise<void> =>
    new Promise((resolve) => void clock.after(durationMs, resolve));
  /** Runs `work`, and resolves with the requests that were sent meanwhile, without their values. */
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

/** Two nodes that cannot reach each other have added 1 and 10, and the store shows the state between the two adds. */
async function withStaleStore() {
  const world = setUp();
  const { clock, store, first, second, reachable } = world;
  reachable.clear();
  await clock.run(first.add(1));
  const old = await store.copyOf('totals');
  await clock.run(second.add(10));
  store.stale = old;
  return world;
}

const errorKind = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => 'no error',
    (error: unknown) => (error instanceof RequestError ? error.kind : error),
  );

describe('the number of requests per operation', () => {
  test('an add or a read on the first node, which is the combiner, costs one compare-and-swap', async () => {
    const { first, requestsDuring } = setUp();
    expect(await requestsDuring(() => first.add(1))).toEqual(['cas totals']);
    expect(await requestsDuring(() => first.read())).toEqual(['cas totals']);
  });

  test('an add or a read on another node costs one request to the combiner and one compare-and-swap', async () => {
    const { second, third, requestsDuring } = setUp();
    expect(await requestsDuring(() => second.add(1))).toEqual(['n1 asks n0', 'cas totals']);
    expect(await requestsDuring(() => third.read())).toEqual(['n2 asks n0', 'cas totals']);
  });

  test('an add of 0 sends no request', async () => {
    const { first, requestsDuring } = setUp();
    expect(await requestsDuring(() => first.add(0))).toEqual([]);
  });

  test('operations from several nodes that arrive during a compare-and-swap share the next one', async () => {
    const { first, second, third, requestsDuring } = setUp();
    const work = (): Promise<unknown> =>
      Promise.all([first.add(1), first.add(2), first.read(), second.add(3), third.add(4), third.read()]);
    const requests = await requestsDuring(work);
    expect(requests.filter((request) => request === 'cas totals')).toHaveLength(2);
    expect(await requestsDuring(() => first.read())).toEqual(['cas totals']);
  });
});

describe('a read includes every add that was acknowledged before it', () => {
  test('if it goes to the combiner together with adds', async () => {
    const { clock, first, second } = setUp();
    await clock.run(first.add(100));
    // The first five requests are sent one by one. The others then share an exchange.
    const requests = Array.from({ length: 10 }, (_, n) => (n < 9 ? second.add(1) : second.read()));
    expect((await clock.run(Promise.all(requests))).at(-1)).toBeGreaterThanOrEqual(100);
  });

  test('if the store answers from a stale state', async () => {
    const { clock, first } = await withStaleStore();
    expect(await clock.run(first.read())).toBe(11);
  });
});

test('an add that fails with a definite error while it waits for its turn never takes effect', async () => {
  const { clock, first, second, pass } = setUp();
  const adds = Array.from({ length: 20 }, async (_, n) => {
    await pass(n);
    return errorKind(second.add(1));
  });
  await clock.run(pass(21));
  second.close();
  const outcomes = await clock.run(Promise.all(adds));
  await clock.run(pass(1000));
  const uncertain = outcomes.filter((kind) => kind === 'timeout').length;
  expect(outcomes).toContain('temporarily-unavailable');
  expect(await clock.run(first.read())).toBeLessThanOrEqual(uncertain);
});

test('an add succeeds although the store keeps showing a stale vector until the node writes a barrier', async () => {
  const { clock, first, second } = await withStaleStore();
  const startedMs = clock.nowMs();
  await clock.run(first.add(100));
  // The add needs a refused swap, a stale read, a barrier, a read and a swap.
  expect(clock.nowMs() - startedMs).toBeLessThan(6 * ROUND_TRIP_MS);
  expect(await clock.run(second.read())).toBe(111);
});

test('an add succeeds although the store keeps showing that the shared key is missing until the node writes a barrier', async () => {
  const { clock, store, first, second, reachable } = setUp();
  reachable.clear();
  await clock.run(second.add(10));
  store.stale = await store.copyOf();
  const startedMs = clock.nowMs();
  await clock.run(first.add(100));
  // The add needs a refused swap, a stale read, a barrier, a read and a swap.
  expect(clock.nowMs() - startedMs).toBeLessThan(6 * ROUND_TRIP_MS);
  expect(await clock.run(second.read())).toBe(110);
});

describe('the shared vector', () => {
  async function withTwoVersions() {
    const { clock, store } = setUp();
    const random = streams(1)('n0');
    const vector = new SharedVector({
      arithmetic: gTotal,
      store,
      nodeId: 'n0',
      retryMs: 1000,
      clock,
      random,
      log: silent,
    });
    const swap = (total: number) => clock.run(vector.swap(new Map([['n0~a', total]]), () => true));
    await swap(1);
    const old = await store.copyOf('totals');
    await swap(2);
    return { clock, store, vector, old, swap };
  }

  test('never goes back to an older version that a read returns', async () => {
    const { clock, store, vector, old } = await withTwoVersions();
    store.stale = old;
    await clock.run(vector.read(() => true));
    expect(vector.latest.totals.get('n0~a')).toBe(2);
  });

  test('is not created again from the copy of one node if the store has lost it', async () => {
    const { store, swap } = await withTwoVersions();
    Object.assign(store, { values: await store.copyOf() });
    expect(await swap(3)).toBe(false);
  });
});

describe('a combine request', () => {
  test.each([
    { type: 'error', totals: {} },
    { type: 'combine_ok' },
    { type: 'combine_ok', totals: { n0: -1 } },
  ])('fails, so that no add is acknowledged, if the reply is %j', async (reply) => {
    const ask = askToCombine(gTotal, async () => reply);
    await expect(ask('n0', new Map([['n1~a', 1]]), false)).rejects.toThrow('n0 replied to combine');
  });

  test.each([{ read: true }, { claims: { 'n1~a': -1 }, read: false }, { claims: {}, read: 'yes' }])(
    'is malformed with the fields %j',
    async (fields) => {
      const handled = setUp().first.handlers.get('combine')?.(fields);
      expect(await errorKind(Promise.resolve(handled))).toBe('malformed-request');
    },
  );
});

describe('a node that cannot reach a combiner', () => {
  test('adds and reads directly in the store, and all nodes read the full sum', async () => {
    const { clock, first, third, reachable, requestsDuring } = setUp();
    await clock.run(Promise.all([first.add(1), third.add(10)]));
    reachable.delete('n2');
    await clock.run(third.add(100));
    expect(await clock.run(first.read())).toBe(111);
    // The first node has changed the vector in the meantime, so a read costs a barrier and a read of the key.
    expect(await requestsDuring(() => third.read())).toEqual(['write barrier-n2', 'read totals']);
    expect(await clock.run(third.read())).toBe(111);
  });

  test('sends its adds to the combiner again once the partition has healed', async () => {
    const { clock, third, reachable, pass, requestsDuring } = setUp();
    reachable.delete('n2');
    await clock.run(third.add(1));
    reachable.add('n2');
    await clock.run(pass(5000));
    await clock.run(third.add(1));
    await clock.run(pass(5000));
    expect(await requestsDuring(() => third.add(1))).toEqual(['n2 asks n0', 'cas totals']);
  });

  test('asks all combiners again after losing two compare-and-swaps in a row to other writers', async () => {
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

describe('while the combiner continuously updates the shared key', () => {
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

  test.each([1, 2])(
    'an add on a node that cannot reach the combiner is still stored (%i clients keep the combiner busy)',
    async (clients) => {
      const { clock, first, third, reachable } = setUp();
      reachable.delete('n2');
      const busy = keepBusy(first, clients);
      await clock.run(third.add(1));
      await clock.run(busy);
      expect(await clock.run(first.read())).toBe(1);
    },
  );

  test('an add on a node that cannot reach the combiner is still stored, even if that node has a slower link to the store', async () => {
    const { clock, store, first, third, reachable, extraMs, pass } = setUp();
    store.roundTripMs = 10;
    extraMs.set('n2', 40);
    reachable.delete('n2');
    const busy = keepBusy(first, 1, () => pass(15));
    await clock.run(third.add(1));
    await clock.run(busy);
    expect(await clock.run(first.read())).toBe(1);
  });

  test('a node that cannot reach the combiner acknowledges a stream of adds, and its reads do not wait for those adds', async () => {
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
    // The read waits for at most two fetches of the vector: the one in flight, and its own. Each fetch takes two round
    // trips, because it starts with a barrier.
    expect(clock.nowMs() - startedMs).toBeLessThanOrEqual(4 * ROUND_TRIP_MS + MAX_GATHER_MS);
    await clock.run(Promise.all([busy, ...adds]));
    expect(await clock.run(first.read())).toBe(200);
  });

  test('concurrent adds on twelve nodes that cannot reach the combiner are all stored', async () => {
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

test('recovering from a lost reply to a compare-and-swap takes the same three requests each time it happens', async () => {
  const { clock, store, first, pass, requestsDuring } = setUp();
  await clock.run(first.add(1));
  for (let hours = 0; hours < 3; hours++) {
    let swaps = 0;
    store.behave = (request) => (request.startsWith('cas totals') && ++swaps === 1 ? 'mute' : 'answer');
    expect(await requestsDuring(() => first.add(1))).toEqual(['cas totals', 'cas totals', 'read totals']);
    await clock.run(pass(3_600_000));
  }
});

test.each([
  ['request', 'deaf'],
  ['reply', 'mute'],
] as const)(
  'an add succeeds and counts once if the %s of the compare-and-swap that creates the shared key is lost',
  async (_, fate) => {
    const { clock, store, first, second } = setUp();
    let swaps = 0;
    store.behave = (request) => (request.startsWith('cas totals') && ++swaps === 1 ? fate : 'answer');
    await clock.run(first.add(4));
    expect(await clock.run(second.read())).toBe(4);
  },
);

describe('after a restart', () => {
  test('a node accepts new adds, and its adds from before the restart still count once', async () => {
    const { clock, first, second, restart } = setUp();
    await clock.run(Promise.all([first.add(1), second.add(10)]));
    await clock.run(restart('n1').add(100));
    await clock.run(restart('n0').add(1000));
    expect(await clock.run(second.read())).toBe(1111);
  });
});

describe('errors', () => {
  test('if the store does not respond, an add that was sent fails with an indefinite error, and a read with a definite error', async () => {
    const { clock, store, first } = setUp();
    store.behave = () => 'deaf';
    expect(await clock.run(Promise.all([first.add(1), first.read()].map(errorKind)))).toEqual([
      'timeout',
      'temporarily-unavailable',
    ]);
  });

  test('an add that would take the total past 2^53 - 1 fails with abort, and concurrent adds that fit succeed', async () => {
    const { clock, first } = setUp();
    const adds = [Number.MAX_SAFE_INTEGER - 1, 2, 1].map((delta) => errorKind(first.add(delta)));
    expect(await clock.run(Promise.all(adds))).toEqual(['no error', 'abort', 'no error']);
    expect(await clock.run(first.read())).toBe(Number.MAX_SAFE_INTEGER);
  });

  test('a read fails with abort if the sum of all totals exceeds 2^53 - 1', async () => {
    const { clock, first, second } = setUp();
    await clock.run(Promise.all([first.add(Number.MAX_SAFE_INTEGER), second.add(1)]));
    expect(await clock.run(errorKind(first.read()))).toBe('abort');
  });

  test('a read fails with abort if the shared key does not hold a vector of totals', async () => {
    const { clock, store, first } = setUp();
    await store.values.write('totals', 7);
    expect(await clock.run(errorKind(first.read()))).toBe('abort');
  });

  test('a request that fails while it waits for a combiner is not sent anywhere afterwards', async () => {
    const { clock, second, reachable, pass, requestsDuring } = setUp();
    reachable.clear();
    const open = [second.add(1), second.read()].map(errorKind);
    second.close();
    await clock.run(Promise.all(open));
    expect(await requestsDuring(() => pass(10_000))).toEqual([]);
  });

  test('close fails all open requests immediately, with an indefinite error only for the add that was already sent', async () => {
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
