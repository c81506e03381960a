/**
 * Runs each node as a child process, as Maelstrom does.
 *
 * Messages go through stdin and stdout, and stderr goes into a log file. Signals are sent to the node's whole process
 * group: SIGSTOP to pause it and SIGKILL to kill it. All nodes are killed when the workbench exits.
 */
import { type ChildProcess, spawn, type SpawnOptions } from 'node:child_process';
import { appendFileSync, closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { devNull } from 'node:os';
import { join, resolve } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { hasCode } from '../../common/runtime/error.ts';
import { LineWriter, readLines } from '../../common/runtime/lines.ts';
import { systemClock } from '../../common/runtime/system.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import { type Host, type HostEvents, StartError, type Unfinished } from './host.ts';
import { receiveLine, toJson } from './node-lines.ts';
import { withinLimits } from './output-limit.ts';
import { temporaryFolder } from './files.ts';
import { lastReason, stderrAtExit } from './stderr-reason.ts';

interface ProcessHostOptions {
  /** The program, started once per node. */
  readonly bin: string;
  readonly args: readonly string[];
  /** The nodes' working directory. The default is the system's temporary directory, as under Maelstrom. */
  readonly workingDirectory?: string | undefined;
  /** The directory for each node's stderr, in a file named `<node id>.log`. If undefined, stderr is discarded. */
  readonly logDirectory: string | undefined;
  /** Called with each line that a node writes to stderr. The line is still written to the log file. */
  readonly onStderr?: ((nodeId: string, line: string) => void) | undefined;
  /** How long to wait after spawning a process before writing the first message to it. The default is 0. */
  readonly firstMessageMs?: number;
  /** The environment of the program; by default, that of the workbench. */
  readonly environment?: NodeJS.ProcessEnv;
}

/** A node that runs as a child process. */
export interface ProcessHost extends Host {
  /** Returns the process id, or undefined if no process has been spawned. */
  pid(): number | undefined;
  /**
   * Writes the delivered messages to stdin now. Otherwise they are written at the end of this turn of the event loop.
   */
  flush(): void;
}

export type StartProcess = (nodeId: string, events: HostEvents) => ProcessHost;

/** How long to wait for the rest of a node's output after its process has exited. */
const LAST_OUTPUT_MS = 200;

export function processHosts(options: ProcessHostOptions): StartProcess {
  refuseWindows();
  const { bin, args, workingDirectory, logDirectory, onStderr, firstMessageMs = 0, environment } = options;
  return (nodeId, events) => {
    const logFile = logDirectory === undefined ? devNull : join(logDirectory, `${nodeId}.log`);
    const log = openSync(logFile, 'a');
    const { child, wasRefused } = spawnAsOnLinux(resolve(bin), args, {
      cwd: workingDirectory ?? temporaryFolder(),
      env: environment,
      // The node gets its own process group, so that signals also reach any processes that it starts.
      detached: true,
      // stderr goes directly to the log file, unless `onStderr` needs to see it.
      stdio: ['pipe', 'pipe', onStderr === undefined ? log : 'pipe'],
    });
    closeSync(log);
    const { stdin, stdout } = child;
    if (stdin === null || stdout === null) throw new Error('stdin and stdout are pipes');
    const ended = new Promise<void>((done) => child.once('exit', () => done()));
    let killed = false;
    alive.add(child);
    child.once('exit', () => alive.delete(child));

    // Ignore failed writes. They mean that the node has exited, which is reported below.
    stdin.on('error', () => {});
    child.once('error', (error) =>
      events.onEnd(`could not be started: ${describeError(error)}`, { status: undefined, stderr: [] }),
    );
    // The exit is reported on 'close', after the node's last output has been read. A timer covers the case in which a
    // grandchild process keeps the pipes open.
    const reportEnd = (): void => {
      if (killed) return;
      killed = true;
      const exit = { status: child.exitCode ?? undefined, ...stderrAtExit(lastLinesOf(logFile)) };
      events.onEnd(`${describeEnd(child)}${mistakeIn(bin, wasRefused)}${quoted(exit.stderr)}`, exit);
    };
    child.once('close', reportEnd);
    child.once('exit', () => systemClock.after(LAST_OUTPUT_MS, reportEnd));
    const { receive, checkLength } = withinLimits((line) => receiveLine(line, events), events.onOverLimit);
    // Ignore output after a kill, because the node may have been in the middle of a line.
    readLines(stdout, (line) => killed || receive(line), ignore);
    const unfinished = new UnfinishedLine();
    stdout.on('data', (text) => {
      unfinished.append(String(text));
      if (!killed) checkLength(unfinished.chars);
    });
    if (child.stderr !== null) {
      const copy = (line: string): void => {
        onStderr?.(nodeId, line);
        try {
          appendFileSync(logFile, `${line}\n`);
        } catch {
          // The disk may be full. The code that records the run reports that.
        }
      };
      readLines(child.stderr, copy, ignore);
    }
    const lines = new LineWriter(stdin);
    const input = new Gate();
    if (firstMessageMs > 0) {
      input.close();
      systemClock.after(firstMessageMs, () => input.open());
    }
    return {
      pid: () => child.pid,
      deliver: (message) => input.pass(() => lines.write(toJson(message))),
      flush: () => lines.flush(),
      async kill() {
        killed = true;
        signal(child, 'SIGKILL');
        if (child.pid !== undefined) await ended;
        // A grandchild that has left the process group may still hold the pipes open, so close them from this side.
        for (const stream of child.stdio) stream?.destroy();
      },
      pause: () => signal(child, 'SIGSTOP'),
      resume: () => signal(child, 'SIGCONT'),
      endInput() {
        lines.flush();
        stdin.end();
      },
      unfinished: () => unfinished.now(),
      lastError: () => lastReason(lastLinesOf(logFile)),
    };
  };
}

/** Throws a StartError on Windows, which has neither `#!` nor the signals that pause and kill a process group. */
export function refuseWindows(): void {
  const advice = 'use WSL (wsl --install), and run this command there';
  if (process.platform === 'win32') throw new StartError(`cannot run programs on Windows itself: ${advice}`);
}

const ignore = (): void => {};

/**
 * The errno values with which macOS rejects a file that it cannot execute: ENOEXEC, EBADEXEC, EBADARCH and EBADMACHO.
 * They are numbers because Node.js only has a name for the first.
 */
const CANNOT_RUN = new Set<unknown>([-8, -85, -86, -88]);

/**
 * Spawns a file, and falls back to running it with `/bin/sh` if the system cannot execute it. That fallback is
 * automatic on Linux, whereas on macOS `spawn` throws. `wasRefused` is true if the fallback here was used.
 */
function spawnAsOnLinux(
  file: string,
  args: readonly string[],
  options: SpawnOptions,
): { child: ChildProcess; wasRefused: boolean } {
  try {
    return { child: spawn(file, args, options), wasRefused: false };
  } catch (error) {
    if (!(error instanceof Error && 'errno' in error && CANNOT_RUN.has(error.errno))) throw error;
    return { child: spawn('/bin/sh', [file, ...args], options), wasRefused: true };
  }
}

/** How many characters of an unterminated line are kept for the error message. */
const START_CHARS = 100;

/** Tracks the output since the last newline, to diagnose programs that forget to end their messages with one. */
class UnfinishedLine {
  chars = 0;
  #bytes = 0;
  #start = '';
  #beganMs = 0;

  append(text: string): void {
    const end = text.lastIndexOf('\n');
    if (end !== -1) [this.chars, this.#bytes, this.#start] = [0, 0, ''];
    const rest = text.slice(end + 1);
    if (rest !== '' && this.#bytes === 0) this.#beganMs = systemClock.nowMs();
    this.chars += rest.length;
    this.#bytes += Buffer.byteLength(rest);
    if (this.#start.length < START_CHARS) this.#start += rest.slice(0, START_CHARS - this.#start.length);
  }

  now(): Unfinished | undefined {
    if (this.#bytes === 0) return undefined;
    return { bytes: this.#bytes, text: this.#start, ageMs: systemClock.nowMs() - this.#beganMs };
  }
}

/** The node processes that are running. They are killed when the workbench exits. */
const alive = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of alive) signal(child, 'SIGKILL');
});

/** Sends a signal to the child's process group. Does nothing if the group no longer exists. */
function signal({ pid, exitCode, signalCode }: ChildProcess, name: NodeJS.Signals): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, name);
  } catch (error) {
    if (hasCode(error, 'ESRCH')) return;
    if (!hasCode(error, 'EPERM')) throw error;
    // macOS returns EPERM for a group that contains only zombies, which is harmless. It is only an error if the node
    // runs as another user, because then we cannot kill it.
    if (exitCode === null && signalCode === null && isOfAnotherUser(pid)) throw error;
  }
}

