/**
 * Detects unreachable peers with direct and indirect pings.
 *
 * This follows SWIM (Das, Gupta, Motivala, DSN 2002). A peer that misses a ping becomes suspect, and this server asks
 * other peers to ping it. If they get no answer either, the peer becomes unreachable. Unlike in SWIM, servers do not
 * spread their suspicions, so each server reaches its own verdict.
 */
import { backoffMs } from '../../common/runtime/backoff.ts';
import { type Random, drawn } from '../../common/runtime/random.ts';
import type { Address } from './address.ts';
import { type Member, type MemberState, isFixed } from './member.ts';
import type { MemberTable } from './member-table.ts';
import type { RequestBody, Response, Summary } from './messages.ts';

/** Sends a request to the process with boot id `to`, or if that is empty to any process at the address. */
export type Ask = (address: Address, to: string, body: RequestBody, timeoutMs: number) => Promise<Response>;

interface FailureDetectorOptions {
  /** The name of the cluster. */
  readonly cluster: string;
  readonly random: Random;
  readonly members: MemberTable;
  readonly ask: Ask;
  /** Sets the state of a member, and the delay until its next check. */
  readonly settle: (member: Member, state: MemberState, reason: string, delayMs: number) => void;
}

/**
 * The mean time between two pings of a peer. In a large cluster, it is `PING_MS_PER_PEER` for each peer instead, so
 * that the total rate of pings stays bounded.
 */
const PING_MS = 3000;
const PING_MS_PER_PEER = 100;
export const PING_TIMEOUT_MS = 1000;
/**
 * The timeout for asking a peer to ping a suspect. It must exceed `PING_TIMEOUT_MS`, the timeout of that peer's ping.
 */
const INDIRECT_TIMEOUT_MS = 2500;
/** The number of peers that are asked to ping a suspect. */
const INDIRECT_PINGS = 2;
/** The first and the longest delay before another attempt at an address that does not answer. */
export const MIN_BACKOFF_MS = 1000;
const MAX_BACKOFF_MS = 30_000;
/** The longest delay between two attempts at a silent address that an operator has configured or registered. */
const MAX_CONFIGURED_BACKOFF_MS = 3000;

export class FailureDetector {
  readonly #options: FailureDetectorOptions;

  constructor(options: FailureDetectorOptions) {
    this.#options = options;
  }

  /** Pings a member. Resolves with its response, or with an Error if there is none. Never rejects. */
  ping(member: Member, summary: Summary): Promise<Response | Error> {
    const { members, ask } = this.#options;
    const to = member.process?.bootId ?? '';
    return members.busy(member, () => ask(member.address, to, { type: 'ping', ...summary }, PING_TIMEOUT_MS));
  }

  /** Whether a server of this cluster answers at an address. */
  async isReachable(address: Address): Promise<boolean> {
    const { ask, cluster } = this.#options;
    try {
      return (await ask(address, '', { type: 'identify' }, PING_TIMEOUT_MS)).from.cluster === cluster;
    } catch {
      return false;
    }
  }

  /** Sets the state of a member that has answered a ping, and schedules its next ping. */
  answered(member: Member, state: MemberState, reason: string): void {
    this.#options.settle(member, state, reason, this.#pingDelayMs());
  }

  /** Marks a member that has not answered as unreachable. The delay to the next attempt doubles each time, with jitter. */
  unreachable(member: Member, reason: string): void {
    const { random, settle } = this.#options;
    const longestMs = isFixed(member) ? MAX_CONFIGURED_BACKOFF_MS : MAX_BACKOFF_MS;
    const delayMs = backoffMs(random, member.failures++, { firstMs: MIN_BACKOFF_MS, longestMs });
    settle(member, 'unreachable', reason, delayMs);
  }

  /**
   * Handles a missed ping. Marks the peer as suspect, and pings it again, both directly and through other peers. The
   * peer becomes alive again if any of these pings succeeds, and unreachable otherwise.
   */
  async suspect(member: Member, reason: string): Promise<void> {
    const { settle, members } = this.#options;
    settle(member, 'suspect', reason, Infinity);
    const others = members.peers().filter((peer) => peer.state === 'alive' && peer !== member);
    const reached = await members.busy(member, () =>
      Promise.all([this.isReachable(member.address), this.#isReachedByOthers(others, member.address)]),
    );
    if (member.state !== 'suspect') return;
    if (!(reached instanceof Error) && reached.includes(true)) settle(member, 'alive', '', MIN_BACKOFF_MS);
    else this.unreachable(member, reason);
  }

  #pingDelayMs(): number {
    const { members, random } = this.#options;
    const meanMs = Math.max(PING_MS, PING_MS_PER_PEER * members.peers().length);
    return meanMs * (0.75 + random.next() / 2);
  }

  /** Asks a few randomly chosen `peers` to ping an address. Resolves with true if any of them gets an answer. */
  async #isReachedByOthers(peers: readonly Member[], address: Address): Promise<boolean> {
    const { ask, random } = this.#options;
    const attempts = drawn(random, peers, INDIRECT_PINGS).map(async (peer) => {
      const request = { type: 'indirect-ping', address } as const;
      const { body } = await ask(peer.address, peer.process?.bootId ?? '', request, INDIRECT_TIMEOUT_MS);
      return body.type === 'indirect-ack' && body.reached;
    });
    const reached = await Promise.all(attempts.map((attempt) => attempt.catch(() => false)));
    return reached.includes(true);
  }
}
