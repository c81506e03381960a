/**
 * Measures how the costs of a cluster grow with the number of servers. It runs in virtual time, on a network that has a
 * latency of one millisecond and loses no messages.
 */
import { Host } from '../../../src/server/simulation/peers/host.ts';
import { shippedPeer } from '../../../src/server/simulation/peers/peer.ts';
import { Network, nodeNames } from '../../../src/common/sim/network.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { median } from '../measure.ts';
import type { Plot, Point } from './plot.ts';

const SERVERS = [3, 10, 20, 30, 50, 70, 100];
const LATENCY_MS = 1;
const IDLE_MS = 60_000;
const INCREMENTS = 25;
/** The pause between increments. It is not a multiple of any interval of the servers' periodic work. */
const PAUSE_MS = 137;

export async function clusterGrowth(): Promise<Plot[]> {
  const costs: (readonly [servers: number, cost: Cost])[] = [];
  for (const servers of SERVERS) costs.push([servers, await measure(servers)]);
  const points = (of: (cost: Cost) => number): Point[] => costs.map(([servers, cost]) => [servers, of(cost)]);
  return [
    {
      name: 'cluster-delay',
      title: 'Until all servers show an increment',
      note: `${LATENCY_MS} ms from server to server`,
      over: 'servers',
      measured: 'ms, median',
      lines: [{ text: '', colour: 'c0', className: 'thick', points: points(({ showMs }) => showMs) }],
    },
    {
      name: 'cluster-idle',
      title: 'Idle traffic',
      note: 'signatures included, HTTP headers not',
      over: 'servers',
      measured: 'kB/s, sent and received by each',
      lines: [
        { text: '', colour: 'c0', className: 'thick', points: points(({ idleBytes }) => idleBytes / 1000) },
      ],
    },
  ];
}

interface Cost {
  /** The median time until all servers show an increment. */
  readonly showMs: number;
  /** The bytes that an idle server sends and receives per second. */
  readonly idleBytes: number;
}

function measure(count: number): Promise<Cost> {
  const clock = new VirtualClock();
  const nodeIds = nodeNames(count);
  let bytes = 0;
  const network = new Network({
    model: 'ideal',
    clock,
    latencyMs: () => LATENCY_MS,
    copiesMs: (latencyMs) => [latencyMs],
    isBlocked: () => false,
    onSend: ({ body }) => {
      bytes += String(body['text']).length;
    },
    onDelivery: () => {},
  });
  const hosts = nodeIds.map(
    (nodeId) =>
      new Host({
        nodeId,
        nodeIds,
        createPeer: shippedPeer,
        network,
        clock,
        streams: streams(1),
        clockRate: 1,
        joining: 'beacons',
        onFailure: (problem) => {
          throw new Error(problem);
        },
      }),
  );
  const pass = (durationMs: number): Promise<void> =>
    new Promise((resolve) => void clock.after(durationMs, resolve));
  /** Resolves with the time until `holds` returns true, to the millisecond. */
  const until = async (holds: () => boolean): Promise<number> => {
    const startMs = clock.nowMs();
    while (!holds()) await pass(1);
    return Math.round(clock.nowMs() - startMs);
  };
  const run = async (): Promise<Cost> => {
    for (const host of hosts) host.start();
    await pass(30_000);
    const timesMs: number[] = [];
    while (timesMs.length < INCREMENTS) {
      const value = timesMs.length + 1;
      void hosts[0]?.peer?.store.increment([{ key: 'default', amount: 1 }]);
      timesMs.push(
        await until(() => hosts.every(({ peer }) => peer?.store.counters.get('default')?.value === value)),
      );
      await pass(PAUSE_MS);
    }
    await pass(10_000);
    bytes = 0;
    await pass(IDLE_MS);
    for (const host of hosts) host.kill();
    return { showMs: median(timesMs), idleBytes: (2 * bytes) / count / (IDLE_MS / 1000) };
  };
  return clock.run(run());
}