function isOfAnotherUser(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return hasCode(error, 'EPERM');
  }
}

/**
 * Describes an error from `spawn`. The program is known to exist, so ENOENT means that the interpreter in its `#!` line
 * is missing.
 */
const describeError = (error: Error): string =>
  hasCode(error, 'ENOENT') ? 'the interpreter in its #! line was not found' : error.message;

function describeEnd({ exitCode, signalCode }: ChildProcess): string {
  return signalCode === null ? `exited with status ${exitCode}` : `was ended by ${signalCode}`;
}

/** Matches the magic bytes at the start of an executable for Linux, macOS or Windows. */
const COMPILED = /^(?:\x7fELF|\xcf\xfa\xed\xfe|\xca\xfe\xba\xbe|MZ)/;

/** Returns the bytes of an executable's header that identify its file format and, for ELF, its CPU architecture. */
const targetOf = (start: Buffer): string => start.toString('latin1', 0, 4) + start.toString('latin1', 18, 20);

/**
 * Whether an executable is built for a different operating system or CPU than the running Node.js. Only Linux needs
 * this check, because `spawn` does not report there that a file was rejected. On macOS, the header proves nothing: a
 * binary can be universal, and Rosetta runs x86 programs.
 */
function isForeignOnLinux(start: Buffer): boolean {
  const own = targetOf(partOf(process.execPath, 'start'));
  return own.startsWith('\x7fELF') && targetOf(start) !== own;
}

