/**
 * Runs the page at `GET /`: health, peers and changing counters.
 *
 * This module connects the parts and keeps time: each second it takes samples and asks for the peers, and every five
 * it repairs failed connections.
 */
import { type AddForm, add } from './add.ts';
import { byId, find, setLine } from './dom.ts';
import { formatCount } from './format.ts';
import { refreshHealth, showState } from './health.ts';
import { CounterList } from './list.ts';
import { refreshPeers } from './peers.ts';
import { onToken } from './token.ts';
import { urlOf } from './urls.ts';
import { CounterWatch } from './watch.ts';

const TICK_MS = 1000;
const REPAIR_MS = 5000;
/** The prefix applies after this time without typing. */
const TYPING_MS = 200;

const prefix = byId('prefix', HTMLInputElement);
const order = byId('order', HTMLSelectElement);
const newCounter = byId('new', HTMLFormElement);
const newDone = byId('new-done', HTMLElement);

const list = new CounterList((key, form) => void addAndList(key, form));
const watch = new CounterWatch({
  onStale: () => void list.load(),
  onChange: (counter) => list.change(counter),
  onState: () => showState(watch.isOpen),
});
let sampledMs = performance.now();
let typing: ReturnType<typeof setTimeout> | undefined;

byId('example-url', HTMLElement).textContent = urlOf('counter/incr/likes');
byId('more', HTMLButtonElement).addEventListener('click', () => list.showMore());
newCounter.addEventListener('submit', () => void addToNewKey());
prefix.addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(select, TYPING_MS);
});
order.addEventListener('change', select);
onToken(repair);
document.addEventListener('submit', (event) => event.preventDefault());
document.addEventListener('visibilitychange', followVisibility);
setInterval(tick, TICK_MS);
setInterval(repair, REPAIR_MS);
followVisibility();
void updateHealth();
void refreshPeers();

/** Closes the stream of a hidden page: a browser has only six connections to a server for all its tabs. */
function followVisibility(): void {
  if (document.hidden) watch.close();
  else watch.open(list.prefix);
  tick();
}

/** Does nothing while the page is hidden; the first tick afterwards catches up. */
function tick(): void {
  const seconds = Math.round((performance.now() - sampledMs) / 1000);
  if (document.hidden || seconds === 0) return;
  sampledMs += seconds * 1000;
  void refreshPeers();
  list.tick(seconds);
}

function repair(): void {
  if (document.hidden) return;
  void updateHealth();
  if (watch.isClosed) watch.open(list.prefix);
  else if (list.hasFailed) void list.load();
}

async function updateHealth(): Promise<void> {
  await refreshHealth();
  showState(watch.isOpen);
}

function select(): void {
  list.select(prefix.value, order.value === 'value' ? 'value' : 'key');
  watch.open(list.prefix);
}

async function addToNewKey(): Promise<void> {
  const key = byId('new-key', HTMLInputElement).value;
  setLine(newDone, '');
  const value = await addAndList(key, {
    amount: byId('new-amount', HTMLInputElement),
    button: find(newCounter, 'button', HTMLButtonElement),
    error: byId('new-error', HTMLElement),
  });
  if (value !== undefined) setLine(newDone, `${key} is now ${formatCount(value)}`);
}

/** Resolves with the new value, or with undefined if the form shows an error. */
async function addAndList(key: string, form: AddForm): Promise<number | undefined> {
  const value = await add(key, form);
  // An open stream reports the change anyway.
  if (value !== undefined && !watch.isOpen) void list.load();
  return value;
}
