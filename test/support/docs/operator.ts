/**
 * Runs the manual's commands for Docker and Compose as an operator would, but in a temporary copy of the project. Every
 * image, container, volume and Compose project gets a random prefix, and every port is a free one, so that the commands
 * cannot reach a developer's own servers or secrets.
 */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { ETCD_IMAGES, docker, hasComposePlugin } from '../process/containers.ts';
import { run, temporaryDirectory } from '../process/program.ts';
import { textOf } from './documents.ts';
import { blocksOf } from './markdown.ts';

/** Returns the code blocks between a heading of a page in docs/ and the next heading. Throws if there is none. */
export function commandsUnder(page: string, heading: string): [string, ...string[]] {
  const sections = textOf(`docs/${page}`).split(/^##+ /m);
  const section = sections.find((each) => each.startsWith(`${heading}\n`)) ?? '';
  // The code blocks of a numbered list are indented.
  const [first, ...others] = blocksOf(section.replaceAll(/^ +/gm, '')).map(({ lines }) => lines.join('\n'));
  if (first === undefined) throw new Error(`${page} has no commands under "${heading}"`);
  return [first, ...others];
}

/** The shell functions that the manual's commands use, and the check that ends every procedure. */
export const [UNALIAS, FUNCTIONS, CHECK = 'false'] = commandsUnder('operations.md', 'Check a server');

/** Returns an environment in which the manual's commands find this checkout's programs, and have their own TMPDIR. */
export const installedEnv = (): NodeJS.ProcessEnv => ({
  PATH: [resolve('bin'), process.env['PATH']].join(delimiter),
  TMPDIR: temporaryDirectory(),
});

/** Matches `counter` and `g-counter` at the start of a name in Docker, but not in the names of files or programs. */
const DOCKER_NAME = /(?<![\w/.-])(?:g-)?counter(?![\w/.]|-server)/g;
const COMPOSE_FILES = ['deploy/compose.yaml', 'deploy/compose.etcd.yaml'];
export const ETCD_SCRIPT = 'deploy/etcd-backup.sh';

export class Operator {
  readonly directory = temporaryDirectory();
  readonly #prefix = `manual-${randomBytes(6).toString('hex')}`;
  readonly #hasPlugin = hasComposePlugin();
  readonly #port: number;

  /** The servers get `port` and the next two ports. */
  constructor(port: number) {
    this.#port = port;
    const built = readdirSync('dist').filter((name) => /\.(?:cjs|map|sha256)$/.test(name));
    const paths = [
      ['.dockerignore', 'LICENSE', 'package.json', 'package-lock.json', 'tsconfig.json', 'bin', 'src'],
      ['deploy/Dockerfile', 'deploy/haproxy.cfg'],
      built.map((name) => `dist/${name}`),
    ];
    for (const path of paths.flat()) cpSync(path, join(this.directory, path), { recursive: true });
    for (const path of [...COMPOSE_FILES, ETCD_SCRIPT])
      this.write(path, this.#renamed(readFileSync(path, 'utf8')));
    // The script looks for other stacks on etcd, and would refuse to create one if it found the developer's own.
    const ownProjectsOnly = `--filter name=${this.#prefix} $&`;
    this.write(ETCD_SCRIPT, this.read(ETCD_SCRIPT).replace("--format '{{.Label", ownProjectsOnly));
    chmodSync(join(this.directory, ETCD_SCRIPT), statSync(ETCD_SCRIPT).mode);
  }

  read(path: string): string {
    return readFileSync(join(this.directory, path), 'utf8');
  }

  write(path: string, text: string): void {
    writeFileSync(join(this.directory, path), text);
  }

  /** Runs commands with these shell variables. As in a terminal, a failed line does not keep the next from running. */
  attempt(commands: string, variables: Readonly<Record<string, string>> = {}, isGroup = false) {
    const port = this.#port;
    let script = this.#renamed(commands).replaceAll('127.0.0.1:8080', `127.0.0.1:${port}`);
    // These are the changes that the manual names for the older program.
    if (!this.#hasPlugin)
      script = script.replaceAll('docker compose', 'docker-compose').replaceAll(' --wait', '');
    const ports = { PORT: `${port}`, PORT_1: `${port}`, PORT_2: `${port + 1}`, PORT_3: `${port + 2}` };
    // A command that names no project must not fall back to the developer's project.
    const env = {
      ...process.env,
      COMPOSE_PROJECT_NAME: this.#prefix,
      ...ports,
      ...ETCD_IMAGES,
      ...variables,
    };
    return run('sh', ['-c', `${FUNCTIONS}\n${script}`], { cwd: this.directory, env, isGroup });
  }

  /**
   * Runs commands like `attempt`, and runs the shell code `event` just before their first call of `docker` whose
   * arguments contain `moment`. The commands get a process group of their own, so `kill -INT 0` acts like Ctrl-C.
   */
  attemptWith(
    { moment, event }: { readonly moment: string; readonly event: string },
    commands: string,
    variables: Readonly<Record<string, string>> = {},
  ) {
    const folder = temporaryDirectory();
    const wrapper = `#!/bin/sh
      ${FUNCTIONS}
      case "$*" in
        *'${moment}'*) if mkdir '${folder}/happened' 2> /dev/null; then ${event}; fi ;;
      esac
      PATH=\${PATH#*:}
      exec docker "$@"`;
    writeFileSync(join(folder, 'docker'), wrapper, { mode: 0o755 });
    const PATH = [folder, process.env['PATH']].join(delimiter);
    return this.attempt(commands, { ...variables, PATH }, true);
  }

  /** Runs commands like `attempt`, and resolves with their output. Rejects if they fail. */
  async follow(commands: string, variables: Readonly<Record<string, string>> = {}): Promise<string> {
    const { status, stdout, stderr } = await this.attempt(commands, variables);
    if (status !== 0) throw new Error(`status ${status} from:\n${commands}\n${stdout}\n${stderr}`);
    return stdout;
  }

  /** Resolves with the ids of this operator's containers, volumes or networks. Stopped containers need `--all`. */
  async list(kind: 'container' | 'volume' | 'network', ...flags: string[]): Promise<string[]> {
    const ids = await docker(kind, 'ls', '--quiet', '--filter', `name=${this.#prefix}`, ...flags);
    return ids.match(/\S+/g) ?? [];
  }

  /** Removes this operator's containers, volumes and networks, which leaves only the files and the image. */
  async loseMachine(): Promise<void> {
    for (const id of await this.list('container', '--all')) {
      const volumes = await docker('inspect', '--format', '{{range .Mounts}}{{println .Name}}{{end}}', id);
      await docker('rm', '--force', id);
      // `docker rm --volumes` would miss an anonymous volume that the container has taken over from a replaced one.
      for (const name of volumes.match(/^[\da-f]{64}$/gm) ?? []) await docker('volume', 'rm', name);
    }
    for (const kind of ['volume', 'network'] as const)
      for (const id of await this.list(kind)) await docker(kind, 'rm', id);
  }

  async cleanUp(): Promise<void> {
    await this.loseMachine();
    spawnSync('docker', ['image', 'rm', this.#renamed('g-counter')]);
  }

  #renamed(text: string): string {
    return text.replaceAll(DOCKER_NAME, `${this.#prefix}-$&`);
  }
}
