/** Draws the reads and writes of logs and transactions, as Elle's generator does. */
import type { Random } from '../../common/runtime/random.ts';
import type { WorkloadOptions } from '../run/options.ts';

export type Access =
  | readonly [f: 'r', key: number, value: null]
  | readonly [f: 'w', key: number, value: number];

/** Maelstrom's defaults. */
export const keyDefaults = { keyCount: 10, maxWritesPerKey: 16 } as const;

/**
 * Returns a function that draws a read or a write, in equal shares. Each key in use is twice as likely as the one before it. The
 * writes of a key count from 1; after the last, a fresh key takes its place.
 */
export function accesses(options: WorkloadOptions, random: Random): () => Access {
  const { keyCount = keyDefaults.keyCount, maxWritesPerKey = keyDefaults.maxWritesPerKey } = options;
  const inUse = new Map<number, { key: number; writes: number }>();
  let nextKey = keyCount;
  return () => {
    const fromEnd = Math.floor(-Math.log2(1 - random.next() * (1 - 2 ** -keyCount)));
    const place = Math.max(0, keyCount - 1 - fromEnd);
    const state = inUse.get(place) ?? { key: place, writes: 0 };
    inUse.set(place, state);
    if (random.next() < 0.5) return ['r', state.key, null];
    if (state.writes === maxWritesPerKey) Object.assign(state, { key: nextKey++, writes: 0 });
    return ['w', state.key, ++state.writes];
  };
}
