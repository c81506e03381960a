import { randomUUID } from 'node:crypto';
import { subscribe } from 'node:diagnostics_channel';
import { ServerResponse } from 'node:http';
import { vi } from 'vitest';
import type { Files } from '../../../src/common/runtime/files.ts';
import { isObject } from '../../../src/common/runtime/json.ts';
import { afterThisTurn, systemClock, systemRandom } from '../../../src/common/runtime/system.ts';
import { Metrics } from '../../../src/server/http/metrics.ts';
import { openApiText } from '../../../src/server/http/openapi.ts';
import { HttpServer, type ServerOptions, type Timeouts } from '../../../src/server/http/server.ts';
import { DiskStore } from '../../../src/server/store/disk/disk-store.ts';
import { openDirectory } from '../../../src/server/store/disk/system-files.ts';
import type { StoreLimits } from '../../../src/server/store/store.ts';
import { ignorePauses } from '../../../src/server/store/pauses.ts';
import { documentedAs } from './api-document.ts';
import { objectFrom } from '../json.ts';
import { temporaryDirectory } from '../process/program.ts';

export const openStore = async (limits: Partial<StoreLimits> = {}, files?: Files): Promise<DiskStore> =>
  DiskStore.open({
    files: files ?? (await openDirectory(temporaryDirectory())),
    nodeId: 'node-1',
    limits: {
      maxCounters: 1000,
      maxNodes: 1000,
      windowMs: 60_000,
      maxIdempotencyRecords: 1000,
      onceWindowMs: 86_400_000,
      ...limits,
    },
    clock: systemClock,
    random: systemRandom,
    pauses: ignorePauses(systemClock),
    afterThisTurn,
    warn: () => {},
    onFailure: () => {},
    onCommit: () => {},
  });

export interface HttpServerFixture {
  readonly server: HttpServer;
  readonly port: number;
  /** The unexpected errors that the server has reported. */
  readonly errors: readonly unknown[];
}

const PATIENT: Timeouts = {
  headMs: 20_000,
  requestMs: 20_000,
  idleMs: 20_000,
  stallMs: 20_000,
  stopMs: 20_000,
};

/** Starts an HTTP server in this process, with the given timeouts. The server has no store until `serve` is called. */
export async function openHttpServer(
  timeouts: Partial<Timeouts> = {},
  options: Partial<ServerOptions> = {},
  host = '127.0.0.1',
): Promise<HttpServerFixture> {
  const errors: unknown[] = [];
  const server = new HttpServer({
    access: {
      tokens: undefined,
      isInsecure: false,
      allowedOrigins: [],
      allowedHosts: [],
      viewsPrefixes: ['l'],
      host: '127.0.0.1',
    },
    page: '<!doctype html>',
    openApi: () => openApiText('0.0.0'),
    maxConnections: 100,
    maxWatchers: 100,
    maxNodes: 1000,
    timeouts: { ...PATIENT, ...timeouts },
    bootId: randomUUID().replaceAll('-', ''),
    clock: systemClock,
    afterThisTurn,
    metrics: new Metrics(),
    onRequest: () => {},
    warn: () => {},
    onError: (error) => errors.push(error),
    ...options,
  });
  const port = await server.listen(host, 0);
  ports.add(port);
  const close = server.close.bind(server);
  // Once this server is closed, another server may get its port.
  server.close = () => close().finally(() => ports.delete(port));
  return { server, port, errors };
}

/** The ports of the open servers that `openHttpServer` has started. */
const ports = new Set<number>();

// Check every response of these servers against the OpenAPI document, whichever client has sent the request.
subscribe('http.server.request.start', (message) => {
  const response = isObject(message) ? message['response'] : undefined;
  if (!(response instanceof ServerResponse) || !ports.has(response.req.socket.localPort ?? 0)) return;
  const [writeHead, end] = [vi.spyOn(response, 'writeHead'), vi.spyOn(response, 'end')];
  const write = vi.spyOn(response, 'write');
  response.once('finish', () => {
    const { method = '', url = '' } = response.req;
    const [status, headers] = writeHead.mock.calls[0] ?? [];
    const lines = Object.entries(objectFrom(headers)).map(([name, value]) => [name, String(value)]);
    // A large body is written in pieces. The pieces of a stream, which has no length, are not checked.
    const calls = [...('content-length' in objectFrom(headers) ? write.mock.calls : []), ...end.mock.calls];
    const pieces = calls.flatMap(([piece]) =>
      typeof piece === 'string' || Buffer.isBuffer(piece) ? [Buffer.from(piece)] : [],
    );
    // Node sends no body in response to HEAD, even if `end` is called with a body.
    const body = method === 'HEAD' ? '' : Buffer.concat(pieces).toString();
    documentedAs(method, url, { status: status ?? 0, headers: Object.fromEntries(lines), body });
  });
});
