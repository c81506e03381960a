/**
 * Explains why a read is missing a value that a client added earlier. Counters and broadcasts share this code.
 *
 * A small run has only a few steps and a few dozen messages, so the value can be traced: from the node that received
 * it, to a store or to other nodes, and from there to the read. The cause is the first point at which the value went
 * missing. If the trace does not show that point, no cause is named.
 */
import { errorCodes } from '../../common/error-codes.ts';
import type { Event, Operation, Trace } from '../run/trace.ts';
import { isEqual } from '../run/services.ts';
import { listed, shown, shownInFull } from '../run/words.ts';
import { type StoreCall, hasSameKey } from '../facts/calls.ts';
import { ignoredRefusalIn } from '../facts/facts.ts';
import { because, type Finding, keyName } from './causes.ts';
import {
  contentOf,
  isPeerMessage,
  isWithin,
  type MessageEvent,
  peerMessagesFrom,
  peerMessagesTo,
} from '../facts/peer-messages.ts';
import { whyAllLost } from './undelivered.ts';

/** A value that a read should have returned, and everything needed to trace it through the run. */
export interface MissingValue {
  readonly events: readonly Event[];
  readonly calls: readonly StoreCall[];
  /** The read whose result does not include the value. */
  readonly read: Operation;
  /** The add or broadcast that introduced the value. */
  readonly add: Operation;
  /** What messages to the user call the missing thing: `add` for a counter, and `value` for a broadcast. */
  readonly noun: string;
  /** A phrase that identifies the missing value in messages to the user, such as `the add of 2`. */
  readonly name: string;
  /** Whether a value in a store, or the content of a message, includes the missing value. */
  readonly includes: (value: unknown) => boolean;
  /**
   * Looks for causes that are specific to one challenge. `isStored` is true if the value had reached a store before the
   * read.
   */
  readonly whyElse: (missing: MissingValue, isStored: boolean) => Finding | undefined;
}

/** Returns the reason why the value is missing from the read, or undefined if the trace does not show it. */
export function whyMissing(missing: MissingValue): Finding | undefined {
  const { add, calls, read, includes } = missing;
  const written = calls.filter(({ at, written: value }) => at > add.invoked.index && includes(value));
  const confirmed = written.find(({ at }) => at < read.completed.index);
  if (confirmed === undefined) return notWritten(missing, written[0]);
  if (confirmed.at > Math.max(add.completed.index, read.invoked.index)) return notWritten(missing, confirmed);
  return (
    overwritten(missing, confirmed) ??
    readStale(missing, confirmed) ??
    missing.whyElse(missing, true) ??
    notRead(missing, confirmed)
  );
}

const placeOf = ({ key, store }: StoreCall): string => `${keyName(key)} in ${store}`;

/** Finds a lost update: `confirmed` stored the value, and a later write replaced it before the read began. */
function overwritten(
  { calls, read, includes, name }: MissingValue,
  confirmed: StoreCall,
): Finding | undefined {
  const over = calls.find(
    (call) =>
      call.at > confirmed.at &&
      call.at < read.invoked.index &&
      hasSameKey(call, confirmed) &&
      includes(call.held) &&
      call.written !== undefined &&
      !includes(call.written),
  );
  if (over === undefined) return undefined;
  const { held, written, node } = over;
  return because(
    'lost-update',
    `${node} overwrote ${shownInFull(held)} with ${shownInFull(written)} under ${placeOf(confirmed)}, so ${name} was lost.`,
    over.request,
  );
}

/**
 * Collects the store calls of the node that served the read:
 * - `asked`: all calls that it made during the read;
 * - `polled`: all calls whose reply it had received by the end of the read;
 * - `reads`: the calls on the key of `confirmed` from which its answer can have come.
 */
function lookupsOf({ calls, read }: MissingValue, confirmed: StoreCall) {
  const asked = calls.filter(({ node, at }) => node === read.node && isWithin(read, at));
  // Some programs poll the store on a timer, and answer reads from memory.
  const polled = calls
    .filter(({ node, answeredAt }) => node === read.node && answeredAt < read.completed.index)
    .toSorted((one, other) => one.answeredAt - other.answeredAt);
  const isSame = (call: StoreCall): boolean => hasSameKey(call, confirmed);
  const hasWaited = asked.some(({ answeredAt }) => answeredAt < read.completed.index);
  const reads = hasWaited ? asked.filter(isSame) : polled.filter(isSame).slice(-1);
  return { asked, polled, reads, isSame };
}

/**
 * Whether a call shows a node which state of the store it sees. A write shows nothing, a cas that changes the key acts
 * on the latest state, and a cas that is rejected for a mismatch only shows what the key does not hold.
 */
