/**
 * Decodes the server's responses for the page, and renames their JSON fields to the names that the code uses.
 *
 * Unknown fields are ignored, because a page can stay open while its server is upgraded.
 */
import { as, listOf, nullable, object } from '../../common/runtime/codec.ts';
import { DecodeError, entries, integer, list, text } from '../../common/runtime/decode.ts';

export type Part = readonly [replicaId: string, total: number];

export const Counter = object({
  key: text,
  value: integer,
  /** The total of each replica id. */
  parts: as('nodes', (json): readonly Part[] =>
    entries(json).map(([replicaId, total]) => [replicaId, integer(total)]),
  ),
  /** The lower bound from `POST /sync`, or 0. The value is at least this, even if the parts sum to less. */
  lowerBound: as('floor', (json) => (json === undefined ? 0 : integer(json))),
});
export type Counter = ReturnType<typeof Counter>;

/** A page of the list of counters. */
export const CounterPage = object({
  counters: listOf(Counter),
  /** The cursor with which to request the next page, or null if this is the last page. */
  cursor: as('next_cursor', nullable(text)),
});
export type CounterPage = ReturnType<typeof CounterPage>;

/** A server in the cluster, or an address that has not yet been verified as a peer. */
const Member = object({
  address: as('id', text),
  /** The node id of the server at this address, or null if it is not known yet. */
  nodeId: as('node_id', nullable(text)),
  state: text,
  /** An explanation of `state`, or an empty string if there is none. */
  reason: text,
  /** The seconds since the member last answered, or null if it has never answered. */
  answeredAgoS: as('answered_s_ago', nullable(seconds)),
  /** The replication lag: how long the member has been missing changes from this server. Null if it is not a peer. */
  lagMs: as('lag_ms', nullable(integer)),
});
export type Member = ReturnType<typeof Member>;

export const ClusterReply = object({
  /** The node id of this server. */
  nodeId: as('node_id', text),
  peerCount: as('peers', (json) => list(json).length),
  /** All known members, including this server, which has the state `self`. */
  members: as('contacts', listOf(Member)),
});
export type ClusterReply = ReturnType<typeof ClusterReply>;

/** A slot is a node id that a server on etcd claims and counts under. Only one server can hold a slot at a time. */
const Slot = object({
  slot: text,
  /** The state of the slot: `held` or `free`. */
  state: text,
  /** The address of the server that holds the slot, or null if no server does. */
  heldBy: as('held_by', nullable(text)),
});
export type Slot = ReturnType<typeof Slot>;

export const SlotsReply = object({
  /** The name of the slot that this server holds. */
  nodeId: as('node_id', text),
  slots: listOf(Slot),
});
export type SlotsReply = ReturnType<typeof SlotsReply>;

function seconds(json: unknown): number {
  if (typeof json !== 'number') throw new DecodeError('not a number');
  return json;
}
