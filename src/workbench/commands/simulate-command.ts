/**
 * Implements `g-counter-workbench simulate`, which simulates one seed or searches many seeds for a failure.
 *
 * It can simulate a cluster of Maelstrom nodes, a cluster of servers (`-w peers`), or servers on etcd (`-w etcd`).
 */
import { splitNodeArguments, UsageError } from '../../common/cli/arguments.ts';
import { type Given, optionsFrom, parseOptions, Settings } from '../../common/cli/settings.ts';
import { fold } from '../../common/runtime/fold.ts';
import { silent } from '../../common/runtime/log.ts';
import { systemClock, timestamp } from '../../common/runtime/system.ts';
import { createCounterNode, nodeFlags, workloads } from '../../node/options.ts';
import { formatServerRun, type ServerRunOptions } from '../../server/simulation/server-run.ts';
import type { Check } from '../challenges/challenge.ts';
import type { Results } from '../challenges/results.ts';
import { simulate } from '../explain/simulation.ts';
import { explainRun } from '../explain/whole-run.ts';
import { type CreateNode, type Hosts, inMemory } from '../hosts/host.ts';
import { programHosts } from '../hosts/program-hosts.ts';
import { RunDirectory } from '../report/run-directory.ts';
import { drawOptions, type RunOptions, smallerOptions } from '../run/options.ts';
import { programFrom } from './program.ts';
import {
  applyFlags,
  checkFlag,
  describeOptions,
  flagsHelp,
  helpFlag,
  printHelp,
  maelstromDefaults,
  optionsOfOneRun,
  runFlags,
  seedFlag,
  toFlags,
  workloadFlag,
} from './run-options.ts';
import { formatResults } from './run-output.ts';
import { search, type SeedSearch, type Simulated, type SimulateSeed } from './seed-search.ts';
import * as servers from './server-run-options.ts';
import { reach } from './started-as.ts';
import { EXIT_STATUS, newSeed, unlessStopped } from './test-command.ts';
import * as flag from '../../common/cli/flags.ts';

const binFlags = {
  bin: flag.custom(
    '--bin FILE',
    'simulate this program, in any language, instead of g-counter. It gets one message at a time, and its timers take ' +
      'real time',
    String,
  ),
};

export const searchFlags = {
  seed: seedFlag('; with --seeds, this is the first seed and defaults to 1'),
  seeds: flag.number(
    '--seeds N',
    'the number of seeds to simulate. Each seed chooses random values for the options that you do not set. Stops at the first ' +
      'failure and shrinks it',
    { min: 1, integer: true },
  ),
  keepGoing: flag.toggle('--keep-going', 'with --seeds: continue after a failure, and list all failures'),
};

export const simulateHelp = `Usage: g-counter-workbench simulate [--seeds N] [options] [-- FLAGS]

Runs g-counter's own code in virtual time, so a simulated minute takes a
fraction of a second. The seed determines the whole run, including every
message. FLAGS are passed to each node.

${flagsHelp({ ...searchFlags, ...binFlags, ...runFlags('simulate'), check: checkFlag })}

With -w peers, it simulates a cluster of g-counter-server instead. The servers
find each other, replicate their counters, and store them on simulated disks.
--store-model, --concurrency, --network, --check and FLAGS do not apply.

${flagsHelp({ faults: servers.peers.flags.faults, ...servers.peersOnlyFlags })}

With -w etcd, it simulates servers that store their counters in a model of etcd.
Clients send requests to any server, and retry idempotent requests on another.

${flagsHelp({ ...servers.etcdOnlyFlags, faults: servers.etcd.flags.faults })}

Exit status: 0 valid, 1 invalid, 2 unknown or a bad command line, 255 the
workbench failed. The results of a single run, or of the failure that --seeds
has found, are in store/latest.`;

