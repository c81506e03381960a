/**
 * Shows the server's node id and state in the header of the page.
 *
 * If the server accepts increments, the state is `live` while the page is receiving changes, `connecting` while it tries
 * to, and `healthy` if the token does not permit that. Otherwise it is `unreachable`, or the status that the server
 * reports.
 */
import { checkHealth } from './api.ts';
import { byId } from './dom.ts';

const node = byId('node', HTMLElement);
const state = byId('state', HTMLElement);

let health = 'connecting';

/** Fetches the server's health and stores it for `showState`. Never rejects. */
export async function refreshHealth(): Promise<void> {
  try {
    const { status, nodeId } = await checkHealth();
    health = status;
    if (nodeId !== undefined) node.textContent = nodeId;
  } catch {
    health = 'unreachable';
  }
}

export function showState(isWatching: boolean, mayWatch: boolean): void {
  const connection = !mayWatch ? 'healthy' : isWatching ? 'live' : 'connecting';
  const word = health === 'ok' ? connection : health;
  state.textContent = word;
  state.className = word;
}
