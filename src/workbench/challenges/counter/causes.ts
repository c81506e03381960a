/** Explains why a read of the counter returned a wrong sum in a small run. */
import { includes as isOneOf, subsetSums } from '../../../common/sim/ranges.ts';
import { type StoreCall, callsOf, hasNumber } from '../../facts/calls.ts';
import { isForwardedForever, lossyWriteIn } from '../../facts/facts.ts';
import { because, type Finding, keyName, losesWrites } from '../../causes/causes.ts';
import { type MissingValue, whyMissing } from '../../causes/missing.ts';
import {
  contentOf,
  isPeerMessage,
  isWithin,
  type MessageEvent,
  peerMessagesFrom,
  peerMessagesTo,
  typeOf,
} from '../../facts/peer-messages.ts';
import { isEqual } from '../../run/services.ts';
import type { Operation, Trace } from '../../run/trace.ts';
import { counted, listed, shown } from '../../run/words.ts';
import { deltaOf } from './every-read.ts';

/**
 * Returns the reason why `read` returned a wrong value, or undefined if the trace does not show it. `sum` is the sum of
 * all adds in the run.
 */
export function whyWrong(trace: Trace, read: Operation, sum: number): Finding | undefined {
  const { events, operations } = trace;
  const value = Number(read.value);
  const adds = operations.filter(({ f }) => f === 'add');
  const calls = callsOf(events);
  const lossyWrite = lossyWriteIn(trace);
  if (lossyWrite !== undefined) return losesWrites(lossyWrite.node);
  const caseOf = (add: Operation): MissingValue => ({
    events,
    calls,
    read,
    add,
    noun: 'add',
    name: `the add of ${deltaOf(add)}`,
    includes: (stored) => includesAdd(stored, deltaOf(add), sum),
    whyElse: (missing, isStored) =>
      silent(missing) ?? (isStored ? undefined : (oneTotal(missing) ?? outOfOrder(missing))),
  });
  if (isCountedForever(trace, value, sum)) {
    const count = events.filter(isPeerMessage).length;
    return because(
      'passed-on',
      `The nodes never stop forwarding what they receive: ${counted(adds.length, 'add')} caused ${counted(count, 'message')}.`,
    );
  }
  // The other causes follow an add by its bits in totals. A plan can give amounts that share a bit, such as 2 and 2.
  const allBits = adds.reduce((bits, add) => bits | deltaOf(add), 0);
  const traceable = allBits === sum ? adds.filter((add) => deltaOf(add) > 0) : [];
  if (value > sum) {
    const excess = value - sum;
    const isCause = (add: Operation): boolean =>
      deltaOf(add) === excess || (adds.length === 1 && excess % deltaOf(add) === 0);
    return (
      firstOf(traceable.filter(isCause).map((add) => countedTwice(caseOf(add)))) ??
      wrongAmount(calls, adds, read)
    );
  }
  const missing = traceable.filter((add) => add.outcome === 'ok' && (value & deltaOf(add)) === 0);
  return wrongAmount(calls, adds, read) ?? firstOf(missing.map((add) => whyMissing(caseOf(add))));
}

/**
 * Whether a read returned `value` instead of `sum` because the nodes forward the adds forever.
 *
 * If the network had to cut off the nodes' messages (`isEndless`), any excess proves endless forwarding. Otherwise, the
 * nodes may only be resending adds from a timer, and may count each add once from the client and once from every node.
 * That mistake gives at most `nodes + 1` times the sum, so only a larger value shows that the adds are forwarded forever.
 */
function isCountedForever(trace: Trace, value: number, sum: number): boolean {
  if (trace.isEndless) return value > sum;
  return sum > 0 && value > (trace.nodeIds.length + 1) * sum && isForwardedForever(trace);
}

/**
 * Finds a node that changed a stored total by an amount that no client requested. This only applies if the result of
 * the read is the sum of the totals that it fetched from the store.
 */
