/**
 * Simulates a server whose disk fails and whose machine loses power.
 *
 * Any file operation can fail, hang, or be the last before a crash. The server then restarts from the files that are
 * left. In every case, an increment that was acknowledged or read must survive, no increment may count twice, and a
 * retry with an idempotency key must count exactly once.
 */
import type { Random } from '../../../../src/common/runtime/random.ts';
import { below, pick, streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import {
  type Choose,
  DiskError,
  everything,
  MemoryFiles,
  nothing,
} from '../../../support/store/memory-files.ts';
import { Clients } from './random-clients.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const RUNS = 5;
const ACTIONS = 16;
const ERRORS = ['EIO', 'ENOSPC', 'EDQUOT', 'EROFS', 'EFBIG'];

type Death = (files: MemoryFiles, choose: Choose) => MemoryFiles;

export const deaths: Record<string, Death> = {
  'a power loss that discards some unsynced data': (files, choose) => files.crash(choose),
  'a power loss that discards all unsynced data': (files) => files.crash(nothing),
  'a power loss that keeps all unsynced data': (files) => files.crash(everything),
  'a crash of the process': (files) => files.clone(),
  'a crash of the process, after which the files are copied': (files) => files.copy(),
};

interface Ending {
  /** Whether the server has crashed. */
  readonly hasCome: () => boolean;
  /** Crashes the server now. */
  readonly come: () => void;
}

/**
 * Gives each file operation a random delay, and schedules a crash. In some runs, the disk also breaks for a while,
 * during which operations fail or hang. The crash comes at a random operation: neither that operation nor any later one
 * completes.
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

/**
 * Runs a store on the files until it crashes. Returns the error message if the store refused to start for any reason
 * other than an injected disk error.
 */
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

/** Runs one server through several crashes. Returns the violations and the number of acknowledged increments. */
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
