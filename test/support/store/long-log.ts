/** Helpers for tests of a simulated store whose log has many segments. */
import { type MemoryFiles, nothing } from './memory-files.ts';
import type { SimDiskStore } from './sim-disk-store.ts';

export const range = (from: number, count: number): number[] =>
  Array.from({ length: count }, (_, at) => from + at);

export const segmentsOf = (files: MemoryFiles): string[] =>
  files.names().filter((name) => name.endsWith('.log'));

/** Returns the length of each append so far. */
export const appendsOf = ({ operations }: MemoryFiles): number[] =>
  operations.filter((each) => each.startsWith('append')).map((each) => Number(each.split(' ').at(-1)));

export const writtenTo = (files: MemoryFiles): number =>
  appendsOf(files).reduce((sum, bytes) => sum + bytes, 0);

/** Makes one plain increment a second, and resolves with the number of bytes that the store writes in that time. */
export async function trickle(sim: SimDiskStore, seconds: number): Promise<number> {
  const before = writtenTo(sim.files);
  for (let second = 0; second < seconds; second++) {
    await sim.run(sim.add('other'));
    await sim.pass(1000);
  }
  return writtenTo(sim.files) - before;
}

export function killed(sim: SimDiskStore): MemoryFiles {
  sim.end();
  return sim.files.crash(nothing);
}

export async function stopped(sim: SimDiskStore): Promise<MemoryFiles> {
  await sim.run(sim.store.close());
  return killed(sim);
}