function wrongAmount(
  calls: readonly StoreCall[],
  adds: readonly Operation[],
  read: Operation,
): Finding | undefined {
  const looks = calls.filter(
    ({ node, type, at }) => node === read.node && type === 'read' && isWithin(read, at),
  );
  const totals = looks.map(({ reply }) => numberIn(reply?.body['value']));
  if (totals.reduce((sum, total) => sum + total, 0) !== read.value) return undefined;
  const sums = subsetSums(0, adds.map(deltaOf));
  const isWrong = (call: StoreCall): boolean =>
    typeof call.written === 'number' &&
    looks.some(({ store, key }) => store === call.store && isEqual(key, call.key)) &&
    !isOneOf(sums, call.written) &&
    !isOneOf(sums, call.written - numberIn(call.held));
  return firstOf(
    adds.map((add) => {
      const wrong = calls.find((call) => call.node === add.node && isWithin(add, call.at) && isWrong(call));
      return (
        wrong &&
        because(
          'wrong-amount',
          `For the add of ${deltaOf(add)}, ${wrong.node} changed ${keyName(wrong.key)} in ${wrong.store} from ${shown(wrong.held)} to ${shown(wrong.written)}.`,
          wrong.request,
        )
      );
    }),
  );
}

/**
 * Whether a stored or sent value contains a total that includes the add of `delta`. No two adds of the run may
 * share a bit, so that each bit of a total belongs to one add. Numbers above `sum` cannot be totals.
 */
const includesAdd = (value: unknown, delta: number, sum: number): boolean =>
  hasNumber(value, (number) => number <= sum && (number & delta) !== 0);

const numberIn = (stored: unknown): number => (typeof stored === 'object' ? 0 : Number(stored ?? 0));

const firstOf = (causes: readonly (Finding | undefined)[]): Finding | undefined =>
  causes.find((cause) => cause !== undefined);

/**
 * Finds a node that keeps one total for the whole cluster: it knew about the missing add, but returned exactly the
 * total that a different node had sent it.
 */
function oneTotal({ read, add, events, includes }: MissingValue): Finding | undefined {
  const heard = peerMessagesTo(events, read.node, 0, read.completed.index);
  const totalIn = (event: MessageEvent): number | undefined => {
    const { msg_id: _, in_reply_to: __, ...content } = event.delivery.message.body;
    const totals = Object.values(content).filter((value) => includesAdd(value, -1, Infinity));
    return totals.length === 1 && Object(totals[0]) !== totals[0] ? Number(totals[0]) : undefined;
  };
  const other = heard.find(
    (event) => event.delivery.message.src !== add.node && totalIn(event) === read.value,
  );
  const own = heard.find(
    (event) => event.delivery.message.src === add.node && includes(totalIn(event)) && event !== other,
  );
  if (other === undefined || (own === undefined && read.node !== add.node)) return undefined;
  const known = own === undefined ? `counted ${deltaOf(add)}` : `received ${totalIn(own)} from ${add.node}`;
  return because(
    'one-total',
    `${read.node} ${known} and received ${shown(read.value)} from ${other.delivery.message.src}. It returned only the latter, not the sum of both.`,
    other.delivery.message,
  );
}

/**
 * Finds a node that knew about the missing add, but then received a message with an older total that did not include
 * it.
 */
function outOfOrder({ read, add, events, includes }: MissingValue): Finding | undefined {
  const isOwn = read.node === add.node;
  const heard = peerMessagesTo(events, read.node, isOwn ? add.invoked.index : 0, read.completed.index).filter(
    ({ delivery: { message } }) =>
      message.src === add.node || JSON.stringify(message.body).includes(`"${add.node}"`),
  );
  const first = heard.find((event) => includes(contentOf(event)));
  if (first === undefined && !isOwn) return undefined;
  // Only compare messages of the same type, because other types may not contain totals at all.
  const last = heard.findLast((event) => first === undefined || typeOf(event) === typeOf(first));
  if (last === undefined || includes(contentOf(last))) return undefined;
  return because(
    'told-out-of-order',
    isOwn
      ? `${read.node} counted the add of ${deltaOf(add)}, then received a message without that add from ${last.delivery.message.src}, and returned a sum without it.`
      : `${read.node} received the add of ${deltaOf(add)} from ${first?.delivery.message.src}, then received a message without that add, and returned a sum without it.`,
    last.delivery.message,
  );
}

