/**
 * Shows the number of peers, and a table of known servers.
 *
 * The table is sorted by node id. A node has the same colour here as in the table of counters.
 *
 * Only a token that may read all counters may see peers or slots. A restricted token is still useful without them, so a
 * refusal is not an error. It hides the whole section, including any later error, until a poll succeeds.
 */
import { codeOf, isNotSupported } from './api-error.ts';
import { describeCluster, describeSlots } from './api.ts';
import { byId, fillRows, find, setLine } from './dom.ts';
import { compareNames, formatCount } from './format.ts';
import { hueOf } from './hues.ts';
import { reasonOf } from './reasons.ts';
import type { ClusterReply, Member, SlotsReply } from './replies.ts';
import { showSlots } from './slots.ts';
import { isCurrent, tokenState } from './token.ts';

/** Whether the server has turned out to run on etcd. Such a server has a slot instead of peers. */
let hasSlots = false;
/** Polls are numbered, because they can overlap, and an older response must not undo what a newer one has shown. */
let lastStarted = 0;
let lastShown = 0;

const section = byId('servers', HTMLElement);
const summary = byId('server-count', HTMLElement);
const table = byId('peers', HTMLTableElement);
const list = find(table, 'tbody', HTMLTableSectionElement);

export const arePeersRefused = (): boolean => section.hidden === true;

/** Hides the section until a later poll succeeds. Polls that are under way are ignored. */
export function hidePeers(): void {
  lastShown = ++lastStarted;
  section.hidden = true;
}

/**
 * Loads and shows the server's peers, or the slots if it runs on etcd. Never rejects: an error is shown on the page.
 */
export async function refreshPeers(): Promise<void> {
  const poll = ++lastStarted;
  const sent = tokenState();
  const outcome = await load().catch((error: unknown) => ({ error }));
  if (poll < lastShown || !isCurrent(sent)) return;
  lastShown = poll;
  if ('error' in outcome) return showFailure(outcome.error);
  if ('slots' in outcome) showSlots(outcome);
  else showCluster(outcome);
  section.hidden = false;
}

async function load(): Promise<ClusterReply | SlotsReply> {
  if (hasSlots) return describeSlots();
  try {
    return await describeCluster();
  } catch (error) {
    if (!isNotSupported(error)) throw error;
    hasSlots = true;
    return describeSlots();
  }
}

function showFailure(error: unknown): void {
  const code = codeOf(error);
  if (code === 'unauthorized' || code === 'forbidden') section.hidden = true;
  else setLine(summary, `Could not update the ${hasSlots ? 'slots' : 'peers'}, because ${reasonOf(error)}.`);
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
