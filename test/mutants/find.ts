/**
 * Searches for every planted bug, and prints how soon each one is found: `npm run prove -- mutants`. The columns show:
 *
 * - how many seeds `simulate --seeds` needs to find the bug;
 * - how many of 40 seeds find it in a six-second run of `test` in virtual time, first with independent faults and then
 *   with the adversary of `--nemesis all`;
 * - how many runs with the adversary it takes with real processes, in real time.
 *
 * The real node goes through the same searches and must never fail. The script also prints the share of the scheduled
 * operations that the real node completed.
 *
 * It takes about a quarter of an hour. The arguments after `--` select bugs by name, and `--virtual` skips the runs in
 * real time.
 */
import { maelstromOptions } from '../../src/workbench/commands/maelstrom-flags.ts';
import type { Workload } from '../../src/node/options.ts';
import { type CreateFrontEnd, shippedFrontEnd } from '../../src/server/simulation/etcd/host.ts';
import { drawEtcdOptions } from '../../src/server/simulation/etcd/options.ts';
import { simulateEtcd } from '../../src/server/simulation/etcd/run.ts';
import type { CreateNode } from '../../src/workbench/hosts/host.ts';
import { drawOptions, nodesFaults, type RunOptions } from '../../src/workbench/run/options.ts';
import { simulate } from '../../src/workbench/explain/simulation.ts';
import { drawPeersOptions } from '../../src/server/simulation/peers/options.ts';
import { shippedPeer } from '../../src/server/simulation/peers/peer.ts';
import { simulatePeers } from '../../src/server/simulation/peers/run.ts';
import { namesOf } from '../../src/common/sim/faults/fault.ts';
import { Program } from '../support/process/program.ts';
import { combinedNode, shippedNode, shippedPnNode } from '../support/workbench/run-options.ts';
import { etcdMutants } from './etcd.ts';
import { mutants, pnMutants } from './node.ts';
import { peersMutants } from './peers.ts';

const MOST_SEEDS = 200;
/** Some bugs in servers need a rare schedule. The search for a bug ends with the first seed that shows it. */
const MOST_SEEDS_FOR_SERVER_BUG = 1000;
const SEEDS = 40;
const MOST_RUNS = 10;
const RUNS_AT_ONCE = 2;

/** The flags for six seconds with all faults, which are either coordinated by the adversary or independent. */
const adversary = { nemesis: 'all', 'time-limit': '6' };
const independent = {
  nemesis: namesOf(nodesFaults).join(','),
  'time-limit': '6',
  rate: '100',
  'nemesis-interval': '1',
};

/** A node under test, both as code for the simulation and as a program. */
interface Candidate {
  readonly name: string;
  readonly workload: Workload;
  readonly createNode: CreateNode;
  readonly bin: string;
  readonly nodeArguments: readonly string[];
  readonly isRight: boolean;
}

/** Returns the first seed of `simulate --seeds` that fails, or undefined if none fails. */
async function firstSeed({ createNode, workload }: Candidate): Promise<number | undefined> {
  for (let seed = 1; seed <= MOST_SEEDS; seed++) {
    const { results } = await simulate({ ...drawOptions(seed), workload }, createNode);
    if (results.valid !== true) return seed;
  }
  return undefined;
}

/**
 * Returns how many of the first SEEDS seeds fail, and the share of the scheduled operations that succeeded, on average
 * and in the worst run.
 */
async function failingSeeds({ createNode, workload }: Candidate, flags: object) {
  let failing = 0;
  const shares: number[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const options: RunOptions = maelstromOptions(seed, { workload, ...flags });
    const { trace, results } = await simulate(options, createNode);
    if (results.valid !== true) failing++;
    const succeeded = trace.operations.filter(({ final, outcome }) => !final && outcome === 'ok').length;
    shares.push((1000 * succeeded) / (options.rate * options.timeLimitMs));
  }
  const mean = shares.reduce((sum, share) => sum + share, 0) / shares.length;
  return { failing, completed: `${percent(mean)}, at least ${percent(Math.min(...shares))}` };
}

const percent = (share: number): string => `${(100 * share).toFixed(0)} %`;

/** Runs the candidate once in real time, and resolves with whether the run failed. */
async function fails({ workload, bin, nodeArguments }: Candidate, seed: number): Promise<boolean> {
  const common = ['test', '-w', workload, '--bin', bin, '--check', 'strict', '--seed', `${seed}`];
  const flags = Object.entries(adversary).flatMap(([flag, value]) => [`--${flag}`, value]);
  const args = [...common, ...flags, '--', ...nodeArguments];
  const { status } = await new Program('bin/g-counter-workbench', args).exit;
  if (status !== 0 && status !== 1) throw new Error(`the workbench exited with ${status}`);
  return status === 1;
}

