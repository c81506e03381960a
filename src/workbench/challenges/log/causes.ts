/** Explains why a log lost a message, gave two messages the same offset, or returned messages out of order. */
import type { Message } from '../../../common/message.ts';
import { type StoreCall, callsOf, hasNumber, hasSameKey } from '../../facts/calls.ts';
import { type Finding, keyName } from '../../causes/causes.ts';
import { hasReplyId } from '../../facts/messages.ts';
import { contentOf, isPeerMessage, isWithin, peerMessagesTo } from '../../facts/peer-messages.ts';
import { CLIENT_TIMEOUT_MS } from '../../run/client.ts';
import { isEqual } from '../../run/services.ts';
import { hasTimedOut, type Operation, type ProtocolProblem, type Trace } from '../../run/trace.ts';
import { shown, shownInFull } from '../../run/words.ts';
import { succeeded } from '../challenge.ts';
import { asksFor, entriesOf, fromOf, keyOf } from './entries.ts';

const nameOf = (send: Operation): string => `message ${shown(send.fields['msg'])} of key ${keyOf(send)}`;

const hasMessage = (json: unknown, { fields }: Operation): boolean =>
  hasNumber(json, (number) => number === fields['msg']);

const sendsTo = ({ operations }: Trace, key: string): readonly Operation[] =>
  operations.filter((operation) => operation.f === 'send' && keyOf(operation) === key);

/** Finds a poll that returned every entry of `key` as [message, offset] instead of [offset, message]. */
export function whySwapped(trace: Trace, key: string): Finding | undefined {
  const sends = sendsTo(trace, key);
  const isSent = (at: unknown, message: unknown): boolean =>
    sends.some(({ value, fields }) => value === at && fields['msg'] === message);
  const poll = succeeded(trace.operations, 'poll').find((each) => {
    const entries = entriesOf(each, key);
    return (
      entries.length > 0 && entries.every(([at, message]) => isSent(message, at) && !isSent(at, message))
    );
  });
  return (
    poll && {
      id: 'swaps-pair',
      evidence: `${poll.node} returned ${shownInFull(entriesOf(poll, key))} for key ${key}, with each message before its offset.`,
      operations: [poll],
    }
  );
}

/** Finds a node that fetched the message of `send` from a store during a final poll, but did not return it. */
export function whyDropped(trace: Trace, send: Operation): Finding | undefined {
  const { events, operations } = trace;
  const { msg } = send.fields;
  // Messages are numbers. If this one equals an offset or another message, finding it in a stored value proves nothing.
  const isAmbiguous = operations.some(
    (other) =>
      other.f === 'send' &&
      (msg === other.value ||
        msg === Number(other.value) + 1 ||
        (other !== send && other.fields['msg'] === msg)),
  );
  if (isAmbiguous) return undefined;
  const polls = succeeded(operations, 'poll').filter(({ final }) => final);
  const pollOf = ({ node, at }: StoreCall): Operation | undefined =>
    polls.find((poll) => poll.node === node && isWithin(poll, at));
  const seen = callsOf(events).find((call) => pollOf(call) && hasMessage(call.reply?.body['value'], send));
  const poll = seen && pollOf(seen);
  if (seen === undefined || poll === undefined) return undefined;
  return {
    id: 'drops-message',
    evidence: `For a poll, ${seen.node} read ${keyName(seen.key)} in ${seen.store} and got ${shownInFull(seen.reply?.body['value'])}, but it did not return message ${shown(msg)}.`,
    cited: [seen.request],
    operations: [poll],
  };
}

/**
 * Finds a poll that only works from an exact offset: the node that accepted `send` returned nothing when it was polled
 * from a lower offset at which there is no message.
 */
export function whyStuckAtHole(trace: Trace, send: Operation): Finding | undefined {
  const key = keyOf(send);
  const poll = succeeded(trace.operations, 'poll').findLast(({ final, node }) => final && node === send.node);
  if (poll === undefined || entriesOf(poll, key).length > 0) return undefined;
  const from = fromOf(poll, key);
  if (from >= Number(send.value) || sendsTo(trace, key).some(({ value }) => value === from)) return undefined;
  const evidence = `${poll.node} was polled from offset ${from}, where there is no message. It returned nothing, although there is a message at offset ${shown(send.value)}.`;
  return { id: 'needs-exact-offset', evidence, operations: [poll] };
}

