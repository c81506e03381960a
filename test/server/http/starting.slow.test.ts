/** Tests the responses of a server that is listening, but has not read its data directory yet. */
import { afterEach, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { Tokens } from '../../../src/server/http/tokens.ts';
import { lastResponse } from '../../support/http/api-error.ts';
import { apiDocument } from '../../support/http/api-document.ts';
import { Connection, type Reply, exchange, requestText } from '../../support/http/connection.ts';
import { type HttpServerFixture, openHttpServer, openStore } from '../../support/http/http-server.ts';

let fixture: HttpServerFixture;
afterEach(async () => {
  await fixture.server.close();
});

async function ask(method: string, path: string, body?: string): Promise<Reply> {
  const connection = await Connection.open(fixture.port);
  const reply = await connection.ask(requestText(method, path, {}, body));
  connection.close();
  return reply;
}

const starting = {
  status: 503,
  body: '{"error":{"code":"starting","message":"the server is starting"}}',
};

test.each([
  ['POST', '/counter/incr/k'],
  ['POST', '/counters/incr'],
  ['POST', '/counter/merge/k'],
  ['GET', '/counter/sync/k'],
  ['GET', '/counter/k'],
  ['GET', '/counters'],
  ['GET', '/counters/watch'],
  ['GET', '/metrics'],
])('while the server starts, %s %s gets 503 with Retry-After', async (method, path) => {
  fixture = await openHttpServer();
  expect(await ask(method, path)).toEqual(starting);
  const connection = await Connection.open(fixture.port);
  expect(await connection.askForHead(requestText(method, path))).toMatch(/^retry-after: 1$/im);
  connection.close();
});

test('while the server starts, an EventSource gets 200 and a retry delay, because it would not reconnect after a 503', async () => {
  fixture = await openHttpServer();
  const accept = { accept: 'text/event-stream', connection: 'close' };
  const answer = await exchange(fixture.port, requestText('GET', '/counters/watch', accept));
  expect(lastResponse(answer)).toMatchObject({
    status: 200,
    headers: { 'content-type': 'text/event-stream' },
    body: 'retry: 1000\n\n',
  });
});

test('while the server starts, a wrong path, a wrong method and a missing token still get 404, 405 and 401', async () => {
  fixture = await openHttpServer(
    {},
    {
      access: {
        tokens: new Tokens({ full: ['secret'] }),
        isInsecure: false,
        allowedOrigins: [],
        allowedHosts: [],
        host: '127.0.0.1',
      },
    },
  );
  const statuses = [
    await ask('GET', '/nothing'),
    await ask('PUT', '/counter/k'),
    await ask('POST', '/counter/incr/k'),
  ].map(({ status }) => status);
  expect(statuses).toEqual([404, 405, 401]);
});

test('while the server starts, it already serves the OpenAPI document for GET and HEAD', async () => {
  fixture = await openHttpServer();
  const { status, body: latin1 } = await ask('GET', '/openapi.json');
  const body = Buffer.from(latin1, 'latin1');
  expect({ status, document: parseJson(body.toString()) }).toEqual({ status: 200, document: apiDocument });
  const head = await exchange(fixture.port, requestText('HEAD', '/openapi.json', { connection: 'close' }));
  expect(lastResponse(head)).toMatchObject({
    status: 200,
    headers: { 'content-type': 'application/json', 'content-length': `${body.length}` },
    body: '',
  });
});

test('while the server starts, it serves the HTML page, and /health reports starting until the store is open', async () => {
  fixture = await openHttpServer();
  expect((await ask('GET', '/')).status).toBe(200);
  expect(await ask('GET', '/health')).toEqual({ status: 503, body: '{"status":"starting"}' });
  const store = await openStore();
  fixture.server.serve({ store, cluster: undefined, state: 'serving' });
  expect(await ask('GET', '/health')).toEqual({
    status: 200,
    body: `{"status":"ok","node_id":"node-1","counters":0,"idempotency_scope":"server","idempotency_window_s":60,"idempotency_numbered":true,"idempotency_at":"${store.disk}","once_days":1}`,
  });
  expect((await ask('POST', '/counter/incr/k', '{"amount":5}')).status).toBe(200);
  await store.close();
});
