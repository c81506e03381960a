/** A front end that crashes, stands still and is cut off. It comes back to its port, and reaches each member of etcd by a link. */
import type { EtcdAccess } from '../support/etcd/etcd-access.ts';
import type { EtcdCluster } from '../support/etcd/etcd-cluster.ts';
import { Link, type LinkState, portOf } from '../support/http/proxy.ts';
import { ServerProcess } from '../support/process/server-process.ts';
import { freePort } from '../support/process/servers.ts';

/** Answers are asked for again within seconds: etcd need not keep all of them for ten minutes. */
const ARGUMENTS = ['--idempotency-window-s', '120'];

export class FrontEnd {
  readonly name: string;
  readonly port: number;
  /** To each member of etcd. */
  readonly links: readonly Link[];
  /** How often it has said what. */
  readonly said = new Map<string, number>();
  readonly #access: EtcdAccess;
  /** The members of etcd that it does not reach. */
  readonly #unreached = new Set<number>();
  #process: ServerProcess;
  #isServing = false;
  #isStopped = false;
  /** Counts its kills and stops. */
  #interruptions = 0;

  /** Resolves when it serves, on one member of etcd. */
  static async open(name: string, etcd: EtcdCluster, access: EtcdAccess, member: number): Promise<FrontEnd> {
    const links = await Promise.all(etcd.endpoints.map((endpoint) => Link.open(portOf(endpoint))));
    const others = [...links.keys()].filter((each) => each !== member);
    const frontEnd = new FrontEnd(name, await freePort(), links, access);
    frontEnd.setLinks(others, 'cut');
    await frontEnd.#serving();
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

  /** What there was of kills and stops: whoever asks it something and finds this unchanged had a fair chance of an answer. */
  get interruptions(): number {
    return this.#interruptions;
  }

  /** Whether it runs and does not stand still. */
  get isUp(): boolean {
    return this.#process.isRunning && !this.#isStopped;
  }

  /** Whether it could hear of increments at the others. */
  get canHear(): boolean {
    return this.#isServing && !this.#isStopped && this.#unreached.size < this.links.length;
  }

  async kill(): Promise<void> {
    this.#interruptions++;
    this.#isServing = false;
    await this.#process.kill('SIGKILL');
    this.#hear();
  }

  /** Starts it after a kill. Resolves when it serves. */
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

  /** Sets the links to some members of etcd. */
  setLinks(members: readonly number[], state: LinkState): void {
    for (const member of members) {
      this.links[member]?.become(state);
      if (state === 'whole') this.#unreached.delete(member);
      else this.#unreached.add(member);
    }
  }

  /** Ends it as an operator does. */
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
