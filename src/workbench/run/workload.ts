/**
 * Defines the interface of a workload: the kinds of requests that its clients can send, and the generator that chooses
 * them.
 */
import type { OutgoingBody } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { nodeNames } from '../../common/sim/network.ts';
import { FULL_SETTLE_MS } from '../hosts/host.ts';
import type { ExpectedReply } from './client.ts';
import type { RunOptions, WorkloadOptions } from './options.ts';
import type { Completion, Fields, Invocation, Operation } from './trace.ts';

export interface Workload {
  readonly requests: Readonly<Record<string, RequestKind>>;
  /** Returns the setup request, such as `topology`, that every node receives before the first operation. */
  readonly setUp?: (nodeIds: readonly string[], options: WorkloadOptions) => OutgoingBody;
  readonly generator: (options: RunOptions, random: Random, clock: Clock) => Script;
  /** Whether a client stays on the network after it has crashed (see `isCrash`). If so, a late reply does no harm. */
  readonly keepsClients?: boolean;
  /** The name of the request that every node receives as its final read, at the end of a planned run. */
  readonly last: string;
  /**
   * Returns whether the node may have more data than it returned in this final answer, so that it must be asked again.
   */
  readonly hasMore?: (answer: Operation) => boolean;
}

/** A workload, together with the settings that the Gossip Glomers course uses to test it. */
export interface Exercise extends Workload {
  readonly nodes: number;
  /** The values of Maelstrom's `-w` that select this workload. The course uses the first. */
  readonly workloads: readonly string[];
  /** The workload-specific options that apply to this exercise, with Maelstrom's default values. */
  readonly defaults?: WorkloadOptions;
  /**
   * Options that make operations conflict more often, such as fewer keys. They expose in seconds the bugs that the
   * course's settings would only find after many runs.
   */
  readonly dense?: WorkloadOptions;
  /** The remaining settings in the course's Maelstrom command. */
  readonly course: {
    readonly rate: number;
    readonly seconds: number;
    /** The number of clients per node. The default is 1. */
    readonly clients?: number;
    readonly latencyMs?: number;
    readonly hasPartitions?: boolean;
    /** The flags in the course's command that affect only how the run is checked. */
    readonly checkerFlags?: string;
  };
}

/** Returns the options of the course's Maelstrom command for an exercise, but without network partitions. */
export const courseOptions = ({ nodes, workloads, defaults, course }: Exercise): RunOptions => ({
  ...defaults,
  seed: 1,
  workload: workloads[0] ?? '',
  nodeIds: nodeNames(nodes),
  concurrency: nodes * (course.clients ?? 1),
  rate: course.rate,
  timeLimitMs: 1000 * course.seconds,
  recoveryTimeMs: FULL_SETTLE_MS,
  network: 'maelstrom',
  latencyMs: course.latencyMs ?? 0,
  latencyDistribution: 'constant',
  faults: new Set(),
  adversary: false,
  nemesisIntervalMs: 0,
  storeModel: 'random',
});

/**
 * Describes one kind of request. A plan writes a request as its name, any arguments, and the node: `read n0` or `send
 * k1 n0`.
 */
export interface RequestKind extends ExpectedReply {
  /**
   * The `type` of the request's body, if it differs from the request's name. The reply's type adds the suffix `_ok`.
   */
  readonly type?: string;
  /** Whether Maelstrom counts this request as part of the previous operation, instead of as an operation of its own. */
  readonly isFollowUp?: boolean;
  /** Whether Maelstrom accepts a run in which no request of this kind succeeds. */
  readonly mayAlwaysFail?: boolean;
  /**
   * Builds the fields of the request's body for a step of a plan, or returns undefined if the arguments in `words` are
   * invalid. `nth` is the number of earlier requests of this kind in the plan, `before` holds the operations that have
   * completed, and `node` is the receiver.
   */
  readonly fields: (
    words: readonly string[],
    nth: number,
    before: readonly Operation[],
    node: string,
  ) => Fields | undefined;
  /** Whether a plan leaves out a step with these fields, because Maelstrom's clients never send such a request. */
  readonly isLeftOut?: (fields: Fields) => boolean;
  /**
   * The inverse of `fields`: returns the arguments with which a plan would write a generated request. If this is
   * undefined, the request has no arguments. A key is written as a letter and a number, such as `k7` or `w7`.
   */
  readonly words?: (fields: Fields) => readonly string[];
}

/** Chooses the requests that the clients send during one run. */
export interface Script {
  /** Makes an idle client perform its next operation. Resolves when that operation has completed. */
  readonly next: (session: Session) => Promise<unknown>;
  /**
   * Makes a client perform its final operations, after the cluster has settled. If this is undefined, the run ends at
   * its time limit.
   */
  readonly final?: (session: Session) => Promise<unknown>;
  /** Performs extra operations that only the strict check needs. Their messages are not included in the statistics. */
  readonly extra?: (sessions: readonly Session[]) => Promise<void>;
}

/**
 * The interface through which a generator controls one client. Like a thread in Jepsen, a session sends one request at
 * a time, always to the same node.
 */
export interface Session {
  /** Whether the last request succeeded. */
  readonly isWell: boolean;
  /** Simulates a crash of the client, so that the next request is sent under a new process number. */
  readonly crash: () => void;
  readonly ask: (f: string, fields: Fields, when?: When) => Promise<Completion>;
}

/** Marks a request as a final operation, or as an extra operation for the strict check. */
export type When = Pick<Invocation, 'final' | 'extra'>;
