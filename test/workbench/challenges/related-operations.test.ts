/** A violation lists the other operations that contradict the failing operation. */
import { expect, test } from 'vitest';
import type { Level } from '../../../src/workbench/challenges/challenge.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { FINAL, given, poll, read, send, type Step, traceOf, txn } from './histories.ts';

const echo = (text: string, answer: string): Step => ['echo', { echo: text }, answer];
const id = (value: number): Step => ['generate', {}, value];

// prettier-ignore
test.each<[anomaly: string, stage: string, steps: readonly Step[], others: readonly number[], level?: Level]>([
  ['wrong-echo', '1', [echo('a', 'a'), echo('a', 'a'), echo('b', 'a'), echo('a', 'a')], [1]],
  ['duplicated', '2', [id(1), id(2), id(1)], [0]],
  ['lost', '3b', [given(0), given(1), read([0], FINAL)], [1]],
  ['inconsistent-offsets', '5b', [send(1, 0), send(2, 1), send(3, 1)], [1]],
  ['duplicate', '5b', [send(1, 0), send(2, 1), poll(0, [[0, 1], [2, 2]])], [1]],
  ['nonmonotonic-poll', '5b', [send(1, 0), poll(0, [[0, 1]]), poll(1, [[0, 1]])], [0, 1]],
  ['int-nonmonotonic-poll', '5b', [send(1, 0), send(2, 1), poll(0, [[1, 2], [0, 1]])], [0, 1]],
  ['poll-skip', '5b', [send(1, 0), poll(0, [[0, 1]]), send(2, 1), send(3, 2), poll(1, [[2, 3]])], [1, 2, 3]],
  ['unseen', '5b', [send(1, 0), send(2, 1), poll(0, [[0, 1]], FINAL)], [1]],
  ['G1a', '5b', [send(1, 0), send(2, undefined, { outcome: 'fail' }), poll(0, [[0, 1], [1, 2]])], [1]],
  ['nonmonotonic-send', '5b', [send(1, 1), send(2, 2), send(3, 0, { process: 0 })], [0]],
  ['missing-at-node', '5b', [send(1, 0), send(2, 1), poll(0, [[0, 1]], FINAL)], [1], 'strict'],
  ['lost-commit', '5b', [['commit', { offsets: { 1: 3 } }], ['list', { keys: ['1'] }, {}]], [0], 'strict'],
  ['G1b', '6c', [txn('w2=1'), txn('w1=1 w1=2'), txn('r1=1')], [1]],
  ['G1c', '6c', [txn('w1=1 r3=1'), txn('w4=1'), txn('w2=1 r1=1'), txn('w3=1 r2=1')], [0, 2]],
  ['divergence', '6c', [txn('w1=1'), txn('w2=1'), txn('w1=2'), txn('r1=1 r2=1', FINAL), txn('r1=2 r2=1', FINAL)], [0, 2, 3], 'strict'],
])('the anomaly %s in challenge %s lists the other operations that are involved', (anomaly, stage, steps, others, level = 'required') => {
  const trace = traceOf(steps);
  const found = [...(challengeNamed(stage)?.check(trace, level) ?? [])].find((each) => each.anomaly === anomaly);
  expect(found?.others?.map((other) => trace.operations.indexOf(other)).toSorted((a, b) => a - b)).toEqual(others);
});
