/**
 * The nemesis, which is Jepsen's term for the fault injector. It turns each enabled fault on and off at random times.
 *
 * Each fault has its own stream of random numbers, so enabling another fault does not change the times of the others.
 */
import type { Message } from '../message.ts';
import type { Clock } from '../runtime/clock.ts';
import type { ActiveFault, FaultKind, FaultTable, OwnPorts, Targets } from './faults/fault.ts';
import { ProcessClock } from './process-clock.ts';
import type { Streams } from './random.ts';

export interface NemesisOptions<Reach extends Targets> {
  readonly kinds: FaultTable<Reach>;
  /** The names of the enabled faults. */
  readonly faults: ReadonlySet<string>;
  /** The mean time until a fault begins, and until it ends again. */
  readonly intervalMs: number;
  /** Whether all faults begin when the nemesis starts, as in Maelstrom; otherwise each begins at a random time. */
  readonly beginsAtOnce: boolean;
  readonly targets: Reach;
  readonly clock: Clock;
  readonly streams: Streams;
}

export class Nemesis<Reach extends Targets> {
  readonly active: ActiveFaults;
  readonly #options: NemesisOptions<Reach>;
  /** The clock for scheduled faults. `heal` cancels all of its timers. */
  readonly #clock: ProcessClock;

  constructor(options: NemesisOptions<Reach>) {
    this.#options = options;
    this.active = new ActiveFaults(options.clock, options.streams);
    this.#clock = new ProcessClock(options.clock);
  }

  start(): void {
    const { kinds, faults } = this.#options;
    for (const [name, kind] of Object.entries(kinds)) if (faults.has(name)) this.#schedule(name, kind);
  }

  /** Ends all active faults, and starts no more. */
  heal(): void {
    this.#clock.end();
    this.active.endAll();
  }

  #schedule(name: string, kind: FaultKind<Reach>): void {
    const { targets, intervalMs, beginsAtOnce, streams } = this.#options;
    const random = streams(`nemesis ${name}`);
    let current: ActiveFault | undefined;
    const change = (): void => {
      if (current === undefined) {
        current = this.active.begin(name, (own) => kind.begin({ ...targets, ...own }));
      } else {
        this.active.end(current);
        current = undefined;
      }
      changeLater();
    };
    const changeLater = (): void => void this.#clock.after(random.next() * 2 * intervalMs, change);
    if (beginsAtOnce) change();
    else changeLater();
  }
}

/** When a fault was active, in ms on the run's clock. */
export interface FaultInterval {
  /** The name of the kind of fault, such as `partition`. */
  readonly fault: string;
  /** A description for reports, such as `halves: n0 n2 | n1`. */
  readonly description: string;
  readonly fromMs: number;
  toMs: number;
}

/** Applies the active faults to messages, and records all faults of a run. */
export class ActiveFaults {
  /** All faults so far; `toMs` is Infinity while a fault is active. */
  readonly intervals: FaultInterval[] = [];
  readonly #clock: Clock;
  readonly #streams: Streams;
  readonly #active = new Map<
    ActiveFault,
    { readonly interval: FaultInterval; readonly clock: ProcessClock }
  >();

  constructor(clock: Clock, streams: Streams) {
    this.#clock = clock;
    this.#streams = streams;
  }

  /** The descriptions of all active faults, joined into one line for display. */
  get description(): string {
    return [...this.#active.keys()].map(({ description }) => description).join('; ');
  }

  begin(kind: string, begin: (own: OwnPorts) => ActiveFault): ActiveFault {
    const earlier = this.intervals.filter(({ fault }) => fault === kind).length;
    const clock = new ProcessClock(this.#clock);
    const fault = begin({ random: this.#streams(`${kind} ${earlier}`), clock });
    const { description } = fault;
    const interval = { fault: kind, description, fromMs: this.#clock.nowMs(), toMs: Infinity };
    this.intervals.push(interval);
    this.#active.set(fault, { interval, clock });
    return fault;
  }

  /** Ends a fault. Does nothing if it has ended already. */
  end(fault: ActiveFault): void {
    const active = this.#active.get(fault);
    if (active === undefined) return;
    this.#active.delete(fault);
    active.interval.toMs = this.#clock.nowMs();
    active.clock.end();
    fault.end?.();
  }

  endAll(): void {
    for (const fault of this.#active.keys()) this.end(fault);
  }

  /** Whether a message that arrives now is lost. */
  isBlocked(src: string, dest: string): boolean {
    for (const fault of this.#active.keys()) if (fault.isBlocked?.(src, dest)) return true;
    return false;
  }

  /**
   * Returns one latency for each copy of the message that will arrive: `[latencyMs]` without faults, and `[]` if it is
   * lost.
   */
  copiesMs(latencyMs: number, message: Message): readonly number[] {
    let copiesMs: readonly number[] = [latencyMs];
    for (const fault of this.#active.keys()) {
      if (fault.reroute !== undefined) copiesMs = fault.reroute(copiesMs, message);
    }
    return copiesMs;
  }
}
