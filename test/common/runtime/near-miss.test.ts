import { expect, test } from 'vitest';
import { didYouMean } from '../../../src/common/runtime/near-miss.ts';

const words = ['partition', 'isolate-store', 'loss', 'kill', 'pause', 'all', 'w'];

test.each([
  ['partitions', ' (did you mean partition?)'],
  ['partiton', ' (did you mean partition?)'],
  ['parittion', ' (did you mean partition?)'],
  ['Partition', ' (did you mean partition?)'],
  ['isolatestore', ' (did you mean isolate-store?)'],
  ['los', ' (did you mean loss?)'],
  ['kil', ' (did you mean kill?)'],
  // A word is not a typo if it needs three edits, or if most of a short word would have to change.
  ['partitioned!', ''],
  ['flood', ''],
  ['hall', ' (did you mean all?)'],
  ['lass', ' (did you mean loss?)'],
  ['mess', ''],
  ['x', ''],
  ['', ''],
])('didYouMean suggests a candidate only for a close typo: for %j it returns %j', (word, guess) => {
  expect(didYouMean(word, words)).toBe(guess);
});

test('didYouMean suggests the closest candidate wherever it is in the list, and the first one if there is a tie', () => {
  expect(didYouMean('node', ['nodes', 'mode', 'node'], '--')).toBe(' (did you mean --node?)');
  expect(didYouMean('noded', ['mode', 'nodes', 'node'], '--')).toBe(' (did you mean --nodes?)');
});
