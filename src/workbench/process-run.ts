/**
 * Runs one cluster of processes in real time, and records the run.
 */
import type { Screen } from '../common/runtime/status-line.ts';
import { systemClock } from '../common/runtime/system.ts';
import { explainRun } from './explain/whole-run.ts';
import { programHosts } from './explain/program-hosts.ts';
import { Interrupted, NodeFailure } from './run/host.ts';
import { watchNegativeAdds } from './run/negative-adds.ts';
import { toJson } from './run/node-lines.ts';
import type { RunOptions } from './run/options.ts';
import { processHosts } from './run/process-host.ts';
import { showProgress } from './run/progress.ts';
import { type Check, outcomeOf, type Results } from './run/results.ts';
import { Run } from './run/run.ts';
import type { RecordingError } from './report/run-directory.ts';
import { Recording } from './recording.ts';

export interface ProcessRunOptions {
  readonly bin: string;
  readonly nodeArguments: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
  readonly options: RunOptions;
  readonly check: Check;
  /** The share of operations that must succeed, from 0 to 1. */
  readonly availability?: number | undefined;
  readonly logStderr?: boolean;
  readonly logSend?: boolean;
  readonly logReceive?: boolean;
  /** Shows progress and log lines. */
  readonly screen: Screen;
  /** Ends the run early. */
  readonly stop: AbortSignal;
}

interface ProcessRunResult {
  readonly results: Results;
  /** Where the run is recorded. */
  readonly directory: string;
  /** The first error, if part of the run could not be written. */
  readonly failure: RecordingError | undefined;
  /** How busy the workbench itself was, as a sentence. */
  readonly overhead: string;
}

/** Maelstrom's own first message comes 26 to 107 ms after the start. Programs may do something in that time. */
const FIRST_MESSAGE_MS = 40;

/** Resolves when the run is recorded, also when it was cut short. */
export async function runProcesses(run: ProcessRunOptions): Promise<ProcessRunResult> {
  const { bin, nodeArguments, options, check, availability, environment, logStderr, logSend, logReceive } =
    run;
  const recording = new Recording(options.workload, () => nodes.interrupt());
  const progress = showProgress(run.screen, systemClock, () => nodes.status());
  const nodes = new Run(options, {
    clock: systemClock,
    startHost: processHosts({
      bin,
      args: nodeArguments,
      logDirectory: recording.logs,
      firstMessageMs: FIRST_MESSAGE_MS,
      onStderr: logStderr ? (nodeId, line) => progress.log(`${nodeId}: ${line}`) : undefined,
    }),
    onSend: (message) => {
      if (logSend) progress.log(`send ${toJson(message)}`);
    },
    onDelivery: (delivery) => {
      recording.record(delivery);
      if (!logReceive) return;
      const fate = delivery.receivedMs === undefined ? 'lost' : 'recv';
      progress.log(`${fate} ${toJson(delivery.message)}`);
    },
    onOperation: watchNegativeAdds((text) => progress.log(text)),
    onProtocolProblem: ({ node, text, silenced }) =>
      progress.log(`${node} ${text}${silenced ? `; nothing from ${node} is read any more` : ''}`),
  });
  const cpuBefore = process.cpuUsage();
  const stopped = await conduct(nodes, run.stop).finally(() => progress.end());
  const overhead = describeOverhead(process.cpuUsage(cpuBefore), nodes);
  const program = [bin, ...nodeArguments];
  const outcome = outcomeOf(nodes, { options, program, check, availability }, stopped);
  const subject = { ...programHosts(program, environment), stop: run.stop };
  const results = await explainRun({ run: nodes, ...outcome }, recording.messages, subject);
  const failure = await recording.finish({ run: nodes, ...outcome }, results);
  return { results, directory: recording.directory, failure, overhead };
}

/** Executes the run until it ends or `stop` fires. Resolves with the reason if it was cut short. */
async function conduct(run: Run, stop: AbortSignal): Promise<NodeFailure | Interrupted | undefined> {
  const interrupt = (): void => run.interrupt();
  if (stop.aborted) interrupt();
  stop.addEventListener('abort', interrupt);
  try {
    await run.execute();
    return undefined;
  } catch (error) {
    if (error instanceof NodeFailure || error instanceof Interrupted) return error;
    throw error;
  } finally {
    stop.removeEventListener('abort', interrupt);
  }
}

/** A busy workbench makes every node look slow. */
function describeOverhead({ user, system }: NodeJS.CpuUsage, run: Run): string {
  const busyMs = (user + system) / 1000;
  const { elapsedMs, operations } = run.status();
  const share = ((100 * busyMs) / elapsedMs).toFixed(0);
  const each = ((1000 * busyMs) / Math.max(1, operations)).toFixed(0);
  return `the workbench itself was busy for ${share} % of the time, ${each} µs per operation`;
}
