/**
 * Extracts the facts from a trace that `explain` uses to reach a verdict.
 *
 * The code that names causes uses some of these functions too. Take care: a change in this file can change which
 * programs pass, whereas a change in causes/ only affects the explanation.
 */
import { isClient } from '../../common/sim/network.ts';
import { isNode } from '../hosts/addresses.ts';
import { toJson } from '../hosts/node-lines.ts';
import { isEqual } from '../run/services.ts';
import { deliveriesIn, type Operation, type Output, type Trace } from '../run/trace.ts';
import { type StoreCall, callsOf, hasSameKey } from './calls.ts';
import { type Exchange, messagesOf } from './messages.ts';
import { isWithin } from './peer-messages.ts';

/** How long a program may take to start or to finish writing a line before its silence counts as a mistake. */
export const START_TIMEOUT_MS = 3000;

export const lacksLineEnd = ({ unfinished }: Output): boolean => (unfinished?.ageMs ?? 0) >= START_TIMEOUT_MS;

/**
 * Whether a node wrote a line that is not a valid message, or sent a client anything other than one reply per request.
 */
export function hasBrokenProtocol({ events, protocolProblems, outputs }: Trace): boolean {
  const { all, replies } = messagesOf(events);
  const hasStray = all.some((message) => isClient(message.dest) && !replies.has(message));
  return hasStray || protocolProblems.length > 0 || outputs.some(lacksLineEnd);
}

/**
 * If a node stopped the run with a "no handler" error, returns the stderr or the reply that contains the error.
 * Maelstrom's client libraries use those words for an unknown type of message.
 */
export function missingHandlerIn({ stopped }: Pick<Trace, 'stopped'>): string | undefined {
  if (stopped?.kind !== 'exit' && stopped?.kind !== 'refusal') return undefined;
  const said = stopped.kind === 'exit' ? stopped.stderr.join('\n') : toJson(stopped.reply ?? null);
  return /\bno handler\b/i.test(said) ? said : undefined;
}

/** If a node exited with Go's "concurrent map" error, returns the text of that error. */
export const dataRaceIn = ({ stopped }: Trace): string | undefined =>
  stopped?.kind === 'exit' ? /concurrent map[a-z ]*/.exec(stopped.stderr.join('\n'))?.[0] : undefined;

/** Returns the first write to lww-kv, the store that can lose writes, or undefined if there was none. */
export const lossyWriteIn = ({ events }: Trace): StoreCall | undefined =>
  callsOf(events).find(({ store, written }) => store === 'lww-kv' && written !== undefined);

/**
 * Whether the node that served the given operation was relying on stale data: for some key, the last reply that it
 * received from a store before it answered was out of date.
 */
export function reliedOnStaleData({ events }: Trace, { node, completed }: Operation): boolean {
  const heard = callsOf(events).filter((call) => call.node === node && call.answeredAt < completed.index);
  const isOld = ({ type, held, reply, isNoOp, request }: StoreCall): boolean =>
    type === 'read'
      ? !isEqual(reply?.body['value'], held)
      : isNoOp && !isEqual(request.body['to'] ?? held, held);
  return heard.some((call) => isOld(call) && heard.findLast((other) => hasSameKey(call, other)) === call);
}

/**
 * Whether a plain write lost an update to a key that nodes also read. That is assumed if the write replaced a larger
 * number, or a value that the writing node had never seen.
 */
export function hasLostUpdate({ events }: Trace): boolean {
  const calls = callsOf(events);
  return calls.some((write) => {
    const { node, type, at, held, written } = write;
    if (type !== 'write' || held === undefined || written === undefined) return false;
    const ofKey = calls.filter((call) => hasSameKey(call, write));
    const hasSeen = ofKey.some(
      (call) =>
        call.node === node && call.at < at && isEqual(call.written ?? call.reply?.body['value'], held),
    );
    return (isLowering(write) || !hasSeen) && ofKey.some((call) => call.type === 'read');
  });
}

const isLowering = ({ type, held, written }: StoreCall): boolean =>
  type === 'write' && typeof held === 'number' && typeof written === 'number' && written < held;

/** Whether a node overwrote a counter total that another node had written with a smaller one. */
export function hasLoweredOthersTotal({ events, operations }: Trace): boolean {
  // A number above the sum of all adds is not a total. Some programs write large random numbers to avoid stale reads.
  const most = operations.reduce((sum, { fields }) => sum + Number(fields['delta'] ?? 0), 0);
  const writes = callsOf(events).filter(({ written }) => written !== undefined);
  return writes.some((write, index) => {
    if (!isLowering(write) || Number(write.held) > most) return false;
    return writes.slice(0, index).findLast((each) => hasSameKey(each, write))?.node !== write.node;
  });
}

/**
 * Returns the cas that a store rejected during `operation`, if the node acknowledged the operation without making
 * another attempt to change that key. Otherwise returns undefined.
 */
export function ignoredRefusalIn(
  { events }: Pick<Trace, 'events'>,
  operation: Operation,
): StoreCall | undefined {
  if (operation.outcome !== 'ok') return undefined;
  const calls = callsOf(events).filter(({ node, at }) => node === operation.node && isWithin(operation, at));
  const isRefused = ({ type, reply }: StoreCall): boolean =>
    type === 'cas' && reply?.body['type'] === 'error';
  const refused = calls.findLast(isRefused);
  if (refused === undefined) return undefined;
  const isMadeUpFor = calls.some(
    (call) => call.at > refused.at && call.type !== 'read' && hasSameKey(call, refused),
  );
  return isMadeUpFor ? undefined : refused;
}

