/** The situations in which the server produces each response of the OpenAPI document, one for each error code. */
import { storeErrors } from '../../../../src/server/http/errors.ts';
import type { ServerOptions, Timeouts } from '../../../../src/server/http/server.ts';
import { Tokens } from '../../../../src/server/http/tokens.ts';
import { ApiError, type ErrorCode } from '../../../../src/server/store/api-error.ts';
import type { Store, StoreLimits } from '../../../../src/server/store/store.ts';
import { openStore } from '../../../support/http/http-server.ts';
import { MemoryFiles } from '../../../support/store/memory-files.ts';
import { SimCluster, type SimServer } from '../../../support/cluster/sim-cluster.ts';

export interface Request {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
}

/** A simulated cluster in virtual time, and the server in it that gets the request. */
export interface TestedCluster {
  readonly sim: SimCluster;
  readonly one: SimServer;
}

/** The configuration of a server, and the request to send to it. */
export interface Situation {
  readonly timeouts?: Partial<Timeouts>;
  readonly options?: Partial<ServerOptions>;
  /** Undefined while the server is starting. */
  readonly store?: Promise<Store> | undefined;
  /** Creates the cluster, for requests about the cluster. Undefined for a server that has no peers. */
  readonly cluster?: () => Promise<TestedCluster>;
  readonly state?: 'out';
  /** A request to send first. */
  readonly earlier?: Request;
  /** Turns a valid request into the request to send, or into the raw text to send. */
  readonly change?: (request: Request) => Request | string;
}

/** Opens a disk store on in-memory files, adds slots as on etcd, and replaces the given methods. */
const usualStore = async (limits: Partial<StoreLimits> = {}, methods: object = {}): Promise<Store> =>
  Object.assign(await openStore(limits, new MemoryFiles()), {
    slots: async () => [{ slot: 'node-1', heldBy: '192.0.2.1:8080' }],
    ...methods,
  });

/** Opens a store in which every method that can fail with `code` does so. */
function refusingStore(code: ErrorCode): Promise<Store> {
  const refuse = (): Promise<never> => Promise.reject(new ApiError(code, `this is refused: ${code}`));
  const refusing: Partial<Pick<Store, keyof typeof storeErrors>> = Object.fromEntries(
    Object.entries(storeErrors)
      .filter(([, codes]) => codes.some((each) => each === code))
      .map(([method]) => [method, refuse]),
  );
  return usualStore({}, refusing);
}

/** The address in the examples of the document. */
const PEER = { host: '192.0.2.2', port: 8080 };

/** Starts a cluster in which the server has one peer. */
async function clusterOfTwo(): Promise<TestedCluster> {
  const { sim, one } = await clusterOfOne();
  one.cluster.addConfiguredPeer(sim.start(PEER).address);
  await sim.pass(10_000);
  return { sim, one };
}

async function clusterOfOne(): Promise<TestedCluster> {
  const sim = new SimCluster();
  return { sim, one: sim.start({ maxPeers: 1 }) };
}

const access = {
  tokens: undefined,
  isInsecure: false,
  allowedOrigins: [],
  allowedHosts: [],
  host: '127.0.0.1',
};

function guarded(): Situation {
  const tokens = new Tokens({
    full: ['the-token'],
    restricted: [
      {
        token: 'a-restricted-token',
        action: 'increment',
        keyOrPrefix: 'other/',
        isPrefix: true,
        maxAmount: Infinity,
      },
    ],
  });
  return { store: usualStore(), options: { access: { ...access, tokens } } };
}

type Change = NonNullable<Situation['change']>;

const withBody =
  (body: string): Change =>
  (request) => ({ ...request, body });
const withHeaders =
  (headers: Readonly<Record<string, string>>): Change =>
  (request) => ({ ...request, headers: { ...request.headers, ...headers } });
const withQuery =
  (query: string): Change =>
  (request) => ({ ...request, path: `${request.path.replace(/\?.*/, '')}?${query}` });

/** Returns a situation with a healthy server, and a request that is modified by `change`. */
const usual = (change: Change): Situation => ({ ...accepting(), change });

