/** Explains why a node crashed, or why a request timed out or failed. */
import type { Message } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import { dataRaceIn, missingHandlerIn } from '../facts/facts.ts';
import { messagesOf } from '../facts/messages.ts';
import { isNode } from '../hosts/addresses.ts';
import { toJson } from '../hosts/node-lines.ts';
import { MAX_MESSAGES } from '../run/run.ts';
import { isEqual } from '../run/services.ts';
import { deliveriesIn, type Event, type Operation, type Trace } from '../run/trace.ts';
import { counted, shown, shownInFull, shownUpTo } from '../run/words.ts';
import { type StoreCall, callsOf, hasSameKey } from '../facts/calls.ts';
import { because, type Finding, keyName, losesWrites } from './causes.ts';
import { misdirectedReply } from './misdirected-reply.ts';
import { missedReply } from './missed-reply.ts';
import { REPEATED_CAS_REMEDY, STARTUP_REMEDY } from './remedies.ts';
import { exitReason, quoted } from './stderr.ts';
import { isWithin, peerMessagesFrom, sentBy } from '../facts/peer-messages.ts';

/**
 * Returns the reason why a node exited or did not complete the operation `failed`. The array has one finding, or none
 * if the trace does not show the reason.
 */
export function causeOfSilence(trace: Trace, failed: Operation | undefined): Finding[] {
  const calls = callsOf(trace.events);
  const cause =
    noLock(trace) ??
    misdirectedReply(trace, failed) ??
    noHandler(trace) ??
    missedReply(trace, failed) ??
    missingKey(trace, calls, failed) ??
    waitsInInit(trace, calls) ??
    (failed?.failure?.kind === 'timeout' ? stuck(trace, calls, failed) : undefined);
  return cause === undefined ? [] : [cause];
}

const [KEY_DOES_NOT_EXIST, PRECONDITION_FAILED] = [20, 22];
/** The last message before a crash is only a hint, so it gets at most two lines. */
const LAST_MESSAGE_LENGTH = 150;
/**
 * If a node sends its next message within this time after receiving a reply, we assume that it reacted to the reply.
 */
const WAIT_MS = 100;

/**
 * Finds a request that failed while its node was trying to reach an unreachable node. This is a mistake in challenges
 * that require every request to succeed, even during a partition.
 */
export function waitsForOthers({ events, operations, stopped }: Trace): Finding[] {
  // If a node exited, the crash is the problem, whatever became of its requests.
  if (stopped?.kind === 'exit') return [];
  const failed = operations.find(({ failure }) => failure !== undefined);
  // A malformed reply is wrong whether or not other nodes can be reached.
  if (failed?.failure === undefined || failed.failure.kind === 'malformed') return [];
  const { node, f, invoked, completed } = failed;
  const lost = peerMessagesFrom(events, node, invoked.index, completed.index).find(
    ({ delivery }) => delivery.receivedMs === undefined,
  );
  if (lost === undefined) return [];
  const { dest } = lost.delivery.message;
  const evidence = `While ${node} handled the ${f}, it sent a message to ${dest}, which it could not reach. The ${f} then ${failed.failure.kind === 'timeout' ? 'timed out' : 'failed'}.`;
  return [because('waits-for-others', evidence, lost.delivery.message)];
}

/** Returns the messages that were delivered to `node`. */
const messagesTo = (events: readonly Event[], node: string): Message[] =>
  deliveriesIn(events)
    .filter(({ message, receivedMs }) => message.dest === node && receivedMs !== undefined)
    .map(({ message }) => message);

function noHandler(trace: Trace): Finding | undefined {
  const { events, stopped } = trace;
  const said = missingHandlerIn(trace);
  if (said === undefined || stopped === undefined || !('node' in stopped)) return undefined;
  const { node } = stopped;
  const last = messagesTo(events, node).findLast(({ body }) => said.includes(String(body['type'])));
  if (last === undefined) return undefined;
  const { src, body } = last;
  return because(
    'no-handler',
    `${node} has no handler for the ${shown(body['type'])} message that it received from ${src}.`,
  );
}

function noLock(trace: Trace): Finding | undefined {
  const { stopped } = trace;
  const said = dataRaceIn(trace);
  if (said === undefined || stopped?.kind !== 'exit') return undefined;
  return because(
    'no-lock',
    `${stopped.node} exited with ${quoted(said)}: two goroutines used the same map at the same time.`,
  );
}

/**
 * Reports only that a node exited, or that its reply was malformed. Both can be symptoms of a more specific mistake, so
 * callers try all other causes first.
 */
