/**
 * Checks the log challenge for the anomalies that Jepsen's Kafka checker reports, and uses the same names for them.
 *
 * Offsets do not have to be consecutive. A poll therefore only skips an offset if some reply in the run shows that
 * there is a message at that offset.
 */
import { isObject } from '../../../common/runtime/json.ts';
import type { Finding } from '../../causes/causes.ts';
import { whyRefusalIgnored } from '../../causes/missing.ts';
import { listIn } from '../../facts/messages.ts';
import { toJson } from '../../hosts/node-lines.ts';
import { isEqual, mapKey } from '../../run/services.ts';
import { hasTimedOut, type Operation, type Trace } from '../../run/trace.ts';
import { shown, shownInFull } from '../../run/words.ts';
import { besides, succeeded, type Violation } from '../challenge.ts';
import {
  unsortedPoll,
  whySeparateLogs,
  whyArrivalOrder,
  whyAsText,
  whyDropped,
  whyPollsTimedOut,
  whyRaced,
  whyRefused,
  whySkipped,
  whySkippedFromReplies,
  whyStuckAtHole,
  whySwapped,
  whyTwice,
  whyTwiceFromReplies,
} from './causes.ts';
import { anomaliesOfRefusedCommits } from './discarded-polls.ts';
import { entriesOf, type LogEntry, forgetUnassigned, fromOf, keyOf, keysIn } from './entries.ts';

/**
 * Everything that the replies of a run reveal about the log of one key. Where a message is the key of a map, it is
 * converted with `mapKey`.
 */
interface Log {
  /**
   * The first message that any reply reported for each offset. `offsetOf` is the first offset reported for each
   * message.
   */
  readonly messageAt: Map<number, unknown>;
  readonly offsetOf: Map<unknown, number>;
  /** The operation that first reported each offset. `sourceOfMessage` is the same for each message. */
  readonly sourceOfOffset: Map<number, Operation>;
  readonly sourceOfMessage: Map<unknown, Operation>;
  /** The send operation of each message, including sends that failed. */
  readonly sendOf: Map<unknown, Operation>;
  readonly polled: Set<unknown>;
  highestPolled: number;
}

type Logs = Map<string, Log>;

function logIn(logs: Logs, key: string): Log {
  const log = logs.get(key) ?? {
    messageAt: new Map(),
    offsetOf: new Map(),
    sourceOfOffset: new Map(),
    sourceOfMessage: new Map(),
    sendOf: new Map(),
    polled: new Set(),
    highestPolled: -1,
  };
  logs.set(key, log);
  return log;
}

/** Returns the send of the message that was first reported at offset `at`, or undefined if there is none. */
const sendAt = ({ sendOf, messageAt }: Log, at: number | undefined): Operation | undefined =>
  at === undefined ? undefined : sendOf.get(mapKey(messageAt.get(at)));

export function* anomaliesInLog(trace: Trace): Iterable<Violation> {
  const logs: Logs = new Map();
  for (const send of trace.operations)
    if (send.f === 'send') logIn(logs, keyOf(send)).sendOf.set(mapKey(send.fields['msg']), send);
  yield* conflictingOffsets(trace, logs);
  yield* pollsOutOfOrder(trace, logs);
  yield* badPolls(trace, logs);
  yield* neverPolled(trace, logs);
  yield* refusedButPolled(trace, logs);
  yield* sendsOutOfOrder(trace);
  yield* anomaliesOfRefusedCommits(trace);
}

/**
 * Records all sends and polls in `logs`. Yields a violation if a reply contradicts an earlier one, by reporting a
 * different message for an offset or a different offset for a message.
 */
