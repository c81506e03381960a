/**
 * Finds the counters with the largest values.
 *
 * It scans the counters in slices, so that requests are handled in between, and keeps only slightly more candidates in
 * memory than the caller asked for.
 */
import { ApiError } from './api-error.ts';
import type { Counters } from './counters.ts';
import { namedCounter } from './named-counter.ts';
import type { NamedCounter, Store } from './store.ts';

/** A scan yields to the event loop after this many counters, which take a fraction of a millisecond to compare. */
const SLICE_COUNTERS = 2048;
/** When a scan has this many more candidates than were requested, it sorts them and drops the smallest. */
const SLACK_COUNTERS = 256;

type Slices = AsyncIterable<Iterable<NamedCounter>>;

type Valued = Pick<NamedCounter, 'key' | 'value'>;

/**
 * A function that yields counters in slices, with the values that they had when the scan began. It may skip counters
 * for which `isWanted` returns false, which avoids creating objects for nearly all of them.
 */
type SlicesOf = (isWanted: (counter: Valued) => boolean) => Slices;

/** Implements `Store.largest` for an engine that can yield its counters in slices. */
export function largestAmong(slicesWith: (prefix: string) => SlicesOf): Store['largest'] {
  const scans = new FullScans<NamedCounter[]>();
  return (prefix, limit) => scans.share(`${limit} ${prefix}`, () => largestOf(slicesWith(prefix), limit));
}

/** Resolves with the `limit` largest counters, largest first. Counters with equal values are sorted by key. */
export async function largestOf(slices: SlicesOf, limit: number): Promise<NamedCounter[]> {
  let kept: NamedCounter[] = [];
  /** The value to beat: the last of the top `limit` counters at the latest sort, or undefined if there were fewer. */
  let smallest: NamedCounter | undefined;
  const isWanted = (counter: Valued): boolean => smallest === undefined || byValue(counter, smallest) < 0;
  const cut = (): void => {
    kept = kept.toSorted(byValue).slice(0, limit);
    smallest = kept[limit - 1];
  };
  for await (const slice of slices(isWanted)) {
    for (const counter of slice) {
      if (!isWanted(counter)) continue;
      kept.push(counter);
      if (kept.length === limit + SLACK_COUNTERS) cut();
    }
  }
  cut();
  return kept;
}

const byValue = (a: Valued, b: Valued): number => b.value - a.value || (a.key < b.key ? -1 : 1);

/**
 * Returns a function that scans the counters in memory whose keys begin with `prefix`. The scan yields them in small
 * arrays (slices), and awaits `pause` after each, so that the server can handle requests during a long scan.
 */
export const slicesOf = (
  nodeId: string,
  counters: Counters,
  prefix: string,
  pause: () => Promise<void>,
): SlicesOf =>
  async function* slices(isWanted) {
    const past = counters.asOfNow(prefix);
    try {
      for (const chunk of past.chunks(SLICE_COUNTERS)) {
        yield chunk.filter(isWanted).map((counter) => namedCounter(nodeId, counter.key, counter));
        await pause();
      }
    } finally {
      past.end();
    }
  };

/** The maximum number of distinct scans in the queue. Further requests fail with `too_many_requests`. */
export const MAX_SCANS = 64;

/**
 * Runs scans of all counters one at a time, because they are expensive. Identical requests share a scan, but only if it
 * has not started yet. That way, the result includes every increment acknowledged before the request arrived.
 */
export class FullScans<Found> {
  readonly #waiting = new Map<string, Promise<Found>>();
  #last: Promise<unknown> = Promise.resolve();

  /**
   * Queues a scan that runs `begin`, or joins a queued scan with the same name. Rejects with the scan's error, or with
   * `too_many_requests` if the queue is full.
   */
  share(name: string, begin: () => Promise<Found>): Promise<Found> {
    const waiting = this.#waiting.get(name);
    if (waiting !== undefined) return waiting;
    if (this.#waiting.size >= MAX_SCANS) {
      const message = 'too many requests are waiting for a scan of all counters; try again later';
      return Promise.reject(new ApiError('too_many_requests', message));
    }
    const scan = this.#last.then(() => {
      this.#waiting.delete(name);
      return begin();
    });
    this.#waiting.set(name, scan);
    // A failed scan does not stop the next one.
    this.#last = scan.catch(() => {});
    return scan;
  }
}
