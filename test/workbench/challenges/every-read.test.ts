import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { Problem } from '../../../src/workbench/challenges/challenge.ts';
import { checkEveryRead, deltaOf } from '../../../src/workbench/challenges/counter/every-read.ts';
import type { Moment, Operation, Outcome } from '../../../src/workbench/run/trace.ts';

/** One event per second. */
const moment = (index: number): Moment => ({ index, timeMs: index * 1000 });

const add = (invoked: number, completed: number, delta: number, outcome: Outcome = 'ok'): Operation => ({
  f: 'add',
  process: 0,
  node: 'n0',
  invoked: moment(invoked),
  completed: moment(completed),
  outcome,
  fields: { delta },
  final: false,
});

const read = (invoked: number, completed: number, value: number): Operation => ({
  f: 'read',
  fields: {},
  process: 1,
  node: 'n1',
  invoked: moment(invoked),
  completed: moment(completed),
  outcome: 'ok',
  value,
  final: false,
});

const unansweredRead = (invoked: number, completed: number): Operation => {
  const { value: _, ...base } = read(invoked, completed, 0);
  return { ...base, outcome: 'fail' };
};

const final = (operation: Operation): Operation => ({ ...operation, final: true });

const problemsOf = (...operations: Operation[]): string[] =>
  checkEveryRead(operations).map((problem) => problem.text);

describe('a read', () => {
  test('must include every add acknowledged before it began', () => {
    const adds = [add(0, 1, 2), add(2, 3, 3)];
    expect(problemsOf(...adds, read(4, 5, 5))).toEqual([]);
    expect(problemsOf(...adds, read(4, 5, 3))).toEqual([
      'the read of 3 from n1 (process 1, 4.000–5.000 s) misses 2 of the 5 acknowledged before it began',
    ]);
  });

  test('may include or miss an add that it overlaps with', () => {
    for (const value of [5, 7]) {
      expect(problemsOf(add(0, 1, 5), add(2, 5, 2), read(3, 4, value))).toEqual([]);
      expect(problemsOf(add(0, 1, 5), add(3, 4, 2), read(2, 5, value))).toEqual([]);
      expect(problemsOf(add(0, 1, 5), add(3, 5, 2), read(2, 4, value))).toEqual([]);
      expect(problemsOf(add(0, 1, 5), add(2, 4, 2), read(3, 5, value))).toEqual([]);
    }
  });

  test('must not include an add that was invoked after it ended', () => {
    expect(problemsOf(read(0, 1, 1), add(2, 3, 1))).toEqual([
      'the read of 1 from n1 (process 1, 0.000–1.000 s) is 1 more than 0, the largest sum that was possible when it ended',
    ]);
  });

  test('must not include an add twice', () => {
    expect(problemsOf(add(0, 1, 4), add(2, 3, 3, 'info'), read(4, 5, 11))).toEqual([
      'the read of 11 from n1 (process 1, 4.000–5.000 s) is 4 more than 7, the largest sum that was possible when it ended',
    ]);
  });

  test('must not include an add that definitely failed', () => {
    expect(problemsOf(add(0, 1, 1), add(2, 3, 4, 'fail'), read(4, 5, 1))).toEqual([]);
    expect(problemsOf(add(0, 1, 1), add(2, 3, 4, 'fail'), read(4, 5, 5))).toEqual([
      'the read of 5 from n1 (process 1, 4.000–5.000 s) is 4 more than 1, the largest sum that was possible when it ended',
    ]);
  });

  test('must be a sum of whole adds', () => {
    const operations = [add(0, 1, 1), add(2, 3, 5, 'info'), add(4, 5, 3, 'info')];
    for (const value of [1, 4, 6, 9]) expect(problemsOf(...operations, read(6, 7, value))).toEqual([]);
    expect(problemsOf(...operations, read(6, 7, 5))).toEqual([
      'the read of 5 from n1 (process 1, 6.000–7.000 s) is not one of the sums that were possible: [1 1] [4 4] [6 6] [9 9]',
    ]);
  });

  test('may include an add of unknown outcome from its invocation on, or never', () => {
    const unknown = add(0, 1, 4, 'info');
    for (const value of [0, 4]) expect(problemsOf(unknown, read(50, 51, value))).toEqual([]);
    expect(problemsOf(unknown, read(2, 3, 0), read(4, 5, 0), read(6, 7, 4))).toEqual([]);
  });

  test('must not return less than a read that ended before it began', () => {
    const unknown = add(0, 1, 4, 'info');
    expect(problemsOf(unknown, read(2, 3, 4), read(4, 5, 0))).toEqual([
      'the read of 0 from n1 (process 1, 4.000–5.000 s) goes back: before it began, ' +
        'the read of 4 from n1 (process 1, 2.000–3.000 s) had ended',
    ]);
  });

  test('may return less than a read that it overlaps with', () => {
    const unknown = add(0, 1, 4, 'info');
    expect(problemsOf(unknown, read(2, 5, 4), read(4, 6, 0))).toEqual([]);
    expect(problemsOf(unknown, read(2, 6, 4), read(3, 5, 0))).toEqual([]);
  });

  test('may fail without being reported, unless it is a final read', () => {
    const asked = unansweredRead(2, 3);
    expect(problemsOf(add(0, 1, 1), asked)).toEqual([]);
    expect(problemsOf(add(0, 1, 1), final(asked))).toEqual(['n1 failed its final read: no reply']);
    expect(problemsOf({ ...final(asked), error: 'Error: too late' })).toEqual([
      'n1 failed its final read: Error: too late',
    ]);
  });

  test('is called a "final read" in the text of the problem if it is final', () => {
    expect(problemsOf(add(0, 1, 1), final(read(2, 3, 0)))).toEqual([
      'the final read of 0 from n1 (process 1, 2.000–3.000 s) misses 1 of the 1 acknowledged before it began',
    ]);
  });
});