/** Finds that every final poll of `key` timed out. The run then cannot show whether the node has stored a message. */
export function whyPollsTimedOut({ operations, protocolProblems }: Trace, key: string): Finding | undefined {
  const polls = operations.filter((each) => each.f === 'poll' && each.final && asksFor(each, key));
  const last = polls.at(-1);
  if (last === undefined || !polls.every(hasTimedOut)) return undefined;
  // After a violation of the protocol, a node's output is ignored, so even its fastest polls time out. The polls are
  // then only to blame if the violation was a late reply, and a poll had timed out before it.
  const followsSlowPoll = ({ node, kind, timeMs }: ProtocolProblem): boolean =>
    kind === 'late' &&
    operations.some(
      (each) =>
        each.f === 'poll' && each.node === node && hasTimedOut(each) && each.completed.timeMs <= timeMs,
    );
  const isIgnored = ({ node }: Operation): boolean =>
    protocolProblems.some((each) => each.node === node && each.silenced && !followsSlowPoll(each));
  if (polls.every(isIgnored)) return undefined;
  const evidence = `No final poll of key ${shown(key)} was answered within ${CLIENT_TIMEOUT_MS / 1000} s, so no client saw the last messages of that key, even if they were stored.`;
  return { id: 'polls-time-out', evidence, operations: [last] };
}

/**
 * Finds nodes that each keep their own log: the contradicting operations in `involved` went to different nodes, and no
 * node ever contacted a store or another node.
 */
export function whySeparateLogs({ events }: Trace, involved: readonly Operation[]): Finding | undefined {
  const isApart = new Set(involved.map(({ node }) => node)).size > 1;
  if (!isApart || events.some(isPeerMessage) || callsOf(events).length > 0) return undefined;
  const evidence = 'Each node keeps its own log: the nodes sent nothing to each other or to a store.';
  return { id: 'own-logs', evidence };
}

/**
 * Finds a race in a store: during a send to `key`, a node overwrote a value that it had not read, or a node got a stale
 * value from seq-kv.
 */
export function whyRaced(trace: Trace, key: string): Finding | undefined {
  const calls = callsOf(trace.events);
  const sends = sendsTo(trace, key);
  const isForCommits = ({ node, at }: StoreCall): boolean =>
    trace.operations.some(
      (other) => ['commit', 'list'].includes(other.f) && other.node === node && isWithin(other, at),
    );
  const over = calls.find((call) => {
    const during = sends.filter((send) => isWithin(send, call.at));
    if (call.type !== 'write' || call.written === undefined || during.length === 0) return false;
    const before = calls.filter(
      (other) => other.at < call.at && other.store === call.store && isEqual(other.key, call.key),
    );
    const last = before.findLast(({ written }) => written !== undefined);
    if (last === undefined || isForCommits(call)) return false;
    // A node does not need to read a value that it wrote itself for an earlier request, because it may remember it.
    if (last.node === call.node && !during.some((send) => isWithin(send, last.at))) return false;
    return !before.some(({ node, type, at }) => node === call.node && type === 'read' && at > last.at);
  });
  if (over !== undefined)
    return {
      id: 'lost-update',
      evidence: `${over.node} wrote ${shownInFull(over.written)} to ${keyName(over.key)} in ${over.store}. That overwrote ${shownInFull(over.held)}, a value that it had not read.`,
      cited: [over.request],
    };
  const stale = calls.find((call) => {
    const { store, type, reply, held } = call;
    if (store !== 'seq-kv' || type !== 'read' || reply === undefined || held === undefined) return false;
    if (isEqual(reply.body['value'], held) || isForCommits(call)) return false;
    // A stale read is harmless if the node's next call on that key is a cas, because the store then checks the value.
    const next = calls.find(
      (other) => other.at > call.at && other.node === call.node && hasSameKey(other, call),
    );
    const isChecked =
      next?.type === 'cas' && sends.some((send) => isWithin(send, call.at) && isWithin(send, next.at));
    return !isChecked;
  });
  const isDuringStaleRead = (operation: Operation): boolean =>
    operation.node === stale?.node && isWithin(operation, stale.at);
  return (
    stale && {
      id: 'stale-read',
      evidence: `${stale.node} read ${keyName(stale.key)} in seq-kv and got ${shownInFull(stale.reply?.body['value'])}, but the key already held ${shownInFull(stale.held)}.`,
      cited: [stale.request],
      operations: trace.operations.filter(isDuringStaleRead),
    }
  );
}

