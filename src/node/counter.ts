/**
 * Counts in a key-value store whose reads may be stale.
 *
 * Each node keeps its own total under `counter-<node id>`, which no other node changes. An *effective write* changes
 * the store, so it acts on the store's latest state and brings this client to it: a compare-and-swap of our total, or
 * a *barrier*, which writes a value never written before. At most one is in flight. Once confirmed, it acknowledges
 * the adds it carries, and begins a *sweep*, which reads the other totals, for the reads that were waiting when it
 * was sent. A swap without a reply is repeated (retrier.ts); `#commit` decides what a refused repetition means.
 * docs/how-it-works.md tells why this is right.
 */
import type { CounterType } from '../common/crdt/counter-type.ts';
import { type Client, type Counter, CounterError } from './interface.ts';
import { barrierOf, type KeyValueStore } from './memory-store.ts';
import { type OpenRequest, OpenRequests } from './requests.ts';
import { Abandoned, Retrier, type RetrierOptions } from './retry.ts';
import { Rounds } from './combined/rounds.ts';

/** How many sweeps may be under way at once; each has one read per other node in flight. */
const MAX_SWEEPS = 16;

export interface StoredCounterOptions<Total> extends RetrierOptions {
  /** Whether it counts only up, or up and down. */
  readonly kind: CounterType<Total>;
  readonly store: KeyValueStore;
  readonly nodeId: string;
  /** All nodes of the cluster, this one included. */
  readonly nodeIds: readonly string[];
  /** How long a request may take before it fails. */
  readonly deadlineMs: number;
}

interface Add extends OpenRequest {
  readonly kind: 'add';
  readonly delta: number;
  readonly client: Client<void>;
}

interface Read extends OpenRequest {
  readonly kind: 'read';
  readonly client: Client<number>;
}

export class StoredCounter<Total> implements Counter {
  readonly #options: StoredCounterOptions<Total>;
  readonly #kind: CounterType<Total>;
  /** The key of our own total, and those of the others. */
  readonly #key: string;
  readonly #otherKeys: readonly string[];
  readonly #barrier: () => Promise<void>;
  readonly #retrier: Retrier;
  readonly #open: OpenRequests<Add | Read>;
  readonly #writes: Rounds;
  /** Waiting for the next effective write, in order of arrival. */
  #adds = new Set<Add>();
  #reads = new Set<Read>();
  /**
   * Our own total, if the last swap of this incarnation was confirmed; unknown while one is in flight, and before the
   * first. Until then, a swap of an earlier incarnation, or one that was given up, may still land. It cannot land
   * afterwards: totals only grow, so the total that it expects never comes back.
   */
  #total: Total | undefined;
  /** The largest totals that have been read so far, by key. */
  readonly #seen = new Map<string, Total>();
  #sweeps = 0;

