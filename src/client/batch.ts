/**
 * Groups increments into batches for a server.
 *
 * Calls for the same counter are summed into one entry. A batch is a few entries that one request carries under one
 * idempotency key, so they count together and once.
 */

import { CounterError } from './counter-error.ts';

/** One call of `increment`. */
export interface Call {
  readonly amount: number;
  /** The caller's own key. Such a call has a batch to itself. */
  readonly idempotencyKey: string | undefined;
  isSettled: boolean;
  /** The entry that includes its amount. */
  entry: Entry | undefined;
  readonly resolve: (value: number) => void;
  readonly reject: (error: unknown) => void;
  /** Called when the call is settled. */
  forget: (() => void) | undefined;
}

/** An amount for one counter: the sum of its calls, or what one visitor adds once, however many calls say so. */
export interface Entry {
  readonly key: string;
  readonly once?: string | undefined;
  amount: number;
  readonly calls: Set<Call>;
  /** Whether a request with it may have been sent. Then its calls cannot be withdrawn. */
  isSent: boolean;
}

/**
 * The most counters in a batch: the limit of earlier servers on etcd. Even with keys of 256 bytes that all need escapes,
 * they fill only half of the 64 KiB of a body.
 */
export const MAX_ENTRIES = 60;

export class Batch {
  readonly entries: readonly Entry[];
  /** Whether the server recognizes a repetition by the visitors, and needs no idempotency key. */
  readonly isOnce: boolean;
  readonly number: number;
  readonly #clientId: string;
  readonly #done: number;
  readonly #callersKey: string | undefined;
  /** The name of the only server that may count it. Empty if any behind an address may, undefined if the server has none. */
  #server: string | undefined;
  /** The deadline for the last attempt: after it, the server may have forgotten the first one. */
  untilMs = Infinity;
  /** Whether an attempt may have counted, because its answer was lost or does not tell. */
  isOpen = false;
  failures = 0;
  /** Whether the server that may count it has answered, or may have. */
  hasArrived = false;
  /** How often another server behind the address has answered since. */
  misses = 0;
  readonly path: string;
  /** Empty if the path says everything. */
  readonly body: string;

  /**
   * The entries cannot change afterwards. `done` is the number up to which the outcomes of all batches are known: the
   * server can forget them. With `hasPreflights`, all batches have the same path.
   */
  constructor(
    entries: readonly Entry[],
    clientId: string,
    number: number,
    done: number,
    hasPreflights: boolean,
  ) {
    for (const entry of entries) entry.isSent = true;
    this.entries = entries;
    this.number = number;
    this.#clientId = clientId;
    this.#done = done;
    const [{ key, amount, once, calls } = entryOf('')] = entries;
    this.#callersKey = callersKeyOf(calls);
    this.isOnce = once !== undefined;
    // Node takes half as long for a request without a body. An amount needs one: older servers ignore it in a query.
    // A caller's key must come with the same request from every platform.
    const isPlain = !this.isOnce && this.#callersKey === undefined && PLAIN_KEY.test(key);
    const isShort = entries.length === 1 && amount === 1 && !hasPreflights && isPlain;
    this.path = isShort ? `/counter/incr/${encodeURIComponent(key)}` : '/counters/incr';
    this.body = isShort ? '' : JSON.stringify({ increments: entries.map(withoutCalls) });
  }

  /** Whether nobody can tell which server may have counted it. */
  get isLost(): boolean {
    return this.isOpen && this.#server === '';
  }

