/**
 * Hosts each node as a process of its own, as Maelstrom does.
 *
 * Messages go through stdin and stdout, stderr into a file. SIGSTOP pauses and SIGKILL kills the whole process group,
 * and no node outlives this process.
 */
import { type ChildProcess, spawn, type SpawnOptions } from 'node:child_process';
import { appendFileSync, closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { devNull } from 'node:os';
import { join, resolve } from 'node:path';
import { LineWriter, readLines } from '../../common/runtime/lines.ts';
import { systemClock } from '../../common/runtime/system.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import { type Host, type HostEvents, StartError, type Unfinished } from './host.ts';
import { receiveLine, toJson } from './node-lines.ts';
import { temporaryFolder } from './files.ts';

interface ProcessHostOptions {
  /** The program, started once per node. */
  readonly bin: string;
  readonly args: readonly string[];
  /** Where the nodes start; by default in the system's temporary directory, as under Maelstrom. */
  readonly workingDirectory?: string | undefined;
  /** Where each node's stderr goes, as `<node id>.log`; undefined if it is not kept. */
  readonly logDirectory: string | undefined;
  /** Also gets every line of every node's stderr. */
  readonly onStderr?: ((nodeId: string, line: string) => void) | undefined;
  /** How long a program has been running when it gets its first message. */
  readonly firstMessageMs?: number;
  /** The environment of the program; by default, that of the workbench. */
  readonly environment?: NodeJS.ProcessEnv;
}

/** A node in a process of its own. */
export interface ProcessHost extends Host {
  /** Returns the process id, or undefined if no process has been spawned. */
  pid(): number | undefined;
  /** Writes what was delivered at once, instead of at the end of the turn. */
  flush(): void;
}

export type StartProcess = (nodeId: string, events: HostEvents) => ProcessHost;

const STDERR_LINES_SHOWN = 10;
/** How long after its exit to wait for the rest of a node's output. */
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
      // A group of its own: signals then reach the processes that the program has started, too.
      detached: true,
      // Straight into the file, unless it is also to be shown.
      stdio: ['pipe', 'pipe', onStderr === undefined ? log : 'pipe'],
    });
    closeSync(log);
    const { stdin, stdout } = child;
    if (stdin === null || stdout === null) throw new Error('stdin and stdout are pipes');
    const ended = new Promise<void>((done) => child.once('exit', () => done()));
    let killed = false;
    alive.add(child);
    child.once('exit', () => alive.delete(child));

    // A node's end is reported when it exits; a failed write to its pipe tells nothing more.
    stdin.on('error', () => {});
    child.once('error', (error) =>
      events.onEnd(`could not be started: ${describeError(error)}`, { status: undefined, stderr: [] }),
    );
    // Its last output comes before its end is reported, unless another process keeps its pipes open.
    const reportEnd = (): void => {
      if (killed) return;
      killed = true;
      const exit = { status: child.exitCode ?? undefined, stderr: lastWords(logFile) };
      events.onEnd(`${describeEnd(child)}${mistakeIn(bin, wasRefused)}${quoted(exit.stderr)}`, exit);
    };
    child.once('close', reportEnd);
    child.once('exit', () => systemClock.after(LAST_OUTPUT_MS, reportEnd));
    // A killed node can leave half a line behind.
    readLines(stdout, (line) => killed || receiveLine(line, events), ignore);
    const unfinished = new UnfinishedLine();
    stdout.on('data', (text) => unfinished.append(String(text)));
    if (child.stderr !== null) {
      const copy = (line: string): void => {
        onStderr?.(nodeId, line);
        try {
          appendFileSync(logFile, `${line}\n`);
        } catch {
          // A full disk is reported by what records the run.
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
        // A process that has left the group may still hold the other ends.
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

/** The errors of macOS for a file that it cannot run: ENOEXEC, EBADEXEC, EBADARCH and EBADMACHO. Node names only the first. */
const CANNOT_RUN = new Set<unknown>([-8, -85, -86, -88]);

/** Hands a file that the system cannot run to a shell. Linux does that by itself; on macOS, `spawn` throws. */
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

/** How much of an unfinished line is kept. */
const START_CHARS = 100;

/** Watches for output that has no line end. */
class UnfinishedLine {
  #bytes = 0;
  #start = '';
  #beganMs = 0;

  append(text: string): void {
    const end = text.lastIndexOf('\n');
    if (end !== -1) [this.#bytes, this.#start] = [0, ''];
    const rest = text.slice(end + 1);
    if (rest !== '' && this.#bytes === 0) this.#beganMs = systemClock.nowMs();
    this.#bytes += Buffer.byteLength(rest);
    if (this.#start.length < START_CHARS) this.#start += rest.slice(0, START_CHARS - this.#start.length);
  }

  now(): Unfinished | undefined {
    if (this.#bytes === 0) return undefined;
    return { bytes: this.#bytes, text: this.#start, ageMs: systemClock.nowMs() - this.#beganMs };
  }
}

/** The running nodes, which must not outlive this process. */
const alive = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of alive) signal(child, 'SIGKILL');
});

/** Signals the whole process group, which may be gone. */
function signal({ pid, exitCode, signalCode }: ChildProcess, name: NodeJS.Signals): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, name);
  } catch (error) {
    if (hasCode(error, 'ESRCH')) return;
    if (!hasCode(error, 'EPERM')) throw error;
    // macOS answers EPERM for a group of zombies. Only a node that runs as another user is an error: it would never end.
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

const hasCode = (error: unknown, code: string): boolean =>
  error instanceof Error && 'code' in error && error.code === code;

/** A program that exists and is not found is a script: the interpreter that its first line names is missing. */
const describeError = (error: Error): string =>
  hasCode(error, 'ENOENT') ? 'the interpreter that its first line names is not found' : error.message;

function describeEnd({ exitCode, signalCode }: ChildProcess): string {
  return signalCode === null ? `exited with status ${exitCode}` : `was ended by ${signalCode}`;
}

/** How compiled programs begin on Linux, macOS and Windows. */
const COMPILED = /^(?:\x7fELF|\xcf\xfa\xed\xfe|\xca\xfe\xba\xbe|MZ)/;

/** The format of a compiled program and, if that is ELF, its processor. */
const targetOf = (start: Buffer): string => start.toString('latin1', 0, 4) + start.toString('latin1', 18, 20);

/**
 * Whether a compiled program differs from Node in system or processor. Only Linux needs this, since it does not report that it
 * refused a file. On macOS the bytes prove nothing: a file can be universal, and Rosetta runs x86 programs.
 */
function isForeignOnLinux(start: Buffer): boolean {
  const own = targetOf(partOf(process.execPath, 'start'));
  return own.startsWith('\x7fELF') && targetOf(start) !== own;
}

/** Says why a program has not even begun, if its first bytes show that. */
function mistakeIn(bin: string, wasRefused: boolean): string {
  let bytes: Buffer;
  try {
    bytes = partOf(bin, 'start');
  } catch {
    // The program may have been deleted meanwhile, or may only be run.
    return '';
  }
  if (COMPILED.test(bytes.toString('latin1', 0, 4)))
    return wasRefused || isForeignOnLinux(bytes) ? ', because it is built for another processor' : '';
  const start = String(bytes);
  if (/^#!.*\r\n/.test(start)) return ', because its lines end as on Windows: save it with line feeds only';
  if (start.startsWith('#!')) return '';
  return /\.(?:js|mjs|cjs|lua|php|pl|py|rb|ts)$/.test(bin)
    ? ', because a shell ran it: its first line names no interpreter, such as #!/usr/bin/env python3'
    : '';
}

/** Returns the start or the end of a file of any size. */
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

/** How Go, JavaScript, Python, Java, PHP, Rust and Ruby name an error. */
const REASON =
  /^[\s|]*(?:(?:panic|(?:PHP )?[Ff]atal error|[\w.$]*(?:Error|Exception))\b.*:|(?:Exception in thread ".*" )?[\w.$]+(?:Error|Exception)$|thread '.*'.* panicked at|\S+:\d+:in .*\([\w:]+\)$)/;

const lastLinesOf = (logFile: string): string[] => String(partOf(logFile, 'end')).trimEnd().split('\n');

/** The last line that names an error. */
export const lastReason = (lines: readonly string[]): string | undefined =>
  lines.findLast((line) => REASON.test(line));

function lastWords(logFile: string): string[] {
  const all = lastLinesOf(logFile);
  const lines = all.slice(-STDERR_LINES_SHOWN);
  // Go and JavaScript write the reason first, and then a long trace.
  const reason = lastReason(all);
  if (reason !== undefined && !lines.includes(reason)) lines[0] = reason;
  return lines;
}

const quoted = (stderr: readonly string[]): string =>
  stderr.join('') === ''
    ? ', and wrote nothing to stderr'
    : `\nThe end of its stderr:\n  ${stderr.join('\n  ')}`;