export function plainCause(trace: Trace, failed: Operation | undefined): Finding[] {
  const { events, stopped } = trace;
  const race = noLock(trace);
  if (race !== undefined) return [race];
  if (failed?.failure?.kind === 'malformed')
    return [because('reply-does-not-fit', `${failed.node} ${failed.error}.`)];
  if (stopped?.kind !== 'exit') return [];
  const { node, status } = stopped;
  const id = status === 0 ? 'leaves' : 'crashes';
  const reason = exitReason(trace);
  if (hasExitedAtStartup(trace)) {
    const stderr = reason === undefined ? '' : `, and its stderr says ${reason}`;
    // The trace cannot show whether the node got as far as reading init, so no message is blamed.
    const finding = because(id, `${node} exited before it wrote any message${stderr}.`);
    return [{ ...finding, remedy: STARTUP_REMEDY }];
  }
  // A trace records only the first `MAX_MESSAGES` messages, so in a longer run the last message is unknown.
  const received = deliveriesIn(events).length < MAX_MESSAGES ? messagesTo(events, node) : [];
  const last = received.at(-1);
  // Under load, further requests arrive while a node is crashing, so the last message need not be the one that it
  // failed on. The last message from another node is the other likely candidate.
  const lastFromPeer = received.findLast(({ src }) => isNode(src));
  const lastMessages = [
    last === undefined ? '' : ` The last message sent to it was ${describeMessage(last)}.`,
    lastFromPeer === undefined || lastFromPeer === last
      ? ''
      : ` The last one from another node was ${describeMessage(lastFromPeer)}.`,
  ].join('');
  const observed =
    reason === undefined ? `${node} exited during the run` : `The stderr of ${node} says ${reason}`;
  return [because(id, `${observed}.${lastMessages}`)];
}

/** Formats a message with its sender. If the message is too long to show, its length is given too. */
function describeMessage({ src, body }: Message): string {
  const json = toJson({ ...body, msg_id: undefined });
  const length = json.length > LAST_MESSAGE_LENGTH ? ` (${counted(json.length, 'character')})` : '';
  return `${shownUpTo(LAST_MESSAGE_LENGTH, json)}${length}, from ${isClient(src) ? 'a client' : src}`;
}

/** Whether a node exited without ever having written a message, not even its reply to init. */
export function hasExitedAtStartup({ events, stopped, protocolProblems }: Trace): boolean {
  if (stopped?.kind !== 'exit' || protocolProblems.some(({ node }) => node === stopped.node)) return false;
  return sentBy(events, stopped.node, 0).length === 0;
}

/**
 * Finds a node that treated "key does not exist" as a failure: it exited, fell silent with an error on stderr, passed
 * the error on to its client, or kept retrying a cas on that key.
 */
function missingKey(
  { events, outputs, stopped }: Trace,
  calls: readonly StoreCall[],
  failed: Operation | undefined,
): Finding | undefined {
  const missing = calls.filter(
    ({ reply, answeredAt }) => reply?.body['code'] === KEY_DOES_NOT_EXIST && answeredAt !== Infinity,
  );
  /** Describes how the node reacted to the error. Returns undefined if the reaction looks harmless. */
  const reactionTo = (call: StoreCall): string | undefined => {
    const { node, type, at, answeredAt } = call;
    const next = sentBy(events, node, answeredAt + 1)[0]?.delivery.message;
    if (next === undefined) {
      if (stopped?.kind === 'exit' && stopped.node === node) return 'exited';
      const hasError = outputs.some((output) => output.node === node && output.error !== undefined);
      return hasError ? 'sent nothing more' : undefined;
    }
    if (node !== failed?.node || !isWithin(failed, at)) return undefined;
    if (type !== 'cas')
      return isClient(next.dest) && next.body['type'] === 'error' ? 'sent its client an error' : undefined;
    const isRetry = (other: StoreCall): boolean =>
      other.at > at && other.node === node && other.type === 'cas' && hasSameKey(other, call);
    return missing.some(isRetry) ? 'retried the cas without create_if_not_exists' : undefined;
  };
  const call = missing.find((each) => reactionTo(each) !== undefined);
  if (call === undefined) return undefined;
  const { store, node, key, request } = call;
  if (store === 'lww-kv') return losesWrites(node);
  const evidence = `${store} replied that ${keyName(key)} does not exist yet (error 20), and ${node} then ${reactionTo(call)}.`;
  return because('missing-key', evidence, request);
}

/**
 * Finds a node that contacted a store or another node while handling init or topology, and then never answered that
 * request.
 */
function waitsInInit({ events, stopped }: Trace, calls: readonly StoreCall[]): Finding | undefined {
  if (stopped?.kind !== 'refusal' || stopped.reply !== undefined) return undefined;
  const { node } = stopped;
  const { exchanges } = messagesOf(events);
  const setUp = exchanges.find(
    ({ request, replies }) => isClient(request.src) && request.dest === node && replies.length === 0,
  )?.request;
  const last = exchanges.findLast(({ request }) => request.src === node && !isClient(request.dest));
  if (setUp === undefined || last === undefined || last.request.id < setUp.id) return undefined;
  const { dest, body, exact } = last.request;
  const asked = `${node} received ${shown(setUp.body['type'])}, and sent ${shown(body['type'])} to ${dest} before answering`;
  const then =
    last.replies.length > 0 ? `${dest} replied, but ${node} still did not answer` : `${dest} did not reply`;
  return afterRefusal(calls, node, setUp.at) ?? because('waits-in-init', `${asked}. ${then}.`, exact);
}

