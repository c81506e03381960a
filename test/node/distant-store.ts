import { isDeepStrictEqual } from 'node:util';
import { MemoryKeyValueStore } from '../../src/node/memory-store.ts';
import type { KeyValueStore, SwapOutcome } from '../../src/node/seq-kv-client.ts';
import type { VirtualClock } from '../../src/common/sim/virtual-clock.ts';

export const ROUND_TRIP_MS = 100;

/** A store with a latency of 50 ms each way, which records requests and can lose them or their replies. */
export class DistantStore implements KeyValueStore {
  readonly values = new MemoryKeyValueStore();
  readonly requests: string[] = [];
  /** Decides the fate of each request: `deaf` loses the request, and `mute` performs it but loses the reply. */
  behave: (request: string) => 'answer' | 'deaf' | 'mute' = () => 'answer';
  roundTripMs = ROUND_TRIP_MS;
  /**
   * If set, the store answers from this older state until the next change, as `seq-kv` may. Writes then take 1 ms longer
   * to arrive, so that a read overtakes a barrier unless the node waits for the barrier's reply.
   */
  stale: KeyValueStore | undefined;
  readonly #clock: VirtualClock;

  constructor(clock: VirtualClock) {
    this.#clock = clock;
  }

  read(key: string): Promise<unknown> {
    return this.#request(`read ${key}`, () => (this.stale ?? this.values).read(key));
  }

  write(key: string, value: unknown): Promise<void> {
    return this.#request(`write ${key}`, () => {
      this.stale = undefined;
      return this.values.write(key, value);
    });
  }

  compareAndSwap(key: string, from: unknown, to: unknown, create: boolean): Promise<SwapOutcome> {
    const request = `cas ${key} ${JSON.stringify(from)} ${JSON.stringify(to)}`;
    return this.#request(request, async () => {
      // A swap that changes nothing may act on the older state, in which the key can also be missing.
      const old = await this.stale?.read(key);
      if (this.stale !== undefined && old === undefined && !create) return 'missing';
      if (old !== undefined && !isDeepStrictEqual(old, from)) return 'mismatch';
      if (old !== undefined && isDeepStrictEqual(from, to)) return 'ok';
      const outcome = await this.values.compareAndSwap(key, from, to, create);
      if (outcome === 'ok') this.stale = undefined;
      return outcome;
    });
  }

  /** Returns a store with the present values of some keys, for use as `stale`. */
  async copyOf(...keys: readonly string[]): Promise<KeyValueStore> {
    const copy = new MemoryKeyValueStore();
    for (const key of keys) await copy.write(key, await this.values.read(key));
    return copy;
  }

  #request<T>(request: string, operation: () => Promise<T>): Promise<T> {
    this.requests.push(request);
    const behaviour = this.behave(request);
    const extraMs = this.stale !== undefined && request.startsWith('write') ? 1 : 0;
    return new Promise((resolve) => {
      if (behaviour === 'deaf') return;
      this.#clock.after(this.roundTripMs / 2 + extraMs, () => {
        void operation().then((answer) => {
          if (behaviour === 'answer') this.#clock.after(this.roundTripMs / 2, () => resolve(answer));
        });
      });
    });
  }
}
