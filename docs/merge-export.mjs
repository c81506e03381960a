// Merges a JSON export into a server. Unlike `import`, it keeps the name of each total, so totals that the server
// already has are not counted again. It is safe to repeat. If a proxy or the server answers 429, the script waits and
// tries again.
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

/** The script gives up if one counter gets nothing but 429 for this long. */
const TIMEOUT_MS = 60_000;
/** The pause after a 429, unless its Retry-After header asks for a longer one. */
const PAUSE_MS = 1000;
/** Behind a rate limit, the script pauses after every few counters, so it says so at most this often. */
const REPORT_MS = 10_000;

try {
  const counters = Object.entries(JSON.parse(readFileSync(file, 'utf8')));
  let reportedMs = -Infinity;
  // An export stores a counter's lower bound among its totals, under the empty name. The API calls it `floor`.
  for (const [done, [key, { '': floor, ...nodes }]] of counters.entries()) {
    const untilMs = performance.now() + TIMEOUT_MS;
    for (;;) {
      const { status, body, retryAfterMs } = await merge(key, JSON.stringify({ nodes, floor }));
      if (status === 200) break;
      if (status !== 429) fail(`${key}: ${body.trim()}; it is safe to run this script again`);
      const nowMs = performance.now();
      const progress = `${done} of ${counters.length} counters`;
      if (nowMs >= untilMs) {
        fail(
          `gave up after ${progress}: status 429 (too many requests) for a minute\n` +
            'use an address without a rate limit; it is safe to run this script again',
        );
      }
      if (nowMs - reportedMs >= REPORT_MS) {
        reportedMs = nowMs;
        console.error(`waiting after ${progress}: status 429 (too many requests)`);
      }
      const pauseMs = Math.min(Math.max(PAUSE_MS, retryAfterMs), untilMs - nowMs);
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  }
  console.log(`merged ${counters.length} counters`);
} catch (error) {
  fail(`${String(error)}; it is safe to run this script again`);
}

/**
 * Sends the totals of one counter, and resolves with the response, whatever its status.
 *
 * @param {string} key
 * @param {string} json
 */
async function merge(key, json) {
  const path = `${url.pathname.replace(/\/$/, '')}/counter/merge/${encodeURIComponent(key)}`;
  /** @type {http.IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    request(url, { method: 'POST', path, headers, agent }, resolve)
      .on('error', reject)
      .on('socket', (socket) => socket.off('error', close).on('error', close))
      .end(json);
  });
  const retryAfterMs = 1000 * (Number(response.headers['retry-after']) || 0);
  return { status: response.statusCode, body: await text(response), retryAfterMs };
}

/**
 * Closes a socket at an error, which would end the script if it came after the response.
 *
 * @this {import('node:net').Socket}
 */
function close() {
  this.destroy();
}

/** @param {string} why */
function fail(why) {
  console.error(why);
  process.exit(1);
}
