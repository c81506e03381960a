/**
 * Runs the three servers of the make targets in containers, using deploy/compose.yaml.
 *
 * It works with Docker's Compose plugin and with the older docker-compose. It creates the cluster key and the token in
 * deploy/secrets if they are missing.
 *
 * Compose identifies a cluster only by its project name, which is the same in every clone. So `checkOwner` keeps one
 * clone from replacing, testing or removing the containers that another folder runs.
 */
import { spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { NamedFile } from '../../../common/cli/arguments.ts';
import { asError } from '../../../common/runtime/error.ts';
import { firstTokenIn } from '../../../common/cli/secrets.ts';
import { type Deployment, Failure, nodeId, type Running, type Server, threeOf, urlOf } from './deployment.ts';
import type { Narrator } from './narrator.ts';

/** The port of each server inside the containers' network. */
const PORT = 8080;
const IMAGE = 'g-counter';
const DOCKER_MS = 15_000;
const KEY = 'cluster-key';
const TOKEN = 'token';
/** The label in which Compose records the folder of the file that it has started a container from. */
const FOLDER_LABEL = 'com.docker.compose.project.working_dir';

/** Returns the command that runs Docker Compose, or the reason why this machine cannot run containers. */
export function findCompose(): { readonly compose: readonly string[] } | { readonly obstacle: string } {
  const { error, status, stderr } = docker('version', '--format', '{{.Server.Version}}');
  if (error !== undefined) {
    const isMissing = 'code' in error && error.code === 'ENOENT';
    return {
      obstacle: isMissing ? 'there is no `docker` command' : `\`docker\` cannot be run: ${error.message}`,
    };
  }
  if (status !== 0) return { obstacle: `Docker does not answer: ${lastLineOf(stderr)}` };
  if (docker('compose', 'version').status === 0) return { compose: ['docker', 'compose'] };
  if (spawnSync('docker-compose', ['version'], { timeout: DOCKER_MS }).status === 0)
    return { compose: ['docker-compose'] };
  return { obstacle: 'Docker has neither `docker compose` nor `docker-compose`' };
}

const docker = (...args: string[]) =>
  spawnSync('docker', args, { encoding: 'utf8', timeout: DOCKER_MS, stdio: ['ignore', 'pipe', 'pipe'] });

const lastLineOf = (text: string): string => text.trimEnd().split('\n').at(-1) ?? '';

/** Returns the real path of a folder, or undefined if the folder does not exist. */
function realPathOf(folder: string): string | undefined {
  try {
    return realpathSync.native(folder);
  } catch (error) {
    // A folder that this user may not enter, such as the clone of root, can still exist.
    return ['ENOENT', 'ENOTDIR'].includes(Object(error).code) ? undefined : folder;
  }
}

interface ContainersOptions {
  /** The directory that contains deploy/. */
  readonly root: string;
  /** The Compose project name, which prefixes the names of the containers, the volumes and the network. */
  readonly project: string;
  readonly basePort: number;
  readonly compose: readonly string[];
  readonly narrator: Narrator;
}

export class Containers implements Deployment {
  readonly what = 'three containers';
  readonly servers: Deployment['servers'];
  readonly #options: ContainersOptions;
  readonly #secrets: string;

  constructor(options: ContainersOptions) {
    this.#options = options;
    this.#secrets = join(options.root, 'deploy/secrets');
    this.servers = threeOf((offset) => this.#serverOf(offset));
  }

  readonly token = (): string => {
    const file = new NamedFile(join(this.#secrets, TOKEN), 'the token file');
    try {
      return firstTokenIn(file.text(), file.place);
    } catch (error) {
      throw new Failure(`${asError(error).message}; \`make\` creates that file if it is missing`);
    }
  };

  /** Always returns an empty list. Docker restarts a container that fails, and `make logs` shows its errors. */
  errorLines(): string[] {
    return [];
  }

  get isStarted(): boolean {
    return this.#list('--all', '--quiet').stdout !== '';
  }

  /** Returns another existing folder from which a running container of the project was started, if there is one. */
  otherFolder(): string | undefined {
    const { status, stdout, stderr } = this.#list('--format', `{{.Label "${FOLDER_LABEL}"}}`);
    if (status !== 0) throw new Failure(`Docker does not list its containers: ${lastLineOf(stderr)}`);
    const own = realPathOf(join(this.#options.root, 'deploy'));
    return stdout
      .split('\n')
      .map(realPathOf)
      .find((folder) => folder !== undefined && folder !== own);
  }

  /** Throws a Failure if another folder runs the project. */
  checkOwner(): void {
    const folder = this.otherFolder();
    if (folder === undefined) return;
    throw new Failure(
      `the containers of the project ${this.#options.project} were started from ${folder}, so make leaves them alone; to run without them, give every target ON=processes and another BASE_PORT, as in \`make ON=processes BASE_PORT=9081\``,
    );
  }

  #list(...flags: string[]): ReturnType<typeof docker> {
    return docker('ps', '--filter', `label=com.docker.compose.project=${this.#options.project}`, ...flags);
  }

  async start(): Promise<void> {
    this.#makeSecrets();
    this.#options.narrator.step('building the image and starting the containers:');
    // All three services use the same image, so it is enough to build the first.
    if ((await this.#compose('build', nodeId(0))) !== 0) {
      throw new Failure(
        'the image cannot be built; set ON=processes to run without Docker, or NODE_IMAGE=NAME to use another base image',
      );
    }
    if ((await this.#compose('up', '-d', '--remove-orphans')) !== 0) {
      throw new Failure(
        'the containers cannot be started; if their ports are taken, choose others with BASE_PORT=N',
      );
    }
  }

  async stop(): Promise<string> {
    this.checkOwner();
    if ((await this.#compose('down', '--remove-orphans')) !== 0)
      throw new Failure('the containers cannot be stopped');
    return 'the containers are gone; their counters stay in volumes for the next start';
  }

  async followLogs(): Promise<string> {
    if (!this.isStarted) throw new Failure('there are no containers; `make` starts them');
    await this.#compose('logs', '--follow', '--tail', '100');
    return 'the containers have stopped';
  }

  async startExtra(offset: number, ownNodeId: string, usesDiscovery: boolean): Promise<Running> {
    const { project, basePort } = this.#options;
    const server = this.#serverOf(offset);
    const { id } = server;
    const name = `${project}_${id}`;
    docker('rm', '--force', '--volumes', name);
    const args = ['run', '--detach', '--rm', '--name', name];
    args.push('--read-only', '--cap-drop', 'ALL', '--security-opt', 'no-new-privileges');
    args.push('--network', `${project}_default`, '--network-alias', id);
    args.push('--publish', `127.0.0.1:${basePort + offset}:${PORT}`);
    for (const [file, variable] of [
      [KEY, 'CLUSTER_KEY_FILE'],
      [TOKEN, 'TOKEN_FILE'],
    ]) {
      args.push('--volume', `${join(this.#secrets, `${file}`)}:/run/secrets/${file}:ro`);
      args.push('--env', `${variable}=/run/secrets/${file}`);
    }
    args.push(IMAGE, '--node-id', ownNodeId, '--advertise', server.address);
    if (!usesDiscovery) args.push('--disable-discovery');
    const { status, stderr } = docker(...args);
    if (status !== 0) throw new Failure(`${id} cannot be started: ${lastLineOf(stderr)}`);
    return {
      server,
      async stop() {
        docker('stop', name);
      },
    };
  }

  #serverOf(offset: number): Server {
    const id = nodeId(offset);
    return { id, url: urlOf(this.#options.basePort + offset), address: `${id}:${PORT}` };
  }

  /**
   * Creates the cluster key and the token if they are missing. The files must be world-readable, because the server in
   * the container runs as another user. They are protected by their directory, which only its owner can enter.
   */
  #makeSecrets(): void {
    mkdirSync(this.#secrets, { recursive: true, mode: 0o700 });
    for (const name of [KEY, TOKEN]) {
      const path = join(this.#secrets, name);
      if (existsSync(path)) continue;
      writeFileSync(path, `${randomBytes(32).toString('hex')}\n`, { flag: 'wx', mode: 0o600 });
      chmodSync(path, 0o644);
      this.#options.narrator.step(`made deploy/secrets/${name}`);
    }
  }

  /** Runs Compose and shows its output. Resolves with its exit status, or with null if it did not exit normally. */
  #compose(...args: string[]): Promise<number | null> {
    const { compose, root, project, basePort } = this.#options;
    const [command = '', ...words] = compose;
    const ports = Object.fromEntries(this.servers.map((_, i) => [`PORT_${i + 1}`, `${basePort + i}`]));
    const file = join(root, 'deploy/compose.yaml');
    const child = spawn(command, [...words, '-p', project, '-f', file, ...args], {
      stdio: ['ignore', 'inherit', 'inherit'],
      env: { ...process.env, ...ports },
    });
    return new Promise((resolve) => {
      child.once('error', () => resolve(null));
      child.once('close', resolve);
    });
  }
}
