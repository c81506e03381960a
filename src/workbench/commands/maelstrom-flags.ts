/**
 * Declares the flags of Maelstrom's `test` that `simulate` lacks.
 *
 * Some name the nodes. The others have no meaning here, but are accepted: command lines for Maelstrom work unchanged.
 */
import { choiceFrom, NamedFile, numberFrom, UsageError } from '../../common/cli/arguments.ts';
import { type Given, Settings } from '../../common/cli/settings.ts';
import { wrap } from '../../common/runtime/fold.ts';
import { isClient } from '../../common/sim/network.ts';
import { isService } from '../hosts/addresses.ts';
import type { RunOptions } from '../run/options.ts';
import { StartError } from './program.ts';
import { checkFlag, maelstromDefaults, optionsOfOneRun, runFlags } from './run-options.ts';
import * as flag from '../../common/cli/flags.ts';

/** Splits a list. Ignores separators at its end. */
const split = (list: string, separator: RegExp): string[] => list.replace(/[\s,]+$/, '').split(separator);

/** Throws a StartError if the file cannot be read. */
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
    'a file with names of nodes, one a line (all of these add up; --node-count replaces --nodes)',
    (path, name) => split(namesIn(new NamedFile(path, name)), /\s*\n\s*/),
  ),
};

/** The flags of runs, Maelstrom's and our own, without the meaningless ones. */
export const maelstromFlags = { ...runFlags('maelstrom'), check: checkFlag, ...nodesFlags };

const MAX_NODES = 1000;

/**
 * Combines the names of nodes in Jepsen's order: from `--nodes-file`, then from `--node-count` or else `--nodes`, then from
 * `--node`. Throws a UsageError.
 */
function nodeIdsFrom(values: Given): readonly string[] {
  const { nodeIds } = maelstromFlags;
  const { nodesFile, counted, nodes, node } = new Settings(values).given({ ...nodesFlags, counted: nodeIds });
  const named = [nodesFile, counted ?? nodes, node].flatMap((names) => names ?? []);
  const names = named.length === 0 ? maelstromDefaults(0).nodeIds : named;
  if (names.length > MAX_NODES) throw new UsageError(`${names.length} nodes are more than ${MAX_NODES}`);
  const seen = new Set<string>();
  for (const name of names) {
    const fault = nameFault(name) ?? (seen.has(name) ? 'is the name of two nodes' : undefined);
    if (fault !== undefined) throw new UsageError(`'${name}' ${fault}`);
    seen.add(name);
  }
  return names;
}

/** Returns the reason if a name is invalid. The log file of a node has its name, and clients and services have reserved names. */
function nameFault(name: string): string | undefined {
  if (!/^[\w.:-]{1,100}$/.test(name) || /^\.+$/.test(name)) return 'cannot be the name of a node';
  if (isClient(name)) return 'is the name of a client, not of a node';
  if (isService(name)) return 'is the name of a service, not of a node';
  return undefined;
}

const TOPOLOGIES = ['grid', 'line', 'total', 'tree', 'tree2', 'tree3', 'tree4'];

const positive = (text: string, name: string): number =>
  numberFrom(text, name, { min: 1, max: Number.MAX_SAFE_INTEGER, integer: true });

/** Flags without a meaning here. They refuse the same values as in Maelstrom. */
const MEANINGLESS: Readonly<Record<string, (text: string, name: string) => unknown>> = {
  '--consistency-models MODELS': String,
  '--key-count N': positive,
  '--leave-db-running': String,
  '--logging-json': String,
  '--max-txn-length N': positive,
  '--max-writes-per-key N': positive,
  '--no-ssh': String,
  '--password TEXT': String,
  '--ssh-private-key FILE': String,
  '--strict-host-key-checking': String,
  '--topology NAME': (text, name) => choiceFrom(text, name, TOPOLOGIES),
  '--username NAME': String,
};

export const meaninglessFlags = Object.fromEntries(
  Object.entries(MEANINGLESS).map(([usage, read]) => [flag.nameOf({ usage }), flag.custom(usage, '', read)]),
);

export const meaninglessHelp = `Flags of Maelstrom's that are accepted and have no meaning here:
${wrap(`  ${Object.keys(meaninglessFlags).join(', ')}`).join('\n')}`;

/** Returns the names of the given flags that have no meaning here. Throws a UsageError if Maelstrom would refuse their values. */
export function meaninglessFrom(values: Given): string[] {
  const given = new Settings(values).given(meaninglessFlags);
  return Object.keys(values)
    .map((key) => `--${key}`)
    .filter((name) => name in given);
}

/** Returns the given flags over Maelstrom's defaults. Throws a UsageError for values that Maelstrom refuses. */
export function maelstromOptions(seed: number, values: Given): RunOptions {
  const { 'node-count': _, ...others } = values;
  const nodeIds = nodeIdsFrom(values);
  const base = { ...maelstromDefaults(seed), nodeIds, concurrency: nodeIds.length };
  return optionsOfOneRun(base, others, 'maelstrom');
}