/**
 * Finds a read during which a message to the node with the missing add was lost, so that this node's total was left
 * out.
 */
function silent({ events, read, add }: MissingValue): Finding | undefined {
  const asked = peerMessagesFrom(events, read.node, read.invoked.index, read.completed.index).find(
    ({ delivery }) => delivery.message.dest === add.node && delivery.receivedMs === undefined,
  );
  if (asked === undefined) return undefined;
  return because(
    'silent-node-as-zero',
    `During the read, ${read.node} sent ${add.node} a message that was lost. It then returned a sum without the adds of ${add.node}.`,
    asked.delivery.message,
  );
}

/**
 * Explains how the given add was counted more than once: the node repeated a write whose reply was lost, or it sent the
 * add to another node repeatedly.
 */
function countedTwice(missing: MissingValue): Finding | undefined {
  const { add, read, calls, events, includes } = missing;
  const { node } = add;
  const lost = calls.find(
    (call) =>
      call.node === node &&
      call.at > add.invoked.index &&
      includes(call.written) &&
      call.answeredAt === Infinity,
  );
  const again =
    lost &&
    calls.find(
      (call) =>
        call.at > lost.at && call.node === node && call.written !== undefined && isEqual(call.key, lost.key),
    );
  if (lost !== undefined && again !== undefined) {
    return because(
      'added-twice',
      `${lost.store} had written ${shown(lost.written)}, but its reply was lost. ${node} added ${deltaOf(add)} again and wrote ${shown(again.written)}.`,
      lost.request,
      again.request,
    );
  }
  // A message can only have been counted if it arrived before the read ended. Without a store, it must also have gone to
  // the reading node.
  const sent = peerMessagesFrom(events, node, add.invoked.index, read.completed.index)
    .filter((event) => event.delivery.receivedMs !== undefined && includes(contentOf(event)))
    .filter(({ delivery }) => calls.length > 0 || delivery.message.dest === read.node);
  const twice = sent.find(({ delivery }, index) =>
    sent
      .slice(0, index)
      .some((before) => isEqual(contentOf(before), contentOf({ kind: 'message', delivery }))),
  );
  if (twice === undefined) return receivedTwice(missing);
  const { message } = twice.delivery;
  return because(
    'told-twice',
    `${node} sent the add to ${message.dest} more than once, and it was counted more than once.`,
    message,
  );
}

/**
 * Finds a node that received the same add in several messages, or got its own add back, and then answered the read from
 * memory.
 */
function receivedTwice({ read, add, calls, events, includes }: MissingValue): Finding | undefined {
  const { node, invoked, completed } = read;
  if (calls.some((call) => call.node === node && isWithin(read, call.at))) return undefined;
  if (peerMessagesFrom(events, node, invoked.index, completed.index).length > 0) return undefined;
  const heard = peerMessagesTo(events, node, add.invoked.index, invoked.index).filter((event) =>
    includes(contentOf(event)),
  );
  const isOwn = node === add.node;
  if (heard.length < (isOwn ? 1 : 2)) return undefined;
  const senders = [...new Set(heard.map(({ delivery }) => delivery.message.src))];
  const messages = `${node} received ${counted(heard.length, 'message')} with`;
  const from = `from ${listed(senders.toSorted())}, and counted it`;
  return because(
    'told-twice',
    isOwn
      ? `${messages} its own add of ${deltaOf(add)}, ${from} again.`
      : `${messages} the add of ${deltaOf(add)}, ${from} more than once.`,
  );
}
