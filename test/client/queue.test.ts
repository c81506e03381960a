/** Tests the queue of unsent calls: what it returns, what it keeps in memory, and how its cost grows. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type Call, type Entry, MAX_ENTRIES, kindOf, removeFrom } from '../../src/client/batch.ts';
import { Queue } from '../../src/client/queue.ts';
import { liveBytes } from '../support/memory.ts';
import { begin } from './fake-setup.ts';

const SETTINGS = { numRuns: 300, seed: Number(process.env['FUZZ_SEED'] ?? 1) };

const callOf = (amount: number, idempotencyKey?: string, once?: string): Call => ({
  kind: kindOf(once, idempotencyKey),
  amount,
  idempotencyKey,
  isSettled: false,
  entry: undefined,
  resolve() {},
  reject() {},
  forget: undefined,
});

const anyStep = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      does: fc.constantFrom('add', 'add with once', 'add with a key'),
      id: fc.oneof(fc.nat(2), fc.nat(200)),
      amount: fc.constantFrom(1, 1, 2, 7, Number.MAX_SAFE_INTEGER),
    }),
  },
  { weight: 2, arbitrary: fc.record({ does: fc.constant('withdraw'), index: fc.nat() }) },
  {
    weight: 1,
    arbitrary: fc.record({
      does: fc.constant('take'),
      most: fc.constantFrom(1, 3, MAX_ENTRIES),
      limit: fc.constantFrom(0, 3, Infinity),
    }),
  },
);

test('every call that is not withdrawn leaves the queue exactly once, in a batch that keeps to the limits', () => {
  const property = fc.property(fc.array(anyStep, { maxLength: 300, size: 'max' }), (steps) => {
    const queue = new Queue();
    const waiting = new Set<Call>();
    function check(batch: Entry[], most: number, limit: number): void {
      expect(batch.length).toBeLessThanOrEqual(most);
      expect(new Set(batch.map(({ once }) => once === undefined)).size).toBe(1);
      for (const { key, once, amount, calls } of batch) {
        const amounts = [...calls].map((call) => call.amount);
        expect(amount).toBe(once === undefined ? amounts.reduce((a, b) => a + b) : amounts[0]);
        expect(amount).toBeLessThanOrEqual(Number.MAX_SAFE_INTEGER);
        const ofCounter = batch.filter((each) => each.key === key);
        const isAlone = ofCounter.length === 1 && (once !== undefined || calls.size === 1);
        const sum = ofCounter.reduce((total, each) => total + each.amount, 0);
        expect(sum).toBeLessThanOrEqual(isAlone ? Infinity : limit);
        for (const call of calls) {
          expect(waiting.delete(call)).toBe(true);
          expect(batch.length * calls.size).toBeLessThanOrEqual(
            call.idempotencyKey === undefined ? Infinity : 1,
          );
        }
      }
    }
    for (const step of steps) {
      if (step.does === 'withdraw') {
        const call = [...waiting][step.index % waiting.size];
        if (call?.entry !== undefined && waiting.delete(call)) removeFrom(call.entry, call);
      } else if (step.does === 'take') {
        if (waiting.size > 0) check(queue.take(step.most, step.limit), step.most, step.limit);
      } else {
        const once = step.does === 'add with once' ? `visitor-${step.id}` : undefined;
        const call = callOf(step.amount, step.does === 'add with a key' ? `job-${step.id}` : undefined, once);
        waiting.add(call);
        queue.add(`key-${step.id >> 1}`, call, once);
      }
      expect(queue.isEmpty).toBe(waiting.size === 0);
    }
    for (const batch of queue.takeAll()) check(batch, MAX_ENTRIES, Infinity);
    expect(waiting.size).toBe(0);
  });
  fc.assert(property, SETTINGS);
});

test('calls for one counter leave in the order of their arrival if a token limits the amount', () => {
  const queue = new Queue();
  for (const amount of [1, 2, 3, 4]) queue.add('likes', callOf(amount), undefined);
  expect([1, 2, 3, 4].map(() => queue.take(MAX_ENTRIES, 1)[0]?.amount)).toEqual([1, 2, 3, 4]);
});

test('if a token limits the amount, the work for each call does not grow with the number of calls', () => {
  const readsPerCall = (count: number): number => {
    const queue = new Queue();
    let reads = 0;
    const call = (): Call => Object.defineProperty(callOf(1), 'amount', { get: () => (reads++, 1) });
    for (let n = 0; n < count; n++) queue.add('likes', call(), undefined);
    while (!queue.isEmpty) queue.take(MAX_ENTRIES, 1);
    return reads / count;
  };
  expect(readsPerCall(1000)).toBeLessThan(1.1 * readsPerCall(100));
});

test('an entry that is being sent does not keep later entries in memory', () => {
  const queue = new Queue();
  const addAndTake = (n: number): Entry[] => {
    queue.add(`${n}`.padEnd(250, 'x'), callOf(1, 'job'), undefined);
    return queue.take();
  };
  queue.add('first', callOf(1, 'job'), undefined);
  const sent = addAndTake(0);
  const bytes = liveBytes();
  for (let n = 1; n <= 10_000; n++) addAndTake(n);
  expect((liveBytes() - bytes) / 10_000).toBeLessThan(100);
  expect(sent).toMatchObject([{ key: 'first' }]);
});

describe.each([
  ['plain calls', () => ({})],
  ['calls with once', (id: string) => ({ once: id })],
  ['calls with their own keys', (id: string) => ({ idempotencyKey: id })],
])('%s that time out behind a call that still waits', (_, optionsFor) => {
  test.each(['a server', 'their counter'])('keep no memory if they wait for %s', async (obstacle) => {
    const { clock, server, add, pass } = begin({ maxWaiting: Infinity });
    const isHeld = obstacle === 'their counter';
    if (isHeld) server.waiting.add('w');
    else server.outage = 'no connection';
    const first = add('w', 1, optionsFor('first'));
    await pass(100);
    const second = add('w', 1, optionsFor('second'));
    async function timeOut(round: number): Promise<void> {
      const calls = Array.from({ length: 1000 }, (__, n) => {
        const id = `${round}-${n}`.padEnd(250, 'x');
        return add(isHeld ? 'w' : id, 1, { ...optionsFor(id), timeoutMs: 20 });
      });
      expect(new Set(await clock.run(Promise.all(calls)))).toEqual(new Set(['unavailable']));
    }
    await timeOut(0);
    const bytes = liveBytes();
    for (let round = 1; round <= 10; round++) await timeOut(round);
    // A call that stays in memory takes over 500 bytes.
    expect((liveBytes() - bytes) / 10_000).toBeLessThan(100);
    server.waiting.clear();
    server.outage = undefined;
    await clock.run(Promise.all([first, second]));
    expect(server.value('w')).toBe(2);
  });
});
