import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ByteCollector } from '../../../src/common/runtime/byte-collector.ts';

test('a collector returns its pieces in order, and allocates at most twice their length, or what it expects', () => {
  fc.assert(
    fc.property(fc.array(fc.uint8Array()), fc.nat(60), (pieces, expectedBytes) => {
      const collector = new ByteCollector(expectedBytes);
      for (const piece of pieces) {
        collector.add(Buffer.from(piece));
        const { length, capacity } = collector;
        expect(capacity).toBeLessThanOrEqual(
          Math.min(2 * length, length > expectedBytes ? Infinity : expectedBytes),
        );
      }
      expect(collector.take()).toEqual(Buffer.concat(pieces));
      expect([collector.length, collector.capacity]).toEqual([0, 0]);
    }),
  );
});