/**
 * Returns a clause such as ", because it is built for another processor" if the start of the file shows why the program
 * could not run. Otherwise returns ''.
 */
function mistakeIn(bin: string, wasRefused: boolean): string {
  let bytes: Buffer;
  try {
    bytes = partOf(bin, 'start');
  } catch {
    // The file may have been deleted since it was started, or it may be executable but not readable.
    return '';
  }
  if (COMPILED.test(bytes.toString('latin1', 0, 4)))
    return wasRefused || isForeignOnLinux(bytes)
      ? ', because it is built for another processor or operating system'
      : '';
  const start = String(bytes);
  if (/^#!.*\r\n/.test(start)) return ', because it has Windows line endings: save it with LF line endings';
  if (start.startsWith('#!')) return '';
  return /\.(?:js|mjs|cjs|lua|php|pl|py|rb|ts)$/.test(bin)
    ? ', because it ran as a shell script: add a first line such as #!/usr/bin/env python3'
    : '';
}

/** Returns the first or the last 64 KiB of a file. */
function partOf(path: string, part: 'start' | 'end'): Buffer {
  const file = openSync(path, 'r');
  try {
    const { size } = fstatSync(file);
    const bytes = Buffer.alloc(Math.min(size, 2 ** 16));
    readSync(file, bytes, 0, bytes.length, part === 'start' ? 0 : size - bytes.length);
    return bytes;
  } finally {
    closeSync(file);
  }
}

/** Returns the last lines of a log, without colours. Deno writes those even to a file. */
const lastLinesOf = (logFile: string): string[] =>
  stripVTControlCharacters(String(partOf(logFile, 'end')))
    .trimEnd()
    .split('\n');

const quoted = (stderr: readonly string[]): string =>
  stderr.join('') === ''
    ? ', and wrote nothing to stderr'
    : `\nThe end of its stderr:\n  ${stderr.join('\n  ')}`;
