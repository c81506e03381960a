import { describe, expect, test } from 'vitest';
import { hasHadItsChance } from '../../../src/workbench/run/chance.ts';

/** Decides for n0 after steps such as `n1 write KEY`, which are requests to `seq-kv`. `ask` is the client's second request. */
function decisionAfter(steps: string): boolean {
  const messages = steps.split(', ').map((step) => {
    const [src = '', type = '', key = ''] = step.split(' ');
    return step === 'ask'
      ? { src: 'c1', dest: 'n0', body: { type: 'read' } }
      : { src, dest: 'seq-kv', body: { type, key } };
  });
  return hasHadItsChance('n0', ['n0', 'n1', 'n2'], messages);
}

describe('a node that has given a wrong answer', () => {
  test('has had its chance if it has saved, and has then polled a key of each other node', () => {
    expect(decisionAfter('n0 write a, n1 cas b, n2 write c, n0 read b, n0 read c, ask')).toBe(true);
  });

  test.each([
    ['it has not saved', 'n1 write b, n2 write c, n0 read b, n0 read c, ask'],
    ['another node has not saved', 'n0 write a, n1 write b, n0 read b, n0 read c, ask'],
    ['it has polled only one of the others', 'n0 write a, n1 write b, n2 write c, n0 read b, ask'],
    [
      'it polled a key before its node saved',
      'n0 write a, n1 write b, n2 write x, n0 read b, n0 read c, n2 write c, ask',
    ],
    ['it polled before it saved', 'n1 write b, n2 write c, n0 read b, n0 read c, n0 write a, ask'],
    ['it only read its own key', 'n0 write a, n1 write b, n2 write c, n0 read a, ask'],
    ['it only read a shared key, which it writes too', 'n0 cas a, n1 cas a, n2 cas a, n0 read a, ask'],
    [
      'another node has done a part of the polling',
      'n0 write a, n1 write b, n2 write c, n0 read b, n1 read c, ask',
    ],
    [
      'it only read the store for the second request',
      'n0 write a, n1 write b, n2 write c, ask, n0 read b, n0 read c',
    ],
  ])('needs more time if %s', (_, steps) => {
    expect(decisionAfter(steps)).toBe(false);
  });
});
