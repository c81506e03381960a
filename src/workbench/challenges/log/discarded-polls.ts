/**
 * Finds the anomalies that follow from a refused commit.
 *
 * Maelstrom's client sends a poll and the commit after it as one operation, and advances its offsets in between. If the
 * node refuses the commit with a definite error, the whole operation fails. The poll is then discarded: the checker
 * never sees its messages, and the client does not ask for them again.
 *
 * If the outcome of the commit is unknown, Jepsen replaces the client with one that starts from the beginning, so no
 * client skips anything. Maelstrom does not see such a poll either, but here its messages count as seen, because a busy
 * machine can make the large commit after a final poll time out.
 */
import type { Finding } from '../../causes/causes.ts';
import { listIn } from '../../facts/messages.ts';
import type { Operation, Trace } from '../../run/trace.ts';
import { shown } from '../../run/words.ts';
import { succeeded, type Violation } from '../challenge.ts';
import { codeOf } from './causes.ts';
import { entriesOf, forgetUnassigned, keyOf, keysIn } from './entries.ts';

/** A poll, and the refused commit that discarded it. */
interface DiscardedPoll {
  readonly poll: Operation;
  readonly commit: Operation;
}

const isRefusedCommit = ({ f, outcome }: Operation): boolean => f === 'commit' && outcome === 'fail';

export function* anomaliesOfRefusedCommits({ operations }: Trace): Iterable<Violation> {
  if (!operations.some(isRefusedCommit)) return;
  const byProcess = new Map<number, Operation[]>();
  for (const operation of operations) listIn(byProcess, operation.process).push(operation);
  const discarded = new Map<Operation, DiscardedPoll>();
  for (const own of byProcess.values())
    for (const [index, commit] of own.entries()) {
      const poll = own[index - 1];
      if (poll?.f === 'poll' && isRefusedCommit(commit)) discarded.set(poll, { poll, commit });
    }
  for (const own of byProcess.values()) yield* skips(own, discarded);
  if (operations.some(({ final }) => final)) yield* onlyInDiscardedPolls(operations, discarded);
}

/**
 * Yields a `poll-skip` wherever one process reads a key before and after a discarded poll of that key. `own` has the
 * operations of that process.
 *
 * Jepsen only compares a poll with the previous reply that had an entry for the key. It therefore finds no skip if
 * that entry was an empty list, or if an assignment has dropped the key since.
 */
function* skips(
  own: readonly Operation[],
  discarded: ReadonlyMap<Operation, DiscardedPoll>,
): Iterable<Violation> {
  /** For each key, the last poll that Jepsen has seen, and the first discarded poll that returned messages after it. */
  const reads = new Map<string, { readonly previous: Operation; gap?: DiscardedPoll }>();
  for (const [index, operation] of own.entries()) {
    if (operation.outcome !== 'ok') continue;
    if (operation.f === 'list') forgetUnassigned(reads, operation);
    const next = own[index + 1];
    // Jepsen does not see a poll whose commit has an unknown outcome. A poll without a next operation is skipped too,
    // because a load is checked while it runs, and the commit may still be in progress.
    if (operation.f !== 'poll' || next === undefined || (next.f === 'commit' && next.outcome === 'info'))
      continue;
    const refusal = discarded.get(operation);
    for (const key of keysIn(operation)) {
      const read = reads.get(key);
      const [first] = entriesOf(operation, key)[0] ?? [];
      if (refusal !== undefined) {
        if (read !== undefined && first !== undefined) read.gap ??= refusal;
        continue;
      }
      reads.set(key, { previous: operation });
      if (read?.gap === undefined) continue;
      const { previous, gap } = read;
      const [last] = entriesOf(previous, key).at(-1) ?? [];
      const [skipped = -1] = entriesOf(gap.poll, key)[0] ?? [];
      if (last === undefined || first === undefined || skipped <= last || skipped >= first) continue;
      yield {
        operation,
        others: [previous, gap.poll, gap.commit],
        anomaly: 'poll-skip',
        problem: `a client of ${operation.node} skipped offset ${skipped} of key ${shown(key)}: it went from offset ${last} to offset ${first}`,
        key,
        whyFromReplies: () => whyDiscarded(gap, key, skipped),
        isContradiction: true,
      };
    }
  }
}

/** Yields a violation for each acknowledged message that polls have returned, but only polls that were discarded. */
function* onlyInDiscardedPolls(
  operations: readonly Operation[],
  discarded: ReadonlyMap<Operation, DiscardedPoll>,
): Iterable<Violation> {
  const seen = new Set<string>();
  const highestSeen = new Map<string, number>();
  const hidden = new Map<string, DiscardedPoll>();
  for (const poll of succeeded(operations, 'poll')) {
    const refusal = discarded.get(poll);
    for (const key of keysIn(poll))
      for (const [at] of entriesOf(poll, key)) {
        if (refusal !== undefined) {
          hidden.set(`${key} ${at}`, refusal);
          continue;
        }
        seen.add(`${key} ${at}`);
        highestSeen.set(key, Math.max(highestSeen.get(key) ?? -1, at));
      }
  }
  for (const send of succeeded(operations, 'send')) {
    const [key, at] = [keyOf(send), Number(send.value)];
    const refusal = hidden.get(`${key} ${at}`);
    if (refusal === undefined || seen.has(`${key} ${at}`)) continue;
    yield {
      operation: refusal.commit,
      others: [send, refusal.poll],
      anomaly: at < (highestSeen.get(key) ?? -1) ? 'lost-write' : 'unseen',
      problem: `no client has seen message ${shown(send.fields['msg'])} of key ${shown(key)}: every poll that returned it was discarded`,
      key,
      whyFromReplies: () => whyDiscarded(refusal, key, at),
      isContradiction: true,
    };
  }
}

const whyDiscarded = ({ commit }: DiscardedPoll, key: string, offset: number): Finding => ({
  id: 'refuses-commit',
  evidence:
    `${commit.node} answered commit_offsets with a definite error${codeOf(commit)}. A poll and its commit are one ` +
    `operation, so the poll that returned offset ${offset} of key ${shown(key)} was discarded.`,
});
