/**
 * Helpers for tests that use Docker. They detect whether Docker is available, build base images, and control the
 * containers of a Compose project.
 */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { promisify } from 'node:util';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { eventually, until } from '../eventually.ts';
import { numberFrom, objectFrom } from '../json.ts';
import { isScaled } from '../suite.ts';

const run = promisify(execFile);

/** Runs `docker` and returns what it prints. */
export const docker = async (...args: string[]): Promise<string> => (await run('docker', args)).stdout.trim();

/** The default base image of the Dockerfile. */
export const BASE = /^ARG NODE_IMAGE=(\S+)$/m.exec(readFileSync('deploy/Dockerfile', 'utf8'))?.[1] ?? '';

const hasImage = (name: string): boolean => spawnSync('docker', ['image', 'inspect', name]).status === 0;

/** Whether `docker compose` works. Otherwise, only the older program `docker-compose` can be available. */
export const hasComposePlugin = (): boolean => spawnSync('docker', ['compose', 'version']).status === 0;

/** Returns the reason why containers cannot run on this machine, or undefined if they can. */
export function obstacle(): string | undefined {
  if (spawnSync('docker', ['version']).status !== 0) return 'no Docker answers';
  if (!hasComposePlugin() && spawnSync('docker-compose', ['version']).status !== 0)
    return 'there is no Compose';
  if (!hasImage(BASE) && process.platform !== 'linux') return `there is no image ${BASE}`;
  return undefined;
}

/**
 * Runs `docker compose`, or else `docker-compose`, with the additional variables in `env`, and returns its output.
 * Throws with its error output if it fails.
 */
export function compose(args: readonly string[], env: Readonly<Record<string, string>>): string {
  const [program, words] = hasComposePlugin() ? ['docker', ['compose']] : ['docker-compose', []];
  const options = { encoding: 'utf8', env: { ...process.env, ...env } } as const;
  const { status, stdout, stderr } = spawnSync(program, [...words, ...args], options);
  if (status !== 0) throw new Error(`Compose ends with status ${status}: ${stderr}`);
  return stdout;
}

/** Returns the real path of the program `name` on this machine, or undefined if it is not installed. */
function programBy(name: string): string | undefined {
  if (name === 'node') return realpathSync(process.execPath);
  const { status, stdout } = spawnSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' });
  return status === 0 ? realpathSync(stdout.trim()) : undefined;
}

/** Returns the reason why the containers of deploy/compose.etcd.yaml cannot run here, or undefined if they can. */
export function etcdObstacle(): string | undefined {
  const absent = ['etcd', 'etcdctl', 'haproxy'].filter((name) => programBy(name) === undefined);
  return obstacle() ?? (absent.length > 0 ? `there is no ${absent.join(', ')}` : undefined);
}

/**
 * Creates the image `name`, unless it exists, from programs of this machine and their libraries, so that nothing has to
 * be downloaded. `changes` are Dockerfile instructions. Returns a function that removes the created image, so that
 * nobody mistakes it for the real one.
 */
export function ensureImage(
  name: string,
  programs: readonly string[],
  changes: readonly string[] = [],
): () => void {
  if (hasImage(name)) return () => {};
  const root = mkdtempSync(join(tmpdir(), 'g-counter-image-'));
  try {
    const image = join(root, 'image');
    const folders = new Set<string>();
    for (const program of programs) {
      const path = programBy(program) ?? '';
      // A statically linked program has no libraries.
      const libraries = spawnSync('ldd', [path], { encoding: 'utf8' }).stdout.match(/\/\S+/g) ?? [];
      for (const file of libraries) {
        folders.add(dirname(file));
        mkdirSync(join(image, dirname(file)), { recursive: true });
        // Most libraries are symbolic links, which `cpSync` fails to follow on Node.js 22 and 24.
        copyFileSync(file, join(image, file));
      }
      mkdirSync(join(image, 'bin'), { recursive: true });
      copyFileSync(path, join(image, 'bin', program));
    }
    execFileSync('tar', ['-C', image, '-c', '-f', join(root, 'image.tar'), '.']);
    const environment = `ENV PATH=/bin LD_LIBRARY_PATH=${[...folders].join(':')}`;
    const flags = [environment, ...changes].flatMap((change) => ['--change', change]);
    execFileSync('docker', ['import', ...flags, join(root, 'image.tar'), name]);
  } finally {
    rmSync(root, { recursive: true });
  }
  return () => spawnSync('docker', ['image', 'rm', name]);
}

