/**
 * Runs a front end for the etcd benchmarks. A front end is a child process with an etcd store and a generator of
 * requests to that store. The parent process sends it the loads to measure.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { Gateway } from '../../src/server/store/etcd/gateway.ts';
import type { Etcd } from '../../src/server/store/etcd/etcd.ts';
import type { EtcdStore } from '../../src/server/store/etcd/etcd-store.ts';
import { openEtcdStore } from '../support/etcd/etcd-store.ts';
import { atEnd, endAll } from '../support/process/program.ts';
import { type Figures, closedLoop, processorUs } from './measure.ts';

/** Opens an etcd store whose keys begin with `prefix`. */
export function openStore(etcd: Etcd, endpoints: readonly string[], prefix: string): Promise<EtcdStore> {
  const limits = {
    maxCounters: 10_000_000,
    maxNodes: 1000,
    windowMs: 600_000,
    maxIdempotencyRecords: 100_000,
  };
  return openEtcdStore({ etcd, endpoints, prefix, limits });
}

/** Returns the key of a random counter. */
export const anyOf = (counters: number): string => `key-${Math.floor(Math.random() * counters)}`;

interface FrontEndLoad {
  readonly counters: number;
  /** How many counters each request increments. */
  readonly batch: number;
  readonly atOnce: number;
  readonly durationMs: number;
}

/** The command-line argument that makes the benchmark program run as a front end. */
export const FRONT_END = 'front-end';

/** The main function of a front end. It runs each load that the parent sends, and replies with the figures. */
export async function runFrontEnd(prefix: string, endpoints: readonly string[]): Promise<void> {
  const gateway = new Gateway({});
  atEnd(() => gateway.close());
  const store = await openStore(gateway, endpoints, prefix);
  process.on('message', (load: FrontEndLoad) => {
    const { counters, batch } = load;
    const request = (): Promise<unknown> => {
      const keys = new Set<string>();
      while (keys.size < batch) keys.add(anyOf(counters));
      return store.increment([...keys].map((key) => ({ key, amount: 1 })));
    };
    void closedLoop({ ...load, pids: [], request }).then((figures) => process.send?.(figures));
  });
  process.on('disconnect', () => void endAll());
  process.send?.('ready');
}

/** The parent process's handle for a front end. */
export class FrontEnd {
  readonly #child: ChildProcess;

  static async start(prefix: string, endpoints: readonly string[]): Promise<FrontEnd> {
    const child = fork(process.argv[1] ?? '', [FRONT_END, prefix, ...endpoints]);
    atEnd(() => {
      const ended = new Promise((resolve) => child.once('exit', resolve));
      child.disconnect();
      return ended;
    });
    const frontEnd = new FrontEnd(child);
    await frontEnd.#next();
    return frontEnd;
  }

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  async measure(load: FrontEndLoad): Promise<Figures> {
    const figures = this.#next<Figures>();
    this.#child.send(load);
    return figures;
  }

  #next<T>(): Promise<T> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => reject(new Error('a front end has ended'));
      this.#child.once('exit', onExit);
      this.#child.once('message', (message: T) => {
        this.#child.off('exit', onExit);
        resolve(message);
      });
    });
  }
}

/** Divides a load among the front ends, and resolves with their combined figures. */
export async function together(
  frontEnds: readonly FrontEnd[],
  load: FrontEndLoad,
  pids: readonly number[],
): Promise<Figures> {
  const atOnce = Math.round(load.atOnce / frontEnds.length);
  const beforeUs = processorUs(pids);
  const all = await Promise.all(frontEnds.map((frontEnd) => frontEnd.measure({ ...load, atOnce })));
  const perSecond = all.reduce((sum, figures) => sum + figures.perSecond, 0);
  // The CPU time is measured until the last response, so it is divided by all requests, including the late ones.
  const requests = all.reduce((sum, figures) => sum + figures.requests, 0);
  return {
    requests,
    perSecond,
    p50Ms: Math.max(...all.map(({ p50Ms }) => p50Ms)),
    p99Ms: Math.max(...all.map(({ p99Ms }) => p99Ms)),
    engineUs: (processorUs(pids) - beforeUs) / requests,
    ownUs: all.reduce((sum, { ownUs, perSecond: share }) => sum + (ownUs * share) / perSecond, 0),
  };
}
