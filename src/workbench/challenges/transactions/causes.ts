/** Explains why a transaction saw only part of another transaction, or why the nodes ended up with different values. */
import { callsOf, hasNumber } from '../../facts/calls.ts';
import type { Finding } from '../../causes/causes.ts';
import { contentOf, isPeerMessage, type MessageEvent } from '../../facts/peer-messages.ts';
import { whyAllLost, whyHeldBack } from '../../causes/undelivered.ts';
import { isEqual } from '../../run/services.ts';
import type { Event, Operation, Trace } from '../../run/trace.ts';
import { shown, shownInFull } from '../../run/words.ts';
import { succeeded } from '../challenge.ts';
import { partsOf } from './parts.ts';

/** A write of `value` to `key` by the transaction `operation`. */
interface KeyWrite {
  readonly operation: Operation;
  readonly key: unknown;
  readonly value: unknown;
}

/** Returns an array with the transaction's last write to `key`, or an empty array if it did not write that key. */
function writtenBy(operation: Operation, key: unknown): KeyWrite[] {
  const last = partsOf(operation).findLast(([f, each]) => f === 'w' && isEqual(each, key));
  return last === undefined ? [] : [{ operation, key, value: last[2] }];
}

/**
 * Whether the content of a message contains a write: some object or array in it must have the key, with the value
 * nested under it or next to it. Finding the value alone is not enough, because keys, values and versions are all small
 * numbers.
 */
function carries(json: unknown, write: KeyWrite): boolean {
  if (typeof json !== 'object' || json === null) return false;
  const entries = Object.entries(json);
  const isKey = (each: unknown): boolean => each === write.key || each === shown(write.key);
  const hasValue = (each: unknown): boolean => hasNumber(each, (number) => number === write.value);
  const keyAt = entries.findIndex(([, each]) => isKey(each));
  return entries.some(([name, each], at) => {
    const isOfKey = (!Array.isArray(json) && isKey(name)) || (keyAt !== -1 && keyAt !== at);
    return (isOfKey && hasValue(each)) || carries(each, write);
  });
}

/** Returns the messages between nodes that contain `write`. */
const carrying = (events: readonly Event[], write: KeyWrite): MessageEvent[] =>
  events
    .slice(write.operation.invoked.index)
    .filter(isPeerMessage)
    .filter((event) => carries(contentOf(event), write));

/**
 * Returns the event indexes at which `write` reached the node of the given operation, before that operation ended. A
 * node's own write counts as arriving when its transaction completes.
 */
function arrivalsOf(events: readonly Event[], write: KeyWrite, { node, completed }: Operation): number[] {
  if (write.operation.node === node) return [write.operation.completed.index];
  return carrying(events, write)
    .filter(({ delivery }) => delivery.message.dest === node && delivery.receivedMs !== undefined)
    .map((event) => events.indexOf(event))
    .filter((at) => at < completed.index);
}

/**
 * Explains why `reader` returned the intermediate write `seen`, which its transaction later overwrote. Either a message
 * carried that write without the final one, or the read began before the final write had arrived.
 */
export function whyHalf({ events }: Trace, reader: Operation, seen: KeyWrite): Finding | undefined {
  const isHalf = (last: KeyWrite): boolean =>
    carrying(events, seen).some((event) => !carries(contentOf(event), last)) ||
    arrivalsOf(events, last, reader).every((at) => at > reader.invoked.index);
  return writtenBy(seen.operation, seen.key).some(isHalf) ? halfApplied(reader, seen) : undefined;
}

/**
 * Like `whyHalf`, but without following messages. An intermediate value was exposed too early if it reached another
 * node, or if it was read while its transaction was still running.
 */
export function whyHalfFromReplies(reader: Operation, seen: KeyWrite): Finding | undefined {
  const writer = seen.operation;
  const isExposed = reader.node !== writer.node || reader.invoked.index < writer.completed.index;
  return isExposed ? halfApplied(reader, seen) : undefined;
}

function halfApplied(reader: Operation, { operation: writer, key, value }: KeyWrite): Finding {
  const [last] = writtenBy(writer, key);
  const writes = `wrote ${shown(value)} and then ${shown(last?.value)} to key ${shown(key)}`;
  const isInterleaved = reader.node === writer.node && reader.invoked.index < writer.completed.index;
  const evidence = isInterleaved
    ? `${reader.node} ran two transactions at the same time. One ${writes}, and the other read the key in between.`
    : `A transaction at ${writer.node} ${writes}, and a transaction at ${reader.node} saw only the first write.`;
  return { id: 'half-applied', evidence };
}

/**
 * Explains why the final reads of `key` differ between nodes, or return a value that no transaction wrote. Returns
 * undefined if the trace does not show the reason.
 */
export function whyDifferent(trace: Trace, key: unknown): Finding | undefined {
  const { events } = trace;
  const answered = succeeded(trace.operations, 'txn');
  const writes = answered.flatMap((operation) => writtenBy(operation, key));
  const reads = answered
    .filter(({ final }) => final)
    .flatMap((operation) =>
      partsOf(operation)
        .filter(([f, each]) => f === 'r' && isEqual(each, key))
        .map(([, , value]) => ({
          operation,
          value,
          kept: writes.find((write) => isEqual(write.value, value)),
        })),
    );
  if (events.some((event) => event.kind === 'step' && event.step.f === 'kill')) return undefined;
  for (const { operation, kept, value } of reads) {
    const { node } = operation;
    const own = writes.findLast((write) => write.operation.node === node);
    if (own === undefined || kept !== undefined) continue;
    const evidence = `${node} wrote ${shown(own.value)} to key ${shown(key)} itself, but later read ${shownInFull(value)} from that key.`;
    return { id: 'misses-own-write', evidence, operations: [operation] };
  }
  if (callsOf(events).length > 0) return undefined;
  if (!events.some(isPeerMessage))
    return { id: 'tells-nobody', evidence: 'The nodes did not send each other any messages.' };
  const pairs = reads.flatMap((one) =>
    reads.flatMap(({ kept, operation }) =>
      kept === undefined || kept === one.kept ? [] : [{ ...one, lacked: kept, other: operation }],
    ),
  );
  const [undelivered] = pairs.flatMap(({ operation: { node }, lacked }) => {
    if (lacked.operation.node === node) return [];
    const messages = carrying(events, lacked);
    const name = `the write of ${shown(lacked.value)} to key ${shown(key)}`;
    return whyAllLost(messages, node, name) ?? whyHeldBack(events, messages, name) ?? [];
  });
  const isLast = (read: Operation, kept: KeyWrite, lacked: KeyWrite): boolean =>
    (arrivalsOf(events, kept, read).at(-1) ?? -1) > (arrivalsOf(events, lacked, read)[0] ?? Infinity);
  const isCrossed = pairs.some(
    ({ operation, other, kept, lacked }) =>
      kept && isLast(operation, kept, lacked) && isLast(other, lacked, kept),
  );
  const evidence = `Both nodes received both writes to key ${shown(key)}, and each kept the one that it received last.`;
  return undelivered ?? (isCrossed ? { id: 'last-arrived', evidence } : undefined);
}
