/**
 * The adversary, which schedules the faults for `--nemesis all`.
 *
 * If all faults ran independently, they would soon hit every node at once. Few operations would complete, and few bugs
 * would show. So the adversary works in phases, with a healthy gap between them. Each phase enables only some faults,
 * because some bugs show only while another fault is absent (swarm testing: Groce et al., ISSTA 2012).
 *
 * Within a phase, faults hit the same few nodes, called the victims, while the other nodes keep working. Only
 * occasionally does a fault briefly hit all nodes. Most phases also delay some messages (faults/late.ts). About half of
 * the faults start just when a victim sends a certain kind of message (see `Triggers`).
 */
import type { Message } from '../message.ts';
import type { Random } from '../runtime/random.ts';
import type { ActiveFault, FaultKind, NodeControl, NodesTargets } from './faults/fault.ts';
import { isService } from './faults/isolate-store.ts';
import { lateCopies, lateSometimes, slow, slowSome } from './faults/late.ts';
import { ActiveFaults, type NemesisOptions } from './nemesis.ts';
import { isClient } from './network.ts';
import { ProcessClock } from './process-clock.ts';
import { pick, shuffled } from './random.ts';

/** The mean duration of a phase, as a multiple of the nemesis interval. */
const PHASE_INTERVALS = 4;
/**
 * The mean time that a killed node stays down, as a multiple of the nemesis interval. It is short, because the node's
 * clients can test nothing meanwhile.
 */
const DEAD_INTERVALS = 0.15;
/**
 * The number of initial phases in which no node is killed. A kill leaves adds with an unknown outcome, which widen the
 * range of acceptable sums and so could hide double counting.
 */
const PHASES_WITHOUT_DEATH = 2;
/** The maximum duration of a fault that hits all nodes at once, as a multiple of the nemesis interval. */
const MOMENT_INTERVALS = 0.2;
/**
 * In a cluster of one node, the maximum time between two faults of the same kind, as a multiple of the nemesis
 * interval.
 */
const SELDOM_INTERVALS = 8;
const SHARE_OF_MOMENTS = 0.1;
const SHARE_OF_SLOW_PHASES = 0.9;
/**
 * The probability that a phase kills nodes. It is higher than the 0.5 of other faults, to make up for the first phases,
 * which never do.
 */
const SHARE_OF_DEADLY_PHASES = 0.75;
const SHARE_OF_RELAPSES = 0.75;

/** The adversary's own variants of some faults, by name. They use shorter delays than the standard faults. */
const ownFaults: Readonly<Record<string, FaultKind['begin']>> = {
  duplicate: lateCopies,
  delay: lateSometimes,
};

export type AdversaryOptions = Omit<NemesisOptions<NodesTargets>, 'faults' | 'beginsAtOnce'>;

/** The part of a run between two healthy gaps. */
interface Phase {
  /** A clock whose timers are all cancelled when the phase ends. */
  readonly clock: ProcessClock;
  readonly victims: readonly string[];
  /** Whether the cluster has only one node. Faults are then rare and short, because no other node can keep working. */
  readonly isSingleNode: boolean;
  /**
   * Nodes that were chosen to be killed a second time, just after a restart. They are then left alive for the rest of
   * the phase, so that any damage can show.
   */
  readonly relapsed: Set<string>;
}

interface Kind {
  readonly name: string;
  readonly begin: FaultKind<NodesTargets>['begin'];
  /** The random stream for the times and victims of this kind of fault. Nothing else uses it. */
  readonly random: Random;
}

export class Adversary {
  readonly active: ActiveFaults;
  readonly #options: AdversaryOptions;
  readonly #kinds: readonly Kind[];
  /** The random stream for the duration and the victims of each phase. Each kind of fault has a separate stream. */
  readonly #random: Random;
  readonly #triggers = new Triggers();
  /** The nodes that were killed and have not answered init since. */
  readonly #down = new Set<string>();
  #phase: Phase | undefined;
  #phases = 0;

