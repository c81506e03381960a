/**
 * Decodes the server's replies for the page.
 *
 * It ignores unknown members, because an open page can outlive an upgrade of its server. It also replaces names of the API with
 * those that the code uses.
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
  /** The value is at least this, even if the parts add up to less. */
  lowerBound: as('floor', (json) => (json === undefined ? 0 : integer(json))),
});
export type Counter = ReturnType<typeof Counter>;

/** A page of the list of counters. */
export const CounterPage = object({
  counters: listOf(Counter),
  /** The start of the next page, or null if this is the last. */
  cursor: as('next_cursor', nullable(text)),
});
export type CounterPage = ReturnType<typeof CounterPage>;

/** A server of the cluster, or an address that is not verified yet. */
const Member = object({
  address: as('id', text),
  /** Null if it is unknown. */
  nodeId: as('node_id', nullable(text)),
  state: text,
  /** The reason for the state, or an empty text. */
  reason: text,
  /** The time since its last answer, or null if it has never answered. */
  answeredAgoS: as('answered_s_ago', nullable(seconds)),
  /** How long it has lacked changes of this server, or null if it is not a peer. */
  lagMs: as('lag_ms', nullable(integer)),
});
export type Member = ReturnType<typeof Member>;

export const ClusterReply = object({
  /** The node id of this server. */
  nodeId: as('node_id', text),
  peerCount: as('peers', (json) => list(json).length),
  /** Includes this server, in the state `self`. */
  members: as('contacts', listOf(Member)),
});
export type ClusterReply = ReturnType<typeof ClusterReply>;

/** A name that one server on etcd at a time has. */
const Slot = object({
  slot: text,
  /** `held`, `free` or `retired`. */
  state: text,
  /** The address of the server that holds it, or null. */
  heldBy: as('held_by', nullable(text)),
});
export type Slot = ReturnType<typeof Slot>;

export const SlotsReply = object({
  /** The slot of this server. */
  nodeId: as('node_id', text),
  slots: listOf(Slot),
});
export type SlotsReply = ReturnType<typeof SlotsReply>;

function seconds(json: unknown): number {
  if (typeof json !== 'number') throw new DecodeError('not a number');
  return json;
}
