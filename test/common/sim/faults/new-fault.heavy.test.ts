/**
 * Tests that adding a kind of fault takes only one entry in a table of faults, and does not change any other random
 * choice of a seed.
 */
import { expect, test } from 'vitest';
import { shippedFrontEnd } from '../../../../src/server/simulation/etcd/host.ts';
import {
  drawEtcdOptions,
  etcdFaults,
  type EtcdOptions,
} from '../../../../src/server/simulation/etcd/options.ts';
import { simulateEtcd } from '../../../../src/server/simulation/etcd/run.ts';
import { drawOptions, nodesFaults, type RunOptions } from '../../../../src/workbench/run/options.ts';
import { simulate } from '../../../../src/workbench/explain/simulation.ts';
import {
  drawPeersOptions,
  peersFaults,
  type PeersOptions,
} from '../../../../src/server/simulation/peers/options.ts';
import { shippedPeer } from '../../../../src/server/simulation/peers/peer.ts';
import { simulatePeers } from '../../../../src/server/simulation/peers/run.ts';
import type { FaultKind, FaultTable } from '../../../../src/common/sim/faults/fault.ts';
import type { FaultInterval } from '../../../../src/common/sim/nemesis.ts';
import type { ServerRunResults } from '../../../../src/server/simulation/server-run.ts';
import { shippedNode } from '../../../support/workbench/run-options.ts';

const idle: FaultKind = { help: '', begin: () => ({ description: 'nothing happens' }) };

const harmful: FaultKind = {
  help: '',
  begin: ({ random }) => ({
    description: 'every second message is lost',
    reroute: (copiesMs) => copiesMs.filter(() => random.next() < 0.5),
  }),
};

interface KindOfRun {
  readonly table: FaultTable<never>;
  readonly draw: (seed: number) => { readonly faults: ReadonlySet<string>; readonly timeLimitMs: number };
  readonly run: (seed: number) => Promise<{ outcome: unknown; faults: readonly FaultInterval[] }>;
}

/** Options for a short run with many faults. */
const short = { nemesisIntervalMs: 1000, timeLimitMs: 10_000, recoveryTimeMs: 1000 };

const nodes = (adversary: boolean): KindOfRun => {
  const draw = (seed: number): RunOptions => ({ ...drawOptions(seed), ...short, adversary });
  return {
    table: nodesFaults,
    draw,
    run: async (seed) => {
      const { run, trace } = await simulate(draw(seed), shippedNode);
      return { outcome: trace.operations, faults: run.faultIntervals };
    },
  };
};

const drawPeers = (seed: number): PeersOptions => ({ ...drawPeersOptions(seed), ...short });
const drawEtcd = (seed: number): EtcdOptions => ({ ...drawEtcdOptions(seed), ...short });

const ofServers = async (simulated: Promise<ServerRunResults>) => {
  const { faults, ...outcome } = await simulated;
  return { outcome, faults };
};

const independent: Readonly<Record<string, KindOfRun>> = {
  nodes: nodes(false),
  peers: {
    table: peersFaults,
    draw: drawPeers,
    run: (seed) => ofServers(simulatePeers(drawPeers(seed), shippedPeer)),
  },
  'servers on etcd': {
    table: etcdFaults,
    draw: drawEtcd,
    run: (seed) => ofServers(simulateEtcd(drawEtcd(seed), shippedFrontEnd)),
  },
};
const all = { ...independent, 'nodes and the adversary': nodes(true) };

/** Calls `use` while the table has an extra fault named `new`. */
async function withFault<T>(table: object, kind: FaultKind, use: () => T | Promise<T>): Promise<T> {
  Object.assign(table, { new: kind });
  try {
    return await use();
  } finally {
    Reflect.deleteProperty(table, 'new');
  }
}

const isNew = ({ fault }: FaultInterval): boolean => fault === 'new';

const seeds = Array.from({ length: 100 }, (_, seed) => seed);

/** Returns the first seed that enables the new fault and several others. */
const seedWithNew = ({ table, draw }: KindOfRun): Promise<number> =>
  withFault(table, idle, () => {
    const seed = seeds.map(draw).findIndex(({ faults }) => faults.has('new') && faults.size > 4);
    expect(seed).toBeGreaterThan(-1);
    return seed;
  });

test.each(Object.entries(all))(
  'in simulations of %s, a newly added kind of fault is enabled for a good share of the seeds, and changes no other option of any seed',
  async (_, { table, draw }) => {
    const before = seeds.map(draw);
    const after = await withFault(table, idle, () => seeds.map(draw));
    const old = after.map((options) => {
      const faults = new Set(options.faults);
      faults.delete('new');
      return { ...options, faults };
    });
    expect(old).toEqual(before);
    expect(after.filter(({ faults }) => faults.has('new')).length).toBeGreaterThan(30);
  },
);

test.each(Object.entries(all))(
  'in a simulation of %s, adding a kind of fault that does nothing changes neither the other faults nor the outcome',
  async (_, kind) => {
    const seed = await seedWithNew(kind);
    const before = await kind.run(seed);
    const after = await withFault(kind.table, idle, () => kind.run(seed));
    expect(after.faults.some(isNew)).toBe(true);
    expect(after.faults.filter((interval) => !isNew(interval))).toEqual(before.faults);
    expect(after.outcome).toEqual(before.outcome);
  },
);

test.each(Object.entries(independent))(
  'in a simulation of %s, adding a kind of fault that loses messages does not change when the other faults begin and end',
  async (_, kind) => {
    const seed = await seedWithNew(kind);
    const { timeLimitMs } = kind.draw(seed);
    /** Times are cut off at the time limit, because the time of the final healing depends on the last replies. */
    const timesOf = (faults: readonly FaultInterval[]) =>
      faults
        .filter((interval) => !isNew(interval) && interval.fromMs < timeLimitMs)
        .map(({ fault, fromMs, toMs }) => [fault, fromMs, Math.min(toMs, timeLimitMs)]);
    const before = await kind.run(seed);
    const after = await withFault(kind.table, harmful, () => kind.run(seed));
    expect(after.outcome).not.toEqual(before.outcome);
    expect(timesOf(before.faults).length).toBeGreaterThan(3);
    expect(timesOf(after.faults)).toEqual(timesOf(before.faults));
  },
);
