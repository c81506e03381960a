/**
 * Runs an operator's steps on three simulated servers, while clients send increments to each server.
 *
 * After the last step, all disks are repaired, killed servers start again, and the cluster is left to settle. Every
 * server in the cluster must then have each acknowledged increment exactly once, and no server outside the cluster may
 * report that it is serving.
 *
 * An increment may be lost in two cases, provided that no other disk of the cluster has it: its disk is lost, or its
 * server leaves without reaching any peer.
 */
import { pause } from '../../../../src/common/runtime/clock.ts';
import { Network } from '../../../../src/common/sim/network.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { type Disk, Host } from '../../../../src/server/simulation/peers/host.ts';
import { addressOfNode, type CreatePeer, shippedPeer } from '../../../../src/server/simulation/peers/peer.ts';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import {
  after,
  atFirst,
  helperOf,
  type Node,
  NODES,
  othersOf,
  type Standings,
  type Step,
  textOf,
} from './steps.ts';

const KEY = 'k';
/**
 * The delay between a client's increments: short just after a step has begun or ended, and long while a step waits for
 * seconds.
 */
const CLIENT_MS = { busy: 30, calm: 300 };
/** How long a client waits for an answer. */
const CLIENT_TIMEOUT_MS = 1000;
const BETWEEN_MS = 150;
/** Long enough for a server to mark its peers as unreachable. */
const SEEMS_DEAD_MS = 4000;
/** Long enough that the first requests of a starting or stopping server time out. */
const UNANSWERED_MS = 2500;
const MAX_ATTEMPTS = 20;
const MAX_START_MS = 10_000;
const CHECK_MS = 100;
const MAX_REST_MS = 60_000;
/**
 * How long the final state must stay free of problems. This exceeds the two seconds after which a server serves
 * although it has found no peer.
 */
const CALM_MS = 3000;

/** The increments that were sent to the server on one disk. */
interface Ledger {
  readonly node: Node;
  /** The replica ids of the disk. */
  readonly names: Set<string>;
  requested: number;
  acknowledged: number;
  /**
   * How many of the acknowledged increments the cluster must have. This falls when the only disk that has some of them
   * is lost.
   */
  demanded: number;
}

/**
 * Runs the steps. Returns `story`, with one line for the state after each step, and `problem`, which is undefined if
 * nothing is wrong at the end.
 */
export async function play(
  steps: readonly Step[],
  createPeer: CreatePeer = shippedPeer,
): Promise<{ readonly story: readonly string[]; readonly problem: string | undefined }> {
  const clock = new VirtualClock();
  const world = new World(clock, createPeer);
  return clock.run(world.play(steps));
}

class World {
  readonly #clock: VirtualClock;
  /** Every machine on which a server has run. All servers know these addresses from their settings and from beacons. */
  readonly #machines: string[] = [...NODES];
  readonly #hosts: Readonly<Record<Node, Host>>;
  readonly #ledgers = new Map<Disk, Ledger>();
  readonly #backups = new Map<Node, Buffer>();
  readonly #snapshots = new Map<Node, Disk>();
  /** The machine that is cut off from the network, if any. */
  #cutOff: string | undefined;
  readonly #story: string[] = [];
  readonly #failures: string[] = [];
  /** The servers whose disks have had a fault. Their failures are expected, and may be reported after the repair. */
  readonly #faulty = new Set<Node>();
  #standings: Standings = atFirst;
  /** The servers that could not be removed, because no other server knew them. */
  readonly #unknown = new Set<Node>();
  /**
   * The removed servers that got a new disk while no other server was running, so that they cannot learn of their
   * removal.
   */
  readonly #untold = new Set<Node>();
  /** The servers that have been killed, and will be restarted after the last step. */
  readonly #killed = new Set<Node>();
  /** Servers that have started, but have not been seen to serve yet. */
  readonly #starting = new Set<Node>();
  #starts = 0;
  /** Whether a server has taken the address of another, so that an address may not name the server that is meant. */
  #hasReusedAddress = false;
  /** When a step last began or ended. */
  #stepMs = 0;
  #isCounting = true;

