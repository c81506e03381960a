/**
 * Tests the adversary, which schedules the faults for `--nemesis all`, on a cluster of stub nodes: how often faults are
 * active, how many nodes they affect, and that they end.
 */
import { describe, expect, test } from 'vitest';
import type { Message } from '../../../src/common/message.ts';
import { Adversary } from '../../../src/common/sim/adversary.ts';
import { nodesFaults } from '../../../src/workbench/run/options.ts';
import { nodeNames } from '../../../src/common/sim/network.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

const INTERVAL_MS = 300;

/** A periodic sample of the cluster's state. */
interface Sample {
  /** The number of nodes that are dead, paused, or unable to use the store. */
  readonly hit: number;
  readonly active: string;
}

/** Runs the adversary for a minute of virtual time, while every node sends each kind of message every 10 ms. */
async function watch(seed: number, nodeCount: number) {
  const clock = new VirtualClock();
  const nodeIds = nodeNames(nodeCount);
  const dead = new Set<string>();
  const paused = new Set<string>();
  /** The nodes whose requests the store is holding back. */
  const waiting = new Set<string>();
  const samples: Sample[] = [];
  const struck: string[] = [];
  let sending = '';
  const adversary = new Adversary({
    kinds: nodesFaults,
    intervalMs: INTERVAL_MS,
    targets: {
      nodeIds,
      nodes: {
        kill: (nodeId) => {
          if (dead.has(nodeId)) throw new Error(`${nodeId} is dead already`);
          if (sending !== '') struck.push(sending);
          dead.add(nodeId);
        },
        restart: (nodeId) => {
          dead.delete(nodeId);
          clock.after(20, () => send(nodeId, 'c0', 'init_ok'));
        },
        pause: (nodeId) => paused.add(nodeId),
        resume: (nodeId) => paused.delete(nodeId),
      },
      store: {
        pause: (nodeId) => waiting.add(nodeId),
        resume: (nodeId) => waiting.delete(nodeId),
      },
    },
    clock,
    streams: streams(seed),
  });
  function send(src: string, dest: string, type: string): void {
    if (dead.has(src) || paused.has(src)) return;
    const message: Message = { src, dest, body: { type } };
    sending = `${src} ${type}`;
    adversary.onSend(message);
    sending = '';
    adversary.active.copiesMs(0, message);
  }
  const isHit = (nodeId: string): boolean =>
    dead.has(nodeId) ||
    paused.has(nodeId) ||
    waiting.has(nodeId) ||
    adversary.active.isBlocked(nodeId, 'seq-kv') ||
    adversary.active.isBlocked('seq-kv', nodeId);
  const look = (): void => {
    samples.push({ hit: nodeIds.filter(isHit).length, active: adversary.active.description });
    for (const nodeId of nodeIds) {
      send(nodeId, 'c1', 'add_ok');
      send(nodeId, 'seq-kv', 'cas');
      send(nodeId, 'seq-kv', 'read');
    }
    clock.after(10, look);
  };
  adversary.start();
  look();
  await clock.run(new Promise<void>((resolve) => clock.after(60_000, resolve)));
  adversary.heal();
  return { adversary, samples, struck, dead, paused, isBlocked: nodeIds.some(isHit) };
}

const share = (samples: readonly Sample[], is: (sample: Sample) => boolean): number =>
  samples.filter(is).length / samples.length;

describe.each([3, 5, 9])('the adversary in a cluster of %i nodes', (nodeCount) => {
  test('leaves a majority of the nodes healthy for more than 95 percent of the time', async () => {
    const { samples } = await watch(1, nodeCount);
    expect(share(samples, ({ hit }) => 2 * hit > nodeCount)).toBeLessThan(0.05);
  });
});

describe.each([1, 2, 3, 5, 9])('the adversary in a cluster of size %i', (nodeCount) => {
  test('keeps faults active for much of the time, but also leaves periods without any fault', async () => {
    const { samples } = await watch(2, nodeCount);
    expect(share(samples, ({ active }) => active === '')).toBeGreaterThan(0.05);
    expect(share(samples, ({ active }) => active === '')).toBeLessThan(nodeCount === 1 ? 0.7 : 0.5);
    expect(share(samples, ({ hit }) => hit > 0)).toBeGreaterThan(nodeCount === 1 ? 0.005 : 0.1);
  });

  test('ends every fault, and restarts and resumes every node, when heal is called', async () => {
    const { adversary, dead, paused, isBlocked } = await watch(3, nodeCount);
    expect([dead.size, paused.size, isBlocked, adversary.active.description]).toEqual([0, 0, false, '']);
    expect(adversary.active.intervals.every(({ toMs }) => toMs <= 60_000)).toBe(true);
  });
});

test('the adversary kills nodes at the moment they send an acknowledgement, a write or a read', async () => {
  const { struck } = await watch(7, 3);
  const kinds = new Set(struck.map((message) => message.split(' ')[1]));
  expect(kinds).toEqual(new Set(['add_ok', 'cas', 'read']));
});

test('the adversary produces the same faults for the same seed, and different faults for another seed', async () => {
  const trace = async (seed: number) => (await watch(seed, 5)).adversary.active.intervals;
  const first = await trace(5);
  expect(first.length).toBeGreaterThan(50);
  expect(await trace(5)).toEqual(first);
  expect(await trace(6)).not.toEqual(first);
});