export const accepting = (): Situation => ({ store: usualStore(), cluster: clusterOfTwo });

/** A healthy server, and a request for the value as plain text. */
export const acceptingText = (): Situation => usual(withHeaders({ accept: 'text/plain' }));

const NAVIGATION = { accept: 'text/html', 'sec-fetch-mode': 'navigate' };
const submittingForm = (): Situation => usual(withHeaders(NAVIGATION));
/** A browser submits a form to a private server, and may not read the counter. */
const submittingBlindly = (): Situation => ({
  ...accepting(),
  options: { access: { ...access, tokens: new Tokens({ full: ['the-token'] }) } },
  change: withHeaders({ ...NAVIGATION, authorization: 'Bearer the-token' }),
});

/** The situations for the responses that have no error code, but need a special server or request. */
export const acceptingIn: ReadonlyMap<string, () => Situation> = new Map([
  ['POST /counter/incr/{key} 303', submittingForm],
  ['POST /increment 303', submittingForm],
  ['POST /counter/incr/{key} 204', submittingBlindly],
  ['POST /increment 204', submittingBlindly],
  ['GET /badge/{key}.svg 304', () => usual(withHeaders({ 'if-none-match': '*' }))],
  ['POST /register 202', (): Situation => ({ store: usualStore(), cluster: clusterOfOne })],
  ['GET /health 503', (): Situation => ({})],
]);

const refusing = (code: ErrorCode) => (): Situation => ({ store: refusingStore(code) });

const earlierIncrement: Request = {
  method: 'POST',
  path: '/counter/incr/other',
  headers: { 'idempotency-key': 'order-17' },
  body: undefined,
};