/** Returns a remark such as ` (code 30)` for a request that got an error, and '' for any other request. */
export const codeOf = ({ failure }: Operation): string =>
  failure?.kind === 'error' ? ` (code ${shown(failure.reply['code'])})` : '';

/** Returns the finding for a send that failed with a definite error, although a poll later returned its message. */
export function whyRefused(send: Operation): Finding {
  const evidence = `${send.node} answered the send with a definite error${codeOf(send)}, which means that it had no effect, but ${nameOf(send)} was stored.`;
  return { id: 'refused-but-stored', evidence };
}

/**
 * Explains why an offset of `key` has two messages, or a message has two offsets. `involved` are the operations that
 * contradict each other, including the sends of those messages.
 */
export function whyTwice(trace: Trace, key: string, involved: readonly Operation[]): Finding | undefined {
  const sends = involved.filter(({ f }) => f === 'send');
  const polls = succeeded(trace.operations, 'poll');
  const refused = sends.find((send) => send.outcome === 'fail');
  const [misplaced] = sends.flatMap((send) => whyMisplaced(trace, polls, send) ?? []);
  return (
    whySwapped(trace, key) ??
    (refused && whyRefused(refused)) ??
    whySeparateLogs(trace, involved) ??
    whyRaced(trace, key) ??
    misplaced
  );
}

/** Like `whyTwice`, but only names the causes that the replies to clients prove by themselves. */
export function whyTwiceFromReplies(
  trace: Trace,
  key: string,
  involved: readonly Operation[],
): Finding | undefined {
  const sends = involved.filter(({ f }) => f === 'send');
  const refused = sends.find((send) => send.outcome === 'fail');
  const twice = sends.find((send) => involved.some((poll) => offsetsOf([poll], send).length > 1));
  return whySwapped(trace, key) ?? (refused && whyRefused(refused)) ?? (twice && storedTwice(twice));
}

const storedTwice = (send: Operation): Finding => ({
  id: 'stores-twice',
  evidence: `The log contains ${nameOf(send)} at both offsets.`,
});

const offsetsOf = (polls: readonly Operation[], send: Operation): number[] => [
  ...new Set(
    polls
      .flatMap((poll) => entriesOf(poll, keyOf(send)))
      .flatMap(([at, message]) => (isEqual(message, send.fields['msg']) ? [at] : [])),
  ),
];

/** Finds a message that is in the log twice, or that is at a different offset than the one that its send returned. */
function whyMisplaced({ events }: Trace, polls: readonly Operation[], send: Operation): Finding | undefined {
  const { node, outcome, value, invoked, completed } = send;
  const finals = polls.filter(({ final }) => final);
  // A node may return its log in several parts, so the final polls of each node are also examined together.
  const views = [
    ...polls.map((poll) => [poll]),
    ...finals.map((poll) => finals.filter((other) => other.node === poll.node)),
  ];
  if (views.some((view) => offsetsOf(view, send).length > 1)) return storedTwice(send);
  const [at, ...more] = offsetsOf(polls, send);
  if (outcome !== 'ok' || at === undefined || at === Number(value) || more.length > 0) return undefined;
  const said = peerMessagesTo(events, node, invoked.index, completed.index)
    .map(({ delivery }) => delivery.message)
    .find((message) => hasReplyId(message) && message.body['offset'] === at);
  if (said === undefined && finals.length === 0) return undefined;
  const evidence =
    said === undefined
      ? `${node} replied with offset ${shown(value)} for ${nameOf(send)}, but polls return that message only at offset ${at}.`
      : `${said.src} assigned offset ${at} to ${nameOf(send)}, but ${node} replied to the client with offset ${shown(value)}.`;
  return { id: 'wrong-offset', evidence };
}

/**
 * Explains why `poll` skipped `offset`, which belongs to `send`. At the time of the poll, the message had not been sent
 * yet, or had not yet reached the store or the polled node.
 */
