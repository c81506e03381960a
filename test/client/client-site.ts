/**
 * The servers that the client's scenarios run against. They are real processes, each behind a proxy that can lose
 * responses and duplicate requests. A test can kill and restart the servers one after the other.
 */
import type { Random } from '../../src/common/runtime/random.ts';
import { streams } from '../../src/common/sim/random.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../support/etcd/etcd-cluster.ts';
import { until } from '../support/eventually.ts';
import { type Outside, TOKEN } from '../support/process/outside.ts';
import { Proxy } from '../support/http/proxy.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { addressOf, freePort } from '../support/process/servers.ts';

/** The kinds of deployment: one server with a disk, a cluster of three servers, or two servers on etcd. */
export type Kind = 'one server' | 'a cluster of three' | 'two servers on etcd';

interface Setup {
  readonly servers: number;
  readonly canRun: boolean;
  /** The text that is appended to the name of a test, to say why the test is skipped. */
  readonly suffix: string;
}

export const setups: Readonly<Record<Kind, Setup>> = {
  'one server': { servers: 1, canRun: true, suffix: '' },
  'a cluster of three': { servers: 3, canRun: true, suffix: '' },
  'two servers on etcd': { servers: 2, canRun: hasEtcd, suffix: etcdSuffix },
};

export const kinds: readonly Kind[] = ['one server', 'a cluster of three', 'two servers on etcd'];

/** The share of responses that are lost, and also the share of requests that are duplicated. */
const SHARE = 0.05;

export class ClientSite implements Outside {
  /** How many requests the proxies have passed on normally, left without a response, or duplicated. */
  readonly fates = { whole: 0, 'no answer': 0, twice: 0 };
  readonly #proxies: Proxy[] = [];
  readonly #servers: ServerProcess[];
  fetch?: Outside['fetch'];
  #isLossy = false;
  #kills = 0;

  /** Starts the servers and their proxies. The servers accept requests from pages of `origin`. */
  static async open(kind: Kind, origin?: string): Promise<ClientSite> {
    const etcd = kind === 'two servers on etcd' ? await EtcdCluster.start(1) : undefined;
    const ports: number[] = [];
    while (ports.length < setups[kind].servers) ports.push(await freePort());
    const env = { TOKEN, ...(origin === undefined ? {} : { ALLOW_ORIGIN: origin }) };
    const servers = await Promise.all(
      ports.map((port, index) => {
        const usual = ['--port', `${port}`];
        if (etcd !== undefined) {
          const args = [...usual, '--store', `etcd://${etcd.endpoint}/client`];
          return startServer({ isBare: true, args, env });
        }
        const peers = ports.filter((other) => other !== port).map((other) => `127.0.0.1:${other}`);
        const joined = peers.length === 0 ? [] : ['--peers', peers.join()];
        return startServer({ args: [...usual, '--node-id', `node-${index + 1}`, ...joined], env });
      }),
    );
    const site = new ClientSite(servers);
    for (const [index, { port }] of servers.entries()) {
      const random = streams(1)(`proxy ${index}`);
      site.#proxies.push(await Proxy.open(port, () => site.#fate(random)));
    }
    return site;
  }

  private constructor(servers: ServerProcess[]) {
    this.#servers = servers;
  }

  get endpoints(): readonly string[] {
    return this.#proxies.map(({ address }) => `http://${address}`);
  }

  async setLossy(isLossy: boolean): Promise<void> {
    this.#isLossy = isLossy;
  }

  async cut(): Promise<void> {
    for (const proxy of this.#proxies) proxy.cut();
  }

  async kill(key?: string): Promise<void> {
    const index = this.#kills++ % this.#servers.length;
    const [server, proxy] = [this.#servers[index], this.#proxies[index]];
    if (server === undefined || proxy === undefined) throw new Error('there is no server');
    proxy.target = undefined;
    await server.kill('SIGKILL');
    const again = await server.restart();
    this.#servers[index] = again;
    if (key !== undefined) await again.increment(key, 1, { authorization: `Bearer ${TOKEN}` });
    proxy.target = again.port;
  }

  async shows(values: readonly (readonly [key: string, value: number])[]): Promise<void> {
    for (const server of this.#servers) {
      for (const [key, value] of values) {
        const shown = await until(async () => {
          const counter = await server.read(key);
          return counter.value >= value && counter.value;
        });
        if (shown !== value) throw new Error(`${key} is ${shown} at ${addressOf(server)}, not ${value}`);
      }
    }
  }

  #fate(random: Random): keyof ClientSite['fates'] {
    const drawn = this.#isLossy ? random.next() : 1;
    const fate = drawn < SHARE ? 'no answer' : drawn < 2 * SHARE ? 'twice' : 'whole';
    this.fates[fate]++;
    return fate;
  }
}
