/** Tests the checkers of broadcasts, logs and transactions, on small and large histories. */
import { describe, expect, test } from 'vitest';
import { sightingsIn, stableLatencyOf } from '../../../src/workbench/challenges/broadcast/checker.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import type { Operation, Trace } from '../../../src/workbench/run/trace.ts';
import { FINAL, given, poll, read, send, type Step, traceOf, txn } from './histories.ts';

const anomalies = (stage: string, ...steps: readonly Step[]): string[] => anomaliesIn(stage, traceOf(steps));
const anomaliesIn = (stage: string, trace: Trace): string[] =>
  [...(challengeNamed(stage)?.check(trace, 'required') ?? [{ anomaly: 'no such stage' }])].map(
    ({ anomaly }) => anomaly,
  );

describe('a broadcast value', () => {
  const latencies = (...steps: readonly Step[]): unknown[] =>
    sightingsIn(traceOf(steps)).map(stableLatencyOf);

  test('has a stable latency that runs from its acknowledgement to the last read that lacks it', () => {
    expect(latencies(given(0), read([]), read([0]), read([]), read([0]))).toEqual([50]);
    expect(latencies(read([]), given(0), read([0]))).toEqual([0]);
  });

  test('has its stable latency measured from the first read that contains it, if it was never acknowledged', () => {
    expect(latencies(given(0, { outcome: 'info' }), read([0]), read([]), read([0]))).toEqual([10]);
  });

  test('is lost if any final read lacks it, even if another final read contains it', () => {
    expect(anomalies('3b', given(0), read([], FINAL), read([0], FINAL))).toEqual(['lost']);
    expect(anomalies('3b', given(0), read([0], FINAL), read(['0'], FINAL))).toEqual(['lost']);
  });

  test('is lost if the final read fails and the read before lacks it, but not if the run ended before the final reads', () => {
    const failed: Step = ['read', {}, undefined, { outcome: 'fail', final: true }];
    expect(anomalies('3b', given(0), read([]), failed)).toEqual(['lost']);
    expect(anomalies('3b', given(0), read([]))).toEqual([]);
  });

  test('that was never acknowledged may be missing at the end, unless an earlier read returned it', () => {
    const unsure = given(0, { outcome: 'info' });
    expect(anomalies('3b', unsure, read([], FINAL))).toEqual([]);
    expect(anomalies('3b', unsure, read([0]), read([], FINAL))).toEqual(['lost']);
  });
});

// prettier-ignore
test.each<[what: string, steps: readonly Step[], found: readonly string[]]>([
  ['gaps between offsets', [send(1, 5), send(2, 2 ** 52), poll(0, [[5, 1]]), poll(6, [[2 ** 52, 2]], FINAL)], []],
  ['a first poll that begins late', [send(1, 0), send(2, 1), poll(0, [[1, 2]]), poll(0, [[0, 1]], FINAL)], []],
  ['a polled send whose outcome is unknown', [send(1, undefined, { outcome: 'info' }), poll(0, [[0, 1]], FINAL)], []],
  ['two messages at one offset', [send(1, 0), send(2, 0)], ['inconsistent-offsets']],
  ['one message at two offsets', [send(1, 0), poll(0, [[0, 1], [1, 1]])], ['duplicate']],
  ['a poll that returns an offset below the requested one', [send(1, 0), poll(1, [[0, 1]])], ['nonmonotonic-poll']],
  ['a poll out of order', [poll(0, [[1, 2], [0, 1]])], ['int-nonmonotonic-poll']],
  ['a gap between polls', [send(2, 10), poll(0, [[0, 1]]), poll(1, [[20, 3]])], ['poll-skip']],
  ['a gap within a poll', [send(2, 10), poll(0, [[0, 1], [20, 3]])], ['int-poll-skip']],
  ['a message that is missing below a polled offset', [send(1, 0), send(2, 1), poll(0, [[1, 2]], FINAL)], ['lost-write']],
  ['a message that is never polled', [send(1, 0), poll(0, [], FINAL)], ['unseen']],
  ['a refused send that is polled', [send(1, undefined, { outcome: 'fail' }), poll(0, [[0, 1]])], ['G1a']],
  ['sends of one client out of order', [send(1, 1), send(2, 0, { process: 0 })], ['nonmonotonic-send']],
])('for %s, the log checker reports the anomalies %j', (_, steps, found) => {
  expect(anomalies('5b', ...steps)).toEqual(found);
});

test.each<
  [what: string, steps: readonly Step[], uncommitted: readonly string[], committed: readonly string[]]
>([
  ['a chain of reads and writes', [txn('w1=1'), txn('r1=1 w1=2'), txn('r1=2')], [], []],
  ['a lost update', [txn('w1=1'), txn('r1=1 w1=2'), txn('r1=1 w1=3')], [], []],
  ['a read of its own write', [txn('w1=1 r1=1 w1=2')], [], []],
  ['a read of an unknown write', [txn('w1=1', { outcome: 'info' }), txn('r1=1')], [], []],
  ['a read of a refused write', [txn('w1=1', { outcome: 'fail' }), txn('r1=1')], [], ['G1a']],
  ['a read of an intermediate write', [txn('w1=1 w1=2'), txn('r1=1')], [], ['G1b']],
  ['a cycle of reads', [txn('w1=1 r3=1'), txn('w2=1 r1=1'), txn('w3=1 r2=1')], [], ['G1c']],
  ['a cycle of writes', [txn('w1=1 r2=1 w2=2'), txn('w2=1 r1=1 w1=2')], ['G0'], ['G0']],
])(
  'for %s, the transaction checker reports exactly the anomalies that read uncommitted and read committed forbid',
  (_, steps, uncommitted, committed) => {
    expect([anomalies('6b', ...steps), anomalies('6c', ...steps)]).toEqual([uncommitted, committed]);
  },
);

// The test counts property accesses instead of measuring time, so the result does not depend on the machine.
test.each<[stage: string, step: (nth: number) => Step]>([
  ['2', (nth) => ['generate', {}, nth]],
  ['3b', (nth) => (nth % 2 === 0 ? given(nth) : read([]))],
  [
    '5b',
    (nth) => (nth % 2 === 0 ? send(nth, nth * 2 ** 30) : poll(0, [[(nth - 1) * 2 ** 30, nth - 1]], FINAL)),
  ],
  ['6c', (nth) => txn(`r1=${nth} w1=${nth + 1}`)],
])(
  'the checker of challenge %s makes fewer than 100 property accesses per operation in a history of 20,000',
  (stage, step) => {
    const trace = traceOf(Array.from({ length: 20_000 }, (_, nth) => step(nth)));
    let looks = 0;
    const counting: ProxyHandler<Operation> = {
      get(operation, key): unknown {
        looks++;
        return Reflect.get(operation, key);
      },
    };
    const operations = trace.operations.map((operation) => new Proxy(operation, counting));
    expect(anomaliesIn(stage, { ...trace, operations })).toEqual([]);
    expect(looks / operations.length).toBeLessThan(100);
  },
);
