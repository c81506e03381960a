// Merges a JSON export into a server. Unlike `import`, it keeps the name of each total, so totals that the server
// already has are not counted again. It is safe to repeat. The script sends the counters in batches, and reports its
// progress on stderr. If a proxy or the server answers 429, the script waits and tries again.
//
//   [TOKEN=...] node merge-export.mjs counters.json http://HOST:PORT
import { readFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import { text } from 'node:stream/consumers';

const [file = '', address = ''] = process.argv.slice(2);
if (!URL.canParse(address)) fail('usage: node merge-export.mjs counters.json http://HOST:PORT');
const url = new URL(address);
const { Agent, request } = url.protocol === 'https:' ? https : http;
// Node's default agent can be set up to use a proxy, which would see the token.
const agent = new Agent({ keepAlive: true });
const { TOKEN } = process.env;
const headers = { 'content-type': 'application/json', ...(TOKEN && { authorization: `Bearer ${TOKEN}` }) };

/** The script gives up if one request gets nothing but 429 for this long. */
const TIMEOUT_MS = 60_000;
/** The pause after a 429, unless its Retry-After header asks for a longer one. */
const PAUSE_MS = 1000;
/** The time between two reports of progress, and the shortest time between two reports of a 429. */
const REPORT_MS = 10_000;
/** The server takes up to 1000 counters in a body of 64 KiB, which includes the JSON around the list. */
const MAX_BATCH = { counters: 1000, bytes: 65_000 };
/** These statuses refuse a single counter, which the response to a batch does not name. */
const REFUSALS_OF_COUNTER = new Set([400, 409]);

/**
 * @typedef {object} Counter
 * @property {string} key
 * @property {string} json The body for `/counter/merge/KEY`, which is also the counter's entry in a batch.
 */

const progress = { merged: 0, counters: 0, reportedMs: performance.now(), reportedWaitMs: -Infinity };

try {
  const exported = JSON.parse(readFileSync(file, 'utf8'));
  const keys = Object.keys(exported);
  progress.counters = keys.length;
  for (const batch of batchesOf(exported, keys)) await mergeBatch(batch);
  console.log(`merged ${keys.length} counters`);
} catch (error) {
  fail(`${String(error)}; it is safe to run this script again`);
}

/**
 * Yields all counters in batches, in the order of `keys`. A counter that the route for batches does not take is alone in
 * its batch. That applies to a counter with a lower bound, and to one whose totals exceed `MAX_BATCH.bytes`.
 *
 * @param {Record<string, Record<string, number>>} exported
 * @param {string[]} keys
 * @returns {Generator<Counter[]>}
 */
function* batchesOf(exported, keys) {
  /** @type {Counter[]} */
  let batch = [];
  let bytes = 0;
  for (const key of keys) {
    // An export stores a counter's lower bound among its totals, under the empty name. The API calls it `floor`.
    const { '': floor, ...nodes } = exported[key];
    const json = JSON.stringify({ key, nodes, floor });
    // A counter with a lower bound counts as too long, so that it shares its batch with no other.
    const length = floor === undefined ? Buffer.byteLength(json) + ','.length : Infinity;
    if (batch.length === MAX_BATCH.counters || (batch.length > 0 && bytes + length > MAX_BATCH.bytes)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push({ key, json });
    bytes += length;
  }
  if (batch.length > 0) yield batch;
}

/**
 * Merges a batch in one request. Sends its counters singly if there is only one, or if the server refuses one of them,
 * so that the refusal can name that counter.
 *
 * @param {Counter[]} batch
 */
async function mergeBatch(batch) {
  if (batch.length > 1) {
    const entries = batch.map(({ json }) => json).join(',');
    const { status, body } = await postWithRetries('/counters/merge', `{"counters":[${entries}]}`);
    if (status === 200) return advanceBy(batch.length);
    if (!REFUSALS_OF_COUNTER.has(status)) failAt(`after ${progressText()}`, body);
  }
  for (const { key, json } of batch) {
    const { status, body } = await postWithRetries(`/counter/merge/${encodeURIComponent(key)}`, json);
    if (status !== 200) failAt(key, body);
    advanceBy(1);
  }
}

/** @param {number} counters */
function advanceBy(counters) {
  progress.merged += counters;
  if (performance.now() - progress.reportedMs < REPORT_MS) return;
  progress.reportedMs = performance.now();
  console.error(`merged ${progressText()}`);
}

function progressText() {
  return `${progress.merged} of ${progress.counters} counters`;
}

/**
 * Repeats a request for as long as it gets 429, and resolves with the first other response.
 *
 * @param {string} route
 * @param {string} json
 */
async function postWithRetries(route, json) {
  const untilMs = performance.now() + TIMEOUT_MS;
  for (;;) {
    const response = await post(route, json);
    if (response.status !== 429) return response;
    const nowMs = performance.now();
    if (nowMs >= untilMs) {
      fail(
        `gave up after ${progressText()}: status 429 (too many requests) for a minute\n` +
          'use an address without a rate limit; it is safe to run this script again',
      );
    }
    if (nowMs - progress.reportedWaitMs >= REPORT_MS) {
      progress.reportedWaitMs = nowMs;
      // The message about the 429 includes the progress, so it also counts as a report of progress.
      progress.reportedMs = nowMs;
      console.error(`waiting after ${progressText()}: status 429 (too many requests)`);
    }
    const pauseMs = Math.min(Math.max(PAUSE_MS, response.retryAfterMs), untilMs - nowMs);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

/**
 * Sends one request, and resolves with the response, whatever its status.
 *
 * @param {string} route
 * @param {string} json
 */
async function post(route, json) {
  const path = url.pathname.replace(/\/$/, '') + route;
  /** @type {http.IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    request(url, { method: 'POST', path, headers, agent }, resolve)
      .on('error', reject)
      .on('socket', (socket) => socket.off('error', close).on('error', close))
      .end(json);
  });
  const retryAfterMs = 1000 * (Number(response.headers['retry-after']) || 0);
  return { status: response.statusCode ?? 0, body: await text(response), retryAfterMs };
}

/**
 * Closes a socket at an error, which would end the script if it came after the response.
 *
 * @this {import('node:net').Socket}
 */
function close() {
  this.destroy();
}

/**
 * @param {string} place The counter that the server has refused, or how far the merge has got.
 * @param {string} body The body of the response.
 */
function failAt(place, body) {
  fail(`${place}: ${body.trim()}; it is safe to run this script again`);
}

/** @param {string} why */
function fail(why) {
  console.error(why);
  process.exit(1);
}
