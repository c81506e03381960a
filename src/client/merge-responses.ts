/**
 * Merges the responses of two servers of a cluster to the same read, as the servers themselves merge their counters.
 * pool.ts says when a read needs two servers.
 */
import { listFrom, membersOf } from './json.ts';

type Members = ReturnType<typeof membersOf>;

/** Both responses must be valid. They contain either one counter, or a list of counters that can be a page. */
export function mergeResponses(first: unknown, second: unknown): unknown {
  const [one, other] = [membersOf(first), membersOf(second)];
  if (one['counters'] === undefined) return mergeCounters(one, other);
  const byKey = new Map<string, Members>();
  for (const counter of [...countersOf(one), ...countersOf(other)]) {
    const earlier = byKey.get(keyOf(counter));
    byKey.set(keyOf(counter), earlier === undefined ? counter : mergeCounters(earlier, counter));
  }
  const counters = [...byKey.values()];
  if (!('next_cursor' in one)) return { counters };
  // The merged page must end where the earlier of the two pages ends. The other server's later counters are unknown.
  const [end, otherEnd] = [endOf(one), endOf(other)];
  const shorter = end === undefined || (otherEnd !== undefined && otherEnd < end) ? other : one;
  const lastKey = endOf(shorter);
  return {
    counters: counters
      .filter((counter) => lastKey === undefined || keyOf(counter) <= lastKey)
      .toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)),
    next_cursor: shorter['next_cursor'],
  };
}

const countersOf = (response: Members): Members[] => listFrom(response['counters']).map(membersOf);

const keyOf = (counter: Members | undefined): string => String(counter?.['key']);

/** Returns the last key of a page, or undefined if no page follows it. */
const endOf = (page: Members): string | undefined =>
  typeof page['next_cursor'] === 'string' ? keyOf(countersOf(page).at(-1)) : undefined;

/** Takes the larger total of each node. Either value can exceed the sum of those, because of a lower bound. */
function mergeCounters(one: Members, other: Members): Members {
  const totals = new Map(totalsOf(one));
  for (const [name, total] of totalsOf(other)) {
    // Some versions of V8 parse an object key wrongly if it has an escape (nodejs/node#63785), and a total would count
    // twice under two names.
    if (!/["\\]/.test(name)) totals.set(name, Math.max(total, totals.get(name) ?? 0));
  }
  const sum = [...totals.values()].reduce((a, b) => a + b, 0);
  const value = Math.max(sum, Number(one['value']), Number(other['value']));
  return { key: one['key'], value: Math.min(value, Number.MAX_SAFE_INTEGER) };
}

const totalsOf = ({ nodes }: Members): [string, number][] =>
  Object.entries(membersOf(nodes)).map(([name, total]) => [name, Number(total) || 0]);
