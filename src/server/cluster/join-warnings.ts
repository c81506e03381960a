/**
 * Logs why a cluster has not formed. Nothing here changes the membership.
 *
 * A server that finds no peers counts alone and is healthy, so only its log can show that the set-up is wrong. There are
 * two warnings: an entry of `--peers` has not become a peer, or another server reaches this one but cannot be reached
 * itself. Both are only about servers that have not been peers, because membership.ts logs the loss of a peer.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { Address } from './address.ts';
import type { Member, MemberState } from './member.ts';
import type { Membership } from './membership.ts';
import type { Sender } from './messages.ts';
import { UnknownHostError } from './peer-rpc.ts';

/** The entries of `--peers`, each with the addresses that it resolves to. A name that has never resolved has none. */
export type PeerEntries = ReadonlyMap<Address, readonly Address[]>;

/**
 * The kinds of problem, each of which is logged once for an entry. The text of an error cannot serve as its kind, because
 * one broken address can refuse a connection, reset the next, and let a third time out.
 */
type Kind = MemberState | 'no address' | 'no valid response' | 'host name refused';

type View = Pick<Membership, 'members' | 'hasKnown' | 'knownNodeIds' | 'isRemoved'>;

/** How long an unreachable server must send pings before it is logged. A new server's address may not work at once. */
const ONE_WAY_MS = 8000;
/** How many senders of pings are remembered. Beyond that, the oldest is forgotten, and can be logged again. */
const MAX_SENDERS = 1000;

export class JoinWarnings {
  readonly #membership: View;
  readonly #clock: Clock;
  readonly #warn: Log;
  /** The entries that have led to a peer. They stay here if their names later resolve to other addresses. */
  readonly #joined = new Set<Address>();
  /** The problems of entries that have been logged, each as the entry and the kind. */
  readonly #logged = new Set<string>();
  /**
   * The servers that have sent pings without being peers, by node id. `firstMs` is the time of the first ping from the
   * process `bootId`. `logged` has the address and the kind of problem, once there has been a warning.
   */
  readonly #senders = new Map<string, { bootId: string; firstMs: number; logged?: string }>();

  constructor(membership: View, clock: Clock, warn: Log) {
    this.#membership = membership;
    this.#clock = clock;
    this.#warn = warn;
  }

  /** Warns about each entry of `--peers` of which no address has led to a peer in this run. */
  checkEntries(entries: PeerEntries): void {
    const all = [...this.#membership.members];
    for (const [entry, addresses] of entries) {
      const members = all.filter(({ address }) => address === entry || addresses.includes(address));
      if (members.some(({ hasLedToPeer }) => hasLedToPeer)) this.#joined.add(entry);
      if (this.#joined.has(entry)) continue;
      if (addresses.length === 0) {
        this.#warnOnce(
          entry,
          'no address',
          'no address was found for this name; check its spelling and the resolver',
        );
        continue;
      }
      // All servers may share one list, so a server's own address is only a problem if nothing else can lead to a peer.
      // That also holds while the address fails, as a name does during an outage of DNS.
      const hasOthers =
        entries.size > 1 || addresses.length > 1 || this.#membership.knownNodeIds().length > 0;
      for (const member of members) {
        const { address, state, reason, hasLedToSelf } = member;
        if (state === 'candidate' || (hasLedToSelf && hasOthers) || this.#hasWarning(member)) continue;
        this.#warnOnce(entry, this.#kindOf(member), address === entry ? reason : `at ${address}, ${reason}`);
      }
    }
  }

  /** Call this for each valid ping. It warns if the sender has never been a peer, and does not answer at `address`. */
  checkSender({ id, bootId }: Sender, address: Address): void {
    const sender = this.#senders.get(id);
    if (sender?.logged !== undefined || this.#membership.hasKnown(id)) return;
    const nowMs = this.#clock.nowMs();
    if (sender?.bootId !== bootId) {
      this.#senders.set(id, { bootId, firstMs: nowMs });
      const [oldest] = this.#senders.keys();
      if (this.#senders.size > MAX_SENDERS && oldest !== undefined) this.#senders.delete(oldest);
      return;
    }
    const member = [...this.#membership.members].find((each) => each.address === address);
    if (nowMs - sender.firstMs < ONE_WAY_MS || member === undefined || member.state === 'candidate') return;
    sender.logged = this.#problemOf(member);
    const reason = member.reason || `${member.process?.id} answers there`;
    this.#warn(
      `${id} sends messages to this server, but cannot be reached at ${address} (${reason}), so it is not a peer: check the network, or start ${id} with --advertise and an address that this server can reach`,
    );
  }

  #warnOnce(entry: Address, kind: Kind, reason: string): void {
    const problem = `${entry} ${kind}`;
    if (this.#logged.has(problem)) return;
    this.#logged.add(problem);
    this.#warn(`${entry} in --peers has not become a peer: ${reason}`);
  }

  /** Whether membership.ts or `checkSender` has already logged a member's current problem. */
  #hasWarning(member: Member): boolean {
    const problem = this.#problemOf(member);
    return (
      member.warning === member.reason || [...this.#senders.values()].some(({ logged }) => logged === problem)
    );
  }

  #problemOf(member: Member): string {
    return `${member.address} ${this.#kindOf(member)}`;
  }

  #kindOf({ state, process, error }: Member): Kind {
    // A removed server becomes unreachable when it is stopped, which is not a new problem.
    if (process !== undefined && this.#membership.isRemoved(process.id)) return 'removed';
    if (error === undefined) return state;
    return error instanceof UnknownHostError ? 'host name refused' : 'no valid response';
  }
}