/** Runs `simulate` with the given command-line arguments, and resolves with the exit status. */
export async function simulateCommand(args: string[], stop: AbortSignal): Promise<number> {
  const { own, forNode } = splitNodeArguments(args);
  const { values } = parseOptions(own, [
    searchFlags,
    binFlags,
    runFlags('simulate'),
    servers.peersOnlyFlags,
    servers.etcdOnlyFlags,
    { checkFlag, helpFlag },
  ]);
  if (values['help']) return printHelp(simulateHelp);
  const settings = new Settings(values);
  const { seed, seeds, keepGoing } = settings.valuesOf(searchFlags);
  const { workload = 'g-counter' } = settings.given({
    workload: workloadFlag<string>([...workloads, 'peers', 'etcd']),
  });
  const kind = workload === 'peers' || workload === 'etcd' ? workload : 'nodes';
  const ofServers = kind !== 'nodes';
  if (ofServers && forNode.length > 0) throw new UsageError(`-w ${workload} takes no arguments after --`);
  if (ofServers) settings.refuse([servers.nodesOnlyFlags], `cannot be used with -w ${workload}`);
  if (workload !== 'peers') settings.refuse([servers.peersOnlyFlags], 'requires -w peers');
  if (workload !== 'etcd') settings.refuse([servers.etcdOnlyFlags], 'requires -w etcd');
  const { check = 'strict' } = settings.given({ check: checkFlag });
  const { bin } = settings.valuesOf(binFlags);
  if (bin !== undefined && (ofServers || seeds !== undefined))
    throw new UsageError('--bin cannot be used with --seeds, -w peers or -w etcd');
  const program = bin === undefined ? undefined : [programFrom(bin), ...forNode];
  const simulation = simulationOf({ kind, flags: values, check, nodeArguments: forNode }, program);
  if (seeds === undefined) {
    if (keepGoing) throw new UsageError('--keep-going requires --seeds');
    return EXIT_STATUS[`${await simulation.once(seed ?? newSeed(), stop)}`];
  }
  const first = seed ?? 1;
  if (!Number.isSafeInteger(first + seeds))
    throw new UsageError(`--seed ${first} is too large for ${seeds} seeds; use a smaller seed`);
  return EXIT_STATUS[`${await simulation.search({ first, count: seeds, keepGoing, stop })}`];
}

/** The parsed command line. A search passes it to each worker thread, so that all threads use the same settings. */
interface Task {
  readonly kind: 'nodes' | 'peers' | 'etcd';
  readonly flags: Given;
  readonly check: Check;
  readonly nodeArguments: string[];
}

/** The functions for simulating one kind of cluster. The options that they return include the user's flags. */
interface Kind<Options> extends Pick<Simulated<Options>, 'drawn' | 'smaller' | 'describe' | 'claim'> {
  /** Returns the options for a single run without `--seeds`: the defaults, overridden by the user's flags. */
  readonly one: (seed: number) => Options;
  /** Returns the arguments of `simulate` that reproduce exactly this run. */
  readonly argumentsFor: (options: Options) => string;
  /** Simulates a run, and prints nothing. */
  readonly simulate: (options: Options) => Promise<{ readonly valid: boolean; readonly operations: number }>;
  /** Simulates a run, and prints its results. */
  readonly show: (options: Options, stop: AbortSignal) => Promise<Results['valid']>;
}

interface Simulation {
  once(seed: number, stop: AbortSignal): Promise<Results['valid']>;
  search(range: SeedRange): Promise<boolean | 'unknown'>;
  readonly seed: SimulateSeed;
}

type SeedRange = Pick<SeedSearch, 'first' | 'count' | 'keepGoing' | 'stop'>;

const simulationWith = <Options extends { readonly seed: number }>(
  task: Task,
  kind: Kind<Options>,
): Simulation => ({
  once: async (seed, stop) => kind.show(kind.one(seed), stop),
  async search(range) {
    // Build the options once, so that an invalid flag throws here and not in a worker thread.
    kind.one(range.first);
    // The worker threads run the same script as this process.
    const program = process.argv[1] ?? '';
    const seeds = { ...range, task, program, clock: systemClock, log: console.log, progress: process.stderr };
    return search(seeds, {
      ...kind,
      commandFor: (options) => `${reach.command} simulate ${kind.argumentsFor(options)}`,
      fails: async (options) => !(await kind.simulate(options)).valid,
      show: (options) => kind.show(options, range.stop),
    });
  },
  seed: async (seed) => ({ seed, ...(await kind.simulate(kind.drawn(seed))) }),
});

