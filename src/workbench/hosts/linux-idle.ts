/**
 * Tells whether a process of any language has nothing to do.
 *
 * It has nothing to do if all its threads sleep in system calls that wait, and none has run between two looks. Linux
 * says so in /proc, and also until when a thread sleeps at most. Waiting for silence on stdout instead would mistake a
 * program that gets no core for one that has finished.
 */
import { closeSync, openSync, readdirSync, readlinkSync, readSync } from 'node:fs';
import { arch, platform } from 'node:os';
import { machineMs, wallClockMs } from '../../common/runtime/system.ts';

/** How a system call says how long it waits at most. */
type Wait =
  | { readonly kind: 'endless' }
  /** Milliseconds in an argument, or a time to which it points. */
  | { readonly kind: 'milliseconds' | 'timespec' | 'timeval'; readonly argument: number }
  | { readonly kind: 'futex' | 'sleep' | 'nanosleep' | 'signal' };

const endless: Wait = { kind: 'endless' };
const epoll: Wait = { kind: 'milliseconds', argument: 3 };
const futex: Wait = { kind: 'futex' };
const sleep: Wait = { kind: 'sleep' };
const timespec = (argument: number): Wait => ({ kind: 'timespec', argument });

/** The system calls that wait, by number. Any other may end at any time. */
const WAITS: Readonly<Record<string, Readonly<Record<number, Wait>>>> = {
  x64: {
    7: { kind: 'milliseconds', argument: 2 }, // poll
    23: { kind: 'timeval', argument: 4 }, // select
    34: endless, // pause
    35: { kind: 'nanosleep' },
    61: endless, // wait4
    128: { kind: 'signal' }, // rt_sigtimedwait
    130: endless, // rt_sigsuspend
    202: futex,
    230: sleep, // clock_nanosleep
    232: epoll, // epoll_wait
    247: endless, // waitid
    270: timespec(4), // pselect6
    271: timespec(2), // ppoll
    281: epoll, // epoll_pwait
    441: timespec(3), // epoll_pwait2
  },
  arm64: {
    22: epoll, // epoll_pwait
    72: timespec(4), // pselect6
    73: timespec(2), // ppoll
    95: endless, // waitid
    98: futex,
    101: { kind: 'nanosleep' },
    115: sleep, // clock_nanosleep
    133: endless, // rt_sigsuspend
    137: { kind: 'signal' }, // rt_sigtimedwait
    260: endless, // wait4
    441: timespec(3), // epoll_pwait2
  },
};
const READ = arch() === 'arm64' ? 63 : 0;
const STDIN = 0;
/** FUTEX_WAIT takes a length of time, FUTEX_WAIT_BITSET a moment, and a flag says by which clock. */
const [FUTEX_COMMAND, FUTEX_WAIT, FUTEX_WAIT_BITSET, FUTEX_CLOCK_REALTIME] = [0x7f, 0, 9, 0x100];
const [TIMER_ABSTIME, CLOCK_REALTIME, CLOCK_MONOTONIC] = [1, 0, 1];
/** Bits of the masks in `status`. */
const [SIGALRM, SIGUSR2] = [1 << 13, 1 << 11];
/** A timer that sends a signal. Ruby has one for itself, with SIGVTALRM. */
const ALARM = /^signal: (?!26\/)/m;
/** The type and the name of the note with a build id, near the start of each program of Go. */
const GO_NOTE = '\x04\0\0\0Go\0\0';
/** The threads that wake at intervals to look after a JVM. Linux cuts names at 15 characters. */
const JVM_THREAD =
  /^(?:VM Periodic Tas|VM Thread|G1 |C[12] CompilerThre|Monitor Deflati|Sweeper thread|Service Thread|Common-Cleaner)/;

/** Whether this system says what threads do.  */
export const canSeeThreads = platform() === 'linux' && arch() in WAITS;

interface Thread {
  /** How often it has run. */
  readonly runs: string;
  /** When that was seen first. */
  readonly sinceMs: number;
  /** Until when it sleeps at most, by the machine's clock; undefined if its system call does not say. */
  readonly untilMs: number | undefined;
}

/** Nobody waits for a timer that is further away. */
export const NEVER_MS = 3_600_000;
/** A thread that has not run for so long sleeps, whatever it waits for. */
const SURELY_ASLEEP_MS = 30;
/** How long a program is left alone that may have timers which nobody sees. */
export const UNSEEN_TIMER_MS = 50;