  constructor(options: AdversaryOptions) {
    const { kinds, clock, streams } = options;
    this.#options = options;
    this.active = new ActiveFaults(clock, streams);
    this.#kinds = Object.entries(kinds).map(([name, { begin }]) => ({
      name,
      begin: ownFaults[name] ?? begin,
      random: streams(`adversary ${name}`),
    }));
    this.#random = streams('adversary');
  }

  start(): void {
    this.#nextPhase();
  }

  /** Ends the current phase and all active faults, and cancels the faults that were scheduled. */
  heal(): void {
    this.#phase?.clock.end();
    this.#phase = undefined;
    this.#triggers.clear();
    this.active.endAll();
  }

  /** Must be called before each message is sent. */
  onSend(message: Message): void {
    if (message.body['type'] === 'init_ok') this.#down.delete(message.src);
    this.#triggers.onSend(message);
  }

  /** Heals everything, then begins a phase after a gap. */
  #nextPhase(): void {
    this.heal();
    const { clock, targets } = this.#options;
    const { nodeIds } = targets;
    const minority = Math.max(1, (nodeIds.length - 1) >> 1);
    const count = 1 + Math.floor(this.#random.next() * minority);
    const phase: Phase = {
      clock: new ProcessClock(clock),
      victims: shuffled(this.#random, nodeIds).slice(0, count),
      isSingleNode: nodeIds.length === 1,
      relapsed: new Set(),
    };
    this.#phase = phase;
    this.#phases++;
    const upTo = (intervals: number): number => this.#upTo(intervals, this.#random);
    phase.clock.after(upTo(1), () => {
      this.#beginPhase(phase);
      phase.clock.after(upTo(PHASE_INTERVALS) + upTo(PHASE_INTERVALS), () => this.#nextPhase());
    });
  }

  #beginPhase(phase: Phase): void {
    if (this.#random.next() < SHARE_OF_SLOW_PHASES) {
      const begin = phase.isSingleNode ? slowSome : slow;
      this.active.begin('delay', (own) =>
        begin({ ...this.#options.targets, nodeIds: phase.victims, ...own }),
      );
    }
    const isEarly = this.#phases <= PHASES_WITHOUT_DEATH;
    for (const kind of this.#kinds) {
      const { name, random } = kind;
      const share = name === 'kill' ? SHARE_OF_DEADLY_PHASES : 0.5;
      if (random.next() >= share) continue;
      // These faults never lose a message, so they can stay active for the whole phase.
      const isHarmless = name === 'duplicate' || (name === 'pause-store' && !phase.isSingleNode);
      if (isHarmless) this.#activate(phase, kind, phase.victims);
      else if (name !== 'kill' || !isEarly) this.#alternate(phase, kind);
    }
  }

  /**
   * Turns a fault on and off repeatedly until the phase ends. Each time, it starts after a random delay, either at once
   * or when a victim next sends a certain kind of message.
   */
  #alternate(phase: Phase, kind: Kind): void {
    const { name, random } = kind;
    const again = (): void => this.#alternate(phase, kind);
    phase.clock.after(this.#upTo(phase.isSingleNode ? SELDOM_INTERVALS : 1, random), () => {
      const victims = phase.victims.filter((nodeId) => name !== 'kill' || !phase.relapsed.has(nodeId));
      if (random.next() < SHARE_OF_MOMENTS) {
        const { nodeIds } = this.#options.targets;
        this.#begin(phase, kind, nodeIds, this.#upTo(MOMENT_INTERVALS, random), again);
      } else if (random.next() < 0.5) {
        this.#beginOnMessage(phase, kind, victims, again, [pick(random, momentNames)]);
      } else {
        this.#begin(phase, kind, victims, this.#durationMs(phase, kind), again);
      }
    });
  }

  #beginOnMessage(
    phase: Phase,
    kind: Kind,
    nodeIds: readonly string[],
    ended: () => void,
    moments: readonly Moment[],
  ): void {
    this.#triggers.add({
      moments,
      nodeIds,
      begin: (nodeId) => this.#begin(phase, kind, [nodeId], this.#durationMs(phase, kind), ended),
    });
  }

  #begin(phase: Phase, kind: Kind, victims: readonly string[], durationMs: number, ended: () => void): void {
    // Do not kill or pause a node that is still starting. It has no state to lose yet, and it must get a chance to
    // answer init.
    const isOfNodes = kind.name === 'kill' || kind.name === 'pause';
    const hit = isOfNodes ? victims.filter((nodeId) => !this.#down.has(nodeId)) : victims;
    if (hit.length === 0) {
      ended();
      return;
    }
    const active = this.#activate(phase, kind, hit);
    phase.clock.after(durationMs, () => {
      this.active.end(active);
      ended();
    });
  }

  /**
   * Starts a fault that affects only the nodes in `hit`. The exceptions are partitions, which involve all nodes, and
   * duplicated messages, which are harmless enough to apply everywhere.
   */
  #activate(phase: Phase, kind: Kind, hit: readonly string[]): ActiveFault {
    const { targets } = this.#options;
    const isOfAll = kind.name === 'partition' || kind.name === 'duplicate';
    const nodeIds = isOfAll ? targets.nodeIds : hit;
    return this.active.begin(kind.name, (own) => {
      const active = kind.begin({ ...targets, nodeIds, nodes: this.#control(phase, kind), ...own });
      const { description, reroute } = active;
      if (isOfAll || reroute === undefined) return active;
      return {
        ...active,
        description: `${hit.join(' ')}: ${description}`,
        reroute: (copiesMs, message) =>
          hit.includes(message.src) || hit.includes(message.dest) ? reroute(copiesMs, message) : copiesMs,
      };
    });
  }

  /**
   * Wraps the functions that kill, restart and pause nodes. The wrapper tracks which nodes are down, and usually
   * arranges for a restarted node to be killed again when it sends one of its first messages.
   */
  #control(phase: Phase, kind: Kind): NodeControl {
    const { nodes } = this.#options.targets;
    return {
      kill: (nodeId) => {
        this.#down.add(nodeId);
        nodes.kill(nodeId);
      },
      restart: (nodeId) => {
        nodes.restart(nodeId);
        const isOver = phase !== this.#phase || phase.relapsed.has(nodeId);
        if (isOver || kind.random.next() >= SHARE_OF_RELAPSES) return;
        phase.relapsed.add(nodeId);
        this.#beginOnMessage(phase, kind, [nodeId], () => {}, momentNames);
      },
      pause: (nodeId) => nodes.pause(nodeId),
      resume: (nodeId) => nodes.resume(nodeId),
    };
  }

  #durationMs({ isSingleNode }: Phase, { name, random }: Kind): number {
    if (isSingleNode) return this.#upTo(MOMENT_INTERVALS, random);
    return this.#upTo(name === 'kill' ? 2 * DEAD_INTERVALS : 2, random);
  }

  /** Returns a random duration in ms, between 0 and `intervals` times the nemesis interval. */
  #upTo(intervals: number, random: Random): number {
    return random.next() * intervals * this.#options.intervalMs;
  }
}