/** Returns the number of the first run in real time that fails, or undefined if none fails. */
async function firstRun(candidate: Candidate): Promise<number | undefined> {
  for (let run = 1; run <= MOST_RUNS; run++) if (await fails(candidate, run)) return run;
  return undefined;
}

/**
 * Tests a candidate and prints its row. Resolves with true if every search finds a planted bug, or if no search fails a
 * correct node.
 */
async function row(candidate: Candidate, isVirtual: boolean): Promise<boolean> {
  const { name, isRight } = candidate;
  const seed = await firstSeed(candidate);
  const byName = await failingSeeds(candidate, independent);
  const all = await failingSeeds(candidate, adversary);
  const run = isVirtual ? undefined : await firstRun(candidate);
  const cells = [name, seed ?? '-', byName.failing, all.failing, run ?? '-'];
  console.log(`| ${cells.join(' | ')} |`);
  if (isRight) console.log(`  completed: ${byName.completed}; with the adversary ${all.completed}`);
  const found = [seed !== undefined, all.failing > 0, ...(isVirtual ? [] : [run !== undefined])];
  return found.every((isFound) => isFound !== isRight);
}

const mutantCandidates = (
  workload: Workload,
  createNodes: Readonly<Record<string, CreateNode>>,
): Candidate[] =>
  Object.entries(createNodes).map(([name, createNode]) => ({
    name,
    workload,
    createNode,
    bin: 'test/mutants/mutant',
    nodeArguments: [name],
    isRight: false,
  }));

const shippedCandidate = (workload: Workload, createNode: CreateNode, counter = 'per-node'): Candidate => ({
  name: `the shipped node, ${workload}, ${counter}`,
  workload,
  createNode,
  bin: 'bin/g-counter',
  nodeArguments: ['--workload', workload, '--counter', counter],
  isRight: true,
});

/**
 * Searches for the first failing seed of a simulation of servers, and prints its row. Resolves with true if a planted
 * bug is found, or if a correct server passes every seed.
 */
async function serversRow(
  name: string,
  simulateSeed: (seed: number) => Promise<{ readonly valid: boolean }>,
  isRight: boolean,
): Promise<boolean> {
  let found: number | undefined;
  const lastSeed = isRight ? MOST_SEEDS : MOST_SEEDS_FOR_SERVER_BUG;
  for (let seed = 1; seed <= lastSeed && found === undefined; seed++) {
    if (!(await simulateSeed(seed)).valid) found = seed;
  }
  console.log(`| ${name} | ${found ?? '-'} |`);
  return (found === undefined) === isRight;
}

async function main(): Promise<void> {
  const isVirtual = process.argv.includes('--virtual');
  console.log(
    `| planted bug | seed | of ${SEEDS}, by name | of ${SEEDS}, all | run |\n| --- | --: | --: | --: | --: |`,
  );
  const candidates = [
    ...mutantCandidates('g-counter', mutants),
    ...mutantCandidates('pn-counter', pnMutants),
    shippedCandidate('g-counter', shippedNode),
    shippedCandidate('pn-counter', shippedPnNode),
    shippedCandidate('g-counter', combinedNode, 'combined'),
  ];
  const names = process.argv.slice(2).filter((argument) => argument !== '--virtual');
  const chosen = candidates.filter(({ name }) => names.length === 0 || names.includes(name));
  const outcomes: boolean[] = [];
  const workers = Array.from({ length: RUNS_AT_ONCE }, async () => {
    for (let next = chosen.shift(); next !== undefined; next = chosen.shift()) {
      outcomes.push(await row(next, isVirtual));
    }
  });
  await Promise.all(workers);
  console.log('\n| planted bug among peers | seed |\n| --- | --: |');
  const peers = [...Object.entries(peersMutants), ['the shipped server', shippedPeer] as const];
  for (const [name, createPeer] of peers) {
    if (names.length > 0 && !names.includes(name)) continue;
    const simulateSeed = (seed: number) => simulatePeers(drawPeersOptions(seed), createPeer);
    outcomes.push(await serversRow(name, simulateSeed, createPeer === shippedPeer));
  }
  console.log('\n| planted bug in servers on etcd | seed |\n| --- | --: |');
  const onEtcd: (readonly [string, CreateFrontEnd])[] = [
    ...Object.entries(etcdMutants),
    ['the shipped engine', shippedFrontEnd],
  ];
  for (const [name, createFrontEnd] of onEtcd) {
    if (names.length > 0 && !names.includes(name)) continue;
    const simulateSeed = (seed: number) => simulateEtcd(drawEtcdOptions(seed), createFrontEnd);
    outcomes.push(await serversRow(name, simulateSeed, createFrontEnd === shippedFrontEnd));
  }
  const failed = outcomes.filter((outcome) => !outcome).length;
  console.log(`${outcomes.length - failed} passed, ${failed} failed`);
  process.exitCode = failed === 0 ? 0 : 1;
}

void main();
