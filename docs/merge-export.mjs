// Merges a JSON export into a server. Unlike `import`, it keeps the name of each total, so totals that the server
// already has are not counted again. It is safe to repeat.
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

try {
  const counters = Object.entries(JSON.parse(readFileSync(file, 'utf8')));
  // An export stores a counter's lower bound among its totals, under the empty name. The API calls it `floor`.
  for (const [key, { '': floor, ...nodes }] of counters) {
    const path = `${url.pathname.replace(/\/$/, '')}/counter/merge/${encodeURIComponent(key)}`;
    const response = await new Promise((resolve, reject) => {
      request(url, { method: 'POST', path, headers, agent }, resolve)
        .on('error', reject)
        .on('socket', (socket) => socket.off('error', close).on('error', close))
        .end(JSON.stringify({ nodes, floor }));
    });
    const body = await text(response);
    if (response.statusCode !== 200) fail(`${key}: ${body.trim()}; it is safe to run this script again`);
  }
  console.log(`merged ${counters.length} counters`);
} catch (error) {
  fail(`${String(error)}; it is safe to run this script again`);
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
