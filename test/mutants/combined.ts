/**
 * Planted bugs in the real combined counter. Each one changes the counter's messages to the store or to other nodes, so
 * that an assumption of the algorithm does not hold.
 */
import { CombinedCounter, type CombinedCounterOptions } from '../../src/node/combined/combined-counter.ts';
import {
  decodeVector,
  encodeTotals,
  encodeVector,
  none,
  type Totals,
} from '../../src/node/combined/vector.ts';
import type { KeyValueStore } from '../../src/node/seq-kv-client.ts';
import { type GCounter, gTotal, merge } from '../../src/common/crdt/g-counter.ts';
import { askToCombine } from '../../src/node/combined/combine-request.ts';
import { counterNodeDefaults } from '../../src/node/options.ts';
import { isObject } from '../../src/common/runtime/json.ts';
import { silent } from '../../src/common/runtime/log.ts';
import type { MutantKind, MutantOptions } from './plain.ts';

/** The real combined counter, with options that a planted bug can replace. */
class Combined extends CombinedCounter<number> {
  constructor(options: MutantOptions, changes: Partial<CombinedCounterOptions<number>> = {}) {
    const ask = askToCombine(gTotal, options.call);
    super({ ...options, ...counterNodeDefaults, arithmetic: gTotal, log: silent, ask, ...changes });
  }
}

/** Reuses the name of its incarnation after a restart, although its total starts from zero again. */
class KeepName extends Combined {
  constructor(options: MutantOptions) {
    let isFirst = true;
    const next = (): number => {
      const drawn = isFirst ? 0.5 : options.random.next();
      isFirst = false;
      return drawn;
    };
    super(options, { random: { next } });
  }
}

const changedStore = (store: KeyValueStore, changes: Partial<KeyValueStore>): KeyValueStore => ({
  read: (key) => store.read(key),
  write: (key, value) => store.write(key, value),
  compareAndSwap: (key, from, to, create) => store.compareAndSwap(key, from, to, create),
  ...changes,
});

/**
 * Does not store the vector's version. A CAS that adds nothing then leaves the value unchanged, so `seq-kv` may confirm
 * it against a stale state.
 */
class ForgetVersion extends Combined {
  constructor({ store, ...options }: MutantOptions) {
    let version = 0;
    const without = (json: unknown): unknown => (isObject(json) ? { ...json, version: 0 } : json);
    super({
      ...options,
      store: changedStore(store, {
        read: async (key) => {
          const found = await store.read(key);
          return isObject(found) ? { ...found, version: ++version } : found;
        },
        compareAndSwap: (key, from, to, create) =>
          store.compareAndSwap(key, without(from), without(to), create),
      }),
    });
  }
}

/** Writes the same value for every barrier. Such a write does not change the store, so the next read may be stale. */
class RepeatBarrier extends Combined {
  constructor({ store, ...options }: MutantOptions) {
    super({ ...options, store: changedStore(store, { write: (key) => store.write(key, 1) }) });
  }
}

/** Sends the combiner the increase since its last message, instead of its total. */
class SendIncrements extends Combined {
  #received: GCounter = new Map();

  constructor(options: MutantOptions) {
    const ask = askToCombine(gTotal, options.call);
    let sent: GCounter = new Map();
    super(options, {
      ask: (nodeId, claims, isRead) => {
        const increments = new Map([...claims].map(([name, total]) => [name, total - (sent.get(name) ?? 0)]));
        sent = merge(sent, claims);
        return ask(nodeId, increments, isRead);
      },
    });
  }

  override combine(increments: Totals<number>, isRead: boolean) {
    const totals = [...increments].map(
      ([name, increment]) => [name, (this.#received.get(name) ?? 0) + increment] as const,
    );
    this.#received = merge(this.#received, new Map(totals));
    return super.combine(new Map(totals), isRead);
  }
}

/** As a combiner, answers reads with the totals that it saw last, without going to the store. */
class AnswerFromMemory extends Combined {
  #seen: Totals<number> = new Map();

  override async combine(claims: Totals<number>, isRead: boolean) {
    if (claims.size === 0 && this.#seen.size > 0) return { totals: this.#seen, isAlone: true };
    const combined = await super.combine(claims, isRead);
    this.#seen = merge(this.#seen, combined.totals);
    return combined;
  }
}

/** As a combiner, replies before it has stored the claims. */
class AnswerFirst extends Combined {
  override async combine(claims: Totals<number>, isRead: boolean) {
    super.combine(claims, false).catch(() => {});
    return super.combine(new Map(), isRead);
  }
}

/** Writes its claims to the key `late-claims` whenever a CAS is refused, and then treats them as stored. */
class TrustLateClaims extends Combined {
  constructor({ store, ...options }: MutantOptions) {
    let left: Totals<number> = new Map();
    const unchanged = new Map<string, unknown>();
    super({
      ...options,
      store: changedStore(store, {
        read: async (key) => {
          const found = await store.read(key);
          const vector = decodeVector(gTotal, found);
          if (vector === undefined) return found;
          const changed = encodeVector({ ...vector, totals: merge(vector.totals, left) });
          unchanged.set(JSON.stringify(changed), found);
          return changed;
        },
        compareAndSwap: async (key, from, to, create) => {
          const outcome = await store.compareAndSwap(
            key,
            unchanged.get(JSON.stringify(from)) ?? from,
            to,
            create,
          );
          if (outcome !== 'ok') {
            left = merge(left, decodeVector(gTotal, to)?.totals ?? none);
            await store.write('late-claims', encodeTotals(left));
          }
          return outcome;
        },
      }),
    });
  }
}

export const combinedMutants: Readonly<Record<string, MutantKind>> = {
  'keep-name': KeepName,
  'forget-version': ForgetVersion,
  'repeat-barrier': RepeatBarrier,
  'send-increments': SendIncrements,
  'answer-from-memory': AnswerFromMemory,
  'answer-first': AnswerFirst,
  'trust-late-claims': TrustLateClaims,
};
