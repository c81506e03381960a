/**
 * Finds lost values, and measures how long it takes until every read returns a value, following Jepsen's `set-full`
 * checker.
 *
 * One rule differs. Jepsen puts even the final reads in order, so it misses a lost value if the last of them happens to
 * contain it. Here, a value is lost if any final read does not contain it.
 */
import { listIn } from '../../facts/messages.ts';
import type { Moment, Operation, Trace } from '../../run/trace.ts';
import { counted, listed, shownInFull } from '../../run/words.ts';
import { succeeded, type Violation } from '../challenge.ts';
import { listOf, valueOf, whyLost } from './causes.ts';

/** What the reads of a run show about one broadcast value. */
export interface Sighting {
  readonly add: Operation;
  /**
   * The moment at which the value was acknowledged or first returned by a read, whichever came first. Undefined if
   * neither happened.
   */
  known: Moment | undefined;
  /** The last read to be invoked that returned the value. `lastAbsent` is the last one that did not return it. */
  lastPresent: Operation | undefined;
  lastAbsent: Operation | undefined;
  /**
   * Working state of `sightingsAmong`: the completion index of the most recently examined read that contained the
   * value.
   */
  seenAt: number;
}

/**
 * Caches the sightings of each trace. Both checks and the statistics need them, and they are expensive to compute,
 * because the reads of a long run contain millions of values.
 */
const sightingsByTrace = new WeakMap<Trace, readonly Sighting[]>();

export function sightingsIn(trace: Trace): readonly Sighting[] {
  const sightings = sightingsByTrace.get(trace) ?? sightingsAmong(trace.operations);
  sightingsByTrace.set(trace, sightings);
  return sightings;
}

/**
 * Computes the sighting of each value. The reads are processed from last to first, and a value leaves the `open` list
 * at the first read that lacks it, so the time is linear in the total size of the replies.
 */
function sightingsAmong(operations: readonly Operation[]): readonly Sighting[] {
  // Values are small integers, so an array indexed by value works, and it is faster than a Map.
  const byValue: Sighting[] = [];
  const all: Sighting[] = [];
  for (const add of operations) {
    if (add.f !== 'broadcast' || byValue[valueOf(add)] !== undefined) continue;
    const known = add.outcome === 'ok' ? add.completed : undefined;
    const sighting = { add, known, lastPresent: undefined, lastAbsent: undefined, seenAt: -1 };
    byValue[valueOf(add)] = sighting;
    all.push(sighting);
  }
  const open = [...all];
  for (const read of succeeded(operations, 'read').toSorted((a, b) => b.invoked.index - a.invoked.index)) {
    const { completed } = read;
    for (const value of listOf(read)) {
      const sighting = typeof value === 'number' ? byValue[value] : undefined;
      if (sighting === undefined) continue;
      sighting.seenAt = completed.index;
      sighting.lastPresent ??= read;
      if (sighting.known === undefined || completed.index < sighting.known.index) sighting.known = completed;
    }
    let kept = 0;
    for (const sighting of open) {
      if (sighting.seenAt === completed.index) open[kept++] = sighting;
      else if (sighting.add.invoked.index < completed.index) sighting.lastAbsent = read;
    }
    open.length = kept;
  }
  return all;
}

const indexOf = (read: Operation | undefined): number => read?.invoked.index ?? -1;

/**
 * Returns the stable latency of a value in whole milliseconds: the time from when the value was known until the last
 * read without it was invoked. Returns undefined if the value never became stable.
 */
export function stableLatencyOf({ known, lastPresent, lastAbsent }: Sighting): number | undefined {
  if (known === undefined || indexOf(lastAbsent) >= indexOf(lastPresent)) return undefined;
  return Math.max(0, Math.floor((lastAbsent?.invoked.timeMs ?? 0) - known.timeMs));
}

/** The maximum number of lost values that a problem lists, so that it fits on one line. */
const VALUES_SHOWN = 5;

/** Yields a violation for each read that proves that values were lost. */
export function* lostValues(trace: Trace): Iterable<Violation> {
  const sightings = sightingsIn(trace);
  const lacking = new Map<Operation, Operation[]>();
  for (const read of succeeded(trace.operations, 'read').filter(({ final }) => final)) {
    const present = new Set(listOf(read));
    const lost = sightings.filter(
      ({ add, known }) => known && known.index < indexOf(read) && !present.has(valueOf(add)),
    );
    if (lost.length > 0)
      lacking.set(
        read,
        lost.map(({ add }) => add),
      );
  }
  // If the run was cut short before its final reads, a missing value may simply not have arrived yet.
  const hasEnded = trace.operations.some(({ final }) => final);
  for (const { add, known, lastPresent, lastAbsent } of hasEnded ? sightings : []) {
    const isLost = known !== undefined && indexOf(lastAbsent) > Math.max(indexOf(lastPresent), known.index);
    if (isLost && lastAbsent?.final === false) listIn(lacking, lastAbsent).push(add);
  }
  // Report first a node that lost a value that it received from a client, since that also explains why other nodes lack
  // it.
  const isOwn = ([read, [add]]: [Operation, Operation[]]): number => Number(add?.node === read.node);
  for (const [read, adds] of [...lacking].toSorted((a, b) => isOwn(b) - isOwn(a))) {
    const more = adds.length > VALUES_SHOWN ? [`${adds.length - VALUES_SHOWN} more`] : [];
    const values = listed([...adds.slice(0, VALUES_SHOWN).map((add) => String(valueOf(add))), ...more]);
    const returned =
      listOf(read).length > 2 * VALUES_SHOWN
        ? counted(listOf(read).length, 'value')
        : shownInFull(read.value);
    const problem = `${read.node} returned ${returned}, without ${values}`;
    // The story and the cause only need one of the lost values.
    const [add] = adds;
    yield {
      operation: read,
      others: adds.slice(0, 1),
      anomaly: 'lost',
      problem,
      why: () => add && whyLost(trace, read, add),
    };
  }
}