test('an empty history is valid', () => {
  expect(checkEveryRead([])).toEqual([]);
});

test('an add of unknown outcome that a read has included cannot hide the later loss of an add of the same size', () => {
  const problems = checkEveryRead([add(0, 1, 3, 'info'), read(2, 3, 3), add(4, 5, 3), read(6, 7, 3)]);
  expect(problems.map((problem) => problem.text)).toEqual([
    'the read of 3 from n1 (process 1, 6.000–7.000 s) goes back: before it began, the read of 3 from n1 (process 1, 2.000–3.000 s) had ended and 3 more had been added and acknowledged',
  ]);
});

test('a final add must be acknowledged', () => {
  const refused: Operation = { ...add(0, 1, 1, 'fail'), final: true, error: 'no' };
  const problems = checkEveryRead([refused, { ...add(2, 3, 1), final: true }, read(4, 5, 1)]);
  expect(problems).toMatchObject([
    { kind: 'unanswered', operation: refused, text: 'n0 failed its final add: no' },
  ]);
});

test('every problem is reported once, with its read', () => {
  const wrong = [read(2, 3, 0), read(4, 5, 9), final(unansweredRead(6, 7))];
  const problems = checkEveryRead([add(0, 1, 1), read(8, 9, 9), ...wrong]);
  expect(problems.map((problem) => problem.operation)).toEqual([wrong[0], wrong[1], read(8, 9, 9), wrong[2]]);
});

/** The next step of one of three processes, with all the random choices for that step. */
interface Turn {
  readonly process: number;
  readonly f: 'add' | 'read';
  readonly delta: number;
  readonly outcome: Outcome;
  /** Whether and when an unacknowledged add takes effect. */
  readonly effect: 'early' | 'late' | 'never';
  /** What a read returns: the current value, an old value, or an incorrect value. */
  readonly look: 'now' | 'past' | 'wrong';
  readonly final: boolean;
}

const turnLooking = (...looks: Turn['look'][]): fc.Arbitrary<Turn> =>
  fc.record({
    process: fc.nat(2),
    f: fc.constantFrom('add', 'read'),
    delta: fc.constantFrom(0, 1, 1, 2, 5, 9),
    outcome: fc.constantFrom('ok', 'ok', 'ok', 'info', 'fail'),
    effect: fc.constantFrom('early', 'late', 'never'),
    look: fc.constantFrom(...looks),
    final: fc.boolean(),
  });

/**
 * Returns a history that a correct counter could have produced, except for the reads that are chosen to be stale or
 * incorrect. Each process has at most one open operation, and each turn begins or ends an operation.
 */