function* conflictingOffsets(trace: Trace, logs: Logs): Iterable<Violation> {
  const reported = new Set<string>();
  for (const operation of trace.operations) {
    const { f, node, outcome, fields, value } = operation;
    if (outcome !== 'ok' || (f !== 'send' && f !== 'poll')) continue;
    for (const key of f === 'send' ? [keyOf(operation)] : keysIn(operation)) {
      const log = logIn(logs, key);
      const entries: readonly LogEntry[] =
        f === 'send' ? [[Number(value), fields['msg']]] : entriesOf(operation, key);
      for (const [at, message] of entries) {
        const name = mapKey(message);
        if (!log.messageAt.has(at)) {
          log.messageAt.set(at, message);
          log.sourceOfOffset.set(at, operation);
        }
        if (!log.offsetOf.has(name)) {
          log.offsetOf.set(name, at);
          log.sourceOfMessage.set(name, operation);
        }
        if (f === 'poll') log.polled.add(name);
        if (f === 'poll') log.highestPolled = Math.max(log.highestPolled, at);
        const other = log.messageAt.get(at);
        const otherAt = log.offsetOf.get(name);
        const isTaken = !isEqual(other, message);
        if (!isTaken && otherAt === at) continue;
        // Report each offset only once, because every later poll would show the same conflict.
        if (reported.has(`${key} ${at}`)) continue;
        reported.add(`${key} ${at}`);
        const others = isTaken
          ? besides(operation, log.sourceOfOffset.get(at), sendAt(log, at), log.sendOf.get(name))
          : besides(operation, log.sourceOfMessage.get(name), log.sendOf.get(name));
        yield {
          operation,
          others,
          anomaly: isTaken ? 'inconsistent-offsets' : 'duplicate',
          problem: isTaken
            ? `offset ${at} of key ${shown(key)} has two messages: first ${shownInFull(other)}, and then ${shownInFull(message)} at ${node}`
            : `message ${shownInFull(message)} of key ${shown(key)} has two offsets: first ${otherAt}, and then ${at} at ${node}`,
          key,
          why: () => whyTwice(trace, key, [operation, ...others]),
          whyFromReplies: () => whyTwiceFromReplies(trace, key, [operation, ...others]),
          isContradiction: true,
        };
      }
    }
  }
}

/**
 * Yields a violation for each poll whose offsets are not strictly increasing. This check runs before `badPolls`, which
 * would describe such a poll less clearly, as skipping offsets.
 */
function* pollsOutOfOrder(trace: Trace, logs: Logs): Iterable<Violation> {
  for (const operation of succeeded(trace.operations, 'poll')) {
    for (const key of keysIn(operation)) {
      const got = entriesOf(operation, key).map(([at]) => at);
      const back = got.findIndex((at, index) => at <= (got[index - 1] ?? -Infinity));
      if (back === -1) continue;
      const log = logIn(logs, key);
      const [higher, lower] = [sendAt(log, got[back - 1]), sendAt(log, got[back])];
      const isRepeated = got[back] === got[back - 1];
      const order = isRepeated ? `${got[back]} twice` : `${got[back - 1]} before offset ${got[back]}`;
      const asText = () => whyAsText(operation, fromOf(operation, key), got);
      yield {
        operation,
        others: besides(operation, lower, higher),
        anomaly: 'int-nonmonotonic-poll',
        problem: `${operation.node} returned offset ${order} for key ${shown(key)}`,
        key,
        why: () =>
          asText() ??
          [lower ?? [], higher ?? []].flat().flatMap((send) => whyRefusalIgnored(trace, send) ?? [])[0] ??
          (higher && lower && whyArrivalOrder(trace, operation, higher, lower)),
        whyFromReplies: () => asText() ?? (isRepeated ? undefined : unsortedPoll(operation, key)),
        isContradiction: true,
      };
    }
  }
}

/**
 * Yields a violation for each poll that starts below the requested offset or skips a message. A skip within one reply
 * is called `int-poll-skip`, and a skip between two polls of a client is called `poll-skip`.
 */
