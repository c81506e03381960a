/** Explains why a read in the broadcast challenge is missing a value. */
import type { Message } from '../../../common/message.ts';
import { isObject } from '../../../common/runtime/json.ts';
import { callsOf, hasNumber } from '../../facts/calls.ts';
import { because, type Finding } from '../../causes/causes.ts';
import { type MissingValue, whyMissing } from '../../causes/missing.ts';
import { contentOf, isPeerMessage, type MessageEvent } from '../../facts/peer-messages.ts';
import { whyAllLost, whyHeldBack } from '../../causes/undelivered.ts';
import { toJson } from '../../hosts/node-lines.ts';
import type { Event, Operation, Trace } from '../../run/trace.ts';
import { listed, shown } from '../../run/words.ts';

/** Returns the value that a broadcast request carries. */
export const valueOf = ({ fields }: Operation): number => Number(fields['message']);
/** Returns the values that a read returned, or an empty array for any other operation. */
export const listOf = ({ value }: Operation): readonly unknown[] => (Array.isArray(value) ? value : []);

/**
 * Returns the reason why `read` is missing the value of the broadcast `add`, or undefined if the trace does not show
 * it.
 */
export function whyLost({ events, nodeIds }: Trace, read: Operation, add: Operation): Finding | undefined {
  const value = valueOf(add);
  const includes = (stored: unknown): boolean => has(stored, value);
  const calls = callsOf(events);
  const missing: MissingValue = {
    events,
    calls,
    read,
    add,
    noun: 'value',
    name: `value ${value}`,
    includes,
    whyElse: (found, isStored) => (isStored ? undefined : whyNotSpread(found, nodeIds)),
  };
  const wasKilled = events
    .slice(add.completed.index)
    .some((event) => event.kind === 'step' && event.step.f === 'kill' && event.step.node === add.node);
  // `whyMissing` only knows causes that involve a store or a killed node.
  return calls.length > 0 || wasKilled ? whyMissing(missing) : whyNotSpread(missing, nodeIds);
}

/** Whether a message or a stored value contains `value`, as a number, as a string or as the key of an object. */
const has = (json: unknown, value: number): boolean =>
  hasNumber(json, (number) => number === value) ||
  (isObject(json) && Object.entries(json).some(([key, each]) => key === String(value) || has(each, value))) ||
  (Array.isArray(json) && json.some((each) => has(each, value)));

const isArrivalAt =
  (node: string) =>
  ({ delivery: { message, receivedMs } }: MessageEvent): boolean =>
    message.dest === node && receivedMs !== undefined;

/** Traces a missing value through the messages between nodes, to find where it stopped spreading. */
function whyNotSpread(
  { events, calls, read, add, name, includes }: MissingValue,
  nodeIds: readonly string[],
): Finding | undefined {
  const from = add.node;
  const reader = read.node;
  const changed = listOf(read).find((each) => String(each) === String(valueOf(add)));
  if (changed !== undefined)
    return because(
      'changes-value',
      `${reader} returned ${name} as ${shown(toJson(changed))}, which is not the integer that it received.`,
    );
  const carryingUntil = (end: number): MessageEvent[] =>
    events
      .slice(add.invoked.index, end)
      .filter(isPeerMessage)
      .filter((event) => includes(contentOf(event)));
  const sent = carryingUntil(read.invoked.index);
  const all = carryingUntil(events.length);
  const heardBy = (node: string): boolean => node === from || sent.some(isArrivalAt(node));
  // A number in a message can equal the value by chance, as a round number does when a plan broadcasts 0. If a node
  // sends that number before it can have received the value, the messages do not show how the value has spread.
  const isCoincidence = ({ delivery: { message, sentMs } }: MessageEvent): boolean =>
    message.src !== from &&
    !all.filter(isArrivalAt(message.src)).some(({ delivery }) => Number(delivery.receivedMs) <= sentMs);
  if (reader !== from && calls.length === 0 && all.some(isCoincidence)) return undefined;
  if (heardBy(reader)) {
    const arrivals = events.filter((event) => event.kind === 'message').filter(isArrivalAt(reader));
    const heard = arrivals.find((event) => includes(contentOf(event)))?.delivery.message;
    const isTwin = ({ src, body }: Message): boolean =>
      src !== heard?.src && ['type', 'msg_id'].every((field) => body[field] === heard?.body[field]);
    const earlier = arrivals.slice(
      0,
      arrivals.findIndex(({ delivery }) => delivery.message === heard),
    );
    const twin = earlier.find(({ delivery }) => isTwin(delivery.message));
    const sender = reader === from ? 'A client' : heard?.src;
    if (twin !== undefined && valueOf(add) !== 0 && heard?.body['msg_id'] !== undefined)
      return because(
        'knows-by-number',
        `${sender} sent ${name} to ${reader}, but ${reader} does not return it. The message had msg_id ${shown(heard.body['msg_id'])}, like an earlier message from a different sender.`,
        heard,
      );
    const evidence = `${sender} sent ${name} to ${reader}, but ${reader} does not return it.`;
    return because('forgets', evidence, ...(heard === undefined ? [] : [heard]));
  }
  if (all.length === 0) {
    // The value may have been sent in an encoding that we do not recognize, such as a range.
    const isUnclear = calls.length > 0 || isReadElsewhere(events, add);
    return isUnclear
      ? undefined
      : because('tells-nobody', `${from} acknowledged ${name}, but did not send it to any other node.`);
  }
  if (sent.length === 0 || all.some(isArrivalAt(reader))) return whyHeldBack(events, all, name);
  const unaware = [reader, ...nodeIds].filter((node) => !heardBy(node));
  const [lost] = unaware.flatMap((node) => whyAllLost(all, node, name) ?? []);
  return (
    lost ??
    because(
      'not-passed-on',
      `${listed(nodeIds.filter(heardBy))} received ${name}, but no node sent it to ${reader}.`,
    )
  );
}

/** Whether any node other than the one that received the broadcast `add` has returned its value in a read. */
const isReadElsewhere = (events: readonly Event[], add: Operation): boolean =>
  events.some(
    (event) =>
      event.kind === 'ended' &&
      event.operation.node !== add.node &&
      listOf(event.operation).includes(valueOf(add)),
  );
