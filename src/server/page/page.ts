/**
 * The entry point of the page at `GET /`, which shows the server's health, its peers and its counters.
 *
 * This module connects the parts of the page and runs two timers. Every second, it samples the counters for their trend
 * lines and fetches the peers. Every five seconds, it checks the server's health, and if necessary reconnects, reloads
 * the list, and checks the token and its permissions again.
 */
import { setUpAddForm } from './add-form.ts';
import { checkToken } from './api.ts';
import { setUpDock } from './dock.ts';
import { byId } from './dom.ts';
import { refreshHealth, showState } from './health.ts';
import { CounterList } from './list.ts';
import { clearResultsForLock } from './outcomes.ts';
import { arePeersRefused, hidePeers, refreshPeers } from './peers.ts';
import { setUpTokenForm } from './token-form.ts';
import { onLock, onTokenState, type TokenState, tokenState } from './token.ts';
import { urlOf } from './urls.ts';
import { CounterWatch } from './watch.ts';

const TICK_MS = 1000;
const REPAIR_MS = 5000;
/** The prefix filter is applied when the user has stopped typing for this long. */
const TYPING_MS = 200;

const prefix = byId('prefix', HTMLInputElement);
const order = byId('order', HTMLSelectElement);

const list = new CounterList();
const watch = new CounterWatch({
  onStale: () => void list.load().then(showConnection),
  onChange: (counter) => list.change(counter),
  onState: showConnection,
});
let sampledMs = performance.now();
let typing: ReturnType<typeof setTimeout> | undefined;

byId('example-url', HTMLElement).textContent = urlOf('counter/incr/likes');
byId('more', HTMLButtonElement).addEventListener('click', () => list.showMore());
setUpAddForm(showOwnChange);
setUpDock();
prefix.addEventListener('input', () => select(TYPING_MS));
order.addEventListener('change', () => select(0));
// The list measures its height before the token's form hides it, and that form notes the list's position before the
// peers disappear.
onLock(() => list.forget());
setUpTokenForm();
onLock(hidePeers);
onLock(clearResultsForLock);
onTokenState(followToken);
document.addEventListener('submit', (event) => event.preventDefault());
document.addEventListener('visibilitychange', followVisibility);
setInterval(tick, TICK_MS);
setInterval(repair, REPAIR_MS);
followVisibility();
void checkToken();
void updateHealth();
void refreshPeers();

/**
 * Closes the event stream while the page is hidden, and reopens it when the page is visible. Browsers allow only six
 * HTTP/1.1 connections to a server across all tabs, so hidden tabs must not hold on to them.
 */
function followVisibility(): void {
  if (document.hidden) watch.close();
  else watch.open(list.prefix);
  tick();
}

/**
 * Refreshes the peers and samples the counters. It does nothing while the page is hidden, and then fills in the missed
 * seconds on the next call.
 */
function tick(): void {
  const seconds = Math.round((performance.now() - sampledMs) / 1000);
  if (document.hidden || seconds === 0) return;
  sampledMs += seconds * 1000;
  if (!arePeersRefused()) void refreshPeers();
  list.tick(seconds);
}

/**
 * Reacts to a change of the token's state. A token that the user has entered is checked with the server, and the
 * peers are fetched at once, because the new token may not be allowed to see them.
 *
 * The event stream is reopened, which also reloads the list, in two cases: the token has been replaced, so it may permit
 * other counters, or the server has begun to accept the token while the stream is closed.
 */
function followToken({ token, verdict }: TokenState, previous: TokenState): void {
  const hasBecome = (wanted: TokenState['verdict']): boolean =>
    verdict === wanted && previous.verdict !== wanted;
  const isReplaced = token !== previous.token;
  if (isReplaced) void refreshPeers();
  if (isReplaced || hasBecome('checking')) void checkToken();
  if (isReplaced || (hasBecome('accepted') && !watch.isOpen)) {
    list.interrupt();
    followVisibility();
  }
  showConnection();
}

function repair(): void {
  if (document.hidden) return;
  // A wrong token becomes valid if the operator adds it to the server afterwards.
  void checkToken();
  void updateHealth();
  // A refused request is repeated less often, because each refusal ends up in the log of a proxy.
  if (arePeersRefused()) void refreshPeers();
  // A proxy can hold the event stream back, and reloading is then the only way to keep the list current.
  const isOutdated = list.hasFailed || !watch.isOpen;
  if (watch.isClosed) watch.open(list.prefix);
  // A new request would abort the pending one, so a slow server could never deliver the list.
  else if (isOutdated && !list.hasPendingRequest) void list.load();
}

async function updateHealth(): Promise<void> {
  await refreshHealth();
  showConnection();
}

function showConnection(): void {
  showState(watch.isOpen, !tokenState().isLocked && !list.isForbidden);
}

/** Hides the old rows at once, and loads the new list after a delay. */
function select(delayMs: number): void {
  list.select(prefix.value, order.value === 'value' ? 'value' : 'key');
  watch.close();
  clearTimeout(typing);
  typing = setTimeout(followVisibility, delayMs);
}

/** Makes sure that the list shows the user's increment. If the event stream is open, it will report the change. */
function showOwnChange(): void {
  if (!watch.isOpen) void list.load();
}
