/**
 * Checks that the cluster simulation is realistic. Its servers use the real store and sign their messages, and its
 * disks can lose whatever was not synced.
 */
import { expect, test } from 'vitest';
import { hasRandomSuffix } from '../../../../src/common/crdt/replica-id.ts';
import type { Clock } from '../../../../src/common/runtime/clock.ts';
import type { Files } from '../../../../src/common/runtime/files.ts';
import { Disk } from '../../../../src/server/simulation/peers/host.ts';
import { drawPeersOptions, type PeersOptions } from '../../../../src/server/simulation/peers/options.ts';
import { type Peer, shippedPeer, simulatedKeyring } from '../../../../src/server/simulation/peers/peer.ts';
import { simulatePeers } from '../../../../src/server/simulation/peers/run.ts';
import { SimulatedFiles } from '../../../../src/server/simulation/files.ts';
import { ProcessClock } from '../../../../src/common/sim/process-clock.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';

const write = async (files: Files, name: string, texts: readonly string[]): Promise<void> => {
  const file = await files.open(name);
  for (const text of texts) await file.append(Buffer.from(text));
};

/**
 * Runs `use` on a simulated disk and then crashes it, once for each seed. Returns the distinct contents that the file
 * has afterward.
 */
async function remains(seeds: number, use: (files: Files) => Promise<void>): Promise<Set<string>> {
  const found = new Set<string>();
  for (let seed = 1; seed <= seeds; seed++) {
    const clock = new VirtualClock();
    const disk = new Disk(streams(seed)('disk'));
    await clock.run(use(disk.mount(clock)));
    disk.unmount();
    const files = disk.mount(clock);
    const [name] = await files.list();
    found.add(name === undefined ? 'no file' : (await files.read(name)).toString('latin1'));
  }
  return found;
}

test('synced data on a simulated disk survives every crash', async () => {
  const found = await remains(50, async (files) => {
    await write(files, 'a', ['abc']);
    await (await files.open('a')).sync();
    await files.syncDirectory();
  });
  expect([...found]).toEqual(['abc']);
});

test('after a crash, unsynced data may be complete, truncated or padded with zeros, or its file may be missing', async () => {
  const found = await remains(200, (files) => write(files, 'a', ['a', 'b']));
  expect(found).toContain('ab');
  expect(found).toContain('a');
  expect(found).toContain('a\0');
  expect(found).toContain('no file');
});

test('writes by a process that has crashed never reach the simulated disk', async () => {
  const clock = new VirtualClock();
  const disk = new Disk(streams(1)('disk'));
  const dead = disk.mount(new ProcessClock(clock));
  await write(dead, 'a', ['before']);
  await clock.run(dead.syncDirectory());
  await clock.run((await dead.open('a')).sync());
  disk.unmount();
  await write(dead, 'a', ['after']);
  await write(dead, 'b', ['after']);
  const files = disk.mount(clock);
  expect(await files.list()).toEqual(['a']);
  expect((await files.read('a')).toString()).toBe('before');
});

/** Returns the file operations of servers that are killed repeatedly, with every number replaced by N. */
async function operations(): Promise<Set<string>> {
  const all = new Set<string>();
  class Watched extends SimulatedFiles {
    constructor({ directory }: SimulatedFiles, clock: Clock) {
      super(directory, (operation) => {
        all.add(operation.replaceAll(/\d+/g, 'N'));
        return new Promise((resolve) => clock.after(1, resolve));
      });
    }
  }
  const options: PeersOptions = {
    ...drawPeersOptions(1),
    rate: 100,
    faults: new Set(['kill']),
    nemesisIntervalMs: 1000,
  };
  await simulatePeers(options, (ports) => {
    if (!(ports.files instanceof SimulatedFiles)) throw new Error('these files are not simulated');
    return shippedPeer({ ...ports, files: new Watched(ports.files, ports.clock) });
  });
  return all;
}

test('simulated servers that are killed repeatedly append to their log, rotate and delete segments, and write snapshots', async () => {
  const all = await operations();
  for (const operation of [
    'append counters-N.log N',
    'rename counters.json.tmp counters.json',
    'remove counters-N.log',
    'rename cluster.json.tmp cluster.json',
    'rename counters.log.tmp counters-N.log',
  ]) {
    expect(all).toContain(operation);
  }
});

test('simulated servers sign what they send', async () => {
  const sent: string[] = [];
  await simulatePeers({ ...drawPeersOptions(1), timeLimitMs: 1000 }, (ports) =>
    shippedPeer({
      ...ports,
      transport: {
        send: (address, text, timeoutMs) => {
          sent.push(text);
          return ports.transport.send(address, text, timeoutMs);
        },
      },
    }),
  );
  expect(sent.length).toBeGreaterThan(0);
  expect(sent.filter((text) => text.startsWith('{'))).toEqual([]);
  expect(sent.filter((text) => simulatedKeyring.verify('request', '', text) === undefined)).toEqual([]);
});

test('with some seeds, servers first count alone under their plain node ids, and get random replica ids when they join', async () => {
  const ofNode = new Map<string, Peer>();
  await simulatePeers({ ...drawPeersOptions(2), faults: new Set() }, async (ports) => {
    const peer = await shippedPeer(ports);
    if (!ports.isJoining) ofNode.set(ports.nodeId, peer);
    return peer;
  });
  expect(ofNode.size).toBeGreaterThan(0);
  const names = [...ofNode.values()].flatMap(({ store }) => {
    expect(hasRandomSuffix(store.identity.suffix)).toBe(true);
    return [...store.counters.list('')].flatMap(({ others }) => [...others.keys()]);
  });
  for (const nodeId of ofNode.keys()) expect(names).toContain(nodeId);
});

test('the simulation reports a server that fails to start as a problem', async () => {
  const { problems } = await simulatePeers({ ...drawPeersOptions(1), faults: new Set() }, (ports) =>
    ports.nodeId === 'n0' ? Promise.reject(new Error('the snapshot is damaged')) : shippedPeer(ports),
  );
  expect(problems[0]).toBe('n0 does not start: the snapshot is damaged');
});

test('the simulation reports a server whose disk fails with a write error as a problem', async () => {
  const { problems } = await simulatePeers({ ...drawPeersOptions(1), faults: new Set() }, async (ports) => {
    let isBroken = false;
    const open = ports.files.open.bind(ports.files);
    ports.files.open = async (name) => {
      const file = await open(name);
      const appendSynced = (bytes: Uint8Array): Promise<void> =>
        isBroken ? Promise.reject(new Error('EIO')) : file.appendSynced(bytes);
      return { ...file, appendSynced };
    };
    const peer = await shippedPeer(ports);
    isBroken = ports.nodeId === 'n0';
    return peer;
  });
  expect(problems[0]).toBe('the disk of n0 fails: EIO');
});
