/** Five servers whose clients never stop, while servers crash, links break and one disk is lost. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as after } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Random } from '../../../../src/common/runtime/random.ts';
import { below, pick, shuffled, streams } from '../../../../src/common/sim/random.ts';
import { eventually } from '../../../support/eventually.ts';
import { Load } from '../../../support/http/load.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import { Link, type LinkState } from '../../../support/http/proxy.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';

let servers: readonly RestartingServer[] = [];

const SEED = 20_260_101;
/** More would keep servers on a busy machine from answering each other in time. */
const CLIENTS = 40;
/** Each with a server that crashes. */
const STRIKES = 10;
const INCREMENTS = 1000;
const KEYS = Array.from({ length: 20 }, (_, n) => `key-${n}`);

/** A server that crashes and runs again. Its peers reach it through a link, its clients directly. */
class RestartingServer {
  readonly id: string;
  readonly port: number;
  readonly link: Link;
  readonly #dataDir = join(temporaryDirectory(), 'data');
  #server: Promise<ServerProcess> | undefined;

  private constructor(id: string, port: number, link: Link) {
    this.id = id;
    this.port = port;
    this.link = link;
  }

  /** Starts servers that know each other by their links. */
  static async openAll(ids: readonly string[]): Promise<readonly RestartingServer[]> {
    const all: RestartingServer[] = [];
    for (const id of ids) all.push(new RestartingServer(id, await freePort(), await Link.open()));
    for (const server of all) {
      const peers = all.filter((other) => other !== server).map(({ link }) => link.address);
      server.#server = server.#start(peers.join());
    }
    await Promise.all(all.map(({ server }) => server));
    return all;
  }

  /** The server that runs here, as soon as it serves. */
  get server(): Promise<ServerProcess> {
    if (this.#server === undefined) throw new Error('nothing runs here');
    return this.#server;
  }

  /** Kills the server, and starts it again after what is to happen in between. */
  async crash(between: () => Promise<void> = async () => {}): Promise<void> {
    const before = this.server;
    const comeBack = async (): Promise<ServerProcess> => {
      const server = await before;
      await server.kill('SIGKILL');
      await between();
      return server.restart();
    };
    this.#server = comeBack();
    await this.#server;
  }

  /** Crashes, and loses its disk. */
  loseDisk(): Promise<void> {
    return this.crash(async () => rmSync(this.#dataDir, { recursive: true }));
  }

  /** The value of each counter. */
  async values(keys: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const server = await this.server;
    const counters = await Promise.all(keys.map((key) => server.read(key)));
    return new Map(counters.map(({ key, value }) => [key, value]));
  }

  /** What this server holds of the totals under any name of a node, by counter and name. */
  async totalsOf(id: string, keys: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const server = await this.server;
    const counters = await Promise.all(keys.map((key) => server.read(key)));
    const totals = counters.flatMap(({ key, nodes }) =>
      [...nodes]
        .filter(([name]) => name.startsWith(`${id}~`))
        .map(([name, total]) => [`${key} ${name}`, total] as const),
    );
    return new Map(totals);
  }

  async #start(peers: string): Promise<ServerProcess> {
    const { address } = this.link;
    const args = ['--port', `${this.port}`, '--node-id', this.id, '--advertise', address, '--peers', peers];
    this.link.target = this.port;
    return startServer({ dataDir: this.#dataDir, args });
  }
}

/** What happens to the servers and their links, one after the other. */
class Nemesis {
  readonly #load: Load;
  /** Where clients may go. */
  readonly #open: Set<RestartingServer>;
  readonly #random: Random;

  constructor(load: Load, open: Set<RestartingServer>, random: Random) {
    this.#load = load;
    this.#open = open;
    this.#random = random;
  }

  /** A server crashes, while links are broken or not. */
  async strike(): Promise<void> {
    const links = shuffled(this.#random, servers).slice(0, below(this.#random, 4));
    const state = pick(this.#random, ['cut', 'mute'] as const);
    const victim = pick(this.#random, servers);
    // At random, to come before or after the failure detector has noticed.
    const [downMs, brokenMs] = [below(this.#random, 1000), 500 + below(this.#random, 2500)];
    await Promise.all([
      this.#breakUntil(links, state, () => after(brokenMs)),
      victim.crash(() => after(downMs)),
    ]);
  }

  /** Nobody reaches anybody, until that shows: each server then tells other values than all the rest. */
  async isolateAll(): Promise<void> {
    await this.#breakUntil(servers, 'mute', () =>
      eventually(async () => {
        const values = await Promise.all(servers.map((server) => server.values(KEYS)));
        if (new Set(values.map(textOf)).size < servers.length) throw new Error('some tell the same');
      }),
    );
  }

  /** A server loses its disk when another has all that it had counted. */
  async loseDisk(victim: RestartingServer): Promise<void> {
    const others = servers.filter((server) => server !== victim);
    const witness = pick(this.#random, others);
    this.#open.delete(victim);
    await this.#load.leave(victim);
    await eventually(async () => {
      // What nobody waits for any more may still be counted.
      const held = await Promise.all([victim, witness].map((server) => server.totalsOf(victim.id, KEYS)));
      const [own, copied] = held.map(textOf);
      if (copied !== own) throw new Error(`it would be lost: ${own}, not ${copied}`);
    });
    await victim.loseDisk();
    this.#open.add(victim);
  }

  async #breakUntil(
    broken: readonly RestartingServer[],
    state: LinkState,
    end: () => Promise<unknown>,
  ): Promise<void> {
    for (const { link } of broken) link.become(state);
    await end();
    for (const { link } of broken) link.become('whole');
  }
}

const textOf = (values: ReadonlyMap<string, number>): string => JSON.stringify([...values]);

test('after all has healed, five servers have counted exactly what their clients were told', async () => {
  const random = streams(SEED);
  servers = await RestartingServer.openAll(['a', 'b', 'c', 'd', 'e']);
  const open = new Set(servers);
  const targets = (): RestartingServer[] => [...open];
  const load = new Load({ clients: CLIENTS, targets, keys: KEYS, arePeers: true, random });
  const nemesis = new Nemesis(load, open, random('nemesis'));
  await nemesis.strike();
  await nemesis.loseDisk(pick(random('disk'), servers));
  await nemesis.isolateAll();
  for (let strike = 0; strike < STRIKES || load.acknowledgements < INCREMENTS; strike++)
    await nemesis.strike();
  await load.end();
  await eventually(() => Promise.all(servers.map((server) => load.check(server))));
  expect(load.acknowledgements).toBeGreaterThanOrEqual(INCREMENTS);
});
