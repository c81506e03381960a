/** Tests which visitors are forgotten at the limit when a log in format 1 is replayed. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Format1Visitors } from '../../../../src/server/store/etcd/format-1-visitors.ts';
import { format1Hash } from './format-1.ts';

test('in format 1, each new visitor at the limit evicts the oldest visitor of a counter that has the most visitors', () => {
  const property = fc.property(fc.array(fc.nat(11), { minLength: 60, maxLength: 120 }), (posts) => {
    const visitors = new Format1Visitors();
    visitors.setLimits({ maxVisitors: 30 });
    const byPost = Array.from({ length: 12 }, (): string[] => []);
    for (const [n, post] of posts.entries()) {
      const hash = format1Hash(`post-${post}`, `visitor-${n}`);
      visitors.add(visitors.entryOf(hash, false, 0));
      byPost[post]?.push(hash);
      if (n < 30) continue;
      const most = Math.max(...byPost.map(({ length }) => length));
      const losers = byPost.filter(([earliest]) => earliest !== undefined && !visitors.has(earliest, 0));
      expect(losers.map(({ length }) => length)).toEqual([most]);
      losers[0]?.shift();
    }
  });
  fc.assert(property, { seed: 1, numRuns: 30 });
});

test('in format 1, the oldest visitor of views is evicted before any other', () => {
  const visitors = new Format1Visitors();
  visitors.setLimits({ maxVisitors: 4 });
  const keys = ['likes', 'likes', 'likes', 'views', 'views'];
  const hashes = keys.map((key, n) => format1Hash(key, `visitor-${n}`));
  for (const [n, hash] of hashes.entries()) visitors.add(visitors.entryOf(hash, keys[n] === 'views', 0));
  expect(hashes.map((hash) => visitors.has(hash, 0))).toEqual([true, true, true, false, true]);
});

test.each([
  ['AA', 'BB'],
  ['BB', 'AA'],
])(
  'in format 1, the first group by name loses a visitor if two are equally large (%s, then %s)',
  (...groups) => {
    const visitors = new Format1Visitors();
    visitors.setLimits({ maxVisitors: 1 });
    for (const group of groups) visitors.add(visitors.entryOf(`${group}12345678`, false, 0));
    expect(['AA', 'BB'].map((group) => visitors.has(`${group}12345678`, 0))).toEqual([false, true]);
  },
);