function play(turns: readonly Turn[]): Operation[] {
  const operations: Operation[] = [];
  const processes = [0, 1, 2];
  const open = new Map<number, (completed: Moment) => Operation>();
  const totals = [0];
  let index = 0;
  const now = (): number => totals.at(-1) ?? 0;
  const happen = (delta: number): void => void totals.push(now() + delta);

  const see = ({ look, delta }: Turn): number => {
    if (look === 'now') return now();
    return look === 'past' ? (totals.at(-1 - delta) ?? 0) : now() + delta - 2;
  };
  const begin = (next: Turn): ((completed: Moment) => Operation) => {
    const { f, delta, outcome, effect } = next;
    const base = {
      process: processes[next.process] ?? 0,
      node: `n${next.process}`,
      invoked: moment(index++),
    };
    if (f === 'read') {
      const early = see(next);
      return (completed) => {
        const asked = { ...base, f, fields: {}, completed, final: next.final };
        if (outcome !== 'ok') return { ...asked, outcome: 'fail' };
        return { ...asked, outcome, value: effect === 'early' ? early : see(next) };
      };
    }
    const happensEarly = outcome !== 'fail' && effect === 'early';
    const happensLate = !happensEarly && (outcome === 'ok' || (outcome === 'info' && effect === 'late'));
    if (happensEarly) happen(delta);
    return (completed) => {
      if (happensLate) happen(delta);
      return { ...base, f, completed, outcome, fields: { delta }, final: false };
    };
  };
  const end = (slot: number, complete: (completed: Moment) => Operation): void => {
    const operation = complete(moment(index++));
    open.delete(slot);
    operations.push(operation);
    if (operation.outcome === 'info') processes[slot] = operation.process + processes.length;
  };

  for (const next of turns) {
    const complete = open.get(next.process);
    if (complete === undefined) open.set(next.process, begin(next));
    else end(next.process, complete);
  }
  for (const [slot, complete] of open) end(slot, complete);
  return operations;
}

const mostlyRight = turnLooking('now', 'now', 'now', 'now', 'now', 'now', 'now', 'now', 'past', 'wrong');

const history = fc.array(mostlyRight, { maxLength: 30, size: 'max' }).map(play);

/** Returns the sum of `base` and each subset of `adds`. */
function sums(base: number, adds: readonly Operation[]): Set<number> {
  const [first, ...rest] = adds;
  if (first === undefined) return new Set([base]);
  return new Set([...sums(base, rest), ...sums(base + deltaOf(first), rest)]);
}

const total = (adds: readonly Operation[]): number => adds.reduce((sum, each) => sum + deltaOf(each), 0);

/** A reference checker: returns the incorrect reads by applying the definitions to one read at a time. */
function wrongReads(operations: readonly Operation[]): Operation[] {
  const adds = operations.filter((operation) => operation.f === 'add');
  const reads = operations.filter((operation) => operation.f === 'read');
  return reads.filter(({ value, final: isFinal, invoked, completed }) => {
    if (value === undefined) return isFinal;
    const must = adds.filter((a) => a.outcome === 'ok' && a.completed.index < invoked.index);
    const optional = adds.filter(
      (a) => a.outcome !== 'fail' && a.invoked.index < completed.index && !must.includes(a),
    );
    const before = reads.filter((r) => r.value !== undefined && r.completed.index < invoked.index);
    const minimums = before.map(
      (r) => Number(r.value) + total(must.filter((a) => a.invoked.index > r.completed.index)),
    );
    return (
      !sums(total(must), optional).has(Number(value)) || minimums.some((minimum) => minimum > Number(value))
    );
  });
}

const byInvocation = (reads: readonly Operation[]): Operation[] =>
  reads.toSorted((a, b) => a.invoked.index - b.invoked.index);

const blamed = (problems: readonly Problem[]): Operation[] =>
  problems.map((problem) => problem.operation).filter((operation) => operation.f === 'read');

test('on random histories, the checker reports exactly the same reads as a brute-force reference checker', () => {
  fc.assert(
    fc.property(history, (operations) => {
      expect(byInvocation(blamed(checkEveryRead(operations)))).toEqual(byInvocation(wrongReads(operations)));
    }),
    { numRuns: 1000 },
  );
});

test('the checker reports the same reads if the list of operations is reversed', () => {
  fc.assert(
    fc.property(history, (operations) => {
      expect(byInvocation(blamed(checkEveryRead(operations.toReversed())))).toEqual(
        byInvocation(blamed(checkEveryRead(operations))),
      );
    }),
  );
});

test('the random histories include many valid and many invalid ones, and cover every kind of problem', () => {
  const sample = fc.sample(history, { numRuns: 1000, seed: 1 });
  const right = sample.filter((operations) => wrongReads(operations).length === 0);
  expect(right.length).toBeGreaterThan(200);
  expect(right.length).toBeLessThan(800);
  const texts = sample.flatMap((operations) => problemsOf(...operations)).join('\n');
  for (const reason of [
    'misses',
    'the largest sum',
    'is not one of the sums',
    'goes back',
    'failed its final',
  ]) {
    expect(texts.split(reason).length).toBeGreaterThan(20);
  }
});

test('reads that return the current value are never reported, however many adds have an unknown outcome', () => {
  const right = fc.array(turnLooking('now'), { maxLength: 60, size: 'max' });
  fc.assert(
    fc.property(right, (turns) => {
      expect(blamed(checkEveryRead(play(turns))).filter((r) => r.outcome === 'ok')).toEqual([]);
    }),
  );
});
