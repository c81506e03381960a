/**
 * Simulates the clients of servers on etcd.
 *
 * Each request goes to a random server. A request with an idempotency key is retried until it gets a response. Retries
 * can go to another server or to two servers at once, and some are sent even after the response has arrived.
 */
import type { Clock } from '../../../common/runtime/clock.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ApiError } from '../../store/api-error.ts';
import type { Counted, Idempotency, NamedCounter, Store } from '../../store/store.ts';
import { below, pick, type Streams } from '../../../common/sim/random.ts';
import type { EtcdOperation, IncrementOperation, OtherOperation } from './checker.ts';
import { type Host, VIEWED_KEY } from './host.ts';

/** The counters that only get ordinary increments. Each of the other keys below exercises one special case. */
const PLAIN_KEYS = ['likes', 'views', 'plays'];
const RAISED_KEY = 'raised';
const MERGED_KEY = 'merged';
const LIKED_KEY = 'liked';
const LARGE_KEY = 'large';
/** Counters that clients drive toward the maximum value of 2^53 - 1, to provoke overflow errors. */
const FULL_KEYS = ['full-1', 'full-2', 'full-3'];
export const KEYS: readonly string[] = [
  ...PLAIN_KEYS,
  RAISED_KEY,
  MERGED_KEY,
  LIKED_KEY,
  VIEWED_KEY,
  LARGE_KEY,
  ...FULL_KEYS,
];

const VISITORS = 30;
const MAX_AMOUNT = 5;
const MAX_TOTAL = 300;
const LARGE_AMOUNT = 2 ** 49;
/** The longest time that a client waits for a response before it retries. */
const MAX_RETRY_MS = 4000;
/** The share of answers to idempotent requests that are lost. */
const LOST_ANSWERS = 0.1;
/** The fraction of requests with an idempotency key that are sent once more after they have succeeded. */
const REPEATED = 0.2;

/** The errors that every later attempt of a request would get too, because no counter falls and no visitor expires. */
const FINAL_REFUSALS: ReadonlySet<string> = new Set(['overflow', 'too_many_visitors']);

interface ClientsOptions {
  readonly hosts: readonly Host[];
  /** Whether the idempotency window is long enough for retries to be safe. If not, each request is sent only once. */
  readonly retries: boolean;
  readonly clock: Clock;
  readonly streams: Streams;
}

export class Clients {
  readonly operations: EtcdOperation[] = [];
  readonly problems: string[] = [];
  readonly #options: ClientsOptions;
  readonly #random: Random;
  /** For each visitor, the request in which that visitor's like was counted. */
  readonly #likes = new Map<string, { readonly id: string; readonly operations: readonly EtcdOperation[] }>();
  /**
   * The time at which each retried increment was rejected. A restore to an earlier time makes its outcome unknown
   * again.
   */
  readonly #refusedMs = new Map<IncrementOperation, number>();
  /** The periods whose changes were lost in a restore. Each runs from a backup to the restore of that backup. */
  readonly #undone: { readonly fromMs: number; readonly toMs: number }[] = [];
  #requests = 0;
  #claimed = 0;
  /** How many idempotent requests have no answer yet. */
  #open = 0;

  constructor(options: ClientsOptions) {
    this.#options = options;
    this.#random = options.streams('clients');
  }

  /** Whether each idempotent request has been answered. */
  get areAllAnswered(): boolean {
    return this.#open === 0;
  }

