/** Declares the flags that `test`, `compare` and `simulate` share. */
import {
  choiceFrom,
  choicesFrom,
  listFrom,
  notOf,
  numberFrom,
  UsageError,
} from '../../common/cli/arguments.ts';
import {
  argumentsFor,
  type Flags,
  type Given,
  helpOf,
  parseOptions,
  Settings,
} from '../../common/cli/settings.ts';
import { COLUMNS } from '../../common/runtime/fold.ts';
import { namesOf } from '../../common/sim/faults/fault.ts';
import { latencyDistributions, networkModels, nodeNames } from '../../common/sim/network.ts';
import { workloads } from '../../node/options.ts';
import { checks } from '../challenges/challenge.ts';
import { otherWorkloads, workloadNames } from '../challenges/course.ts';
import { nodesFaults, type RunOptions } from '../run/options.ts';
import { storeModels } from '../run/services.ts';
import { listed } from '../run/words.ts';
import * as flag from '../../common/cli/flags.ts';

const HELP_COLUMN = 27;

export const flagsHelp = (flags: Flags): string => helpOf(flags, HELP_COLUMN, COLUMNS);

/**
 * The kind of run that the flags configure, which determines the allowed ranges of numbers. `test` and `compare` accept
 * the same values as Maelstrom. `simulate` also accepts fractions, which it needs for shrunk runs.
 */
type RunKind = 'maelstrom' | 'simulate' | 'servers';

export const runFlags = (kind: RunKind) => {
  const isMaelstrom = kind === 'maelstrom';
  const isServers = kind === 'servers';
  return {
    workload: workloadFlag<string>(isMaelstrom ? workloadNames : workloads),
    nodeIds: nodeIdsFlag(isServers ? 200 : 1000),
    concurrency: concurrencyFlag(isMaelstrom ? 0 : 1),
    rate: flag.number('--rate HZ', 'operations per second, of all clients together', {
      default: 5,
      min: isServers ? 0.001 : 0,
    }),
    timeLimitMs: flag.number('--time-limit SECONDS', 'how long clients send requests', {
      default: 60,
      unit: 1000,
      min: isMaelstrom ? 1 : 0,
      integer: isMaelstrom,
    }),
    recoveryTimeMs: flag.number(
      '--recovery-time SECONDS',
      'how long to wait after all faults have healed, before the final reads',
      { default: 10, unit: 1000, min: 0 },
    ),
    latencyMs: flag.number('--latency MS', 'mean one-way latency of messages between nodes and services', {
      default: 0,
      min: 0,
      integer: isMaelstrom,
    }),
    latencyDistribution: flag.choice(
      '--latency-dist NAME',
      'the distribution of latencies: constant, uniform or exponential',
      latencyDistributions,
      'constant',
    ),
    nemesis: nemesisFlag(isMaelstrom),
    nemesisIntervalMs: flag.number(
      '--nemesis-interval S',
      'mean time between changes of a fault (default {default}; with --nemesis all, a twentieth of the time limit, ' +
        'and at most 1)',
      { default: 10, unit: 1000, min: 0.001, fraction: isMaelstrom },
    ),
    storeModel: flag.choice(
      '--store-model NAME',
      'which of the allowed states a read from seq-kv sees: random (default, as in Maelstrom), stalest or latest',
      storeModels,
      'random',
    ),
    network: flag.choice(
      '--network NAME',
      'the network model: maelstrom (default), or ideal, in which a message never delays another',
      networkModels,
      'maelstrom',
    ),
  };
};

export const checkFlag = flag.choice(
  '--check NAME',
  'which verdict decides the exit status: maelstrom, or strict, which also checks what Maelstrom overlooks, such as ' +
    'every read of a counter (default: maelstrom; for simulate, strict)',
  checks,
  'maelstrom',
);

export const helpFlag = flag.toggle('-h, --help', 'print this text');

/** Prints a help text to stdout and returns the exit status 0. */
export function printHelp(text: string): number {
  console.log(text);
  return 0;
}

export const seedFlag = (unless: string): flag.Flag<number | undefined> =>
  flag.number('--seed N', `the seed of all random choices (default: a new one${unless})`, {
    min: 0,
    max: Number.MAX_SAFE_INTEGER,
    integer: true,
  });

export const workloadFlag = <Choice extends string>(
  choices: readonly Choice[],
): flag.Flag<Choice | undefined> =>
  flag.custom(
    '-w, --workload NAME',
    `what clients do: ${listed(choices, 'or')}. g-counter adds 0 to 4, pn-counter −5 to 4`,
    (text, name) => {
      if (otherWorkloads.some((other) => other.name === text))
        throw new UsageError(
          `the workload ${text} requires Maelstrom; the workbench supports ${choices.join(', ')}`,
        );
      if (workloadNames.includes(text) && !choices.some((choice) => choice === text))
        throw new UsageError(`simulate runs only ${choices.join(', ')}; for ${text}, use test`);
      return choiceFrom(text, name, choices);
    },
  );

const nodeIdsFlag = (max: number): flag.Flag<string[] | undefined> => ({
  ...flag.custom(
    '--node-count N',
    'the number of nodes, named from n0 (default: five nodes, n1 to n5)',
    (text, name) => nodeNames(numberFrom(text, name, { min: 1, max, integer: true })),
  ),
  write: (nodeIds) => `${nodeIds?.length}`,
});

/**
 * Declares `--concurrency`, where `3` means three clients and `10n` means ten clients per node. The parsed value is a
 * function that takes the number of nodes and returns the number of clients.
 */
