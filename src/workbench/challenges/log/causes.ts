/** Names why the log of a small run lost a message, has two at one place, or returns them out of order. */
import type { Message } from '../../../common/message.ts';
import { type Call, callsOf, hasNumber } from '../../facts/calls.ts';
import type { Found } from '../../causes/causes.ts';
import { contentOf, isPeerMessage, isWithin, peerMessagesTo } from '../../facts/peer-messages.ts';
import { isEqual } from '../../run/services.ts';
import type { Operation, Trace } from '../../run/trace.ts';
import { shown } from '../../run/words.ts';
import { succeeded } from '../challenge.ts';
import { entriesOf, fromOf, keyOf } from './entries.ts';

const nameOf = (send: Operation): string => `message ${shown(send.fields['msg'])} of key ${keyOf(send)}`;

const hasMessage = (json: unknown, { fields }: Operation): boolean =>
  hasNumber(json, (number) => number === fields['msg']);

const sendsTo = ({ operations }: Trace, key: string): readonly Operation[] =>
  operations.filter((operation) => operation.f === 'send' && keyOf(operation) === key);

/** A poll returned all pairs of a key the other way round. */
export function whySwapped(trace: Trace, key: string): Found | undefined {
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
      evidence: `${poll.node} returned ${shown(poll.value)}, where the message comes first.`,
    }
  );
}

/** A node read the message in a store for a final poll, and did not return it. */
export function whyDropped(trace: Trace, send: Operation): Found | undefined {
  const { events, operations } = trace;
  const { msg } = send.fields;
  // In a store, a small message looks like an offset, or like a message of another key.
  const isAmbiguous = operations.some(
    (other) =>
      other.f === 'send' &&
      (msg === other.value ||
        msg === Number(other.value) + 1 ||
        (other !== send && other.fields['msg'] === msg)),
  );
  if (isAmbiguous) return undefined;
  const polls = succeeded(operations, 'poll').filter(({ final }) => final);
  const seen = callsOf(events).find(
    ({ node, at, reply }) =>
      polls.some((poll) => poll.node === node && isWithin(poll, at)) &&
      hasMessage(reply?.body['value'], send),
  );
  return (
    seen && {
      id: 'drops-message',
      evidence: `${seen.node} read ${shown(seen.key)} in ${seen.store} for a poll: ${shown(seen.reply?.body['value'])}. It did not return message ${shown(msg)}.`,
      cited: [seen.request],
    }
  );
}

/** The node that took a message returns nothing when it is asked from a lower offset that no send got. */
export function whyStuckAtHole(trace: Trace, send: Operation): Found | undefined {
  const key = keyOf(send);
  const poll = succeeded(trace.operations, 'poll').findLast(({ final, node }) => final && node === send.node);
  if (poll === undefined || entriesOf(poll, key).length > 0) return undefined;
  const from = fromOf(poll, key);
  if (from >= Number(send.value) || sendsTo(trace, key).some(({ value }) => value === from)) return undefined;
  const evidence = `${poll.node} was asked from offset ${from} on, which no send got, and returned nothing, though offset ${shown(send.value)} has a message.`;
  return { id: 'needs-exact-offset', evidence };
}

/** Operations at different nodes contradict each other, and the nodes share nothing. */
export function whyApart({ events }: Trace, involved: readonly Operation[]): Found | undefined {
  const isApart = new Set(involved.map(({ node }) => node)).size > 1;
  if (!isApart || events.some(isPeerMessage) || callsOf(events).length > 0) return undefined;
  const evidence =
    'Each node keeps a log of its own: they told neither each other nor a store of any message.';
  return { id: 'own-logs', evidence };
}

/** A node overwrote what it had not read, or read an old state, while it worked on the log of a key. */
export function whyRaced(trace: Trace, key: string): Found | undefined {
  const calls = callsOf(trace.events);
  const sends = sendsTo(trace, key);
  const isForCommits = ({ node, at }: Call): boolean =>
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
    // A node may remember what it wrote for an earlier request.
    if (last.node === call.node && !during.some((send) => isWithin(send, last.at))) return false;
    return !before.some(({ node, type, at }) => node === call.node && type === 'read' && at > last.at);
  });
  if (over !== undefined)
    return {
      id: 'lost-update',
      evidence: `${over.node} wrote ${shown(over.written)} over ${shown(over.held)} under ${shown(over.key)} in ${over.store}, which it had not read.`,
      cited: [over.request],
    };
  const stale = calls.find((call) => {
    const { store, type, reply, held } = call;
    if (store !== 'seq-kv' || type !== 'read' || reply === undefined || held === undefined) return false;
    return !isEqual(reply.body['value'], held) && !isForCommits(call);
  });
  return (
    stale && {
      id: 'stale-read',
      evidence: `${stale.node} read ${shown(stale.key)} in seq-kv, and did not see what it held by then.`,
      cited: [stale.request],
    }
  );
}

