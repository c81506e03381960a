/** Declares `Member`, which describes one known address and the server that was last found there. */
import type { Address } from './address.ts';
import type { Sender } from './messages.ts';

/** The way in which an address became known. */
export type Source = 'configured' | 'registered' | 'remembered' | 'beacon' | 'peer' | 'request';

/**
 * The state of a member. Members that are `alive` or `suspect` are called peers.
 *
 * - `candidate`: The address has not been checked yet. `GET /discovery` shows this state as `new`.
 * - `alive`: The server answers.
 * - `suspect`: The server has missed a ping, and other peers are being asked to ping it.
 * - `unreachable`: Nobody answers at the address. This server tries again at intervals.
 * - `removed`: An operator has removed the server from the cluster.
 * - `excluded`: The server refuses this one, because this one has been removed or is a duplicate.
 * - `duplicate`: Another running server has the same node id.
 * - `alias`: The address is a second address of a peer.
 * - `self`: The address leads to this server.
 * - `stranger`: The server belongs to another cluster.
 */
export type MemberState =
  | 'candidate'
  | 'alive'
  | 'suspect'
  | 'unreachable'
  | 'removed'
  | 'excluded'
  | 'duplicate'
  | 'alias'
  | 'self'
  | 'stranger';

/**
 * For each state, the states from which a member may enter it. Any process can turn up at any address, so the states
 * that result from identifying a process can be entered from every state.
 */
const ENTERED_FROM: Readonly<Record<MemberState, readonly MemberState[] | 'any'>> = {
  // A member is a candidate only when it is first added.
  candidate: [],
  // A peer has missed a ping.
  suspect: ['alive', 'suspect'],
  // The server has refused a ping. Only members in these three states are pinged.
  excluded: ['alive', 'suspect', 'excluded'],
  // The server has identified itself or answered a ping.
  alive: 'any',
  // Nothing has answered, or there is no room for another peer.
  unreachable: 'any',
  // An operator has removed the server's node id.
  removed: 'any',
  // These four follow when this member, or another member with the same node id, has identified itself.
  duplicate: 'any',
  alias: 'any',
  self: 'any',
  stranger: 'any',
};

export function canBecome(from: MemberState, to: MemberState): boolean {
  const states = ENTERED_FROM[to];
  return states === 'any' || states.includes(from);
}

export interface Member {
  readonly address: Address;
  source: Source;
  state: MemberState;
  /**
   * The process that last identified itself at this address, if any. The boot id is empty if the node id was loaded
   * from `cluster.json`, and the server has not answered since.
   */
  process: Pick<Sender, 'id' | 'bootId'> | undefined;
  /**
   * The last time (by `clock.nowMs()`) at which this member was known to be a peer. If a server has several silent
   * addresses, this shows which is the most recent.
   */
  peerMs: number;
  /**
   * When an operator registered this address, in ms since 1970. Undefined unless that registration is still pending.
   */
  registeredMs: number | undefined;
  /** A readable explanation of the state, for logs and `GET /discovery`. Empty if the member is alive. */
  reason: string;
  /**
   * The last reason for refusing this member that was logged, such as a wrong key. It is kept to avoid repeats, and
   * cleared when the member answers.
   */
  warning: string;
  /** Why the last attempt to identify the process at this address failed. Undefined if it succeeded, or before the first. */
  error: Error | undefined;
  /** Whether this member has been a peer, or an alias of a peer, in this run. */
  hasLedToPeer: boolean;
  /** Whether this server itself has answered at the address in this run. */
  hasLedToSelf: boolean;
  /** The time of the member's next check, by `clock.nowMs()`. */
  nextMs: number;
  /** Consecutive requests without a response. */
  failures: number;
  /** The time of the member's last answer, by `clock.nowMs()`. Undefined if it has not answered in this run. */
  heardMs: number | undefined;
  /** Whether a check of this member is in progress. No other check is scheduled until it ends. */
  isBusy: boolean;
}

/** An address, and the process there that a request is meant for. */
export type Recipient = Pick<Member, 'address' | 'process'>;

/** Whether the member is a peer, which means that it is pinged and receives updates. */
export const isPeer = ({ state }: Member): boolean => state === 'alive' || state === 'suspect';

/** Whether the member's address is silent or has not been checked yet. */
export const isAway = ({ state }: Member): boolean => state === 'candidate' || state === 'unreachable';

/** Whether the member stands for a server that needs our counters: a peer, or a known server that is unreachable. */
export const mayLackCounters = (member: Member): boolean =>
  isPeer(member) ||
  (member.state === 'unreachable' && (member.process !== undefined || member.source === 'remembered'));

/** Whether an operator has configured or registered the member's address. A full table evicts such members last. */
export const isFixed = ({ source }: Member): boolean => source === 'configured' || source === 'registered';

/**
 * If the uptimes of two processes differ by at most this much, their boot ids decide which counts as younger. The
 * margin exceeds the usual delay of a message, so that both processes reach the same result.
 */
const SAME_AGE_MS = 50;

/** Whether process `a` was started after process `b`. */
export function isYounger(a: Pick<Sender, 'upMs' | 'bootId'>, b: Pick<Sender, 'upMs' | 'bootId'>): boolean {
  if (Math.abs(a.upMs - b.upMs) > SAME_AGE_MS) return a.upMs < b.upMs;
  return a.bootId > b.bootId;
}