/** The threads of a process, and of those that it has started. */
export class Threads {
  readonly #pid: string;
  readonly #threads = new Map<string, Thread>();
  readonly #children = new Map<string, Threads>();
  /** Its open files, and those of them that are timers. */
  #files = '';
  #timers: readonly string[] = [];
  #isGo: boolean | undefined;

  constructor(pid: string) {
    this.#pid = pid;
  }

  /**
   * Returns until when the process sleeps at most: Infinity if only input wakes it. Undefined if it has something to do, had
   * since the last look, or has ended.
   */
  sleepsUntilMs(): number | undefined {
    let hasRun = false;
    let untilMs = Infinity;
    let living = 0;
    for (const id of entriesOf(`/proc/${this.#pid}/task`)) {
      const folder = `/proc/${this.#pid}/task/${id}`;
      const state = stateOf(folder);
      // Nobody has waited for its end yet.
      if (state === 'Z') continue;
      // `syscall` does not show yet that a thread is being woken on another core.
      if (state !== 'S') return undefined;
      living++;
      const runs = textOf(`${folder}/schedstat`).split(' ')[2] ?? '';
      const known = this.#threads.get(id);
      if (known?.runs === runs) {
        const nowMs = machineMs();
        if (known.untilMs === undefined && nowMs < known.sinceMs + SURELY_ASLEEP_MS) return undefined;
        untilMs = Math.min(untilMs, known.untilMs ?? nowMs + UNSEEN_TIMER_MS);
        continue;
      }
      if (JVM_THREAD.test(textOf(`${folder}/comm`))) continue;
      hasRun = true;
      const call = textOf(`${folder}/syscall`).split(' ').map(Number);
      this.#threads.set(id, { runs, sinceMs: machineMs(), untilMs: this.#waitsUntilMs(call) });
      for (const child of textOf(`${folder}/children`).trim().split(' ')) {
        if (child !== '' && !this.#children.has(child)) this.#children.set(child, new Threads(child));
      }
    }
    if (living === 0) return undefined;
    for (const [pid, child] of this.#children) {
      const eachMs = child.sleepsUntilMs();
      if (eachMs !== undefined) untilMs = Math.min(untilMs, eachMs);
      else if ([undefined, 'Z'].includes(stateOf(`/proc/${pid}`))) this.#children.delete(pid);
      else return undefined;
    }
    if (hasRun) return undefined;
    untilMs = Math.min(untilMs, this.#timersMs());
    const waitMs = untilMs - machineMs();
    if (waitMs <= 0) return undefined;
    return waitMs > NEVER_MS ? Infinity : untilMs;
  }

  /** How many bytes it and its children have read, from any file. */
  bytesRead(): number {
    const own = Number(/^rchar: (\d+)/.exec(textOf(`/proc/${this.#pid}/io`))?.[1] ?? 0);
    return [...this.#children.values()].reduce((sum, child) => sum + child.bytesRead(), own);
  }

  /** Until when a system call waits at most; undefined if it does not wait, or not for something that we know. */
  #waitsUntilMs([call = -1, ...values]: readonly number[]): number | undefined {
    if (call === READ && values[0] === STDIN) return Infinity;
    const wait = WAITS[arch()]?.[call];
    const [first, second = 0, third, fourth] = values;
    switch (wait?.kind) {
      case 'endless':
        return Infinity;
      case 'milliseconds': {
        // Without an end, it is −1, which has 32 bits or 64.
        const waitMs = values[wait.argument] ?? 0;
        return waitMs >= 2 ** 31 ? Infinity : machineMs() + waitMs;
      }
      case 'timespec':
        return machineMs() + this.#timeMs(values[wait.argument]);
      case 'timeval':
        return machineMs() + this.#timeMs(values[wait.argument], 1e3);
      case 'sleep':
        if (second !== TIMER_ABSTIME) return machineMs() + this.#timeMs(third);
        if (first === CLOCK_REALTIME) return fromWallClock(this.#timeMs(third));
        return first === CLOCK_MONOTONIC ? this.#timeMs(third) : undefined;
      case 'signal': {
        const awaited = this.#bytesAt(first, 4)?.readInt32LE() ?? 0;
        return (awaited & SIGALRM) === 0 ? machineMs() + this.#timeMs(third) : undefined;
      }
      case 'nanosleep':
        // Go's monitor thread does so until all others sleep.
        return this.#isFromGo() ? undefined : machineMs() + this.#timeMs(first);
      case 'futex': {
        const command = second & FUTEX_COMMAND;
        const timeMs = this.#timeMs(fourth);
        // Go waits for a length of time for purposes of its own: its programs' timers are in epoll.
        if (command === FUTEX_WAIT) return this.#isFromGo() ? Infinity : machineMs() + timeMs;
        if (command !== FUTEX_WAIT_BITSET) return undefined;
        return (second & FUTEX_CLOCK_REALTIME) === 0 ? timeMs : fromWallClock(timeMs);
      }
      case undefined:
        return undefined;
    }
  }

  /** The time that a pointer in the process's memory leads to; Infinity if it leads nowhere. */
  #timeMs(pointer = 0, fractionsPerMs = 1e6): number {
    const time = this.#bytesAt(pointer, 16);
    if (time === undefined) return Infinity;
    return Number(time.readBigInt64LE(0)) * 1000 + Number(time.readBigInt64LE(8)) / fractionsPerMs;
  }

  #bytesAt(pointer: number | undefined, length: number): Buffer | undefined {
    if (!pointer) return undefined;
    const bytes = Buffer.alloc(length);
    return readInto(bytes, `/proc/${this.#pid}/mem`, pointer) === length ? bytes : undefined;
  }

  /** When the next timer goes off that no system call shows. */
  #timersMs(): number {
    const folder = `/proc/${this.#pid}`;
    const files = entriesOf(`${folder}/fd`);
    if (files.join() !== this.#files) {
      this.#files = files.join();
      this.#timers = files.filter((file) => linkOf(`${folder}/fd/${file}`) === 'anon_inode:[timerfd]');
    }
    const leftMs = this.#timers.map((file) => {
      const [, s = 0, ns = 0] = /it_value: \((\d+), (\d+)\)/.exec(textOf(`${folder}/fdinfo/${file}`)) ?? [];
      return Number(s) * 1000 + Number(ns) / 1e6 || Infinity;
    });
    const nextMs = machineMs() + Math.min(...leftMs);
    return this.#hasAlarm() ? Math.min(nextMs, machineMs() + UNSEEN_TIMER_MS) : nextMs;
  }

  /** Whether a signal may wake it: Linux does not say when. */
  #hasAlarm(): boolean {
    const folder = `/proc/${this.#pid}`;
    if (ALARM.test(textOf(`${folder}/timers`))) return true;
    // A program blocks a signal to read it from a signalfd.
    const masks = [...textOf(`${folder}/status`).matchAll(/^Sig(?:Cgt|Blk):\s*\w*(\w{4})$/gm)];
    // Go and Ruby catch both, and use neither for timers.
    return masks.some(([, mask]) => (Number(`0x${mask}`) & (SIGALRM | SIGUSR2)) === SIGALRM);
  }

  #isFromGo(): boolean {
    return (this.#isGo ??= startOf(`/proc/${this.#pid}/exe`).includes(GO_NOTE));
  }
}

/** How long a process has waited for a core, by the thread that has waited most; 0 on a system that does not say. */
export function waitedForCoreMs(pid: string): number {
  const waitedNs = (id: string): number =>
    Number(textOf(`/proc/${pid}/task/${id}/schedstat`).split(' ')[1] ?? 0);
  return Math.max(0, ...entriesOf(`/proc/${pid}/task`).map(waitedNs)) / 1e6;
}

const fromWallClock = (timeMs: number): number => timeMs - wallClockMs() + machineMs();

function stateOf(folder: string): string | undefined {
  const text = textOf(`${folder}/stat`);
  return text[text.lastIndexOf(')') + 2];
}

const buffer = Buffer.alloc(4096);
const textOf = (path: string): string => buffer.toString('latin1', 0, readInto(buffer, path, null));
const startOf = (path: string): string => {
  const start = Buffer.alloc(2 ** 16);
  return start.toString('latin1', 0, readInto(start, path, null));
};

function linkOf(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return '';
  }
}

/** Returns how many bytes were read: none of a process that has ended. */
function readInto(bytes: Buffer, path: string, position: number | null): number {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    return readSync(file, bytes, 0, bytes.length, position);
  } catch {
    return 0;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

function entriesOf(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch {
    return [];
  }
}
