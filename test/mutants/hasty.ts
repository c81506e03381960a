/**
 * Planted bugs in the real counter. The counter is otherwise correct and fast, so each bug only shows in a short
 * window, and only if messages are reordered or a node crashes at that moment.
 */
import { PerNodeCounter } from '../../src/node/counter.ts';
import { gTotal } from '../../src/common/crdt/g-counter.ts';
import { silent } from '../../src/common/runtime/log.ts';
import type { MutantKind, MutantOptions } from './plain.ts';

/** The real counter, as a base class for planted bugs. */
export class ShippedCounter extends PerNodeCounter<number> {
  constructor(options: MutantOptions) {
    super({ ...options, arithmetic: gTotal, retryMs: 1000, deadlineMs: 4000, log: silent });
  }
}

/** Acknowledges an add before its CAS, and then sends and retries the CAS as usual. */
class AcknowledgeBeforeSwap extends ShippedCounter {
  override async add(delta: number): Promise<void> {
    super.add(delta).catch(() => {});
  }
}

/** Lets a read reuse a fetch of the totals that started before the read arrived. */
class ShareRunningSweep extends ShippedCounter {
  #sweep: Promise<number> | undefined;

  override read(): Promise<number> {
    this.#sweep ??= super.read().finally(() => (this.#sweep = undefined));
    return this.#sweep;
  }
}

export const hastyMutants: Readonly<Record<string, MutantKind>> = {
  'acknowledge-before-swap': AcknowledgeBeforeSwap,
  'share-running-sweep': ShareRunningSweep,
};
