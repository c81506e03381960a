/**
 * Keeps a bounded table of members, and schedules their checks.
 *
 * One timer serves the whole table.
 */
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import { asError } from '../../common/runtime/error.ts';
import type { Address } from './address.ts';
import { type Member, type Source, isFixed, isPeer } from './member.ts';

interface MemberTableOptions {
  readonly clock: Clock;
  readonly maxMembers: number;
  /** Checks a member. */
  readonly onDue: (member: Member) => void;
  /** Called when a member has been deleted, also to make room for another. */
  readonly onDelete: (member: Member) => void;
}

/** After so many failures in a row, the table can evict even a configured or registered member. */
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
   * Adds a candidate at an address that is not in the table yet, with the node id that an earlier run has seen there. Returns
   * undefined if the table is full.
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

  /** Schedules the next check of a member, and cancels an earlier one. */
  wake(member: Member, delayMs: number): void {
    member.nextMs = this.#options.clock.nowMs() + delayMs;
    this.#schedule(member.nextMs);
  }

  /** Runs `work`, and delays checks of the member until it ends. Resolves with the Error if it fails. */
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
