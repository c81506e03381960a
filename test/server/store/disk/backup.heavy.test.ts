/**
 * A property test in which a server is repeatedly restored from backups, while a peer keeps the totals that the server
 * has sent.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type GCounter, merge } from '../../../../src/common/crdt/g-counter.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { MemoryFiles } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

type Step = 'count' | 'show' | 'learn' | 'back up' | 'restart' | 'restore';

const KEY = 'likes';
const step = fc.constantFrom<Step>(
  'count',
  'count',
  'count',
  'show',
  'show',
  'learn',
  'back up',
  'restart',
  'restore',
);

/**
 * A server under test. Each increment adds a distinct power of two, so the bits of a sum show which increments it
 * includes.
 */
class Server {
  /** The increments that are on the server's disk, with one bit for each. */
  bits = 0;
  readonly sim: SimDiskStore;

  constructor(sim: SimDiskStore, bits: number) {
    this.sim = sim;
    this.bits = bits;
  }

  get nodes(): GCounter {
    return new Map(Object.entries(this.sim.nodes(KEY)));
  }

  static async start(files: MemoryFiles, bits: number): Promise<Server> {
    return new Server(await SimDiskStore.begin(files, { clock: new VirtualClock() }), bits);
  }

  async count(amount: number): Promise<void> {
    await this.sim.run(this.sim.add(KEY, amount));
    this.bits |= amount;
  }

  async learn(shown: GCounter, bits: number): Promise<void> {
    await this.sim.run(this.sim.merge(KEY, Object.fromEntries(shown)));
    this.bits |= bits;
  }
}

test('after random backups, restores and syncs, every increment that survives on the disk or at a peer counts exactly once', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 30, size: 'max' }), async (steps) => {
      let server = await Server.start(new MemoryFiles(), 0);
      let backup = server.sim.files.copy();
      let bitsOfBackup = 0;
      let peer: GCounter = new Map();
      let bitsOfPeer = 0;
      let next = 1;
      const perform: Record<Step, () => Promise<void>> = {
        count: async () => {
          await server.count(next);
          next *= 2;
        },
        show: async () => {
          peer = merge(peer, server.nodes);
          bitsOfPeer |= server.bits;
        },
        learn: () => server.learn(peer, bitsOfPeer),
        'back up': async () => {
          backup = server.sim.files.copy();
          bitsOfBackup = server.bits;
        },
        restart: async () => {
          server = await Server.start(server.sim.files.clone(), server.bits);
        },
        // The restored server merges the peer's totals before it counts, because two servers that start from the same
        // backup do not know of each other.
        restore: async () => {
          server = await Server.start(backup.copy(), bitsOfBackup);
          await server.learn(peer, bitsOfPeer);
        },
      };
      for (const name of steps) await perform[name]();
      await perform.learn();
      expect(server.sim.value(KEY)).toBe(server.bits);
      expect([...merge(peer, server.nodes).values()].reduce((sum, total) => sum + total, 0)).toBe(
        server.bits,
      );
    }),
    { numRuns: 200 },
  );
});
