/**
 * Runs harmless steps, such as clean restarts, on simulated servers that all answer, and lists their side effects.
 *
 * These side effects are called traces here: a new replica id, a change in the members, a warning, a slow stop, or a
 * wrong count.
 */
import { pause } from '../../../../src/common/runtime/clock.ts';
import { Network } from '../../../../src/common/sim/network.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { clusterFigures } from '../../../../src/server/http/server-routes.ts';
import { Host } from '../../../../src/server/simulation/peers/host.ts';
import { addressOfNode, nodeAtAddress, shippedPeer } from '../../../../src/server/simulation/peers/peer.ts';
import { NODES, type Node } from './steps.ts';

export interface Setup {
  readonly servers: 1 | 3;
  /**
   * How servers find each other. With `stale DNS`, the DNS still lists the previous address of a server that has moved.
   */
  readonly discovery: 'beacons' | 'DNS' | 'stale DNS';
  /** Whether each server advertises a name that stays the same when the server moves, as on Kubernetes. */
  readonly isAdvertised: boolean;
  /**
   * The time between two steps. It is either too short for a server to notice that an address is silent, or long
   * enough.
   */
  readonly restMs: number;
}

export const setups: readonly Setup[] = ([1, 3] as const).flatMap((servers) =>
  (['beacons', 'DNS', 'stale DNS'] as const).flatMap((discovery) =>
    [false, true].flatMap((isAdvertised) =>
      [300, 6000].map((restMs) => ({ servers, discovery, isAdvertised, restMs })),
    ),
  ),
);

/**
 * In an `update`, all servers move to new addresses, one after the other. A `shift` is an update in which each server
 * but the first gets the address that the previous server has left. In a `swap`, a and b go down, and start together at
 * each other's addresses. In a `rotate`, all three servers do that. In a `reboot`, all three go down and start together
 * at their own addresses.
 */
export type HarmlessStep = `${'restart' | 'move'} ${Node}` | 'update' | (typeof groupSteps)[number];
export const groupSteps = ['shift', 'swap', 'rotate', 'reboot'] as const;

/**
 * Generates every sequence of `length` steps. Of the sequences that differ only in the names of the servers, it
 * generates one.
 */
export function* harmlessSequences(
  length: number,
  servers: number,
  steps: readonly HarmlessStep[] = [],
): Generator<readonly HarmlessStep[]> {
  if (steps.length === length) return void (yield steps);
  const named = NODES.filter((node) => steps.some((step) => step.endsWith(` ${node}`))).length;
  const nodes = NODES.slice(0, Math.min(servers, named + 1));
  const next = nodes.flatMap((node): HarmlessStep[] => [`restart ${node}`, `move ${node}`]);
  for (const step of servers > 1 ? [...next, 'update' as const] : next)
    yield* harmlessSequences(length, servers, [...steps, step]);
}

const KEY = 'k';
const MAX_STOP_MS = 2000;
const MAX_START_MS = 10_000;
/** The time between the last step and the check. A condition that clears within this time triggers no alert. */
const SETTLE_MS = 30_000;

/** Runs the steps, and returns one sentence for each trace that they leave. */
export function tracesOf(setup: Setup, steps: readonly HarmlessStep[]): Promise<string[]> {
  const clock = new VirtualClock();
  return clock.run(new World(clock, setup).play(steps));
}

class World {
  readonly #clock: VirtualClock;
  readonly #setup: Setup;
  readonly #hosts: readonly Host[];
  /** The machines that a starting server has as configured peers, or sends beacons to. */
  readonly #machines: string[] = [];
  readonly #traces = new Set<string>();
  #acknowledged = 0;
  #moves = 0;

  constructor(clock: VirtualClock, setup: Setup) {
    this.#clock = clock;
    this.#setup = setup;
    const network = new Network({
      model: 'ideal',
      clock,
      latencyMs: () => 1,
      copiesMs: (ms) => [ms],
      isBlocked: () => false,
      onSend: () => {},
      onDelivery: () => {},
    });
    const random = streams(1);
    this.#hosts = NODES.slice(0, setup.servers).map(
      (nodeId) =>
        new Host({
          nodeId,
          nodeIds: this.#machines,
          createPeer: (ports) =>
            shippedPeer({
              ...ports,
              at: setup.isAdvertised ? addressOfNode(`${nodeId}.name`) : ports.at,
              transport: {
                send: (address, ...rest) => ports.transport.send(this.#resolve(address), ...rest),
              },
              warn: (text) => this.#traces.add(`${nodeId} warns: ${text}`),
            }),
          network,
          clock,
          streams: random,
          clockRate: 1,
          joining: setup.discovery === 'beacons' ? 'beacons' : 'configured',
          onFailure: (text) => this.#traces.add(text),
        }),
    );
    this.#machines.push(...this.#hosts.map(({ machine }) => machine));
  }