  constructor(options: StoredCounterOptions<Total>) {
    this.#options = options;
    this.#kind = options.kind;
    const { nodeId, nodeIds } = options;
    this.#key = counterKey(nodeId);
    this.#otherKeys = nodeIds.filter((id) => id !== nodeId).map(counterKey);
    this.#barrier = barrierOf(options.store, nodeId, options.random);
    this.#retrier = new Retrier(options);
    this.#open = new OpenRequests(options.clock, options.deadlineMs, (request) => {
      if (request.kind === 'add') this.#adds.delete(request);
      else this.#reads.delete(request);
    });
    this.#writes = new Rounds({
      clock: options.clock,
      isNeeded: () => this.#adds.size > 0 || (this.#reads.size > 0 && this.#sweeps < MAX_SWEEPS),
      serve: () => this.#advance(),
      areImmediate: options.store.isImmediate === true,
    });
  }

  add(delta: number, client: Client<void>): void {
    if (delta === 0) return client.resolve();
    const add: Add = { kind: 'add', ticket: -1, delta, sent: false, client };
    if (this.#open.admit(add)) this.#adds.add(add);
    this.#writes.wake();
  }

  read(client: Client<number>): void {
    const read: Read = { kind: 'read', ticket: -1, sent: false, client };
    if (this.#open.admit(read)) this.#reads.add(read);
    this.#writes.wake();
  }

  close(): void {
    this.#open.close();
  }

  /** Makes one effective write for all waiting requests, after learning our total if it is unknown. */
  async #advance(): Promise<void> {
    const reads = this.#takeReads();
    let batch: Add[] = [];
    const wanted = (): boolean => this.#adds.size > 0 || this.#open.hasAny(batch) || this.#open.hasAny(reads);
    try {
      const from = this.#total ?? (this.#adds.size > 0 ? await this.#learn(wanted) : undefined);
      batch = from === undefined ? [] : this.#takeBatch(from);
      if (from !== undefined && batch.length > 0) await this.#commit(from, batch, wanted);
      else if (this.#open.hasAny(reads)) await this.#retrier.persist(this.#barrier, wanted);
      void this.#sweep(reads);
    } catch (error) {
      if (error instanceof Abandoned) return;
      if (!(error instanceof CounterError)) throw error;
      this.#open.fail([...batch, ...this.#adds, ...reads], error);
      this.#adds.clear();
    }
  }

  /** Resolves with our total as it is after a barrier. An earlier swap may still change it. */
  async #learn(wanted: () => boolean): Promise<Total> {
    await this.#retrier.persist(this.#barrier, wanted);
    return this.#retrier.persist(() => this.#readOwnTotal(), wanted);
  }

  #takeReads(): Read[] {
    if (this.#sweeps >= MAX_SWEEPS || this.#reads.size === 0) return [];
    const reads = [...this.#reads];
    this.#reads = new Set();
    return reads;
  }

  /** Takes the waiting adds, and refuses those that would take a number in our total past 2^53 − 1. */
  #takeBatch(from: Total): Add[] {
    const batch: Add[] = [];
    let to = from;
    for (const add of this.#adds) {
      const raised = this.#kind.increment(to, add.delta);
      if (raised === undefined) {
        this.#open.fail(
          [add],
          new CounterError('abort', `${JSON.stringify(to)} with ${add.delta} passes 2^53 - 1`),
        );
      } else {
        to = raised;
        batch.push(add);
      }
    }
    this.#adds = new Set();
    return batch;
  }

  /**
   * Adds a batch to our total. Its adds are acknowledged, or wait again if the swap has not happened and never will.
   *
   * The same swap is sent again and again until there is a reply, which is safe because `from` never comes back. So a
   * mismatch may be the reply to the repetition of a swap that has happened, and the key decides. Neither `from` nor
   * `to`: ours never will happen. `to`: ours has happened, if `from` came from a confirmed swap. If `from` was only
   * read, a forgotten swap of the same size may have happened instead, and the outcome is unknown.
   */
  async #commit(from: Total, batch: readonly Add[], wanted: () => boolean): Promise<void> {
    const to = batch.reduce((total, add) => this.#kind.increment(total, add.delta) ?? total, from);
    const alone = this.#total !== undefined;
    this.#total = undefined;
    for (const add of batch) add.sent = true;
    const { confirmed, total } = await this.#retrier.persist(() => this.#swap(from, to), wanted);
    if (this.#kind.equals(total, to)) {
      this.#total = to;
      if (confirmed || alone) {
        this.#open.resolve(batch, undefined);
      } else {
        const reason = `${this.#key} became ${JSON.stringify(to)}, by this or by an earlier swap`;
        this.#open.fail(batch, new CounterError('timeout', reason));
      }
      return;
    }
    const again = batch.filter((add) => this.#open.has(add));
    for (const add of again) add.sent = false;
    this.#adds = new Set([...again, ...this.#adds]);
  }

  /** Swaps. Resolves with our total afterwards, and whether the store confirmed that this swap made it so. */
  async #swap(from: Total, to: Total): Promise<{ confirmed: boolean; total: Total }> {
    const outcome = await this.#options.store.compareAndSwap(
      this.#key,
      from,
      to,
      this.#kind.equals(from, this.#kind.zero),
    );
    if (outcome === 'ok') return { confirmed: true, total: to };
    await this.#barrier();
    const total = await this.#readOwnTotal();
    if (this.#includes(total, from) && !this.#kind.equals(total, from)) return { confirmed: false, total };
    throw new Error(
      `the store refused to swap ${JSON.stringify(from)} in a key that holds ${JSON.stringify(total)}`,
    );
  }

  /** Resolves `reads` with the sum of all totals, read after an effective write. */
  async #sweep(reads: readonly Read[]): Promise<void> {
    if (reads.length === 0) return;
    this.#sweeps++;
    try {
      const wanted = (): boolean => this.#open.hasAny(reads);
      const own = this.#total;
      const keys = own === undefined ? [this.#key, ...this.#otherKeys] : this.#otherKeys;
      const totals = await Promise.all(
        keys.map((key) => this.#retrier.persist(() => this.#readTotal(key), wanted)),
      );
      this.#see(this.#key, own);
      keys.forEach((key, at) => this.#see(key, totals[at]));
      const value = this.#kind.value(this.#seen.values());
      if (value === undefined) throw new CounterError('abort', 'the value passes 2^53 - 1');
      this.#open.resolve(reads, value);
    } catch (error) {
      if (error instanceof CounterError) this.#open.fail(reads, error);
      else if (!(error instanceof Abandoned)) throw error;
    } finally {
      this.#sweeps--;
      this.#writes.wake();
    }
  }

  #see(key: string, total: Total = this.#kind.zero): void {
    this.#seen.set(key, this.#kind.merge(this.#seen.get(key) ?? total, total));
  }

  async #readOwnTotal(): Promise<Total> {
    const total = await this.#readTotal(this.#key);
    const seen = this.#seen.get(this.#key) ?? this.#kind.zero;
    if (!this.#includes(total, seen)) {
      throw new Error(`${this.#key} fell from ${JSON.stringify(seen)} to ${JSON.stringify(total)}`);
    }
    return total;
  }

  #readTotal(key: string): Promise<Total> {
    return this.#options.store.read(key).then((found) => {
      if (found === undefined) return this.#kind.zero;
      if (this.#kind.isTotal(found)) return found;
      const shown = JSON.stringify(found).slice(0, 100);
      throw new CounterError('abort', `${key} holds ${shown}, which is not a counter's total`);
    });
  }

  #includes(larger: Total, smaller: Total): boolean {
    return this.#kind.equals(this.#kind.merge(larger, smaller), larger);
  }
}

const counterKey = (nodeId: string): string => `counter-${nodeId}`;
