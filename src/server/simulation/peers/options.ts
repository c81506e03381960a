/**
 * Declares the options of a simulated cluster of peers, picks them from a seed, and simplifies those of a failed run.
 */
import { kill, pause } from '../../../common/sim/faults/crash.ts';
import { type FaultTable, namesOf, type PeersTargets } from '../../../common/sim/faults/fault.ts';
import { effectivePartition } from '../../../common/sim/faults/partition.ts';
import { delay, duplicate, loss } from '../../../common/sim/faults/unreliable-network.ts';
import { latencyDistributions, nodeNames } from '../../../common/sim/network.ts';
import { optionDrawer, pick, shuffled } from '../../../common/sim/random.ts';
import { type ServerRunOptions, smallerServerRuns } from '../server-run.ts';

/** The faults that `--nemesis` can name with `-w peers`. */
export const peersFaults = {
  partition: effectivePartition,
  loss,
  duplicate,
  delay,
  kill: {
    ...kill,
    help: 'servers are killed, half of the time by a power loss, which can destroy unsynced data',
  },
  wipe: {
    help: 'servers are killed and lose their disks',
    begin: ({ random, nodeIds, nodes }) => {
      const nodeId = pick(random, nodeIds);
      nodes.wipe(nodeId);
      return { description: `${nodeId} loses its disk`, end: () => nodes.restart(nodeId) };
    },
  },
  pause,
  remove: {
    help: 'servers are removed and registered again',
    begin: ({ random, nodeIds, nodes }) => {
      const [nodeId = '', by = ''] = shuffled(random, nodeIds);
      nodes.remove(nodeId, by);
      return { description: `${by} removes ${nodeId}`, end: () => nodes.register(nodeId) };
    },
  },
} satisfies FaultTable<PeersTargets>;
type PeersFault = keyof typeof peersFaults;

/** The options of one run of `simulate -w peers`. */
export interface PeersOptions extends ServerRunOptions<PeersFault> {
  /** The largest error in the speed of clocks: with 0.2, they run at 0.8 to 1.2 times the right speed. */
  readonly clockSkew: number;
  /** Whether clients also set lower bounds, as `POST /sync` and a merge with `floor` do. */
  readonly hasLowerBounds: boolean;
}

export function drawPeersOptions(seed: number): PeersOptions {
  const draw = optionDrawer(seed);
  return {
    seed,
    nodeIds: nodeNames(draw('nodes', [2, 3, 3, 3, 5, 5, 7])),
    rate: draw('rate', [10, 30, 100]),
    timeLimitMs: 20_000,
    recoveryTimeMs: 40_000,
    latencyMs: draw('latency', [0, 1, 10, 50, 200]),
    latencyDistribution: draw('latency distribution', latencyDistributions),
    faults: new Set(namesOf(peersFaults).filter((fault) => draw(`fault ${fault}`, [true, false]))),
    nemesisIntervalMs: draw('nemesis interval', [1000, 3000, 10_000]),
    clockSkew: draw('clock skew', [0, 0.1, 0.3]),
    hasLowerBounds: draw('lower bounds', [true, false, false]),
  };
}

/** Yields simpler versions of a run, the greatest simplification first. */
export function* smallerPeersOptions(options: PeersOptions): Generator<PeersOptions> {
  const { clockSkew, hasLowerBounds } = options;
  yield* smallerServerRuns(options, 2);
  if (clockSkew > 0) yield { ...options, clockSkew: 0 };
  if (hasLowerBounds) yield { ...options, hasLowerBounds: false };
}
