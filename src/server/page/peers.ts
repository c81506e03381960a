/**
 * Shows the number of peers, and a table of known servers.
 *
 * The table is sorted by node id. A node has the same colour here as in the table of counters.
 */
import { isNotSupported } from './api-error.ts';
import { describeCluster } from './api.ts';
import { byId, fillRows, find, setLine } from './dom.ts';
import { compareNames, formatCount } from './format.ts';
import { hueOf } from './hues.ts';
import { reasonOf } from './reasons.ts';
import type { ClusterReply, Member } from './replies.ts';
import { refreshSlots } from './slots.ts';

/** Whether the server has turned out to run on etcd. Such a server has a slot instead of peers. */
let hasSlots = false;

const summary = byId('peer-count', HTMLElement);
const table = byId('peers', HTMLTableElement);
const list = find(table, 'tbody', HTMLTableSectionElement);

/**
 * Loads and shows the server's peers, or the slots if it runs on etcd. Never rejects: an error is shown on the page.
 */
export async function refreshPeers(): Promise<void> {
  if (hasSlots) return refreshSlots();
  try {
    showCluster(await describeCluster());
  } catch (error) {
    hasSlots = isNotSupported(error);
    if (hasSlots) return refreshSlots();
    setLine(summary, `Could not update the peers, because ${reasonOf(error)}.`);
  }
}

function showCluster({ nodeId, peerCount, members }: ClusterReply): void {
  const others = members
    .filter(({ state }) => state !== 'self')
    .toSorted((a, b) => compareNames(a.nodeId ?? '', b.nodeId ?? '') || compareNames(a.address, b.address));
  const some = peerCount === 1 ? '1 peer' : `${peerCount} peers`;
  setLine(summary, `${nodeId}: ${others.length === 0 ? 'no peers' : some}`);
  table.hidden = others.length === 0;
  // Assign the colours in the order of the names, so that a node has the same colour on the page of every server.
  for (const name of [nodeId, ...others.map((other) => other.nodeId ?? nodeId)].toSorted(compareNames))
    hueOf(name);
  fillRows(list, others, showMember);
}

function showMember(row: HTMLElement, { nodeId, address, state, reason, answeredAgoS, lagMs }: Member): void {
  find(row, '.hue', HTMLElement).style.background = nodeId === null ? '' : hueOf(nodeId);
  const stateLine = find(row, '.state', HTMLElement);
  stateLine.className = `state ${state}`;
  setLine(stateLine, state);
  setLine(find(row, '.reason', HTMLElement), reason);
  setLine(find(row, 'bdi', HTMLElement), nodeId ?? 'unknown');
  setLine(find(row, '.address', HTMLElement), address);
  const ago = answeredAgoS === null ? 'never' : `${formatCount(Math.round(answeredAgoS))} s ago`;
  setLine(find(row, '.ago', HTMLElement), ago);
  setLine(find(row, '.lag', HTMLElement), lagMs === null ? '–' : `${formatCount(lagMs)} ms`);
}
