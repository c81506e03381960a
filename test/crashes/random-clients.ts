/**
 * Clients in virtual time, which outlive their server and know which increments it must have. Those of load.ts know only sums,
 * and ask real servers.
 */
import type { Random } from '../../src/common/runtime/random.ts';
import { pick } from '../../src/common/sim/random.ts';
import { isRandom, replicaIdOf } from '../../src/common/crdt/replica-id.ts';
import type { SimDiskStore } from '../support/store/sim-disk-store.ts';

interface Request {
  readonly key: string;
  readonly amount: number;
  readonly id: string | undefined;
  answer?: number;
}

const KEYS = ['a', 'b', 'c'];
/** A counter that no client increments. */
const MERGED_KEY = 'merged';

/** Clients that outlive the server: they ask at random, ask again where they can, and know what must be true. */
export class Clients {
  /** What was found to be wrong. */
  readonly faults: string[] = [];
  acknowledged = 0;
  readonly #random: Random;
  readonly #oracles = new Map([...KEYS, MERGED_KEY].map((key) => [key, new Oracle()]));
  readonly #requests: Request[] = [];
  readonly #ballast: string | undefined;
  #merges = 0;

  /** A long key as `ballast` makes the log long in a short time. */
  constructor(random: Random, ballast?: string) {
    this.#random = random;
    this.#ballast = ballast;
  }

  /** Asks for something. The answer may come at any time, or never. */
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

  /** Asks again for all that can be asked for again. */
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

  /** Increments all counters in one request, to be counted in all or in none. */
  #incrementAll(sim: SimDiskStore): void {
    const increments = KEYS.map((key) => ({ key, amount: this.#oracles.get(key)?.ask() ?? 0 }));
    if (increments.some(({ amount }) => amount === 0)) return;
    void sim.addAll(increments).then((answer) => {
      if (typeof answer === 'string') return;
      for (const { key, amount } of increments) this.#oracles.get(key)?.acknowledge(amount);
    });
  }

  /** Shows a total larger than any before. */
  async #merge(sim: SimDiskStore, key: string, name: string, base: number): Promise<void> {
    const total = base + ++this.#merges;
    this.#oracles.get(key)?.show(name, total);
    const answer = await sim.merge(key, { [name]: total });
    if (typeof answer === 'number') this.#oracles.get(key)?.acknowledgeShown(name, total);
  }

  /**
   * Shows a larger total under one of the names that the server has counted under. Under a random one, that is its own
   * from before its disk was put back, and includes what the server still knows: here, nothing.
   */
  #outgrow(sim: SimDiskStore): void {
    const { nodeId, suffix, earlier } = sim.store.identity;
    const name = pick(this.#random, [replicaIdOf(nodeId, suffix), ...earlier.keys()]);
    void this.#merge(sim, isRandom(name) ? MERGED_KEY : pick(this.#random, KEYS), name, 2 ** 40);
  }
}

/**
 * What clients of one server know of a counter, whatever becomes of the server. Each increment adds a power of two of
 * its own, so the sum says which of them have been counted.
 */
class Oracle {
  /** Acknowledged, or seen by a read. */
  #counted = 0;
  /** Asked for without an answer that settles it. */
  #open = 0;
  #next = 1;
  /** Totals that were merged under the replica ids of others, and under earlier ones that this server does not remember. */
  readonly #foreign = new Map<string, { held: number; readonly shown: Set<number> }>();

  /** The amount of a new increment; 0 where there are no more. */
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

  /** An increment that was refused is asked for again. */
  reopen(amount: number): void {
    this.#open |= amount & ~this.#counted;
  }

  /** The server says that it was not counted and never will be, unless it is asked for again. */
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

  /** Takes in what is read of the counter. Answers what is wrong with it. */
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
