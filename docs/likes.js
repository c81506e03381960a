/**
 * Makes the like buttons in likes.html count each visitor once and show the current count. Without this script, each
 * form still counts a like when it is submitted, and the badges show the counts.
 */
// A site that navigates by script may run this file again. Only the first run sets everything up. It stores a
// function under a symbol, which cannot clash with the site's own variables, and every run calls that function.
globalThis[Symbol.for('g-counter.likes')] ??= (() => {
  const FORMS = 'form[action*="/counter/incr/"]';
  const VISITOR = 'g-counter.visitor';
  const FIRST_WAIT_MS = 1000;
  const LONGEST_WAIT_MS = 10_000;
  const TIMEOUT_MS = 15_000;
  const DAY_MS = 86_400_000;
  /**
   * How long after the click a like may be sent. This must be less than the server's `--once-days`, which is 30 by
   * default, because a like counts again once the server has forgotten its visitor.
   */
  const RESEND_DAYS = 29;
  /** The counts of all forms that appear within this time are read together. */
  const GATHER_MS = 50;
  /** The maximum length of the query in a request for counts. Many proxies reject URLs longer than 8 KiB. */
  const MAX_QUERY_LENGTH = 6000;

  /**
   * Values that could not be saved because local storage is blocked or full. They last until the visitor leaves the
   * page.
   */
  const unsaved = new Map();
  function recall(name) {
    try {
      return unsaved.get(name) ?? localStorage[name];
    } catch {
      return undefined;
    }
  }
  function remember(name, value) {
    try {
      localStorage[name] = value;
      unsaved.delete(name);
    } catch {
      unsaved.set(name, value);
    }
  }
  function visitor() {
    if (!recall(VISITOR)) {
      // Older versions of this script stored the id as `visitor`. The site may use that name too, so check its
      // format.
      const [earlier] = /^(?:\d+-){3}\d+$/.exec(recall('visitor')) ?? [];
      remember(VISITOR, earlier ?? crypto.getRandomValues(new Uint32Array(4)).join('-'));
    }
    return recall(VISITOR);
  }

  /**
   * The latest known count of each post. A post is identified by the path of its form's action. Local storage has the
   * visitor's state under the same path: 'sent' and the time of the click, as in 'sent 1798761600000', until the server
   * has confirmed the like or it is too late to send it, and then 'liked'.
   */
  const likes = new Map();
  /** For each post whose like this page is sending without a response yet, an object that identifies that call. */
  const sending = new Map();
  /** The posts whose badges are out of date. */
  const changed = new Set();
  /** The action URLs of the forms whose counts are waiting to be read. */
  const unread = new Set();
  /** The action URL that each button's form had when `update` last ran, to detect new and reused forms. */
  const actions = new WeakMap();
  /** For each URL, an object that identifies the latest call of `ask`. */
  const latestCalls = new Map();

  const actionOf = (form) => new URL(form.getAttribute('action'), document.baseURI).href;
  const postOf = (action) => new URL(action).pathname;

  function withQuery(address, name, value) {
    const url = new URL(address);
    url.searchParams.set(name, value);
    return url.href;
  }

  /** Returns the URL of another route on the same server as a form's action URL, keeping the action's token. */
  const routeOf = (action, route) =>
    action.replace(/counter\/incr\/[^?]*\??/, () => `${route}&`).replace(/&$/, '');
  const keyOf = (action) => postOf(action).replace(/^.*?\/counter\/incr\//, '');
  /** Formats a count the way the server's badge does, such as 1,234. */
  const formatted = (count) => count.toLocaleString('en');
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
  /** Whether a retry can succeed. While the server is down, proxies send statuses of their own, such as Cloudflare's 521. */
  const isTemporary = (status) => status === 408 || status === 429 || status >= 500;

  /**
   * Sends a request, and retries it with backoff until the server accepts or refuses it. If a later call asks for the
   * same URL in the meantime, the later call takes over the retries, and this one resolves with `{ ok: false }`. It also
   * resolves with that if `maySend` returns false before an attempt.
   */
  async function ask(url, request, maySend = () => true) {
    const call = {};
    latestCalls.set(url, call);
    for (let waitMs = FIRST_WAIT_MS; ; waitMs = Math.min(2 * waitMs, LONGEST_WAIT_MS)) {
      if (latestCalls.get(url) !== call || !maySend()) return { ok: false };
      const signal = AbortSignal.timeout?.(TIMEOUT_MS);
      const answer = await fetch(url, { ...request, signal }).catch(() => undefined);
      const json = await answer?.json().catch(() => undefined);
      const isFinal = answer?.ok ? json : answer && !isTemporary(answer.status);
      if (isFinal) return { ok: answer.ok, status: answer.status, json };
      // The random factor keeps all visitors from retrying at the same moment.
      await pause(waitMs * (0.5 + Math.random() / 2));
    }
  }

  /**
   * Makes every form show the current state, and starts reading the counts of new forms. It only writes values that
   * differ, because each change to the page triggers the MutationObserver, which calls this function again.
   */
  function update() {
    for (const form of document.querySelectorAll(FORMS)) {
      const [button, output, badge] = ['button', 'output', 'img[src*="/badge/"]'].map((each) =>
        form.querySelector(each),
      );
      if (!button) continue;
      const action = actionOf(form);
      const post = postOf(action);
      if (actions.get(button) !== action) {
        // If the button is known already, the site has reused the form for another post, so clear the old count.
        if (output && actions.has(button)) output.value = '';
        actions.set(button, action);
        catchUp(action);
      }
      const pressed = String(Boolean(recall(post)));
      if (button.getAttribute('aria-pressed') !== pressed) button.setAttribute('aria-pressed', pressed);
      if (!likes.has(post)) continue;
      const count = likes.get(post);
      if (output && output.value !== formatted(count)) output.value = formatted(count);
      // Reload the badge if the count has changed, or if the image failed to load (it is complete but has no width).
      if (badge && (changed.has(post) || (badge.complete && badge.naturalWidth === 0))) {
        const picture = withQuery(badge.src, 'likes', count);
        if (badge.src !== picture) badge.src = picture;
      }
    }
  }

  /** Schedules a read of a form's count. */
  function readSoon(action) {
    if (unread.size === 0) setTimeout(readAll, GATHER_MS);
    unread.add(action);
  }

  /** Reads a form's count, and sends the visitor's like again if they left a page before the server had answered. */
  function catchUp(action) {
    const post = postOf(action);
    readSoon(action);
    if (recall(post)?.startsWith('sent') && !sending.has(post)) void like(action);
  }

  const allActions = () => [...document.querySelectorAll(FORMS)].map(actionOf);

  /** Brings the page up to date when the visitor returns to it, with the Back button or from another tab. */
  function onReturn() {
    if (document.hidden) return;
    for (const action of allActions()) catchUp(action);
    update();
  }

  function onPageShow({ persisted }) {
    if (persisted) onReturn();
  }

  /** Shows a like that the visitor has given in another tab or window. That tab is responsible for sending it. */
  function onStorage({ key, newValue }) {
    for (const action of allActions()) if (postOf(action) === key && newValue === 'liked') readSoon(action);
    update();
  }

  function learn(post, count) {
    const known = likes.get(post);
    // Responses can arrive out of order, and counters only grow, so the largest count is the newest.
    if (known !== undefined && count <= known) return;
    likes.set(post, count);
    if (known !== undefined) changed.add(post);
  }

  /**
   * Reads the counts of all forms in `unread`. Forms with the same server and token share a request, up to the URL
   * limit.
   */
  function readAll() {
    const all = [...unread];
    unread.clear();
    const batches = new Map();
    for (const action of all) {
      const server = routeOf(action, '?');
      const batch = batches.get(server) ?? [];
      if (queryOf([...batch, action]).length > MAX_QUERY_LENGTH) void read(batch.splice(0));
      batches.set(server, [...batch, action]);
    }
    for (const batch of batches.values()) void read(batch);
    void showMost(all[0]);
  }

  /**
   * Returns the query that asks for the counts of these forms. `+` and `&` are literal in a path, but must be escaped
   * in a query.
   */
  const queryOf = (batch) =>
    batch.map((action) => `key=${keyOf(action).replace(/[+&]/g, encodeURIComponent)}`).join('&');

  async function read(batch) {
    if (batch.length === 1) {
      const { ok, json } = await ask(batch[0].replace('/incr/', '/'));
      if (ok) learn(postOf(batch[0]), json.value);
    } else if (batch.length > 1) {
      const { ok, status, json } = await ask(routeOf(batch[0], `counters/values?${queryOf(batch)}`));
      if (ok) for (const [index, { value }] of json.counters.entries()) learn(postOf(batch[index]), value);
      // The server rejects the whole request if one key is invalid or not permitted, so read each key separately.
      else if (status && status !== 401) for (const action of batch) void read([action]);
    }
    update();
  }

  /** Fills the element `#most-liked` with the ten most liked posts, if the page has that element. */
  async function showMost(action) {
    // While the page is loading, the parser may not have reached the list yet.
    if (document.readyState === 'loading') {
      await new Promise((resolve) => document.addEventListener('DOMContentLoaded', resolve));
    }
    const list = document.querySelector('#most-liked');
    if (!list) return;
    const { ok, json } = await ask(routeOf(action, 'counters?prefix=likes/&order=balance&limit=10'));
    if (!ok) return;
    const items = json.counters.map(({ key, balance }) => {
      const row = document.createElement('div');
      const count = Object.assign(document.createElement('output'), { value: formatted(balance) });
      row.append(key.slice('likes/'.length) || key, count);
      const item = document.createElement('li');
      item.append(row);
      return item;
    });
    list.replaceChildren(...items);
    list.parentElement.hidden = false;
  }

  /**
   * Whether the server still remembers the visitor, if it has counted the like with this state. That is unknown for a
   * state without a time, and for a time more than a day ahead, which shows that the visitor's clock has been changed.
   */
  function isRecent(state) {
    const days = (Date.now() - Number(state.split(' ')[1])) / DAY_MS;
    return days > -1 && days < RESEND_DAYS;
  }

  async function like(action) {
    const post = postOf(action);
    const state = recall(post);
    const call = {};
    sending.set(post, call);
    // The server counts each visitor once, so retries are safe while the click is recent. `keepalive` lets the request
    // finish if the visitor leaves.
    const request = { method: 'POST', keepalive: true };
    const { ok, status, json } = await ask(withQuery(action, 'once', visitor()), request, () =>
      isRecent(state),
    );
    // If a later click has taken over, only its outcome decides whether the like still has to be sent.
    if (sending.get(post) !== call) return;
    sending.delete(post);
    // A like without a response may have counted, so its button stays pressed.
    const isRefused = !ok && status !== undefined;
    remember(post, isRefused ? '' : 'liked');
    if (ok) {
      learn(post, json.new_value);
      changed.add(post);
      void showMost(action);
    } else if (isRefused) {
      console.error(`likes.js: ${post} was not counted: ${json?.error?.message ?? status}`);
    }
    update();
  }

  // This handles clicks instead of submit events, because a sandboxed frame that forbids forms never fires a submit
  // event.
  function onClick(event) {
    const button = event.target.closest?.('button');
    const form = button?.closest(FORMS);
    if (!form || button !== form.querySelector('button')) return;
    event.preventDefault();
    const action = actionOf(form);
    // Only the first click starts a like, which is retried until the server answers. Later clicks refresh the count.
    if (!recall(postOf(action))) {
      remember(postOf(action), `sent ${Date.now()}`);
      void like(action);
    } else if (!sending.has(postOf(action))) {
      catchUp(action);
    }
    update();
  }

  const observer = new MutationObserver(update);
  return () => {
    // Listen in the capture phase, so that the site's own listeners cannot stop the click from arriving.
    document.addEventListener('click', onClick, true);
    // Browsers fire `visibilitychange` for a page from the back/forward cache too, but not all do so reliably.
    document.addEventListener('visibilitychange', onReturn);
    globalThis.addEventListener('pageshow', onPageShow);
    globalThis.addEventListener('storage', onStorage);
    observer.observe(document, { subtree: true, childList: true, attributeFilter: ['action'] });
    update();
  };
})();
globalThis[Symbol.for('g-counter.likes')]();
