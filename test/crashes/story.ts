/**
 * Plays servers whose disks fail and whose machines lose power.
 *
 * Each operation on the files can be the last, fail or hang. Then the server starts again from what is left. Whatever happens:
 * what a client was told, or has read, stays; nothing is counted twice; and what is asked for again under its idempotency
 * key is counted once.
 */
import type { Random } from '../../src/common/runtime/random.ts';
import { below, pick, streams } from '../../src/common/sim/random.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { type Choose, DiskError, everything, MemoryFiles, nothing } from '../support/store/memory-files.ts';
import { Clients } from './random-clients.ts';
import { SimDiskStore } from '../support/store/sim-disk-store.ts';

const RUNS = 5;
const ACTIONS = 16;
const ERRORS = ['EIO', 'ENOSPC', 'EDQUOT', 'EROFS', 'EFBIG'];

type Death = (files: MemoryFiles, choose: Choose) => MemoryFiles;

export const deaths: Record<string, Death> = {
  'the machine, with some of what was not synced': (files, choose) => files.crash(choose),
  'the machine, with all that was not synced': (files) => files.crash(nothing),
  'the machine, with nothing': (files) => files.crash(everything),
  'the process alone': (files) => files.clone(),
  'the process, and the files were moved': (files) => files.copy(),
};

interface Ending {
  /** Whether the end has come. */
  readonly hasCome: () => boolean;
  /** Brings it about. */
  readonly come: () => void;
}

/**
 * Makes operations take their time. In some runs the disk fails for a while, and each operation then fails or hangs. One
 * operation is the last: it is never done, nor is any that follows.
 */
function scheduleEnd(files: MemoryFiles, clock: VirtualClock, random: Random): Ending {
  const pass = (ms: number): Promise<void> => new Promise((resolve) => void clock.after(ms, resolve));
  const fatal = 1 + below(random, 90);
  const failing = random.next() < 0.5 ? 1 + below(random, 60) : Infinity;
  const [isHanging, failingMs] = [random.next() < 0.3, pick(random, [5, 3000, 12_000])];
  const error = new DiskError(pick(random, ERRORS), below(random, 60));
  let count = 0;
  let healthyMs = -1;
  let isOver = false;
  files.before = async () => {
    await pass(random.next() * 4);
    if (++count === failing) healthyMs = clock.nowMs() + failingMs;
    if (count === fatal) isOver = true;
    if (clock.nowMs() < healthyMs && !isOver) {
      if (isHanging) await pass(healthyMs - clock.nowMs());
      else if (random.next() < 0.8) throw error;
    }
    if (isOver) await new Promise(() => {});
  };
  return { hasCome: () => isOver, come: () => (isOver = true) };
}

/** Runs a store over the files until its end comes. Returns why it could not start, if it should have. */
async function runToEnd(
  files: MemoryFiles,
  clock: VirtualClock,
  random: Random,
  clients: Clients,
): Promise<string[]> {
  const end = scheduleEnd(files, clock, random);
  const pass = (ms: number): Promise<void> => clock.run(new Promise((resolve) => clock.after(ms, resolve)));
  const opened: (SimDiskStore | Error)[] = [];
  void SimDiskStore.open(files, { clock }).then(
    (begun) => opened.push(begun),
    (error: unknown) => opened.push(error instanceof Error ? error : new Error(String(error))),
  );
  while (opened.length === 0 && !end.hasCome()) await pass(1);
  const [sim] = opened;
  if (sim instanceof DiskError || sim === undefined) return [];
  if (sim instanceof Error) return [sim.message];
  clients.read(sim);
  const haste = pick(random, [2, 50, 1000]);
  for (let action = 0; action < ACTIONS && !end.hasCome(); action++) {
    clients.act(sim);
    await pass(random.next() * haste);
  }
  if (random.next() < 0.3) void sim.store.close();
  await pass(random.next() * haste);
  clients.read(sim);
  end.come();
  sim.end();
  return [];
}

/** Many runs of one server. Returns what went wrong in them. */
export async function playStory(
  seed: number,
  ends: readonly Death[],
  ballast?: string,
): Promise<{ faults: readonly string[]; acknowledged: number }> {
  const random = streams(seed)('crashes');
  const clock = new VirtualClock();
  const clients = new Clients(streams(seed)('clients'), ballast);
  let files = new MemoryFiles();
  for (let count = 0; count < RUNS; count++) {
    const refusals = await runToEnd(files, clock, random, clients);
    if (refusals.length > 0) return { faults: refusals, acknowledged: 0 };
    files = pick(random, ends)(files, (bound) => below(random, bound));
  }
  const last = await SimDiskStore.begin(files, { clock }).catch((error: unknown) => error);
  if (!(last instanceof SimDiskStore)) return { faults: [String(last)], acknowledged: 0 };
  clients.read(last);
  await clients.settle(last);
  return { faults: clients.faults, acknowledged: clients.acknowledged };
}
