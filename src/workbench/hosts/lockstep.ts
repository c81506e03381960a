/**
 * Runs programs in step with virtual time.
 *
 * A message goes to one process, and all others wait until that process sleeps. Only when nobody has anything to do does
 * time move on. So a run repeats message for message, whatever else the machine does. Timers of a program take real
 * time, and then become events of virtual time.
 */
import assert from 'node:assert';
import type { Message } from '../../common/message.ts';
import { type Clock, pause, type Timer } from '../../common/runtime/clock.ts';
import { afterThisTurn, machineMs, systemClock } from '../../common/runtime/system.ts';
import { isClient } from '../../common/sim/network.ts';
import { isService } from './addresses.ts';
import {
  FULL_SETTLE_MS,
  type Host,
  type HostEvents,
  type Hosting,
  type OnWait,
  OUT_OF_REACH_MS,
  type StartHost,
  type Unfinished,
} from './host.ts';
import { Threads, UNSEEN_TIMER_MS } from './linux-idle.ts';
import { toJson } from './node-lines.ts';
import type { QueuedProcess, StartQueued } from './start-queue.ts';

/** A program that always has something to do, so that lockstep cannot run it. */
export class NeverIdle extends Error {}

/** How long a program may take for one message. */
const STEP_TIMEOUT_MS = 10_000;
/** Two looks at the same timer differ by this much at most. */
const TOLERANCE_MS = 10;
/** Longer time-outs hardly ever go off early. */
const SHORT_MS = 200;
/** Others may use the machine during waits from this length on. */
const LONG_MS = 20;
/** After so many timers that made it write nothing, a program that polls is left alone for longer. */
const MAX_POLLS = 20;
/** How long a program may seem to sleep before its first output. */
export const START_MS = 5000;
/** The same if it waits for input only. */
const IDLE_START_MS = 500;
/** How often to look before the program gets the core. */
const LOOKS = 30;
/** The time between looks at a program that starts, which needs the core. Its first output ends the wait. */
const START_LOOK_MS = 50;

/** Lets a process do something. Resolves with a function that passes its output on. */
type Task = () => Promise<void | (() => void)>;

/** Lets the processes of a run take turns. */
export class Lockstep implements Hosting {
  shortestTimerMs = Infinity;
  intervalMs = 0;
  timeoutFiredEarly = false;
  /** Whether clients have begun to ask. */
  isAsked = false;
  readonly clock: Clock;
  readonly onWait: OnWait;
  readonly budgetMs: number;
  /** Starts and ends go first: they take real time, in which timers of other programs run. */
  readonly urgent: Task[] = [];
  readonly waiting: Task[] = [];
  /** The next timer of each program that has one, with its length. */
  readonly timers = new Map<Timer, number>();
  readonly startHost: StartHost;

  constructor(clock: Clock, startProcess: StartQueued, onWait: OnWait = () => {}, budgetMs = Infinity) {
    this.budgetMs = budgetMs;
    this.clock = clock;
    this.onWait = onWait;
    this.startHost = (nodeId, events) => new SteppedProcess(this, startProcess, nodeId, events);
  }

  /** Whether a program does something by itself when enough time has passed. */
  get hasTimers(): boolean {
    return [...this.timers.values()].some((ms) => ms <= OUT_OF_REACH_MS);
  }

  get pendingMs(): number {
    return Math.max(0, ...[...this.timers.values()].filter((ms) => ms < FULL_SETTLE_MS));
  }

  beginRequest(): void {
    this.isAsked = true;
  }

  /** Lets one process do what is due. Resolves with whether there was anything. */
  readonly takeTurn = async (): Promise<boolean> => {
    const tasks = this.urgent.length > 0 ? this.urgent.splice(0) : this.waiting.splice(0, 1);
    const nowMs = this.clock.nowMs();
    // Output is passed on in the order of the tasks, whichever process was quicker.
    for (const report of await Promise.all(tasks.map((task) => task()))) report?.();
    assert(this.clock.nowMs() === nowMs, 'virtual time stands still during a turn');
    return tasks.length > 0;
  };
}

/** Guesses a timer's full length from the time that is left. Node.js can wait a little longer than it was asked to. */
function roundedUp(leftMs: number): number {
  const leastMs = 0.99 * leftMs;
  const step = leastMs <= 10 ? 1 : 10 ** Math.floor(Math.log10(leastMs)) / 2;
  return Math.max(1, Math.ceil(leastMs / step) * step);
}