  constructor(clock: VirtualClock, createPeer: CreatePeer) {
    this.#clock = clock;
    const random = streams(1);
    const network = new Network({
      model: 'ideal',
      clock,
      latencyMs: () => 1,
      copiesMs: (ms) => [ms],
      isBlocked: (src, dest) => src === this.#cutOff || dest === this.#cutOff,
      onSend: () => {},
      onDelivery: () => {},
    });
    const host = (nodeId: Node): Host =>
      new Host({
        nodeId,
        nodeIds: this.#machines,
        createPeer,
        network,
        clock,
        streams: random,
        clockRate: 1,
        joining: 'configured',
        onFailure: (text) => void (this.#faulty.has(nodeId) || this.#failures.push(text)),
      });
    this.#hosts = { a: host('a'), b: host('b'), c: host('c') };
  }

  async play(steps: readonly Step[]): Promise<Awaited<ReturnType<typeof play>>> {
    for (const node of NODES) this.#start(node);
    // A server that is rolled back can only ask the peers that it had met when the snapshot was taken.
    const hasMetAll = (node: Node): boolean =>
      this.#hosts[node].peer?.cluster.peers.length === NODES.length - 1;
    await this.#until(() => NODES.every((node) => this.#isServing(node) && hasMetAll(node)), MAX_START_MS);
    this.#stepMs = this.#clock.nowMs();
    const clients = NODES.map((node) => this.#count(node));
    await pause(this.#clock, BETWEEN_MS);
    for (const node of NODES) await this.#backUp(node);
    for (const node of NODES) this.#snapshots.set(node, this.#hosts[node].disk.snapshot());
    for (const step of steps) {
      // Send some increments, so that requests are in flight when the step begins.
      for (const node of [...NODES, ...NODES]) void this.#increment(node);
      this.#stepMs = this.#clock.nowMs();
      await this.#take(step);
      this.#stepMs = this.#clock.nowMs();
      const next = after(this.#standings, step);
      if (next === undefined) throw new Error(`'${textOf(step)}' makes no sense there`);
      this.#standings = next;
      await pause(this.#clock, BETWEEN_MS);
      this.#tell(textOf(step));
    }
    this.#isCounting = false;
    for (const host of Object.values(this.#hosts)) host.disk.fault = undefined;
    for (const node of this.#killed) {
      this.#start(node);
      this.#standings = after(this.#standings, { kind: 'start', node }) ?? this.#standings;
    }
    await Promise.all(clients);
    let calmMs = 0;
    await this.#until(() => {
      calmMs = this.#problem() === undefined ? calmMs + CHECK_MS : 0;
      return calmMs > CALM_MS;
    }, MAX_REST_MS);
    this.#tell('rest');
    const problem = this.#problem();
    for (const host of Object.values(this.#hosts)) host.kill();
    return { story: this.#story, problem };
  }

  #start(node: Node): void {
    this.#killed.delete(node);
    const host = this.#hosts[node];
    host.start();
    if (!this.#ledgers.has(host.disk)) {
      this.#ledgers.set(host.disk, { node, names: new Set(), requested: 0, acknowledged: 0, demanded: 0 });
    }
    void this.#checkStart(node);
  }

  async #take({ kind, node }: Step): Promise<void> {
    if (node === undefined) {
      for (const host of Object.values(this.#hosts)) host.disk.fault = undefined;
      return;
    }
    const host = this.#hosts[node];
    const helper = helperOf(node, this.#standings);
    const cluster = helper && this.#hosts[helper].peer?.cluster;
    const address = addressOfNode(host.machine);
    switch (kind) {
      case 'start':
        return this.#start(node);
      case 'stop':
        await this.#leave(node, () => host.stop());
        return;
      case 'stop-cut-off':
        this.#cutOff = host.machine;
        await pause(this.#clock, SEEMS_DEAD_MS);
        this.#clock.after(UNANSWERED_MS, () => (this.#cutOff = undefined));
        await Promise.all([this.#leave(node, () => host.stop()), pause(this.#clock, UNANSWERED_MS)]);
        return;
      case 'move':
        await this.#leave(node, () => host.stop());
        host.machine = this.#newMachine();
        return this.#start(node);
      case 'swap':
      case 'reuse': {
        const [next] = othersOf(node);
        const running = [node, next].filter((each) => this.#standings[each].isUp);
        for (const each of running) await this.#hosts[each].stop();
        this.#takeAddress(node, next, kind === 'swap' ? host.machine : this.#newMachine());
        for (const each of running) this.#start(each);
        return;
      }
      case 'rollback-swap':
      case 'rollback-reuse':
        return this.#rollBackAmongMoves(node, kind);
      case 'kill':
        host.kill();
        if (!this.#standings[node].isRemoved) this.#killed.add(node);
        return;
      case 'wipe':
      case 'restore':
      case 'rollback': {
        this.#noteNames();
        const { disk } = host;
        host.wipe();
        this.#lose(disk);
        if (kind === 'restore') await this.#restore(node);
        if (this.#standings[node].isRemoved && !NODES.some((each) => each !== node && this.#isThere(each)))
          this.#untold.add(node);
        return kind === 'rollback' ? this.#rollBack(node) : this.#start(node);
      }
      case 'remove':
        this.#killed.delete(node);
        await this.#leave(node, () => this.#remove(node, helper), helper && [helper]);
        return;
      case 'register':
        await cluster?.register(address);
        return;
      case 'hang':
      case 'fill':
        this.#faulty.add(node);
        host.disk.fault = kind === 'hang' ? 'hung' : 'full';
    }
  }

  #newMachine(): string {
    const machine = `machine${this.#machines.length}`;
    this.#machines.push(machine);
    return machine;
  }

  /** Gives `taker` the address of `owner`, which moves to `machine`. Both must be down. */
  #takeAddress(taker: Node, owner: Node, machine: string): void {
    this.#hosts[taker].machine = this.#hosts[owner].machine;
    this.#hosts[owner].machine = machine;
    this.#hasReusedAddress = true;
  }

  /**
   * Rolls a server back in a power cut after which addresses change. Only one peer, the holder, has the server's latest
   * counts. The holder starts last, and until then another server answers at its address.
   */
  async #rollBackAmongMoves(node: Node, kind: 'rollback-swap' | 'rollback-reuse'): Promise<void> {
    const host = this.#hosts[node];
    const [holder, third] = othersOf(node);
    this.#hosts[third].kill();
    await pause(this.#clock, 2 * BETWEEN_MS);
    this.#hosts[holder].kill();
    this.#noteNames();
    const { disk } = host;
    host.wipe();
    this.#lose(disk);
    host.disk = this.#snapshots.get(node)?.snapshot() ?? host.disk;
    if (kind === 'rollback-swap') this.#takeAddress(node, holder, host.machine);
    else this.#takeAddress(third, holder, this.#newMachine());
    this.#start(third);
    await pause(this.#clock, BETWEEN_MS);
    this.#start(node);
    await pause(this.#clock, UNANSWERED_MS);
    this.#start(holder);
  }

  /**
   * Removes a server as an operator would. If the helper does not know the server yet, for example because the helper
   * has just started, the operator tries again. If the helper only knows the address, the operator asks another server.
   */
  async #remove(node: Node, helper: Node | undefined): Promise<void> {
    const addresses = new Set([this.#hosts[node].machine, node].map(addressOfNode));
    // A server that is down may have lost its address to another server, or may have been given another server's
    // address. Only its node id is then unambiguous.
    const exactId = this.#standings[node].isUp ? addressOfNode(this.#hosts[node].machine) : node;
    const ids = this.#hasReusedAddress ? [exactId] : addresses;
    const helpers = new Set([helper, ...NODES.filter((each) => each !== node && !this.#isGone(each))]);
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      for (const id of ids) {
        for (const each of helpers) {
          const result = each && (await this.#hosts[each].peer?.cluster.remove(id));
          if (result?.kind === 'removed') return;
        }
      }
      await pause(this.#clock, BETWEEN_MS);
    }
    // No server has met this one since all of them restarted. It has not been removed, so it may come back.
    this.#unknown.add(node);
  }

  /**
   * Runs `leaving`, which stops or removes a server. Records a failure if the server leaves with increments that it
   * could have handed over to one of `receivers`.
   */
  async #leave(node: Node, leaving: () => Promise<void>, receivers: readonly Node[] = NODES): Promise<void> {
    const { disk, peer } = this.#hosts[node];
    const canReceive = receivers.some((each) => each !== node && this.#isWell(each));
    const canHandOver = peer !== undefined && disk.fault === undefined && canReceive;
    await leaving();
    this.#noteNames();
    const without = NODES.filter((each) => each !== node && !this.#isGone(each));
    if (!canHandOver) return this.#lose(disk);
    for (const ledger of this.#ledgers.values()) {
      const taken = shareOn(disk, ledger);
      const left = Math.max(...without.map((each) => shareOn(this.#hosts[each].disk, ledger)));
      if (left < Math.min(taken, ledger.demanded)) {
        this.#failures.push(
          `${node} left with ${taken} of ${ledger.node}'s increments, of which others had ${left}`,
        );
      }
    }
  }

  /** Handles the loss of a disk: lowers `demanded` in the ledgers to what the remaining disks of the cluster have. */
  #lose(lost: Disk): void {
    const remaining = NODES.filter((node) => !this.#isGone(node))
      .map((node) => this.#hosts[node].disk)
      .filter((disk) => disk !== lost);
    for (const [disk, ledger] of this.#ledgers) {
      if (disk !== lost && remaining.includes(disk)) continue;
      const held = Math.max(0, ...remaining.map((each) => shareOn(each, ledger)));
      ledger.demanded = Math.min(ledger.demanded, held);
    }
  }

  /** Whether a server has left the cluster, and comes back only by another step. */
  #isGone(node: Node): boolean {
    const { isUp, isRemoved } = this.#standings[node];
    return (isRemoved && !this.#unknown.has(node)) || (!isUp && !this.#killed.has(node));
  }

  /** Whether a server of the cluster is running. */
  #isThere(node: Node): boolean {
    return !this.#isGone(node) && !this.#killed.has(node);
  }

  /** Whether a server is able to receive and store the counts of another server. */
  #isWell(node: Node): boolean {
    const { peer, disk } = this.#hosts[node];
    const canStore = disk.fault === undefined && peer?.store.failure === undefined;
    return !this.#isGone(node) && this.#isServing(node) && canStore;
  }

  #isServing(node: Node): boolean {
    return this.#hosts[node].peer?.state === 'serving';
  }

  async #count(node: Node): Promise<void> {
    while (this.#isCounting) {
      await Promise.race([this.#increment(node), pause(this.#clock, CLIENT_TIMEOUT_MS)]);
      await pause(
        this.#clock,
        this.#clock.nowMs() - this.#stepMs < 2 * BETWEEN_MS ? CLIENT_MS.busy : CLIENT_MS.calm,
      );
    }
  }

  async #increment(node: Node): Promise<void> {
    const host = this.#hosts[node];
    const ledger = this.#ledgers.get(host.disk);
    if (ledger === undefined || host.peer === undefined) return;
    ledger.requested++;
    this.#noteNames();
    try {
      await host.request(({ store }) => store.increment([{ key: KEY, amount: 1 }]));
      ledger.acknowledged++;
      ledger.demanded++;
    } catch {
      // The increment has failed, but it may still have been counted.
    }
  }

  /** Records a failure if a server that has just started serves with less than its peers had at its start. */
  async #checkStart(node: Node): Promise<void> {
    const host = this.#hosts[node];
    const { disk, peer } = host;
    const start = ++this.#starts;
    const isThere = (each: Node): boolean => this.#hosts[each].peer !== undefined || this.#starting.has(each);
    const others = NODES.filter((each) => each !== node && isThere(each));
    // A server joins by comparing its counters with any one peer, provided that it finds the peer and can store the
    // peer's counts. A peer that starts later may have less, so the check only applies while nothing else changes.
    const disks = others.map((each) => this.#hosts[each].disk);
    const isCalm = (): boolean =>
      others.every((each, index) => this.#isWell(each) && this.#hosts[each].disk === disks[index]) &&
      NODES.every((each) => !this.#faulty.has(each) && this.#hosts[each].machine === each);
    const canTell = others.length > 0 && isCalm() && this.#cutOff === undefined;
    const least = Math.min(...others.map((each) => valueOf(this.#hosts[each].disk)));
    this.#starting.add(node);
    await this.#until(() => host.peer !== peer && this.#isServing(node), MAX_START_MS, 1);
    this.#starting.delete(node);
    const isSame = host.disk === disk && isCalm() && start === this.#starts && this.#cutOff === undefined;
    const value = valueOf(disk);
    if (canTell && isSame && this.#isServing(node) && value < least) {
      this.#failures.push(`${node} serves with ${value}, but the others had ${least} when it started`);
    }
  }

  async #backUp(node: Node): Promise<void> {
    const pieces: Buffer[] = [];
    for await (const piece of this.#hosts[node].peer?.store.backup() ?? []) pieces.push(piece);
    this.#backups.set(node, Buffer.concat(pieces));
  }

  async #restore(node: Node): Promise<void> {
    const backup = this.#backups.get(node) ?? Buffer.alloc(0);
    const pieces = async function* (): AsyncGenerator<Buffer> {
      yield backup;
    };
    await restoreBackup(pieces(), this.#hosts[node].disk.mount(this.#clock));
  }

  /**
   * Starts a server on the snapshot of its disk, while it is cut off. Its later increments get a new ledger, whatever
   * its replica id is.
   */
  async #rollBack(node: Node): Promise<void> {
    const host = this.#hosts[node];
    host.disk = this.#snapshots.get(node)?.snapshot() ?? host.disk;
    this.#cutOff = host.machine;
    this.#start(node);
    await pause(this.#clock, UNANSWERED_MS);
    this.#cutOff = undefined;
    // The snapshot is older than the removal, so a removed server has accepted increments again. Give it time to learn
    // of its removal and to hand them over while it is still running.
    if (this.#standings[node].isRemoved) await pause(this.#clock, MAX_START_MS);
  }

  /** Adds the present replica id of each disk to the ledger of that disk. */
  #noteNames(): void {
    for (const { disk } of Object.values(this.#hosts)) {
      const name = disk.replicaId;
      // A disk that was rolled back starts with a replica id that belongs to the ledger of the original disk.
      if (name !== undefined && ![...this.#ledgers.values()].some(({ names }) => names.has(name)))
        this.#ledgers.get(disk)?.names.add(name);
    }
  }

  async #until(isDone: () => boolean, timeoutMs: number, everyMs = CHECK_MS): Promise<void> {
    for (let ms = 0; ms < timeoutMs && !isDone(); ms += everyMs) await pause(this.#clock, everyMs);
  }

  /** Describes the first thing that is wrong at this moment, or returns undefined if nothing is. */
  #problem(): string | undefined {
    this.#noteNames();
    const [failure] = this.#failures;
    if (failure !== undefined) return failure;
    for (const node of NODES) {
      const { disk } = this.#hosts[node];
      if (this.#isGone(node)) {
        if (this.#isServing(node) && !this.#untold.has(node))
          return `${node} says that it serves, but it is out of the cluster`;
        continue;
      }
      if (!this.#isServing(node)) return `${node} does not serve`;
      for (const ledger of this.#ledgers.values()) {
        const share = shareOn(disk, ledger);
        const counted = `${share} of the increments at ${ledger.node}`;
        if (share < ledger.demanded) return `${node} has ${counted}: ${ledger.demanded} were acknowledged`;
        if (share > ledger.requested) return `${node} has ${counted}: ${ledger.requested} were requested`;
      }
    }
    return undefined;
  }

  #tell(step: string): void {
    const states = NODES.map((node) => {
      const { peer, disk } = this.#hosts[node];
      const fault = disk.fault === undefined ? '' : `, disk ${disk.fault}`;
      return `${node} ${peer === undefined ? 'is down' : `${peer.state} with ${valueOf(disk)}${fault}`}`;
    });
    this.#story.push(`${step.padEnd(16)}${states.join('; ')}`);
  }
}

const valueOf = ({ store }: Disk): number => store?.counters.get(KEY)?.value ?? 0;

/** Returns how many of the increments in a ledger are on `disk`. */
function shareOn(disk: Disk, { names }: Ledger): number {
  return [...disk.parts(KEY)].reduce((sum, [name, total]) => sum + (names.has(name) ? total : 0), 0);
}
