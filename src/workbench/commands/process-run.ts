/** Runs one test on a cluster of processes in real time, then checks the run and records it in the run directory. */
import { cpus } from 'node:os';
import { type Screen, showProgress } from '../../common/runtime/status-line.ts';
import { systemClock, timestamp } from '../../common/runtime/system.ts';
import { TEXT_LENGTH } from '../causes/protocol.ts';
import type { Check } from '../challenges/challenge.ts';
import { watchNegativeAdds } from '../challenges/counter/negative-adds.ts';
import { challengeOf } from '../challenges/course.ts';
import { type CheckedRun, checkRun } from '../challenges/results.ts';
import { explainRun } from '../explain/whole-run.ts';
import { toJson } from '../hosts/node-lines.ts';
import { processHosts } from '../hosts/process-host.ts';
import { programHosts } from '../hosts/program-hosts.ts';
import { type RecordingError, RunDirectory } from '../report/run-directory.ts';
import type { RunOptions } from '../run/options.ts';
import { Run, type Status } from '../run/run.ts';
import { cut } from '../run/words.ts';

export interface ProcessRunOptions {
  readonly bin: string;
  readonly nodeArguments: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
  readonly options: RunOptions;
  readonly check: Check;
  /** The fraction of operations that must succeed, from 0 to 1. */
  readonly availability?: number | undefined;
  /** The stage of the course that the user has named with `--challenge`, such as `3b`. */
  readonly stage?: string | undefined;
  readonly logStderr?: boolean;
  readonly logSend?: boolean;
  readonly logReceive?: boolean;
  /** The terminal or stream that shows the progress line and the log lines. */
  readonly screen: Screen;
  /** Aborting this signal ends the run early. */
  readonly stop: AbortSignal;
}

interface ProcessRunResult extends CheckedRun {
  /** The path of the directory in which the run is recorded. */
  readonly directory: string;
  /** The first error from writing the run's files, or undefined if all of them were written. */
  readonly failure: RecordingError | undefined;
  /** A sentence that says how much CPU time the workbench itself used during the run. */
  readonly overhead: string;
}

/**
 * The delay between starting a node and sending it `init`. Maelstrom takes 26 to 107 ms for this, and some programs
 * rely on that time to initialize.
 */
const FIRST_MESSAGE_MS = 40;

/** Runs the test and checks it. Resolves when its results have been written, even if the run was interrupted. */
export async function runProcesses(run: ProcessRunOptions): Promise<ProcessRunResult> {
  const { bin, nodeArguments, options, check, availability, environment, logStderr, logSend, logReceive } =
    run;
  const directory = new RunDirectory('store', options.workload, timestamp());
  const progress = showProgress(run.screen, systemClock, () => describeStatus(nodes.status()));
  const onAdd = watchNegativeAdds((text) => progress.log(text));
  const reported = new Set<string>();
  let busyShare: (() => number) | undefined;
  const nodes = new Run(options, challengeOf(options), {
    keepsMessages: true,
    clock: systemClock,
    startHost: processHosts({
      bin,
      args: nodeArguments,
      logDirectory: directory.logs,
      firstMessageMs: FIRST_MESSAGE_MS,
      onStderr: logStderr ? (nodeId, line) => progress.log(`${nodeId}: ${line}`) : undefined,
    }),
    onSend: (message) => {
      if (logSend) progress.log(`send ${toJson(message)}`);
    },
    onDelivery: (delivery) => {
      directory.recordDelivery(delivery);
      if (!logReceive) return;
      const fate = delivery.receivedMs === undefined ? 'lost' : 'recv';
      progress.log(`${fate} ${toJson(delivery.message)}`);
    },
    onOperation(operation) {
      busyShare ??= watchCores(options.timeLimitMs);
      onAdd(operation);
    },
    onProtocolProblem({ node, kind, text, silenced }) {
      // Log each kind of problem only once per node, because the results count all occurrences. The text is truncated,
      // because it can quote a reply with thousands of values.
      if (reported.has(`${node} ${kind}`) && !silenced) return;
      reported.add(`${node} ${kind}`);
      progress.log(
        `${node} ${cut(text, TEXT_LENGTH)}${silenced ? `; all further output of ${node} is ignored` : ''}`,
      );
    },
  });
  const cpuBefore = process.cpuUsage();
  const trace = await nodes
    .execute(AbortSignal.any([run.stop, directory.unwritable]))
    .finally(() => progress.end());
  const overhead = describeOverhead(process.cpuUsage(cpuBefore), nodes);
  const observed = { messageCounts: nodes.messageCounts, lagMs: nodes.lagMs, busyShare: busyShare?.() };
  const program = [bin, ...nodeArguments];
  const checked = checkRun(trace, observed, { options, program, check, availability, stage: run.stage });
  const explained = await explainRun(checked, options, {
    ...programHosts(program, environment),
    stop: run.stop,
  });
  const failure = await directory.finish(explained, nodes.faultIntervals);
  return { ...explained, directory: directory.path, failure, overhead };
}

export function describeStatus({ phase, elapsedMs, operations, ok, inFlight, fault }: Status): string {
  const time = `${(elapsedMs / 1000).toFixed(1).padStart(6)} s`;
  return `${time}  ${phase}  ${operations} operations, ${ok} ok, ${inFlight} in flight  ${fault === '' ? 'no fault' : fault}`;
}

/**
 * Starts to measure the CPU utilization of the whole machine, for at most `forMs`. The returned function ends the
 * measurement and returns the utilization, from 0 to 1.
 */
function watchCores(forMs: number): () => number {
  const look = (): { idle: number; all: number } => {
    const times = cpus().map((core) => core.times);
    const idle = times.reduce((sum, each) => sum + each.idle, 0);
    return {
      idle,
      all: times.reduce((sum, { user, nice, sys, irq }) => sum + user + nice + sys + irq, idle),
    };
  };
  const first = look();
  let last: typeof first | undefined;
  const timer = systemClock.after(forMs, () => (last = look()));
  return () => {
    timer.cancel();
    last ??= look();
    return last.all > first.all ? 1 - (last.idle - first.idle) / (last.all - first.all) : 0;
  };
}

/**
 * Describes how much CPU time the workbench itself used. This matters because an overloaded workbench delays messages,
 * which makes every node look slow.
 */
function describeOverhead({ user, system }: NodeJS.CpuUsage, run: Run): string {
  const busyMs = (user + system) / 1000;
  const { elapsedMs, operations } = run.status();
  const share = ((100 * busyMs) / elapsedMs).toFixed(0);
  const each = ((1000 * busyMs) / Math.max(1, operations)).toFixed(0);
  return `the workbench itself was busy for ${share} % of the time, ${each} µs per operation`;
}