  /** The idempotency key for the server with a name. Undefined if it recognizes a repetition without one. */
  idAt(name: string | undefined): string | undefined {
    // Every attempt names the server of the first.
    if (!this.hasArrived) this.#server = name;
    if (this.#callersKey !== undefined) return this.#callersKey;
    const at = this.#server ? `;at=${this.#server}` : '';
    return this.isOnce && at === ''
      ? undefined
      : `${this.#clientId}${at};n=${this.number};done=${this.#done}`;
  }

  /** The same increments for another batch, since no server has received this one. */
  unsent(): Entry[] {
    return this.entries.map(({ key, calls, once }) => entryOf(key, calls, once));
  }

  /**
   * Splits a refused batch, which has not been counted, into two groups: maybe only some of the increments are to
   * blame. Empty for a single call.
   */
  halves(): readonly Entry[][] {
    const { entries } = this;
    const [first] = entries;
    if (entries.length > 1) return halved(this.unsent());
    if (first === undefined || first.once !== undefined || first.calls.size < 2) return [];
    return halved([...first.calls]).map((calls) => [entryOf(first.key, calls)]);
  }
}

/** Creates an unsent entry. */
export function entryOf(key: string, calls: Iterable<Call> = [], once?: string): Entry {
  const entry: Entry = { key, once, amount: 0, calls: new Set(), isSent: false };
  for (const call of calls) addTo(entry, call);
  return entry;
}

export function addTo(entry: Entry, call: Call): void {
  entry.amount = entry.once === undefined ? entry.amount + call.amount : call.amount;
  entry.calls.add(call);
  call.entry = entry;
}

/** Removes a call from an unsent entry. */
export function removeFrom(entry: Entry, call: Call): void {
  if (entry.once === undefined) entry.amount -= call.amount;
  entry.calls.delete(call);
}

/**
 * Divides unsent entries into those for the next batch and the rest, so that the batch adds at most `limit` to each
 * counter. A single call that adds more goes alone.
 */
export function withinLimit(entries: readonly Entry[], limit: number): [now: Entry[], later: Entry[]] {
  const groups: [Entry[], Entry[]] = [[], []];
  const sums = new Map<string, number>();
  for (const { key, once, calls } of entries) {
    const parts = [entryOf(key, [], once), entryOf(key, [], once)] as const;
    for (const call of calls) {
      const [now, later] = parts;
      const sum = sums.get(key) ?? 0;
      const isKnown = once !== undefined && now.calls.size > 0;
      const fits = isKnown || sum === 0 || sum + call.amount <= limit;
      if (fits && !isKnown) sums.set(key, sum + call.amount);
      addTo(fits ? now : later, call);
    }
    for (const [index, part] of parts.entries()) if (part.calls.size > 0) groups[index]?.push(part);
  }
  return groups;
}

/** Returns a key as a text. Throws a CounterError for what would count as `undefined`, such as a missing property. */
export function keyFrom(key: unknown): string {
  if (typeof key === 'string' || Number.isSafeInteger(key)) return String(key);
  throw new CounterError('invalid_key', `the key must be a string, not ${String(key)}`);
}

/** The idempotency key that the caller has given for an entry with these calls. */
export function callersKeyOf([first]: Iterable<Call>): string | undefined {
  return first?.idempotencyKey;
}

/** Reads the option `idempotencyKey`. Throws a CounterError if it is invalid or misspelt: a retry would count twice. */
export function idempotencyKeyFrom(options: { readonly idempotencyKey?: unknown }): string | undefined {
  const { idempotencyKey: id } = options;
  const text = Number.isSafeInteger(id) ? String(id) : id;
  if (typeof text === 'string' && /^(?! )[ -~]{1,255}$/.test(text) && !text.endsWith(' ')) return text;
  if (
    id === undefined &&
    !Object.keys(options).some((name) => name !== 'idempotencyKey' && /idempot/i.test(name))
  ) {
    return undefined;
  }
  throw new CounterError(
    'invalid_idempotency_key',
    'give idempotencyKey, of 1 to 255 printable ASCII characters',
  );
}

/** Other keys can be invalid or impossible in a path, or proxies change them: some decode slashes. */
export const PLAIN_KEY = /^[\w:-]{1,256}$/;

const withoutCalls = ({ key, amount, once }: Entry): Pick<Entry, 'key' | 'amount' | 'once'> => ({
  key,
  amount,
  once,
});

const halved = <T>(all: readonly T[]): T[][] => {
  const middle = all.length >> 1;
  return [all.slice(0, middle), all.slice(middle)];
};
