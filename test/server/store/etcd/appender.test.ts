/**
 * Tests what becomes of a pending entry when the server gives up on its writes, or has to load its state again. These
 * cases need exact sequences of events, so the tests feed the appender themselves, and keep the log in a `LogState`.
 */
import assert from 'node:assert';
import { describe, expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { Appender, type Attempt } from '../../../../src/server/store/etcd/appender.ts';
import {
  decodeEntry,
  encodeEntry,
  encodeRequest,
  limitsFrom,
  type Request,
  FORMAT,
} from '../../../../src/server/store/etcd/entry.ts';
import { unavailable } from '../../../../src/server/store/etcd/errors.ts';
import { LogState } from '../../../../src/server/store/etcd/log-state.ts';
import { orCode } from '../store-client.ts';

const LIKE = {
  type: 'increment',
  increments: [{ key: 'likes', amount: 1 }],
  idempotency: undefined,
} as const;
const KEYED = { ...LIKE, idempotency: { id: 'key', fingerprint: '' } };
const UPGRADED = { type: 'upgraded', revision: 7 } as const;

type Stored = Pick<Attempt, 'lane' | 'value'>;

/** Returns an entry that another server has written to lane 0 at the time `timeMs`. */
const foreign = (writer = 'other', timeMs = 0, ...requests: Request[]): Stored => ({
  lane: 0,
  value: encodeEntry(
    { writer, serial: 1, slot: '', timeMs, position: 0, checksum: 0 },
    requests.map(encodeRequest),
  ),
});

const apply = (state: LogState, { lane, value }: Stored) =>
  state.apply(decodeEntry(value), lane, state.place.revision + 1, value.length);

function begin() {
  const clock = new VirtualClock();
  const log = { state: new LogState(FORMAT), hasReachedEnd: false };
  const options = {
    clock,
    random: streams(1)('writer'),
    requestTimeoutMs: 10_000,
    whyUnserved: () => 'no etcd',
  };
  const appender = new Appender(options, log);
  const attempt = (): Attempt => appender.nextAttempt() ?? assert.fail('nothing is sent');
  /** Applies entries as if the server had read them from the log. */
  const follow = (...entries: readonly Stored[]): void => {
    for (const entry of entries) appender.onEntry(decodeEntry(entry.value), apply(log.state, entry));
  };
  /** Replaces the state with a snapshot that contains these entries. */
  const load = (...entries: readonly Stored[]): void => {
    log.state = new LogState(FORMAT);
    for (const entry of entries) apply(log.state, entry);
    appender.onLoaded();
  };
  /** Sends requests in one entry, which gets no response. */
  const inDoubt = (...requests: readonly Request[]) => {
    const outcomes = Promise.all(requests.map((request) => orCode(appender.add(request))));
    const entry = attempt();
    appender.onNoAnswer();
    return { outcomes, entry };
  };
  const pass = (ms: number): Promise<void> => clock.run(pause(clock, ms));
  return { appender, attempt, follow, load, inDoubt, pass };
}

describe('an entry without a response', () => {
  test.each([0, 1, 2])(
    'an entry without a response is recognized in the log after a snapshot that ends %i entries before it',
    async (gap) => {
      const { appender, follow, load, inDoubt } = begin();
      const before = [foreign(), foreign(), foreign()];
      follow(...before);
      const { outcomes, entry } = inDoubt(LIKE, LIKE, LIKE);
      load(...before.slice(0, 3 - gap));
      follow(...before.slice(3 - gap), entry);
      expect(appender.nextAttempt()).toBeUndefined();
      expect(await outcomes).toMatchObject([{ values: [1] }, { values: [2] }, { values: [3] }]);
    },
  );

  test.each([0, 255, 256, 300])(
    'an entry without a response is not sent again if a snapshot contains it, and %i later writers',
    async (writers) => {
      const { appender, load, inDoubt } = begin();
      const { outcomes, entry } = inDoubt(LIKE, LIKE, LIKE);
      load(entry, ...Array.from({ length: writers }, (_, n) => foreign(`writer${n}`)));
      expect(appender.nextAttempt()).toBeUndefined();
      expect(await outcomes).toEqual(['unknown_outcome', 'unknown_outcome', 'unknown_outcome']);
    },
  );

  test('an entry without a response is sent to a new key if a snapshot shows that another entry has taken its key', async () => {
    const { attempt, follow, load, inDoubt } = begin();
    const earlier = inDoubt(LIKE).entry;
    follow(earlier);
    const { outcomes } = inDoubt(LIKE);
    load(earlier, foreign());
    const again = attempt();
    follow(again);
    expect([again.number, await outcomes]).toMatchObject([2, [{ values: [2] }]]);
  });

  test('an entry without a response is sent to the end of its lane if a restore has made the lane shorter', () => {
    const { appender, attempt, follow, load, inDoubt } = begin();
    follow(foreign(), foreign());
    inDoubt(LIKE);
    load(foreign());
    appender.onEnd();
    expect(attempt()).toMatchObject({ lane: 0, number: 1 });
  });

  test('an entry without a response is not sent again once its idempotency key is too old', async () => {
    const { appender, follow, inDoubt, pass } = begin();
    follow(foreign('other', 0, { type: 'limits', limits: limitsFrom({ windowMs: 20_000 }) }));
    const { outcomes } = inDoubt(KEYED);
    await pass(4900);
    expect(decodeEntry(appender.nextAttempt()?.value ?? '').requests).toHaveLength(1);
    await pass(200);
    expect(appender.nextAttempt()).toBeUndefined();
    expect(await outcomes).toEqual(['unknown_outcome']);
  });
});

describe.each([
  [1, 'is on its way'],
  [1, 'got no response'],
  [2, 'got no response'],
  [5, 'is on its way'],
  [5, 'got no response'],
])('if an entry with %i writes %s, and two more writes are queued,', (length, status) => {
  const sent = <T>(outcome: (index: number) => T): T[] =>
    Array.from({ length }, (_, index) => outcome(index));
  const UNKNOWN = sent(() => 'unknown_outcome');
  const COUNTED = sent((index) => ({ values: [2 + index] }));
  const NOT_COUNTED = ['unavailable', 'unavailable'];

  /** The writes arrive 100 ms apart, so that they time out one by one. An earlier entry has already counted 1. */
  async function withPending() {
    const server = begin();
    const { appender, attempt, follow, inDoubt, pass } = server;
    follow(inDoubt(LIKE).entry);
    const writes: Promise<unknown>[] = [];
    const add = async (count: number): Promise<void> => {
      for (let n = 0; n < count; n++) {
        writes.push(orCode(appender.add(LIKE)));
        await pass(100);
      }
    };
    await add(length);
    const entry = attempt();
    if (status === 'got no response') appender.onNoAnswer();
    await add(2);
    return { ...server, entry, outcomes: Promise.all(writes) };
  }

  test('a timeout gives unknown_outcome to every write in the entry, and unavailable to the others', async () => {
    const { outcomes, pass } = await withPending();
    await pass(10_000);
    expect(await outcomes).toEqual([...UNKNOWN, ...NOT_COUNTED]);
  });

  test('stopping gives unknown_outcome to every write in the entry, and unavailable to the others', async () => {
    const { appender, outcomes } = await withPending();
    appender.stop(unavailable('the server is stopping'));
    expect(await outcomes).toEqual([...UNKNOWN, ...NOT_COUNTED]);
  });

  test('a refusal fails only the queued writes, and every write in the entry gets its result from the log', async () => {
    const { appender, entry, follow, outcomes } = await withPending();
    expect(appender.refuse(() => true, unavailable('etcd refuses'))).toBe(2);
    follow(entry);
    expect(await outcomes).toMatchObject([...COUNTED, ...NOT_COUNTED]);
  });

  test('the other writes in the entry still get their own results after the first has timed out', async () => {
    const { appender, entry, follow, outcomes, pass } = await withPending();
    await pass(10_050 - 100 * (length + 2));
    appender.refuse(() => true, unavailable('etcd refuses'));
    follow(entry);
    expect(await outcomes).toMatchObject(['unknown_outcome', ...COUNTED.slice(1), ...NOT_COUNTED]);
  });

  test('a timeout gives unavailable to all writes once another entry has taken the key', async () => {
    const { follow, outcomes, pass } = await withPending();
    follow(foreign());
    await pass(10_000);
    expect(await outcomes).toEqual([...sent(() => 'unavailable'), ...NOT_COUNTED]);
  });
});

describe.each([
  ['first', 0],
  ['middle', 1],
  ['last', 2],
])(
  'if the %s write of an entry is left out of a retry because its idempotency key is too old,',
  (_, place) => {
    async function withRetry() {
      const server = begin();
      server.follow(foreign('other', 0, { type: 'limits', limits: limitsFrom({ windowMs: 20_000 }) }));
      const { outcomes, entry } = server.inDoubt(
        ...[0, 1, 2].map((index) => (index === place ? KEYED : LIKE)),
      );
      await server.pass(5100);
      return { ...server, outcomes, entry, retry: server.attempt() };
    }

    test('a timeout gives unknown_outcome even to a write that is left out of a retry, because the first attempt can still count', async () => {
      const { outcomes, pass } = await withRetry();
      await pass(5000);
      expect(await outcomes).toEqual(['unknown_outcome', 'unknown_outcome', 'unknown_outcome']);
    });

    test('every write gets its own result if the first attempt reaches the log', async () => {
      const { entry, follow, outcomes } = await withRetry();
      follow(entry);
      expect(await outcomes).toMatchObject([{ values: [1] }, { values: [2] }, { values: [3] }]);
    });

    test('a write that is left out of a retry gets unavailable, and the others get their own results, if the retry reaches the log', async () => {
      const { appender, follow, outcomes, retry } = await withRetry();
      follow(retry);
      expect(appender.nextAttempt()).toBeUndefined();
      const counted: unknown[] = [{ values: [1] }, { values: [2] }];
      expect(await outcomes).toMatchObject(counted.toSpliced(place, 0, 'unavailable'));
    });
  },
);

test('the end of an upgrade is not written after a reload, because the restored log may lack the copied totals', async () => {
  const { appender, load, inDoubt } = begin();
  const sent = inDoubt({ type: 'totals', totals: [] }, UPGRADED).outcomes;
  const queued = orCode(appender.add(UPGRADED));
  load();
  expect(appender.nextAttempt()).toBeUndefined();
  expect([await sent, await queued]).toEqual([['unknown_outcome', 'unknown_outcome'], 'unavailable']);
});

test.each([
  ['the log', 'follow'],
  ['a snapshot', 'load'],
] as const)(
  'a server that has been idle does not move the time of the log far ahead of an entry that it gets from %s',
  async (_, how) => {
    const server = begin();
    server.follow(foreign());
    await server.pass(600_000);
    server[how](foreign('fresh', 0, KEYED));
    expect(decodeEntry(server.inDoubt(LIKE).entry.value).timeMs).toBeLessThan(1000);
  },
);
