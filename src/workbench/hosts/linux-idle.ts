/**
 * Uses Linux's /proc to detect whether a process is idle and when its next timer fires, in any programming language.
 *
 * A process is idle if all its threads are blocked in system calls that wait, and none of them has run between two
 * consecutive checks. The timeout argument of each such call shows when the thread will wake up at the latest. Waiting
 * for silence on stdout would be simpler, but it would mistake a process that is waiting for a CPU core for one that
 * has finished its work.
 */
import { closeSync, openSync, readdirSync, readlinkSync, readSync } from 'node:fs';
import { arch, platform } from 'node:os';
import { machineMs, wallClockMs } from '../../common/runtime/system.ts';

/** Where to find the timeout of a blocking system call. */
type Wait =
  | { readonly kind: 'endless' }
  /** The argument at this index is the timeout in milliseconds, or a pointer to a `timespec` or `timeval`. */
  | { readonly kind: 'milliseconds' | 'timespec' | 'timeval'; readonly argument: number }
  | { readonly kind: 'futex' | 'sleep' | 'nanosleep' | 'signal' };

const endless: Wait = { kind: 'endless' };
const epoll: Wait = { kind: 'milliseconds', argument: 3 };
const futex: Wait = { kind: 'futex' };
const sleep: Wait = { kind: 'sleep' };
const timespec = (argument: number): Wait => ({ kind: 'timespec', argument });

/**
 * The blocking system calls that we understand, by CPU architecture and call number. A thread in any other call may
 * wake up at any time.
 */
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
/**
 * Parts of the futex `op` argument. FUTEX_WAIT has a relative timeout. FUTEX_WAIT_BITSET has an absolute one, on the
 * wall clock if FUTEX_CLOCK_REALTIME is set and on the monotonic clock otherwise.
 */
const [FUTEX_COMMAND, FUTEX_WAIT, FUTEX_WAIT_BITSET, FUTEX_CLOCK_REALTIME] = [0x7f, 0, 9, 0x100];
const [TIMER_ABSTIME, CLOCK_REALTIME, CLOCK_MONOTONIC] = [1, 0, 1];
/** The bits for these signals in the signal masks in /proc/PID/status. */
const [SIGALRM, SIGUSR2] = [1 << 13, 1 << 11];
/** Matches a POSIX timer in /proc/PID/timers. Signal 26 (SIGVTALRM) is excluded, because Ruby's runtime uses it. */
const ALARM = /^signal: (?!26\/)/m;
/** The type and name of the ELF note that holds Go's build id. It appears near the start of every Go executable. */
const GO_NOTE = '\x04\0\0\0Go\0\0';
/**
 * Matches the JVM's housekeeping threads, whose periodic wake-ups are not timers of the program. Linux truncates thread
 * names to 15 characters.
 */
const JVM_THREAD =
  /^(?:VM Periodic Tas|VM Thread|G1 |C[12] CompilerThre|Monitor Deflati|Sweeper thread|Service Thread|Common-Cleaner)/;

/** Whether this system has a /proc that shows what threads are doing, on a CPU whose system calls we know. */
export const canSeeThreads = platform() === 'linux' && arch() in WAITS;

interface Thread {
  /** How many times the thread has been scheduled. A change means that it has run since the previous check. */
  readonly runs: string;
  /** When this value of `runs` was first seen. */
  readonly sinceMs: number;
  /**
   * When the thread wakes up at the latest, on the machine's clock. Undefined if its system call does not show that.
   */
  readonly untilMs: number | undefined;
}

/** A timer that is further away than this is treated as if it did not exist. */
export const NEVER_MS = 3_600_000;
/** A thread in an unknown system call counts as asleep once it has not run for this long. */
const SURELY_ASLEEP_MS = 30;
/** If a program may have a timer that /proc does not show, we assume that the timer fires after this long. */
export const UNSEEN_TIMER_MS = 50;

/** Observes the threads of a process and of all its descendants. */
export class Threads {
  readonly #pid: string;
  readonly #threads = new Map<string, Thread>();
  readonly #children = new Map<string, Threads>();
  /** The process's open file descriptors at the previous check. `#timers` lists those that are timerfds. */
  #files = '';
  #timers: readonly string[] = [];
  #isGo: boolean | undefined;

  constructor(pid: string) {
    this.#pid = pid;
  }

