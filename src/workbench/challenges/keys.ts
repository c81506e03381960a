/**
 * Generates random reads and writes for the log and transaction workloads, in the same way as Jepsen's Elle library.
 */
import type { Random } from '../../common/runtime/random.ts';
import type { WorkloadOptions } from '../run/options.ts';

export type Access =
  | readonly [f: 'r', key: number, value: null]
  | readonly [f: 'w', key: number, value: number];

/** Maelstrom's defaults for `--key-count` and `--max-writes-per-key`. */
export const keyDefaults = { keyCount: 10, maxWritesPerKey: 16 } as const;

/**
 * Returns a function that generates a read or a write with equal probability. There are `keyCount` active keys, and
 * each is twice as likely to be chosen as the previous one. The values written to a key count up from 1. After
 * `maxWritesPerKey` writes, the key is replaced by a new one.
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