  async play(steps: readonly HarmlessStep[]): Promise<string[]> {
    await Promise.all(this.#hosts.map((host) => this.#start(host)));
    await this.#countAndRest();
    await pause(this.#clock, MAX_START_MS);
    const before = this.#hosts.map((host) => this.#standingOf(host));
    for (const step of steps) {
      if (step === 'swap') await this.#restartTogether(this.#hosts.slice(0, 2), 1);
      else if (step === 'rotate') await this.#restartTogether(this.#hosts, 1);
      else if (step === 'reboot') await this.#restartTogether(this.#hosts, 0);
      else await this.#restartInTurn(step);
    }
    await pause(this.#clock, SETTLE_MS);
    for (const [index, host] of this.#hosts.entries()) {
      const now = this.#standingOf(host);
      if (now !== before[index]) this.#traces.add(`${before[index]} has become ${now}`);
      const value = host.disk.store?.counters.get(KEY)?.value;
      if (value !== this.#acknowledged)
        this.#traces.add(`${host.nodeId} has ${value} of ${this.#acknowledged}`);
    }
    for (const host of this.#hosts) host.kill();
    return [...this.#traces];
  }

  async #restartInTurn(step: HarmlessStep): Promise<void> {
    const isForAll = step === 'update' || step === 'shift';
    const hosts = this.#hosts.filter(({ nodeId }) => isForAll || step.endsWith(` ${nodeId}`));
    let freed: string | undefined;
    for (const host of hosts.toReversed()) {
      await this.#stop(host);
      const { machine } = host;
      if (!step.startsWith('restart')) this.#move(host, freed ?? `machine${++this.#moves}`);
      if (step === 'shift') freed = machine;
      await this.#start(host);
      await this.#countAndRest();
    }
  }

  /** Cuts the power of the servers, and starts each at the address of the server that is `offset` places after it. */
  async #restartTogether(hosts: readonly Host[], offset: number): Promise<void> {
    const machines = hosts.map(({ machine }) => machine);
    for (const host of hosts) host.kill();
    for (const [index, host] of hosts.entries())
      host.machine = machines[(index + offset) % hosts.length] ?? host.machine;
    await Promise.all(hosts.map((host) => this.#start(host)));
    await this.#countAndRest();
  }

  #resolve(address: string): string {
    const named = this.#hosts.find(({ nodeId }) => nodeAtAddress(address) === `${nodeId}.name`);
    return named === undefined ? address : addressOfNode(named.machine);
  }

  #move(host: Host, to: string): void {
    const stale = this.#setup.discovery === 'stale DNS' ? [host.machine] : [];
    host.machine = to;
    this.#machines.splice(0, Infinity, ...this.#hosts.map(({ machine }) => machine), ...stale);
  }

  async #start(host: Host): Promise<void> {
    host.start();
    for (let ms = 0; ms < MAX_START_MS && host.peer?.state !== 'serving'; ms += 50)
      await pause(this.#clock, 50);
  }

  async #stop(host: Host): Promise<void> {
    const startMs = this.#clock.nowMs();
    await host.stop();
    if (this.#clock.nowMs() - startMs > MAX_STOP_MS) this.#traces.add(`${host.nodeId} stops slowly`);
  }

  async #countAndRest(): Promise<void> {
    for (const host of this.#hosts) {
      // A real server resolves the names of its peers at intervals.
      if (this.#setup.discovery !== 'beacons')
        for (const machine of this.#machines) host.peer?.cluster.addConfiguredPeer(addressOfNode(machine));
      await host.request(({ store }) => store.increment([{ key: KEY, amount: 1 }]));
      this.#acknowledged++;
    }
    await pause(this.#clock, this.#setup.restMs);
  }

  /** Describes a server by its replica id, and by the metrics about its members and its replication lag. */
  #standingOf({ disk, peer }: Host): string {
    const [members, , lag] = peer === undefined ? [] : clusterFigures(peer.cluster);
    const states = [...(members?.value instanceof Map ? members.value : [])].filter(([, count]) => count > 0);
    return `${disk.replicaId} with the members [${states.join(' ')}] and a lag of ${Number(lag?.value)} s`;
  }
}
