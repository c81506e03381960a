/**
 * Shows the server's node id and state in the header of the page.
 *
 * The state is `live` if the server accepts increments and the page is receiving changes. Otherwise it is `connecting`,
 * `unreachable`, or the status that the server reports.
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

export function showState(isWatching: boolean): void {
  const word = health !== 'ok' ? health : isWatching ? 'live' : 'connecting';
  state.textContent = word;
  state.className = word;
}
