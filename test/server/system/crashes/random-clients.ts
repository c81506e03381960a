/**
 * Simulated clients that run in virtual time and track exactly which increments their server must have. In contrast,
 * the clients in load.ts use real servers and only check sums.
 */
import type { Random } from '../../../../src/common/runtime/random.ts';
import { pick } from '../../../../src/common/sim/random.ts';
import { isRandom, replicaIdOf } from '../../../../src/common/crdt/replica-id.ts';
import type { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

interface Request {
  readonly key: string;
  readonly amount: number;
  readonly id: string | undefined;
  answer?: number;
}

const KEYS = ['a', 'b', 'c'];
/** A counter that no client increments. */
const MERGED_KEY = 'merged';

/**
 * Clients that outlive the restarts of a server. They send random requests, retry those that have idempotency keys, and
 * check what they read.
 */
export class Clients {
  /** A description of each violation found so far. */
  readonly faults: string[] = [];
  acknowledged = 0;
  readonly #random: Random;
  readonly #oracles = new Map([...KEYS, MERGED_KEY].map((key) => [key, new Oracle()]));
  readonly #requests: Request[] = [];
  readonly #ballast: string | undefined;
  #merges = 0;

  /** `ballast` is an optional, very long counter key. Merges into that counter make the log grow quickly. */
  constructor(random: Random, ballast?: string) {
    this.#random = random;
    this.#ballast = ballast;
  }

  /** Sends one random request. The response may come at any time, or never. */
  act(sim: SimDiskStore): void {
    const draw = this.#random.next();
    const earlier = this.#requests.filter(({ id }) => id !== undefined);
    if (draw < 0.15 && earlier.length > 0) void this.#increment(sim, pick(this.#random, earlier));
    else if (draw < 0.25) void this.#merge(sim, pick(this.#random, KEYS), 'node-2', 1000);
    else if (draw < 0.28) this.#outgrow(sim);
    else if (draw < 0.35) this.#incrementAll(sim);
    else if (draw < 0.6 && this.#ballast !== undefined)
      void sim.merge(this.#ballast, { 'node-2': ++this.#merges });
    else void this.#increment(sim, this.#newRequest());
    this.read(sim);
  }

  read(sim: SimDiskStore): void {
    for (const [key, oracle] of this.#oracles)
      this.faults.push(...oracle.read(sim.nodes(key)).map((fault) => `${key}: ${fault}`));
  }

  /** Retries every request that has an idempotency key, and checks that each has been acknowledged. */
  async settle(sim: SimDiskStore): Promise<void> {
    const retries = this.#requests.filter(({ id }) => id !== undefined);
    await sim.run(Promise.all(retries.map((request) => this.#increment(sim, request))));
    this.read(sim);
    const missing = retries.filter(({ answer }) => answer === undefined);
    if (missing.length > 0) this.faults.push(`there are no answers to ${JSON.stringify(missing)}`);
  }

  #newRequest(): Request {
    const key = pick(this.#random, KEYS);
    const amount = this.#oracles.get(key)?.ask() ?? 0;
    const id = this.#random.next() < 0.7 ? `id-${this.#requests.length}` : undefined;
    const request: Request = { key, amount, id };
    if (amount > 0) this.#requests.push(request);
    return request;
  }

  async #increment(sim: SimDiskStore, request: Request): Promise<void> {
    const { key, amount, id } = request;
    const oracle = this.#oracles.get(key);
    if (amount === 0 || oracle === undefined) return;
    oracle.reopen(amount);
    const answer = await sim.add(key, amount, id);
    if (typeof answer === 'number') {
      oracle.acknowledge(amount);
      this.acknowledged++;
      if (request.answer !== undefined && request.answer !== answer) {
        this.faults.push(`${JSON.stringify(request)} is answered ${answer}`);
      }
      request.answer = answer;
    } else if (answer === 'read_only' || answer === 'no_space') {
      oracle.refuse(amount);
    }
    this.read(sim);
  }

  /** Increments all counters in one batch, which must count for all of them or for none. */
  #incrementAll(sim: SimDiskStore): void {
    const increments = KEYS.map((key) => ({ key, amount: this.#oracles.get(key)?.ask() ?? 0 }));
    if (increments.some(({ amount }) => amount === 0)) return;
    void sim.addAll(increments).then((answer) => {
      if (typeof answer === 'string') return;
      for (const { key, amount } of increments) this.#oracles.get(key)?.acknowledge(amount);
    });
  }

  /** Merges a total for the replica id `name` that is larger than any earlier total. */
  async #merge(sim: SimDiskStore, key: string, name: string, base: number): Promise<void> {
    const total = base + ++this.#merges;
    this.#oracles.get(key)?.show(name, total);
    const answer = await sim.merge(key, { [name]: total });
    if (typeof answer === 'number') this.#oracles.get(key)?.acknowledgeShown(name, total);
  }

  /**
   * Merges a larger total for one of the server's own current or earlier replica ids. The server treats a total under a
   * random id as its own count from before a rollback, which includes what it still has. So such totals go to
   * `MERGED_KEY`, where the server has counted nothing.
   */
  #outgrow(sim: SimDiskStore): void {
    const { nodeId, suffix, earlier } = sim.store.identity;
    const name = pick(this.#random, [replicaIdOf(nodeId, suffix), ...earlier.keys()]);
    void this.#merge(sim, isRandom(name) ? MERGED_KEY : pick(this.#random, KEYS), name, 2 ** 40);
  }
}

/**
 * Tracks what the clients know about one counter, across all crashes of the server. Each increment adds a distinct
 * power of two, so the sum shows which increments have been counted.
 */
class Oracle {
  /** The sum of the increments that were acknowledged or seen by a read. */
  #counted = 0;
  /** The sum of the increments that were sent, but whose outcome is unknown. */
  #open = 0;
  #next = 1;
  /**
   * The totals that were merged, by replica id. `shown` has every total that was sent, and `held` is the largest that
   * was acknowledged or read.
   */
  readonly #foreign = new Map<string, { held: number; readonly shown: Set<number> }>();

  /** Returns the amount for a new increment, or 0 if all powers of two up to 2^30 are used. */
  ask(): number {
    const amount = this.#next;
    if (amount > 2 ** 30) return 0;
    this.#next *= 2;
    this.#open += amount;
    return amount;
  }

  acknowledge(amount: number): void {
    if ((this.#counted & amount) === 0) this.#counted += amount;
    this.#open &= ~amount;
  }

  /** Notes that an increment is being sent, possibly again after it was refused. */
  reopen(amount: number): void {
    this.#open |= amount & ~this.#counted;
  }

  /** Notes that the server has refused an increment, which therefore must not count unless it is sent again. */
  refuse(amount: number): void {
    this.#open &= ~amount;
  }

  show(name: string, total: number): void {
    const foreign = this.#foreign.get(name) ?? { held: 0, shown: new Set() };
    foreign.shown.add(total);
    this.#foreign.set(name, foreign);
  }

  acknowledgeShown(name: string, total: number): void {
    const foreign = this.#foreign.get(name);
    if (foreign !== undefined) foreign.held = Math.max(foreign.held, total);
  }

  /** Records the totals that a read of the counter returned. Returns a description of each violation. */
  read(nodes: Readonly<Record<string, number>>): string[] {
    const faults: string[] = [];
    let ours = 0;
    for (const [name, total] of Object.entries(nodes)) {
      if (this.#foreign.get(name)?.shown.has(total) !== true) ours += total;
    }
    for (const [name, { held }] of this.#foreign) {
      const total = nodes[name] ?? 0;
      if (total < held) faults.push(`${name} has ${total} and had ${held}`);
      this.acknowledgeShown(name, total);
    }
    const more = ours - this.#counted;
    if (more < 0 || (more & ~this.#open) !== 0) {
      faults.push(`${ours} is counted; certain are ${this.#counted}, open are ${this.#open}`);
    }
    this.#counted = ours;
    this.#open &= ~ours;
    return faults.map((fault) => `${fault}: ${JSON.stringify(nodes)}`);
  }
}
