/** Tests which visitors a server forgets when it has reached the limit on visitors. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Visitors, visitorHash } from '../../../src/server/store/visitors.ts';

test('at the limit on visitors, each new visitor evicts the oldest visitor of a counter that has the most visitors', () => {
  const property = fc.property(fc.array(fc.nat(11), { minLength: 60, maxLength: 120 }), (posts) => {
    const visitors = new Visitors({ maxVisitors: 30 });
    const byPost = Array.from({ length: 12 }, (): string[] => []);
    for (const [n, post] of posts.entries()) {
      const hash = visitorHash(`post-${post}`, `visitor-${n}`);
      visitors.add(visitors.entryOf(`post-${post}`, hash, 0));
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
