/** Pastes the manual's commands into a shell in a temporary directory, against servers that need a token even to read. */
import { spawnSync } from 'node:child_process';
import { readdirSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { shellWord } from '../../../src/common/runtime/quoting.ts';
import { counterFrom, listFrom, objectFrom } from '../json.ts';
import { type Exit, Program, run, temporaryDirectory } from '../process/program.ts';
import { jsonOf, type ServerProcess, startServer } from '../process/server-process.ts';
import { FUNCTIONS, installedEnv } from './operator.ts';

export const TOKEN = '0123456789abcdef'.repeat(4);
export const WITH_TOKEN = { authorization: `Bearer ${TOKEN}` };

/** The manual creates its secrets with openssl. */
export const hasOpenssl = spawnSync('openssl', ['version']).status === 0;
export const opensslSuffix = hasOpenssl ? '' : ' (skipped: no openssl)';

export const hasTerminal = spawnSync('script', ['-qec', 'true', '/dev/null']).status === 0;
export const terminalSuffix = hasTerminal ? '' : ' (skipped: script of util-linux is not installed)';

export const startPrivate = (...args: string[]): Promise<ServerProcess> =>
  startServer({ args, env: { TOKEN } });

export const urlOf = ({ port }: ServerProcess): string => `http://127.0.0.1:${port}`;

export async function add(server: ServerProcess, amounts: Readonly<Record<string, number>>): Promise<void> {
  for (const [key, amount] of Object.entries(amounts)) await server.increment(key, amount, WITH_TOKEN);
}

/** Resolves with the values of all counters, by key. */
export async function valuesAt(server: ServerProcess): Promise<Record<string, number>> {
  const { counters } = objectFrom(jsonOf(await server.get('/counters', WITH_TOKEN)));
  return Object.fromEntries(
    listFrom(counters)
      .map(counterFrom)
      .map(({ key, value }) => [key, value]),
  );
}

/** Resolves with the variables for a temporary copy, from the output of the commands that serve it. */
export async function copyServedBy(program: Program): Promise<{ copy: string; copy_token: string }> {
  const copy = await program.until(() => /"serving (http:[^"]+)"/.exec(program.stderr)?.[1]);
  return { copy, copy_token: await program.until(() => /^copy_token=(.+)\n/m.exec(program.stdout)?.[1]) };
}

export type Variables = Readonly<Record<string, string>>;

export class Terminal {
  readonly directory = temporaryDirectory();
  readonly #env = installedEnv();
  readonly #shell: string;

  constructor(shell = 'sh') {
    this.#shell = shell;
    symlinkSync(resolve('bin'), join(this.directory, 'bin'));
  }

  /** The files and directories that `mktemp` has created, and that still exist. */
  get temporaryFiles(): string[] {
    return readdirSync(this.#env['TMPDIR'] ?? '').filter((name) => name.startsWith('tmp.'));
  }

  /** Starts commands that keep running, in a process group, so that a signal acts like Ctrl-C. */
  start(commands: string, variables: Variables = {}): Program {
    const env = { ...this.#env, ...variables };
    return new Program(this.#shell, ['-c', commands], { cwd: this.directory, env, isGroup: true });
  }

  /** Runs commands with `url` and `token` set for this server, which also takes the place of localhost:8080. */
  paste(server: ServerProcess, commands: string, variables: Variables = {}): Promise<Exit> {
    const { script, env } = this.#prepare(server, commands, variables);
    return run(this.#shell, ['-c', script], { cwd: this.directory, env });
  }

  /** Runs commands like `paste`, but in a real terminal, and types "y" at the question of an import. */
  async pasteAndConfirm(server: ServerProcess, commands: string, variables: Variables = {}): Promise<Exit> {
    const { script, env } = this.#prepare(server, commands, variables);
    const args = ['-qec', `${this.#shell} -c ${shellWord(script)}`, '/dev/null'];
    const program = new Program('script', args, { cwd: this.directory, env, stdin: 'pipe' });
    await program.until(() => program.stdout.includes('[y/N]') || !program.isRunning);
    program.child.stdin?.write('y\n');
    return program.exit;
  }

  #prepare(server: ServerProcess, commands: string, variables: Variables) {
    const url = urlOf(server);
    const script = `${FUNCTIONS}\n${commands.replaceAll('http://localhost:8080', url)}`;
    return { script, env: { ...this.#env, url, token: TOKEN, ...variables } };
  }
}