function* badPolls(trace: Trace, logs: Logs): Iterable<Violation> {
  const { operations } = trace;
  const successors = new Map<string, Map<number, number | undefined>>();
  for (const [key, { messageAt }] of logs) {
    const offsets = [...messageAt.keys()].toSorted((a, b) => a - b);
    successors.set(key, new Map(offsets.map((at, rank) => [at, offsets[rank + 1]])));
  }
  // A client polls from its last offset plus 1, so its previous poll can be looked up by node, key and last offset.
  const endedAt = new Map<string, Operation>();
  for (const operation of succeeded(operations, 'poll')) {
    for (const key of keysIn(operation)) {
      const { node } = operation;
      const log = logIn(logs, key);
      const from = fromOf(operation, key);
      const got = entriesOf(operation, key).map(([at]) => at);
      const [first = from] = got;
      const previous = endedAt.get(`${node} ${key} ${from - 1}`);
      if (got.length > 0) endedAt.set(`${node} ${key} ${got.reduce((a, b) => Math.max(a, b))}`, operation);
      if (first < from) {
        const problem = `${node} returned offset ${first} of key ${shown(key)}, although the poll started at offset ${from}`;
        yield {
          operation,
          others: besides(operation, previous, sendAt(log, first)),
          anomaly: 'nonmonotonic-poll',
          problem,
          key,
          whyFromReplies: () => whyAsText(operation, from, got),
        };
      }
      // Offset -1 has no successor, so a poll from 0 may start at any message without counting as a skip, as in Jepsen.
      const afterLast = (index: number): number =>
        successors.get(key)?.get(got[index - 1] ?? from - 1) ?? Infinity;
      const gaps = got.flatMap((at, index) => (afterLast(index) < at ? [index] : []));
      for (const index of gaps.slice(0, gaps[0] === 0 ? 2 : 1)) {
        const skipped = afterLast(index);
        const send = sendAt(log, skipped);
        // If the poll contains the offset further on, it is out of order rather than incomplete.
        const isLeftOut = send !== undefined && !got.includes(skipped);
        const before = index === 0 ? `was polled from offset ${from}` : `returned offset ${got[index - 1]}`;
        yield {
          operation,
          others: besides(operation, send, sendAt(log, got[index]), index === 0 ? previous : undefined),
          anomaly: index === 0 ? 'poll-skip' : 'int-poll-skip',
          problem: `${node} skipped offset ${skipped} of key ${shown(key)}: it ${before}, and continued with offset ${got[index]}`,
          key,
          why: () => (isLeftOut ? whySkipped(trace, operation, send, skipped) : undefined),
          whyFromReplies: () => (isLeftOut ? whySkippedFromReplies(operation, send, skipped) : undefined),
          isContradiction: true,
        };
      }
    }
  }
}

/** Yields a violation for each acknowledged message that no poll returned, not even a final one. */
function* neverPolled(trace: Trace, logs: Logs): Iterable<Violation> {
  const { operations } = trace;
  const polls = succeeded(operations, 'poll');
  const last =
    polls.findLast(({ final }) => final) ?? operations.findLast(({ f, final }) => f === 'poll' && final);
  if (last === undefined || polls.length === 0) return;
  for (const send of succeeded(operations, 'send')) {
    const { fields, value } = send;
    const log = logs.get(keyOf(send));
    if (log === undefined || log.polled.has(fields['msg'])) continue;
    const isUnseen = Number(value) > log.highestPolled;
    yield {
      operation: last,
      others: [send],
      anomaly: isUnseen ? 'unseen' : 'lost-write',
      problem: `no poll returned message ${shown(fields['msg'])} of key ${keyOf(send)}, which has offset ${shown(value)}`,
      key: keyOf(send),
      whyFromReplies: () =>
        whySwapped(trace, keyOf(send)) ?? (isUnseen ? whyPollsTimedOut(trace, keyOf(send)) : undefined),
      why: () =>
        whySwapped(trace, keyOf(send)) ??
        whyDropped(trace, send) ??
        whyRaced(trace, keyOf(send)) ??
        whyStuckAtHole(trace, send) ??
        whyRefusalIgnored(trace, send),
    };
  }
}

/** Returns the cause `polls-time-out` if it explains an unseen message of the run, and an empty array otherwise. */
export function timedOutFinalPolls(trace: Trace): Finding[] {
  if (!trace.operations.some((each) => each.final && hasTimedOut(each))) return [];
  // The messages of a key have the same cause, and a long run can have thousands of them.
  const unseen = [...anomaliesInLog(trace)].filter(({ anomaly }) => anomaly === 'unseen');
  return [...new Map(unseen.map((each) => [each.key, each])).values()]
    .flatMap((each) => each.whyFromReplies?.() ?? [])
    .filter(({ id }) => id === 'polls-time-out')
    .slice(0, 1);
}

/** Yields a violation for each message that a poll returned although its send had failed with a definite error. */
function* refusedButPolled({ operations }: Trace, logs: Logs): Iterable<Violation> {
  const refused = new Map<string, Operation>();
  for (const send of operations)
    if (send.f === 'send' && send.outcome === 'fail' && logs.get(keyOf(send))?.polled.has(send.fields['msg']))
      refused.set(`${keyOf(send)} ${toJson(send.fields['msg'])}`, send);
  for (const poll of refused.size === 0 ? [] : succeeded(operations, 'poll')) {
    for (const key of keysIn(poll)) {
      for (const [, message] of entriesOf(poll, key)) {
        const name = `${key} ${toJson(message)}`;
        const send = refused.get(name);
        if (send === undefined) continue;
        refused.delete(name);
        const problem = `${poll.node} returned message ${shown(message)} of key ${key}, although ${send.node} had rejected its send with a definite error`;
        yield {
          operation: poll,
          others: [send],
          anomaly: 'G1a',
          problem,
          key,
          whyFromReplies: () => whyRefused(send),
          isContradiction: true,
        };
      }
    }
  }
}

