/** Tests the state that a server computes from the log in etcd, and its snapshots. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { HOUR_MS } from '../../../../src/common/runtime/clock.ts';
import { ApiError } from '../../../../src/server/store/api-error.ts';
import {
  decodeEntry,
  encodeEntry,
  encodeRequest,
  FORMAT,
  limitsFrom,
  type Request,
} from '../../../../src/server/store/etcd/entry.ts';
import { LogState, type Outcome } from '../../../../src/server/store/etcd/log-state.ts';
import { withHashes } from '../../../../src/server/store/state-machine.ts';
import { shownOf } from '../store-client.ts';

const upTo = (max: number): fc.Arbitrary<number> => fc.integer({ min: 1, max });
const maybe = <T>(some: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(some, { nil: undefined, freq: 3 });
const key = fc.constantFrom('a', 'b', 'c', 'views/"', '__proto__', '🧮');
/** `own` stands for the replica id of the store. */
const name = fc.constantFrom('', 'own', 'node-1', 'node-2');
const id = fc.oneof(
  fc.constantFrom('x', 'y'),
  fc
    .tuple(upTo(6), upTo(3))
    .map(([number, behind]) => `client;n=${number};done=${Math.max(0, number - behind)}`),
);

const increment = fc
  .record({
    type: fc.constant('increment'),
    increments: fc
      .array(
        fc.record(
          { key, amount: upTo(3), once: fc.constantFrom('ann', 'bob'), maxAmount: upTo(9) },
          { requiredKeys: ['key', 'amount'] },
        ),
        { minLength: 1, maxLength: 3 },
      )
      .map(withHashes),
    idempotency: maybe(fc.record({ id, formerId: maybe(id) })),
  })
  .map(({ type, increments, idempotency }) => {
    // Requests with the same number of counters share a fingerprint. This makes retries frequent, and ensures that a
    // record has the right number of values for its retry.
    const fingerprint = String(new Set(increments.map((each) => each.key)).size);
    return { type, increments, idempotency: idempotency && { ...idempotency, fingerprint } };
  });

const limits = fc.record({
  maxCounters: upTo(12),
  maxNodes: upTo(4),
  windowMs: upTo(4 * HOUR_MS),
  maxIdempotencyRecords: upTo(8),
  onceWindowMs: upTo(8 * HOUR_MS),
  maxVisitors: upTo(4),
  viewsPrefixes: fc.constantFrom([], ['views/']),
});

