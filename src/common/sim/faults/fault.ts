/**
 * Declares the interfaces of faults and of their targets.
 *
 * A fault begins at a random time with a random shape. While it is active it can block or delay messages, and act on nodes,
 * their disks and their stores. It never touches messages to or from clients.
 */
import type { Message } from '../../message.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { Random } from '../../runtime/random.ts';

/** One kind of fault. `Reach` lists the things that it acts on, which not every kind of run has. */
export interface FaultKind<Reach extends Targets = Targets> {
  /** Its line in `--help`. */
  readonly help: string;
  readonly begin: (context: FaultContext<Reach>) => ActiveFault;
}

export interface ActiveFault {
  /** For people: which nodes, how bad. */
  readonly description: string;
  /** Called when a message arrives. If it returns true, the message is lost. */
  readonly isBlocked?: (src: string, dest: string) => boolean;
  /** Changes how long each copy of a message takes, in ms. No copies: the message is lost. */
  readonly reroute?: (copiesMs: readonly number[], message: Message) => readonly number[];
  /** Undoes the effects that do not end by themselves. */
  readonly end?: () => void;
}

export type FaultContext<Reach extends Targets = Targets> = Reach & OwnPorts;

/** The ports that each fault has to itself. */
export interface OwnPorts {
  /** Nothing else draws from it. */
  readonly random: Random;
  /** Its timers end with the fault. */
  readonly clock: Clock;
}

/** The things that a fault can act on in every run. */
export interface Targets {
  readonly nodeIds: readonly string[];
  readonly nodes: NodeControl;
}

export interface NodeControl {
  /** Kills a node without warning; messages to it are lost until it is restarted. */
  kill(nodeId: string): void;
  /** Starts a killed node again, under its old id and without its memory. */
  restart(nodeId: string): void;
  /** Suspends a node; messages to it wait. */
  pause(nodeId: string): void;
  resume(nodeId: string): void;
}

/** Maelstrom nodes also have a key-value store. */
export interface NodesTargets extends Targets {
  readonly store: StoreControl;
}

export interface StoreControl {
  /** Lets the requests of a node wait. */
  pause(nodeId: string): void;
  /** Handles the waiting requests in order. */
  resume(nodeId: string): void;
}

/** Peers also have disks and an operator. */
export interface PeersTargets extends Targets {
  readonly nodes: PeersControl;
}

export interface PeersControl extends NodeControl {
  /** Kills a server and replaces its disk with an empty one. */
  wipe(nodeId: string): void;
  /** Removes a server from the cluster, by an operator's request to the server `by`. */
  remove(nodeId: string, by: string): void;
  /** Registers it again at the other servers. */
  register(nodeId: string): void;
}

/** Servers on etcd share its members, slots and leases. */
export interface EtcdTargets extends Targets {
  readonly etcd: EtcdControl;
}

/** Where a backup of etcd is restored to. A new cluster and a single member both get a new cluster id. */
export type RestoreTarget = 'the same cluster' | 'a new cluster' | 'a single member';

export interface EtcdControl {
  readonly memberNames: readonly string[];
  /** The name of the leader, if there is one. */
  readonly leader: string | undefined;
  killMember(name: string): void;
  restartMember(name: string): void;
  /** Cuts a member off from the others. */
  cutMember(name: string): void;
  reconnectMember(name: string): void;
  /** Replaces a member with an empty cluster at the same address, or brings the real member back. */
  setStray(name: string, isStray: boolean): void;
  /** Makes every login take this much longer. */
  setLoginDelay(delayMs: number): void;
  /** Whether a server has already created the store in etcd. */
  readonly hasStore: boolean;
  readonly heldSlots: readonly string[];
  /** Ends the lease of a held slot. */
  endLease(slot: string): void;
  /** Deletes all revisions except the latest. */
  compact(): void;
  /** Returns a function that puts etcd back to its present state, as a new cluster with the same id or another. */
  backUp(): (target: RestoreTarget) => void;
  /** Ends all logins, as a change of etcd's users does. */
  endLogins(): void;
  /** Turns the alarm CORRUPT on or off. While it is on, only reads work. */
  setCorrupt(isCorrupt: boolean): void;
  /** The same for the alarm NOSPACE. */
  setFull(isFull: boolean): void;
}

/** The faults of one kind of run, by name. */
export type FaultTable<Reach extends Targets> = Readonly<Record<string, FaultKind<Reach>>>;

export const namesOf = <Name extends string>(table: Readonly<Record<Name, unknown>>): Name[] =>
  Object.keys(table).filter((name): name is Name => name in table);