/** The programs that the Dockerfile and the manual's procedures run in the image. */
const BASE_PROGRAMS =
  'cat chmod chown cp find grep gzip head ls mkdir mktemp mv node rm rmdir sh sync tar touch'.split(' ');

/** Creates the base image from this machine's programs, unless it exists. */
export const ensureBase = (): (() => void) => ensureImage(BASE, BASE_PROGRAMS);

/** The variables that make deploy/compose.etcd.yaml use the images of `ensureEtcdImages`. */
export const ETCD_IMAGES = {
  ETCD_IMAGE: `g-counter-test-etcd-${process.pid}`,
  HAPROXY_IMAGE: `g-counter-test-haproxy-${process.pid}`,
};

/**
 * Creates images of etcd and HAProxy from this machine's programs, and returns the functions that remove them. Like the
 * official image of etcd, ours has no shell, and has `etcdutl` from etcd 3.5 on.
 */
export const ensureEtcdImages = (): (() => void)[] => [
  ensureImage(
    ETCD_IMAGES.ETCD_IMAGE,
    ['etcd', 'etcdctl', 'etcdutl'].filter((name) => programBy(name) !== undefined),
    ['CMD ["etcd"]'],
  ),
  ensureImage(
    ETCD_IMAGES.HAPROXY_IMAGE,
    ['haproxy'],
    ['CMD ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]', 'USER 99:99'],
  ),
];

/** Waits until Docker calls a container healthy. Otherwise rejects with the output of the latest health checks. */
export const untilHealthy = (name: string): Promise<void> =>
  eventually(async () => {
    const health = await docker('inspect', '--format', '{{json .State.Health}}', name);
    if (objectFrom(parseJson(health))['Status'] !== 'healthy') throw new Error(`${name}: ${health}`);
  });

/** The statuses, from a proxy or a server, after which it is unknown whether the request has taken effect. */
const UNSURE = new Set([502, 503, 504]);

/** The container of a Compose service, with methods to send requests from this machine to the server in it. */
export class Container {
  readonly service: string;
  readonly #project: string;
  readonly #port: () => number;
  readonly #token: () => string;

  constructor(project: string, service: string, port: () => number, token: () => string) {
    this.#project = project;
    this.service = service;
    this.#port = port;
    this.#token = token;
  }

  /** Looks up the container's name, because the two implementations of Compose name containers differently. */
  async name(): Promise<string> {
    const label = (name: string, value: string) => ['--filter', `label=com.docker.compose.${name}=${value}`];
    const filters = [...label('project', this.#project), ...label('service', this.service)];
    return docker('ps', '--all', ...filters, '--format', '{{.Names}}');
  }

  async do(command: string, ...args: string[]): Promise<string> {
    return docker(command, ...args, await this.name());
  }

  inspect(format: string): Promise<string> {
    return this.do('inspect', '--format', format);
  }

  /** Runs JavaScript with the container's own Node.js, and resolves with the output. */
  async evaluate(script: string): Promise<string> {
    return docker('exec', await this.name(), 'node', '-e', script);
  }

  /** Connects the container to the network of its project, or disconnects it. */
  async setLink(state: 'up' | 'down'): Promise<void> {
    const network = `${this.#project}_default`;
    if (state === 'down') await docker('network', 'disconnect', network, await this.name());
    else await docker('network', 'connect', '--alias', this.service, network, await this.name());
  }

  /** Increments a counter exactly once. Retries with the idempotency key for as long as the server is unavailable. */
  async add(key: string, amount: number, idempotencyKey: string): Promise<void> {
    await until(async () => {
      const answer = await this.#fetch(`/counter/incr/${key}`, {
        method: 'POST',
        headers: {
          'content-type': 'application/json',
          authorization: `Bearer ${this.#token()}`,
          'idempotency-key': idempotencyKey,
        },
        body: JSON.stringify({ amount }),
      });
      if (answer === undefined || UNSURE.has(answer.status)) return undefined;
      if (answer.status !== 200) throw new Error(`${this.service} says ${answer.status}: ${answer.body}`);
      return true;
    });
  }

