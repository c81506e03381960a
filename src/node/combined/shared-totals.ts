/**
 * Answers the requests of the combined counter directly from the store, without asking a combiner.
 *
 * While this node is the only writer of the shared key, one compare-and-swap answers many adds and reads. When other
 * nodes write the key too, some swaps fail. Reads then do not wait for a successful swap, but use a barrier and a read
 * of the key.
 */
import { LateClaims, type LateClaimsOptions } from './late-claims.ts';
import { isRead, mergedClaims, Queue, type QueueOptions, type Request } from './queue.ts';
import { SharedVector, type SharedVectorOptions } from './shared-vector.ts';
import { includes } from './vector.ts';

interface SharedTotalsOptions<Total>
  extends SharedVectorOptions<Total>, QueueOptions, LateClaimsOptions<Total> {
  /**
   * Called when at least two swaps in a row have lost to other nodes. This node does not swap again until the promise
   * resolves.
   */
  readonly onOvertaken: (requests: readonly Request<Total>[]) => Promise<void>;
}

export class SharedTotals<Total> {
  readonly #options: SharedTotalsOptions<Total>;
  readonly #vector: SharedVector<Total>;
  readonly #lateClaims: LateClaims<Total>;
  /** The requests that will be answered by a compare-and-swap of the shared key. */
  readonly #swapping: Queue<Total>;
  /** The reads that will be answered by a barrier and a read of the shared key, without a compare-and-swap. */
  readonly #reading: Queue<Total>;
  #isAlone = false;
  /** How many swaps in a row have been refused. */
  #refusals = 0;

  constructor(options: SharedTotalsOptions<Total>) {
    this.#options = options;
    this.#vector = new SharedVector(options);
    this.#lateClaims = new LateClaims(options);
    this.#swapping = new Queue(options, () => this.#swap());
    this.#reading = new Queue(options, () => this.#read());
  }

  /** Whether this node seems to be the only one that writes the shared key. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  /**
   * Queues requests. An add is answered once its new total is in the store. A read is answered with all totals as they
   * were at some moment after this call.
   */
  add(requests: readonly Request<Total>[]): void {
    const isForReading = (request: Request<Total>): boolean => isRead(request) && !this.#isAlone;
    this.#reading.add(requests.filter(isForReading));
    this.#swapping.add(requests.filter((request) => !isForReading(request)));
  }

  delete(request: Request<Total>): void {
    this.#swapping.delete(request);
    this.#reading.delete(request);
  }

  /** Tries to answer all waiting requests with one swap. */
  async #swap(): Promise<void> {
    const { arithmetic, onOvertaken } = this.#options;
    const { isWaiting } = this.#swapping;
    const { version, totals } = this.#vector.latest;
    const isStored = (request: Request<Total>): boolean =>
      !isRead(request) && includes(arithmetic, totals, request.claims);
    this.#answer(this.#swapping.requests.filter(isStored));
    const { requests } = this.#swapping;
    if (requests.length === 0) {
      this.#refusals = 0;
      this.#lateClaims.stored();
      return;
    }
    const claims = mergedClaims(arithmetic, requests);
    if (await this.#vector.swap(claims, isWaiting)) {
      this.#isAlone = this.#refusals === 0;
      this.#refusals = 0;
      this.#answer(requests);
      this.#lateClaims.swapped();
      return;
    }
    this.#isAlone = false;
    this.#refusals++;
    const reads = this.#swapping.requests.filter(isRead);
    for (const read of reads) this.#swapping.delete(read);
    this.#reading.add(reads);
    if (claims.size === 0) return;
    this.#lateClaims.refused(claims);
    // Pass on all waiting requests, including those that arrived during the swap. Their claims include the earlier
    // ones.
    if (this.#refusals > 1) await onOvertaken(this.#swapping.requests);
    // Read the key even if every request has been answered meanwhile. Otherwise the next swap would start from an
    // outdated value and fail too.
    await this.#vector.read(isWaiting);
    if (this.#vector.latest.version > version) return;
    await this.#vector.barrier(isWaiting);
    await this.#vector.read(isWaiting);
  }

  /**
   * Answers the waiting reads with a barrier and a read of the shared key. Unlike a swap, this cannot lose to other
   * nodes.
   */
  async #read(): Promise<void> {
    const { requests, isWaiting } = this.#reading;
    await this.#vector.barrier(isWaiting);
    this.#isAlone = !(await this.#vector.read(isWaiting));
    this.#answer(requests);
  }

  #answer(requests: readonly Request<Total>[]): void {
    for (const { reply } of requests) reply.resolve(this.#vector.latest.totals);
  }
}
