/**
 * Declares the flags that `test` and `compare` have in addition to those of `simulate`.
 *
 * Some of these flags name the nodes or a challenge, and some apply only to certain workloads. The remaining flags are
 * accepted but ignored, so that a command line written for Maelstrom works unchanged.
 */
import { choiceFrom, NamedFile, notOf, numberFrom, UsageError } from '../../common/cli/arguments.ts';
import { type Flags, type Given, parseOptions, Settings } from '../../common/cli/settings.ts';
import { wrap } from '../../common/runtime/fold.ts';
import { isClient } from '../../common/sim/network.ts';
import { topologies } from '../challenges/broadcast/topology.ts';
import { challengeOf, courseFlags, stageNames, stagesNamed } from '../challenges/course.ts';
import { isService } from '../hosts/addresses.ts';
import type { RunOptions } from '../run/options.ts';
import { StartError } from './program.ts';
import { checkFlag, maelstromDefaults, optionsOfOneRun, runFlags } from './run-options.ts';
import * as flag from '../../common/cli/flags.ts';

/** Splits a list at `separator`, ignoring trailing commas and whitespace. */
const split = (list: string, separator: RegExp): string[] => list.replace(/[\s,]+$/, '').split(separator);

/** Returns the text of the file given with `--nodes-file`. Throws a StartError if the file cannot be read. */
function namesIn(file: NamedFile): string {
  try {
    return file.text();
  } catch (error) {
    throw error instanceof UsageError ? new StartError(error.message) : error;
  }
}

const nodesFlags = {
  nodes: flag.custom('--nodes NAMES', 'names of nodes, comma-separated', (names) => split(names, /,\s*/)),
  node: {
    ...flag.custom('-n, --node NAME', 'the name of a node; may be given several times', (name) => [name]),
    isRepeatable: true,
  },
  nodesFile: flag.custom(
    '--nodes-file FILE',
    'a file with one node name per line. Names from this file, --nodes and --node are combined; --node-count replaces --nodes',
    (path, name) => split(namesIn(new NamedFile(path, name)), /\s*\n\s*/),
  ),
};

const positive = (text: string, name: string): number =>
  numberFrom(text, name, { min: 1, max: Number.MAX_SAFE_INTEGER, integer: true });

/** The flags that apply only to some workloads. With any other workload, they are ignored. */
const workloadFlags = {
  topology: flag.custom(
    '--topology NAME',
    `broadcast: the topology that is suggested to the nodes: ${topologies.join(', ')} (default grid)`,
    (text, name) => choiceFrom(text, name, topologies),
  ),
  keyCount: flag.custom(
    '--key-count N',
    'kafka and transactions: how many keys are in use at a time (default 10)',
    positive,
  ),
  maxWritesPerKey: flag.custom(
    '--max-writes-per-key N',
    'kafka and transactions: how many writes a key gets before a new key replaces it (default 16)',
    positive,
  ),
  maxTxnLength: flag.custom(
    '--max-txn-length N',
    'transactions: the maximum number of reads and writes per transaction (default 4)',
    positive,
  ),
  consistencyModels: flag.custom(
    '--consistency-models M',
    'transactions: the model to check, read-uncommitted or read-committed. Other models require Maelstrom',
    (models) => split(models, /\s*,\s*/),
  ),
};

/** Declares `--challenge`, whose value names a stage (`5b`), a challenge (`5`) or a workload (`kafka`). */
export const challengeFlag = (help: string): flag.Flag<string | undefined> =>
  flag.custom('--challenge NAME', help, (text, name) => {
    if (stagesNamed(text.toLowerCase()).length > 0) return text.toLowerCase();
    throw notOf(`${stageNames.join(', ')}, or a workload such as kafka`, text, name);
  });

/** The flags that configure a run of `test` or `compare`. This excludes the Maelstrom flags that are always ignored. */
export const maelstromFlags = {
  challenge: challengeFlag(
    `use the course's flags for a stage: ${stageNames.join(', ')}. 5 or kafka means 5b. Flags that you give take precedence`,
  ),
  ...runFlags('maelstrom'),
  ...workloadFlags,
  check: checkFlag,
  ...nodesFlags,
  availability: flag.custom(
    '--availability SHARE',
    'fail unless this fraction of operations succeeds, such as 0.9 or 9/10; total means all of them',
    (text, name) => (text === 'total' ? 1 : numberFrom(text, name, { min: 0, max: 1, fraction: true })),
  ),
};

/**
 * Expands `--challenge` into the flags that the course uses for that stage. Flags that the user has given take
 * precedence. Also returns the name of the stage, or undefined if there is no `--challenge`.
 */
