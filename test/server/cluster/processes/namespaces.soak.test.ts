/**
 * Runs three servers in separate Linux network namespaces, which act as three machines, and cuts and restores their
 * links.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { Program, atEnd, endAll, run, temporaryDirectory } from '../../../support/process/program.ts';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { eventually } from '../../../support/eventually.ts';
import { listFrom, numberFrom, objectFrom, textFrom } from '../../../support/json.ts';

const ip = (...args: string[]): Buffer => execFileSync('ip', args, { stdio: ['ignore', 'pipe', 'pipe'] });

const PORT = 8080;
let drawn = 0;

function newNamespace(): string {
  const name = `g-counter-${process.pid}-${drawn++}`;
  ip('netns', 'add', name);
  atEnd(() => ip('netns', 'delete', name));
  return name;
}

/** Returns the reason why this machine cannot create network namespaces, or undefined if it can. */
async function obstacle(): Promise<string | undefined> {
  if (process.platform !== 'linux') return 'this is no Linux';
  if (process.getuid?.() !== 0) return 'this is not root';
  try {
    const bridge = newNamespace();
    ip('-netns', bridge, 'link', 'add', 'bridge', 'type', 'bridge');
    ip('-netns', bridge, 'link', 'add', 'port', 'type', 'veth', 'peer', 'name', 'peer');
    return undefined;
  } catch {
    return 'the system does not let us make any, or has no `ip`';
  } finally {
    await endAll();
  }
}

/** An isolated network, with no route to the outside. */
class Bridge {
  readonly #namespace = newNamespace();
  #machines = 0;

  constructor() {
    ip('-netns', this.#namespace, 'link', 'add', 'bridge', 'type', 'bridge');
    ip('-netns', this.#namespace, 'link', 'set', 'bridge', 'up');
  }

  /** Connects a new machine to the network. */
  attach(): Machine {
    const number = ++this.#machines;
    const machine = newNamespace();
    const port = `port-${number}`;
    const ends = [port, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', machine];
    ip('-netns', this.#namespace, 'link', 'add', ...ends);
    ip('-netns', this.#namespace, 'link', 'set', port, 'master', 'bridge', 'up');
    ip('-netns', machine, 'link', 'set', 'lo', 'up');
    const host = `10.77.0.${number}`;
    ip('-netns', machine, 'address', 'add', `${host}/24`, 'broadcast', '+', 'dev', 'eth0');
    ip('-netns', machine, 'link', 'set', 'eth0', 'up');
    const setLink = (state: 'up' | 'down'): void =>
      void ip('-netns', this.#namespace, 'link', 'set', port, state);
    return new Machine(machine, host, setLink);
  }
}

/** A machine with one server on it. */
class Machine {
  readonly address: string;
  /** Connects the machine to the network, or cuts it off. */
  readonly setLink: (state: 'up' | 'down') => void;
  readonly #namespace: string;

  constructor(namespace: string, host: string, setLink: (state: 'up' | 'down') => void) {
    this.#namespace = namespace;
    this.address = `${host}:${PORT}`;
    this.setLink = setLink;
  }

  /** Starts the server. Resolves when it serves. */
  async start(...args: readonly string[]): Promise<void> {
    const directory = join(temporaryDirectory(), 'data');
    const own = ['--host', '0.0.0.0', '--insecure', '--port', String(PORT), '--data-dir', directory];
    const command = ['netns', 'exec', this.#namespace, 'bin/g-counter-server', ...own, ...args];
    const server = new Program('ip', command);
    await server.until(() => server.stderr.includes('"serving http://'));
  }

  async count(): Promise<number> {
    return numberFrom(objectFrom(await this.#ask('GET', '/count'))['count']);
  }

  async add(amount: number): Promise<number> {
    return numberFrom(objectFrom(await this.#ask('POST', '/increment', { amount }))['count']);
  }

  async peers(): Promise<string[]> {
    return listFrom(await this.#ask('GET', '/peers')).map(textFrom);
  }

  /** Sends a request from within the server's own namespace, so that it also works while the link is down. */
  async #ask(method: string, path: string, body?: object): Promise<unknown> {
    const headers = body === undefined ? {} : { 'content-type': 'application/json' };
    const init = JSON.stringify({ method, headers, body: body && JSON.stringify(body) });
    const script = `fetch('http://127.0.0.1:${PORT}${path}', ${init}).then((answer) => answer.text()).then(console.log)`;
    const command = ['netns', 'exec', this.#namespace, process.execPath, '--eval', script];
    return parseJson((await run('ip', command)).stdout);
  }
}

const missing = await obstacle();
const suffix = missing === undefined ? '' : ` (skipped: ${missing})`;

describe.skipIf(missing !== undefined)(`three servers in separate network namespaces${suffix}`, () => {
  let machines: readonly Machine[];
  let a: Machine;
  let b: Machine;
  let c: Machine;

  beforeAll(async () => {
    const key = join(temporaryDirectory(), 'key');
    writeFileSync(key, 'a-key-for-three-machines\n');
    const bridge = new Bridge();
    [a, b, c] = [bridge.attach(), bridge.attach(), bridge.attach()];
    machines = [a, b, c];
    const start = (machine: Machine, index: number): Promise<void> =>
      machine.start('--cluster-key-file', key, '--node-id', `node-${index + 1}`);
    await Promise.all(machines.map(start));
  });

  const counts = (): Promise<number[]> => Promise.all(machines.map((machine) => machine.count()));
  const peers = (): Promise<string[][]> => Promise.all(machines.map((machine) => machine.peers()));
  const everybody = (): string[][] =>
    machines.map((machine) => machines.filter((other) => other !== machine).map(({ address }) => address));

  test('three servers in separate network namespaces discover each other at their network addresses without any configured peers', async () => {
    await eventually(async () => expect(await peers()).toEqual(everybody()));
  });

  test('three servers in separate network namespaces all show an increment that was sent to any one of them', async () => {
    await a.add(1);
    await b.add(10);
    await c.add(100);
    await eventually(async () => expect(await counts()).toEqual([111, 111, 111]));
  });

  test.each([1, 2])(
    'three servers in separate network namespaces keep counting while one is cut off and dropped from the peers, and agree when its link is back (round %i)',
    async (time) => {
      const before = await a.count();
      c.setLink('down');
      await eventually(async () => expect(await peers()).toEqual([[b.address], [a.address], []]));
      await Promise.all([a.add(1), b.add(10), c.add(100)]);
      await eventually(async () => expect(await counts()).toEqual([before + 11, before + 11, before + 100]));
      c.setLink('up');
      const sum = before + 111;
      await eventually(async () => expect(await counts()).toEqual([sum, sum, sum]));
      await eventually(async () => expect(await peers()).toEqual(everybody()));
      expect(await c.add(time)).toBe(sum + time);
      await eventually(async () => expect(await counts()).toEqual([sum + time, sum + time, sum + time]));
    },
  );

  test('three servers in separate network namespaces lose no increments from either side of a partition that heals before they notice it', async () => {
    const before = await a.count();
    c.setLink('down');
    await Promise.all([a.add(1), b.add(10), c.add(100)]);
    c.setLink('up');
    const sum = before + 111;
    await eventually(async () => expect(await counts()).toEqual([sum, sum, sum]));
    await eventually(async () => expect(await peers()).toEqual(everybody()));
  });
});
