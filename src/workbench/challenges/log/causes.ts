/** Names why the log of a small run lost a message, or has two at one place. */
import { callsOf, hasNumber } from '../../causes/calls.ts';
import type { Found } from '../../causes/causes.ts';
import { isPeerMessage, isWithin } from '../../causes/peer-messages.ts';
import { isEqual } from '../../run/services.ts';
import type { Operation, Trace } from '../../run/trace.ts';
import { shown } from '../../run/words.ts';
import { entriesOf } from './entries.ts';

/** A poll returned the pair the other way round. */
export function whySwapped(polls: readonly Operation[], { fields }: Operation): Found | undefined {
  const { key, msg } = fields;
  const poll = polls.find((each) => entriesOf(each, String(key)).some(([at]) => at === msg));
  return (
    poll && {
      id: 'swaps-pair',
      evidence: `${poll.node} returned ${shown(poll.value)}, where the message comes first.`,
    }
  );
}

/** A node read the message in a store for a poll, and did not return it. */
export function whyDropped(
  { events }: Trace,
  polls: readonly Operation[],
  { fields: { msg } }: Operation,
): Found | undefined {
  const seen = callsOf(events).find(
    ({ node, at, reply }) =>
      polls.some((poll) => poll.node === node && isWithin(poll, at)) &&
      hasNumber(reply?.body['value'], (number) => number === msg),
  );
  return (
    seen && {
      id: 'drops-message',
      evidence: `${seen.node} read ${shown(seen.key)} in ${seen.store} for a poll: ${shown(seen.reply?.body['value'])}. It did not return message ${shown(msg)}.`,
    }
  );
}

/** How a log came to have two messages at one place, or to lose one. */
export function whyTwice({ events, operations }: Trace): Found | undefined {
  const calls = callsOf(events);
  if (calls.length === 0 && !events.some(isPeerMessage))
    return new Set(operations.map(({ node }) => node)).size > 1
      ? {
          id: 'own-logs',
          evidence:
            'Each node keeps a log of its own: they told neither each other nor a store of any message.',
        }
      : undefined;
  const over = calls.find(
    (call) =>
      call.type === 'write' &&
      call.written !== undefined &&
      calls.some((other) => {
        const isBefore = other.at < call.at && other.written !== undefined && other.store === call.store;
        const hasSeen = calls.some(
          (read) =>
            read.node === call.node &&
            read.type === 'read' &&
            isEqual(read.key, call.key) &&
            read.at > other.at &&
            read.at < call.at,
        );
        return isBefore && isEqual(other.key, call.key) && !hasSeen;
      }),
  );
  if (over !== undefined)
    return {
      id: 'lost-update',
      evidence: `${over.node} wrote ${shown(over.written)} over ${shown(over.held)} under ${shown(over.key)} in ${over.store}, which it had not read.`,
    };
  const stale = calls.find(
    ({ store, type, reply, held }) =>
      store === 'seq-kv' && type === 'read' && held !== undefined && !isEqual(reply?.body['value'], held),
  );
  return (
    stale && {
      id: 'stale-read',
      evidence: `${stale.node} read ${shown(stale.key)} in seq-kv, and did not see what it held by then.`,
    }
  );
}
