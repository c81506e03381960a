/** The real server as a process, and what tests ask it over HTTP. */
import { readFileSync, readdirSync } from 'node:fs';
import { Agent, type IncomingHttpHeaders, request } from 'node:http';
import { join } from 'node:path';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { documentedAs } from '../http/api-document.ts';
import { type Counter, counterFrom, numberFrom, objectFrom, totalsFrom } from '../json.ts';
import { type Exit, Program, type Surroundings, temporaryDirectory } from './program.ts';

export interface Settings extends Pick<Surroundings, 'env' | 'maxFileBlocks' | 'maxOpenFiles'> {
  /** A new directory where there is none. */
  readonly dataDir?: string;
  readonly args?: readonly string[];
  /** Of another version; this one's by default. */
  readonly launcher?: string;
  /** Whether it is given no other arguments, not even a port and the data directory. */
  readonly isBare?: boolean;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

type Headers = Readonly<Record<string, string>>;

const etcd = process.env['ETCD'];

/** Whether servers keep their counters in etcd: vitest.config.ts runs some tests so. */
export const isOnEtcd = etcd !== undefined;

const storeArguments = (dataDir: string): string[] =>
  isOnEtcd ? ['--store', `etcd://${etcd}${dataDir}`] : ['--data-dir', dataDir];

/** Starts the real server and resolves when it serves. */
export const startServer = (settings: Settings = {}): Promise<ServerProcess> =>
  new ServerProcess(settings).serving();

/** Runs a server that cannot serve: there is no data directory, unless one is named. */
export const unserved = (
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Exit> =>
  new ServerProcess({ isBare: true, args, env: { DATA_DIR: '/dev/null/data', PORT: '0', ...env } }).exit;

/** On a free port. */
export class ServerProcess extends Program {
  readonly dataDir: string;
  /** From its start until it serves. */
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
      // Servers of other tests, and of whoever else uses this machine, are none of this one's business.
      env: { PATH: process.env['PATH'], DISABLE_DISCOVERY: '1', ...env },
    });
    this.#settings = settings;
    this.dataDir = dataDir;
  }

  get port(): number {
    if (this.#port === undefined) throw new Error('the server does not serve yet');
    return this.#port;
  }

  /** What it has said, as the objects that its lines are. */
  get notes(): readonly Readonly<Record<string, unknown>>[] {
    return this.lines.map((line) => objectFrom(parseJson(line)));
  }

  async serving(): Promise<this> {
    const [, port] = await this.until(() => /"serving https?:\/\/[^"]+:(\d+)"/.exec(this.stderr));
    this.startMs = performance.now() - this.#startedMs;
    this.#port = Number(port);
    return this;
  }

  /** Starts another process, on the same data. */
  restart(settings: Settings = this.#settings): Promise<ServerProcess> {
    return this.again(settings).serving();
  }

  /** The same without waiting until it serves, as a removed server never does. */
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
              // Another version has another document.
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

  /** Posts JSON: a text as it is, anything else encoded, nothing where `json` is undefined. */
  post(path: string, json?: unknown, headers: Headers = {}): Promise<HttpResponse> {
    if (json === undefined) return this.ask('POST', path, headers);
    const body = typeof json === 'string' ? json : JSON.stringify(json);
    return this.ask('POST', path, { 'content-type': 'application/json', ...headers }, body);
  }

  /** Adds to a counter and answers its new value. */
  async increment(key: string, amount = 1, headers: Headers = {}): Promise<number> {
    const answer = await this.post(`/counter/incr/${encodeURIComponent(key)}`, { amount }, headers);
    return numberFrom(objectFrom(jsonOf(answer))['new_value']);
  }

  async read(key: string): Promise<Counter> {
    return counterFrom(jsonOf(await this.get(`/counter/${encodeURIComponent(key)}`)));
  }

  /** The name of the totals that it adds to. On etcd, only a counter that it has incremented tells. */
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

  /** The totals in counters.json, by counter. */
  snapshot(): ReadonlyMap<string, ReadonlyMap<string, number>> {
    const text = readFileSync(join(this.dataDir, 'counters.json'), 'utf8');
    const counters = Object.entries(objectFrom(parseJson(text)));
    return new Map(counters.map(([key, nodes]) => [key, totalsFrom(nodes)]));
  }

  /** The names of the files of the data directory. */
  files(): string[] {
    return readdirSync(this.dataDir);
  }
}

/** The JSON of an answer that is not a refusal. */
export function jsonOf({ status, body }: HttpResponse): unknown {
  if (status !== 200) throw new Error(`status ${status}: ${body}`);
  return parseJson(body);
}
