/**
 * Follows a value from the request that brought it to the answer that lacks it.
 *
 * With a few steps and a dozen messages, its way can be followed: from its node to a store or other nodes, and from there to
 * the read. Where that way is not clear, no cause is named: the story says enough.
 */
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
  peerMessagesFrom,
  peerMessagesTo,
} from '../facts/peer-messages.ts';

export interface MissingValue {
  readonly events: readonly Event[];
  readonly calls: readonly StoreCall[];
  /** The operation whose answer lacks the value. */
  readonly read: Operation;
  /** The operation that brought it. */
  readonly add: Operation;
  /** `add`, or what else was brought. */
  readonly noun: string;
  /** The same with its value: `the add of 2`. */
  readonly name: string;
  /** Whether a stored or sent value has it. */
  readonly includes: (value: unknown) => boolean;
  /** Finds what only one challenge has, for a value that a store has or not. */
  readonly whyElse: (missing: MissingValue, isStored: boolean) => Finding | undefined;
}

/** Returns why the value is missing, if the trace shows it. The first place on its way where it went astray is the cause. */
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

/** The value was stored, and a later write replaced it. */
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

/** The calls of the reading node: during the read, before its end, and those that its answer can come from. */
function lookupsOf({ calls, read }: MissingValue, confirmed: StoreCall) {
  const asked = calls.filter(({ node, at }) => node === read.node && isWithin(read, at));
  // Some ask the store at intervals, and answer reads from memory.
  const polled = calls
    .filter(({ node, answeredAt }) => node === read.node && answeredAt < read.completed.index)
    .toSorted((one, other) => one.answeredAt - other.answeredAt);
  const isSame = (call: StoreCall): boolean => hasSameKey(call, confirmed);
  const hasWaited = asked.some(({ answeredAt }) => answeredAt < read.completed.index);
  const reads = hasWaited ? asked.filter(isSame) : polled.filter(isSame).slice(-1);
  return { asked, polled, reads, isSame };
}

/** The store answered the reading node from an old state. */
function readStale(missing: MissingValue, confirmed: StoreCall): Finding | undefined {
  const { read, includes } = missing;
  const { store, key } = confirmed;
  const { asked, reads } = lookupsOf(missing, confirmed);
  const stale = reads.find(
    ({ reply, held, answeredAt }) =>
      reply !== undefined &&
      // Otherwise, the node had not waited for it.
      answeredAt < read.completed.index &&
      includes(held) &&
      !includes(reply.body['value']),
  );
  if (stale === undefined) return undefined;
  const answer =
    stale.reply?.body['type'] === 'error' ? '“key does not exist”' : shownInFull(stale.reply?.body['value']);
  const idle = asked.find(({ isNoOp }) => isNoOp);
  return because(
    'stale-read',
    `${store} can return stale values. ${read.node} read ${keyName(key)} and got ${answer}, but the key already held ${shownInFull(stale.held)}.` +
      (idle === undefined ? '' : ` ${describeNoOp(idle)} changes nothing, so it does not help.`),
    stale.request,
  );
}

/** The value is in the store, and the reading node did not look there. */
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
  // Nodes that tell each other what they know may have a reason to read nothing.
  if ((asked.length > 0 && reads.length > 0) || events.some(isPeerMessage)) return undefined;
  // A write brings nothing to light.
  const lookups = asked.filter(({ type }) => type !== 'write');
  const [other] = lookups;
  if (other !== undefined && lookups.every((call) => call.store !== store))
    return because(
      'reads-other-store',
      `The ${noun} is stored in ${store}, but ${read.node} looked for it in ${other.store}.`,
    );
  if (other !== undefined) {
    const keys = [...new Set(lookups.map((call) => shown(call.key)))];
    // A key that is named after no node may hold a sum, which a timer writes later.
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

/** Where the node that got the value was killed; −1 if it was not. */
const killOf = ({ events, add }: MissingValue): number =>
  events.findIndex(
    (event) => event.kind === 'step' && event.step.f === 'kill' && event.step.node === add.node,
  );

const describeNoOp = ({ type, key, request: { body } }: StoreCall): string =>
  type === 'cas'
    ? `Swapping ${shown(body['from'])} for itself`
    : `Writing ${shown(body['value'])} to ${shown(key)} again`;

/** In any challenge, a node can take a refused swap for one that succeeded. */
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

/** The value was in no store when the read ended. */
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
  if (late !== undefined)
    return because(
      'acknowledged-early',
      `${early} it was stored in ${late.store}, and the read arrived in between.`,
    );
  const other = missing.whyElse(missing, false);
  if (other !== undefined) return other;
  const sent = peerMessagesFrom(events, node, add.invoked.index, read.completed.index);
  if (sent.length === 0 && peerMessagesFrom(events, node, read.completed.index, events.length).length > 0)
    return because(
      'acknowledged-early',
      `${early} it sent anything to the other nodes, and the read arrived in between.`,
    );
  if (sent.length === 0) {
    const hasWritten = calls.some(
      (call) => call.node === node && isWithin(add, call.at) && call.written !== undefined,
    );
    // The node may store the value in a form that we do not know.
    return hasWritten
      ? undefined
      : because(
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
