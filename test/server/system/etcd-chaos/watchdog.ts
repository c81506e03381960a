/**
 * Polls the servers' health and metrics, as load balancers and monitoring do, and watches their counters. The statuses
 * and the slowest responses go into the summary. The run fails if a server stops reporting the increments that other
 * servers acknowledge.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { CounterClient } from '../../../../src/client/client.ts';
import type { EtcdCluster } from '../../../support/etcd/etcd-cluster.ts';
import { Violation, ask } from '../../../support/http/load.ts';
import type { Figures } from './figures.ts';
import type { FrontEnd } from './front-end.ts';

const INTERVAL_MS = 500;
const TIMEOUT_MS = 30_000;
const MAX_SILENCE_MS = 10_000;

export class Watchdog {
  readonly #frontEnds: readonly FrontEnd[];
  readonly #etcd: EtcdCluster;
  readonly #figures: Figures;
  /** The number of responses for each combination of path and status. */
  readonly #answers = new Map<string, number>();
  readonly #longestMs = new Map<string, number>();
  #silenceMs = 0;

  constructor(frontEnds: readonly FrontEnd[], etcd: EtcdCluster, figures: Figures) {
    this.#frontEnds = frontEnds;
    this.#etcd = etcd;
    this.#figures = figures;
  }

  /** Rejects with a Violation if a watcher receives no change for `MAX_SILENCE_MS` while it should. */
  async run(isOver: () => boolean): Promise<void> {
    await Promise.all(
      this.#frontEnds.flatMap((frontEnd) => [
        this.#listen(frontEnd, isOver),
        ...['/health', '/metrics'].map(async (path) => {
          while (!isOver()) {
            await this.#look(frontEnd, path);
            await pass(INTERVAL_MS);
          }
        }),
      ]),
    );
  }

  summary(): string[] {
    return [
      `longest silence of a watcher, while others counted: ${Math.round(this.#silenceMs)} ms`,
      ...[...this.#longestMs].map(
        ([path, durationMs]) => `slowest answer to ${path}: ${Math.round(durationMs)} ms`,
      ),
      ...[...this.#answers]
        .toSorted(([one], [other]) => (one < other ? -1 : 1))
        .map(([answer, count]) => `${count} x ${answer}`),
    ];
  }

  async #listen(frontEnd: FrontEnd, isOver: () => boolean): Promise<void> {
    const client = new CounterClient({ endpoints: `http://127.0.0.1:${frontEnd.port}` });
    let hasHeard = false;
    const watch = async (): Promise<void> => {
      for await (const _ of client.watch()) hasHeard = true;
    };
    const watching = watch();
    let silenceMs = 0;
    for (let beforeMs = performance.now(); !isOver();) {
      await Promise.race([pass(INTERVAL_MS), watching]);
      const nowMs = performance.now();
      const hasMajority = this.#etcd.pids.length > this.#etcd.members.length / 2;
      if (hasHeard || !frontEnd.canHear || !hasMajority) silenceMs = 0;
      // Only count time in which increments were acknowledged, because otherwise there is no change to receive.
      else if (this.#figures.acknowledgedMs > beforeMs) silenceMs += nowMs - beforeMs;
      this.#silenceMs = Math.max(this.#silenceMs, silenceMs);
      if (silenceMs > MAX_SILENCE_MS) throw new Violation(`a watcher at ${frontEnd.name} hears nothing`);
      hasHeard = false;
      beforeMs = nowMs;
    }
    await client.close();
    await watching;
  }

  async #look(frontEnd: FrontEnd, path: string): Promise<void> {
    if (!frontEnd.isUp) return;
    const { interruptions } = frontEnd;
    const startMs = performance.now();
    const { status, body } = await ask(frontEnd, { method: 'GET', path }, TIMEOUT_MS);
    // Ignore the result if the server was killed or paused during the request, because it could not respond.
    if (frontEnd.interruptions !== interruptions || !frontEnd.isUp) return;
    const durationMs = performance.now() - startMs;
    this.#longestMs.set(path, Math.max(this.#longestMs.get(path) ?? 0, durationMs));
    const said = /"status":"([\w-]+)"/.exec(body)?.[1] ?? (status === 0 ? body : '');
    const answer = `${path}: ${status} ${said}`.trimEnd();
    this.#answers.set(answer, (this.#answers.get(answer) ?? 0) + 1);
  }
}