/** A small run only has this many consecutive store calls without any change if a node is stuck in a loop. */
const LOOP = 300;

/** Whether the run ends with a long series of store calls that change nothing, which indicates an endless loop. */
export function isSpinning({ events }: Trace): boolean {
  const calls = callsOf(events);
  return calls.length > LOOP && calls.slice(-LOOP).every(({ written }) => written === undefined);
}

/**
 * Returns the first call of each loop in which a node sends the very same cas again and again, and the store rejects it
 * until the trace ends. A node that reads the key again, or that gets its lock in the end, is not in such a loop.
 */
export function endlessCasLoopsIn({ events }: Trace): StoreCall[] {
  const loops = new Map<string, { readonly first: StoreCall; rejections: number }>();
  for (const call of callsOf(events)) {
    if (call.type !== 'cas' || call.reply === undefined) continue;
    const { key, from, to } = call.request.body;
    const id = toJson([call.node, call.store, key, from, to]);
    const loop = loops.get(id) ?? { first: call, rejections: 0 };
    loop.rejections = call.reply.body['type'] === 'cas_ok' ? 0 : loop.rejections + 1;
    loops.set(id, loop);
  }
  return [...loops.values()].filter(({ rejections }) => rejections > LOOP).map(({ first }) => first);
}

/**
 * How often a write may come back from each node before it counts as circulating. Nodes that forward only new values
 * send it back at most once. But they are right to repeat a request that has had no reply, so that limit is higher.
 */
const [MAX_RETURNS, MAX_UNANSWERED_RETURNS] = [3, 100];

/**
 * Whether the nodes of a small run forward an add or a broadcast forever: other nodes keep sending the client's
 * request back to the node that got it. Unlike `isEndless`, this also recognizes nodes that are too slow to flood the
 * network.
 *
 * Gossip from a timer repeats the same values too, and is harmless. So if the program may have timers, only messages
 * with the type of the client's request count, because a node that forwards forever usually repeats that request.
 */
export function isForwardedForever(trace: Trace & { readonly hasTimers?: boolean }): boolean {
  const { events, operations, nodeIds, hasTimers = true } = trace;
  const writes = operations.filter(({ f }) => f === 'add' || f === 'broadcast');
  return writes.some(({ f, node, fields, outcome }) => {
    const returns = messagesOf(events).exchanges.filter(
      ({ request: { src, dest, body, receivedMs } }) =>
        isNode(src) &&
        src !== node &&
        dest === node &&
        receivedMs !== undefined &&
        (!hasTimers || body['type'] === f) &&
        Object.entries(fields).every(([name, value]) => body[name] === value),
    );
    const settled = returns.filter(({ request, replies }) => !request.body['msg_id'] || replies.length > 0);
    // Several adds can have the same amount, so the limits apply to each write.
    const sources = nodeIds.length * writes.length;
    if (returns.length > MAX_UNANSWERED_RETURNS * sources) return true;
    // If the write itself was not acknowledged, these messages are probably retries by a node that is waiting.
    return outcome === 'ok' && settled.length > MAX_RETURNS * sources;
  });
}

/**
 * Whether a node was killed before any node had sent a message to a store or to another node. In that case, the state
 * of the killed node cannot have been saved anywhere.
 */
export function wasKilledBeforeSharing({ events }: Trace): boolean {
  const killed = events.findIndex((event) => event.kind === 'step' && event.step.f === 'kill');
  const begun = events.findIndex(({ kind }) => kind === 'begun');
  const sent = deliveriesIn(events.slice(begun, killed));
  return killed !== -1 && sent.every(({ message }) => isClient(message.src) || isClient(message.dest));
}

/**
 * Whether a node stopped waiting for a reply that was still on its way, which indicates that one of its timeouts fired.
 * The node either repeated its request, or answered the only request that it was serving.
 */
export function hasGivenUp({ events }: Trace): boolean {
  const asked = messagesOf(events).exchanges.filter(({ request }) => request.body['msg_id'] !== undefined);
  const answeredMsOf = ({ replies: [reply] }: Exchange): number => reply?.sentMs ?? Infinity;
  // Lost requests and lost replies are excluded, because giving up on those is correct.
  const isAwaited = ({ request, replies: [reply] }: Exchange, node: string, atMs: number): boolean =>
    request.src === node &&
    request.sentMs <= atMs &&
    (reply ?? request).receivedMs !== undefined &&
    (reply?.receivedMs ?? Infinity) > atMs;
  const isRepeat = ({ request: { src, dest, body, sentMs } }: Exchange, index: number): boolean =>
    isNode(src) &&
    asked
      .slice(0, index)
      .filter((before) => isAwaited(before, src, sentMs) && before.request.dest === dest)
      .some(({ request }) => isEqual({ ...request.body, msg_id: 0 }, { ...body, msg_id: 0 }));
  const isAnsweredEarly = (exchange: Exchange): boolean => {
    const { dest: node, body } = exchange.request;
    const atMs = answeredMsOf(exchange);
    if (atMs === Infinity || !isNode(node) || body['type'] === 'init') return false;
    const isServingAnother = asked.some(
      (other) => other.request.dest === node && other.request.sentMs <= atMs && answeredMsOf(other) > atMs,
    );
    return !isServingAnother && asked.some((other) => isAwaited(other, node, atMs));
  };
  return asked.some(isRepeat) || asked.some(isAnsweredEarly);
}
