/**
 * Keeps the members, one for each known address, in a table of limited size, and schedules their checks.
 *
 * Each member has the time of its next check, and a single timer fires for the earliest of them.
 */
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import { asError } from '../../common/runtime/error.ts';
import type { Address } from './address.ts';
import { type Member, type Source, isFixed, isPeer } from './member.ts';

interface MemberTableOptions {
  readonly clock: Clock;
  readonly maxMembers: number;
  /** Called when it is time to check a member, by pinging it or by asking who is at its address. */
  readonly onDue: (member: Member) => void;
  /** Called when a member has been deleted, including when it is evicted to make room for another. */
  readonly onDelete: (member: Member) => void;
}

/** After this many consecutive failures, even a configured or registered member may be evicted from a full table. */
const HOPELESS_FAILURES = 20;

export class MemberTable {
  readonly #options: MemberTableOptions;
  readonly #byAddress = new Map<Address, Member>();
  #timer: Timer | undefined;
  #timerMs = Infinity;
  #isStopped = false;

  constructor(options: MemberTableOptions) {
    this.#options = options;
  }

  [Symbol.iterator](): Iterator<Member> {
    return this.#byAddress.values();
  }

  get(address: Address): Member | undefined {
    return this.#byAddress.get(address);
  }

  /** Returns the members that are alive or suspect, sorted by address. */
  peers(): Member[] {
    return [...this].filter(isPeer).toSorted((a, b) => (a.address < b.address ? -1 : 1));
  }

  /**
   * Adds a candidate for an address that is not in the table yet. `nodeId` is the server that the previous run saw
   * there, if any. Returns undefined if the table is full.
   */
  add(address: Address, source: Source, nodeId?: string): Member | undefined {
    if (!this.#makeRoom(source)) return undefined;
    const member: Member = {
      address,
      source,
      state: 'candidate',
      process: nodeId === undefined ? undefined : { id: nodeId, bootId: '' },
      peerMs: source === 'remembered' ? this.#options.clock.nowMs() : -Infinity,
      registeredMs: undefined,
      reason: '',
      warning: '',
      error: undefined,
      hasLedToPeer: false,
      hasLedToSelf: false,
      nextMs: Infinity,
      failures: 0,
      heardMs: undefined,
      isBusy: false,
    };
    this.#byAddress.set(address, member);
    return member;
  }

  /** Returns the aliases and duplicates of a member: other addresses where a server with its node id has answered. */
  sharingNodeId({ address, process }: Member): Member[] {
    const isOther = ({ state }: Member): boolean => state === 'alias' || state === 'duplicate';
    return [...this].filter(
      (other) => isOther(other) && other.address !== address && other.process?.id === process?.id,
    );
  }

  delete(member: Member): void {
    this.#byAddress.delete(member.address);
    this.#options.onDelete(member);
  }

  /** Schedules the next check of a member after `delayMs`, replacing the check that was scheduled before. */
  wake(member: Member, delayMs: number): void {
    member.nextMs = this.#options.clock.nowMs() + delayMs;
    this.#schedule(member.nextMs);
  }

  /** Runs `work`, and postpones checks of the member until it ends. If `work` rejects, this resolves with the Error. */
  async busy<T>(member: Member, work: () => Promise<T>): Promise<T | Error> {
    member.isBusy = true;
    try {
      return await work();
    } catch (error) {
      return asError(error);
    } finally {
      member.isBusy = false;
      this.#schedule(member.nextMs);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Evicts the least useful member if the table is full. Returns whether there is room. */
  #makeRoom(source: Source): boolean {
    if (this.#byAddress.size < this.#options.maxMembers) return true;
    const useless = [...this.#byAddress.values()].filter(
      (member) =>
        !isPeer(member) &&
        !member.isBusy &&
        member.state !== 'candidate' &&
        (!isFixed(member) || member.failures >= HOPELESS_FAILURES),
    );
    const [least] = useless.toSorted(
      (a, b) => Number(isFixed(a)) - Number(isFixed(b)) || b.failures - a.failures,
    );
    if (least === undefined || (least.failures === 0 && source === 'peer')) return false;
    this.delete(least);
    return true;
  }

  #schedule(atMs: number): void {
    if (this.#isStopped || atMs >= this.#timerMs) return;
    this.#timer?.cancel();
    this.#timerMs = atMs;
    const { clock } = this.#options;
    this.#timer = clock.after(Math.max(0, atMs - clock.nowMs()), () => {
      this.#timerMs = Infinity;
      this.#checkDue();
    });
  }

  #checkDue(): void {
    const nowMs = this.#options.clock.nowMs();
    let nextMs = Infinity;
    for (const member of this.#byAddress.values()) {
      if (member.isBusy) continue;
      if (member.nextMs <= nowMs) {
        member.nextMs = Infinity;
        this.#options.onDue(member);
      }
      nextMs = Math.min(nextMs, member.nextMs);
    }
    this.#schedule(nextMs);
  }
}