/** One process that runs until it sleeps, each time that it has something to do. Its output is kept until then. */
class SteppedProcess implements Host {
  readonly #turns: Lockstep;
  readonly #host: QueuedProcess;
  /** Undefined while the process waits in the start queue. */
  #threads: Threads | undefined;
  readonly #events: HostEvents;
  #output: Output[] = [];
  /** Output of a timer that fired in real time before it was due in virtual time. */
  #early: Output[] = [];
  /** Whether it is taking its turn. */
  #isRunning = false;
  #hasStarted = false;
  #isPaused = false;
  #isKilled = false;
  #hasInput = false;
  /** How much it had read before its last input. */
  #bytesRead = 0;
  #hasEnded = false;
  #firstOutputMs = 0;
  #lastOutputMs = 0;
  /** How long it has kept the run waiting since its start. */
  #busyMs = 0;
  /** Its next timer, by the machine's clock and by the virtual one. */
  #next = { dueMs: Infinity, virtualMs: Infinity, delayMs: Infinity, isTimeout: false };
  #timer: Timer | undefined;
  /** Ends the wait for its timer, or for its start. */
  #endWait: () => void = () => {};
  /** How many of its timers in a row made it write nothing. */
  #polls = 0;
  /** When all its lines were complete for the last time. */
  #completeMs = 0;

