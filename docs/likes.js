/** Counts the likes of likes.html. Without this script, its forms count, and its badges show the values. */
// A site that navigates by script may load this again: the first copy goes on. Nothing else here is global.
globalThis[Symbol.for('g-counter.likes')] ??= (() => {
  const FORMS = 'form[action*="/counter/incr/"]';
  const VISITOR = 'g-counter.visitor';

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
  /** The action that each button was last seen with. */
  const actions = new WeakMap();

  const actionOf = (form) => new URL(form.getAttribute('action'), document.baseURI).href;
  const postOf = (action) => new URL(action).pathname;

  function withQuery(address, name, value) {
    const url = new URL(address);
    url.searchParams.set(name, value);
    return url.href;
  }

  /** Resolves with undefined if the counters are private, and the token may not read them. */
  const read = (url) => fetch(url).then((answer) => (answer.ok ? answer.json() : undefined));

  /** Brings all forms up to date. It changes only what differs, because each change calls it again. */
  function update() {
    const fresh = new Map();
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
        fresh.set(post, action);
      }
      const pressed = String(Boolean(recall(post)));
      if (button.getAttribute('aria-pressed') !== pressed) button.setAttribute('aria-pressed', pressed);
      if (!likes.has(post)) continue;
      const count = String(likes.get(post));
      if (output && output.value !== count) output.value = count;
      const picture = badge && withQuery(badge.src, 'likes', count);
      if (badge && badge.src !== picture) badge.src = picture;
    }
    for (const [post, action] of fresh) {
      // The page was left before the server had answered.
      if (recall(post) === 'sent' && !sending.has(post)) void like(action);
      else void read(action.replace('/incr/', '/')).then((json) => json && show(post, json.value));
    }
    const [first] = fresh.values();
    if (first) void showMost(first);
  }

  function show(post, count) {
    // Answers can arrive in another order.
    likes.set(post, Math.max(count, likes.get(post) ?? 0));
    update();
  }

  /** Lists the posts that are liked most, if the page has such a list. */
  async function showMost(action) {
    // While the page is loading, the list may be yet to come.
    if (document.readyState === 'loading') {
      await new Promise((resolve) => document.addEventListener('DOMContentLoaded', resolve));
    }
    const list = document.querySelector('#most-liked');
    const most = 'counters?prefix=likes/&order=balance&limit=10&';
    const json = list && (await read(action.replace(/counter\/incr\/[^?]*\??/, most)));
    if (!json) return;
    const items = json.counters.map(({ key, balance }) => {
      const item = document.createElement('li');
      const count = Object.assign(document.createElement('output'), { value: balance });
      item.append(key.slice('likes/'.length), count);
      return item;
    });
    list.replaceChildren(...items);
    list.parentElement.hidden = false;
  }

  async function like(action, waitMs = 1000) {
    const post = postOf(action);
    sending.add(post);
    // The server counts each visitor once, so it does no harm to repeat this, nor to leave the page meanwhile.
    const request = { method: 'POST', keepalive: true };
    const answer = await fetch(withQuery(action, 'once', visitor()), request).catch(() => undefined);
    const json = await answer?.json().catch(() => undefined);
    if (!answer || (answer.ok && !json) || [429, 500, 502, 503, 504].includes(answer.status)) {
      setTimeout(like, waitMs, action, 2 * waitMs);
      return;
    }
    sending.delete(post);
    remember(post, answer.ok ? 'liked' : '');
    if (answer.ok) {
      show(post, json.new_value);
      void showMost(action);
    } else {
      update();
      console.error(`likes.js: ${post} was not counted: ${json?.error?.message ?? answer.status}`);
    }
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
    }
    update();
  }

  const observer = new MutationObserver(update);
  return () => {
    // In the capture phase, the site's own listeners cannot keep a click from it.
    document.addEventListener('click', onClick, true);
    observer.observe(document, { subtree: true, childList: true, attributeFilter: ['action'] });
    update();
  };
})();
globalThis[Symbol.for('g-counter.likes')]();
