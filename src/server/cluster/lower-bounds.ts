/**
 * Keeps lower bounds from hiding increments in a cluster.
 *
 * On a single server, an increment raises a lower bound that is above the sum of the totals. In a cluster, two servers
 * would each raise a bound of 1000 to 1001, and the merge would lose one increment. So a cluster stores the difference
 * between the bound and the sum as a total, under the name `DIFFERENCE`. All servers share that name, so if two of them
 * store a difference at the same time, the larger one wins, and nothing is added twice.
 *
 * The difference is only right if the sum includes every increment that the bound includes. A client may have read its
 * count at another server a moment ago. So the server first fetches the counter from every member, *after* it has got
 * the bound. If a member does not answer, the server stores no difference, and a request that needs one is refused.
 *
 * A counter can also have a stored bound, from a time when its server was alone or from an earlier release. This file
 * converts such a bound in the same way, as soon as all members answer. Until then, the store refuses increments of that
 * counter. The bound stays in the counter afterward, but has no effect, because the sum has reached it.
 *
 * Converting thousands of bounds takes minutes, so a counter whose increment has been refused goes before the idle ones.
 * The refusal names the counters that have to wait, so that a client can send the rest of its batch without them.
 */
import { differenceUpTo, type Totals, zero } from '../../common/crdt/counter-state.ts';
import { type GCounter, merge } from '../../common/crdt/g-counter.ts';
import { type Clock, pause } from '../../common/runtime/clock.ts';
import type { Log } from '../../common/runtime/log.ts';
import { ApiError, type ErrorDetails, overflow } from '../store/api-error.ts';
import type { OtherMembers } from '../store/disk/disk-store.ts';
import { isAway, type Member } from './member.ts';
import type { Membership } from './membership.ts';
import { withRemovalAdvice } from './removals.ts';
import type { Replica } from './replica.ts';

interface LowerBoundsOptions {
  readonly replica: Replica;
  readonly membership: Membership;
  /** Asks a peer for all parts of a counter. Resolves with undefined if the peer does not send them. */
  readonly fetchCounter: (member: Member, key: string) => Promise<GCounter | undefined>;
  readonly clock: Clock;
  readonly warn: Log;
}

/** The result of one round, in which this server fetches a set of counters from every member. */
interface Fetched {
  readonly totals: Totals;
  /** The members that have not answered: their node ids, or their addresses if those are unknown. */
  readonly absent: readonly string[];
}

/** How many stored bounds are converted in one round. A client's request waits for the round that is running. */
const ROUND_COUNTERS = 64;
/** The delay before another attempt to convert the stored bounds. */
const RETRY_MS = 250;

export class LowerBounds implements OtherMembers {
  readonly #options: LowerBoundsOptions;
  /** The round that has not begun yet. Requests share it, so that they cannot use up the connections to the peers. */
  #next: { readonly keys: Set<string>; readonly fetched: Promise<Fetched> } | undefined;
  #latest: Promise<unknown> = Promise.resolve();
  /** The counters whose increments have been refused since the last attempt to convert them, in order of arrival. */
  readonly #wanted = new Set<string>();
  #isConverting = false;
  #hasWarned = false;
  #isStopped = false;

  constructor(options: LowerBoundsOptions) {
    this.#options = options;
  }

  get exist(): boolean {
    return this.#members().length > 0;
  }

