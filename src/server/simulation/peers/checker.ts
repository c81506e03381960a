/**
 * Checks the history of a simulated cluster of peers. A run is correct if all of the following hold:
 *
 * 1. Every server starts successfully from whatever is on its disk, and no store fails.
 * 2. Reads of a counter from one disk never decrease, and include every increment and lower bound acknowledged there.
 * 3. No read exceeds the increments that have been requested so far, plus the most that one lower bound can have added.
 *    A bound adds nothing for the increments that the members of its cluster had acknowledged before it.
 * 4. A server that has removed another does not list it as a peer until it is registered again.
 * 5. In the end, every server lists all others, and all have the same values: the acknowledged increments plus any
 *    subset of the unanswered ones. Increments on a lost disk are only required as far as a remaining disk had them.
 * 6. No lower bound hides an increment. If a member of a cluster has answered an increment or a lower bound with some
 *    value, every increment that begins later adds to that value.
 */
import { formatRanges, includes, type Ranges, subsetSums } from '../../../common/sim/ranges.ts';
import type { FinalValues } from '../server-run.ts';

/** Returns the problems, one sentence each. */
export function judgePeers(history: PeersHistory): string[] {
  const lost = new Set(history.lostDisks.map(({ disk }) => disk));
  const isKept: IsKept = ({ disk, answeredMs }) => answeredMs !== undefined && !lost.has(disk);
  return [
    ...history.failures,
    ...judgeReads(history.operations, isKept),
    ...history.ghosts,
    ...judgeMembership(history),
    ...judgeValues(history, isKept),
  ];
}

/** Whether an operation was acknowledged by a disk that was never lost. */
type IsKept = (operation: PeersOperation) => boolean;

/** Returns the most that a lower bound may add to the increments of its counter. */
function excessOf(sync: SyncOperation, operations: readonly PeersOperation[], isKept: IsKept): number {
  const included = operations
    .filter((each) => each.f === 'increment')
    .filter((each) => each.key === sync.key && isKept(each) && sync.members.includes(each.node))
    .filter(({ answeredMs = Infinity }) => answeredMs < sync.invokedMs);
  return sync.lowerBound - sumOf(included);
}

/**
 * Orders answers that have the same timestamp, with reads first. A process that resumes after a pause does all of its
 * pending work at one instant, so a read need not include an increment that is acknowledged at the same instant.
 */
const answerOrder = ({ f }: PeersOperation): number => (f === 'read' ? 1 : 2);

/** Checks each read against the requests and acknowledgments before it. Returns a sentence for each violation. */
function judgeReads(operations: readonly PeersOperation[], isKept: IsKept): string[] {
  const problems: string[] = [];
  const seen = new Map<string, number>();
  const acknowledged = new Map<string, number>();
  const requested = new Map<string, number>();
  const excesses = new Map<string, number>();
  const add = (sums: Map<string, number>, name: string, amount: number): void =>
    void sums.set(name, (sums.get(name) ?? 0) + amount);
  const events = operations.flatMap((operation) => [
    { atMs: operation.invokedMs, order: 0, happen: () => invoked(operation) },
    ...(operation.answeredMs === undefined
      ? []
      : [{ atMs: operation.answeredMs, order: answerOrder(operation), happen: () => answered(operation) }]),
  ]);
  const invoked = (operation: PeersOperation): void => {
    const { key } = operation;
    if (operation.f === 'increment') add(requested, key, operation.amount);
    if (operation.f === 'sync')
      excesses.set(key, Math.max(excesses.get(key) ?? 0, excessOf(operation, operations, isKept)));
  };
  const answered = (operation: PeersOperation): void => {
    const { key, disk } = operation;
    const at = `${disk} ${key}`;
    if (operation.f === 'increment') add(acknowledged, at, operation.amount);
    if (operation.f === 'sync') seen.set(at, Math.max(seen.get(at) ?? 0, operation.lowerBound));
    if (operation.f !== 'read') return;
    const { value } = operation;
    const read = `the read of ${value} from ${key} on ${disk} at ${(operation.invokedMs / 1000).toFixed(3)} s`;
    const before = seen.get(at) ?? 0;
    if (value < before) problems.push(`${read} is less than the earlier value ${before}`);
    seen.set(at, Math.max(before, value));
    const least = acknowledged.get(at) ?? 0;
    if (value < least) problems.push(`${read} is less than the ${least} that was acknowledged there`);
    const most = (excesses.get(key) ?? 0) + (requested.get(key) ?? 0);
    if (value > most) problems.push(`${read} is more than the ${most} that had been requested`);
  };
  for (const event of events.toSorted((a, b) => a.atMs - b.atMs || a.order - b.order)) event.happen();
  return problems;
}

function judgeMembership({ nodeIds, final }: PeersHistory): string[] {
  return final.flatMap(({ node, peers }) =>
    nodeIds
      .filter((other) => other !== node && !peers.includes(other))
      .map((missing) => `${missing} is still missing from the peers of ${node} at the end of the run`)
      .concat(new Set(peers).size < peers.length ? [`${node} lists a peer twice`] : []),
  );
}

function judgeValues({ operations, lostDisks, final }: PeersHistory, isKept: IsKept): string[] {
  const keys = new Set(operations.map(({ key }) => key));
  return [...keys].flatMap((key) => {
    const values = final.map((state) => valueOf(state, key));
    const [value = 0] = values;
    if (values.some((other) => other !== value)) {
      const listed = final.map((state) => `${state.node} ${valueOf(state, key)}`);
      return [`the nodes do not agree on ${key}: ${listed.join(', ')}`];
    }
    const ofKey = operations.filter((operation) => operation.key === key);
    const increments = ofKey.filter((operation) => operation.f === 'increment');
    const acceptable = acceptableSums(key, increments, lostDisks);
    const syncs = ofKey.filter((operation) => operation.f === 'sync');
    return syncs.length === 0
      ? judgeSum(key, value, acceptable)
      : judgeLowerBounds(key, value, acceptable, syncs, increments, isKept);
  });
}

