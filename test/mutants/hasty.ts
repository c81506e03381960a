/**
 * Planted bugs over the shipped counter: it is right and fast in all else, so that only the moment of the mistake shows
 * them, and only where messages overtake each other or a node dies just then.
 */
import { type Client, answer } from '../../src/node/interface.ts';
import { StoredCounter } from '../../src/node/counter.ts';
import { gTotal } from '../../src/common/crdt/g-counter.ts';
import { silent } from '../../src/common/runtime/log.ts';
import type { MutantOptions, ShippedMutantKind } from './plain.ts';

/** The shipped counter, as a design to plant bugs in. */
export class ShippedCounter extends StoredCounter<number> {
  constructor(options: MutantOptions) {
    super({ ...options, kind: gTotal, retryMs: 1000, deadlineMs: 4000, log: silent });
  }
}

/** Acknowledges before its swap, which it then makes and repeats as it should. */
class AcknowledgeBeforeSwap extends ShippedCounter {
  override add(delta: number, client: Client<void>): void {
    super.add(delta, { resolve: () => {}, reject: () => {} });
    client.resolve();
  }
}

/** Lets reads join a sweep that runs already. */
class ShareRunningSweep extends ShippedCounter {
  #sweep: Promise<number> | undefined;

  override read(client: Client<number>): void {
    this.#sweep ??= new Promise<number>((resolve, reject) => super.read({ resolve, reject })).finally(
      () => (this.#sweep = undefined),
    );
    answer(client, this.#sweep);
  }
}

export const hastyMutants: Readonly<Record<string, ShippedMutantKind>> = {
  'acknowledge-before-swap': AcknowledgeBeforeSwap,
  'share-running-sweep': ShareRunningSweep,
};
