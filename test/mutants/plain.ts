/**
 * Planted bugs in the simplest correct counter. Each one is a plausible design that people have really built, and the
 * workbench must detect all of them.
 */
import type { KeyValueStore } from '../../src/node/seq-kv-client.ts';
import type { Cluster, Counter } from '../../src/node/message-loop.ts';
import type { Clock } from '../../src/common/runtime/clock.ts';
import { type Random, uniqueIntegers } from '../../src/common/runtime/random.ts';

export interface MutantOptions extends Cluster {
  readonly store: KeyValueStore;
  readonly random: Random;
  readonly clock: Clock;
}

export type MutantCounter = Counter;

export type MutantKind = new (options: MutantOptions) => MutantCounter;

/**
 * A counter that is correct as long as no message is lost and no node restarts. It is slow, because it neither batches
 * nor caches anything.
 */
export class PlainCounter implements MutantCounter {
  protected readonly store: KeyValueStore;
  protected readonly nodeId: string;
  protected readonly nodeIds: readonly string[];
  protected readonly clock: Clock;
  readonly #nextBarrier: () => number;
  #lastAdd: Promise<void> = Promise.resolve();

  constructor({ store, nodeId, nodeIds, random, clock }: MutantOptions) {
    this.store = store;
    this.nodeId = nodeId;
    this.nodeIds = nodeIds;
    this.clock = clock;
    this.#nextBarrier = uniqueIntegers(random);
  }

  add(delta: number): Promise<void> {
    return this.enqueue(() => this.raise(delta));
  }

  async read(): Promise<number> {
    await this.barrier();
    return this.sum(this.nodeIds.map((id) => this.key(id)));
  }

  close(): void {}

  /** Runs `add` after all earlier adds have finished. */
  protected enqueue(add: () => Promise<void>): Promise<void> {
    const done = this.#lastAdd.then(add);
    this.#lastAdd = done.catch(() => {});
    return done;
  }

  protected key(nodeId: string): string {
    return `counter-${nodeId}`;
  }

  protected async raise(delta: number): Promise<void> {
    const key = this.key(this.nodeId);
    for (;;) {
      const from = await this.sum([key]);
      if ((await this.store.compareAndSwap(key, from, from + delta, true)) === 'ok') return;
    }
  }

  protected async barrier(): Promise<void> {
    await this.store.write(`barrier-${this.nodeId}`, this.#nextBarrier());
  }

  protected async sum(keys: readonly string[]): Promise<number> {
    const totals = await Promise.all(keys.map((key) => this.store.read(key)));
    return totals.reduce<number>((sum, total) => sum + Number(total ?? 0), 0);
  }
}

/** The textbook solution: sums all keys and trusts that reads are fresh. */
class NoBarrier extends PlainCounter {
  protected override async barrier(): Promise<void> {}
}

/** Keeps the whole counter under one key, which all nodes update with a CAS. */
class SharedKey extends NoBarrier {
  override read(): Promise<number> {
    return this.sum(['counter']);
  }

  protected override key(): string {
    return 'counter';
  }
}

/**
 * Uses a CAS from its total to the same total as a barrier. That looks like a write, but it does not change the store,
 * so the next read may be stale.
 */
class SwapSameValue extends PlainCounter {
  protected override async barrier(): Promise<void> {
    const key = this.key(this.nodeId);
    const total = await this.sum([key]);
    await this.store.compareAndSwap(key, total, total, true);
  }
}

/** Acknowledges an add before its CAS is confirmed. */
class AcknowledgeEarly extends PlainCounter {
  override async add(delta: number): Promise<void> {
    void super.add(delta);
  }
}

/** Lets a read reuse a fetch of the totals that started before the read arrived. */
class JoinRunningSweep extends PlainCounter {
  #sweep: Promise<number> | undefined;

  override read(): Promise<number> {
    this.#sweep ??= super.read().finally(() => (this.#sweep = undefined));
    return this.#sweep;
  }
}

/** Off by one: never reads the last node's key. */
class ForgetNode extends PlainCounter {
  override async read(): Promise<number> {
    await this.barrier();
    return this.sum(this.nodeIds.slice(0, -1).map((id) => this.key(id)));
  }
}

export const plainMutants: Readonly<Record<string, MutantKind>> = {
  'no-barrier': NoBarrier,
  'shared-key': SharedKey,
  'swap-same-value': SwapSameValue,
  'acknowledge-early': AcknowledgeEarly,
  'join-running-sweep': JoinRunningSweep,
  'forget-node': ForgetNode,
};
