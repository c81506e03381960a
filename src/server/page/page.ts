/**
 * The entry point of the page at `GET /`, which shows the server's health, its peers and its counters.
 *
 * This module connects the parts of the page and runs two timers. Every second, it samples the counters for their trend
 * lines and fetches the peers. Every five seconds, it checks the server's health and reconnects if necessary.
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
/** The prefix filter is applied when the user has stopped typing for this long. */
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
  const field = byId('new-key', HTMLInputElement);
  // A stray space would create a second counter that looks the same, and counters cannot be deleted.
  const key = field.value.trim();
  field.value = key;
  if (!field.reportValidity()) return;
  setLine(newDone, '');
  const value = await addAndList(key, {
    amount: byId('new-amount', HTMLInputElement),
    button: find(newCounter, 'button', HTMLButtonElement),
    error: byId('new-error', HTMLElement),
  });
  if (value !== undefined) setLine(newDone, `${key} is now ${formatCount(value)}`);
}

/**
 * Increments a counter and makes sure that the list shows the change. Resolves with the new value, or with undefined if
 * the increment failed.
 */
async function addAndList(key: string, form: AddForm): Promise<number | undefined> {
  const value = await add(key, form);
  // If the event stream is open, it will report the change. Otherwise, reload the list.
  if (value !== undefined && !watch.isOpen) void list.load();
  return value;
}
