/** Counts the likes of likes.html. Without this script, its forms count, and its badges show the values. */
// A site that navigates by script may load this again: the first copy goes on. Nothing else here is global.
globalThis[Symbol.for('g-counter.likes')] ??= (() => {
  const FORMS = 'form[action*="/counter/incr/"]';
  const VISITOR = 'g-counter.visitor';
  const FIRST_WAIT_MS = 1000;
  const LONGEST_WAIT_MS = 10_000;
  const TIMEOUT_MS = 15_000;
  /** Forms that appear within this time share their requests. */
  const GATHER_MS = 50;
  /** Proxies refuse addresses of more than 8 KiB. */
  const MAX_QUERY_LENGTH = 6000;

  /** What local storage has refused, because it is blocked or full. It is known until the page is left. */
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
      // Earlier versions keep the id as `visitor`, a name that the site may use too.
      const [earlier] = /^(?:\d+-){3}\d+$/.exec(recall('visitor')) ?? [];
      remember(VISITOR, earlier ?? crypto.getRandomValues(new Uint32Array(4)).join('-'));
    }
    return recall(VISITOR);
  }

  /** The likes of each post, and the posts whose like is on its way. */
  const likes = new Map();
  const sending = new Set();
  /** The posts whose badges are out of date. */
  const changed = new Set();
  /** The actions of the forms whose likes are yet to be asked for. */
  const unread = new Set();
  /** The action that each button was last seen with. */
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

  /** Returns the address of another route on the server of an action, with the action's token. */
  const routeOf = (action, route) =>
    action.replace(/counter\/incr\/[^?]*\??/, () => `${route}&`).replace(/&$/, '');
  const keyOf = (action) => postOf(action).replace(/^.*?\/counter\/incr\//, '');
  /** As on the badge. */
  const formatted = (count) => count.toLocaleString('en');
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

  /**
   * Sends a request, and retries it with backoff until the server accepts or refuses it. If a later call asks for the
   * same URL in the meantime, the later call takes over the retries, and this one resolves with `{ ok: false }`.
   */
  async function ask(url, request) {
    const call = {};
    latestCalls.set(url, call);
    for (let waitMs = FIRST_WAIT_MS; ; waitMs = Math.min(2 * waitMs, LONGEST_WAIT_MS)) {
      const signal = AbortSignal.timeout?.(TIMEOUT_MS);
      const answer = await fetch(url, { ...request, signal }).catch(() => undefined);
      const json = await answer?.json().catch(() => undefined);
      const isFinal = answer?.ok ? json : answer && ![408, 429, 500, 502, 503, 504].includes(answer.status);
      if (isFinal) return { ok: answer.ok, status: answer.status, json };
      // The visitors of a page should not all come back at once.
      await pause(waitMs * (0.5 + Math.random() / 2));
      if (latestCalls.get(url) !== call) return { ok: false };
    }
  }

  /** Brings all forms up to date. It changes only what differs, because each change calls it again. */
  function update() {
    for (const form of document.querySelectorAll(FORMS)) {
      const [button, output, badge] = ['button', 'output', 'img[src*="/badge/"]'].map((each) =>
        form.querySelector(each),
      );
      if (!button) continue;
      const action = actionOf(form);
      const post = postOf(action);
      if (actions.get(button) !== action) {
        // The site uses the form again, for another post.
        if (output && actions.has(button)) output.value = '';
        actions.set(button, action);
        catchUp(action);
      }
      const pressed = String(Boolean(recall(post)));
      if (button.getAttribute('aria-pressed') !== pressed) button.setAttribute('aria-pressed', pressed);
      if (!likes.has(post)) continue;
      const count = likes.get(post);
      if (output && output.value !== formatted(count)) output.value = formatted(count);
      // A badge that is complete without a width has failed to load.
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
    if (recall(post) === 'sent' && !sending.has(post)) void like(action);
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

  /** Reads the likes of the new forms, in as few requests as their servers and tokens permit. */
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

  /** A plus is itself in a path, but a space in a query. */
  const queryOf = (batch) =>
    batch.map((action) => `key=${keyOf(action).replace(/[+&]/g, encodeURIComponent)}`).join('&');

  async function read(batch) {
    if (batch.length === 1) {
      const { ok, json } = await ask(batch[0].replace('/incr/', '/'));
      if (ok) learn(postOf(batch[0]), json.value);
    } else if (batch.length > 1) {
      const { ok, status, json } = await ask(routeOf(batch[0], `counters/values?${queryOf(batch)}`));
      if (ok) for (const [index, { value }] of json.counters.entries()) learn(postOf(batch[index]), value);
      // One key that is invalid, or that the token may not read, makes the server refuse them all.
      else if (status && status !== 401) for (const action of batch) void read([action]);
    }
    update();
  }

  /** Lists the posts that are liked most, if the page has such a list. */
  async function showMost(action) {
    // While the page is loading, the list may be yet to come.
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

  async function like(action) {
    const post = postOf(action);
    sending.add(post);
    // The server counts each visitor once, so it does no harm to repeat this, nor to leave the page meanwhile.
    const request = { method: 'POST', keepalive: true };
    const { ok, status, json } = await ask(withQuery(action, 'once', visitor()), request);
    sending.delete(post);
    remember(post, ok ? 'liked' : '');
    if (ok) {
      learn(post, json.new_value);
      changed.add(post);
      void showMost(action);
    } else {
      console.error(`likes.js: ${post} was not counted: ${json?.error?.message ?? status}`);
    }
    update();
  }

  // Clicks, because a sandboxed frame can forbid forms, which then submit nothing and say nothing.
  function onClick(event) {
    const button = event.target.closest?.('button');
    const form = button?.closest(FORMS);
    if (!form || button !== form.querySelector('button')) return;
    event.preventDefault();
    const action = actionOf(form);
    // One request is enough: it is repeated until the server answers.
    if (!recall(postOf(action))) {
      remember(postOf(action), 'sent');
      void like(action);
    } else if (!sending.has(postOf(action))) {
      catchUp(action);
    }
    update();
  }

  const observer = new MutationObserver(update);
  return () => {
    // In the capture phase, the site's own listeners cannot keep a click from it.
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
