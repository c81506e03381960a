/**
 * A worker sends the requests that a workload's generator chooses to one node, one at a time, and records them. It
 * corresponds to a thread in Jepsen.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import type { Network } from '../../common/sim/network.ts';
import { Client, isCrash } from './client.ts';
import type { Completion, Fields, Invocation, Moment, Operation, Recorder } from './trace.ts';
import type { Session, When, Workload } from './workload.ts';

export interface WorkerPorts {
  readonly workload: Workload;
  readonly nodeIds: readonly string[];
  /** The number of workers. */
  readonly concurrency: number;
  readonly network: Network;
  readonly clock: Clock;
  readonly recorder: Recorder;
  readonly onOperation: (operation: Operation, client: string) => void;
}

/** Returns a promise that never settles. A task awaits it in order to do nothing more after the run has stopped. */
export const never = (): Promise<never> => new Promise(() => {});

export class Worker implements Session {
  isWell = true;
  /** The request that is in progress, or undefined if the worker is idle. */
  open: { readonly invocation: Invocation; readonly invoked: Moment } | undefined;
  /** The index of this worker among all workers, from 0. */
  readonly place: number;
  readonly #ports: WorkerPorts;
  readonly #node: string;
  #process: number;
  #client: Client;
  #hasCrashed = false;

  constructor(process: number, ports: WorkerPorts) {
    const node = ports.nodeIds[process % ports.nodeIds.length];
    if (node === undefined) throw new Error('a run needs at least one node');
    this.#ports = ports;
    this.#node = node;
    this.place = process;
    this.#process = process;
    this.#client = new Client(ports.network, ports.clock);
  }

  readonly crash = (): void => {
    this.#hasCrashed = true;
  };

  readonly ask = async (f: string, fields: Fields, when?: When): Promise<Completion> => {
    if (this.#hasCrashed) this.#replace();
    const { workload, recorder, onOperation } = this.#ports;
    const process = this.#process;
    const node = this.#node;
    const client = this.#client;
    const invocation = { process, node, f, fields, final: when?.final ?? false, extra: when?.extra };
    const invoked = recorder.begin(invocation);
    this.open = { invocation, invoked };
    const request = workload.requests[f];
    const completion = await client.ask(node, { type: request?.type ?? f, ...fields }, request);
    // If the run has been stopped, `cutShort` has already recorded this operation, and the worker must not continue.
    if (this.open === undefined) return never();
    this.open = undefined;
    this.isWell = completion.outcome === 'ok';
    this.#hasCrashed = isCrash(completion, request);
    onOperation(recorder.end(invocation, invoked, completion), client.name);
    return completion;
  };

  /**
   * Records the operations that are still in progress when a run is stopped. They belong in the trace because they may
   * have taken effect, and completed reads may include them.
   */
  static cutShort(workers: readonly Worker[]): void {
    const begun = ({ open }: Worker): number => open?.invoked.index ?? 0;
    for (const worker of workers.toSorted((a, b) => begun(a) - begun(b))) {
      if (worker.open === undefined) continue;
      const { invocation, invoked } = worker.open;
      const { workload, recorder } = worker.#ports;
      worker.open = undefined;
      const outcome = workload.requests[invocation.f]?.isRead ? 'fail' : 'info';
      recorder.end({ ...invocation, final: false }, invoked, { outcome, error: 'the run was cut short' });
    }
  }

  /**
   * Gives this worker a new process number and, unless the workload keeps its clients, a new client. As in Maelstrom,
   * this happens at the next request after a crash, so the old client can receive a late reply until then.
   */
  #replace(): void {
    const { concurrency, workload, network, clock } = this.#ports;
    this.#process += concurrency;
    if (workload.keepsClients) return;
    this.#client.close();
    this.#client = new Client(network, clock);
  }
}