/** Creates the simulation that the command line asks for. Throws a UsageError if a flag is invalid. */
function simulationOf(task: Task, program?: readonly string[]): Simulation {
  const { kind, flags, check, nodeArguments } = task;
  if (kind === 'peers') return serversWith(task, servers.peers);
  if (kind === 'etcd') return serversWith(task, servers.etcd);
  const ofCheck = check === 'strict' ? '' : ` --check ${check}`;
  const forNode = nodeArguments.length > 0 ? ` -- ${nodeArguments.join(' ')}` : '';
  const { workload } = applyFlags(maelstromDefaults(0), flags);
  // Parse the node's flags now, so that an invalid flag is reported before anything runs.
  const node = shippedNode(program === undefined ? nodeArguments : [], workload);
  return simulationWith(task, {
    one: (seed) => optionsOfOneRun(maelstromDefaults(seed), flags),
    drawn: (seed) => seedOptions(seed, flags),
    smaller: smallerOptions,
    describe: describeOptions,
    argumentsFor: (options) => `${toFlags(options)}${ofCheck}${forNode}`,
    async simulate(options) {
      const { results } = await simulate(options, node, { check });
      return { valid: results.valid === true, operations: results.stats.all.count };
    },
    show(options, stop) {
      const hosts = program ? programHosts(program, process.env) : { hostsOn: inMemory(node, options.seed) };
      return simulateNodesOnce(options, check, program ?? ['g-counter', ...nodeArguments], hosts, stop);
    },
    claim: 'no read out of bounds and no request unanswered after healing',
  });
}

export const seedSimulator = (task: Task): SimulateSeed => simulationOf(task).seed;

/**
 * Simulates one run of Maelstrom nodes, prints its results and records it in the run directory. Rejects if the run's
 * files cannot be written.
 */
async function simulateNodesOnce(
  options: RunOptions,
  check: Check,
  program: readonly string[],
  hosts: Hosts,
  stop: AbortSignal,
): Promise<Results['valid']> {
  console.log(fold(`simulating ${describeOptions(options)}`).join('\n'));
  const directory = new RunDirectory('store', options.workload, timestamp());
  const simulation = await simulate(options, hosts, {
    program,
    check,
    keepsMessages: true,
    onDelivery: (delivery) => directory.recordDelivery(delivery),
    stop: AbortSignal.any([stop, directory.unwritable]),
  });
  const explained = await explainRun(simulation, options, { ...hosts, stop });
  const failure = await directory.finish(explained, simulation.run.faultIntervals);
  console.log(formatResults(explained, reach));
  if (failure !== undefined) throw failure;
  console.log(`report in ${directory.path}/report.html`);
  return explained.results.valid;
}

function serversWith<Options extends ServerRunOptions>(
  task: Task,
  kind: servers.Servers<Options>,
): Simulation {
  const { defaults, draw, flags, describe, run, parties, claimOfOne } = kind;
  const apply = (base: Options): Options => servers.applyServerFlags(flags, base, task.flags);
  return simulationWith(task, {
    ...kind,
    one: (seed) => apply(defaults(seed)),
    drawn: (seed) => apply(draw(seed)),
    argumentsFor: (options) => `--workload ${task.kind} ${servers.toServerFlags(flags, options)}`,
    simulate: run,
    async show(options, stop) {
      console.log(fold(`simulating ${describe(options)}`).join('\n'));
      const results = await unlessStopped(run(options), stop);
      console.log(formatServerRun(results, parties, claimOfOne));
      return results.valid;
    },
  });
}

/** Chooses random options for a seed. Options that the user has set with flags keep the given values. */
export const seedOptions = (seed: number, flags: Given): RunOptions => applyFlags(drawOptions(seed), flags);

/**
 * Returns a factory for g-counter's own node, configured by the same command-line arguments that it would get as a
 * process. Throws a UsageError if they are invalid.
 */
function shippedNode(nodeArguments: string[], workload: string): CreateNode {
  const nodeOptions = optionsFrom(['--workload', workload, ...nodeArguments], nodeFlags);
  return (ports) => createCounterNode({ ...ports, ...nodeOptions, log: silent });
}
