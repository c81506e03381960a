/** Tests that the server can produce every response in the OpenAPI document, and that other responses are detected. */
import { describe, expect, test } from 'vitest';
import { firstResponse } from '../../../support/http/api-error.ts';
import {
  type DocumentedOperation,
  documentedAs,
  documentedOperations,
  documentedResponses,
} from '../../../support/http/api-document.ts';
import { exchangeBytes, requestText } from '../../../support/http/connection.ts';
import { EventStream } from '../../../support/http/event-stream.ts';
import { openHttpServer } from '../../../support/http/http-server.ts';
import { listFrom, objectFrom, textFrom } from '../../../support/json.ts';
import type { SimCluster } from '../../../support/cluster/sim-cluster.ts';
import {
  type Request,
  type Situation,
  accepting,
  acceptingIn,
  acceptingText,
  situations,
} from './situations.ts';

/** Builds a request from the examples of an operation. */
function exampleOf({ method, path, operation }: DocumentedOperation): Request {
  const parameters = listFrom(operation['parameters'] ?? []).map(objectFrom);
  const examples = (place: string): [name: string, example: string][] =>
    parameters
      .filter((parameter) => parameter['in'] === place)
      .map(({ name, example }) => [textFrom(name), String(example)]);
  const query = new URLSearchParams(examples('query')).toString();
  const keyed = examples('path').reduce((text, [name, example]) => text.replace(`{${name}}`, example), path);
  const { content } = objectFrom(operation['requestBody'] ?? {});
  const { example: body } = objectFrom(objectFrom(content ?? {})['application/json'] ?? {});
  return {
    method,
    path: query === '' ? keyed : `${keyed}?${query}`,
    headers: Object.fromEntries(examples('header').map(([name, example]) => [name.toLowerCase(), example])),
    body: JSON.stringify(body),
  };
}

const textOf = ({ method, path, headers, body }: Request): string =>
  requestText(method, path, { connection: 'close', ...headers }, body);

/** Advances virtual time until the response has arrived, so that the server can contact its simulated peers. */
async function passUntil(answered: Promise<unknown>, sim: SimCluster): Promise<void> {
  const isAnswered = answered.then(() => true);
  const passed = (): Promise<boolean> =>
    sim.pass(100).then(() => new Promise((resolve) => setImmediate(resolve, false)));
  while (!(await Promise.race([isAnswered, passed()])));
}

/** Sends a request to a server in the given situation, and returns the name of the response in the document. */
async function responseIn(situation: Situation, example: Request, isOfCluster: boolean): Promise<string> {
  const { timeouts, options, store, earlier, change = (request) => request } = situation;
  const cluster = isOfCluster ? await situation.cluster?.() : undefined;
  const { server, port } = await openHttpServer(timeouts, options);
  if (store !== undefined)
    server.serve({ store: await store, cluster: cluster?.one.cluster, state: situation.state ?? 'serving' });
  if (earlier !== undefined) await exchangeBytes({ port }, textOf(earlier));
  const asked = change(example);
  const answered = exchangeBytes({ port }, typeof asked === 'string' ? asked : textOf(asked));
  if (cluster !== undefined) await passUntil(answered, cluster.sim);
  const answer = firstResponse(await answered, false);
  await server.close();
  if (answer === undefined) throw new Error(`no response: ${await answered}`);
  const { method, path } = typeof asked === 'string' ? example : asked;
  return documentedAs(method, path, answer);
}

/**
 * The request with which to provoke the errors that any request can get. An error needs another request if this
 * operation lists its own responses for that status.
 */
const ANY = 'GET /count';
const OTHER_THAN_ANY = new Map([
  ['any 400 bad_request', 'GET /health'],
  ['any 403 not_local', 'GET /openapi.json'],
  ['any 429 too_many_requests', 'GET /openapi.json'],
]);

const codeSituations = new Map(Object.entries(situations));

const isStream = (name: string): boolean => name === 'GET /counters/watch 200';

describe('the server can produce every response that the OpenAPI document lists', () => {
  const names = documentedResponses.filter((name) => !isStream(name));
  test.for(names)('%s', async (name) => {
    const { request, code } = /^(?:any|other) /.test(name)
      ? { request: OTHER_THAN_ANY.get(name) ?? ANY, code: name.split(' ')[2] }
      : { request: name.split(' ').slice(0, 2).join(' '), code: name.split(' ')[3] };
    const operation = documentedOperations.find(({ method, path }) => `${method} ${path}` === request);
    if (operation === undefined) throw new Error(`no operation: ${request}`);
    const usual = acceptingIn.get(name) ?? (name.includes(' text/plain') ? acceptingText : accepting);
    const situation = code === undefined || usual === acceptingText ? usual : codeSituations.get(code);
    if (situation === undefined) throw new Error(`in which situation is there ${code}?`);
    const isOfCluster = listFrom(operation.operation['tags']).includes('Cluster');
    expect(await responseIn(situation(), exampleOf(operation), isOfCluster)).toBe(name);
  });

  test('the server can produce the response 200 of GET /counters/watch', async () => {
    const { server, port } = await openHttpServer();
    const { store } = accepting();
    if (store !== undefined) server.serve({ store: await store, cluster: undefined, state: 'serving' });
    const stream = await EventStream.open(port);
    expect(await stream.next()).toMatchObject({ type: 'reset' });
    await server.close();
  });
});

test('the test helper documentedAs() throws for a status, header or body that the OpenAPI document does not list', () => {
  const json = { 'content-type': 'application/json' };
  const error = (code: string): string => JSON.stringify({ error: { code, message: 'a sentence' } });
  const offenders: [method: string, path: string, status: number, body: string, headers?: object][] = [
    ['GET', '/count', 200, '{"count":1}'],
    ['GET', '/count', 200, '{"count":1,"node_id":"node-1","more":1}'],
    ['GET', '/count', 200, '{"count":-1,"node_id":"node-1"}'],
    ['GET', '/count', 200, '{"count":1,"node_id":"node-1"}', { 'content-type': 'text/plain' }],
    ['GET', '/count', 200, '{"count":1,"node_id":"node-1"}', { 'x-new': '1' }],
    ['GET', '/count', 201, '{"count":1,"node_id":"node-1"}'],
    ['GET', '/count', 409, error('overflow')],
    ['GET', '/count', 503, error('read_only')],
    ['GET', '/count', 400, error('timeout')],
    ['GET', '/count', 429, error('too_many_requests')],
    ['GET', '/nothing', 200, '{}'],
    ['GET', '/nothing', 404, error('unknown_peer_')],
  ];
  for (const [method, path, status, body, headers = {}] of offenders) {
    expect(() => documentedAs(method, path, { status, body, headers: { ...json, ...headers } })).toThrow(
      /has no such response/,
    );
  }
  expect(
    documentedAs('GET', '/count', { status: 200, headers: json, body: '{"count":1,"node_id":"n"}' }),
  ).toBe('GET /count 200');
});
