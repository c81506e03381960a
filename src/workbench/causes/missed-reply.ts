/**
 * Recognizes a node whose own timeout expired although the store had replied. Usually the node waits for the reply on
 * the thread that reads stdin.
 *
 * The first reply that such a node misses is often error 20, because the store starts empty. The node then looks like
 * one that mishandles a missing key, and only its delay or its stderr shows the difference.
 */
import { errorCodes } from '../../common/error-codes.ts';
import type { Body } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import { type Exchange, messagesOf } from '../facts/messages.ts';
import { sentBy } from '../facts/peer-messages.ts';
import { isService } from '../hosts/addresses.ts';
import { toJson } from '../hosts/node-lines.ts';
import type { Event, Operation, Trace } from '../run/trace.ts';
import { duration, shown } from '../run/words.ts';
import { because, type Finding } from './causes.ts';
import { MISSED_REPLY_REMEDY } from './remedies.ts';
import { quoted } from './stderr.ts';

/** The shortest wait that is taken for a timeout. It includes timeouts of 100 ms, which begin before the reply arrives. */
const MIN_WAIT_MS = 80;

/** Matches the errors of an expired timeout, including those of Go's contexts and Python's queues. */
const TIMEOUT_ERROR = /time[d ]*out|deadline exceeded|queue\.Empty/i;

/** Finds a node that missed a store's reply, and therefore exited or did not complete the operation `failed`. */
export function missedReply(trace: Trace, failed: Operation | undefined): Finding | undefined {
  const { events, outputs, stopped } = trace;
  if (stopped?.kind === 'exit') {
    const { node, reason } = stopped;
    const from = events.findLastIndex((event) => event.kind === 'begun' && event.node === node);
    return fromStderr(onlyExchange(events, node, Math.max(from, 0), events.length), reason);
  }
  if (failed?.failure === undefined) return undefined;
  const { node, invoked, completed, failure } = failed;
  const exchange = onlyExchange(events, node, invoked.index, completed.index);
  if (failure.kind === 'timeout')
    return fromStderr(exchange, outputs.find((output) => output.node === node)?.error);
  const reply = exchange?.replies[0];
  if (failure.kind !== 'error' || exchange === undefined || reply?.receivedMs === undefined) return undefined;
  const waitedMs = completed.timeMs - reply.receivedMs;
  if (waitedMs < MIN_WAIT_MS || passesOn(failure.reply, reply.body)) return undefined;
  return finding(exchange, `waited another ${duration(waitedMs)} and then sent its client an error`);
}

/**
 * Returns the node's request to a store, if that is all that the node sent to other servers between the events `from`
 * and `to`, and the reply has reached the node. Several messages prove nothing, because a node can also pause between
 * retries and then give up, or wait for another node. A pause after a rejected cas is a normal backoff too.
 */
function onlyExchange(
  events: readonly Event[],
  node: string,
  from: number,
  to: number,
): Exchange | undefined {
  const [sent, ...others] = sentBy(events, node, from, to).filter(
    ({ delivery }) => !isClient(delivery.message.dest),
  );
  if (sent === undefined || others.length > 0 || !isService(sent.delivery.message.dest)) return undefined;
  const exchange = messagesOf(events).exchanges.find(({ request }) => request.id === sent.delivery.id);
  const reply = exchange?.replies[0];
  if (reply?.receivedMs === undefined || reply.at >= to) return undefined;
  return reply.body['code'] === errorCodes['precondition-failed'].code ? undefined : exchange;
}

/** Whether the node's error has the code of the store's error or quotes its text, so that the node has read the reply. */
function passesOn(error: Body, { type, code, text }: Body): boolean {
  if (type !== 'error') return false;
  return error['code'] === code || (typeof text === 'string' && toJson(error).includes(text));
}

/** The trace does not record when a node exited or wrote to stderr, so the error itself has to name a timeout. */
function fromStderr(exchange: Exchange | undefined, error: string | undefined): Finding | undefined {
  if (exchange === undefined || error === undefined || !TIMEOUT_ERROR.test(error)) return undefined;
  return finding(exchange, `failed with ${quoted(error)}`);
}

function finding({ request: { src, dest, body, exact } }: Exchange, reaction: string): Finding {
  const evidence =
    `${src} sent a ${shown(body['type'])} message to ${dest}. ${dest} replied, but ${src} ${reaction}, ` +
    'as if no reply had come.';
  return { ...because('never-answers', evidence, exact), remedy: MISSED_REPLY_REMEDY };
}