const showsState = ({ type, isNoOp, reply }: StoreCall): boolean =>
  type === 'read' ||
  (type === 'cas' && isNoOp) ||
  reply?.body['code'] === errorCodes['key-does-not-exist'].code;

/** Finds a stale read: the store held the value, but returned an older one to the node that served the read. */
function readStale(missing: MissingValue, confirmed: StoreCall): Finding | undefined {
  const { read, includes } = missing;
  const { store, key } = confirmed;
  const { asked, reads } = lookupsOf(missing, confirmed);
  // The reply to a cas has no value, but its success shows the value to the node all the same.
  const valueOf = ({ request, reply }: StoreCall): unknown =>
    reply?.body['type'] === 'cas_ok' ? request.body['to'] : reply?.body['value'];
  const stale = reads.find(
    (call) =>
      call.reply !== undefined &&
      showsState(call) &&
      // A reply that arrived after the read had ended cannot have influenced the result.
      call.answeredAt < read.completed.index &&
      includes(call.held) &&
      !includes(valueOf(call)),
  );
  if (stale === undefined) return undefined;
  const answer = stale.reply?.body['type'] === 'error' ? '“key does not exist”' : shownInFull(valueOf(stale));
  const idle = asked.find(({ isNoOp }) => isNoOp);
  return because(
    'stale-read',
    `${store} can return stale values. ${read.node} read ${keyName(key)} and got ${answer}, but the key already held ${shownInFull(stale.held)}.` +
      (idle === undefined ? '' : ` ${describeNoOp(idle)} changes nothing, so it does not help.`),
    stale.request,
  );
}

/** Handles the case that the value is in a store, but the node that served the read did not look it up there. */
function notRead(missing: MissingValue, confirmed: StoreCall): Finding | undefined {
  const { add, calls, read, events, noun, name } = missing;
  const { store, key } = confirmed;
  const place = placeOf(confirmed);
  const { asked, polled, reads, isSame } = lookupsOf(missing, confirmed);
  const killed = killOf(missing);
  if (
    killed > confirmed.at &&
    read.node === add.node &&
    !calls.some((call) => call.at > killed && isSame(call))
  )
    return because(
      'memory-only',
      `${add.node} forgot ${name} when it was killed, and did not read it back from ${place}.`,
    );
  // If the nodes exchange messages, they may not need to read the store, so not reading it proves nothing.
  if ((asked.length > 0 && reads.length > 0) || events.some(isPeerMessage)) return undefined;
  // A write returns no data, so it does not count as looking for the value.
  const lookups = asked.filter(({ type }) => type !== 'write');
  const [other] = lookups;
  if (other !== undefined && lookups.every((call) => call.store !== store))
    return because(
      'reads-other-store',
      `The ${noun} is stored in ${store}, but ${read.node} looked for it in ${other.store}.`,
    );
  if (other !== undefined) {
    const keys = [...new Set(lookups.map((call) => shown(call.key)))];
    // Per-node keys contain a digit, as in `counter-n0`. Any other key may hold a sum that a timer updates later.
    if (!keys.some((each) => /\d/.test(each))) return undefined;
    return because(
      'reads-own-key',
      `The ${noun} is stored under ${place}, but ${read.node} read only ${listed(keys)}.`,
    );
  }
  const isForRequest = (at: number): boolean =>
    events.some(
      (event) =>
        event.kind === 'ended' && event.operation.node === read.node && isWithin(event.operation, at),
    );
  return polled.some((call) => isSame(call) && call.type === 'read' && !isForRequest(call.at))
    ? because(
        'stale-read',
        `${read.node} polls ${keyName(key)} in ${store}, and answered with a value that it had read before ${name}.`,
      )
    : because('reads-memory', `The ${noun} is stored under ${place}, but ${read.node} answered from memory.`);
}

/** Returns the index of the event that killed the node that received the value, or -1 if that node was not killed. */
const killOf = ({ events, add }: MissingValue): number =>
  events.findIndex(
    (event) => event.kind === 'step' && event.step.f === 'kill' && event.step.node === add.node,
  );

const describeNoOp = ({ type, key, request: { body } }: StoreCall): string =>
  type === 'cas'
    ? `Swapping ${shown(body['from'])} for itself`
    : `Writing ${shown(body['value'])} to ${shown(key)} again`;

/**
 * Finds a node that acknowledged `operation` although the store had rejected its cas. This applies to any challenge.
 */
export function whyRefusalIgnored(trace: Pick<Trace, 'events'>, operation: Operation): Finding | undefined {
  const refused = ignoredRefusalIn(trace, operation);
  if (refused === undefined) return undefined;
  const { store, node, reply, request } = refused;
  // A cas from a value to the same value would not have changed anything, so ignoring its failure loses nothing.
  if (isEqual(request.body['from'], request.body['to'])) return undefined;
  return because(
    'swap-given-up',
    `${store} rejected a cas from ${node} (${shownInFull(reply?.body['text'])}), but ${node} acknowledged the ${operation.f} anyway.`,
    request,
  );
}