/** A poll returned the message of a send that had ended with a definite error. */
export function whyRefused(send: Operation): Found {
  const code = send.failure?.kind === 'error' ? ` ${shown(send.failure.reply['code'])}` : '';
  const evidence = `${send.node} answered the send with a definite error${code}, but ${nameOf(send)} was stored.`;
  return { id: 'refused-but-stored', evidence };
}

/** Names why answers disagree about an offset or a message of a key. `involved` are these answers, and the sends behind them. */
export function whyTwice(trace: Trace, key: string, involved: readonly Operation[]): Found | undefined {
  const sends = involved.filter(({ f }) => f === 'send');
  const polls = succeeded(trace.operations, 'poll');
  const refused = sends.find((send) => send.outcome === 'fail');
  const [misplaced] = sends.flatMap((send) => whyMisplaced(trace, polls, send) ?? []);
  return (
    whySwapped(trace, key) ??
    (refused && whyRefused(refused)) ??
    whyApart(trace, involved) ??
    whyRaced(trace, key) ??
    misplaced
  );
}

const offsetsOf = (polls: readonly Operation[], send: Operation): number[] => [
  ...new Set(
    polls
      .flatMap((poll) => entriesOf(poll, keyOf(send)))
      .flatMap(([at, message]) => (isEqual(message, send.fields['msg']) ? [at] : [])),
  ),
];

/** A log has the message twice, or once at another offset than its send answered. */
function whyMisplaced({ events }: Trace, polls: readonly Operation[], send: Operation): Found | undefined {
  const { node, outcome, value, invoked, completed } = send;
  const finals = polls.filter(({ final }) => final);
  // The final polls of a node return its log in parts.
  const views = [
    ...polls.map((poll) => [poll]),
    ...finals.map((poll) => finals.filter((other) => other.node === poll.node)),
  ];
  if (views.some((view) => offsetsOf(view, send).length > 1))
    return { id: 'stores-twice', evidence: `The log has ${nameOf(send)} at both places.` };
  const [at, ...more] = offsetsOf(polls, send);
  if (outcome !== 'ok' || at === undefined || at === Number(value) || more.length > 0) return undefined;
  const said = peerMessagesTo(events, node, invoked.index, completed.index)
    .map(({ delivery }) => delivery.message)
    .find(({ body }) => body['in_reply_to'] !== undefined && body['offset'] === at);
  if (said === undefined && finals.length === 0) return undefined;
  const evidence =
    said === undefined
      ? `${node} answered offset ${shown(value)} for ${nameOf(send)}, and polls return it only at ${at}.`
      : `${said.src} said offset ${at} for ${nameOf(send)}, and ${node} answered ${shown(value)}.`;
  return { id: 'wrong-offset', evidence };
}

/** A poll left out the message of `send`, which had not been sent, or not reached a store or the polled node yet. */
export function whySkipped(
  trace: Trace,
  poll: Operation,
  send: Operation,
  offset: number,
): Found | undefined {
  const { events } = trace;
  if (send.invoked.index > poll.completed.index) {
    const evidence = `Offset ${offset} was still free when ${poll.node} returned a higher one, and ${send.node} gave it to a later send.`;
    return whyApart(trace, [poll, send]) ?? { id: 'skips-gap', evidence };
  }
  const because = (how: string, ...cited: readonly Message[]): Found => ({
    id: 'skips-gap',
    evidence: `Offset ${offset} was taken, but its message ${how} when the poll came to ${poll.node}.`,
    cited,
  });
  const writes = callsOf(events).filter(
    ({ at, held, written }) =>
      at > send.invoked.index && hasMessage(written, send) && !hasMessage(held, send),
  );
  // The counter of offsets may equal a small message. It is written first.
  const stored = writes.findLast(({ at }) => isWithin(send, at)) ?? writes[0];
  if (stored !== undefined && stored.at > poll.invoked.index)
    return because('was not stored yet', stored.request);
  const isToldIn = (from: number, to: number): boolean =>
    peerMessagesTo(events, poll.node, from, to).some((event) => hasMessage(contentOf(event), send));
  const isOnItsWay =
    send.node !== poll.node &&
    !isToldIn(send.invoked.index, poll.invoked.index) &&
    isToldIn(Math.max(send.invoked.index, poll.invoked.index), events.length);
  return isOnItsWay ? because('was still on its way') : whyApart(trace, [poll, send]);
}

/** Offsets are out of order, or below `from`, and would be right as text. */
export function whyAsText({ node }: Operation, from: number, got: readonly number[]): Found | undefined {
  const low = got.find((at) => at < from);
  if (low !== undefined) {
    const evidence = `${node} took offset ${low} to come after ${from}, as it does in text.`;
    return got.every((at) => String(at) >= String(from)) ? { id: 'sorted-as-text', evidence } : undefined;
  }
  const back = got.findIndex((at, index) => at < (got[index - 1] ?? at));
  const isSorted = got.every((at, index) => index === 0 || String(got[index - 1]) < String(at));
  const evidence = `${node} put offset ${got[back - 1]} before ${got[back]}, as text is sorted.`;
  return isSorted && back !== -1 ? { id: 'sorted-as-text', evidence } : undefined;
}
