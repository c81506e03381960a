/**
 * Answers requests from the store, without a combiner.
 *
 * While this node alone changes the vector, one swap answers many requests. While others change it too, some swaps
 * are refused. Reads do not wait for that: they cost a barrier and a read of the vector.
 */
import { LateClaims, type LateClaimsOptions } from './late-claims.ts';
import { isRead, mergedClaims, Queue, type QueueOptions, type Request } from './queue.ts';
import { SharedVector, type SharedVectorOptions } from './shared-vector.ts';
import { includes } from './vector.ts';

interface SharedTotalsOptions<Total>
  extends SharedVectorOptions<Total>, QueueOptions, LateClaimsOptions<Total> {
  /** Called when two swaps in a row have been refused. This node leaves the vector to others until it resolves. */
  readonly onOvertaken: (requests: readonly Request<Total>[]) => Promise<void>;
}

export class SharedTotals<Total> {
  readonly #options: SharedTotalsOptions<Total>;
  readonly #vector: SharedVector<Total>;
  readonly #lateClaims: LateClaims<Total>;
  /** Requests that need a swap. */
  readonly #swapping: Queue<Total>;
  /** Reads that need only a read of the vector. */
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

  /** Whether nobody else seems to change the vector. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  /**
   * Answers requests once their claims are stored. Reads get all totals as they were at some moment after this call.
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
    // More requests may wait by now. A node that stores their claims stores these too.
    if (this.#refusals > 1) await onOvertaken(this.#swapping.requests);
    // Reads even if all have been answered meanwhile: otherwise the next swap would be refused as well.
    await this.#vector.read(isWaiting);
    if (this.#vector.latest.version > version) return;
    await this.#vector.barrier(isWaiting);
    await this.#vector.read(isWaiting);
  }

  /** Answers reads, however often others swap. */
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