  /**
   * Call this when etcd is restored from a backup taken at `backupMs`. All operations since then get an unknown
   * outcome.
   */
  onRestore(backupMs: number): void {
    this.#undone.push({ fromMs: backupMs, toMs: this.#options.clock.nowMs() });
    for (const operation of this.operations) {
      if (!this.#mayBeUndone(operation)) continue;
      operation.answeredMs = undefined;
      operation.value = undefined;
    }
    for (const [operation, refusedMs] of this.#refusedMs)
      if (refusedMs >= backupMs) operation.isRefused = false;
  }

  #mayBeUndone({ invokedMs, answeredMs = Infinity }: EtcdOperation): boolean {
    return this.#undone.some(({ fromMs, toMs }) => invokedMs <= toMs && answeredMs >= fromMs);
  }

  /** Starts one randomly chosen operation: an increment, a read, a merge or a raise. */
  operate(): void {
    const random = this.#random;
    const choice = random.next();
    const amount = 1 + below(random, MAX_AMOUNT);
    const key = pick(random, PLAIN_KEYS);
    if (choice < 0.27) this.#incrementOnce([[key, amount]]);
    else if (choice < 0.3) this.#incrementOnce([[VIEWED_KEY, 1]], `visitor ${below(random, VISITORS)}`);
    else if (choice < 0.35) this.#incrementOnce([[LIKED_KEY, 1]], `visitor ${below(random, VISITORS)}`);
    else if (choice < 0.45) this.#incrementOnce(PLAIN_KEYS.map((each) => [each, amount]));
    else if (choice < 0.58) this.#incrementWithoutRetry([[key, amount]]);
    else if (choice < 0.83) this.#read(pick(random, KEYS));
    else if (choice < 0.87) this.#fill(amount);
    else if (choice < 0.9) this.#change(RAISED_KEY, 'raise', 1 + below(random, MAX_TOTAL), '');
    else if (choice < 0.95) this.#incrementOnce([[pick(random, [RAISED_KEY, MERGED_KEY]), amount]]);
    else if (choice < 0.98) this.#change(MERGED_KEY, 'merge', 1 + below(random, MAX_TOTAL), 'elsewhere');
    else if (choice < 0.985) this.#claimMore(this.#anyHost());
    else this.#incrementOnce([[LARGE_KEY, LARGE_AMOUNT + amount]]);
  }

  /** Increments, raises or merges one of `FULL_KEYS`, to bring it close to the maximum value or past it. */
  #fill(amount: number): void {
    const rest = below(this.#random, 3 * MAX_AMOUNT);
    const key = pick(this.#random, FULL_KEYS);
    const choice = this.#random.next();
    if (choice < 0.8) this.#incrementOnce([[key, amount]]);
    else if (choice < 0.9) this.#change(key, 'raise', Number.MAX_SAFE_INTEGER - rest, '');
    else this.#change(key, 'merge', LARGE_AMOUNT * (1 + rest), 'elsewhere');
  }

  /**
   * Merges a total under the store's own replica id that is larger than the real one, which makes the store take a new
   * replica id.
   */
  #claimMore(host: Host): void {
    host.whenServing((store) => {
      const claim = ({ nodes }: NamedCounter): void => {
        const own = [...nodes.keys()].filter((name) => name !== 'elsewhere');
        this.#claimed += MAX_TOTAL;
        if (own.length > 0) this.#change(MERGED_KEY, 'merge', this.#claimed, pick(this.#random, own));
      };
      return store.read(MERGED_KEY).then(claim, codeOf);
    });
  }

  /**
   * Sends increments with an idempotency key, and retries them until they succeed or exceed a limit. `once` is a
   * visitor id.
   */
  #incrementOnce(entries: readonly (readonly [key: string, amount: number])[], once?: string): void {
    const random = this.#random;
    const id = `request ${this.#requests++}`;
    const increments = entries.map(([key, amount]) => ({ key, amount, ...(once !== undefined && { once }) }));
    const idempotency = { id, fingerprint: JSON.stringify(entries) };
    if (!this.#options.retries) return this.#incrementWithoutRetry(entries, idempotency);
    const operations = this.#invoke(entries);
    const isCertain = (all: readonly EtcdOperation[]): boolean =>
      !all.some((each) => this.#mayBeUndone(each));
    let answer: Counted | undefined;
    let isOver = false;
    this.#open++;
    const end = (): void => {
      if (!isOver) this.#open--;
      isOver = true;
    };
    const answered = (counted: Counted): void => {
      if (answer !== undefined && text(answer) !== text(counted) && isCertain(operations)) {
        this.problems.push(`${id} got two different responses: ${text(answer)}, and ${text(counted)}`);
      }
      if (isOver) return;
      answer ??= counted;
      end();
      for (const [index, operation] of operations.entries()) {
        if (counted.hasCounted?.[index] === false) this.#refuse(operation);
        else this.#answer(operation, counted.values[index]);
      }
      // The visitors of views can be forgotten at the limit, and then count again.
      if (once !== undefined && increments[0]?.key !== VIEWED_KEY && counted.hasCounted?.[0] === true) {
        const earlier = this.#likes.get(once);
        if (earlier !== undefined && isCertain([...earlier.operations, ...operations]))
          this.problems.push(`${once} was counted twice, in ${earlier.id} and in ${id}`);
        this.#likes.set(once, { id, operations });
      }
      if (random.next() < REPEATED) this.#options.clock.after(random.next() * MAX_RETRY_MS, ask);
    };
    const refused = (error: unknown): void => {
      if (!FINAL_REFUSALS.has(codeOf(error)) || isOver) return;
      for (const operation of operations) this.#refuse(operation);
      end();
    };
    const ask = (): void =>
      this.#anyHost().whenServing((store) => {
        const isLost = random.next() < LOST_ANSWERS;
        return store.increment(increments, idempotency).then((counted) => {
          if (!isLost) answered(counted);
        }, refused);
      });
    const attempt = (): void => {
      if (isOver) return;
      ask();
      if (random.next() < 0.3) ask();
      this.#options.clock.after(random.next() * MAX_RETRY_MS, attempt);
    };
    attempt();
  }

