/**
 * A server on etcd that can be killed, paused and cut off. It keeps its port across restarts, and reaches each etcd
 * member through a `Link`.
 */
import type { EtcdAccess } from '../../../support/etcd/etcd-access.ts';
import type { EtcdCluster } from '../../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../../support/eventually.ts';
import { Link, type LinkState, portOf } from '../../../support/http/proxy.ts';
import { ServerProcess } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';

/** Clients retry within seconds, so a short idempotency window is enough and keeps the state small. */
const ARGUMENTS = ['--idempotency-window-s', '120'];

export class FrontEnd {
  readonly name: string;
  readonly port: number;
  /** One link to each etcd member. */
  readonly links: readonly Link[];
  /** How often the server has logged each message. */
  readonly said = new Map<string, number>();
  readonly #access: EtcdAccess;
  /** The indexes of the etcd members that the server cannot reach. */
  readonly #unreached = new Set<number>();
  #process: ServerProcess;
  #isServing = false;
  #isStopped = false;
  /** The number of times that the server was killed or paused. */
  #interruptions = 0;

  /** Starts a server, and resolves when it serves and sends its requests to the etcd member with the index `member`. */
  static async open(name: string, etcd: EtcdCluster, access: EtcdAccess, member: number): Promise<FrontEnd> {
    const links = await Promise.all(etcd.endpoints.map((endpoint) => Link.open(portOf(endpoint))));
    const frontEnd = new FrontEnd(name, await freePort(), links, access);
    await frontEnd.#serving();
    // A server needs most members to start, so the others are only cut off afterward, until it has failed over.
    const others = [...links.keys()].filter((each) => each !== member);
    frontEnd.setLinks(others, 'cut');
    await eventually(() => frontEnd.#process.read('any'));
    frontEnd.setLinks(others, 'whole');
    return frontEnd;
  }

  private constructor(name: string, port: number, links: readonly Link[], access: EtcdAccess) {
    this.#access = access;
    this.name = name;
    this.port = port;
    this.links = links;
    this.#process = this.#spawn();
  }

  /**
   * A value that changes with every kill and pause. If it is the same before and after a request, the server was able
   * to answer.
   */
  get interruptions(): number {
    return this.#interruptions;
  }

  /** Whether the server is running and not paused. */
  get isUp(): boolean {
    return this.#process.isRunning && !this.#isStopped;
  }

  /** Whether the server is in a position to learn of increments at other servers. */
  get canHear(): boolean {
    return this.#isServing && !this.#isStopped && this.#unreached.size < this.links.length;
  }

  async kill(): Promise<void> {
    this.#interruptions++;
    this.#isServing = false;
    await this.#process.kill('SIGKILL');
    this.#hear();
  }

  /** Restarts the server after a kill. Resolves when it serves. */
  async start(): Promise<void> {
    this.#process = this.#spawn();
    await this.#serving();
  }

  stop(): void {
    this.#interruptions++;
    this.#isStopped = true;
    process.kill(this.#process.pid, 'SIGSTOP');
  }

  goOn(): void {
    process.kill(this.#process.pid, 'SIGCONT');
    this.#isStopped = false;
  }

  /** Sets the state of the links to the given etcd members. */
  setLinks(members: readonly number[], state: LinkState): void {
    for (const member of members) {
      this.links[member]?.become(state);
      if (state === 'whole') this.#unreached.delete(member);
      else this.#unreached.add(member);
    }
  }

  /** Stops the server cleanly. */
  async end(): Promise<void> {
    await this.#process.kill('SIGTERM');
    this.#hear();
  }

  async #serving(): Promise<void> {
    await this.#process.serving();
    this.#isServing = true;
  }

  #spawn(): ServerProcess {
    const store = this.#access.storeAt(this.links.map(({ address }) => address));
    const args = ['--host', '127.0.0.1', '--port', String(this.port), '--store', store, ...ARGUMENTS];
    return new ServerProcess({ isBare: true, args: [...args, ...this.#access.arguments] });
  }

  #hear(): void {
    for (const { level, message } of this.#process.notes) {
      const line = `${String(level)}: ${String(message).replaceAll(/\d+/g, 'N')}`;
      this.said.set(line, (this.said.get(line) ?? 0) + 1);
    }
  }
}