/** Explains why a request timed out, based on what its node sent while the client was waiting. */
function stuck(
  { events, outputs }: Trace,
  calls: readonly StoreCall[],
  { node, f, invoked, completed }: Operation,
): Finding | undefined {
  const refused = afterRefusal(calls, node, invoked.index);
  if (refused !== undefined) return refused;
  if (outputs.some((output) => output.node === node && output.hasUnread))
    return because(
      'never-answers',
      `${node} has stopped reading its stdin, where the ${f} request is still waiting.`,
    );
  if (sentBy(events, node, invoked.index, completed.index).length === 0)
    return because(
      'never-answers',
      `${node} received the ${f} request, and sent nothing while its client waited.`,
    );
  const ignored = messagesOf(events).exchanges.find(({ request, replies: [reply] }) => {
    if (request.src !== node || request.at < invoked.index || reply?.receivedMs === undefined) return false;
    // A pause after a rejected cas is a normal backoff, so it does not show that the node ignored the reply.
    if (request.body['type'] === 'cas' && reply.body['type'] === 'error') return false;
    const [next] = sentBy(events, node, reply.at + 1, completed.index);
    return (
      reply.at < completed.index && (next === undefined || next.delivery.sentMs - reply.receivedMs >= WAIT_MS)
    );
  })?.request;
  return (
    ignored &&
    because(
      'never-answers',
      `${node} received the ${f} request, and sent a ${shown(ignored.body['type'])} message to ${ignored.dest}. ${ignored.dest} replied, but ${node} did not answer its client.`,
      ignored.exact,
    )
  );
}

/** A node must repeat a futile request at least this often before the repetition is reported as the cause. */
const MIN_REPEATS = 3;

/**
 * Finds a node that got stuck after a store rejected its cas: it sent the same cas again and again, or it only read from
 * then on. Only calls after the event at index `from` are considered.
 */
function afterRefusal(calls: readonly StoreCall[], node: string, from: number): Finding | undefined {
  const own = calls.filter(({ node: by, at }) => by === node && at > from);
  const isRejected = ({ type, reply }: StoreCall): boolean =>
    type === 'cas' && reply?.body['code'] === PRECONDITION_FAILED;
  const rejected = own.findLast(isRejected);
  if (rejected === undefined) return undefined;
  const { store, key, held, at, request } = rejected;
  const later = own.filter((call) => call.at > at);
  // If the node changed the key afterwards, it got past the rejection and is stuck somewhere else.
  if (later.some((call) => call.written !== undefined && hasSameKey(call, rejected))) return undefined;
  const writes = calls.filter((call) => call.written !== undefined && hasSameKey(call, rejected));
  const lastWrite = writes.at(-1);
  const repeats = own.filter(
    (call) =>
      call.at > (lastWrite?.at ?? from) &&
      isRejected(call) &&
      isEqual({ ...call.request.body, msg_id: 0 }, { ...request.body, msg_id: 0 }),
  ).length;
  const place = `${keyName(key)} in ${store}`;
  if (repeats >= MIN_REPEATS && lastWrite !== undefined && isLock(rejected, writes))
    return because(
      'lock-kept',
      `${lastWrite.node} set ${place} to ${shownInFull(held)}, and never set it back. ${node} tried ${repeats} times to acquire that lock.`,
      request,
    );
  if (repeats >= MIN_REPEATS) {
    const swap = `from ${shownInFull(request.body['from'])} to ${shownInFull(request.body['to'])}`;
    const hasReread = own.some(
      (call) =>
        call.type === 'read' && hasSameKey(call, rejected) && call.at > (own.find(isRejected)?.at ?? at),
    );
    const evidence =
      `${node} sent the same cas on ${place}, ${swap}, ${repeats} times. It failed every time, because the key held ` +
      `${shownInFull(held)}.${hasReread ? '' : ` ${node} never read the key again.`}`;
    return { ...because('swap-given-up', evidence, request), remedy: REPEATED_CAS_REMEDY };
  }
  if (later.length >= MIN_REPEATS && later.every(({ type }) => type === 'read'))
    return because(
      'swap-given-up',
      `${store} rejected a cas from ${node} (${shownInFull(rejected.reply?.body['text'])}). ${node} then sent ${counted(later.length, 'read')}, but never tried another cas.`,
      request,
    );
  return undefined;
}

/** Matches the words that programs use for locks and their states, but not "clock" or "block". */
const LOCK_WORD = /(?<![cb])lock|mutex/i;

/**
 * Whether the trace shows that the key of a rejected cas is a lock. `writes` are all changes to that key, in order.
 *
 * A failing cas from 0 to 1 looks the same for a lock and for a counter, so more evidence is needed: the key or its value
 * is named as a lock, the value is a boolean or the name of the node that wrote it, or the key was released before.
 */
function isLock({ key, held, request }: StoreCall, writes: readonly StoreCall[]): boolean {
  const { from: free } = request.body;
  const wasReleased = writes.some(
    (write) => write.held !== undefined && isEqual(write.written, free) && isEqual(write.held, held),
  );
  const isNamedAsLock = [key, held, free].some((each) => typeof each === 'string' && LOCK_WORD.test(each));
  return wasReleased || isNamedAsLock || typeof held === 'boolean' || held === writes.at(-1)?.node;
}