  /** Resolves with the value of a counter, or with undefined if the server does not respond with 200. */
  async value(key: string): Promise<number | undefined> {
    const answer = await this.#get(`/counter/${key}`);
    return answer?.status === 200 ? numberFrom(objectFrom(parseJson(answer.body))['value']) : undefined;
  }

  /** Resolves with the replica ids that have a total in a counter. */
  async replicas(key: string): Promise<string[]> {
    const answer = await this.#get(`/counter/${key}`);
    return Object.keys(objectFrom(objectFrom(parseJson(answer?.body ?? ''))['nodes']));
  }

  /** Resolves with the addresses of the server's peers, or with undefined if the server does not respond. */
  async peers(): Promise<unknown> {
    const answer = await this.#get('/peers');
    return answer === undefined ? undefined : parseJson(answer.body);
  }

  /**
   * Increments a counter from inside the container, which also works while the container is disconnected. Resolves with
   * the new value.
   */
  async addWithin(key: string, amount: number): Promise<number> {
    const script = `
      const headers = {
        'content-type': 'application/json',
        authorization: 'Bearer ' + require('fs').readFileSync('/run/secrets/token', 'utf8').trim(),
      };
      fetch('http://127.0.0.1:8080/counter/incr/${key}', { method: 'POST', headers, body: '{"amount":${amount}}' })
        .then((answer) => answer.text())
        .then(console.log);`;
    return numberFrom(objectFrom(parseJson(await this.evaluate(script)))['new_value']);
  }

  #get(path: string): Promise<{ status: number; body: string } | undefined> {
    return this.#fetch(path, { headers: { authorization: `Bearer ${this.#token()}` } });
  }

  async #fetch(path: string, init: RequestInit = {}): Promise<{ status: number; body: string } | undefined> {
    try {
      // A request that arrives just as its container is disconnected would never be answered.
      const signal = AbortSignal.timeout(5000);
      const response = await fetch(`http://127.0.0.1:${this.#port()}${path}`, { ...init, signal });
      return { status: response.status, body: await response.text() };
    } catch {
      return undefined;
    }
  }
}

/**
 * The clients keep every core busy, even while a test only waits for a health check. With `TEST_SCALE`, they therefore
 * pause between increments, except during `more` and shortly after it, which is when the tests inject their faults.
 */
const [REST_MS, BUSY_MS] = [250, 1500];

/**
 * Clients that increment a counter until `end` is called. The clients in load.ts do not fit here, because they send no
 * token and treat a 502 from HAProxy as a failure.
 */
export class Load {
  readonly #isEnded = new AbortController();
  readonly #clients: Promise<void>[] = [];
  #total = 0;
  #busyUntilMs = 0;

  constructor(key: string, containers: readonly Container[], clientsEach = 4) {
    for (const container of containers) {
      for (let client = 0; client < clientsEach; client++) {
        this.#clients.push(this.#count(container, key, `${key}-${container.service}-${client}`));
      }
    }
  }

  /** Resolves after the given number of further increments has been acknowledged. */
  async more(increments: number): Promise<void> {
    const enough = this.#total + increments;
    this.#busyUntilMs = Infinity;
    await until(() => this.#total >= enough);
    this.#busyUntilMs = performance.now() + BUSY_MS;
  }

  /** Lets every client finish its request, and resolves with the number of acknowledged increments. */
  async end(): Promise<number> {
    this.#isEnded.abort();
    await Promise.all(this.#clients);
    return this.#total;
  }

  async #count(container: Container, key: string, client: string): Promise<void> {
    for (let request = 0; !this.#isEnded.signal.aborted; request++) {
      await container.add(key, 1, `${client}-${request}`);
      this.#total++;
      if (isScaled && performance.now() > this.#busyUntilMs) await pass(REST_MS);
    }
  }
}
