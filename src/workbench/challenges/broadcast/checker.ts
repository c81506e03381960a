/**
 * Finds lost values, and measures how long values take to become stable, by the rules of Jepsen's `set-full`.
 *
 * One rule differs. Jepsen orders even the final reads, and misses a lost value if the last of them happens to have it. Here, a
 * value is lost if any final read lacks it.
 */
import { listIn } from '../../facts/messages.ts';
import type { Moment, Operation, Trace } from '../../run/trace.ts';
import { counted, listed, shownInFull } from '../../run/words.ts';
import { succeeded, type Violation } from '../challenge.ts';
import { listOf, valueOf, whyLost } from './causes.ts';

/** What the reads of a run say of one value. */
export interface Sighting {
  readonly add: Operation;
  /** When it was acknowledged, or a read first returned it. */
  known: Moment | undefined;
  /** The reads that were invoked last, of those with the value and of those without it. */
  lastPresent: Operation | undefined;
  lastAbsent: Operation | undefined;
  /** Where the read ended that was looked at last, of those with the value. */
  seenAt: number;
}

/** Both checks and the figures need them, and the reads of a long run hold many millions of values. */
const sightingsByTrace = new WeakMap<Trace, readonly Sighting[]>();

export function sightingsIn(trace: Trace): readonly Sighting[] {
  const sightings = sightingsByTrace.get(trace) ?? sightingsAmong(trace.operations);
  sightingsByTrace.set(trace, sightings);
  return sightings;
}

/** Takes as long as reading the answers: a value is looked for only until a read lacks it. */
function sightingsAmong(operations: readonly Operation[]): readonly Sighting[] {
  // An array is faster than a map.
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

/** From when a value was known to the invocation of the last read without it, in whole ms; undefined if it is not stable. */
export function stableLatencyOf({ known, lastPresent, lastAbsent }: Sighting): number | undefined {
  if (known === undefined || indexOf(lastAbsent) >= indexOf(lastPresent)) return undefined;
  return Math.max(0, Math.floor((lastAbsent?.invoked.timeMs ?? 0) - known.timeMs));
}

/** More would not fit a line. */
const VALUES_SHOWN = 5;

/** Yields each read that shows values to be lost. */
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
  // Without final reads, as in a run that was cut short, a value may still be on its way.
  const hasEnded = trace.operations.some(({ final }) => final);
  for (const { add, known, lastPresent, lastAbsent } of hasEnded ? sightings : []) {
    const isLost = known !== undefined && indexOf(lastAbsent) > Math.max(indexOf(lastPresent), known.index);
    if (isLost && lastAbsent?.final === false) listIn(lacking, lastAbsent).push(add);
  }
  // A node that lacks what it was given itself is why others lack it too.
  const isOwn = ([read, [add]]: [Operation, Operation[]]): number => Number(add?.node === read.node);
  for (const [read, adds] of [...lacking].toSorted((a, b) => isOwn(b) - isOwn(a))) {
    const more = adds.length > VALUES_SHOWN ? [`${adds.length - VALUES_SHOWN} more`] : [];
    const values = listed([...adds.slice(0, VALUES_SHOWN).map((add) => String(valueOf(add))), ...more]);
    const returned =
      listOf(read).length > 2 * VALUES_SHOWN
        ? counted(listOf(read).length, 'value')
        : shownInFull(read.value);
    const problem = `${read.node} returned ${returned}, without ${values}`;
    // One lost value is enough to show it.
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
