import { MemoryKeyValueStore } from '../../src/node/memory-store.ts';
import type { KeyValueStore, SwapOutcome } from '../../src/node/seq-kv-client.ts';
import type { VirtualClock } from '../../src/common/sim/virtual-clock.ts';

export const ROUND_TRIP_MS = 100;

/** A linearizable store with a latency of 50 ms each way, which records requests and can lose them or their replies. */
export class DistantStore implements KeyValueStore {
  readonly values = new MemoryKeyValueStore();
  readonly requests: string[] = [];
  /** Decides the fate of each request: `deaf` loses the request, and `mute` performs it but loses the reply. */
  behave: (request: string) => 'answer' | 'deaf' | 'mute' = () => 'answer';
  roundTripMs = ROUND_TRIP_MS;
  readonly #clock: VirtualClock;

  constructor(clock: VirtualClock) {
    this.#clock = clock;
  }

  read(key: string): Promise<unknown> {
    return this.#request(`read ${key}`, () => this.values.read(key));
  }

  write(key: string, value: unknown): Promise<void> {
    return this.#request(`write ${key}`, () => this.values.write(key, value));
  }

  compareAndSwap(key: string, from: unknown, to: unknown, create: boolean): Promise<SwapOutcome> {
    const request = `cas ${key} ${JSON.stringify(from)} ${JSON.stringify(to)}`;
    return this.#request(request, () => this.values.compareAndSwap(key, from, to, create));
  }

  #request<T>(request: string, operation: () => Promise<T>): Promise<T> {
    this.requests.push(request);
    const behaviour = this.behave(request);
    return new Promise((resolve) => {
      if (behaviour === 'deaf') return;
      this.#clock.after(this.roundTripMs / 2, () => {
        void operation().then((answer) => {
          if (behaviour === 'answer') this.#clock.after(this.roundTripMs / 2, () => resolve(answer));
        });
      });
    });
  }
}
