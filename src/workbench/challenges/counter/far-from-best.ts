/**
 * Compares the messages and latency of a user's correct counter with those of this project's node, `bin/g-counter`.
 *
 * Our node is simulated with the same options. Only programs that use a store are compared, because the number of
 * messages that a gossiping program sends depends on time rather than on the number of operations.
 */
import { silent } from '../../../common/runtime/log.ts';
import { counterNodeDefaults, createCounterNode } from '../../../node/options.ts';
import { because, type Finding } from '../../causes/causes.ts';
import { messagesOf } from '../../facts/messages.ts';
import { isService } from '../../hosts/addresses.ts';
import type { CreateNode } from '../../hosts/host.ts';
import type { RunOptions } from '../../run/options.ts';
import type { Trace } from '../../run/trace.ts';
import { counted } from '../../run/words.ts';
import { median, type Simulate, type Summary } from '../challenge.ts';

const MIN_MESSAGES_RATIO = 1.5;
/** A program must also send at least this many more messages per operation before it is reported. */
const MIN_EXTRA_MESSAGES = 1;
const MIN_EXTRA_ROUND_TRIPS = 1;
/**
 * Round trips are only counted if the network latency is at least this high. Below it, parallel and sequential requests
 * look the same.
 */
const LEAST_LATENCY_MS = 5;
/** Limits the simulated run to this product of operations and nodes, so that the comparison stays quick. */
const OPERATIONS_BY_NODES = 6000;

/**
 * Resolves with a `far-from-best` finding if the program needs clearly more messages or round trips than our node does,
 * and with an empty array otherwise.
 */
export async function comparedWithBest(run: Summary, simulate: Simulate): Promise<Finding[]> {
  if (!isComparable(run)) return [];
  const { options } = run;
  const other = figuresOf(await simulate(shortened(options), shippedNode(options)));
  const { messages, add, read } = figuresOf(run);
  const isWasteful =
    messages >= MIN_MESSAGES_RATIO * other.messages && messages >= other.messages + MIN_EXTRA_MESSAGES;
  const isSlow = add >= other.add + MIN_EXTRA_ROUND_TRIPS || read >= other.read + MIN_EXTRA_ROUND_TRIPS;
  if (!isWasteful && !isSlow) return [];
  const times =
    options.latencyMs < LEAST_LATENCY_MS
      ? ''
      : `. Your node waited for ${counted(add, 'round trip')} in the median add and ${read} in the median read; ` +
        `bin/g-counter waits for ${other.add} and ${other.read}`;
  const evidence =
    `Your node sent ${messages.toFixed(1)} messages between servers per operation, while bin/g-counter ` +
    `needs ${other.messages.toFixed(1)} with the same options${times}.`;
  return [because('far-from-best', evidence)];
}

/**
 * Whether a run is suitable for the comparison: it is valid, uses a store, and has no faults other than partitions.
 * Other faults affect the figures more than the program's design does.
 */
const isComparable = ({ trace, options, isValid }: Summary): boolean =>
  isValid &&
  trace.operations.some(({ outcome, extra }) => outcome === 'ok' && !extra) &&
  [...options.faults].every((fault) => fault === 'partition') &&
  messagesOf(trace.events).all.some(({ dest }) => isService(dest));

function shortened(options: RunOptions): RunOptions {
  const operations = OPERATIONS_BY_NODES / options.nodeIds.length;
  const enoughMs = (1000 * operations) / Math.max(1, options.rate);
  return { ...options, recoveryTimeMs: 0, timeLimitMs: Math.min(options.timeLimitMs, enoughMs) };
}

const shippedNode =
  ({ workload }: RunOptions): CreateNode =>
  (ports) =>
    createCounterNode({
      ...ports,
      ...counterNodeDefaults,
      workload: workload === 'pn-counter' ? workload : 'g-counter',
      log: silent,
    });

/**
 * Returns the number of messages between servers per operation, and the median number of round trips for an add and for
 * a read.
 */
function figuresOf({
  trace,
  options,
  messagesPerOperation,
}: Summary): Record<'messages' | 'add' | 'read', number> {
  const medianOf = (type: string): number =>
    options.latencyMs < LEAST_LATENCY_MS
      ? 0
      : median(trace.nodeIds.flatMap((node) => roundTrips(node, type, trace)));
  return { messages: messagesPerOperation, add: medianOf('add'), read: medianOf('read') };
}

/**
 * For each operation of the given type at `node`, counts the sequential round trips that the node made before it
 * replied. Adds of 0 are skipped, because they need none.
 */
function roundTrips(node: string, type: string, { events }: Trace): number[] {
  const { exchanges } = messagesOf(events);
  const asked = exchanges.filter(({ request }) => request.src === node);
  return exchanges.flatMap(({ request: { dest, body, sentMs }, replies: [reply] }) => {
    if (dest !== node || body['type'] !== type || body['delta'] === 0 || reply === undefined) return [];
    let count = 0;
    let freeMs = sentMs;
    for (const { request, replies } of asked) {
      const receivedMs = replies[0]?.receivedMs ?? Infinity;
      if (request.sentMs < freeMs || receivedMs > reply.sentMs) continue;
      count++;
      freeMs = receivedMs;
    }
    return [count];
  });
}