/** Yields a violation for each send that got a lower offset than the same client's previous send to that key. */
function* sendsOutOfOrder({ operations }: Trace): Iterable<Violation> {
  const lastSends = new Map<number, Map<string, Operation>>();
  for (const operation of operations) {
    const { f, node, process, outcome, value } = operation;
    if (outcome !== 'ok') continue;
    const own = lastSends.get(process) ?? new Map<string, Operation>();
    lastSends.set(process, own);
    if (f === 'list') forgetUnassigned(own, operation);
    if (f !== 'send') continue;
    const before = own.get(keyOf(operation));
    own.set(keyOf(operation), operation);
    if (before === undefined || Number(value) >= Number(before.value)) continue;
    const problem = `${node} gave a client offset ${Number(before.value)} of key ${keyOf(operation)}, and then the lower offset ${Number(value)} for its next send`;
    yield { operation, others: [before], anomaly: 'nonmonotonic-send', problem, isContradiction: true };
  }
}

/**
 * Checks two properties that Maelstrom does not: every node eventually returns all messages, and
 * `list_committed_offsets` returns offsets that were committed.
 */
export function* overlookedInLog(trace: Trace): Iterable<Violation> {
  const { operations } = trace;
  const finals = new Map<string, Operation[]>();
  for (const poll of succeeded(operations, 'poll')) if (poll.final) listIn(finals, poll.node).push(poll);
  for (const [node, polls] of finals) {
    const names = polls.flatMap((poll) =>
      keysIn(poll).flatMap((key) => entriesOf(poll, key).map(([, message]) => `${key} ${toJson(message)}`)),
    );
    const returned = new Set(names);
    const lost = succeeded(operations, 'send').find(
      (send) => !returned.has(`${keyOf(send)} ${toJson(send.fields['msg'])}`),
    );
    const [operation] = polls;
    if (lost === undefined || operation === undefined) continue;
    const problem = `${node} did not return message ${shown(lost.fields['msg'])} of key ${keyOf(lost)}`;
    yield {
      operation,
      others: [lost],
      anomaly: 'missing-at-node',
      key: keyOf(lost),
      problem,
      why: () => whySeparateLogs(trace, [operation, lost]) ?? whyRaced(trace, keyOf(lost)),
    };
  }
  yield* forgottenCommits(operations);
}

/**
 * Yields a violation if `list_committed_offsets` returns an offset that no client has committed, after a commit of that
 * key was acknowledged. Clients commit concurrently, so the offset of any commit is accepted, not just the latest.
 */
function* forgottenCommits(operations: readonly Operation[]): Iterable<Violation> {
  const firstSent = new Map<string, number>();
  const firstAcknowledged = new Map<string, Operation>();
  for (const commit of operations.filter(({ f }) => f === 'commit')) {
    const { offsets } = commit.fields;
    for (const key of Object.keys(isObject(offsets) ? offsets : {})) {
      const name = `${key} ${fromOf(commit, key)}`;
      firstSent.set(name, Math.min(firstSent.get(name) ?? Infinity, commit.invoked.index));
      if (commit.outcome === 'ok' && !firstAcknowledged.has(key)) firstAcknowledged.set(key, commit);
    }
  }
  for (const list of succeeded(operations, 'list')) {
    for (const key of [list.fields['keys']].flat().map(String)) {
      const commit = firstAcknowledged.get(key);
      if (commit === undefined || commit.completed.index > list.invoked.index) continue;
      // Clients treat a missing entry as offset 0.
      const offset = isObject(list.value) ? Number(list.value[key] ?? 0) : 0;
      if ((firstSent.get(`${key} ${offset}`) ?? Infinity) < list.completed.index) continue;
      const hasEntry = isObject(list.value) && list.value[key] !== undefined;
      const listedOffset = hasEntry ? `offset ${offset}` : 'no offset';
      yield {
        key,
        operation: list,
        others: [commit],
        anomaly: 'lost-commit',
        problem: `${list.node} listed ${listedOffset} for key ${key}, but offset ${fromOf(commit, key)} had been committed`,
        whyFromReplies: () => ({
          id: 'forgets-commit',
          evidence: `${commit.node} had acknowledged the commit.`,
        }),
      };
    }
  }
}