const valueOf = ({ values }: FinalState, key: string): number => values.get(key) ?? 0;

function judgeSum(key: string, value: number, acceptable: Ranges): string[] {
  if (includes(acceptable, value)) return [];
  return [`${key} is ${value} in the end; acceptable is ${formatRanges(acceptable)}`];
}

/** Checks the final value of a counter on which clients also set lower bounds, so that it is not simply a sum. */
function judgeLowerBounds(
  key: string,
  value: number,
  acceptable: Ranges,
  syncs: readonly SyncOperation[],
  increments: readonly IncrementOperation[],
  isKept: IsKept,
): string[] {
  const kept = increments.filter(isKept);
  const addedAfter = ({ answeredMs = Infinity }: PeersOperation): number =>
    sumOf(kept.filter(({ invokedMs }) => invokedMs > answeredMs));
  // A stored bound keeps its value, so it takes in the increments of the servers that have not heard of it yet. The same
  // goes for a request that only succeeds because of such a bound.
  const hasStoredBound = syncs.some(({ isStored }) => isStored);
  const least = Math.max(
    acceptable[0]?.[0] ?? 0,
    ...syncs.filter(isKept).map((sync) => sync.lowerBound + (hasStoredBound ? 0 : addedAfter(sync))),
    ...kept.map((each) => (each.isAlone ? 0 : (each.value ?? 0) + addedAfter(each))),
  );
  const most = sumOf(increments) + Math.max(0, ...syncs.map((sync) => excessOf(sync, increments, isKept)));
  if (value < least) return [`${key} is ${value} in the end, and at least ${least} was acknowledged`];
  if (value > most) return [`${key} is ${value} in the end, and no more than ${most} was requested`];
  return [];
}

/**
 * Returns the final values that are correct for a counter: all acknowledged increments plus any subset of the
 * unanswered ones. A lost disk may contribute anything from what other disks saved of it to all that it was asked to
 * count.
 */
function acceptableSums(
  key: string,
  increments: readonly IncrementOperation[],
  lostDisks: readonly LostDisk[],
): Ranges {
  const lost = new Map(lostDisks.map(({ disk, saved }) => [disk, saved.get(key) ?? 0]));
  const ofSurvivors = increments.filter(({ disk }) => !lost.has(disk));
  const isAnswered = ({ answeredMs }: IncrementOperation): boolean => answeredMs !== undefined;
  let sums = subsetSums(
    sumOf(ofSurvivors.filter(isAnswered)),
    ofSurvivors.filter((operation) => !isAnswered(operation)).map(({ amount }) => amount),
  );
  for (const [disk, saved] of lost) {
    const most = sumOf(increments.filter((increment) => increment.disk === disk));
    sums = sums.map(([low, high]) => [low + Math.min(saved, most), high + most] as const);
  }
  return sums;
}

const sumOf = (increments: readonly IncrementOperation[]): number =>
  increments.reduce((sum, { amount }) => sum + amount, 0);

/** An operation of a client. Times are in ms on the run's clock. */
export type PeersOperation = IncrementOperation | SyncOperation | ReadOperation;

interface Common {
  readonly node: string;
  /** The disk that the node had at the time. For node n1, that is `n1#0` at first, and `n1#1` after one loss. */
  readonly disk: string;
  readonly key: string;
  readonly invokedMs: number;
  /** When the operation was answered, or undefined if it never was. */
  answeredMs: number | undefined;
}

export interface IncrementOperation extends Common {
  readonly f: 'increment';
  readonly amount: number;
  /** The counter's value in the answer. */
  value?: number | undefined;
  /** Whether an attempt has reached the server while it had no other members. The value can then be a lower bound. */
  isAlone?: boolean;
}

/** A request that raises the counter to `lowerBound` if its value is smaller: `POST /sync`, or a merge with `floor`. */
export interface SyncOperation extends Common {
  readonly f: 'sync';
  readonly lowerBound: number;
  /** The nodes whose earlier increments must not be added on top of the bound. */
  readonly members: readonly string[];
  /** Whether the bound was stored as it is, by a server that was alone or that acted like an earlier release. */
  readonly isStored: boolean;
}

interface ReadOperation extends Common {
  readonly f: 'read';
  readonly value: number;
}

/** A lost disk, and how much of its increments other disks have saved. */
export interface LostDisk {
  readonly disk: string;
  /** For each counter, how much of the lost disk's increments has survived on at least one other disk ever since. */
  readonly saved: Map<string, number>;
}

/** The state that a node shows at the end of the run. */
interface FinalState extends FinalValues {
  readonly peers: readonly string[];
  readonly values: ReadonlyMap<string, number>;
}

/** The record of a run, which the checker judges. */
export interface PeersHistory {
  readonly nodeIds: readonly string[];
  readonly operations: readonly PeersOperation[];
  readonly lostDisks: readonly LostDisk[];
  /** A sentence for each time that a server listed a peer that it had removed. */
  readonly ghosts: readonly string[];
  /** Servers that did not start, and stores that failed, one sentence each. */
  readonly failures: readonly string[];
  readonly final: readonly FinalState[];
}
