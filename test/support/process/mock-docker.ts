/**
 * Runs deploy/etcd-backup.sh against mock-docker.sh, which takes a fraction of the time of real containers. The mock
 * keeps a file named PROJECT.SERVICE for each container, and logs each start, stop and merge. It runs the script's own
 * programs for real, so their checks of snapshots and exports are tested too.
 */
import { createHash } from 'node:crypto';
import { appendFileSync, cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { type Exit, run, temporaryDirectory } from './program.ts';

export const DEFAULT_PROJECT = 'g-counter-etcd';
const MEMBERS = ['etcd-1', 'etcd-2', 'etcd-3'];
const SERVICES = [...MEMBERS, 'server-1', 'server-2', 'proxy'];

/** The data is longer than a pipe's buffer, so a program that reads the snapshot gets several chunks. */
const DATA = Buffer.alloc(200_000, 'etcd');
/** The snapshot that the mock's etcd saves. Like a real snapshot, it ends with the hash of its data. */
export const SNAPSHOT = Buffer.concat([DATA, createHash('sha256').update(DATA).digest()]);
/** The export that the mock's servers print. */
export const EXPORT = '{"likes":{"etcd~k3f9qz":777}}';

export interface Faults {
  /** Docker cuts snapshots and exports off after this many bytes, and still exits with 0. */
  readonly OUTPUT_BYTES?: string;
  /** The shell code `EVENT` runs before each call of `docker` whose arguments contain the pattern `MOMENT`. */
  readonly MOMENT?: string;
  readonly EVENT?: string;
}

export class MockDocker {
  readonly #root = temporaryDirectory();
  /** The current folder of the script. */
  readonly folder = join(this.#root, 'backups');
  readonly clone = join(this.#root, 'clone');
  readonly #shell: string;

  constructor(shell = 'sh') {
    this.#shell = shell;
    for (const path of ['backups', 'containers', ...MEMBERS.map((member) => `volumes/${member}`)])
      mkdirSync(join(this.#root, path), { recursive: true });
    for (const path of ['deploy/etcd-backup.sh', 'deploy/compose.etcd.yaml'])
      cpSync(path, join(this.clone, path));
    cpSync('test/support/process/mock-docker.sh', join(this.#root, 'bin/docker'));
    const files = { snapshot: SNAPSHOT, export: EXPORT, changes: '', 'volume-list': '' };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(this.#root, name), content);
    // A real `sync` can take minutes on a busy machine.
    this.replace('sync', '');
  }

  /** Puts shell code in the place of a program. */
  replace(program: string, code: string): void {
    writeFileSync(join(this.#root, 'bin', program), `#!/bin/sh\n${code}\n`, { mode: 0o755 });
  }

  addContainers(project = DEFAULT_PROJECT, services = SERVICES, state = 'running'): this {
    for (const service of services)
      writeFileSync(join(this.#root, 'containers', `${project}.${service}`), `${state}\n`);
    return this;
  }

  /** `labels` has the form PROJECT.VOLUME, and is empty for a volume that Compose has not created. */
  addVolume(name: string, labels: string): this {
    appendFileSync(join(this.#root, 'volume-list'), `${name} ${labels}\n`);
    return this;
  }

  isRunning(service: string): boolean {
    return (
      readFileSync(join(this.#root, 'containers', `${DEFAULT_PROJECT}.${service}`), 'utf8') === 'running\n'
    );
  }

  /** Returns the log of the containers that have been created, started or stopped, and of the merges. */
  changes(): string {
    return readFileSync(join(this.#root, 'changes'), 'utf8');
  }

  files(): string[] {
    return readdirSync(this.folder).toSorted();
  }

  /** Runs shell commands in which `script` is the script. They have their own process group, as in a terminal. */
  run(commands: string, faults: Faults = {}): Promise<Exit> {
    const PATH = [join(this.#root, 'bin'), process.env['PATH']].join(delimiter);
    // The mock runs this program as the server in the image.
    const IMAGE_SERVER = resolve('bin/g-counter-server');
    const env = { PATH, IMAGE_SERVER, MOCK: this.#root, TMPDIR: this.#root, TZ: 'UTC', ...faults };
    const script = `script() { ${this.#shell} "$MOCK/clone/deploy/etcd-backup.sh" "$@"; }`;
    return run('sh', ['-c', `${script}\n${commands}`], { cwd: this.folder, env, isGroup: true });
  }
}