const request: fc.Arbitrary<Request> = fc.oneof(
  { weight: 16, arbitrary: increment },
  {
    weight: 2,
    arbitrary: fc.record({
      type: fc.constant('merge'),
      key,
      parts: fc.array(fc.tuple(name, upTo(20)), { maxLength: 2 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant('limits'), limits: limits.map(limitsFrom) }) },
  {
    weight: 1,
    arbitrary: id.map((each): Request => ({
      type: 'records',
      records: [{ id: each, fingerprint: '1', values: '\x85\x01', nodeId: 'old' }],
    })),
  },
);

const entries = fc.array(fc.tuple(upTo(HOUR_MS), fc.array(request, { minLength: 1, maxLength: 3 })), {
  minLength: 1,
  maxLength: 20,
  size: 'max',
});

/** Encodes a request. Only 0.2.0 wrote `formerId`, so `encodeRequest` leaves it out. */
function encodeWithFormerId(sent: Request): string {
  const text = encodeRequest(sent);
  const formerId = sent.type === 'increment' ? sent.idempotency?.formerId : undefined;
  return formerId === undefined ? text : `${text.slice(0, -1)},${JSON.stringify(formerId)}]`;
}

function apply(state: LogState, laterMs: number, requests: readonly Request[]): unknown[] {
  const { place, checksum, nowMs, replicaId } = state;
  const head = {
    writer: 'w',
    serial: place.position,
    slot: 'node-1',
    timeMs: nowMs + laterMs,
    position: place.position,
    checksum,
  };
  const value = encodeEntry(head, requests.map(encodeWithFormerId)).replaceAll(
    '"own"',
    JSON.stringify(replicaId),
  );
  return state.apply(decodeEntry(value), 0, place.position + 2, value.length).map(shown);
}

const shown = (outcome: Outcome): unknown =>
  outcome instanceof ApiError ? outcome.code : 'nodes' in outcome ? shownOf(outcome) : outcome;

function loaded(pieces: Iterable<string>): LogState {
  const state = new LogState(FORMAT);
  for (const piece of pieces) state.load(piece);
  return state;
}

test('a state loaded from a snapshot gives the same results for later entries as the original, which applied them while the snapshot was written', () => {
  const property = fc.property(entries, entries, (before, after) => {
    const running = new LogState(FORMAT);
    for (const entry of before) apply(running, ...entry);
    const pieces = running.pieces();
    const first = pieces.next().value ?? '';
    const outcomes = after.map((entry) => apply(running, ...entry));
    const copy = loaded([first, ...pieces]);
    expect(after.map((entry) => apply(copy, ...entry))).toEqual(outcomes);
    expect([copy.checksum, copy.records.size, copy.visitors.size]).toEqual([
      running.checksum,
      running.records.size,
      running.visitors.size,
    ]);
  });
  fc.assert(property, { seed: 62, numRuns: 150 });
});

test("a snapshot keeps a client's done number, so a late copy is refused even after the record with that number has expired", () => {
  const state = new LogState(FORMAT);
  const add = (each: string): Request => ({
    type: 'increment',
    increments: [{ key: 'a', amount: 1 }],
    idempotency: { id: each, fingerprint: '' },
  });
  apply(state, 0, [{ type: 'limits', limits: limitsFrom({ windowMs: 10 }) }, add('c;n=5;done=3')]);
  apply(state, 6, [add('c;n=4;done=1')]);
  apply(state, 6, []);
  expect(apply(loaded(state.pieces()), 0, [add('c;n=2;done=0')])).toEqual(['idempotency_key_reused']);
});

test('an entry whose writer had not seen an idempotency record cannot make that record expire', () => {
  const state = new LogState(FORMAT);
  const add: Request = {
    type: 'increment',
    increments: [{ key: 'a', amount: 1 }],
    idempotency: { id: 'key', fingerprint: '' },
  };
  apply(state, 0, [{ type: 'limits', limits: limitsFrom({ windowMs: 1000 }) }, add]);
  state.apply(decodeEntry('[2,"idle",1,"",600000,0,0,[]]'), 0, 9, 0);
  expect(state.answerTo(add)).toMatchObject({ values: [1] });
});

test('a visitor counts again after the window that the log has set', () => {
  const state = new LogState(FORMAT);
  const like: Request = {
    type: 'increment',
    increments: withHashes([{ key: 'a', amount: 1, once: 'ann' }]),
    idempotency: undefined,
  };
  apply(state, 0, [{ type: 'limits', limits: limitsFrom({ onceWindowMs: 10 * HOUR_MS }) }]);
  expect([0, HOUR_MS, 50 * HOUR_MS].flatMap((laterMs) => apply(state, laterMs, [like]))).toMatchObject([
    { values: [1] },
    { values: [1] },
    { values: [2] },
  ]);
});

test('a server notices that the writer of an entry has computed other results, also for an earlier position', () => {
  const state = new LogState(FORMAT);
  apply(state, 0, []);
  const head = { writer: 'w', serial: 1, slot: '', timeMs: 0, position: 1, checksum: state.checksum };
  apply(state, 0, []);
  const heads = [head, { ...head, checksum: 1 }, { ...head, position: 3, checksum: state.checksum }];
  expect(heads.map((each) => state.agreesWith(each))).toEqual([true, false, false]);
});

test.each([
  ['is a retry if that record was copied from the old layout', 'copied', 'f', 0],
  ['counts if the copied record is for another request', 'copied', 'g', 1],
  ['counts if that record was made in the log', 'counted', 'f', 1],
  ['counts if there is no such record', 'unknown', 'f', 1],
])(
  'a request that 0.2.0 has written with the id of a former record %s',
  (_, formerId, fingerprint, added) => {
    const state = new LogState(FORMAT);
    const increments = [{ key: 'a', amount: 1 }];
    apply(state, 0, [
      { type: 'records', records: [{ id: 'copied', fingerprint: 'f', values: '\x85\x01', nodeId: 'old' }] },
      { type: 'increment', increments, idempotency: { id: 'counted', fingerprint: 'f' } },
      { type: 'increment', increments, idempotency: { id: 'token\tkey', formerId, fingerprint } },
    ]);
    expect(state.counters.get('a')?.value).toBe(1 + added);
  },
);

test('a snapshot is split into pieces below 1 MiB, even within a counter that has many totals', () => {
  const state = new LogState(FORMAT);
  const parts = Array.from({ length: 3000 }, (_, n) => [`${'€'.repeat(80)}~${n}`, 1] as const);
  const totals = parts.map(([long]) => [long, 'node-1', 2] as const);
  apply(state, 0, [
    { type: 'merge', key: 'wide', parts },
    { type: 'totals', totals },
  ]);
  const pieces = [...state.pieces()];
  expect(Math.max(...pieces.map((piece) => Buffer.byteLength(piece)))).toBeLessThan(2 ** 20);
  const { counters } = loaded(pieces);
  expect([counters.size, counters.get('wide')?.value]).toEqual([3001, 3000]);
});

// All versions that use this log format must compute these results. If the results change, so must the format number.
test.each([
  [1, 'AAAAAAAAAA'],
  [2, 'AAAAAAAAAAAB'],
])('a fixed log in format %i yields the expected results, replica id and checksum', (format, hash) => {
  const state = new LogState(format);
  const log = [
    '[1,"w",1,"node-1",0,0,0,[{"type":"limits","limits":{"maxCounters":3,"maxNodes":2,"windowMs":1000,"maxIdempotencyRecords":9,"onceWindowMs":9000,"maxVisitors":9,"viewsPrefixes":[]}}]]',
    '[1,"w",2,"node-1",5,1,0,[[["a"]],2,[["a",["b",5]],"key","f"],[[["b",1,"AAAAAAAAAA"]]],1,[[["b",4,null,3]]]]]',
    '[1,"v",1,"node-2",9,2,0,[[["a",["b",5]],"key","f"],{"type":"merge","key":"c","parts":[["",7],["x",2]]},[["c"]],[["d"]]]]',
  ].map((value) => value.replace('[1,', `[${format},`).replace('AAAAAAAAAA', hash));
  expect(
    log.flatMap((value, at) => state.apply(decodeEntry(value), 0, at + 2, value.length).map(shown)).slice(1),
  ).toMatchObject([
    { values: [1] },
    { values: [2] },
    { values: [3] },
    { values: [4, 5] },
    { values: [6], hasCounted: [true] },
    { values: [6], hasCounted: [false] },
    'forbidden',
    { values: [4, 5], nodeId: 'node-1' },
    [7, { x: 2 }, 7],
    { values: [8], nodeId: 'node-2' },
    'too_many_counters',
  ]);
  expect([state.replicaId, state.checksum]).toEqual(['etcd~ueuod5', 369_820_969]);
});