/** The situation for each error code. It is undefined for errors that only the undocumented `/peer` route returns. */
export const situations: Readonly<Record<ErrorCode, (() => Situation) | undefined>> = {
  bad_request: () => usual(withHeaders({ host: 'a b' })),
  body_too_large: () => ({
    ...usual(withBody(' '.repeat(70_000))),
    options: { maxNodes: 1 },
  }),
  expectation_failed: () => usual(withHeaders({ expect: 'the-impossible' })),
  forbidden: () => ({
    ...guarded(),
    change: withHeaders({ authorization: 'Bearer a-restricted-token' }),
  }),
  foreign_origin: () => usual(withHeaders({ origin: 'https://evil.example' })),
  head_too_large: () => usual(withHeaders({ 'x-long': 'x'.repeat(20_000) })),
  idempotency_key_reused: () => ({
    store: usualStore(),
    earlier: earlierIncrement,
    change: withHeaders({ 'idempotency-key': 'order-17' }),
  }),
  internal: () => ({
    store: usualStore({}, { read: () => Promise.reject(new TypeError('a mistake')) }),
  }),
  invalid_amount: () =>
    usual((request) => {
      const isBatch = request.path.startsWith('/counters/');
      return withBody(isBatch ? '{"increments":[{"key":"k","amount":0}]}' : '{"amount":0}')(request);
    }),
  invalid_body: () =>
    usual((request) => (request.method === 'GET' ? withQuery('once=') : withBody('[]'))(request)),
  invalid_count: () => usual(withBody('{"count":-1}')),
  invalid_cursor: () => usual(withQuery('cursor=%21')),
  invalid_floor: () => usual(withBody('{"nodes":{},"floor":-1}')),
  invalid_id: () => usual(withBody('{"id":"nowhere"}')),
  invalid_idempotency_key: () => usual(withHeaders({ 'idempotency-key': '' })),
  invalid_increments: () => usual(withBody('{"increments":[]}')),
  invalid_json: () => usual(withBody('{')),
  invalid_key: () =>
    usual((request) =>
      request.path.startsWith('/counters/values')
        ? { ...request, path: '/counters/values?key=' }
        : request.path === '/counters/incr'
          ? { ...request, body: '{"increments":[{"key":""}]}' }
          : request.path === '/counters/merge'
            ? { ...request, body: '{"counters":[{"key":"","nodes":{}}]}' }
            : { ...request, path: request.path.replace(/[^/]*?(\.svg.*)?$/, '$1') },
    ),
  invalid_label: () => usual(withQuery('label=%00')),
  invalid_limit: () => usual(withQuery('limit=0')),
  invalid_nodes: () =>
    usual((request) => ({
      ...request,
      body: request.path === '/counters/merge' ? '{"counters":[{"key":"k","nodes":5}]}' : '{"nodes":5}',
    })),
  invalid_order: () => usual(withQuery('order=size')),
  invalid_prefix: () => usual(withQuery('prefix=%00&counters=%00')),
  invalid_query: () => usual(withQuery('key=k&reset=true')),
  method_not_allowed: () => usual((request) => ({ ...request, method: 'DELETE' })),
  no_peer: undefined,
  no_space: refusing('no_space'),
  // This is the server's own address.
  not_a_peer: () => usual(withBody('{"id":"10.0.0.1:7000"}')),
  not_found: () => usual((request) => ({ ...request, path: '/nothing' })),
  not_json: () => usual(withHeaders({ 'content-type': 'application/xml' })),
  not_local: () => usual(withHeaders({ 'x-forwarded-for': '192.0.2.7' })),
  not_supported: () => ({
    store: usualStore({}, { backup: undefined, slots: undefined }),
  }),
  other_server: () => usual(withHeaders({ 'idempotency-key': 'k3f9qz;at=q83vEjRWeJA1;n=17;done=15' })),
  overflow: refusing('overflow'),
  read_only: refusing('read_only'),
  removed: () => ({ ...refusing('removed')(), state: 'out' }),
  same_node_id: refusing('same_node_id'),
  starting: () => ({ store: undefined }),
  timeout: () => ({
    store: usualStore(),
    timeouts: { headMs: 50 },
    change: ({ method, path }) => `${method} ${path} HTTP/1.1\r\nHost: localhost\r\n`,
  }),
  too_many_counters: refusing('too_many_counters'),
  too_many_idempotency_keys: () => ({
    store: usualStore({ maxIdempotencyRecords: 1 }),
    earlier: earlierIncrement,
    change: withHeaders({ 'idempotency-key': 'order-18' }),
  }),
  too_many_nodes: refusing('too_many_nodes'),
  too_many_visitors: refusing('too_many_visitors'),
  too_many_peers: () => ({
    store: usualStore(),
    cluster: async () => {
      const { sim, one } = await clusterOfOne();
      // The server never drops addresses that an operator has configured, so the table of members fills up.
      for (let n = 1; n < 100; n++) one.cluster.addConfiguredPeer(`10.1.1.${n}:7000`);
      return { sim, one };
    },
  }),
  too_many_requests: () => ({
    store: refusingStore('too_many_requests'),
    options: { maxTransferBytes: 0 },
    // Among short lists, only those that are ordered by value can be refused for overload.
    change: (request) =>
      request.path.startsWith('/counters?') ? { ...request, path: '/counters?order=value' } : request,
  }),
  too_many_watchers: () => ({ ...accepting(), options: { maxWatchers: 0 } }),
  unauthorized: guarded,
  unavailable: refusing('unavailable'),
  unknown_host: () => usual(withHeaders({ host: 'evil.example' })),
  unknown_outcome: () => ({
    store: refusingStore('unknown_outcome'),
    cluster: async () => {
      const { sim, one } = await clusterOfTwo();
      one.beforeSaving = () => Promise.reject(new Error('EIO'));
      return { sim, one };
    },
  }),
  unknown_peer: () => ({ store: usualStore(), cluster: clusterOfOne }),
  unsupported_encoding: () => usual(withHeaders({ 'content-encoding': 'gzip' })),
  unsupported_transfer: () =>
    usual(({ method, path, body = '' }) => {
      const chunk = `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`;
      return `${method} ${path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json\r\nTransfer-Encoding: gzip, chunked\r\n\r\n${chunk}`;
    }),
  unsupported_version: () =>
    usual(({ method, path }) => `${method} ${path} HTTP/2.0\r\nHost: localhost\r\n\r\n`),
};