/**
 * Finds a node that resent the value to the reading node, but stopped before any of those messages arrived. `sent` are
 * its messages to other nodes from the add until the read.
 */
function whyGivenUp(
  { add, read, events, name, includes }: MissingValue,
  sent: readonly MessageEvent[],
): Finding | undefined {
  // Before the nodes have had time to settle, the next retry may simply not be due yet.
  if (!read.final) return undefined;
  // Retries need not be equal, because they can carry a sequence number or the latest totals of other nodes.
  const tries = sent.filter(
    (event) => event.delivery.message.dest === read.node && includes(contentOf(event)),
  );
  // A node that sends its total once for each add repeats the earlier adds, although it never retries.
  const adds = events
    .slice(add.invoked.index)
    .filter((event) => event.kind === 'begun' && event.node === add.node && event.f === add.f);
  return tries.length > adds.length ? whyAllLost(tries, read.node, name) : undefined;
}

/**
 * Handles the case that the value was not stored in time for the read. `late` is the call that stored it too late, or
 * undefined if it was never stored.
 */
function notWritten(missing: MissingValue, late: StoreCall | undefined): Finding | undefined {
  const { add, calls, read, events, noun, name } = missing;
  const { node } = add;
  const killed = killOf(missing);
  if (killed > add.completed.index) {
    const isKnown = peerMessagesFrom(events, node, add.invoked.index, events.length).some(
      (event) => event.delivery.receivedMs !== undefined && missing.includes(contentOf(event)),
    );
    return because(
      'memory-only',
      isKnown
        ? `${node} forgot ${name} when it was killed, and did not get it back from the other nodes, which had received it.`
        : `${node} had ${name} only in memory, and forgot it when it was killed.`,
    );
  }
  const refused = whyRefusalIgnored({ events }, add);
  if (refused !== undefined) return refused;
  const early = `${node} acknowledged the ${noun} before`;
  const wasAcknowledged = add.completed.index < read.invoked.index;
  if (late !== undefined)
    return wasAcknowledged
      ? because(
          'acknowledged-early',
          `${early} it was stored in ${late.store}, and the read arrived in between.`,
        )
      : undefined;
  const other = missing.whyElse(missing, false);
  if (other !== undefined) return other;
  const sent = peerMessagesFrom(events, node, add.invoked.index, read.completed.index);
  if (sent.length === 0) {
    const sendsLater = peerMessagesFrom(events, node, read.completed.index, events.length).length > 0;
    // The nodes have had time to settle before a final read, so a message after it was not on its way. It may well be a
    // reaction to the final reads.
    if (sendsLater && wasAcknowledged && !read.final)
      return because(
        'acknowledged-early',
        `${early} it sent anything to the other nodes, and the read arrived in between.`,
      );
    const hasWritten = calls.some(
      (call) => call.node === node && isWithin(add, call.at) && call.written !== undefined,
    );
    // If the node wrote something to a store, that may be the value in an encoding that we do not recognize.
    if (hasWritten) return undefined;
    if (!sendsLater)
      return because(
        'memory-only',
        `${node} acknowledged ${name}, but did not send it to a store or to another node.`,
      );
  }
  const lost = sent.find(
    ({ delivery }) => delivery.receivedMs === undefined && delivery.message.dest === read.node,
  );
  const wasResent = sent.some(
    ({ delivery }) =>
      delivery.message.dest === read.node &&
      delivery.receivedMs !== undefined &&
      delivery.id > (lost?.delivery.id ?? Infinity) &&
      missing.includes(contentOf({ kind: 'message', delivery })),
  );
  // The reading node has received the value after all, so the lost message is not the cause.
  if (wasResent) return undefined;
  const givenUp = whyGivenUp(missing, sent);
  if (givenUp !== undefined) return givenUp;
  if (lost !== undefined)
    return because(
      'told-once',
      `After the ${noun}, ${node} sent ${read.node} a message that was lost, and ${node} did not send it again.`,
      lost.delivery.message,
    );
  const hasAsked = peerMessagesFrom(events, read.node, read.invoked.index, read.completed.index).length > 0;
  const hasReceived = peerMessagesTo(events, read.node, add.invoked.index, read.invoked.index).some((event) =>
    missing.includes(contentOf(event)),
  );
  return hasAsked || hasReceived || read.node === node
    ? undefined
    : because(
        'reads-memory',
        `${read.node} answered from memory, and had not yet received the ${noun} from ${node}.`,
      );
}
