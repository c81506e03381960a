/**
 * Tests what becomes of a pending entry when the server has to load its state again. These cases need exact sequences of
 * snapshots and restores, so the tests feed the appender themselves, and keep the log in a `LogState`.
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
} from '../../../../src/server/store/etcd/entry.ts';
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
  const log = { state: new LogState(), hasReachedEnd: false };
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
    log.state = new LogState();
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
    'is recognized in the log after a snapshot that ends %i entries before it',
    async (gap) => {
      const { appender, follow, load, inDoubt } = begin();
      const before = [foreign(), foreign(), foreign()];
      follow(...before);
      const { outcomes, entry } = inDoubt(LIKE);
      load(...before.slice(0, 3 - gap));
      follow(...before.slice(3 - gap), entry);
      expect(appender.nextAttempt()).toBeUndefined();
      expect(await outcomes).toMatchObject([{ values: [1] }]);
    },
  );

  test.each([0, 255, 256, 300])(
    'is not sent again if a snapshot contains it, and %i later writers',
    async (writers) => {
      const { appender, load, inDoubt } = begin();
      const { outcomes, entry } = inDoubt(LIKE);
      load(entry, ...Array.from({ length: writers }, (_, n) => foreign(`writer${n}`)));
      expect(appender.nextAttempt()).toBeUndefined();
      expect(await outcomes).toEqual(['unknown_outcome']);
    },
  );

  test('is sent to a new key if a snapshot shows that another entry has taken its key', async () => {
    const { attempt, follow, load, inDoubt } = begin();
    const earlier = inDoubt(LIKE).entry;
    follow(earlier);
    const { outcomes } = inDoubt(LIKE);
    load(earlier, foreign());
    const again = attempt();
    follow(again);
    expect([again.number, await outcomes]).toMatchObject([2, [{ values: [2] }]]);
  });

  test('is sent to the end of its lane if a restore has made the lane shorter', () => {
    const { appender, attempt, follow, load, inDoubt } = begin();
    follow(foreign(), foreign());
    inDoubt(LIKE);
    load(foreign());
    appender.onEnd({ isFenced: false });
    expect(attempt()).toMatchObject({ lane: 0, number: 1 });
  });

  test('is not sent again once its idempotency key is too old', async () => {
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
