/** Tests that data directories which choose their own node ids never hide each other's counts. */
import * as fc from 'fast-check';
import { assert, expect, test } from 'vitest';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const open = (files = new MemoryFiles()) => SimDiskStore.begin(files, { isTriedOut: false });

async function backupOf(sim: SimDiskStore) {
  const files = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), files));
  return files;
}

/** Returns what `/counter/sync` responds with. */
async function stateOf({ store }: SimDiskStore, key: string) {
  const counter = await store.read(key);
  return { key, nodes: counter.nodes, source: store.sourceOf(counter) };
}

type State = Awaited<ReturnType<typeof stateOf>>;

/** Rejects if the store refuses the merge. */
const mergeInto = (to: SimDiskStore, { key, nodes, source }: State) =>
  to.run(to.store.merge(key, nodes, source));

test('each new directory gets a random node id, which a restart, a copy and a restored backup keep', async () => {
  const [a, b] = [await open(), await open()];
  expect(a.store.nodeId).toMatch(/^node-[a-z][\da-z]{5}$/);
  expect(b.store.nodeId).not.toBe(a.store.nodeId);
  for (const files of [await backupOf(a), a.files.copy(), a.files.crash(nothing)])
    expect((await open(files)).store.nodeId).toBe(a.store.nodeId);
});

const KEYS = ['k', 'l'];

const step = fc.record({
  action: fc.constantFrom(
    'add',
    'add',
    'save',
    'merge',
    'merge',
    'export',
    'crash',
    'lose',
    'back up',
    'restore',
  ),
  at: fc.nat(),
  other: fc.nat(),
  key: fc.constantFrom(...KEYS),
  amount: fc.integer({ min: 1, max: 3 }),
});

test('servers without --node-id that count, merge in any order, crash, lose their disks and restore backups reach the exact sums without a refusal', async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.integer({ min: 3, max: 5 }),
      fc.array(step, { maxLength: 40, size: 'max' }),
      async (size, steps) => {
        const servers: SimDiskStore[] = [];
        while (servers.length < size) servers.push(await open());
        const sums = new Map(KEYS.map((key) => [key, 0]));
        const backups: MemoryFiles[] = [];
        /** Responses that can arrive at any time, and more than once. They include the last state of each lost disk. */
        const saved: State[] = [];
        const save = async (sim: SimDiskStore) => {
          for (const key of KEYS) saved.push(await stateOf(sim, key));
        };

        for (const { action, at, other, key, amount } of steps) {
          const sim = servers[at % size];
          assert(sim !== undefined);
          const [state, backup] = [saved[other % saved.length], backups[other % backups.length]];
          if (action === 'add') {
            await sim.run(sim.add(key, amount));
            sums.set(key, (sums.get(key) ?? 0) + amount);
          } else if (action === 'save') await save(sim);
          else if (action === 'merge') await mergeInto(sim, state ?? (await stateOf(sim, key)));
          else if (action === 'export')
            await mergeInto(sim, { ...(state ?? (await stateOf(sim, key))), source: undefined });
          else if (action === 'crash') servers[at % size] = await open(sim.files.crash(nothing));
          else if (action === 'back up') backups.push(await backupOf(sim));
          else {
            await save(sim);
            servers[at % size] = await open(action === 'restore' ? backup?.copy() : undefined);
          }
        }

        for (const sim of servers) await save(sim);
        for (const sim of servers) {
          for (const state of saved) await mergeInto(sim, state);
          expect(KEYS.map((key) => sim.value(key))).toEqual([...sums.values()]);
        }
      },
    ),
    { numRuns: 60 },
  );
});