const concurrencyFlag = (min: number): flag.Flag<(nodes: number) => number> => ({
  ...flag.custom(
    '--concurrency N',
    'the number of concurrent clients; 10n means ten per node',
    (text, name) => (nodes: number) => {
      const [, digits, perNode] = /^(\d+)(n?)$/.exec(text) ?? [];
      const clients = Number(digits) * (perNode === 'n' ? nodes : 1);
      if (digits === undefined || clients < min) throw notOf('a number like 6 or 2n', text, name);
      if (clients > 100_000) throw new UsageError(`${name} ${text} is more than 100000 clients`);
      return clients;
    },
    '1n',
  ),
  write: (clients) => `${clients(1)}`,
});

/** The default flags when `--nemesis all` is given. They create enough load to expose a bug within seconds. */
const WITH_ALL_FAULTS =
  '--rate 100 --concurrency 10n --time-limit 10 --recovery-time 3 --store-model stalest';

type Nemesis = Pick<RunOptions, 'faults' | 'adversary'>;

const nemesisFlag = (isMaelstrom: boolean): flag.Flag<Nemesis | undefined> => ({
  ...flag.custom('--nemesis FAULTS', 'the faults to inject, comma-separated (default none)', (text, name) => {
    const names = text.replace(/[\s,]+$/, '').split(',');
    if (isMaelstrom && names.some((each) => each.trim() === '')) throw notOf('names of faults', text, name);
    return {
      faults: choicesFrom(text, name, namesOf(nodesFaults)),
      adversary: listFrom(text).includes('all'),
    };
  }),
  words: {
    ...nodesFaults,
    all: {
      help: `all of these faults, chosen by an adversary. It also changes the defaults to ${WITH_ALL_FAULTS}`,
    },
  },
  write: (nemesis) => (nemesis?.adversary ? 'all' : [...(nemesis?.faults ?? [])].join(',')),
});

export function maelstromDefaults(seed: number): RunOptions {
  const { concurrency, nemesis: _nemesis, ...usual } = new Settings({}).valuesOf(runFlags('maelstrom'));
  const nodeIds = ['n1', 'n2', 'n3', 'n4', 'n5'];
  return {
    ...usual,
    seed,
    workload: 'g-counter',
    nodeIds,
    concurrency: concurrency(nodeIds.length),
    faults: new Set(),
    adversary: false,
  };
}

/** Returns a copy of `base` with the given flags applied. Throws a UsageError if a value is invalid. */
export function applyFlags(base: RunOptions, values: Given, kind: RunKind = 'simulate'): RunOptions {
  const { concurrency, nemesis, ...given } = new Settings(values).given(runFlags(kind));
  const options = { ...base, ...given, ...nemesis };
  const { length } = options.nodeIds;
  return {
    ...options,
    concurrency: concurrency?.(length) ?? (base.concurrency / base.nodeIds.length) * length,
  };
}

/**
 * With `--nemesis all`, the default interval between fault changes is the time limit divided by this number, but at
 * most one second.
 */
const CHANGES = 20;

/**
 * Applies the given flags to `base` for a single run. Unlike `applyFlags`, it also applies the defaults of `--nemesis
 * all` if that flag is given. `base` must contain Maelstrom's defaults.
 */
export function optionsOfOneRun(base: RunOptions, values: Given, kind: RunKind = 'simulate'): RunOptions {
  const options = applyFlags(base, values, kind);
  if (!options.adversary) return options;
  const { values: usual } = parseOptions(WITH_ALL_FAULTS.split(' '), [runFlags(kind)]);
  const { timeLimitMs } = applyFlags(base, { ...usual, ...values }, kind);
  const nemesisIntervalMs = Math.min(1000, timeLimitMs / CHANGES);
  return applyFlags({ ...base, nemesisIntervalMs }, { ...usual, ...values }, kind);
}

/**
 * Returns the command-line flags that reproduce these options. It assumes that the nodes are named n0, n1 and so on.
 */
export const toFlags = (options: RunOptions): string =>
  argumentsFor(
    { seed: seedFlag(''), ...runFlags('simulate') },
    {
      ...options,
      concurrency: () => options.concurrency,
      nemesis: options,
    },
  );

const NODES_SHOWN = 7;

const inShort = (nodeIds: readonly string[]): string =>
  nodeIds.length <= NODES_SHOWN
    ? nodeIds.join(' ')
    : `${nodeIds.slice(0, 2).join(' ')} … ${nodeIds.at(-1)} (${nodeIds.length} nodes)`;

export function describeOptions(options: RunOptions): string {
  const { nodeIds, concurrency, rate, timeLimitMs, latencyMs, latencyDistribution, storeModel } = options;
  const faults = options.adversary ? 'all faults' : [...options.faults].join(' ');
  const nemesis = options.faults.size === 0 ? '' : `, ${faults} every ${options.nemesisIntervalMs / 1000} s`;
  return [
    options.workload === 'g-counter' ? '' : `${options.workload}, `,
    `${inShort(nodeIds)}, ${concurrency} client${concurrency === 1 ? '' : 's'}`,
    `, ${rate} operations/s for ${timeLimitMs / 1000} s`,
    latencyMs === 0 ? '' : `, latency ${latencyMs} ms ${latencyDistribution}`,
    nemesis,
    options.topology === undefined ? '' : `, topology ${options.topology}`,
    options.consistencyModels === undefined ? '' : `, ${options.consistencyModels.join(' ')}`,
    options.network === 'maelstrom' ? '' : `, ${options.network} network`,
    storeModel === 'random' ? '' : `, ${storeModel} store`,
    `, seed ${options.seed}`,
  ].join('');
}
