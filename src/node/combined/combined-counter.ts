/**
 * The counter for `--counter combined`, which keeps all totals under one key. Without faults, an operation usually
 * costs four messages or fewer, regardless of the number of nodes.
 *
 * The value under that key is called the *vector*. A *claim* is a node's new total that still has to be merged into the
 * vector. A node sends its claim to a *combiner*, one of the first nodes of the cluster. The combiner stores the claims
 * of many nodes with one compare-and-swap, and replies with all totals. Requests that arrive in the meantime share the
 * next exchange with the combiner.
 *
 * Claims merge by maximum, so it is safe to repeat a claim or to send it by several paths at once. A node whose
 * combiner does not reply can therefore go to the store itself. docs/how-it-works.md has the details.
 */
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { uniqueIntegers } from '../../common/runtime/random.ts';
import { type CounterOptions, sumOverflowError, totalOverflowError } from '../counter.ts';
import type { Counter, Handler } from '../message-loop.ts';
import { OpenRequests } from '../requests.ts';
import { type AskCombiner, type Combined, combineHandler } from './combine-request.ts';
import { type Ask, Combiners } from './combiners.ts';
import { isRead, mergedClaims, Queue, type Request } from './queue.ts';
import { SharedTotals } from './shared-totals.ts';
import { none, type Totals } from './vector.ts';

/**
 * Up to this many requests may be in flight before the next exchange has to wait for the previous one. With so few
 * requests, batching would save hardly any messages.
 */
const FEW_REQUESTS = 4;

/**
 * The options of a combined counter. `nodeIds` must be in the same order on all nodes, because its first nodes are the
 * combiners.
 */
export interface CombinedCounterOptions<Total> extends CounterOptions<Total> {
  /** Calls `combine` on another node. */
  readonly ask: AskCombiner<Total>;
}

export class CombinedCounter<Total> implements Counter {
  readonly handlers: ReadonlyMap<string, Handler>;
  readonly #ask: AskCombiner<Total>;
  readonly #arithmetic: CounterType<Total>;
  readonly #incarnation: string;
  readonly #shared: SharedTotals<Total>;
  readonly #combiners: Combiners;
  readonly #open: OpenRequests;
  /** The requests that are waiting to be sent to a combiner or to the store. */
  readonly #waiting: Queue<Total>;
  /** The number of requests whose exchange with a combiner has started but not finished. */
  #inFlight = 0;
  /** The sum of all adds that this process has claimed, whether or not they have reached the store. */
  #total: Total;

  constructor(options: CombinedCounterOptions<Total>) {
    const { arithmetic, nodeId, nodeIds, clock, random, deadlineMs } = options;
    const handler = combineHandler(arithmetic, (claims, wantsTotals) => this.combine(claims, wantsTotals));
    this.handlers = new Map([['combine', handler]]);
    this.#ask = options.ask;
    this.#arithmetic = arithmetic;
    this.#total = arithmetic.zero;
    this.#incarnation = `${nodeId}~${uniqueIntegers(random)().toString(36)}`;
    this.#combiners = new Combiners(nodeId, nodeIds, clock);
    this.#open = new OpenRequests(clock, deadlineMs);
    this.#shared = new SharedTotals({
      ...options,
      onLateClaims: (claims) => void this.combine(claims, false).catch(() => {}),
      onOvertaken: (requests) => this.#combiners.askAll(this.#asking(requests)),
    });
    this.#waiting = new Queue(options, () => this.#exchange());
  }

  async add(delta: number): Promise<void> {
    if (delta !== 0) await this.#request(delta, none);
  }

  async read(): Promise<number> {
    const totals = await this.#request(0, none);
    const value = this.#arithmetic.value(totals.values());
    if (value === undefined) throw sumOverflowError();
    return value;
  }

  /**
   * Acts as the combiner for another node: merges that node's new totals, `claims`, into the store. If `wantsTotals` is
   * set, also resolves with all totals as they were at some moment after this call.
   */
  async combine(claims: Totals<Total>, wantsTotals: boolean): Promise<Combined<Total>> {
    const [totals] = await Promise.all([
      wantsTotals ? this.#request(0, none) : none,
      claims.size > 0 ? this.#request(0, claims) : none,
    ]);
    return { totals, isAlone: this.#shared.isAlone };
  }

  close(): void {
    this.#open.close();
  }

  #request(delta: number, claims: Totals<Total>): Promise<Totals<Total>> {
    return new Promise((resolve, reject) => {
      const request: Request<Total> = {
        delta,
        claims,
        isSettled: false,
        reply: this.#open.open(resolve, reject, () => this.#drop(request)),
      };
      this.#waiting.add([request]);
    });
  }

  /** Sends all waiting requests to a combiner or to the store. Resolves when the next group of requests may be sent. */
  async #exchange(): Promise<void> {
    const { requests } = this.#waiting;
    for (const request of requests) {
      this.#waiting.delete(request);
      if (request.delta !== 0 && !request.reply.mayTakeEffect) this.#claim(request);
    }
    this.#inFlight += requests.length;
    const exchanged = this.#serve(requests).then(() => (this.#inFlight -= requests.length));
    if (this.#inFlight > FEW_REQUESTS) await exchanged;
  }

  /**
   * Tries to have a combiner answer the requests. If none does, the requests go to the store or wait for the next
   * combiner.
   */
  async #serve(requests: readonly Request<Total>[]): Promise<void> {
    const isForCombiner = this.#combiners.areUsefulForReads || requests.some(({ claims }) => claims.size > 0);
    if (isForCombiner && (await this.#combiners.ask(this.#asking(requests)))) return;
    // If another combiner is available, adds wait for the next exchange with it. Reads go straight to the store, which
    // costs no more messages. If no combiner is available, everything goes to the store.
    const isForShared = this.#combiners.areAvailable ? isRead : () => true;
    this.#shared.add(requests.filter(isForShared));
    this.#waiting.add(requests.filter((request) => !isForShared(request)));
  }

  /** Returns a function that sends `requests` to a given combiner, and resolves them with the combiner's reply. */
  #asking(requests: readonly Request<Total>[]): Ask {
    return async (nodeId) => {
      const claims = mergedClaims(this.#arithmetic, requests);
      const { totals, isAlone } = await this.#ask(nodeId, claims, requests.some(isRead));
      for (const { reply } of requests) reply.resolve(totals);
      return isAlone;
    };
  }

  /** Removes a request that has succeeded or failed from all queues. */
  #drop(request: Request<Total>): void {
    request.isSettled = true;
    this.#waiting.delete(request);
    this.#shared.delete(request);
  }

  /**
   * Adds a request's delta to this process's total, and attaches the new total to the request as the claim to store.
   * Rejects the request instead if the total would exceed 2^53 − 1.
   */
  #claim(add: Request<Total>): void {
    const raised = this.#arithmetic.increment(this.#total, add.delta);
    if (raised === undefined) {
      add.reply.reject(totalOverflowError(add.delta));
    } else {
      this.#total = raised;
      add.claims = new Map([[this.#incarnation, raised]]);
      add.reply.mayTakeEffect = true;
    }
  }
}