/**
 * The kinds of message right after which a fault does most harm: an acknowledgement to a client, a write to the store,
 * or a read or request to another server. Faults at random times rarely hit these moments, although most failures of
 * real systems need only a few events in a certain order (Yuan et al., OSDI 2014).
 */
type Moment = 'acknowledgement' | 'change' | 'question';

const momentNames: readonly Moment[] = ['acknowledgement', 'change', 'question'];

const moments: Readonly<Record<Moment, (message: Message) => boolean>> = {
  /** A node replies to a client that its request has succeeded. */
  acknowledgement: ({ dest, body }: Message): boolean =>
    isClient(dest) && body['type'] !== 'error' && body['type'] !== 'init_ok',
  /** A node sends a change to the store. */
  change: ({ dest, body }: Message): boolean =>
    isService(dest) && (body['type'] === 'cas' || body['type'] === 'write'),
  /** A node sends a read to the store, or a request to another node. */
  question: ({ dest, body }: Message): boolean =>
    isService(dest) ? body['type'] === 'read' : !isClient(dest) && body['in_reply_to'] === undefined,
};

/** A fault that starts when one of certain nodes sends a certain kind of message. */
interface Trigger {
  /** The kinds of message that start the fault. Any one of them is enough. */
  readonly moments: readonly Moment[];
  /** Only a message from one of these nodes starts the fault. */
  readonly nodeIds: readonly string[];
  /** Begins the fault at the sender. */
  readonly begin: (nodeId: string) => void;
}

/** Begins faults when nodes send certain messages. */
class Triggers {
  readonly #waiting = new Set<Trigger>();

  /** Registers a trigger. It fires once, at the first matching message, and is then removed. */
  add(trigger: Trigger): void {
    this.#waiting.add(trigger);
  }

  clear(): void {
    this.#waiting.clear();
  }

  onSend(message: Message): void {
    for (const trigger of this.#waiting) {
      if (!trigger.nodeIds.includes(message.src)) continue;
      if (!trigger.moments.some((moment) => moments[moment](message))) continue;
      this.#waiting.delete(trigger);
      trigger.begin(message.src);
    }
  }
}
