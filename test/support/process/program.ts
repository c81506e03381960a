/** Starts programs, and ends what tests have started when their file ends. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Less than a test may take, so that a failure says why. */
const PATIENCE_MS = 200_000;

export interface Surroundings {
  readonly cwd?: string;
  /** PATH alone by default, so that other variables of this machine change nothing. */
  readonly env?: NodeJS.ProcessEnv;
  /** Empty by default. */
  readonly stdin?: 'ignore' | 'pipe';
  /** No file may become longer than so many blocks of 512 bytes. */
  readonly maxFileBlocks?: number | undefined;
  /** How many files and connections it may have open. */
  readonly maxOpenFiles?: number;
  /** Whether it gets signals together with all that it starts, as in a terminal. It may tidy up at the end. */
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

/** Does something when the test file ends. What was registered last comes first. */
export const atEnd = (work: () => unknown): void => void ends.push(work);

/** Ends everything that was started. setup.ts calls it after each test file; a test may do so earlier. */
export async function endAll(): Promise<void> {
  for (const end of ends.splice(0).toReversed()) await end();
}

/** Ends everything after the work of a program outside of tests. If that fails, says why and exits with 1. */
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

/** A program that runs as a process, and all that it prints. */
export class Program {
  readonly child: ChildProcess;
  readonly exit: Promise<Exit>;
  stdout = '';
  stderr = '';
  /** SIGKILL, but for one that has to end others first. */
  readonly lastSignal: NodeJS.Signals;
  readonly #isGroup: boolean;
  #waiting: (() => void)[] = [];

  constructor(program: string, args: readonly string[], surroundings: Surroundings = {}) {
    const { cwd, stdin = 'ignore', maxFileBlocks, maxOpenFiles, isGroup = false } = surroundings;
    const { env = { PATH: process.env['PATH'] } } = surroundings;
    const limits = Object.entries({ f: maxFileBlocks, n: maxOpenFiles }).map(([flag, limit]) =>
      limit === undefined ? '' : `ulimit -${flag} ${limit}; `,
    );
    this.#isGroup = isGroup;
    this.lastSignal = isGroup ? 'SIGTERM' : 'SIGKILL';
    this.child = spawn('/bin/sh', ['-c', `${limits.join('')}exec "$0" "$@"`, program, ...args], {
      cwd,
      env,
      stdio: [stdin, 'pipe', 'pipe'],
      detached: isGroup,
    });
    running.add(this);
    atEnd(() => this.kill(this.lastSignal));
    // It may go away before it has read all.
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

  /** The whole lines of its output. */
  get lines(): string[] {
    return [this.stdout, this.stderr].flatMap((text) => text.split('\n').slice(0, -1));
  }

  /** Resolves when it has printed these lines. Rejects if it ends without. */
  async says(...lines: readonly string[]): Promise<void> {
    await this.until(() => lines.every((line) => this.lines.includes(line)));
  }

  /** Resolves with what `look` finds as soon as the output has it. Rejects if it never comes. */
  async until<T>(look: () => T | undefined | null | false): Promise<T> {
    let why: string | undefined;
    const giveUp = setTimeout(() => {
      why = 'does not say what is waited for';
      this.#wake();
    }, PATIENCE_MS);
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

  /** Sends a signal and waits for the process to end. */
  kill(signal: NodeJS.Signals): Promise<Exit> {
    this.signal(signal);
    return this.exit;
  }

  #wake(): void {
    for (const wake of this.#waiting.splice(0)) wake();
  }
}

/** Runs a program to its end. */
export const run = (...program: ConstructorParameters<typeof Program>): Promise<Exit> =>
  new Program(...program).exit;
