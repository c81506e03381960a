/** Real etcd processes that are one cluster on this machine, whose members can be killed and started again. */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { type Socket, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { promisify } from 'node:util';
import { asEtcdError, EtcdError, isIndefinite } from '../../../src/server/store/etcd/errors.ts';
import { Gateway, type GatewayOptions } from '../../../src/server/store/etcd/gateway.ts';
import { Program, temporaryDirectory } from '../process/program.ts';
import { listen } from '../http/proxy.ts';
import { freePort } from '../process/servers.ts';

const versionOutput = spawnSync('etcd', ['--version'], { encoding: 'utf8' }).stdout ?? '';

/** The version of the first `etcd` on the PATH, or undefined if there is none. */
export const etcdVersion: string | undefined = /^etcd Version: (\S+)/m.exec(versionOutput)?.[1];

export const hasEtcd = etcdVersion !== undefined;

/** The program that restores a snapshot. etcd 3.5 added `etcdutl`, and 3.6 removed the command from `etcdctl`. */
const restoreProgram = (): string =>
  !etcdVersion?.startsWith('3.4.') && spawnSync('etcdutl', ['version']).status === 0 ? 'etcdutl' : 'etcdctl';

/** What to add to the name of a test that needs etcd. */
export const etcdSuffix = hasEtcd ? '' : ' (skipped: etcd is not installed)';

const POLL_MS = 20;
const ETCDCTL = { PATH: process.env['PATH'], ETCDCTL_API: '3' };

/** A member. Its ports and its data stay the same when it is started again. */
export class EtcdMember {
  readonly name: string;
  /** Where clients reach it: host and port. */
  readonly endpoint: string;
  readonly #args: readonly string[];
  /** The gateway options with which `ready` connects to this member. */
  readonly #gateway: GatewayOptions;
  #program: Program | undefined;

  constructor(name: string, endpoint: string, args: readonly string[], gateway: GatewayOptions) {
    this.#gateway = gateway;
    this.name = name;
    this.endpoint = endpoint;
    this.#args = args;
  }

  /** The id of its process; undefined while it has none. */
  get pid(): number | undefined {
    return this.#program?.isRunning === true ? this.#program.pid : undefined;
  }

  /** Starts it, and does not wait until it answers. */
  spawn(...more: readonly string[]): void {
    this.#program = new Program('etcd', [...this.#args, ...more]);
  }

  /**
   * Starts the member again after it was killed. Resolves when it has a leader, which requires a majority of the
   * members.
   */
  async start(...more: readonly string[]): Promise<void> {
    this.spawn(...more);
    await this.ready();
  }

  /** Resolves when the member has a leader. Rejects if its process exits first. */
  async ready(): Promise<void> {
    const gateway = new Gateway(this.#gateway);
    try {
      for (;;) {
        // A read waits for a leader before etcd checks the user, so a demand for a login is an answer too.
        const read = { compare: [], success: [{ range: 'ready' }], failure: [] };
        const answer = await gateway.txn(this.endpoint, read, 1000).catch(asEtcdError);
        if (!(answer instanceof EtcdError) || !isIndefinite(answer)) return;
        if (this.pid === undefined) throw new Error(`etcd ${this.name} has ended`);
        await pass(POLL_MS);
      }
    } finally {
      gateway.close();
    }
  }

  /**
   * Restores the member from a snapshot and starts it again. The other members must have stopped. They are restored in
   * the same way, unless `isAlone` makes this member a cluster of its own.
   */
  async restore(snapshot: string, { isAlone = false } = {}): Promise<void> {
    await this.kill('SIGTERM');
    const valueOf = (flag: string): string => this.#args[this.#args.indexOf(flag) + 1] ?? '';
    const settings = ['--name', '--initial-advertise-peer-urls', '--data-dir'].flatMap((flag) => [
      flag,
      valueOf(flag),
    ]);
    const alone = `${this.name}=${valueOf('--initial-advertise-peer-urls')}`;
    settings.push('--initial-cluster', isAlone ? alone : valueOf('--initial-cluster'));
    rmSync(valueOf('--data-dir'), { recursive: true });
    execFileSync(restoreProgram(), ['snapshot', 'restore', snapshot, ...settings], {
      env: ETCDCTL,
      stdio: 'ignore',
    });
    await this.start();
  }

  /** Saves a snapshot of its data. `access` are the flags of etcdctl for certificates and a user. */
  async save(snapshot: string, access: readonly string[] = []): Promise<void> {
    const url = `${this.#gateway.tls === undefined ? 'http' : 'https'}://${this.endpoint}`;
    // This must not block, because the connections between members pass through proxies in this process.
    await promisify(execFile)(
      'etcdctl',
      ['--endpoints', url, '--dial-timeout=60s', ...access, 'snapshot', 'save', snapshot],
      {
        env: ETCDCTL,
      },
    );
  }

  /** Stops the member's process. The default signal, SIGKILL, simulates a crash. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await this.#program?.kill(signal);
  }
}

export class EtcdCluster {
  readonly members: readonly EtcdMember[];
  /** The gateway options for connecting to the members. */
  readonly gateway: GatewayOptions;
  readonly #peers: Peers;
  readonly #memberIds: string[] = [];
  readonly #peerPorts: readonly number[];

  /** Starts a cluster, passing `args` to each member. Resolves when all members have a leader. */
  static start(members: number, ...args: readonly string[]): Promise<EtcdCluster> {
    return EtcdCluster.startWith(members, args, {});
  }

  /** Like `start`, but the members serve TLS if `gateway` has TLS settings. */
  static async startWith(
    members: number,
    args: readonly string[],
    gateway: GatewayOptions,
  ): Promise<EtcdCluster> {
    const ports = new Set<number>();
    while (ports.size < 2 * members) ports.add(await freePort());
    const peers = new Peers();
    const ways: string[] = [];
    for (const port of [...ports].slice(members)) ways.push(await peers.open(port));
    const cluster = new EtcdCluster([...ports], peers, ways, args, gateway);
    for (const member of cluster.members) member.spawn();
    await Promise.all(cluster.members.map((member) => member.ready()));
    // Newer versions of etcd require a login for a status, so the ids are read before a test can add users.
    const client = new Gateway(gateway);
    for (const endpoint of cluster.endpoints)
      cluster.#memberIds.push((await client.status(endpoint, 60_000)).memberId);
    client.close();
    return cluster;
  }

  private constructor(
    ports: readonly number[],
    peers: Peers,
    ways: readonly string[],
    args: readonly string[],
    gateway: GatewayOptions,
  ) {
    this.gateway = gateway;
    this.#peers = peers;
    this.#peerPorts = ports.slice(ports.length / 2);
    const scheme = gateway.tls === undefined ? 'http' : 'https';
    const directory = temporaryDirectory();
    const advertised = ways.map((way) => `http://${way}`);
    const all = advertised.map((peer, index) => `etcd-${index + 1}=${peer}`).join(',');
    this.members = advertised.map((peer, index) => {
      const name = `etcd-${index + 1}`;
      const endpoint = `127.0.0.1:${ports[index]}`;
      const settings = {
        name,
        'data-dir': join(directory, name),
        'listen-client-urls': `${scheme}://${endpoint}`,
        'advertise-client-urls': `${scheme}://${endpoint}`,
        'listen-peer-urls': `http://127.0.0.1:${this.#peerPorts[index]}`,
        'initial-advertise-peer-urls': peer,
        'initial-cluster': all,
      };
      const flags = Object.entries(settings).flatMap(([flag, value]) => [`--${flag}`, value]);
      return new EtcdMember(name, endpoint, [...flags, ...args], gateway);
    });
  }

  /** Cuts a member off from the other members, but not from its clients. Returns a function that reconnects it. */
  isolate(index: number): () => void {
    const memberId = this.#memberIds[index] ?? '';
    this.#peers.isolate({ to: this.#peerPorts[index] ?? 0, from: BigInt(memberId).toString(16) });
    return () => this.#peers.isolate(undefined);
  }

  /** Where clients reach the first member. */
  get endpoint(): string {
    return this.endpoints[0] ?? '';
  }

  /** Where clients reach the members. */
  get endpoints(): string[] {
    return this.members.map(({ endpoint }) => endpoint);
  }

  /** The ids of the processes that run. */
  get pids(): number[] {
    return this.members.flatMap(({ pid }) => (pid === undefined ? [] : [pid]));
  }
}

/** Matches the header in which a member sends its id at the start of each connection to a peer. */
const FROM = /^x-server-from: ([\da-f]+)\r$/im;

/** A connection between members: the port that it leads to, and the id of the member that has opened it. */
interface Way {
  readonly to: number;
  readonly from: string;
}

/**
 * Proxies the connections between members. Unlike a `Link`, it can also cut connections by the member that opened them.
 */
class Peers {
  readonly #ways = new Map<Socket, Way>();
  #isolated: Way | undefined;

  /** Starts a proxy for the member whose peer port is `to`, and resolves with the proxy's address. */
  open(to: number): Promise<string> {
    const server = createServer((socket) => {
      const onward = connect(to, '127.0.0.1');
      const end = (): void => {
        socket.destroy();
        onward.destroy();
        this.#ways.delete(socket);
      };
      for (const each of [socket, onward]) each.on('error', end).on('close', end);
      socket.once('data', (first: Buffer) => {
        const way = { to, from: FROM.exec(first.toString('latin1'))?.[1] ?? '' };
        this.#ways.set(socket, way);
        if (this.#isCut(way)) return end();
        onward.write(first);
        socket.pipe(onward).pipe(socket);
      });
    });
    return listen(server);
  }

  /** Cuts all peer connections to and from a member. Passing undefined reconnects it. */
  isolate(member: Way | undefined): void {
    this.#isolated = member;
    for (const [socket, way] of this.#ways) if (this.#isCut(way)) socket.destroy();
  }

  #isCut({ to, from }: Way): boolean {
    return to === this.#isolated?.to || from === this.#isolated?.from;
  }
}
