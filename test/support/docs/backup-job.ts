/** Sets up deploy/backup.sh as an operator would, and runs it as cron would, without root. */
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { shellWord } from '../../../src/common/runtime/quoting.ts';
import { type Exit, run, type Surroundings, temporaryDirectory } from '../process/program.ts';
import { TOKEN } from './terminal.ts';

const CRON_PATH = '/usr/bin:/bin';
/** Root ignores permissions, so a test that runs as root gives the job to the user `nobody`. */
const USER = process.getuid?.() === 0 ? 65_534 : undefined;

/** Returns the path at which a cron job finds a program, or '' if the program is not installed there. */
export const pathUnderCron = (program: string): string =>
  spawnSync('/bin/sh', ['-c', `command -v ${program}`], {
    env: { PATH: CRON_PATH },
    encoding: 'utf8',
  }).stdout.trim();

/** The text after the equals sign in each of the script's three settings. */
export type Settings = Partial<Record<'folder' | 'url' | 'token', string>>;

export class BackupJob {
  readonly #root = temporaryDirectory();
  /** The folder in which cron starts the job. */
  readonly home = this.#makeFolder('home');
  /** The folder for the backups. */
  readonly folder = this.#makeFolder('my backups');
  /** The operator's folder, which contains the script and the file `token`. */
  readonly project = this.#makeFolder('my project');
  /** A folder for programs that take the place of the real ones. */
  readonly tools = this.#makeFolder('tools');
  readonly script = join(this.project, 'backup.sh');
  readonly tokenFile = join(this.project, 'token');
  #path = CRON_PATH;

  constructor(url: string) {
    chmodSync(this.#root, 0o755);
    this.write(this.tokenFile, `${TOKEN}\n`);
    this.write(this.script, readFileSync('deploy/backup.sh', 'utf8'));
    this.edit({
      folder: shellWord(this.folder),
      url,
      token: `$(first_token < ${shellWord(this.tokenFile)})`,
    });
  }

  /** Changes settings in the copy of the script. Throws unless exactly one line begins with each setting's name. */
  edit(settings: Settings): void {
    let text = readFileSync(this.script, 'utf8');
    for (const [name, value] of Object.entries(settings)) {
      const line = new RegExp(`^${name}=.*`, 'gm');
      if (text.match(line)?.length !== 1) throw new Error(`the script must have one line that sets ${name}`);
      text = text.replace(line, () => `${name}=${value}`);
    }
    this.write(this.script, text);
  }

  /** Writes a file that belongs to the job's user, and has mode 700. */
  write(path: string, text: string): void {
    writeFileSync(path, text, { mode: 0o700 });
    this.#handOver(path);
  }

  /** Makes the job run some shell commands before each call of `program`. They get the program's arguments. */
  before(program: string, commands: string): void {
    this.write(join(this.tools, program), `#!/bin/sh\n${commands}\nexec ${pathUnderCron(program)} "$@"\n`);
    this.#path = `${this.tools}:${CRON_PATH}`;
  }

  /** Runs a command, by default the script, with cron's environment and its usual umask. */
  run(surroundings: Surroundings = {}, command = shellWord(this.script)): Promise<Exit> {
    return run('/bin/sh', ['-c', `umask 022; exec ${command}`], {
      cwd: this.home,
      user: USER,
      ...surroundings,
      env: { HOME: this.home, LOGNAME: 'operator', PATH: this.#path, SHELL: '/bin/sh', ...surroundings.env },
    });
  }

  /** Returns the content of each file in the backup folder, by name. */
  files(): Record<string, string> {
    return Object.fromEntries(
      readdirSync(this.folder).map((name) => [name, readFileSync(join(this.folder, name), 'utf8')]),
    );
  }

  #makeFolder(name: string): string {
    const path = join(this.#root, name);
    mkdirSync(path);
    this.#handOver(path);
    return path;
  }

  #handOver(path: string): void {
    if (USER !== undefined) chownSync(path, USER, USER);
  }
}
