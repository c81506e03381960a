/** Declares members: known addresses and the servers found there. */
import type { Address } from './address.ts';
import type { Sender } from './messages.ts';

/** The way in which an address became known. */
export type Source = 'configured' | 'registered' | 'remembered' | 'beacon' | 'peer' | 'request';

/**
 * The state of a member:
 *   candidate: an address not yet verified;
 *   alive: it answers; suspect: it has not answered, and others are pinging it;
 *   unreachable: nothing answers there, and this server tries again at intervals;
 *   removed: an operator has removed it; excluded: it refuses this server as removed or as a duplicate;
 *   duplicate: another live server has its node id; alias: a peer answers there that has another address in the table;
 *   self: it is this server; stranger: it belongs to another cluster.
 * `GET /discovery` shows these words, with `new` for a candidate.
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
 * The transitions: for each state, the states from which a member can enter it. Any process can turn up at an address, so the
 * states that follow from identifying it can be entered from all.
 */
const ENTERED_FROM: Readonly<Record<MemberState, readonly MemberState[] | 'any'>> = {
  // Only a new member is one.
  candidate: [],
  // A peer has missed a ping.
  suspect: ['alive', 'suspect'],
  // It has refused a ping, and only these are pinged.
  excluded: ['alive', 'suspect', 'excluded'],
  // It has identified itself, or answered a ping.
  alive: 'any',
  // Nothing has answered, or there is no room for another peer.
  unreachable: 'any',
  // Its node id has a removal.
  removed: 'any',
  // It, or another member with its node id, has identified itself.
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
  /** The process that last identified itself there, if any. The boot id is empty if that was before this server started. */
  process: Pick<Sender, 'id' | 'bootId'> | undefined;
  /** When its state last changed while it was a peer, in ms of the clock. It tells the latest address of a node. */
  peerMs: number;
  /** The time at which an operator registered it, in ms since 1970; undefined once the registration has taken effect. */
  registeredMs: number | undefined;
  /** Explains its state to people; empty if it is alive. */
  reason: string;
  /** Why it is not trusted, as last logged; empty once it has answered. */
  warning: string;
  /** When to check it next, in ms of the clock. */
  nextMs: number;
  /** Consecutive requests without a response. */
  failures: number;
  /** The time of its last answer, in ms of the clock. */
  heardMs: number | undefined;
  /** A request to it is under way. */
  isBusy: boolean;
}

/** Whether the failure detector counts it as a peer. */
export const isPeer = ({ state }: Member): boolean => state === 'alive' || state === 'suspect';

/** Whether nobody is known to answer at its address. */
export const isAway = ({ state }: Member): boolean => state === 'candidate' || state === 'unreachable';

/** Whether it belongs to the cluster, as far as is known, and so must get all counters. */
export const mayLackCounters = (member: Member): boolean =>
  isPeer(member) ||
  (member.state === 'unreachable' && (member.process !== undefined || member.source === 'remembered'));

/** Whether an operator has named it. A full table keeps such members. */
export const isFixed = ({ source }: Member): boolean => source === 'configured' || source === 'registered';

/**
 * Processes that started within so long of each other are ordered by their boot ids, not their ages. Longer than a message
 * usually takes, so that both come to the same result.
 */
const SAME_AGE_MS = 50;

/** Whether process `a` was started after process `b`. */
export function isYounger(a: Pick<Sender, 'upMs' | 'bootId'>, b: Pick<Sender, 'upMs' | 'bootId'>): boolean {
  if (Math.abs(a.upMs - b.upMs) > SAME_AGE_MS) return a.upMs < b.upMs;
  return a.bootId > b.bootId;
}
