/**
 * Compares a correct node's messages and latency with the shipped node's.
 *
 * The shipped node is simulated with the same options. Only nodes that use a service are compared: how much gossiping
 * nodes send depends on time, not on operations.
 */
import { silent } from '../../common/runtime/log.ts';
import { counterNodeDefaults, createCounterNode } from '../../node/maelstrom/counter-node.ts';
import type { CauseId, Found } from '../causes/causes.ts';
import { type Exchange, Messages } from '../causes/messages.ts';
import type { Results } from '../challenges/results.ts';
import type { CreateNode } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import { deliveriesIn } from '../run/trace.ts';
import { simulate } from './simulation.ts';

interface Measured {
  readonly messages: Messages;
  readonly results: Results;
}

const MIN_MESSAGES_RATIO = 1.5;
/** A smaller difference hardly costs anything. */
const MIN_EXTRA_MESSAGES = 1;
const MIN_EXTRA_ROUND_TRIPS = 1;
/** With less latency, parallel requests cannot be told from sequential ones. */
const LEAST_LATENCY_MS = 5;
/** Bounds the time of the comparison, which grows with the number of operations and of nodes. */
const OPERATIONS_BY_NODES = 6000;

/** Resolves with a cause if the node needs noticeably more. `options` must be those of the run. */
export async function comparedWithBest(run: Measured, options: RunOptions): Promise<Found<CauseId>[]> {
  if (!isComparable(run, options)) return [];
  const best = await simulate(shortened(options), shippedNode(options), { keepsMessages: true });
  const own = figuresOf(run, options);
  const other = figuresOf({ ...best, messages: new Messages(deliveriesIn(best.trace.events)) }, options);
  const { messages, add, read } = own;
  const isWasteful =
    messages >= MIN_MESSAGES_RATIO * other.messages && messages >= other.messages + MIN_EXTRA_MESSAGES;
  const isSlow = add >= other.add + MIN_EXTRA_ROUND_TRIPS || read >= other.read + MIN_EXTRA_ROUND_TRIPS;
  if (!isWasteful && !isSlow) return [];
  const times =
    options.latencyMs < LEAST_LATENCY_MS
      ? ''
      : `. It waited for ${add} ${add === 1 ? 'round trip' : 'round trips'} in the median add and ${read} in the median read; ` +
        `the other waits for ${other.add} and ${other.read}`;
  return [
    {
      id: 'far-from-best',
      evidence:
        `This node sent ${messages.toFixed(1)} messages between servers per operation, where the node of this project ` +
        `needs ${other.messages.toFixed(1)} on the same options${times}.`,
    },
  ];
}

/** Faults that cut a node off from the store decide more than its design does. */
function isComparable({ messages, results }: Measured, { nodeIds, faults }: RunOptions): boolean {
  return (
    results.verdicts.strict.valid === true &&
    results.stats.all.ok > 0 &&
    [...faults].every((fault) => fault === 'partition') &&
    nodeIds.some((node) => messages.requestsOf(node).some(({ request }) => !nodeIds.includes(request.dest)))
  );
}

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

interface Figures {
  /** Between servers, per operation. */
  readonly messages: number;
  /** The median, in round trips. */
  readonly add: number;
  readonly read: number;
}

function figuresOf(run: Measured, { latencyMs, nodeIds }: RunOptions): Figures {
  const { results, messages } = run;
  const medianOf = (type: string): number =>
    latencyMs < LEAST_LATENCY_MS ? 0 : median(nodeIds.flatMap((node) => roundTrips(node, type, messages)));
  return { messages: results.messages.serversPerOperation, add: medianOf('add'), read: medianOf('read') };
}

/**
 * Counts the round trips, one after the other, that a node needed for each operation of a type. Adding 0 needs none.
 */
function roundTrips(node: string, type: string, messages: Messages): number[] {
  const asked = messages.requestsOf(node).flatMap(endedOf);
  return messages.requestsTo(node).flatMap(({ request, replies: [reply] }) => {
    if (request.body['type'] !== type || request.body['delta'] === 0 || reply === undefined) return [];
    let [count, freeMs] = [0, request.sentMs];
    for (const { sentMs, receivedMs } of asked) {
      if (sentMs < freeMs || receivedMs > reply.sentMs) continue;
      count++;
      freeMs = receivedMs;
    }
    return [count];
  });
}

/** When a request was sent and its reply received. */
function endedOf({ request: { sentMs }, replies: [reply] }: Exchange) {
  return reply?.receivedMs === undefined ? [] : [{ sentMs, receivedMs: reply.receivedMs }];
}

const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
