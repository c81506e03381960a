/** Runs the real server as a process, and sends it HTTP requests. */
import { readFileSync, readdirSync } from 'node:fs';
import { Agent, type IncomingHttpHeaders, request } from 'node:http';
import { join } from 'node:path';
import { hasCounters } from '../../../src/common/cli/data-dir.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { documentedAs } from '../http/api-document.ts';
import { type Counter, counterFrom, numberFrom, objectFrom, totalsFrom } from '../json.ts';
import { type Exit, minimalEnv, Program, type Surroundings, temporaryDirectory } from './program.ts';

export interface Settings extends Pick<Surroundings, 'env' | 'stdin' | 'maxFileBlocks' | 'maxOpenFiles'> {
  /** The data directory. By default, the server gets a new temporary directory. */
  readonly dataDir?: string;
  readonly args?: readonly string[];
  /** The program to run, such as the server of the last release. The default is the current server. */
  readonly launcher?: string;
  /** Whether the server gets only `args`, without the default flags for the port and the store. */
  readonly isBare?: boolean;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

type Headers = Readonly<Record<string, string>>;

const etcd = process.env['ETCD'];

/** Whether servers keep their counters in etcd instead of on disk. vitest.config.ts runs some test files that way. */
export const isOnEtcd = etcd !== undefined;

const storeArguments = (dataDir: string): string[] =>
  isOnEtcd ? ['--store', `etcd://${etcd}${dataDir}`] : ['--data-dir', dataDir];

/** A new directory is `node-1`, so that tests can name its totals. With `NODE_ID: ''`, the server chooses the id itself. */
const nodeIdFor = (dataDir: string): Record<string, string> =>
  isOnEtcd || hasCounters(dataDir) ? {} : { NODE_ID: 'node-1' };

/** Starts the real server and resolves when it serves. */
export const startServer = (settings: Settings = {}): Promise<ServerProcess> =>
  new ServerProcess(settings).serving();

/**
 * Runs a server that is expected to exit, and resolves with its status and output. Its default data directory cannot be
 * created, so it never serves by accident.
 */
export const unserved = (
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Exit> =>
  new ServerProcess({ isBare: true, args, env: { DATA_DIR: '/dev/null/data', PORT: '0', ...env } }).exit;

/** A server process. By default, it listens on a free port that the system chooses. */
export class ServerProcess extends Program {
  readonly dataDir: string;
  /** The time from the start of the process until it served. NaN until `serving` resolves. */
  startMs = NaN;
  readonly #settings: Settings;
  readonly #agent = new Agent({ keepAlive: true });
  readonly #startedMs = performance.now();
  #port: number | undefined;

  constructor(settings: Settings) {
    const { dataDir = join(temporaryDirectory(), 'data'), launcher = 'bin/g-counter-server' } = settings;
    const { isBare = false, args = [], env, ...limits } = settings;
    super(launcher, [...(isBare ? [] : ['--port', '0', ...storeArguments(dataDir)]), ...args], {
      ...limits,
      // Discovery is off, so that the server does not contact the servers of other tests or of other users of this
      // machine.
      env: { ...minimalEnv(), DISABLE_DISCOVERY: '1', ...(isBare ? {} : nodeIdFor(dataDir)), ...env },
    });
    this.#settings = settings;
    this.dataDir = dataDir;
  }

  get port(): number {
    if (this.#port === undefined) throw new Error('the server does not serve yet');
    return this.#port;
  }

  /** The header with the server's main token from the variable TOKEN, or no header if that variable is not set. */
  get authorization(): Headers {
    const token = this.#settings.env?.['TOKEN'];
    return token === undefined ? {} : { authorization: `Bearer ${token}` };
  }

  /** The server's log lines, parsed as JSON objects. */
  get notes(): readonly Readonly<Record<string, unknown>>[] {
    return this.lines.map((line) => objectFrom(parseJson(line)));
  }

  async serving(): Promise<this> {
    const [, port] = await this.until(() => /"serving https?:\/\/[^"]+:(\d+)"/.exec(this.stderr));
    this.startMs = performance.now() - this.#startedMs;
    this.#port = Number(port);
    return this;
  }

  /** Starts a new process on the same data, and resolves when it serves. */
  restart(settings: Settings = this.#settings): Promise<ServerProcess> {
    return this.again(settings).serving();
  }

  /** Starts a new process on the same data without waiting until it serves, which a removed server never does. */
  again(settings: Settings = this.#settings): ServerProcess {
    return new ServerProcess({ ...settings, dataDir: this.dataDir });
  }

  ask(method: string, path: string, headers: Headers = {}, body?: string | Buffer): Promise<HttpResponse> {
    const { port } = this;
    return new Promise((resolve, reject) => {
      const asked = request(
        { host: '127.0.0.1', port, method, path, agent: this.#agent, headers },
        (response) => {
          const chunks: Buffer[] = [];
          response.on('data', (chunk: Buffer) => chunks.push(chunk));
          response.on('error', reject);
          response.on('end', () => {
            const answer = {
              status: response.statusCode ?? 0,
              headers: response.headers,
              body: Buffer.concat(chunks).toString(),
            };
            try {
              // Checks the response against the OpenAPI document, except for other versions, which have their own
              // documents.
              if (this.#settings.launcher === undefined) documentedAs(method, path, answer);
              resolve(answer);
            } catch (error) {
              reject(error);
            }
          });
        },
      );
      asked.on('error', reject);
      asked.end(body);
    });
  }

  get(path: string, headers: Headers = {}): Promise<HttpResponse> {
    return this.ask('GET', path, headers);
  }

  /** Posts a JSON body. A string is sent unchanged, any other value is serialized, and undefined sends no body. */
  post(path: string, json?: unknown, headers: Headers = {}): Promise<HttpResponse> {
    if (json === undefined) return this.ask('POST', path, headers);
    const body = typeof json === 'string' ? json : JSON.stringify(json);
    return this.ask('POST', path, { 'content-type': 'application/json', ...headers }, body);
  }

  /** Increments a counter, and resolves with its new value. */
  async increment(key: string, amount = 1, headers: Headers = {}): Promise<number> {
    const answer = await this.post(`/counter/incr/${encodeURIComponent(key)}`, { amount }, headers);
    return numberFrom(objectFrom(jsonOf(answer))['new_value']);
  }

  async read(key: string, headers = this.authorization): Promise<Counter> {
    return counterFrom(jsonOf(await this.get(`/counter/${encodeURIComponent(key)}`, headers)));
  }

  /**
   * Resolves with the replica id under which the server counts. On etcd, the id is read from the counter `key`, which
   * the server must have incremented.
   */
  async replicaId(key: string): Promise<string> {
    if (!isOnEtcd) return 'node-1';
    return [...(await this.read(key)).nodes.keys()].filter((name) => name.startsWith('etcd~')).join();
  }

  async sync(key: string, headers: Headers = {}): Promise<ReadonlyMap<string, number>> {
    const answer = await this.get(`/counter/sync/${encodeURIComponent(key)}`, headers);
    return totalsFrom(objectFrom(jsonOf(answer))['nodes']);
  }

  async merge(key: string, nodes: ReadonlyMap<string, number>): Promise<Counter> {
    const members = [...nodes].map(([name, total]) => `${JSON.stringify(name)}:${total}`);
    const body = `{"nodes":{${members.join(',')}}}`;
    return counterFrom(jsonOf(await this.post(`/counter/merge/${encodeURIComponent(key)}`, body)));
  }

  /** Returns the totals in counters.json, by counter. */
  snapshot(): ReadonlyMap<string, ReadonlyMap<string, number>> {
    const text = readFileSync(join(this.dataDir, 'counters.json'), 'utf8');
    const counters = Object.entries(objectFrom(parseJson(text)));
    return new Map(counters.map(([key, nodes]) => [key, totalsFrom(nodes)]));
  }

  /** Returns the names of the files in the data directory. */
  files(): string[] {
    return readdirSync(this.dataDir);
  }
}

/** Parses the body of a response as JSON. Throws if the status is not 200. */
export function jsonOf({ status, body }: HttpResponse): unknown {
  if (status !== 200) throw new Error(`status ${status}: ${body}`);
  return parseJson(body);
}