export function whySkipped(
  trace: Trace,
  poll: Operation,
  send: Operation,
  offset: number,
): Finding | undefined {
  const { events } = trace;
  if (send.invoked.index > poll.completed.index)
    return whySeparateLogs(trace, [poll, send]) ?? whySkippedFromReplies(poll, send, offset);
  const because = (how: string, ...cited: readonly Message[]): Finding => ({
    id: 'skips-gap',
    evidence: `Offset ${offset} had been assigned, but its message ${how} when ${poll.node} received the poll.`,
    cited,
  });
  const writes = callsOf(events).filter(
    ({ at, held, written }) =>
      at > send.invoked.index && hasMessage(written, send) && !hasMessage(held, send),
  );
  // The stored offset counter can equal the message by coincidence. The counter is written first, so take the last
  // match.
  const stored = writes.findLast(({ at }) => isWithin(send, at)) ?? writes[0];
  if (stored !== undefined && stored.at > poll.invoked.index)
    return because('was not stored yet', stored.request);
  const isReceivedBetween = (from: number, to: number): boolean =>
    peerMessagesTo(events, poll.node, from, to).some((event) => hasMessage(contentOf(event), send));
  const isInFlight =
    send.node !== poll.node &&
    !isReceivedBetween(send.invoked.index, poll.invoked.index) &&
    isReceivedBetween(Math.max(send.invoked.index, poll.invoked.index), events.length);
  return isInFlight ? because('had not arrived yet') : whySeparateLogs(trace, [poll, send]);
}

/** Explains a skipped offset if `send`, which got that offset, had not finished when the poll began. */
export function whySkippedFromReplies(poll: Operation, send: Operation, offset: number): Finding | undefined {
  if (send.completed.index < poll.invoked.index) return undefined;
  const evidence =
    send.invoked.index > poll.completed.index
      ? `Offset ${offset} was still unused when ${poll.node} returned a higher one, and ${send.node} assigned it to a later send.`
      : `The send that got offset ${offset} was still in progress at ${send.node} when ${poll.node} returned a higher offset.`;
  return { id: 'skips-gap', evidence };
}

/**
 * Finds a poll whose offsets, `got`, are out of order or below the requested offset `from` as numbers, but would be
 * correct if they were compared as strings.
 */
export function whyAsText({ node }: Operation, from: number, got: readonly number[]): Finding | undefined {
  const low = got.find((at) => at < from);
  if (low !== undefined) {
    const evidence = `${node} treated offset ${low} as higher than ${from}, which is true if they are compared as strings.`;
    return got.every((at) => String(at) >= String(from)) ? { id: 'sorted-as-text', evidence } : undefined;
  }
  const back = got.findIndex((at, index) => at < (got[index - 1] ?? at));
  const isSorted = got.every((at, index) => index === 0 || String(got[index - 1]) < String(at));
  const evidence = `${node} put offset ${got[back - 1]} before ${got[back]}, which is their order if they are sorted as strings.`;
  return isSorted && back !== -1 ? { id: 'sorted-as-text', evidence } : undefined;
}

/**
 * Finds a node that returns messages in the order in which it received them. `poll` returned the message of the send
 * `higher` before that of the send `lower`, which has a lower offset.
 */
export function whyArrivalOrder(
  { events }: Trace,
  poll: Operation,
  higher: Operation,
  lower: Operation,
): Finding | undefined {
  /** The earliest and latest event index at which the polled node can have known both the message and its offset. */
  const arrivalOf = (send: Operation): readonly [earliest: number, latest: number] | undefined => {
    const carrying = events.flatMap((event, at) =>
      at > send.invoked.index && isPeerMessage(event) && hasMessage(contentOf(event), send)
        ? [{ at, ...event.delivery }]
        : [],
    );
    if (send.node === poll.node) {
      const firstCall = callsOf(events).find(({ node, at }) => node === send.node && isWithin(send, at));
      const latest = Math.min(send.completed.index, carrying[0]?.at ?? Infinity);
      return [firstCall?.answeredAt ?? send.invoked.index, latest];
    }
    const first = carrying.find(
      ({ message, receivedMs }) => message.dest === poll.node && receivedMs !== undefined,
    );
    return first && [first.at, first.at];
  };
  const [first, second] = [arrivalOf(higher), arrivalOf(lower)];
  if (first === undefined || second === undefined || first[1] >= second[0]) return undefined;
  const evidence = `${poll.node} received the message with offset ${shown(higher.value)} before the one with offset ${shown(lower.value)}, and returned them in the order of their arrival.`;
  return { id: 'unsorted-poll', evidence };
}

/** States that a poll is not sorted by offset, which is all that the reply itself proves. */
export const unsortedPoll = ({ node }: Operation, key: string): Finding => ({
  id: 'unsorted-poll',
  evidence: `The messages of key ${key} in the reply of ${node} are not sorted by offset.`,
});