export function withCourseFlags(
  given: Given,
  flags: readonly Flags[],
): { values: Given; stage: string | undefined } {
  const { challenge: name = '' } = new Settings(given).given({ challenge: maelstromFlags.challenge });
  const challenge = stagesNamed(name).at(-1);
  if (challenge === undefined) return { values: given, stage: undefined };
  const stage = name === challenge.alias ? name : challenge.name;
  const { workloads } = challenge;
  const { workload = workloads.includes(name) ? name : workloads[0] } = given;
  if (!workloads.includes(String(workload)))
    throw new UsageError(`challenge ${stage} uses the workload ${workloads[0]}; omit -w`);
  const { values } = parseOptions(courseFlags(challenge), flags);
  const isNamed = Object.values(nodesFlags).some((each) => flag.nameOf(each).slice('--'.length) in given);
  return { values: { ...values, ...(isNamed && { 'node-count': undefined }), ...given, workload }, stage };
}

const MAX_NODES = 1000;

/**
 * Returns the names of the nodes, in the same order as Jepsen: first those from `--nodes-file`, then those from
 * `--node-count` (or `--nodes` if there is no count), then those from `--node`. Throws a UsageError if a name is
 * invalid or repeated, or if there are too many.
 */
function nodeIdsFrom(values: Given): readonly string[] {
  const { nodeIds } = maelstromFlags;
  const { nodesFile, counted, nodes, node } = new Settings(values).given({ ...nodesFlags, counted: nodeIds });
  const named = [nodesFile, counted ?? nodes, node].flatMap((names) => names ?? []);
  const names = named.length === 0 ? maelstromDefaults(0).nodeIds : named;
  if (names.length > MAX_NODES)
    throw new UsageError(`too many nodes: ${names.length}, but the limit is ${MAX_NODES}`);
  const seen = new Set<string>();
  for (const name of names) {
    const fault =
      nameFault(name) ??
      (seen.has(name) ? 'is the name of two nodes; each node needs a different name' : undefined);
    if (fault !== undefined) throw new UsageError(`'${name}' ${fault}`);
    seen.add(name);
  }
  return names;
}

/**
 * Returns the reason why a node cannot have this name, or undefined if the name is valid. The name must be usable as
 * the name of a log file, and must not be reserved for a client or a service.
 */
function nameFault(name: string): string | undefined {
  if (!/^[\w.:-]{1,100}$/.test(name) || /^\.+$/.test(name))
    return 'cannot be the name of a node: use up to 100 letters, digits and _ . : -';
  if (isClient(name)) return 'is reserved for a client; give the node another name';
  if (isService(name)) return 'is reserved for a service; give the node another name';
  return undefined;
}

/** Maelstrom flags that the workbench accepts but ignores, each with the function that parses its value. */
const MEANINGLESS: Readonly<Record<string, (text: string, name: string) => unknown>> = {
  '--leave-db-running': String,
  '--logging-json': String,
  '--no-ssh': String,
  '--password TEXT': String,
  '--ssh-private-key FILE': String,
  '--strict-host-key-checking': String,
  '--username NAME': String,
};

export const meaninglessFlags = Object.fromEntries(
  Object.entries(MEANINGLESS).map(([usage, read]) => [flag.nameOf({ usage }), flag.custom(usage, '', read)]),
);

export const meaninglessHelp = `These Maelstrom flags are accepted but ignored:
${wrap(`  ${Object.keys(meaninglessFlags).join(', ')}`).join('\n')}`;

/**
 * Returns the names of the flags on the command line that this run ignores, including flags of other workloads. Throws
 * a UsageError if such a flag has an invalid value.
 */
export function meaninglessFrom(values: Given, options: RunOptions): string[] {
  const unused = new Set(
    Object.entries(workloadFlags).flatMap(([key, each]) => (key in options ? [] : [flag.nameOf(each)])),
  );
  const given = new Settings(values).given(meaninglessFlags);
  return Object.keys(values)
    .map((key) => `--${key}`)
    .filter((name) => name in given || unused.has(name));
}

/**
 * Builds the options of a run from Maelstrom's defaults and the given flags. Throws a UsageError for invalid values.
 */
export function maelstromOptions(seed: number, values: Given): RunOptions {
  const { 'node-count': _, ...others } = values;
  const nodeIds = nodeIdsFrom(values);
  const base = { ...maelstromDefaults(seed), nodeIds, concurrency: nodeIds.length };
  const common = optionsOfOneRun(base, others, 'maelstrom');
  const { defaults = {} } = challengeOf(common);
  const given = Object.entries(new Settings(values).given(workloadFlags)).filter(([key]) => key in defaults);
  return { ...common, ...defaults, ...Object.fromEntries(given) };
}

/**
 * Builds the options of a run like `maelstromOptions`, but also throws a UsageError if the challenge's checker cannot
 * check such a run, for example because it does not support the consistency model.
 */
export function checkableOptions(seed: number, values: Given): RunOptions {
  const options = maelstromOptions(seed, values);
  const refusal = challengeOf(options).refusal?.(options);
  if (refusal !== undefined) throw new UsageError(refusal);
  return options;
}
