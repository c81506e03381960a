/** Declares what a run needs to know of a workload: the requests of its clients, and when they send which. */
import type { OutgoingBody } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { nodeNames } from '../../common/sim/network.ts';
import { FULL_SETTLE_MS } from '../hosts/host.ts';
import type { Expected } from './client.ts';
import type { RunOptions, WorkloadOptions } from './options.ts';
import type { Completion, Fields, Invocation, Operation } from './trace.ts';

export interface Workload {
  readonly requests: Readonly<Record<string, RequestKind>>;
  /** The request that every node gets before the first operation. */
  readonly setUp?: (nodeIds: readonly string[], options: WorkloadOptions) => OutgoingBody;
  readonly generator: (options: RunOptions, random: Random, clock: Clock) => Script;
  /** Whether a client stays on the network after a request without success, so that a late reply does no harm. */
  readonly keepsClients?: boolean;
  /** The request that every node gets at the end of a planned run. */
  readonly last: string;
  /** Whether the answer to `last` may be incomplete, so that the node is asked again. */
  readonly hasMore?: (answer: Operation) => boolean;
}

/** A workload as the course runs it. */
export interface Exercise extends Workload {
  readonly nodes: number;
  /** The values of Maelstrom's `-w` that run it. The first is the course's. */
  readonly workloads: readonly string[];
  /** The options that its workload has, with Maelstrom's defaults. */
  readonly defaults?: WorkloadOptions;
  /** Options that make operations meet more often, so that seconds show what takes the course many runs. */
  readonly dense?: WorkloadOptions;
  /** What else the course's command says. */
  readonly course: {
    readonly rate: number;
    readonly seconds: number;
    /** At each node (default 1). */
    readonly clients?: number;
    readonly latencyMs?: number;
    readonly hasPartitions?: boolean;
    /** The flags that only the checker needs. */
    readonly checkerFlags?: string;
  };
}

/** The options of the course's command, without its partitions. */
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

/** A kind of request. In plans, it stands as `word n0`, with more words where it needs them: `send k1 n0`. */
export interface RequestKind extends Expected {
  /** The type of its body, if that is not the word. The reply's type has `_ok` behind it. */
  readonly type?: string;
  /** Whether Maelstrom counts it as a part of the operation before it. */
  readonly isFollowUp?: boolean;
  /**
   * Returns the other fields of its body in a plan; undefined for words that mean nothing. `nth` counts the requests of this
   * kind, `before` has the operations that have ended, and `node` is asked.
   */
  readonly fields: (
    words: readonly string[],
    nth: number,
    before: readonly Operation[],
    node: string,
  ) => Fields | undefined;
  /** The reverse, for a generated request; no words if not given. A letter with a number names a key: `k7`, `w7`. */
  readonly words?: (fields: Fields) => readonly string[];
}

/** Decides what the clients of one whole run ask. */
export interface Script {
  /** Lets an idle client do its next operation. */
  readonly next: (session: Session) => Promise<unknown>;
  /** Lets a client do its final operations, after the cluster has settled. Without them, a run ends at its time limit. */
  readonly final?: (session: Session) => Promise<unknown>;
  /** Does what only the strict check needs, after the messages have been counted. */
  readonly extra?: (sessions: readonly Session[]) => Promise<void>;
}

/** A thread in Jepsen's terms: it sends one request at a time, always to the same node. */
export interface Session {
  /** Whether its last request succeeded. If not, a new process sends the next one. */
  readonly isWell: boolean;
  /** Lets a new process send the next request. */
  readonly crash: () => void;
  readonly ask: (f: string, fields: Fields, when?: When) => Promise<Completion>;
}

/** The part of a run in which a request is sent. */
export type When = Pick<Invocation, 'final' | 'extra'>;
