/** Starts programs for tests, and stops them when the test file ends. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/**
 * How long `Program.until` waits. This is less than the timeout of a test, so that a failure shows the program's
 * output.
 */
const TIMEOUT_MS = 200_000;

export interface Surroundings {
  readonly cwd?: string;
  /** The environment. By default it only has PATH, so that other variables of this machine cannot affect a test. */
  readonly env?: NodeJS.ProcessEnv;
  /** The id of the user and of the group that the program runs as. Only root can choose another user. */
  readonly user?: number | undefined;
  /** With 'pipe', the test can write to stdin. By default, stdin is empty. */
  readonly stdin?: 'ignore' | 'pipe';
  /** The maximum size of a file that the program writes, in blocks of 512 bytes. */
  readonly maxFileBlocks?: number | undefined;
  /** The maximum number of files and connections that the program may have open. */
  readonly maxOpenFiles?: number;
  /**
   * Whether signals go to the program's whole process group, as in a terminal. Such a program is stopped with SIGTERM,
   * so that it can clean up.
   */
  readonly isGroup?: boolean;
}

export interface Exit {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

const running = new Set<Program>();
process.once('exit', () => {
  for (const program of running) program.signal(program.lastSignal);
});

const ends: (() => unknown)[] = [];

/** Registers `work` to run when the test file ends. The functions run in the reverse order of their registration. */
export const atEnd = (work: () => unknown): void => void ends.push(work);

/**
 * Runs the functions that `atEnd` has registered. setup.ts calls this after each test file, and a test may call it
 * earlier.
 */
export async function endAll(): Promise<void> {
  for (const end of ends.splice(0).toReversed()) await end();
}

/**
 * For scripts that run outside the test runner: waits for `work`, and then calls `endAll`. If `work` fails, prints the
 * error and exits with status 1.
 */
export async function finish(work: Promise<unknown>): Promise<void> {
  try {
    await work;
    await endAll();
  } catch (error) {
    console.error(error);
    await endAll();
    process.exit(1);
  }
}

export function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'g-counter-test-'));
  atEnd(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Returns PATH, and the variable with which the mutation tests choose the mutant of a built program. */
export function minimalEnv(): NodeJS.ProcessEnv {
  const { PATH, __STRYKER_ACTIVE_MUTANT__ } = process.env;
  return { PATH, __STRYKER_ACTIVE_MUTANT__ };
}

/** A running process, together with everything that it has printed. */
export class Program {
  readonly child: ChildProcess;
  readonly exit: Promise<Exit>;
  stdout = '';
  stderr = '';
  /** The signal that stops the program at the end: SIGKILL, or SIGTERM if it has to stop its own children first. */
  readonly lastSignal: NodeJS.Signals;
  readonly #isGroup: boolean;
  #waiting: (() => void)[] = [];

  constructor(program: string, args: readonly string[], surroundings: Surroundings = {}) {
    const { cwd, stdin = 'ignore', maxFileBlocks, maxOpenFiles, isGroup = false } = surroundings;
    const { env = minimalEnv(), user } = surroundings;
    const limits = Object.entries({ f: maxFileBlocks, n: maxOpenFiles }).map(([flag, limit]) =>
      limit === undefined ? '' : `ulimit -${flag} ${limit}; `,
    );
    this.#isGroup = isGroup;
    this.lastSignal = isGroup ? 'SIGTERM' : 'SIGKILL';
    this.child = spawn('/bin/sh', ['-c', `${limits.join('')}exec "$0" "$@"`, program, ...args], {
      cwd,
      env,
      uid: user,
      gid: user,
      stdio: [stdin, 'pipe', 'pipe'],
      detached: isGroup,
    });
    running.add(this);
    atEnd(() => this.kill(this.lastSignal));
    // Ignores write errors, because the program may exit before it has read all of its input.
    this.child.stdin?.on('error', () => {});
    for (const stream of ['stdout', 'stderr'] as const) {
      this.child[stream]?.setEncoding('utf8').on('data', (text: string) => {
        this[stream] += text;
        this.#wake();
      });
    }
    this.exit = new Promise((resolve) =>
      this.child.once('close', (status) => {
        running.delete(this);
        resolve({ status, stdout: this.stdout, stderr: this.stderr });
        this.#wake();
      }),
    );
  }

  get pid(): number {
    return this.child.pid ?? 0;
  }

  get isRunning(): boolean {
    return running.has(this);
  }

  /** The complete lines of stdout, followed by those of stderr. */
  get lines(): string[] {
    return [this.stdout, this.stderr].flatMap((text) => text.split('\n').slice(0, -1));
  }

  /** Resolves when the program has printed all of these lines. Rejects if it exits first, or after a timeout. */
  async says(...lines: readonly string[]): Promise<void> {
    await this.until(() => lines.every((line) => this.lines.includes(line)));
  }

  /**
   * Calls `look` after each new output, and resolves with its first result that is not undefined, null or false.
   * Rejects if the program exits first, or after a timeout.
   */
  async until<T>(look: () => T | undefined | null | false): Promise<T> {
    let why: string | undefined;
    const giveUp = setTimeout(() => {
      why = 'does not say what is waited for';
      this.#wake();
    }, TIMEOUT_MS);
    try {
      for (;;) {
        const found = look();
        if (found !== undefined && found !== null && found !== false) return found;
        if (!this.isRunning) why = 'has ended';
        if (why !== undefined) throw new Error(`the program ${why}: ${this.stdout}${this.stderr}`);
        await new Promise<void>((resolve) => void this.#waiting.push(resolve));
      }
    } finally {
      clearTimeout(giveUp);
    }
  }

  signal(name: NodeJS.Signals): void {
    if (!this.#isGroup) this.child.kill(name);
    else if (this.child.kill(0)) process.kill(-this.pid, name);
  }

  /** Sends a signal and waits for the process to exit. */
  kill(signal: NodeJS.Signals): Promise<Exit> {
    this.signal(signal);
    return this.exit;
  }

  #wake(): void {
    for (const wake of this.#waiting.splice(0)) wake();
  }
}

/** Runs a program, and resolves with its status and output when it exits. */
export const run = (...program: ConstructorParameters<typeof Program>): Promise<Exit> =>
  new Program(...program).exit;