  /**
   * Returns the time at which the process wakes up at the latest, or Infinity if only input can wake it. Returns
   * undefined if it is busy, has run since the previous call, or has exited. It therefore takes two calls to see that a
   * process is idle.
   */
  sleepsUntilMs(): number | undefined {
    let hasRun = false;
    let untilMs = Infinity;
    let living = 0;
    for (const id of entriesOf(`/proc/${this.#pid}/task`)) {
      const folder = `/proc/${this.#pid}/task/${id}`;
      const state = stateOf(folder);
      // A zombie has exited and has not been reaped yet.
      if (state === 'Z') continue;
      // Check the state first, because the `syscall` file still shows the old call while a thread is being woken.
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
      else {
        // The end of a child wakes its parent, which may not have happened yet when the parent was checked above.
        if (hasEnded(pid)) this.#children.delete(pid);
        return undefined;
      }
    }
    if (hasRun) return undefined;
    untilMs = Math.min(untilMs, this.#timersMs());
    const waitMs = untilMs - machineMs();
    if (waitMs <= 0) return undefined;
    return waitMs > NEVER_MS ? Infinity : untilMs;
  }

  /** Whether the process had a running child process at the latest check. */
  get hasChildren(): boolean {
    return this.#children.size > 0;
  }

  /** Returns how many bytes the process and its descendants have read, from any file. */
  bytesRead(): number {
    const own = Number(/^rchar: (\d+)/.exec(textOf(`/proc/${this.#pid}/io`))?.[1] ?? 0);
    return [...this.#children.values()].reduce((sum, child) => sum + child.bytesRead(), own);
  }

  /**
   * Returns when a system call times out, given its number and arguments from /proc. Returns Infinity if it has no
   * timeout, and undefined if it is not a blocking call that we understand.
   */
  #waitsUntilMs([call = -1, ...values]: readonly number[]): number | undefined {
    if (call === READ && values[0] === STDIN) return Infinity;
    const wait = WAITS[arch()]?.[call];
    const [first, second = 0, third, fourth] = values;
    switch (wait?.kind) {
      case 'endless':
        return Infinity;
      case 'milliseconds': {
        // "No timeout" is −1, which /proc prints as a large unsigned number of 32 or 64 bits.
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
        // Go's monitor thread calls nanosleep in a loop while any other thread is busy, so this is not a timer.
        return this.#isFromGo() ? undefined : machineMs() + this.#timeMs(first);
      case 'futex': {
        const command = second & FUTEX_COMMAND;
        const timeMs = this.#timeMs(fourth);
        // Go's runtime uses futex timeouts for its own housekeeping. The timers of a Go program show up in epoll.
        if (command === FUTEX_WAIT) return this.#isFromGo() ? Infinity : machineMs() + timeMs;
        if (command !== FUTEX_WAIT_BITSET) return undefined;
        return (second & FUTEX_CLOCK_REALTIME) === 0 ? timeMs : fromWallClock(timeMs);
      }
      case undefined:
        return undefined;
    }
  }

  /**
   * Reads a `timespec` or `timeval` from the process's memory, in ms. Returns Infinity for a null or unreadable
   * pointer.
   */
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

  /**
   * Returns when the next timerfd or alarm signal may fire. These timers do not appear in a system call's arguments.
   */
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

  /** Whether the process may be woken by an alarm signal. Linux does not show when that would happen. */
  #hasAlarm(): boolean {
    const folder = `/proc/${this.#pid}`;
    if (ALARM.test(textOf(`${folder}/timers`))) return true;
    // Blocked signals count as well as caught ones, because a program blocks a signal to read it from a signalfd.
    const masks = [...textOf(`${folder}/status`).matchAll(/^Sig(?:Cgt|Blk):\s*\w*(\w{4})$/gm)];
    // Go and Ruby install handlers for both SIGALRM and SIGUSR2 without using them, so that combination is no timer.
    return masks.some(([, mask]) => (Number(`0x${mask}`) & (SIGALRM | SIGUSR2)) === SIGALRM);
  }

  #isFromGo(): boolean {
    return (this.#isGo ??= startOf(`/proc/${this.#pid}/exe`).includes(GO_NOTE));
  }
}

/** Returns the longest time that any thread of a process has spent waiting for a CPU core, or 0 without /proc. */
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

/** Whether all threads of a process have exited. Its main thread can be a zombie well before the others are. */
const hasEnded = (pid: string): boolean =>
  entriesOf(`/proc/${pid}/task`).every((id) => [undefined, 'Z'].includes(stateOf(`/proc/${pid}/task/${id}`)));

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

/**
 * Reads from a file in /proc and returns the number of bytes read. Returns 0 on any error, such as an exited process.
 */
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
