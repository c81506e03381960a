/** Declares the flags of `simulate -w peers` and `simulate -w etcd`. */
import { shippedFrontEnd } from '../../server/simulation/etcd/host.ts';
import * as onEtcd from '../../server/simulation/etcd/options.ts';
import { simulateEtcd } from '../../server/simulation/etcd/run.ts';
import * as amongPeers from '../../server/simulation/peers/options.ts';
import { shippedPeer } from '../../server/simulation/peers/peer.ts';
import { simulatePeers } from '../../server/simulation/peers/run.ts';
import { type FaultTable, namesOf } from '../../common/sim/faults/fault.ts';
import { nodeNames } from '../../common/sim/network.ts';
import type { ServerRunOptions, ServerRunResults } from '../../server/simulation/server-run.ts';
import { choicesFrom } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import { argumentsFor, type Flags, type Given, Settings } from '../../common/cli/settings.ts';
import { checkFlag, runFlags, seedFlag } from './run-options.ts';

const { workload: _, nemesis: __, concurrency, storeModel, network, ...common } = runFlags('servers');

/** Flags that apply only to runs of Maelstrom nodes. */
export const nodesOnlyFlags = { concurrency, storeModel, network, check: checkFlag };

export const peersOnlyFlags = {
  clockSkew: flag.number('--clock-skew SHARE', 'the largest fraction by which a clock may run fast or slow', {
    default: 0,
    min: 0,
    max: 0.5,
  }),
  hasLowerBounds: flag.toggle('--floors', 'clients also set lower bounds on counters, as POST /sync does'),
};

export const etcdOnlyFlags = {
  members: flag.count('--members N', 'how many members etcd has', { default: 3, max: 9 }),
};

const faultsFlag = <Fault extends string>(
  table: FaultTable<never> & Readonly<Record<Fault, unknown>>,
): flag.Flag<ReadonlySet<Fault>> => ({
  ...flag.custom(
    '--nemesis FAULTS',
    'the faults to inject',
    (text, name) => choicesFrom(text, name, namesOf<Fault>(table)),
    '',
  ),
  words: table,
  write: (faults) => [...faults].join(','),
});

const peersFlags = { ...common, faults: faultsFlag(amongPeers.peersFaults), ...peersOnlyFlags };
const etcdFlags = { ...common, ...etcdOnlyFlags, faults: faultsFlag(onEtcd.etcdFaults) };

/** Returns a copy of `base` with the given flags applied. Throws a UsageError if a value is invalid. */
export const applyServerFlags = <T extends object>(flags: Flags, base: T, values: Given): T => ({
  ...base,
  ...new Settings(values).given(flags),
});

/** Returns the flags that reproduce these options. */
export const toServerFlags = (flags: Flags, options: ServerRunOptions): string =>
  argumentsFor({ seed: seedFlag(''), ...flags }, options);

function describeServerRun(options: ServerRunOptions): string {
  const { nodeIds, faults, rate, timeLimitMs, latencyMs, latencyDistribution, nemesisIntervalMs } = options;
  return [
    `${nodeIds.join(' ')}, ${rate} operations/s for ${timeLimitMs / 1000} s`,
    latencyMs === 0 ? '' : `, latency ${latencyMs} ms ${latencyDistribution}`,
    faults.size === 0 ? '' : `, ${[...faults].join(' ')} every ${nemesisIntervalMs / 1000} s`,
  ].join('');
}

/** Describes one kind of server simulation (`-w peers` or `-w etcd`): its flags, its options, and how to run it. */
export interface Servers<Options extends ServerRunOptions> {
  readonly defaults: (seed: number) => Options;
  readonly draw: (seed: number) => Options;
  readonly smaller: (options: Options) => Iterable<Options>;
  readonly flags: Flags & { readonly faults: Flags[string] };
  readonly describe: (options: Options) => string;
  readonly run: (options: Options) => Promise<ServerRunResults>;
  /** Who exchanges the messages, such as `servers and etcd`. It completes the text "N messages between …". */
  readonly parties: string;
  /** The statement to print after `VALID` for a single run. `claim` is the statement for a search over many seeds. */
  readonly claimOfOne: string;
  readonly claim: string;
}

const unset = new Settings({});

export const peers: Servers<amongPeers.PeersOptions> = {
  flags: peersFlags,
  defaults: (seed) => ({
    ...unset.valuesOf(peersFlags),
    seed,
    nodeIds: nodeNames(5),
    rate: 20,
    recoveryTimeMs: 40_000,
  }),
  draw: amongPeers.drawPeersOptions,
  smaller: amongPeers.smallerPeersOptions,
  describe: (options) =>
    [
      `peers, ${describeServerRun(options)}`,
      options.clockSkew === 0 ? '' : `, clocks wrong by up to ${100 * options.clockSkew} %`,
      options.hasLowerBounds ? ', with lower bounds' : '',
      `, seed ${options.seed}`,
    ].join(''),
  run: (options) => simulatePeers(options, shippedPeer),
  parties: 'servers',
  claimOfOne: 'all nodes agree, on exactly what was acknowledged',
  claim: 'all nodes agreed in the end, on exactly what was acknowledged',
};

export const etcd: Servers<onEtcd.EtcdOptions> = {
  flags: etcdFlags,
  defaults: (seed) => ({
    ...unset.valuesOf(etcdFlags),
    seed,
    nodeIds: nodeNames(3),
    rate: 20,
    recoveryTimeMs: 60_000,
  }),
  draw: onEtcd.drawEtcdOptions,
  smaller: onEtcd.smallerEtcdOptions,
  describe: (options) =>
    `servers on a ${options.members}-member etcd, ${describeServerRun(options)}, seed ${options.seed}`,
  run: (options) => simulateEtcd(options, shippedFrontEnd),
  parties: 'servers and etcd',
  claimOfOne: 'every operation fits one order, and nothing acknowledged is lost or counted twice',
  claim: 'every operation fitted one order, and nothing acknowledged was lost or counted twice',
};
