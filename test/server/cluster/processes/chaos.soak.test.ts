/** Runs five real servers under constant load, while servers crash, links break and one disk is lost. */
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
import { scaled } from '../../../support/suite.ts';

let servers: readonly RestartingServer[] = [];

const SEED = 20_260_101;
/** With more clients, servers on a busy machine would not answer each other in time. */
const CLIENTS = scaled(40, 10);
/** The number of rounds of faults. In each round, one server crashes. */
const STRIKES = scaled(10, 4);
const INCREMENTS = scaled(1000, 250);
const KEYS = Array.from({ length: 20 }, (_, n) => `key-${n}`);

/** A server that can crash and restart. Its peers reach it through a proxy, and its clients directly. */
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

  /** Resolves with the current process of this server, as soon as the process serves. */
  get server(): Promise<ServerProcess> {
    if (this.#server === undefined) throw new Error('nothing runs here');
    return this.#server;
  }

  /** Kills the server, awaits `between`, and starts the server again. */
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

  /** Kills the server, and starts it again with an empty data directory. */
  loseDisk(): Promise<void> {
    return this.crash(async () => rmSync(this.#dataDir, { recursive: true }));
  }

  /** The value of each counter. */
  async values(keys: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const server = await this.server;
    const counters = await Promise.all(keys.map((key) => server.read(key)));
    return new Map(counters.map(({ key, value }) => [key, value]));
  }

  /** Resolves with the totals that this server holds for the node `id`, by counter and replica id. */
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

/** Injects faults into the servers and their links, one fault at a time. */
class Nemesis {
  readonly #load: Load;
  /** The servers to which clients may send requests. */
  readonly #open: Set<RestartingServer>;
  readonly #random: Random;

  constructor(load: Load, open: Set<RestartingServer>, random: Random) {
    this.#load = load;
    this.#open = open;
    this.#random = random;
  }

  /** Crashes one server, and breaks up to three links at the same time. */
  async strike(): Promise<void> {
    const links = shuffled(this.#random, servers).slice(0, below(this.#random, 4));
    const state = pick(this.#random, ['cut', 'mute'] as const);
    const victim = pick(this.#random, servers);
    // The durations are random, so that a fault can end before or after the failure detector notices it.
    const [downMs, brokenMs] = [below(this.#random, 1000), 500 + below(this.#random, 2500)];
    await Promise.all([
      this.#breakUntil(links, state, () => after(brokenMs)),
      victim.crash(() => after(downMs)),
    ]);
  }

  /** Breaks all links until each server shows different values than all the others. */
  async isolateAll(): Promise<void> {
    await this.#breakUntil(servers, 'mute', () =>
      eventually(async () => {
        const values = await Promise.all(servers.map((server) => server.values(KEYS)));
        if (new Set(values.map(textOf)).size < servers.length)
          throw new Error('some servers still show the same values');
      }),
    );
  }

  /** Deletes the disk of a server, once another server has all of its counts. */
  async loseDisk(victim: RestartingServer): Promise<void> {
    const others = servers.filter((server) => server !== victim);
    const witness = pick(this.#random, others);
    this.#open.delete(victim);
    await this.#load.leave(victim);
    await eventually(async () => {
      // A request that has timed out may still be counted, so compare until the two servers agree.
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

/**
 * Returns the value that a counter will have once all servers have exchanged their totals. An acknowledged increment is
 * on the disk of the server that took it, so this value must include the increment however slow replication is.
 */
async function mergedValue(key: string): Promise<number> {
  const largest = new Map<string, number>();
  for (const { server } of servers) {
    const { nodes } = await (await server).read(key);
    for (const [id, total] of nodes) largest.set(id, Math.max(total, largest.get(id) ?? 0));
  }
  return [...largest.values()].reduce((sum, total) => sum + total, 0);
}

test('five servers count each acknowledged increment once, despite crashes, broken links and a lost disk', async () => {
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
  expect(load.acknowledgements).toBeGreaterThanOrEqual(INCREMENTS);

  for (const key of KEYS) {
    const merged = await mergedValue(key);
    expect(merged, `increments of ${key} are lost: no server has them`).toBeGreaterThanOrEqual(
      load.acknowledged(key),
    );
    expect(merged, `increments of ${key} were counted twice`).toBeLessThanOrEqual(load.asked(key));
  }
  await eventually(() => Promise.all(servers.map((server) => load.check(server)))).catch((error: unknown) => {
    throw new Error('no increment is lost, but some have not reached every server in time', { cause: error });
  });
});