  /** Sends increments once. Without an answer, the outcome is unknown. */
  #incrementWithoutRetry(
    entries: readonly (readonly [key: string, amount: number])[],
    idempotency?: Idempotency,
  ): void {
    this.#anyHost().whenServing((store) => {
      const operations = this.#invoke(entries);
      const increments = entries.map(([key, amount]) => ({ key, amount }));
      // When many outcomes are unknown, the final sum cannot reveal a request that counted twice. So each request also
      // increments a counter of its own, which must not exceed 1.
      if (idempotency !== undefined) increments.push({ key: `~${idempotency.id}`, amount: 1 });
      return store.increment(increments, idempotency).then(
        ({ values }) => {
          for (const [index, operation] of operations.entries()) this.#answer(operation, values[index]);
          const times = values[operations.length] ?? 1;
          if (times > 1)
            this.problems.push(`${idempotency?.id} was sent once, but was counted ${times} times`);
        },
        (error: unknown) => {
          for (const operation of operations) operation.isRefused = codeOf(error) !== 'unknown_outcome';
        },
      );
    });
  }

  #read(key: string): void {
    this.#other({ key, f: 'read', total: 0, name: '' }, async (store) => (await store.read(key)).value);
  }

  #change(key: string, f: 'merge' | 'raise', total: number, name: string): void {
    this.#other({ key, f, total, name }, async (store) =>
      f === 'raise' ? store.raiseTo(key, total) : (await store.merge(key, new Map([[name, total]]))).value,
    );
  }

  #other(
    what: Pick<OtherOperation, 'key' | 'f' | 'total' | 'name'>,
    ask: (store: Store) => Promise<number>,
  ): void {
    this.#anyHost().whenServing((store) => {
      const invokedMs = this.#options.clock.nowMs();
      const operation: OtherOperation = { ...what, invokedMs, answeredMs: undefined, value: undefined };
      this.operations.push(operation);
      return ask(store).then((value) => this.#answer(operation, value), codeOf);
    });
  }

  #invoke(entries: readonly (readonly [key: string, amount: number])[]): IncrementOperation[] {
    const invokedMs = this.#options.clock.nowMs();
    const operations = entries.map(([key, amount]): IncrementOperation => ({
      f: 'increment',
      key,
      amount,
      invokedMs,
      answeredMs: undefined,
      value: undefined,
      isRefused: false,
    }));
    this.operations.push(...operations);
    return operations;
  }

  #answer(operation: EtcdOperation, value: number | undefined): void {
    if (this.#mayBeUndone(operation)) return;
    operation.answeredMs = this.#options.clock.nowMs();
    operation.value = value;
  }

  /**
   * Records that an increment was rejected. If a restore may have undone the cause, a retry can still count, so the
   * outcome stays unknown.
   */
  #refuse(operation: IncrementOperation): void {
    operation.isRefused = !this.#mayBeUndone(operation);
    this.#refusedMs.set(operation, this.#options.clock.nowMs());
  }

  #anyHost(): Host {
    return pick(this.#random, this.#options.hosts);
  }
}

const text = ({ nodeId, values }: Counted): string => `${values.join(', ')} by ${nodeId}`;

/** Returns the code of an ApiError. Any other error is a bug in the server, and is thrown again. */
function codeOf(error: unknown): string {
  if (error instanceof ApiError) return error.code;
  throw error;
}
