/**
 * Counts under one key that all nodes share.
 *
 * An operation costs at most four messages, however many nodes there are. A node sends its clients' adds to a
 * *combiner*, another node, which stores the claims of all nodes that asked it with one compare-and-swap, and answers
 * with all totals. Requests that arrive meanwhile share the next exchange. Claims can be repeated and take several
 * ways at once, so a node whose combiner is silent goes to the store itself. docs/how-it-works.md tells why this is
 * right.
 */
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { uniqueIntegers } from '../../common/runtime/random.ts';
import { type CounterOptions, sumOverflowError, totalOverflowError } from '../counter.ts';
import type { Counter, Handler } from '../message-loop.ts';
import { OpenRequests } from '../requests.ts';
import { type AskCombiner, type Combined, combineHandler } from './combine-request.ts';
import { type Ask, Combiners } from './combiners.ts';
import { isRead, mergedClaims, Queue, type QueueOptions, type Request } from './queue.ts';
import { SharedTotals } from './shared-totals.ts';
import { none, type Totals } from './vector.ts';

/**
 * While no more requests than these are on their way, the next exchange does not wait: that would save few messages.
 */
const FEW_REQUESTS = 4;

/** All nodes must agree on the order of `nodeIds`. */
export interface CombinedCounterOptions<Total>
  extends CounterOptions<Total>, Pick<QueueOptions, 'isInMemory'> {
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
  /** The requests for the next exchange. */
  readonly #waiting: Queue<Total>;
  /** How many requests are part of an exchange. */
  #inFlight = 0;
  /** The total of this incarnation's adds, sent or not. */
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
   * Stores claims of other nodes. Resolves with all totals as they were at some moment after the call, if
   * `wantsTotals`.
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

  async #request(delta: number, claims: Totals<Total>): Promise<Totals<Total>> {
    const request: Request<Total> = {
      delta,
      claims,
      isSettled: false,
      reply: this.#open.open(() => this.#drop(request)),
    };
    this.#waiting.add([request]);
    return await request.reply.promise;
  }

  /** Begins an exchange for all waiting requests. Resolves when the next can begin. */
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

  /** Asks a combiner to answer requests, or turns to the store. */
  async #serve(requests: readonly Request<Total>[]): Promise<void> {
    const isForCombiner = this.#combiners.areUsefulForReads || requests.some(({ claims }) => claims.size > 0);
    if (isForCombiner && (await this.#combiners.ask(this.#asking(requests)))) return;
    // There is another combiner for the next exchange, unless all are silent. A read costs no more without one.
    const isForShared = this.#combiners.areAvailable ? isRead : () => true;
    this.#shared.add(requests.filter(isForShared));
    this.#waiting.add(requests.filter((request) => !isForShared(request)));
  }

  /** Returns a function that asks another node to answer requests. */
  #asking(requests: readonly Request<Total>[]): Ask {
    return async (nodeId) => {
      const claims = mergedClaims(this.#arithmetic, requests);
      const { totals, isAlone } = await this.#ask(nodeId, claims, requests.some(isRead));
      for (const { reply } of requests) reply.resolve(totals);
      return isAlone;
    };
  }

  /** Stops working on a request. */
  #drop(request: Request<Total>): void {
    request.isSettled = true;
    this.#waiting.delete(request);
    this.#shared.delete(request);
  }

  /** Adds an add to our total, or refuses it if that would take a number in it past 2^53 − 1. */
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