  async collect(key: string): Promise<ApiError | undefined> {
    const { totals, absent } = await this.#fetchInNextRound(key);
    const parts = totals.get(key) ?? new Map();
    if (!(await this.#options.replica.merge(new Map([[key, parts]])))) return overflow(key);
    return absent.length === 0 ? undefined : unavailable(`raising ${JSON.stringify(key)}`, absent);
  }

  refusalOfIncrement(keys: readonly string[]): ApiError {
    for (const key of keys) this.#wanted.add(key);
    const what = `${JSON.stringify(keys[0])} has a lower bound, which has to become a total before the next increment. That`;
    const absent = this.#absent();
    const refusal = unavailable(what, absent, { keys });
    if (absent.length > 0 && !this.#hasWarned) {
      this.#hasWarned = true;
      this.#options.warn(refusal.message);
    }
    return refusal;
  }

  /** Begins to convert the stored bounds if that is possible. Call this whenever a bound or a member may have arrived. */
  convertStored(): void {
    if (!this.#isConverting && this.#canConvert()) void this.#convertAll();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #canConvert(): boolean {
    const { bounded } = this.#options.replica.counters;
    return bounded.size > 0 && !this.#isStopped && this.exist && this.#absent().length === 0;
  }

  async #convertAll(): Promise<void> {
    const { replica, clock } = this.#options;
    this.#isConverting = true;
    while (this.#canConvert()) {
      const keys = [...replica.counters.bounded];
      for (let at = 0; at < keys.length && this.#canConvert(); at += ROUND_COUNTERS) {
        await this.#convertWanted();
        await this.#convertRound(keys.slice(at, at + ROUND_COUNTERS));
      }
      if (replica.counters.bounded.size > 0) await pause(clock, RETRY_MS);
    }
    this.#isConverting = false;
  }

  /**
   * Converts the counters that somebody is waiting for. It stops after a round in which a conversion has failed, so that
   * constant increments of such a counter cannot keep the idle counters waiting forever.
   */
  async #convertWanted(): Promise<void> {
    const { replica } = this.#options;
    while (this.#wanted.size > 0 && this.#canConvert()) {
      const keys = [...this.#wanted].slice(0, ROUND_COUNTERS);
      await this.#convertRound(keys);
      for (const key of keys) this.#wanted.delete(key);
      if (keys.some((key) => replica.counters.bounded.has(key))) return;
    }
  }

  /** Converts those of the counters that still have a bound, with one round of fetches. */
  async #convertRound(keys: readonly string[]): Promise<void> {
    if (!this.#canConvert()) return;
    const { bounded } = this.#options.replica.counters;
    // A conversion only rejects if the disk has failed, which the health check reports.
    await Promise.allSettled(keys.filter((key) => bounded.has(key)).map((key) => this.#convert(key)));
  }

  async #convert(key: string): Promise<void> {
    const { replica } = this.#options;
    // A larger bound can arrive during the fetch, and can include increments that the fetch has missed.
    const { lowerBound } = replica.counters.get(key) ?? zero;
    if ((await this.collect(key)) !== undefined) return;
    await replica.merge(new Map([[key, differenceUpTo(replica.counters.get(key) ?? zero, lowerBound)]]));
  }

  #fetchInNextRound(key: string): Promise<Fetched> {
    if (this.#next === undefined) {
      const keys = new Set<string>();
      const fetched = this.#latest.then(() => {
        this.#next = undefined;
        return this.#fetchRound(keys);
      });
      this.#next = { keys, fetched };
      this.#latest = fetched.catch(() => {});
    }
    this.#next.keys.add(key);
    return this.#next.fetched;
  }

  async #fetchRound(keys: ReadonlySet<string>): Promise<Fetched> {
    const { membership } = this.#options;
    const known = membership.knownNodeIds();
    // First contact the members that are not peers at the moment. A silent member may have come back since its last
    // ping, and an address that has not been verified yet may belong to a member that has moved.
    const silent = membership.expected().filter(isAway);
    const unchecked = [...membership.members].filter(({ state }) => state === 'candidate');
    await Promise.all([...new Set([...silent, ...unchecked])].map((each) => membership.isStillPeer(each)));

    const totals = new Map<string, GCounter>();
    const answered = new Set<string>();
    const fetchFrom = async (member: Member): Promise<boolean> => {
      const { process } = member;
      for (const key of keys) {
        const parts = await this.#options.fetchCounter(member, key);
        if (parts === undefined || member.process?.id !== process?.id) return false;
        totals.set(key, merge(totals.get(key) ?? new Map(), parts));
      }
      answered.add(process?.id ?? '');
      return true;
    };
    await Promise.all(
      membership.peers().map(async (member) => {
        // A request is addressed to one process, so the first attempt fails if the peer has just restarted.
        if (!(await fetchFrom(member)) && (await membership.isStillPeer(member))) await fetchFrom(member);
      }),
    );
    const needed = new Set([...known, ...this.#members()]);
    return { totals, absent: [...needed].filter((id) => !answered.has(id)) };
  }

  /** Returns the other members of the cluster: their node ids, or their addresses if nobody has answered there yet. */
  #members(): string[] {
    const { membership } = this.#options;
    return [...membership.knownNodeIds(), ...membership.unidentified()];
  }

  /** Returns the members that are not peers at the moment. */
  #absent(): string[] {
    const present = new Set(this.#options.membership.peers().map(({ process }) => process?.id));
    return this.#members().filter((id) => !present.has(id));
  }
}

/** Returns an error which says that an action has to wait for the members in `absent`. `what` names that action. */
function unavailable(what: string, absent: readonly string[], details?: ErrorDetails): ApiError {
  const needs = `${what} needs an answer from every server of the cluster`;
  if (absent.length === 0) return new ApiError('unavailable', `${needs}: try again in a second`, details);
  const line = `${needs}, but there is none from ${absent.join(', ')}: start ${absent.length === 1 ? 'that server' : 'those servers'}`;
  return new ApiError('unavailable', withRemovalAdvice(line, absent), details);
}