  constructor(turns: Lockstep, startProcess: StartQueued, nodeId: string, events: HostEvents) {
    this.#turns = turns;
    this.#events = events;
    this.#host = startProcess(nodeId, {
      onMessage: (message) => this.#take({ message }),
      onGarbage: (text) => this.#take({ report: () => events.onGarbage(text) }),
      onIgnored: (text) => this.#take({ report: () => events.onIgnored(text) }),
      onEnd: (text, exit) => {
        this.#hasEnded = true;
        this.#take({ report: () => events.onEnd(text, exit) });
      },
    });
    this.#host.whenSpawned(() => {
      this.#threads = new Threads(String(this.#host.pid()));
      this.#endWait();
    });
    turns.urgent.push(() => this.#run());
  }

  deliver(message: Message): void {
    const write = (): void => {
      this.#hasInput = true;
      this.#bytesRead = this.#threads?.bytesRead() ?? 0;
      this.#host.deliver(message);
      this.#host.flush();
    };
    // The process finds init when it starts, before a timer of its own can go off.
    if (!this.#hasStarted) return write();
    this.#turns.waiting.push(() => {
      const { dueMs, virtualMs, isTimeout } = this.#next;
      if (isTimeout && dueMs <= machineMs() && this.#turns.clock.nowMs() < virtualMs)
        this.#turns.timeoutFiredEarly = true;
      write();
      return this.#run();
    });
  }

  kill(): Promise<void> {
    this.#forgetTimer();
    this.#endWait();
    this.#isPaused = true;
    this.#isKilled = true;
    return new Promise((resolve) =>
      this.#turns.urgent.push(() => {
        this.#hasEnded = true;
        return this.#host.kill().then(resolve);
      }),
    );
  }

  pause(): void {
    this.#isPaused = true;
    this.#host.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#host.resume();
    this.#turns.waiting.push(() => this.#run());
  }

  unfinished(): Unfinished | undefined {
    const line = this.#host.unfinished?.();
    return line && { ...line, ageMs: this.#turns.clock.nowMs() - this.#completeMs };
  }

  lastError(): string | undefined {
    return this.#host.lastError?.();
  }

  hasUnread(): boolean {
    return this.#hasInput && !this.#hasEnded && this.#threads?.bytesRead() === this.#bytesRead;
  }

  /** Lets it run until it sleeps; if its timer is due at `timerMs`, until after that. Its next timer becomes an event. */
  async #run(timerMs?: number): Promise<void | (() => void)> {
    this.#hasStarted = true;
    if (this.#isPaused) return undefined;
    const { clock, onWait } = this.#turns;
    assert(!this.#isRunning, 'a process takes one turn at a time');
    this.#isRunning = true;
    if (this.#threads === undefined) await new Promise<void>((resolve) => (this.#endWait = resolve));
    const leftMs = (timerMs ?? 0) - machineMs();
    if (leftMs > 0) {
      if (leftMs >= LONG_MS) onWait(true);
      await this.#wait(leftMs);
      onWait(false);
    }
    const wakesMs = await this.#untilItSleeps();
    this.#isRunning = false;
    if (!this.#isKilled) this.#host.releaseSlot();
    if (this.#host.unfinished?.() === undefined) this.#completeMs = clock.nowMs();
    this.#forgetTimer();
    this.#setTimer(wakesMs, timerMs !== undefined);
    return () => {
      const hasWritten = this.#report(timerMs !== undefined);
      this.#polls = timerMs === undefined || hasWritten ? 0 : this.#polls + 1;
    };
  }

  #wait(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = systemClock.after(ms, resolve);
      this.#endWait = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  /**
   * Turns the process's next wake-up, at `dueMs` on the machine's clock, into an event of the virtual clock. A timer that is
   * known keeps its virtual time, however much real time has passed; so does one whose early output is still held back.
   */
  #setTimer(dueMs: number, hasFired: boolean): void {
    const { clock, waiting, timers } = this.#turns;
    assert(this.#timer === undefined, 'a process has one timer on the virtual clock');
    const holdsOutput = this.#early.length > 0 && !hasFired;
    if (dueMs === Infinity && !holdsOutput) return;
    const nowMs = clock.nowMs();
    const isKnown = holdsOutput || Math.abs(dueMs - this.#next.dueMs) <= TOLERANCE_MS;
    if (hasFired || !isKnown || this.#next.virtualMs < nowMs) {
      const leastMs = this.#polls > MAX_POLLS ? UNSEEN_TIMER_MS : 0;
      const delayMs = Math.max(roundedUp(dueMs - machineMs()), leastMs);
      this.#next = {
        dueMs: Math.max(dueMs, machineMs() + delayMs),
        virtualMs: nowMs + delayMs,
        delayMs,
        isTimeout: delayMs <= SHORT_MS && this.#output.some(isRequest),
      };
      this.#turns.shortestTimerMs = Math.min(this.#turns.shortestTimerMs, delayMs);
      if ((hasFired || !this.#turns.isAsked) && delayMs <= FULL_SETTLE_MS)
        this.#turns.intervalMs = Math.max(this.#turns.intervalMs, delayMs);
    }
    const { dueMs: wakesMs, virtualMs } = this.#next;
    this.#timer = clock.after(virtualMs - nowMs, () => waiting.push(() => this.#run(wakesMs)));
    timers.set(this.#timer, this.#next.delayMs);
  }

  #forgetTimer(): void {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#turns.timers.delete(this.#timer);
    this.#timer = undefined;
  }

  /** Passes on what it has written, and returns whether that was anything. */
  #report(withEarly: boolean): boolean {
    const output = withEarly ? [...this.#early.splice(0), ...this.#output.splice(0)] : this.#output.splice(0);
    const messages = output.flatMap((each) => ('message' in each ? [each.message] : []));
    for (const message of inStableOrder(messages)) this.#events.onMessage(message);
    for (const each of output) if ('report' in each) each.report();
    return output.length > 0;
  }

  #take(output: Output): void {
    if (this.#isRunning || this.#timer === undefined) this.#output.push(output);
    else this.#early.push(output);
    if (this.#lastOutputMs === 0) this.#endWait();
    this.#lastOutputMs = machineMs();
    this.#firstOutputMs ||= this.#lastOutputMs;
  }

  async #untilItSleeps(): Promise<number> {
    const startedMs = machineMs();
    let lookedMs = startedMs;
    for (let looks = 1; !this.#hasEnded && !this.#isKilled;) {
      const untilMs = this.#threads?.sleepsUntilMs();
      if (this.#lastOutputMs > 0) this.#busyMs += machineMs() - Math.max(lookedMs, this.#firstOutputMs);
      lookedMs = machineMs();
      // A program that starts another one sleeps on the way to its answer to init.
      const startMs = untilMs === Infinity ? IDLE_START_MS : START_MS;
      const isSilent = this.#lastOutputMs === 0 && this.#host.unfinished?.() === undefined;
      const isStarting = isSilent && machineMs() - startedMs < startMs;
      if (untilMs !== undefined && !isStarting) {
        // Its output is in the pipe, and read within three turns.
        for (let turn = 0; turn < 3; turn++) await nextTurn();
        return untilMs;
      }
      if (machineMs() - startedMs > STEP_TIMEOUT_MS || this.#busyMs > this.#turns.budgetMs)
        throw new NeverIdle();
      if (isStarting) await this.#wait(START_LOOK_MS);
      else await (looks++ < LOOKS ? nextTurn() : pause(systemClock, 1));
    }
    return Infinity;
  }
}

type Output = { readonly message: Message } | { readonly report: () => void };

/** Whether a program may wait for an answer to this. */
const isRequest = (output: Output): boolean =>
  'message' in output && !isClient(output.message.dest) && output.message.body['msg_id'] !== undefined;

/**
 * Threads, and languages whose maps have no order, write the same messages in another order each time. Messages of one turn are
 * sorted by receiver, and requests of one kind to a store by key. The order of all others has a meaning, and stays. A message without
 * src is older than init.
 */
function inStableOrder(messages: readonly Message[]): readonly Message[] {
  const last = new Map<string, { readonly type: unknown; readonly place: number }>();
  const placed = messages.map((message, at) => {
    const { dest, body } = message;
    const before = last.get(dest);
    const isAlike = isService(dest) && before?.type === body['type'];
    const place = isAlike ? (before?.place ?? at) : at;
    last.set(dest, { type: body['type'], place });
    return { message, dest, place, key: isService(dest) ? toJson(body['key'] ?? null) : '' };
  });
  return placed
    .toSorted(
      (a, b) =>
        compare(a.message.src, b.message.src) ||
        compare(a.dest, b.dest) ||
        a.place - b.place ||
        compare(a.key, b.key),
    )
    .map(({ message }) => message);
}

const compare = (a: string, b: string): number => (a < b ? -1 : Number(a > b));

const nextTurn = (): Promise<void> => new Promise((resolve) => afterThisTurn(resolve));
